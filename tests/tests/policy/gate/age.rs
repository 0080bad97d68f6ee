//! Minimum age.

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::*;
use crate::exchange::mirror::scenario::{
    eventually, has, metric, pull, push_index, put, signature_tag, site, url,
};
use crate::policy::signatures::fixture::{key, sign_by_tag};

const EVICTED: &str = "roadstead_proxy_evicted_manifests_total";

/// A cache of `upstream` that requires three days.
fn cache(upstream: &Registry) -> (Clock, Registry) {
    let proxy = format!("remoteurl: {}\nttl: 0", url(upstream));
    let (clock, cache) = Clock::start(Setup::default().with_debug().with("proxy", &proxy));
    apply(&cache, &aging());
    (clock, cache)
}

#[test]
fn a_digest_is_as_old_as_its_first_arrival_in_any_repository() {
    let (clock, registry) = Clock::start(Setup::default());
    let [staging, prod] = ["staging/app", "prod/app"].map(|name| registry.repository(name));
    apply(
        &registry,
        &json!({"minimumage": [{"repositories": ["prod/**"], "age": "72h"}]}),
    );
    let image = staging.push_image("v1", 1);
    pull(&staging, &image);
    clock.set_hours(71);
    prod.push_image("v1", 1);
    denied(&prod, "v1", TOO_NEW);
    clock.set_hours(73);
    pull(&prod, &image);

    // Neither a push of the same digest nor a new signature has to wait.
    prod.push_image("again", 1);
    has(&prod, "again", &image.manifest);
    let signature = sign_by_tag(&prod, &image.manifest, &key());
    has(&prod, signature_tag(&image.manifest), &signature);
    let newer = prod.push_image(&signature_tag(&image.manifest), 2);
    denied(&prod, signature_tag(&image.manifest), TOO_NEW);
    denied(&prod, newer.manifest.digest(), "the policy admits it at 20");
}

#[test]
fn a_cached_tag_serves_its_previous_image_until_the_new_one_is_old_enough() {
    let upstream = site();
    let origin = upstream.repository("app");
    let old = origin.push_image("latest", 1);
    let (clock, mut cache) = cache(&upstream);
    denied(&cache.repository("app"), "latest", TOO_NEW);
    clock.set_hours(73);
    has(&cache.repository("app"), "latest", &old.manifest);
    pull(&cache.repository("app"), &old);

    let (index, [platform, _]) = push_index(&origin, "latest");
    has(&cache.repository("app"), "latest", &old.manifest);
    denied(&cache.repository("app"), index.digest(), TOO_NEW);
    clock.set_hours(144);
    cache.restart();
    let app = cache.repository("app");
    has(&app, "latest", &old.manifest);
    clock.set_hours(146);
    has(&app, "latest", &index);
    // The cache fetches the platform only now.
    pull(&app, &platform);
}

#[test]
fn an_image_that_the_upstream_replaced_in_time_is_never_served_by_tag() {
    let upstream = site();
    let origin = upstream.repository("app");
    let (clock, cache) = cache(&upstream);
    let app = cache.repository("app");
    for (hours, seed) in [(0, 1), (1, 2)] {
        clock.set_hours(hours);
        origin.push_image("latest", seed);
        denied(&app, "latest", TOO_NEW);
    }
    let good = origin.push_content(2);
    clock.set_hours(75);
    has(&app, "latest", &good.manifest);
    for (hours, seed) in [(80, 3), (81, 4), (200, 5)] {
        clock.set_hours(hours);
        origin.push_image("latest", seed);
        has(&app, "latest", &good.manifest);
    }
}

#[test]
fn a_denied_pull_does_not_bind_the_tag_to_a_release_that_is_then_withdrawn() {
    let mut upstream = site();
    let origin = upstream.repository("app");
    let (clock, cache) = cache(&upstream);
    let mut policy = aging();
    policy["immutability"] = json!([{"repositories": ["**"], "tags": ["v*"]}]);
    apply(&cache, &policy);
    let app = cache.repository("app");
    for tag in ["latest", "v1", "offline"] {
        origin.push_image(tag, 1);
        denied(&app, tag, TOO_NEW);
        origin.push_image(tag, 2);
    }
    clock.set_hours(73);
    for tag in ["latest", "v1"] {
        denied(&app, tag, TOO_NEW);
    }
    clock.set_hours(146);
    for tag in ["latest", "v1"] {
        has(&app, tag, &origin.push_content(2).manifest);
    }
    upstream.kill();
    app.get_manifest("offline").expect(503);
}

#[test]
fn eviction_keeps_the_previous_image_and_resets_no_age() {
    let upstream = site();
    let origin = upstream.repository("app");
    let [old, other] =
        [("latest", 1), ("other", 2)].map(|(tag, seed)| origin.push_image(tag, seed));
    let (clock, mut cache) = cache(&upstream);
    for tag in ["latest", "other"] {
        denied(&cache.repository("app"), tag, TOO_NEW);
    }
    clock.set_hours(73);
    has(&cache.repository("app"), "latest", &old.manifest);
    pull(&cache.repository("app"), &old);
    let new = origin.push_image("latest", 3);
    has(&cache.repository("app"), "latest", &old.manifest);

    cache.variable("REGISTRY_PROXY_MAXSIZE", "1B");
    cache.restart();
    eventually("the other images are evicted", || {
        metric(&cache, EVICTED) == 2
    });
    cache.variable("REGISTRY_PROXY_MAXSIZE", "1GB");
    cache.restart();
    let app = cache.repository("app");
    clock.set_hours(100);
    has(&app, "latest", &old.manifest);
    pull(&app, &old);
    has(&app, "other", &other.manifest);
    clock.set_hours(146);
    has(&app, "latest", &new.manifest);
}

#[test]
fn audit_mode_moves_the_tag_and_logs() {
    let upstream = site();
    let origin = upstream.repository("app");
    let (clock, cache) = cache(&upstream);
    let mut policy = aging();
    policy["minimumage"][0]["mode"] = json!("audit");
    apply(&cache, &policy);
    for (hours, seed) in [(0, 1), (73, 2)] {
        clock.set_hours(hours);
        let image = origin.push_image("latest", seed);
        has(&cache.repository("app"), "latest", &image.manifest);
    }
    cache.wait_for_log(&["minimum age policy would deny the pull", TOO_NEW]);
    assert_eq!(checks(&cache, "minimumage", "audited"), 2);
}

#[test]
fn a_rule_can_exempt_images_in_use() {
    let registry = site();
    let app = registry.repository("app");
    let (index, [running, other]) = push_index(&app, "multi");
    report_in_use(&registry, &running.manifest);
    let mut policy = aging();
    apply(&registry, &policy);
    denied(&app, "multi", TOO_NEW);
    policy["minimumage"][0]["inuse"] = json!("allow");
    apply(&registry, &policy);
    has(&app, "multi", &index);
    pull(&app, &running);
    denied(&app, other.manifest.digest(), TOO_NEW);
    report_in_use(&registry, &index);
    pull(&app, &other);
    put(&app, "other", other.manifest);
    run_cli(&registry, &["in-use", "delete", "prod"]).expect_exit(0);
    for tag in ["multi", "other"] {
        denied(&app, tag, TOO_NEW);
    }
}
