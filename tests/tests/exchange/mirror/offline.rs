//! What the cache serves while an upstream is silent or gone, or must not be asked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use roadstead_tests::cli::run_cli;
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, Document, digest};
use roadstead_tests::wait::{LONG, SetOnDrop, poll};
use roadstead_tests::{Registry, Repository};
use serde_json::json;

use super::profiles::forward;
use super::scenario::{cache_of, eventually, has, note, pull, put, site, tags, url};
use super::scripted::{Reply, Scripted};

fn connect(link: &Scripted, upstream: &Registry) {
    let address = upstream.address();
    link.script(move |request| forward(&address, request));
}

#[test]
fn the_last_complete_image_is_served_until_the_new_one_is_complete() {
    let (upstream, link) = (site(), Scripted::start(Reply::status(404)));
    connect(&link, &upstream);
    let mut cache = cache_of(&link.url(), "");
    let (source, app) = (upstream.repository("app"), cache.repository("app"));
    let old = source.push_image("stable", 1);
    has(&app, "stable", &old.manifest);
    pull(&app, &old);

    let new = source.push_image("stable", 2);
    let head = app.head_manifest("stable").expect(200);
    assert_eq!(
        head.header("docker-content-digest"),
        new.manifest.digest().as_str()
    );
    assert_eq!(head.header("cache-control"), "no-cache");
    app.get_blob(&digest(&new.config)).expect(200);
    link.always(Reply::status(503));
    has(&app, "stable", &old.manifest);
    pull(&app, &old);

    connect(&link, &upstream);
    has(&app, "stable", &new.manifest);
    pull(&app, &new);
    link.always(Reply::status(503));
    cache.restart();
    has(&cache.repository("app"), "stable", &new.manifest);
    pull(&cache.repository("app"), &new);
}

/// Pushes an index with an image for each of three architectures.
fn push_platforms(repository: &Repository, seed: u64) -> (Document, Vec<Image>) {
    let (mut images, mut descriptors) = (Vec::new(), Vec::new());
    for (seed, architecture) in (seed..).zip(["amd64", "arm64", "s390x"]) {
        let image = repository.push_image(architecture, seed);
        let mut descriptor = image.manifest.descriptor();
        descriptor["platform"] = json!({ "os": "linux", "architecture": architecture });
        descriptors.push(descriptor);
        images.push(image);
    }
    (
        put(repository, "stable", fixture::index(&descriptors)),
        images,
    )
}

#[test]
fn a_moved_index_keeps_every_platform_that_was_cached() {
    let mut upstream = site();
    let cache = cache_of(&url(&upstream), "");
    let (source, app) = (upstream.repository("app"), cache.repository("app"));
    let (index, old) = push_platforms(&source, 10);
    has(&app, "stable", &index);
    pull(&app, &old[0]);
    pull(&app, &old[1]);
    let (index, new) = push_platforms(&source, 20);
    has(&app, "stable", &index);
    pull(&app, &new[0]);
    eventually("the other platform is fetched", || {
        run_cli(&cache, &["tag", "list", "app", "--output", "json"])
            .stdout
            .contains(index.digest().as_str())
    });
    upstream.kill();
    has(&app, "stable", &index);
    pull(&app, &new[1]);
    app.get_manifest(new[2].manifest.digest()).expect(503);
}

#[test]
fn an_empty_referrer_list_is_remembered_only_if_the_upstream_sent_it() {
    let mut upstream = site();
    let [result, other] =
        ["asked", "other"].map(|it| put(&upstream.repository("app"), it, note(it)));
    let mut cache = cache_of(&url(&upstream), "");
    has(&cache.repository("app"), "other", &other);
    cache
        .repository("app")
        .referrers(&result.digest(), "")
        .expect(200);
    upstream.kill();
    cache.restart();
    let app = cache.repository("app");
    let list = app.referrers(&result.digest(), "").expect(200);
    assert_eq!(list.json()["manifests"], json!([]));
    assert!(list.header("warning").contains("stale"));
    app.referrers(&other.digest(), "").expect(503);
}

#[test]
fn a_silent_upstream_delays_neither_other_upstreams_nor_cached_content() {
    let [silent, healthy] = ["one", "two"].map(|it| Scripted::start(Reply::manifest(&note(it))));
    let upstreams = json!([{ "prefix": "healthy", "remoteurl": healthy.url() }]);
    let cache = cache_of(&silent.url(), &format!("upstreams: {upstreams}"));
    let app = cache.repository("app");
    has(&app, "v1", &note("one"));
    let (before, is_over) = (silent.requests("").len(), Arc::new(AtomicBool::new(false)));
    let ended = Arc::clone(&is_over);
    silent.script(move |_| {
        poll(LONG, || ended.load(Ordering::Acquire).then_some(()));
        Reply::status(404)
    });
    thread::scope(|scope| {
        let (_over, app) = (SetOnDrop(&is_over), &app);
        let waiting: Vec<_> = (0..64)
            .map(|number| scope.spawn(move || app.get_manifest(format!("t{number}"))))
            .collect();
        eventually("every slot is taken", || {
            silent.requests("").len() == before + 64
        });
        has(&cache.repository("healthy/app"), "v1", &note("two"));
        let tag = scope.spawn(|| has(app, "v1", &note("one")));
        assert_eq!(tags(app), json!(["v1"]));
        tag.join().unwrap();
        assert!(waiting.iter().all(|it| !it.is_finished()));
    });
}

#[test]
fn an_immutable_tag_costs_no_upstream_request() {
    let upstream = Scripted::start(Reply::manifest(&note("one")));
    let cache = cache_of(&upstream.url(), "");
    let policy = cache.directory().join("policy.yml");
    fs::write(&policy, "immutability: [{repositories: [app], tags: [v*]}]").unwrap();
    run_cli(&cache, &["policy", "apply", policy.to_str().unwrap()]).expect_exit(0);
    has(&cache.repository("app"), "v1", &note("one"));
    upstream.always(Reply::manifest(&note("two")));
    let before = upstream.requests("").len();
    has(&cache.repository("app"), "v1", &note("one"));
    assert_eq!(upstream.requests("").len(), before);
}

#[test]
fn a_read_only_registry_fills_its_cache_and_refuses_pushes() {
    let mut upstream = site();
    let image = upstream.repository("app").push_image("v1", 1);
    let mut cache = cache_of(&url(&upstream), "localrepositories: [own]");
    cache.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY", "{enabled: true}");
    cache.restart();
    has(&cache.repository("app"), "v1", &image.manifest);
    pull(&cache.repository("app"), &image);
    cache
        .repository("own")
        .put_manifest("v1", &note("one"))
        .expect(405);
    upstream.kill();
    cache.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY", "{enabled: false}");
    cache.restart();
    has(&cache.repository("app"), "v1", &image.manifest);
    pull(&cache.repository("app"), &image);
}
