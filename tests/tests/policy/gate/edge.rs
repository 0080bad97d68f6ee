//! A pull-through cache in front of a gated registry.

use std::time::{Duration, Instant};

use roadstead_tests::cli::run_cli;
use roadstead_tests::proxy::{Fault, Proxy};
use roadstead_tests::wait::LONG;
use roadstead_tests::{Group, Registry, Setup};
use serde_json::json;

use super::fixture::*;
use super::vulnerabilities::denying;
use crate::exchange::mirror::scenario::{
    cache_of, eventually, has, note, pull, push_index, put, site, url,
};

const BLOCKED: &str = "at the upstream registry, the content is blocked: compromised release";

fn unblock(upstream: &Registry) {
    apply(upstream, &blocking(note("other").digest()));
}

#[test]
fn a_refusal_is_passed_on_and_outlasts_an_outage_and_a_restart() {
    for is_by_tag in [true, false] {
        let mut upstream = site();
        let (index, [image, _]) = push_index(&upstream.repository("app"), "v1");
        let other = put(&upstream.repository("app"), "v2", note("good"));
        let setup = Setup::default();
        let mut edge = Registry::start(setup.variable("REGISTRY_PROXY_REMOTEURL", &url(&upstream)));
        let app = edge.repository("app");
        has(&app, "v1", &index);
        has(&app, "v2", &other);
        pull(&app, &image);

        let (digest, platform) = (index.digest(), image.manifest.digest());
        apply(&upstream, &blocking(&digest));
        denied(
            &app,
            if is_by_tag { "v1" } else { digest.as_str() },
            BLOCKED,
        );
        upstream.kill();
        edge.restart();
        let app = edge.repository("app");
        for reference in ["v1", digest.as_str(), platform.as_str()] {
            denied(&app, reference, BLOCKED);
        }
        has(&app, "v2", &other);

        upstream.run();
        unblock(&upstream);
        edge.variable("REGISTRY_PROXY_REMOTEURL", &url(&upstream));
        edge.restart();
        let app = edge.repository("app");
        has(&app, if is_by_tag { "v1" } else { digest.as_str() }, &index);
        upstream.kill();
        has(&app, "v1", &index);
        pull(&app, &image);
    }
}

#[test]
fn a_silent_upstream_delays_only_the_first_pull_by_digest() {
    let upstream = site();
    let images = ["a", "b", "c"].map(|it| put(&upstream.repository("app"), it, note(it)));
    let proxy = Proxy::in_front_of(url(&upstream).trim_start_matches("http://"));
    let edge = cache_of(&format!("http://{}", proxy.address()), "");
    let app = edge.repository("app");
    for image in &images {
        has(&app, image.digest(), image);
    }
    proxy.inject(|_| Some(Fault::Stall(LONG)));
    has(&app, images[0].digest(), &images[0]);
    let started = Instant::now();
    has(&app, images[1].digest(), &images[1]);
    assert!(started.elapsed() < Duration::from_secs(4));

    proxy.heal();
    apply(&upstream, &blocking(images[2].digest()));
    eventually("the refusal is passed on", || {
        app.get_manifest(images[2].digest().as_str()).status == 403
    });
}

#[test]
fn every_node_knows_what_the_upstream_told_one() {
    let mut upstream = site();
    let [bad, pardoned] =
        ["bad", "pardoned"].map(|it| put(&upstream.repository("app"), it, note(it)));
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable("REGISTRY_PROXY_REMOTEURL", &url(&upstream));
        node.spawn();
    }
    group.wait_until_ready();
    let [first, second] = [1, 2].map(|it| group.nodes[(group.leader() + it) % 3].repository("app"));
    for (tag, manifest) in [("pardoned", &pardoned), ("bad", &bad)] {
        has(&first, tag, manifest);
        apply(&upstream, &blocking(manifest.digest()));
        denied(&first, tag, BLOCKED);
    }
    has(&second, "pardoned", &pardoned);
    upstream.kill();
    for node in &group.nodes {
        let app = node.repository("app");
        denied(&app, "bad", BLOCKED);
        denied(&app, bad.digest().as_str(), BLOCKED);
        has(&app, pardoned.digest(), &pardoned);
    }
    group.check_convergence(LONG).unwrap();
}

#[test]
fn the_refusal_of_a_moved_tag_spares_its_previous_image() {
    let mut upstream = site();
    let (source, edge) = (upstream.repository("app"), cache_of(&url(&upstream), ""));
    let (old, app) = (put(&source, "v1", note("old")), edge.repository("app"));
    has(&app, "v1", &old);
    let new = put(&source, "v1", note("new"));
    apply(&upstream, &blocking(new.digest()));
    denied(&app, "v1", BLOCKED);
    upstream.kill();
    has(&app, "v1", &old);
}

#[test]
fn every_rule_of_the_upstream_reaches_an_anonymous_edge_but_a_lost_permission_does_not() {
    let mut upstream = Registry::prepare(Setup::default());
    upstream.run();
    let image = upstream.repository("app").push_image("v1", 1);
    let mut edge = cache_of(&url(&upstream), "");
    let check_rules = |upstream: &Registry, edge: &Registry| {
        let app = edge.repository("app");
        has(&app, "v1", &image.manifest);
        apply(upstream, &aging());
        denied(&app, "v1", TOO_NEW);
        apply(upstream, &denying(json!({})));
        app.get_manifest("v1").expect(503);
        unblock(upstream);
        has(&app, "v1", &image.manifest);
    };
    check_rules(&upstream, &edge);

    let public = json!([{"repositories": ["app"], "actions": ["pull"], "anonymous": true}]);
    restrict(&mut upstream, &["edge"], &public);
    upstream.restart();
    edge.variable("REGISTRY_PROXY_REMOTEURL", &url(&upstream));
    edge.restart();
    check_rules(&upstream, &edge);

    let elsewhere = json!([{"repositories": ["other"], "actions": ["pull"], "users": ["edge"]}]);
    restrict(&mut upstream, &["edge"], &elsewhere);
    upstream.restart();
    edge.variable("REGISTRY_PROXY_REMOTEURL", &url(&upstream));
    edge.variable("REGISTRY_PROXY_USERNAME", "edge");
    edge.variable("REGISTRY_PROXY_PASSWORD", "secret");
    edge.restart();
    let app = edge.repository("app");
    has(&app, "v1", &image.manifest);
    has(&app, image.manifest.digest(), &image.manifest);
}

#[test]
fn a_block_outlasts_the_deletion_of_its_image_and_shows_in_the_status() {
    for keeps_deleted in ["false", "true"] {
        let upstream = site();
        let source = upstream.repository("app");
        let [used, idle, good] = ["used", "idle", "good"].map(|it| put(&source, it, note(it)));
        let proxy = format!(
            "remoteurl: {}\nkeepdeleted: {keeps_deleted}",
            url(&upstream)
        );
        let setup = Setup::default();
        let mut edge = Registry::start(setup.with("proxy", &proxy));
        let app = edge.repository("app");
        for (tag, manifest) in [("used", &used), ("idle", &idle), ("good", &good)] {
            has(&app, tag, manifest);
        }
        report_in_use(&edge, &used);
        for image in ["app:used", "app:idle"] {
            let block = ["image", "block", image, "--reason", "compromised release"];
            run_cli(&upstream, &block).expect_exit(0);
        }
        for image in ["app:used", "app:idle", "app:good"] {
            run_cli(&upstream, &["image", "delete", image, "--yes"]).expect_exit(0);
        }
        source.get_manifest(idle.digest().as_str()).expect(404);
        for reference in ["used", idle.digest().as_str()] {
            denied(&app, reference, "upstream registry, the content is blocked");
            let body = app.get_manifest(reference).body;
            assert!(!String::from_utf8_lossy(&body).contains("compromised"));
        }
        has(&app, good.digest(), &good);

        let shown = |edge: &Registry| run_cli(edge, &["image", "show", "app:used"]).stdout;
        let refusal = "is refused by the upstream registry: the content is blocked";
        assert!(shown(&edge).contains(refusal), "{}", shown(&edge));
        let listed = run_cli(&edge, &["image", "list", "app"]).stdout;
        assert_eq!(listed.matches("refused").count(), 2, "{listed}");
        roadstead_tests::wait::until("doctor names the image", LONG, || {
            let report = run_cli(&edge, &["doctor"]).stdout;
            report
                .contains("in use by prod, but cannot be pulled")
                .then_some(())
        });

        edge.variable("REGISTRY_PROXY_LOCALREPOSITORIES", "[app]");
        edge.restart();
        has(&edge.repository("app"), "used", &used);
        assert!(!shown(&edge).contains("refused"), "{}", shown(&edge));
    }
}

#[test]
fn a_wait_for_a_scan_is_not_remembered() {
    let mut upstream = site();
    let image = upstream.repository("app").push_image("v1", 1).manifest;
    let edge = cache_of(&url(&upstream), "");
    let app = edge.repository("app");
    has(&app, "v1", &image);
    apply(&upstream, &denying(json!({})));
    app.get_manifest("v1").expect(503);
    app.get_manifest(image.digest().as_str()).expect(503);
    upstream.kill();
    has(&app, "v1", &image);
    has(&app, image.digest(), &image);
}
