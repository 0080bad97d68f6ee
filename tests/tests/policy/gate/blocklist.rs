//! The block list.

use roadstead_tests::fixture::{self, digest};
use roadstead_tests::{Group, Registry, Setup};
use serde_json::json;

use super::fixture::*;
use crate::exchange::mirror::scenario::{cache_of, has, metric, pull, push_index, put, site, url};
use crate::policy::signatures::fixture::sign_by_tag;

const BLOCKED: &str = "is blocked: compromised release";

#[test]
fn a_digest_is_denied_as_a_manifest_a_platform_or_a_layer() {
    let registry = site();
    let app = registry.repository("app");
    let (index, [bad, good]) = push_index(&app, "multi");
    put(&app, "nested", fixture::index(&[index.descriptor()]));
    put(&app, "single", bad.manifest.clone());
    for blocked in [
        bad.manifest.digest(),
        digest(&bad.layers[0]),
        digest(&bad.config),
    ] {
        apply(&registry, &blocking(&blocked));
        for reference in ["multi", "nested", "single", bad.manifest.digest().as_str()] {
            denied(&app, reference, BLOCKED);
            denied(&app, reference, blocked.as_str());
        }
        pull(&app, &good);
    }
    let response = app.get_manifest(good.manifest.digest());
    assert_eq!(response.header("cache-control"), "no-cache");
    apply(&registry, &json!({}));
    has(&app, "multi", &index);
    pull(&app, &bad);
}

#[test]
fn a_blob_is_denied_by_every_kind_of_request_and_cannot_be_mounted_elsewhere() {
    let registry = site();
    let [app, other] = ["prod/app", "dev/app"].map(|name| registry.repository(name));
    let image = app.push_image("v1", 1);
    pull(&app, &image);
    let layer = digest(&image.layers[0]);
    let mut policy = blocking(&layer);
    policy["blocklist"][0]["repositories"] = json!(["prod/**"]);
    apply(&registry, &policy);
    app.get_blob(&layer)
        .expect_error(403, "DENIED")
        .mentions(BLOCKED);
    app.head_blob(&layer).expect(403);
    let etag = format!("\"{layer}\"");
    for (name, value) in [
        ("range", "bytes=1-2"),
        ("range", "bytes=1-2,5-6"),
        ("if-none-match", etag.as_str()),
    ] {
        let request = app.request("GET", &format!("blobs/{layer}"));
        request.header(name, value).send().expect(403);
    }
    for from in ["&from=prod/app", ""] {
        let mount = other.request("POST", &format!("blobs/uploads/?mount={layer}{from}"));
        mount.send().expect(202);
        other.get_blob(&layer).expect(404);
    }
    let config = digest(&image.config);
    let mount = other.request(
        "POST",
        &format!("blobs/uploads/?mount={config}&from=prod/app"),
    );
    mount.send().expect(201);
    // The entry does not cover this repository.
    pull(&other, &other.push_image("v1", 1));
}

#[test]
fn a_blocked_blob_is_not_redirected() {
    let middleware = "storage: [{name: redirect, options: {baseurl: 'http://cdn.test'}}]";
    let registry = Registry::start(Setup::default().with("middleware", middleware));
    let app = registry.repository("app");
    let layer = app.push_blob(b"layer");
    app.get_blob(&layer).expect(307);
    apply(&registry, &blocking(&layer));
    app.get_blob(&layer).expect_error(403, "DENIED");
}

#[test]
fn nothing_is_exempt() {
    let registry = site();
    let app = registry.repository("app");
    let image = app.push_image("v1", 1).manifest;
    let signature = sign_by_tag(&app, &image, &crate::policy::signatures::fixture::key());
    report_in_use(&registry, &image);
    for blocked in [image, signature].map(|it| it.digest()) {
        apply(&registry, &blocking(&blocked));
        app.head_manifest(&blocked).expect(403);
        for agent in [
            "cosign/v3",
            "notation/1",
            "oras/1",
            "Helm/4",
            "roadstead-replication",
        ] {
            let request = app.request("GET", &format!("manifests/{blocked}"));
            request.header("user-agent", agent).send().expect(403);
        }
        app.delete_manifest(&blocked).expect(202);
    }
}

#[test]
fn audit_mode_serves_and_logs() {
    let registry = site();
    let app = registry.repository("app");
    let image = app.push_image("v1", 1);
    let mut policy = blocking(digest(&image.layers[0]));
    policy["blocklist"][0]["mode"] = json!("audit");
    apply(&registry, &policy);
    pull(&app, &image);
    registry.wait_for_log(&["block list would deny the pull", "compromised release"]);
    assert_eq!(checks(&registry, "blocklist", "audited"), 2);

    // An enforced entry for the same digest wins.
    let enforced = blocking(digest(&image.layers[0]))["blocklist"][0].take();
    policy["blocklist"].as_array_mut().unwrap().push(enforced);
    apply(&registry, &policy);
    denied(&app, "v1", BLOCKED);
    app.get_blob(&digest(&image.layers[0])).expect(403);
}

#[test]
fn a_cache_fetches_nothing_that_is_blocked() {
    let upstream = site();
    let origin = upstream.repository("app");
    let [good, bad] = [("v1", 1), ("v2", 2)].map(|(tag, seed)| origin.push_image(tag, seed));
    let cache = cache_of(&url(&upstream), "");
    let app = cache.repository("app");
    has(&app, "v1", &good.manifest);
    let fetched = |cache: &Registry| {
        ["manifest", "blob"].map(|kind| {
            metric(
                cache,
                &format!("registry_proxy_pulled_bytes_total{{type=\"{kind}\"}}"),
            )
        })
    };
    let (before, layer) = (fetched(&cache), digest(&bad.layers[0]));
    let entry = |digest| json!({"digest": digest, "reason": "compromised release"});
    apply(
        &cache,
        &json!({"blocklist": [entry(bad.manifest.digest()), entry(layer.clone())]}),
    );
    put(&origin, "v1", bad.manifest.clone());
    for reference in ["v1", "v2", bad.manifest.digest().as_str()] {
        denied(&app, reference, BLOCKED);
    }
    app.get_blob(&layer).expect_error(403, "DENIED");
    app.head_blob(&layer).expect(403);
    assert_eq!(fetched(&cache), before);
    put(&origin, "v1", good.manifest.clone());
    has(&app, "v1", &good.manifest);
}

#[test]
fn a_cached_index_is_denied_once_its_platform_shows_a_blocked_layer() {
    let upstream = site();
    let (index, [_, bad]) = push_index(&upstream.repository("app"), "v1");
    let cache = cache_of(&url(&upstream), "");
    apply(&cache, &blocking(digest(&bad.layers[0])));
    let app = cache.repository("app");
    has(&app, "v1", &index);
    denied(&app, bad.manifest.digest(), BLOCKED);
    denied(&app, "v1", BLOCKED);
}

#[test]
fn an_entry_takes_effect_on_every_node_when_apply_returns() {
    let group = Group::start(3);
    for seed in 0..3 {
        let image = group.nodes[0].repository("app").push_image("v1", seed);
        let layer = digest(&image.layers[0]);
        group
            .nodes
            .iter()
            .for_each(|node| pull(&node.repository("app"), &image));
        apply(&group.nodes[seed as usize], &blocking(&layer));
        for node in &group.nodes {
            node.repository("app").get_blob(&layer).expect(403);
            denied(&node.repository("app"), "v1", BLOCKED);
        }
    }
}
