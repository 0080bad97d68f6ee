//! Verdicts that must not get lost, exemptions that must stay narrow, and how a refusal is shown.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::visitor::text;
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::json;

use super::fixture::*;
use super::vulnerabilities::{denying, waits};
use crate::exchange::mirror::scenario::{has, site};
use crate::policy::scanning::scenario::{
    CVE, Lab, archive, cli, image, json, push, put, scan_when, settled,
};
use crate::policy::signatures::fixture::blob;

#[test]
fn a_copy_and_a_restored_image_are_denied_without_another_scan() {
    let lab = Lab::new();
    let registry = lab.registry();
    let (app, copy) = (registry.repository("app"), registry.repository("copy"));
    let manifest = push(&app, "vulnerable");
    let worker = lab.worker(&registry, &[]);
    settled(&registry, "app:vulnerable");
    drop(worker);
    apply(&registry, &denying(json!({"unscanned": "allow"})));
    app.delete_manifest(manifest.digest()).expect(202);
    cli(&registry, "trash restore app:vulnerable").expect_exit(0);
    denied(&app, "vulnerable", CVE);
    push(&copy, "vulnerable");
    denied(&copy, "vulnerable", CVE);
}

#[test]
fn each_cve_of_each_scanner_counts_until_it_is_allowed_or_the_scanner_is_retired() {
    let (trivy, grype) = (Lab::new(), Lab::new());
    let related = json!([{"id": "CVE-2099-0002"}, {"id": "CVE-2099-0003"}]);
    let matches = json!([{
        "vulnerability": {"id": "GHSA-a", "severity": "Critical"},
        "relatedVulnerabilities": related, "artifact": {},
    }]);
    grype.write("vulnerable.json", &matches.to_string());
    let registry = trivy.registry();
    let app = registry.repository("app");
    let manifest = push(&app, "vulnerable");
    let _trivy = trivy.worker(&registry, &[]);
    let second = grype.worker(&registry, &["--scanner=grype"]);
    scan_when(&registry, "app:vulnerable", |it| {
        it["counts"]["critical"] == 3
    });
    let allow = |ids: &[&str]| {
        let entries = Vec::from_iter(
            ids.iter()
                .map(|id| json!({"id": id, "until": "2099-01-01"})),
        );
        apply(&registry, &denying(json!({"allow": entries})));
    };
    allow(&[CVE, "CVE-2099-0002"]);
    denied(&app, "vulnerable", "denies: CVE-2099-0003 (critical)");
    allow(&["ghsa-A"]);
    denied(
        &app,
        "vulnerable",
        "1 vulnerability that the policy denies: CVE-2099-0001",
    );
    allow(&[CVE]);
    drop(second);
    denied(&app, "vulnerable", "has 2 vulnerabilities");
    cli(&registry, "vulnerabilities retire grype").expect_exit(0);
    has(&app, "vulnerable", &manifest);
}

#[test]
fn only_an_image_that_has_started_at_a_named_source_is_exempt() {
    let registry = site();
    let app = registry.repository("app");
    let manifest = push(&app, "clean");
    let report = |source: &str, has_started: bool| {
        let name = "registry.test/app:clean";
        let status = json!({"name": "web", "image": name, "state": {"running": {}},
            "imageID": format!("registry.test/app@{}", manifest.digest())});
        let pod = json!({"kind": "Pod", "metadata": {"name": "web"},
            "spec": {"containers": [{"name": "web", "image": name}]},
            "status": {"containerStatuses": Vec::from_iter(has_started.then_some(status))}});
        let path = file(&registry, pod.to_string());
        cli(
            &registry,
            &format!("in-use report --source {source} {path}"),
        )
        .expect_exit(0);
    };
    apply(&registry, &denying(json!({"inuse": "allow"})));
    report("prod", false);
    waits(&app, "clean");
    report("staging", true);
    has(&app, "clean", &manifest);
    apply(
        &registry,
        &denying(json!({"inuse": "allow", "sources": ["prod"]})),
    );
    assert!(cli(&registry, "policy show").stdout.contains("prod"));
    waits(&app, "clean");
    report("prod", true);
    has(&app, "clean", &manifest);
    for rule in [
        json!({"sources": ["prod"]}),
        json!({"inuse": "allow", "sources": []}),
        json!({"inuse": "allow", "sources": null}),
        json!({"inuse": "allow", "sources": ["prod-*"]}),
    ] {
        try_apply(&registry, denying(rule).to_string()).expect_failure(3, &["sources"]);
    }
}

#[test]
fn what_runs_but_cannot_be_scanned_is_denied() {
    let registry = site();
    let app = registry.repository("app");
    apply(&registry, &denying(json!({})));
    let config = blob(&app, "application/vnd.sylabs.sif.config.v1+json", "{}");
    let file = blob(&app, "application/vnd.sylabs.sif.layer.v1.sif", "SIF_MAGIC");
    put(&app, "sif", fixture::image(&config, &[file]));
    denied(&app, "sif", "scanners cannot read an Apptainer");
    assert_eq!(
        json(&registry, "vulnerabilities overview")["coverage"]["unscanned"],
        1
    );
}

#[test]
fn a_soci_index_needs_no_age_unless_it_holds_an_archive() {
    let registry = site();
    let app = registry.repository("app");
    let subject = push(&app, "clean");
    apply(&registry, &aging());
    let config = blob(&app, "application/vnd.amazon.soci.index.v1+json", "{}");
    let kind = "application/octet-stream";
    for (layer, status) in [
        (blob(&app, kind, "\x1c\0\0\0"), 200),
        (archive(&app, "a", kind), 403),
    ] {
        let index = fixture::image(&config, &[layer]).with("subject", subject.descriptor());
        app.put_manifest(index.digest(), &index).expect(201);
        app.get_manifest(index.digest()).expect(status);
    }
}

#[test]
fn only_the_account_that_pushed_a_waiting_image_reads_it_back() {
    let mut registry = Registry::start(Setup::default());
    let manifest = image(&registry.repository("app"), "clean");
    let rules =
        json!([{"repositories": ["**"], "actions": ["pull", "push"], "users": ["ci", "other"]}]);
    restrict(&mut registry, &["ci", "other"], &rules);
    registry.restart();
    apply(&registry, &denying(json!({})));
    let request = |user: &str, method, reference: &str| {
        let credentials = format!("Basic {}", STANDARD.encode(format!("{user}:secret")));
        let request = registry
            .repository("app")
            .request(method, &format!("manifests/{reference}"));
        request.header("authorization", &credentials)
    };
    let kind = roadstead_proto::media_type::OCI_IMAGE_MANIFEST;
    let pushed = request("ci", "PUT", "v1").header("content-type", kind);
    pushed.body(manifest.bytes()).send().expect(201);
    let (digest, buildx) = (manifest.digest(), "containerd/2.2.0+unknown");
    for (user, reference, agent, status) in [
        ("ci", digest.as_str(), "curl/8", 200),
        ("ci", "v1", buildx, 200),
        ("ci", "v1", "containerd/v2.2.0", 429),
        ("other", digest.as_str(), buildx, 429),
    ] {
        request(user, "GET", reference)
            .header("user-agent", agent)
            .header("traceparent", super::runtimes::TRACE)
            .send()
            .expect(status);
    }
}

#[test]
fn a_refused_image_shows_its_rule_and_no_pull_command() {
    let registry = site();
    let manifest = push(&registry.repository("app"), "clean");
    let page =
        |path: &str| text(&registry.client().get(&format!("/ui/r/{path}")).expect(200)).to_owned();
    assert!(page("app:clean").contains("docker pull"));
    for (policy, result, remedy) in [
        (blocking(manifest.digest()), "refused", "remove the entry"),
        (aging(), "refused", "Wait until then"),
        (denying(json!({})), "waiting", "Wait for the scan"),
    ] {
        apply(&registry, &policy);
        let check = policy.as_object().unwrap().keys().next().unwrap();
        let shown = page("app:clean");
        assert!(shown.contains(check) && shown.contains(remedy), "{shown}");
        for shown in [shown, page("app")] {
            assert_eq!(shown.contains("Refused"), result == "refused");
            assert!(!shown.contains("docker pull"));
        }
        assert_eq!(json(&registry, "tag list app")["tags"][0]["pull"], result);
        assert!(cli(&registry, "image list app").stdout.contains(result));
        let inspected = cli(&registry, "image show app:clean").stdout;
        assert!(
            inspected.contains(check) && inspected.contains(remedy),
            "{inspected}"
        );
    }
}
