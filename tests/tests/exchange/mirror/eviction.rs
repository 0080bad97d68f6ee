//! Eviction by age and by size.

use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{
    apply_policy, cache_of, eventually, has, metric, pull, push_index, signature_tag, site, tags,
    url,
};

const EVICTED: &str = "roadstead_proxy_evicted_manifests_total";

#[test]
fn unused_images_expire_but_used_and_pushed_ones_stay() {
    let mut upstream = site();
    let (index, [child, _]) = push_index(&upstream.repository("app"), "used");
    let unused = upstream.repository("app").push_image("unused", 1);
    let mut cache = Registry::start(Setup::plain().with_debug());
    let pushed = cache.repository("app").push_image("pushed", 2);
    cache.variable(
        "REGISTRY_PROXY",
        &json!({ "remoteurl": url(&upstream), "ttl": "8s" }).to_string(),
    );
    cache.variable("REGISTRY_GC", "{grace: 1s, readingdelay: 0s}");
    cache.restart();
    let app = cache.repository("app");
    has(&app, "pushed", &pushed.manifest);
    has(&app, "used", &index);
    pull(&app, &child);
    pull(&app, &unused);
    upstream.kill();
    eventually("the unused blobs are collected", || {
        app.head_manifest("used").expect(200);
        cache.objects().finished == 4
    });
    assert_eq!(metric(&cache, EVICTED), 1);
    pull(&app, &child);
    pull(&app, &pushed);
    assert_eq!(tags(&app), json!(["pushed", "used"]));
}

#[test]
fn the_least_recently_used_image_is_evicted_above_the_size_limit() {
    let mut upstream = site();
    let images = [1, 2, 3].map(|seed| upstream.repository("app").push_image("v1", seed));
    let mut cache = cache_of(&url(&upstream), "ttl: 0");
    pull(&cache.repository("app"), &images[0]);
    // Pulls that are recorded together have the same time.
    cache.restart();
    pull(&cache.repository("app"), &images[1]);
    pull(&cache.repository("app"), &images[2]);
    upstream.kill();
    cache.variable("REGISTRY_PROXY_MAXSIZE", "6KB");
    cache.restart();
    let size = (2000 + images[0].config.len() + images[0].manifest.bytes().len()) as u64;
    eventually("two images remain", || {
        metric(&cache, "roadstead_proxy_size_bytes") == 2 * size
    });
    let statuses = images.map(|it| {
        cache
            .repository("app")
            .get_manifest(it.manifest.digest())
            .status
    });
    assert_eq!(statuses, [503, 200, 200]);
}

#[test]
fn an_immutable_image_keeps_its_signature() {
    let mut upstream = site();
    let app = upstream.repository("app");
    let [kept, _] = [("v1", 1), ("dev", 2)].map(|(tag, seed)| app.push_image(tag, seed));
    let tag = signature_tag(&kept.manifest);
    let signature = app.push_image(&tag, 3);
    let mut cache = cache_of(&url(&upstream), "ttl: 0");
    apply_policy(&cache, "immutability: [{repositories: [app], tags: [v*]}]");
    for tag in ["v1", &tag, "dev"] {
        cache.repository("app").get_manifest(tag).expect(200);
    }
    pull(&cache.repository("app"), &signature);
    upstream.kill();
    cache.variable("REGISTRY_PROXY_MAXSIZE", "1B");
    cache.restart();
    eventually("a scan has ended", || {
        metric(&cache, "roadstead_proxy_size_bytes") > 0
    });
    assert_eq!(tags(&cache.repository("app")), json!([tag, "v1"]));
    pull(&cache.repository("app"), &signature);
}
