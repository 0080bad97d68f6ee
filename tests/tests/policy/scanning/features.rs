//! Scanning together with the cache, replication, quotas, retention, webhooks and read-only mode.

use roadstead_tests::fixture::{self, digest};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::scenario::{Lab, cli, files, json, push, put, referrers, settled};

#[test]
fn a_cache_scans_what_it_fetches_and_keeps_the_report_with_the_image() {
    let (lab, upstream) = (Lab::new(), Registry::start(Setup::default()));
    let image = push(&upstream.repository("app"), "vulnerable");
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let cache = Registry::start(lab.setup().with("proxy", &proxy));
    let _worker = lab.worker(&cache, &[]);
    let app = cache.repository("app");
    app.get_manifest("vulnerable").expect(200);
    let scan = settled(&cache, "app:vulnerable");
    assert_eq!(scan["counts"]["critical"], 1);
    for _ in 0..2 {
        assert_eq!(referrers(&app, &image), files(&scan));
    }
    assert_eq!(referrers(&upstream.repository("app"), &image), [""; 0]);
}

#[test]
fn each_site_scans_a_replicated_image_and_reports_stay_local() {
    let lab = Lab::new();
    let target = lab.registry();
    let rule = json!([{
        "name": "rule", "direction": "push", "repositories": ["**"],
        "url": format!("http://{}", target.address()),
    }]);
    let source = Registry::start(
        lab.setup()
            .variable("REGISTRY_REPLICATION_RULES", &rule.to_string()),
    );
    let _workers = [&source, &target].map(|site| lab.worker(site, &[]));
    let image = push(&source.repository("app"), "vulnerable");
    until("the image has arrived", LONG, || {
        (target.repository("app").head_manifest("vulnerable").status == 200).then_some(())
    });
    let scans = [&source, &target].map(|site| (site, settled(site, "app:vulnerable")));
    cli(&source, "replication run rule").expect_exit(0);
    for (site, scan) in scans {
        assert_eq!(referrers(&site.repository("app"), &image), files(&scan));
    }
}

#[test]
fn a_scan_is_not_a_pull_and_retention_removes_it_with_its_image() {
    let lab = Lab::new();
    let registry = Registry::start(lab.setup().variable("ROADSTEAD_USAGE_FLUSH_MS", "50"));
    let app = registry.repository("app");
    let image = push(&app, "vulnerable");
    let overview = || {
        registry
            .client()
            .get("/api/v1/repository?repository=app")
            .json()
    };
    let before = overview();
    let _worker = lab.worker(&registry, &[]);
    let scan = settled(&registry, "app:vulnerable");
    assert_eq!(overview()["pushed_at_unix_ms"], before["pushed_at_unix_ms"]);
    assert_eq!(
        json(&registry, "tag list app")["tags"][0]["pulled_at_unix_ms"],
        Value::Null
    );
    let usage = until("the scanner's reads are counted", LONG, || {
        let total = json(&registry, "usage --by account")["total"].take();
        (total["background_bytes"] != 0).then_some(total)
    });
    assert_eq!([&usage["pulls"], &usage["sent_bytes"]], [0, 0]);

    cli(&registry, "gc run --older-than 0s --delete-untagged --yes").expect_exit(0);
    assert_eq!(referrers(&app, &image), files(&scan));
    let policy = lab.write(
        "policy.yml",
        "retention: [{repositories: ['**'], keep: {nothing: true}}]",
    );
    cli(&registry, &format!("policy apply {policy}")).expect_exit(0);
    assert_eq!(json(&registry, "retention run")["tags"], 1);
    assert_eq!(referrers(&app, &image), [""; 0]);
    assert_eq!(json(&registry, "vulnerabilities status")["scanned"], 0);
}

#[test]
fn a_verdict_is_recorded_even_if_its_report_cannot_be_stored() {
    let lab = Lab::new();
    let mut registry = lab.registry();
    push(&registry.repository("full/app"), "vulnerable");
    push(&registry.repository("app"), "vulnerable");
    let policy = lab.write("policy.yml", "quotas: [{prefix: full, size: 30B}]");
    cli(&registry, &format!("policy apply {policy}")).expect_exit(0);
    let expect_only_verdict = |scan: Value| {
        assert_eq!(
            [&scan["counts"]["critical"], &scan["report"]],
            [&json!(1), &Value::Null]
        );
    };
    registry.stop();
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY", "{enabled: true}");
    registry.run();
    let worker = lab.worker(&registry, &[]);
    expect_only_verdict(settled(&registry, "app:vulnerable"));
    drop(worker);

    registry.stop();
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY", "{enabled: false}");
    registry.run();
    let _worker = lab.worker(&registry, &[]);
    let rescan =
        |name| json(&registry, &format!("vulnerabilities scan {name} --wait"))["scans"][0].take();
    expect_only_verdict(rescan("full/app:vulnerable"));
    assert!(rescan("app:vulnerable")["report"].is_string());
}

#[test]
fn webhooks_report_new_results_and_not_the_stored_files() {
    let (lab, receiver) = (Lab::new(), Receiver::start(200));
    let endpoints = json!([{
        "name": "ci", "url": receiver.url(), "actions": ["scan.finished", "push"],
        "ignore": { "mediatypes": ["application/octet-stream"] },
    }]);
    let setup = lab
        .setup()
        .variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints.to_string());
    let registry = Registry::start(setup);
    let _worker = lab.worker(&registry, &["--concurrency=1"]);
    let app = registry.repository("app");
    let image = push(&app, "vulnerable");
    let scanned = receiver.wait_for(2).remove(1);
    assert_eq!(scanned["action"], "scan.finished");
    assert_eq!(scanned["target"]["digest"], image.digest().as_str());
    let details = json!({
        "status": "scanned", "scanner": "Trivy", "tags": "vulnerable",
        "critical": 1, "high": 0, "medium": 0, "low": 0, "unknown": 0, "fixable": 1,
    });
    assert_eq!(scanned["details"], details);
    assert_eq!(scanned["target"]["tag"], "vulnerable");

    cli(&registry, "vulnerabilities scan --all").expect_exit(0);
    lab.wait_for_scans(2);
    push(&app, "crash");
    let events = receiver.wait_for(4);
    assert_eq!(
        [&events[2]["action"], &events[3]["details"]["status"]],
        ["push", "failed"]
    );

    let index = put(&app, "multi", fixture::index(&[image.descriptor()]));
    let events = receiver.wait_for(6);
    let again = events[4..]
        .iter()
        .find(|it| it["action"] == "scan.finished")
        .unwrap();
    assert_eq!(again["target"]["tag"], "multi");
    assert_eq!(again["details"]["index"], index.digest().as_str());
}

#[test]
fn only_a_leased_job_reads_a_blocked_layer() {
    let lab = Lab::new();
    let upstream = lab.registry();
    push(&upstream.repository("app"), "vulnerable");
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let cache = Registry::start(lab.setup().with("proxy", &proxy));
    cache
        .repository("app")
        .get_manifest("vulnerable")
        .expect(200);
    let layer = digest(b"vulnerable\n");
    let policy = format!("blocklist: [{{digest: '{layer}', reason: test}}]");
    let policy = lab.write("policy.yml", &policy);
    // The cache first, because the upstream will refuse the layer to it.
    for site in [&cache, &upstream] {
        cli(site, &format!("policy apply {policy}")).expect_exit(0);
        site.repository("app").get_blob(&layer).expect(403);
        let _worker = lab.worker(site, &[]);
        assert_eq!(settled(site, "app:vulnerable")["counts"]["critical"], 1);
        site.repository("app").get_blob(&layer).expect(403);
    }
}

#[test]
fn reports_on_platforms_are_hidden_from_the_oras_that_would_then_skip_the_index() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    let platform = push(&app, "clean");
    let _worker = lab.worker(&registry, &[]);
    settled(&registry, "app:clean");
    let listed = |agent: &str| {
        let request = app.request("GET", &format!("referrers/{}", platform.digest()));
        let list = request.header("user-agent", agent).send().json();
        list["manifests"].as_array().unwrap().len()
    };
    assert_eq!(listed("oras/1.2.3"), 2);
    put(&app, "multi", fixture::index(&[platform.descriptor()]));
    assert_eq!([listed("oras/1.2.3"), listed("oras/1.3.0")], [0, 2]);
}
