//! Vulnerability rules, with a worker that runs a stand-in for Trivy.

use roadstead_tests::fixture::{self, CONFIG};
use roadstead_tests::visitor::text;
use roadstead_tests::{Registry, Repository};
use serde_json::{Value, json};

use super::fixture::*;
use crate::exchange::mirror::scenario::{eventually, has, replicating, site, url};
use crate::policy::scanning::scenario::{CVE, Lab, image, push, put, scan_when, settled};
use crate::policy::signatures::fixture::{attach, blob, key, sign_by_tag};

/// A document with one rule for all repositories, which denies critical findings by default.
pub(super) fn denying(mut rule: Value) -> Value {
    rule["repositories"] = json!(["**"]);
    if rule["deny"].is_null() {
        rule["deny"] = json!("critical");
    }
    json!({"vulnerabilities": [rule]})
}

#[track_caller]
pub(super) fn waits(repository: &Repository, reference: impl std::fmt::Display) {
    let response = repository.get_manifest(reference);
    assert_eq!(response.header("retry-after"), "5", "{response}");
    let error = response.expect_error(429, "TOOMANYREQUESTS");
    error.mentions("is waiting for its vulnerability scan");
}

#[test]
fn an_image_waits_for_its_scan_and_a_new_database_can_deny_it() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    let [clean, _] = ["clean", "vulnerable"].map(|package| push(&app, package));
    apply(&registry, &denying(json!({})));
    waits(&app, "clean");
    assert_eq!(
        dry_run(&registry, &denying(json!({})))[0]["violations"][0]["result"],
        "waiting"
    );
    let _worker = lab.worker(&registry, &[]);
    for image in ["app:clean", "app:vulnerable"] {
        settled(&registry, image);
    }
    has(&app, "clean", &clean);
    denied(
        &app,
        "vulnerable",
        "has 1 vulnerability that the policy denies: CVE-2099-0001 (critical)",
    );
    lab.publish(2, "clean");
    scan_when(&registry, "app:clean", |it| it["counts"]["critical"] == 1);
    denied(&app, "clean", CVE);
    let results =
        ["waiting", "passed", "denied"].map(|it| checks(&registry, "vulnerabilities", it));
    assert_eq!(results, [1, 1, 2]);

    report_in_use(&registry, &clean);
    apply(&registry, &denying(json!({"inuse": "allow"})));
    has(&app, "clean", &clean);
    denied(&app, "vulnerable", CVE);
    apply(&registry, &denying(json!({"mode": "audit"})));
    app.get_manifest("vulnerable").expect(200);
    registry.wait_for_log(&["vulnerability policy would deny the pull", CVE]);
}

#[test]
fn severity_fixes_and_allow_entries_select_the_findings() {
    let lab = Lab::new();
    let (clock, registry) = Clock::start(lab.setup());
    let finding = |id: &str, severity, fix| json!({"VulnerabilityID": id, "Severity": severity, "FixedVersion": fix});
    let mut findings = vec![
        finding("GHSA-abcd", "MEDIUM", "2"),
        finding(CVE, "HIGH", ""),
    ];
    findings.extend((10..22).map(|number| finding(&format!("CVE-2098-00{number}"), "LOW", "")));
    lab.write("mixed.json", &json!(findings).to_string());
    let app = registry.repository("app");
    let manifest = push(&app, "mixed");
    let _worker = lab.worker(&registry, &[]);
    settled(&registry, "app:mixed");
    for (rule, reason) in [
        (
            json!({"deny": "high"}),
            "1 vulnerability that the policy denies: CVE-2099-0001 (high)",
        ),
        (
            json!({"deny": "medium"}),
            "CVE-2099-0001 (high), GHSA-abcd (medium)",
        ),
        (
            json!({"deny": "low", "fixable": true}),
            "1 fixable vulnerability that the policy denies: GHSA",
        ),
        (json!({"deny": "low"}), "(low) and 4 more"),
    ] {
        apply(&registry, &denying(rule));
        denied(&app, "mixed", reason);
    }
    for rule in [json!({}), json!({"deny": "high", "fixable": true})] {
        apply(&registry, &denying(rule));
        has(&app, "mixed", &manifest);
    }
    let allow = json!([{"id": "cve-2099-0001", "until": "2099-01-01"}, {"id": "ghsa-ABCD", "until": "2100-01-01"}]);
    apply(
        &registry,
        &denying(json!({"deny": "medium", "allow": allow})),
    );
    has(&app, "mixed", &manifest);
    clock.set_time("2099-01-01 23:59:59");
    has(&app, "mixed", &manifest);
    clock.set_time("2099-01-02 00:00:00");
    denied(
        &app,
        "mixed",
        "1 vulnerability that the policy denies: CVE-2099-0001 (high; its allow entry has expired)",
    );
}

#[test]
fn neither_a_failed_scan_nor_an_attached_report_counts_as_clean() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    let manifest = push(&app, "malformed");
    let kind = "application/vnd.aquasec.trivy.report+json";
    let report = blob(
        &app,
        kind,
        r#"{"SchemaVersion":2,"ArtifactName":"app","Results":[]}"#,
    );
    attach(&app, &manifest, kind, report);
    apply(&registry, &denying(json!({})));
    waits(&app, "malformed");
    let _worker = lab.worker(&registry, &[]);
    scan_when(&registry, "app:malformed", |it| it["status"] == "failed");
    denied(
        &app,
        "malformed",
        "requires a vulnerability scan, which failed: ",
    );
    apply(&registry, &denying(json!({"unscanned": "allow"})));
    has(&app, "malformed", &manifest);
}

#[test]
fn a_finding_in_one_platform_denies_the_index_but_a_failed_scan_does_not() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    let [clean, vulnerable, failing] =
        ["clean", "vulnerable", "malformed"].map(|it| push(&app, it));
    for (tag, other) in [("denied", &vulnerable), ("served", &failing)] {
        put(
            &app,
            tag,
            fixture::index(&[clean.descriptor(), other.descriptor()]),
        );
    }
    apply(&registry, &denying(json!({})));
    waits(&app, "served");
    let _worker = lab.worker(&registry, &[]);
    for image in ["app:clean", "app:vulnerable", "app:malformed"] {
        scan_when(&registry, image, |it| it["status"] != "waiting");
    }
    denied(
        &app,
        "denied",
        &format!("in its manifest {}: {CVE}", vulnerable.digest()),
    );
    app.get_manifest("served").expect(200);
    denied(&app, failing.digest(), "which failed");
}

#[test]
fn documents_need_no_scan_but_a_disguised_image_does() {
    let registry = site();
    let app = registry.repository("app");
    let subject = push(&app, "clean");
    apply(&registry, &denying(json!({})));
    let signature = sign_by_tag(&app, &subject, &key());
    has(&app, signature.digest(), &signature);
    let config = blob(
        &app,
        "application/vnd.cncf.helm.config.v1+json",
        "{\"name\":\"a\"}",
    );
    let content = blob(
        &app,
        "application/vnd.cncf.helm.chart.content.v1.tar+gzip",
        "chart",
    );
    has(
        &app,
        "chart",
        &put(&app, "chart", fixture::image(&config, &[content])),
    );

    let disguised = image(&app, "other")
        .with("subject", subject.descriptor())
        .with("artifactType", json!("application/spdx+json"));
    let tag = format!("sha256-{}.sbom", subject.digest().hex());
    waits(&app, put(&app, &tag, disguised).digest());
    waits(&app, tag);
    let unused = blob(&app, CONFIG, "{\"config\":{\"Cmd\":[\"a\"]}}");
    waits(
        &app,
        put(&app, "bare", fixture::image(&unused, &[])).digest(),
    );
}

#[test]
fn a_cache_does_not_serve_the_first_pull_unscanned() {
    let (lab, upstream) = (Lab::new(), site());
    let origin = upstream.repository("app");
    let [clean, _] = ["clean", "vulnerable"].map(|package| push(&origin, package));
    let index = put(&origin, "multi", fixture::index(&[clean.descriptor()]));
    let cache = Registry::start(
        lab.setup()
            .with("proxy", &format!("remoteurl: {}", url(&upstream))),
    );
    apply(&cache, &denying(json!({})));
    let app = cache.repository("app");
    has(&app, "multi", &index);
    waits(&app, clean.digest());
    app.head_manifest("vulnerable").expect(429);
    let _worker = lab.worker(&cache, &[]);
    for image in [
        format!("app@{}", clean.digest()),
        "app:vulnerable".to_owned(),
    ] {
        settled(&cache, &image);
    }
    has(&app, clean.digest(), &clean);
    denied(&app, "vulnerable", CVE);
}

#[test]
fn a_waiting_image_delays_no_other_at_a_replica_or_a_cache() {
    let mut source = site();
    let mut policy = denying(json!({}));
    policy["vulnerabilities"][0]["repositories"] = json!(["a"]);
    apply(&source, &policy);
    let [waiting, other] = ["a", "b"].map(|name| push(&source.repository(name), "clean"));
    let rules = json!([{"repositories": ["**"], "actions": ["pull"], "anonymous": true}]);
    restrict(&mut source, &["ci"], &rules);
    source.restart();
    source.repository("a").get_manifest("clean").expect(401);
    let cache = crate::exchange::mirror::scenario::cache_of(&url(&source), "");
    let response = cache.repository("a").get_manifest("clean");
    response
        .expect_any_error(503)
        .mentions("vulnerability scan");
    has(&cache.repository("b"), "clean", &other);
    let replica = replicating("pull", &url(&source), json!({"interval": "1s"}));
    let is_copied = |name| {
        replica
            .repository(name)
            .head_manifest(waiting.digest())
            .status
            == 200
    };
    eventually("the other image is copied", || is_copied("b"));
    assert!(!is_copied("a"));
    apply(&source, &json!({}));
    eventually("the image is copied", || is_copied("a"));
}

#[test]
fn a_cached_tag_stays_on_the_image_that_runs_until_a_newer_one_passes() {
    for unscanned in ["deny", "allow"] {
        let (lab, upstream) = (Lab::new(), site());
        let publish = |package: &str| {
            let origin = upstream.repository("app");
            let platform = push(&origin, package);
            let index = put(&origin, "stable", fixture::index(&[platform.descriptor()]));
            (index, platform)
        };
        lab.publish(1, "rebuilt");
        let proxy = format!("remoteurl: {}\nttl: 0", url(&upstream));
        let cache = Registry::start(lab.setup().with("proxy", &proxy));
        let (app, _worker) = (cache.repository("app"), lab.worker(&cache, &[]));
        let is_explained = |image: &str| {
            let page = cache.client().get(&format!("/ui/r/app:{image}"));
            text(&page).contains("The upstream has moved a tag")
        };
        let (running, platform) = publish("vulnerable");
        has(&app, "stable", &running);
        has(&app, platform.digest(), &platform);
        settled(&cache, "app:stable");
        report_in_use(&cache, &running);
        let rule = json!({"inuse": "allow", "unscanned": unscanned});
        apply(&cache, &denying(rule));

        let (_, rebuilt) = publish("rebuilt");
        has(&app, "stable", &running);
        settled(&cache, &format!("app@{}", rebuilt.digest()));
        has(&app, "stable", &running);
        has(&app, platform.digest(), &platform);
        denied(&app, rebuilt.digest(), CVE);
        assert!(is_explained("stable"));

        let (fixed, platform) = publish("fixed");
        eventually("the tag moves", || {
            let served = app.get_manifest("stable").expect(200);
            fixture::digest(&served.body) == fixed.digest()
        });
        has(&app, platform.digest(), &platform);
        assert!(!is_explained("stable"));

        // The workload has not restarted yet, so the image that the tag keeps does not run.
        publish("rebuilt");
        has(&app, "stable", &fixed);

        // A new advisory denies that image too.
        lab.publish(2, "fixed");
        scan_when(&cache, "app:stable", |scan| scan["counts"]["critical"] == 1);
        eventually("the tag returns to the image that runs", || {
            fixture::digest(&app.get_manifest("stable").body) == running.digest()
        });
        denied(&app, fixed.digest(), CVE);
    }
}
