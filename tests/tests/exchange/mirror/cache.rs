//! Pulls through the cache, and the choice of an upstream.

use std::{fs, thread};

use roadstead_tests::fixture::digest;
use roadstead_tests::wait::LONG;
use roadstead_tests::{Group, Registry, Setup};
use serde_json::json;

use super::scenario::{
    attach, cache_of, has, metric, note, pull, push_index, put, site, tags, url,
};
use super::scripted::{Reply, Scripted};

#[test]
fn only_requested_content_is_fetched_and_it_outlives_the_upstream() {
    let mut upstream = site();
    let (index, [wanted, other]) = push_index(&upstream.repository("app"), "v1");
    let signature = attach(&upstream.repository("app"), &index, 1);
    let mut cache = cache_of(&url(&upstream), "");
    let unfetched = digest(&other.layers[0]);
    assert_eq!(
        cache
            .repository("app")
            .head_blob(&unfetched)
            .expect(200)
            .header("content-length"),
        "2000"
    );
    let pull_all = |cache: &Registry| {
        let app = cache.repository("app");
        has(&app, "v1", &index);
        pull(&app, &wanted);
        let referrers = app.referrers(&index.digest(), "").expect(200).json();
        assert_eq!(
            referrers["manifests"][0]["digest"],
            signature.manifest.digest().as_str()
        );
        assert_eq!(tags(&app), json!(["v1"]));
    };
    pull_all(&cache);
    pull_all(&cache);
    let size = 2000 + wanted.config.len() as u64;
    for (name, expected) in [
        ("requests", 4),
        ("hits", 2),
        ("misses", 2),
        ("pulled_bytes", size),
        ("pushed_bytes", 2 * size),
    ] {
        assert_eq!(
            metric(
                &cache,
                &format!("registry_proxy_{name}_total{{type=\"blob\"}}")
            ),
            expected,
            "{name}"
        );
    }

    upstream.kill();
    cache.restart();
    pull_all(&cache);
    let app = cache.repository("app");
    assert!(app.head_manifest("v1").header("warning").contains("stale"));
    app.get_manifest(other.manifest.digest())
        .expect_error(503, "UNAVAILABLE");
    app.get_blob(&unfetched).expect(503);
    app.referrers(&other.manifest.digest(), "").expect(503);
}

#[test]
fn changes_at_the_upstream_reach_the_cache() {
    let upstream = site();
    let cache = cache_of(&url(&upstream), "");
    let (source, app) = (upstream.repository("app"), cache.repository("app"));
    app.get_manifest("latest")
        .expect_error(404, "MANIFEST_UNKNOWN");
    for text in ["one", "two", "one"] {
        has(&app, "latest", &put(&source, "latest", note(text)));
    }
    let referrer = attach(&source, &note("one"), 1).manifest.digest();
    let referrers =
        || app.referrers(&note("one").digest(), "").expect(200).json()["manifests"].take();
    assert_eq!(referrers()[0]["digest"], referrer.as_str());
    source.delete_manifest(referrer).expect(202);
    assert_eq!(referrers(), json!([]));
    source.delete_manifest("latest").expect(202);
    app.get_manifest("latest").expect(404);

    app.put_manifest("latest", &note("mine"))
        .expect_error(405, "UNSUPPORTED")
        .mentions("cache");
    app.request("POST", "blobs/uploads/").send().expect(405);
    app.delete_manifest(note("one").digest()).expect(405);
}

#[test]
fn a_manifest_is_downloaded_once_and_then_revalidated_with_head() {
    for (lines, revalidations) in [("", 1), ("tagttl: 1h", 0)] {
        let upstream = Scripted::start(Reply::manifest(&note("one")));
        let cache = cache_of(&upstream.url(), lines);
        let app = cache.repository("app");
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| has(&app, "v1", &note("one")));
            }
        });
        let before = upstream.requests("HEAD").len();
        has(&app, "v1", &note("one"));
        has(&app, note("one").digest(), &note("one"));
        assert_eq!(upstream.requests("HEAD").len(), before + revalidations);
        assert_eq!(upstream.requests("GET").len(), 1);
    }
}

#[test]
fn a_cached_blob_is_shared_only_if_the_upstream_shares_it() {
    let upstream = site();
    let [image, _] = ["one", "two"].map(|name| upstream.repository(name).push_image("v1", 1));
    let cache = cache_of(&url(&upstream), "");
    pull(&cache.repository("one"), &image);
    pull(&cache.repository("two"), &image);
    assert_eq!(
        metric(&cache, "registry_proxy_misses_total{type=\"blob\"}"),
        2
    );
    cache
        .repository("three")
        .get_blob(&digest(&image.config))
        .expect_error(404, "BLOB_UNKNOWN");
}

#[test]
fn upstreams_are_chosen_by_prefix_or_namespace() {
    let [root, hub, stranger] =
        ["root", "hub", "stranger"].map(|it| Scripted::start(Reply::manifest(&note(it))));
    let upstreams =
        json!([{ "prefix": "hub", "remoteurl": hub.url(), "namespaces": ["docker.io"] }]);
    let cache = cache_of(
        &root.url(),
        &format!("upstreams: {upstreams}\nnamespaces: [root.test]\nlocalrepositories: [team/**]"),
    );
    put(&cache.repository("team/app"), "v1", note("local"));
    for (name, reference, expected) in [
        ("hub/alpine", "v1", "hub"),
        ("team/app", "v1?ns=docker.io", "hub"),
        ("team/app", "v1", "local"),
        ("hubs/app", "v1", "root"),
        ("app", "v1?ns=root.test", "root"),
    ] {
        has(&cache.repository(name), reference, &note(expected));
    }
    let lines: Vec<_> = hub.requests("HEAD").into_iter().map(|it| it.line).collect();
    assert_eq!(
        lines,
        [
            "HEAD /v2/library/alpine/manifests/v1",
            "HEAD /v2/team/app/manifests/v1"
        ]
    );
    let unknown = stranger.url().replace("http://", "");
    for (name, namespace) in [
        ("app", unknown.as_str()),
        ("hub/alpine", "root.test"),
        ("team/app", "root.test"),
    ] {
        cache
            .repository(name)
            .get_manifest(format!("v1?ns={namespace}"))
            .expect_error(404, "NAME_UNKNOWN");
    }
    assert!(stranger.requests("").is_empty());
}

#[test]
fn access_rules_apply_to_the_local_name_before_any_fetch() {
    let upstream = Scripted::start(Reply::manifest(&note("one")));
    let upstreams =
        json!([{ "prefix": "up", "remoteurl": upstream.url(), "namespaces": ["up.test"] }]);
    let mut cache = Registry::prepare(
        Setup::default()
            .with("proxy", &format!("upstreams: {upstreams}"))
            .with("auth", "htpasswd: {realm: test, path: '{folder}/htpasswd'}")
            .with(
                "access",
                "rules: [{repositories: [up/open, closed], actions: [pull], anonymous: true}]",
            ),
    );
    fs::write(
        cache.directory().join("htpasswd"),
        format!("a:{}", bcrypt::hash("b", 4).unwrap()),
    )
    .unwrap();
    cache.run();
    cache.repository("up/closed").get_manifest("v1").expect(401);
    let refusal = cache
        .repository("closed")
        .get_manifest("v1?ns=up.test")
        .expect(401);
    assert!(
        refusal
            .header("www-authenticate")
            .contains("repository:up/closed:pull")
    );
    assert!(upstream.requests("").is_empty());
    has(&cache.repository("open"), "v1?ns=up.test", &note("one"));
}

#[test]
fn what_a_follower_fetched_is_cached_for_the_cluster() {
    let mut upstream = site();
    let image = upstream.repository("app").push_image("v1", 1);
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable("REGISTRY_PROXY_REMOTEURL", &url(&upstream));
        node.spawn();
    }
    group.wait_until_ready();
    pull(
        &group.nodes[(group.leader() + 1) % 3].repository("app"),
        &image,
    );
    upstream.kill();
    for node in &group.nodes {
        pull(&node.repository("app"), &image);
    }
    group.check_convergence(LONG).unwrap();
}
