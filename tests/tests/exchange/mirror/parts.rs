//! Large blobs, which are downloaded from another registry on several connections.

use std::sync::LazyLock;

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{digest, random};
use serde_json::json;

use super::profiles::forward;
use super::scenario::{cache_of, pull, replicating, site};
use super::scripted::{Reply, Request, Scripted};
use super::transfers::push_large;

const MIB: usize = 1 << 20;
const SIZE: usize = 80 * MIB + 1;

static BLOB: LazyLock<Vec<u8>> = LazyLock::new(|| random(1, 1_000_003).repeat(84)[..SIZE].to_vec());

/// The first and last offset that a request asks for.
fn range(request: &Request) -> Option<(usize, usize)> {
    let text = request.headers.get("range")?.strip_prefix("bytes=")?;
    let (first, last) = text.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}

fn with_ranges(request: &Request) -> Reply {
    let Some((first, last)) = range(request) else {
        return Reply::ok(BLOB.clone()).with("accept-ranges", "bytes");
    };
    let mut reply = Reply::ok(&BLOB[first..=last]);
    reply.status = 206;
    reply.with("content-range", format!("bytes {first}-{last}/{SIZE}"))
}

fn server(script: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Scripted {
    let server = Scripted::start(Reply::status(404));
    server.script(script);
    server
}

/// Pulls the blob through a new cache, and returns the upstream's requests for it.
fn cached(upstream: &Scripted) -> Vec<Request> {
    let cache = cache_of(&upstream.url(), "");
    let response = cache.repository("app").get_blob(&digest(&BLOB));
    // Otherwise a cache below this one would make it fetch each part a second time.
    assert!(!response.headers.contains_key("accept-ranges"));
    assert!(response.expect(200).body == *BLOB);
    upstream.requests("GET /v2/app/blobs/")
}

#[test]
fn parts_come_from_the_redirect_target_and_cost_the_registry_one_request() {
    let store = server(with_ranges);
    let location = format!("{}/signed?for=once", store.url());
    let upstream = Scripted::start(Reply::status(307).with("location", location));
    assert_eq!(cached(&upstream).len(), 1);
    let requests = store.requests("GET /signed?for=once");
    let mut parts = Vec::from_iter(requests.iter().filter_map(range));
    parts.sort_unstable();
    assert!((3..=6).contains(&parts.len()), "{parts:?}");
    let end = parts.iter().fold(0, |next, (first, last)| {
        assert_eq!(*first, next, "{parts:?}");
        last + 1
    });
    assert_eq!(end, SIZE);
}

#[test]
fn an_upstream_without_ranges_or_with_a_rate_limit_gets_one_request() {
    let plain = Reply::ok(BLOB.clone());
    let limited = plain.clone().with("accept-ranges", "bytes");
    for reply in [plain, limited.with("ratelimit-remaining", "99;w=3600")] {
        assert_eq!(cached(&Scripted::start(reply)).len(), 1);
    }
}

#[test]
fn the_first_response_completes_a_download_whose_parts_fail() {
    let mut short = Reply::ok("x").with("content-range", format!("bytes 0-0/{SIZE}"));
    short.status = 206;
    for (from, failure) in [
        (0, Reply::ok(BLOB.clone())),
        (0, short),
        (16 * MIB, Reply::status(429)),
        (SIZE - 1, Reply::status(0)),
    ] {
        let upstream = server(move |request| match range(request) {
            Some((_, last)) if last >= from => failure.clone(),
            _ => with_ranges(request),
        });
        let requests = cached(&upstream);
        assert_eq!(requests.iter().filter(|it| range(it).is_none()).count(), 1);
    }
}

#[test]
fn a_pull_rule_downloads_parts_unless_it_limits_its_bandwidth() {
    let source = site();
    let image = push_large(&source.repository("app"), 1, 64 * MIB);
    for (mut rule, has_parts) in [(json!({}), true), (json!({ "bandwidth": "1GiB" }), false)] {
        let address = source.address();
        let link = server(move |request| forward(&address, request));
        (rule["manual"], rule["repositories"]) = (json!(true), json!(["app"]));
        let target = replicating("pull", &link.url(), rule);
        run_cli(&target, &["replication", "run"]).expect_exit(0);
        pull(&target.repository("app"), &image);
        let requests = link.requests("GET /v2/app/blobs/");
        let mut ranges = requests.iter().filter_map(range);
        assert_eq!(ranges.any(|(first, _)| first > 0), has_parts);
    }
}
