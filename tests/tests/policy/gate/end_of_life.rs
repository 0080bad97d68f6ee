//! The finding `END-OF-LIFE`, and the grace period of an image that passed before.

use roadstead_tests::Registry;
use roadstead_tests::visitor::text;
use serde_json::json;

use super::fixture::*;
use super::vulnerabilities::denying;
use crate::exchange::mirror::scenario::has;
use crate::operations::upkeep::scenario::{wait_for_condition, wait_until_cleared};
use crate::policy::scanning::scenario::{Lab, cli, json, push, scan_when, settled};

const DENIED: &str = "END-OF-LIFE (critical)";

/// Waits until `app:clean` is scanned again, and returns its number of critical findings.
fn rescan(registry: &Registry) -> u64 {
    cli(registry, "vulnerabilities scan app:clean").expect_exit(0);
    let scan = settled(registry, "app:clean");
    scan["counts"]["critical"].as_u64().expect("a count")
}

#[test]
fn a_new_image_has_a_critical_finding_like_any_other() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let app = registry.repository("app");
    let manifest = push(&app, "expired");
    assert_eq!(settled(&registry, "app:expired")["counts"]["critical"], 1);
    let found = json(&registry, "vulnerabilities search END-OF-LIFE");
    assert_eq!(found["images"][0]["digest"], manifest.digest().as_str());
    let page = registry
        .client()
        .get("/ui/r/app:expired?tab=vulnerabilities");
    assert!(text(&page).contains("END-OF-LIFE"));
    for rule in [json!({}), json!({"fixable": true, "inuse": "allow"})] {
        apply(&registry, &denying(rule));
        denied(&app, "expired", DENIED);
    }
    report_in_use(&registry, &manifest);
    has(&app, "expired", &manifest);
    let allow = json!([{"id": "END-OF-LIFE", "until": "2099-01-01"}]);
    apply(&registry, &denying(json!({"allow": allow})));
    has(&app, "expired", &manifest);
}

#[test]
fn an_image_that_passed_before_is_announced_and_served_for_30_days() {
    let lab = Lab::new();
    let (clock, registry) = Clock::start(lab.setup());
    let _worker = lab.worker(&registry, &[]);
    let app = registry.repository("app");
    let manifest = push(&app, "clean");
    settled(&registry, "app:clean");
    apply(&registry, &denying(json!({})));
    lab.write("clean.expired", "");
    lab.publish(2, "vulnerable");
    scan_when(&registry, "app:clean", |it| it["counts"]["critical"] == 1);
    has(&app, "clean", &manifest);
    wait_for_condition(
        &registry,
        "exception_expiring",
        "grace period for END-OF-LIFE",
    );

    clock.set_hours(30 * 24 - 1);
    assert_eq!(rescan(&registry), 1);
    has(&app, "clean", &manifest);
    clock.set_hours(31 * 24);
    denied(&app, "clean", "critical; its grace period has ended");
    let allow = json!([{"id": "END-OF-LIFE", "until": "2099-01-01"}]);
    apply(&registry, &denying(json!({"allow": allow})));
    has(&app, "clean", &manifest);
    wait_until_cleared(&registry, "exception_expiring");
}
