//! Blobs that are pulled through the cache without their manifest, as by Homebrew.

use roadstead_tests::fixture::{digest, random};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{cache_of, eventually, has, metric, pull, site, url};

const SIZE: &str = "roadstead_proxy_size_bytes";

#[test]
fn a_blob_stays_while_it_is_pulled_and_expires_after_the_ttl() {
    let mut upstream = site();
    let [used, unused] =
        [1, 2].map(|seed| upstream.repository("brew").push_blob(&random(seed, 1000)));
    let proxy = json!({ "remoteurl": url(&upstream), "ttl": "8s" });
    let setup = Setup::plain()
        .with_debug()
        .variable("REGISTRY_PROXY", &proxy.to_string())
        .variable("REGISTRY_GC", "{grace: 2s, readingdelay: 0s}");
    let cache = Registry::start(setup);
    let brew = cache.repository("brew");
    for blob in [&used, &unused] {
        brew.get_blob(blob).expect(200);
    }
    upstream.kill();
    eventually("both blobs count", || metric(&cache, SIZE) == 2000);
    // This takes longer than an ordinary hold.
    eventually("the unused blob is collected", || {
        brew.get_blob(&used).expect(200);
        cache.objects().finished == 1
    });
    brew.get_blob(&used).expect(200);
    cache.wait_for_objects(0);
    assert_eq!(metric(&cache, SIZE), 0);
}

#[test]
fn blobs_and_images_share_the_size_limit() {
    let mut upstream = site();
    let blobs = [1, 2].map(|seed| random(seed, 10_000));
    for blob in &blobs {
        upstream.repository("app").push_blob(blob);
    }
    let image = upstream.repository("app").push_image("v1", 3);
    let mut cache = cache_of(&url(&upstream), "ttl: 0");
    cache
        .repository("app")
        .get_blob(&digest(&blobs[0]))
        .expect(200);
    // Pulls that are recorded together have the same time.
    cache.restart();
    // A layer that was first pulled alone counts once, for its image.
    cache
        .repository("app")
        .get_blob(&digest(&image.layers[0]))
        .expect(200);
    cache.restart();
    let app = cache.repository("app");
    has(&app, "v1", &image.manifest);
    pull(&app, &image);
    app.get_blob(&digest(&blobs[1])).expect(200);
    upstream.kill();
    cache.variable("REGISTRY_PROXY_MAXSIZE", "15KB");
    cache.restart();
    let size = (12_000 + image.config.len() + image.manifest.bytes().len()) as u64;
    eventually("the oldest blob is evicted", || {
        metric(&cache, SIZE) == size
    });
    let app = cache.repository("app");
    assert_eq!(
        blobs.map(|it| app.get_blob(&digest(&it)).status),
        [503, 200]
    );
    pull(&app, &image);
}
