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
const SIZE: usize = 32 * MIB + 1;

static BLOB: LazyLock<Vec<u8>> = LazyLock::new(|| random(1, SIZE));

/// The first and last offset that a request asks for.
fn range(request: &Request) -> Option<(usize, usize)> {
    let text = request.headers.get("range")?.strip_prefix("bytes=")?;
    let (first, last) = text.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}

/// Whether a request is for a part before the last one, which a resumed download never is.
fn is_inner_part(request: &Request) -> bool {
    range(request).is_some_and(|(_, last)| last < SIZE - 1)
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
    assert!(parts.len() >= 4, "{parts:?}");
    let end = parts.iter().fold(8 * MIB, |next, (first, last)| {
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
fn a_download_continues_on_one_connection_when_a_part_fails() {
    let mut short = Reply::ok("x").with("content-range", format!("bytes 0-0/{SIZE}"));
    short.status = 206;
    for failure in [
        Reply::ok(BLOB.clone()),
        Reply::status(429).with("retry-after", 1),
        Reply::status(503),
        Reply::status(0),
        short,
    ] {
        let upstream = server(move |request| match is_inner_part(request) {
            true => failure.clone(),
            false => with_ranges(request),
        });
        let requests = cached(&upstream);
        let mut ranges = requests.iter().filter_map(range);
        assert!(ranges.any(|it| it == (8 * MIB, SIZE - 1)));
    }
}

#[test]
fn a_pull_rule_downloads_parts_and_a_cache_that_is_still_fetching_offers_none() {
    let source = site();
    let image = push_large(&source.repository("app"), 1, SIZE);
    let address = source.address();
    let link = server(move |request| forward(&address, request));
    let rule = json!({ "manual": true, "repositories": ["app"] });
    let target = replicating("pull", &link.url(), rule);
    run_cli(&target, &["replication", "run"]).expect_exit(0);
    pull(&target.repository("app"), &image);
    assert!(
        link.requests("GET /v2/app/blobs/")
            .iter()
            .any(is_inner_part)
    );

    let upstream = server(with_ranges);
    let cache = cache_of(&upstream.url(), "");
    let fetching = cache.repository("app").get_blob(&digest(&BLOB)).expect(200);
    assert!(!fetching.headers.contains_key("accept-ranges"));
}
