//! Blob transfers that are interrupted, partial or over a quota.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_tests::cli::run_cli;
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, CONFIG, LAYER, digest, random};
use roadstead_tests::wait::SetOnDrop;
use roadstead_tests::{Client, Repository};
use serde_json::json;

use super::profiles::forward;
use super::scenario::{cache_of, eventually, metric, pull, put, replicating, site, url};
use super::scripted::{Reply, Request, Scripted};

const MIB: usize = 1 << 20;

pub(super) fn push_large(repository: &Repository, seed: u64, size: usize) -> Image {
    let (config, layer) = (b"{}".to_vec(), random(seed, size));
    repository.push_blob(&config);
    repository.push_blob(&layer);
    let layers = [fixture::descriptor(LAYER, &layer)];
    let manifest = fixture::image(&fixture::descriptor(CONFIG, &config), &layers);
    Image {
        manifest: put(repository, "v1", manifest),
        config,
        layers: vec![layer],
    }
}

/// A link to the registry at `address` that ends each connection after `limit` bytes of a body.
/// The registry keeps the start of an interrupted chunk.
fn breaking_link(address: &str, limit: usize) -> Scripted {
    let (link, address) = (Scripted::start(Reply::status(404)), address.to_owned());
    link.script(move |request| {
        if request.body.len() <= limit {
            let mut reply = forward(&address, request);
            reply.body.truncate(limit);
            return reply;
        } else if request.method() == "PATCH" {
            let mut start = request.clone();
            start.body.truncate(limit);
            start.headers.remove("content-range");
            forward(&address, &start);
        }
        Reply::status(0)
    });
    link
}

/// Copies a large image in each direction over a link that cannot carry it in one connection.
pub(super) fn across_a_breaking_link(address: &str, store: &Client) {
    let link = breaking_link(address, MIB / 8);
    let image = push_large(&store.repository("large/in"), 1, MIB);
    pull(&cache_of(&link.url(), "").repository("large/in"), &image);
    assert_eq!(link.requests("GET /v2/large/in/blobs/").len(), 1 + 8);

    let rule = json!({ "manual": true, "repositories": ["large/in"] });
    let target = replicating("pull", &link.url(), rule);
    run_cli(&target, &["replication", "run"]).expect_exit(0);
    pull(&target.repository("large/in"), &image);

    let source = replicating("push", &link.url(), json!({ "manual": true }));
    let image = push_large(&source.repository("large/out"), 2, MIB);
    run_cli(&source, &["replication", "run"]).expect_exit(0);
    pull(&store.repository("large/out"), &image);
}

#[test]
fn transfers_resume_when_every_connection_ends_early() {
    let store = site();
    across_a_breaking_link(&store.address(), &store.client());
}

#[test]
fn an_interrupted_chunk_continues_at_the_offset_of_the_target() {
    let target = site();
    let link = breaking_link(&target.address(), 200_000);
    let source = replicating("push", &link.url(), json!({ "manual": true }));
    let image = push_large(&source.repository("app"), 1, MIB);
    run_cli(&source, &["replication", "run"]).expect_exit(0);
    pull(&target.repository("app"), &image);
    let start = |request: Request| {
        request.headers["content-range"]
            .split('-')
            .next()?
            .parse()
            .ok()
    };
    let starts: Vec<usize> = link
        .requests("PATCH")
        .into_iter()
        .filter_map(start)
        .collect();
    assert_eq!(starts, [0, 200_000, 400_000, 600_000, 800_000, 1_000_000]);
}

#[test]
fn a_download_resumes_even_if_the_upstream_ignores_ranges() {
    let (blob, upstream) = (random(1, MIB), Scripted::start(Reply::status(404)));
    let (content, is_first) = (blob.clone(), AtomicBool::new(true));
    upstream.script(move |_| match is_first.swap(false, Ordering::Relaxed) {
        true => Reply::ok(&content[..1000]).with("content-length", MIB),
        false => Reply::ok(content.clone()),
    });
    let cache = cache_of(&upstream.url(), "");
    assert!(cache.repository("app").get_blob(&digest(&blob)).body == blob);
}

#[test]
fn a_range_does_not_wait_for_the_whole_blob() {
    for lines in ["", "spoolsize: 100KiB"] {
        let store = site();
        let blob = push_large(&store.repository("app"), 1, MIB)
            .layers
            .remove(0);
        let (upstream, address) = (Scripted::start(Reply::status(404)), store.address());
        let gate = Arc::new(AtomicBool::new(false));
        let (over, held) = (SetOnDrop(&gate), Arc::clone(&gate));
        upstream.script(move |request| Reply {
            gate: (!request.headers.contains_key("range")).then(|| Arc::clone(&held)),
            ..forward(&address, request)
        });
        let cache = cache_of(&upstream.url(), lines);
        let part = |range: &str| {
            let path = format!("blobs/{}", digest(&blob));
            let request = cache.repository("app").request("GET", &path);
            request.header("range", range).send()
        };
        let start = part("bytes=5-9").expect(206);
        assert_eq!(start.body, blob[5..10]);
        assert_eq!(start.header("content-range"), format!("bytes 5-9/{MIB}"));
        assert_eq!(start.header("cache-control"), "no-store");
        assert_eq!(part("bytes=-50").expect(206).body, blob[MIB - 50..]);
        part(&format!("bytes={MIB}-")).expect(416);
        let misses = || metric(&cache, "registry_proxy_misses_total{type=\"blob\"}");
        assert_eq!(misses(), 0);
        drop(over);
        eventually("the whole blob is cached", || misses() == 1);
    }
}

#[test]
fn a_blob_over_a_quota_is_refused_with_the_reason() {
    let upstream = site();
    let [fits, excess] = [1, 2].map(|seed| push_large(&upstream.repository("org/app"), seed, MIB));
    let cache = cache_of(&url(&upstream), "");
    let policy = cache.directory().join("policy.yml");
    fs::write(&policy, "quotas: [{prefix: org, size: 1500KiB}]").unwrap();
    run_cli(&cache, &["policy", "apply", policy.to_str().unwrap()]).expect_exit(0);
    let app = cache.repository("org/app");
    pull(&app, &fits);
    app.get_blob(&digest(&excess.layers[0]))
        .expect_error(403, "DENIED")
        .mentions("quota exceeded for `org`");
}
