//! Upstreams that are slow, wrong or overloaded.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use reqwest::blocking::{Client, Response};
use roadstead_tests::Registry;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::wait::{LONG, SetOnDrop, poll};
use serde_json::json;

use super::scenario::{cache_of, eventually, has, metric, note, tags, url};
use super::scripted::{Reply, Scripted};

const SIZE: usize = 1 << 20;

/// Starts a download and checks its first half.
fn begin(cache: &Registry, blob: &[u8], uses_http2: bool) -> Response {
    let builder = Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(LONG);
    let builder = if uses_http2 {
        builder.http2_prior_knowledge()
    } else {
        builder
    };
    let request = builder.build().expect("a client").get(format!(
        "{}/v2/app/blobs/{}",
        url(cache),
        digest(blob)
    ));
    let (mut response, mut half) = (request.send().expect("a response"), vec![0; SIZE / 2]);
    response
        .read_exact(&mut half)
        .expect("bytes arrive during the fetch");
    assert!(blob.starts_with(&half));
    response
}

/// Holds back the end of a reply until the returned flag is set.
fn hold(upstream: &Scripted, reply: Reply) -> Arc<AtomicBool> {
    let gate = Arc::default();
    upstream.always(Reply {
        gate: Some(Arc::clone(&gate)),
        ..reply
    });
    gate
}

#[test]
fn clients_share_one_fetch_that_survives_a_disconnect() {
    let (blob, upstream) = (random(1, SIZE), Scripted::start(Reply::status(404)));
    let gate = hold(&upstream, Reply::ok(blob.clone()));
    let cache = cache_of(&upstream.url(), "");
    drop(begin(&cache, &blob, false));
    let others = [false, true, false].map(|uses_http2| begin(&cache, &blob, uses_http2));
    let is_spooling = || {
        cache.open_files().iter().any(|it| {
            it.starts_with(cache.metadata()) && it.to_string_lossy().ends_with("(deleted)")
        })
    };
    assert!(is_spooling());
    gate.store(true, Ordering::Release);
    for mut response in others {
        let mut rest = Vec::new();
        response.read_to_end(&mut rest).unwrap();
        assert!(rest == blob[SIZE / 2..]);
    }
    assert!(cache.repository("app").get_blob(&digest(&blob)).body == blob);
    assert_eq!(upstream.requests("").len(), 1);
    eventually("the spool is closed", || !is_spooling());
}

#[test]
fn a_wrong_or_truncated_blob_is_never_completed_or_stored() {
    let (blob, upstream) = (random(1, SIZE), Scripted::start(Reply::status(404)));
    let cache = cache_of(&upstream.url(), "");
    let part = || {
        cache
            .repository("app")
            .request("GET", &format!("blobs/{}", digest(&blob)))
            .header("range", "bytes=5-9")
            .send()
    };
    let mut flipped = blob.clone();
    flipped[SIZE - 1] ^= 1;
    let (short, long) = (
        Reply::ok(&blob[..SIZE - 9]),
        Reply::ok([&blob[..], b"more"].concat()),
    );
    for reply in [
        Reply::ok(flipped),
        short.clone().with("content-length", SIZE),
        short,
        long,
    ] {
        let gate = hold(&upstream, reply);
        let responses = [false, true].map(|uses_http2| begin(&cache, &blob, uses_http2));
        gate.store(true, Ordering::Release);
        for mut response in responses {
            response.read_to_end(&mut Vec::new()).unwrap_err();
        }
        let whole = cache
            .repository("app")
            .request("GET", &format!("blobs/{}", digest(&blob)));
        assert!(!whole.try_send().is_ok_and(|it| it.status != 503));
    }
    for body in ["", "<html>maintenance</html>"] {
        upstream.always(Reply::ok(body));
        cache.repository("app").get_blob(&digest(&blob)).expect(503);
    }
    assert_eq!(cache.objects().finished, 0);
    upstream.always(Reply::ok(blob.clone()));
    assert_eq!(part().expect(206).body, blob[5..10]);
}

#[test]
fn blobs_need_neither_spool_space_nor_a_content_length() {
    let upstream = Scripted::start(Reply::status(404));
    let cache = cache_of(&upstream.url(), "spoolsize: 100KiB");
    for size in [0, 65_536, 65_537, SIZE] {
        let blob = random(1, size);
        upstream.script(move |request| {
            let mut reply = Reply::ok(random(1, size));
            reply
                .headers
                .retain(|_, _| request.line.starts_with("HEAD"));
            reply
        });
        assert!(
            cache
                .repository("app")
                .get_blob(&digest(&blob))
                .expect(200)
                .body
                == blob
        );
    }
}

#[test]
fn a_cached_tag_is_served_whatever_is_wrong_with_the_upstream() {
    let upstream = Scripted::start(Reply::manifest(&note("good")));
    let cache = cache_of(&upstream.url(), "");
    let app = cache.repository("app");
    has(&app, "v1", &note("good"));
    let next = note("next").digest();
    for (reply, uncached) in [
        (Reply::status(500), 503),
        (Reply::status(404), 404),
        (Reply::status(403), 404),
        (Reply::status(307).with("location", "/again"), 503),
        (Reply::ok("<html>maintenance</html>"), 503),
        (Reply::ok(vec![b' '; 5 << 20]), 503),
        (
            Reply::manifest(&note("forged")).with("docker-content-digest", &next),
            503,
        ),
        (
            Reply::manifest(&note("next")).with("content-length", 9_999),
            503,
        ),
    ] {
        upstream.always(reply);
        has(&app, "v1", &note("good"));
        app.get_manifest(&next).expect(uncached);
    }
    let is_over = Arc::new(AtomicBool::new(false));
    let (_over, ended) = (SetOnDrop(&is_over), Arc::clone(&is_over));
    upstream.script(move |_| {
        poll(LONG, || ended.load(Ordering::Acquire).then_some(()));
        Reply::status(500)
    });
    has(&app, "v1", &note("good"));
    assert_eq!(metric(&cache, "roadstead_proxy_stale_responses_total"), 9);
}

#[test]
fn retry_after_is_awaited_if_short_and_pauses_manifest_requests_if_long() {
    let (upstream, is_first) = (Scripted::start(Reply::status(404)), AtomicBool::new(true));
    upstream.script(move |_| match is_first.swap(false, Ordering::Relaxed) {
        true => Reply::status(429).with("retry-after", 1),
        false => Reply::manifest(&note("one")),
    });
    let cache = cache_of(&upstream.url(), "");
    let app = cache.repository("app");
    has(&app, "v1", &note("one"));

    upstream.always(Reply::status(429).with("retry-after", 900));
    let before = upstream.requests("").len();
    for _ in 0..3 {
        has(&app, "v1", &note("one"));
        let seconds: u64 = app
            .get_manifest("v2")
            .expect(429)
            .header("retry-after")
            .parse()
            .unwrap();
        assert!((600..=901).contains(&seconds));
    }
    assert_eq!(upstream.requests("").len(), before + 1);
    upstream.always(Reply::ok("layer"));
    app.get_blob(&digest(b"layer")).expect(200);
}

#[test]
fn tag_lists_are_read_to_their_last_page_or_not_at_all() {
    let upstream = Scripted::start(Reply::status(404));
    upstream.script(|request| match request.line.as_str() {
        "GET /v2/app/tags/list?page=2" => {
            Reply::ok(r#"{"tags":null}"#).with("link", "</>; rel=prev, </third>; rel=next")
        }
        "GET /third" => Reply::ok(r#"{"tags":["b"]}"#),
        "GET /v2/broken/tags/list?page=2" => Reply::status(404),
        _ => Reply::ok(r#"{"tags":["c","a"]}"#).with("link", "<?page=2>; rel=\"next\""),
    });
    let cache = cache_of(&upstream.url(), "");
    assert_eq!(tags(&cache.repository("app")), json!(["a", "b", "c"]));
    let page = cache.client().get("/v2/app/tags/list?n=1&last=a");
    assert_eq!(page.json()["tags"], json!(["b"]));
    assert!(page.next_page().unwrap().contains("last=b"));
    for name in ["broken", "endless"] {
        cache.repository(name).tags("").expect(503);
    }
}

#[test]
fn a_slow_tag_list_is_finished_and_fetched_once() {
    let all = Vec::from_iter((0..4_000).map(|number| format!("v{number:04}")));
    let list = Reply::ok(json!({ "tags": all }).to_string());
    let upstream = Scripted::start(Reply::status(404));
    upstream.script(move |request| {
        if request.target() != "/v2/app/tags/list" {
            return Reply::manifest(&note("one"));
        }
        // This is longer than a client waits for a silent upstream.
        std::thread::sleep(std::time::Duration::from_secs(6));
        list.clone()
    });
    let cache = cache_of(&upstream.url(), "");
    let app = cache.repository("app");
    has(&app, "v0000", &note("one"));
    for _ in 0..2 {
        assert!(tags(&app) == json!(all));
    }
    let page = cache.client().get("/v2/app/tags/list?n=1&last=v3000");
    assert_eq!(page.json()["tags"], json!(["v3001"]));
    assert_eq!(upstream.requests("GET /v2/app/tags").len(), 1);
}
