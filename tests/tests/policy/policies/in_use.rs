//! Images in use, and the reports that name them.

use roadstead_tests::Registry;
use roadstead_tests::cli::CliOutput;
use roadstead_tests::wait::{LONG, until};
use serde_json::{Value, json};

use super::scenario::{cli, expect_signed, file, json, manifest, push, push_signed, start, tags};
use crate::operations::upkeep::scenario::{wait_for_condition, wait_until_cleared};

pub(super) const KEEP_NOTHING: &str = "retention: [{repositories: ['**'], keep: {nothing: true}}]";

pub(super) fn report(registry: &Registry, contents: impl AsRef<[u8]>) -> CliOutput {
    cli(
        registry,
        &format!("in-use report --source prod {}", file(registry, contents)),
    )
}

fn digests(registry: &Registry) -> Value {
    json(registry, "in-use list")["sources"][0]["images"].take()
}

#[test]
fn nothing_automatic_removes_an_image_that_runs() {
    let registry = start(KEEP_NOTHING);
    let [app, mirror] =
        ["team/app", "docker.io/library/nginx"].map(|name| registry.repository(name));
    let parts = push_signed(&app, "v1", 1);
    push(&app, "job", 10);
    push(&app, "unused", 11);
    let untagged = push(&app, manifest(12).digest().as_str(), 12);
    push(&mirror, "1.25", 13);
    let containers = |image: &str| json!({ "containers": [{ "image": image }] });
    let list = json!({ "kind": "List", "items": [
        {
            "kind": "Pod",
            "metadata": { "name": "web-x", "namespace": "shop", "ownerReferences": [{ "kind": "StatefulSet", "name": "web" }] },
            "spec": containers("Not An Image"),
            "status": { "containerStatuses": [{ "imageID": format!("docker-pullable://other.example/x@{}", parts[2].digest()) }] },
        },
        { "kind": "CronJob", "spec": { "jobTemplate": { "spec": { "template": { "spec": containers("edge.example:5000/mirror/team/app:job") } } } } },
        { "kind": "Deployment", "spec": { "template": { "spec": {
            "initContainers": [{ "image": "nginx:1.25" }],
            "volumes": [{ "image": { "reference": format!("app:gone@{}", untagged.digest()) } }],
        } } } },
    ] });
    report(&registry, list.to_string()).expect_exit(0);

    assert_eq!(json(&registry, "retention run")["tags"], 1);
    cli(&registry, "gc run --older-than 0s --delete-untagged --yes").expect_exit(0);
    expect_signed(&app, &parts, 1, 200);
    for (repository, reference) in [
        (&app, "v1"),
        (&app, "job"),
        (&app, untagged.digest().as_str()),
        (&mirror, "1.25"),
    ] {
        repository.get_manifest(reference).expect(200);
    }
    let replicated = app
        .request("DELETE", "manifests/v1")
        .header("user-agent", "roadstead-replication/0.2.0");
    replicated
        .send()
        .expect_error(403, "DENIED")
        .mentions("in use");
    let used_by = json(&registry, "image show team/app:v1")["used_by"].take();
    for host in ["registry.example.com", "localhost:5000"] {
        let inspected = json(&registry, &format!("image show {host}/team/app:v1"));
        assert_eq!(inspected["repository"], "team/app");
    }
    assert_eq!(
        used_by,
        json!([{ "source": "prod", "workloads": ["shop/statefulset/web"] }])
    );
    cli(&registry, "image delete team/app:job --yes")
        .expect_failure(7, &["in use by prod", "--force"]);
    cli(&registry, "image delete team/app:job --yes --force").expect_exit(0);

    cli(&registry, "in-use delete prod").expect_exit(0);
    cli(&registry, "retention run").expect_exit(0);
    expect_signed(&app, &parts, 1, 404);
}

#[test]
fn a_report_replaces_the_last_and_applies_only_to_bound_repositories() {
    let registry = start(KEEP_NOTHING);
    let [ours, theirs] = ["team/app", "other/app"].map(|name| registry.repository(name));
    for (tag, seed) in [("a", 1), ("b", 2)] {
        push(&ours, tag, seed);
        push(&theirs, tag, seed);
    }
    cli(&registry, "in-use bind prod --repository team/**").expect_exit(0);
    let many = (0..3_000).map(|it| format!("x@sha256:{it:064x}\n"));
    report(&registry, many.collect::<String>() + "team/app:a").expect_exit(0);
    assert_eq!(digests(&registry), 3_001);
    let utf16 = "\u{feff}# comment\r\nteam/app:b team/app:missing\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes);
    let output = report(&registry, Vec::from_iter(utf16))
        .expect_exit(0)
        .stdout;
    assert!(
        output.contains("(1 added, 3001 removed)") && output.contains("1 tag"),
        "{output}"
    );

    cli(&registry, "retention run").expect_exit(0);
    assert_eq!(tags(&ours), json!(["b"]));
    theirs.get_manifest("b").expect(404);
}

#[test]
fn automatic_removal_waits_for_a_silent_source() {
    let registry = start(KEEP_NOTHING);
    let [ours, theirs] = ["team/app", "other/app"].map(|name| registry.repository(name));
    let run = |line: &str| cli(&registry, line).expect_exit(0).stdout;
    let removed = push_signed(&ours, "removed", 10);
    assert!(run("in-use bind prod --repository team/**").contains("unreported"));
    assert_eq!(json(&registry, "retention run")["tags"], 0);
    report(&registry, "team/app:missing").expect_exit(0);
    run("retention run");
    ours.get_manifest("removed").expect(404);

    run("in-use bind prod --silent-after 1ms");
    wait_for_condition(&registry, "job_stuck", "automatic removal waits");
    until("the source is silent", LONG, || {
        registry
            .settled_metrics()
            .contains("roadstead_in_use_source_silent{source=\"prod\"} 1")
            .then_some(())
    });
    push(&ours, "deployed", 1);
    push(&ours, "unused", 2);
    let untagged = push(&ours, manifest(3).digest().as_str(), 3);
    push(&theirs, "v1", 4);
    let preview = run("retention preview");
    assert!(
        preview.contains("2 images waits for a complete report of in-use source `prod`"),
        "{preview}"
    );
    assert_eq!(json(&registry, "retention run")["tags"], 1);
    for line in [
        "gc run --older-than 0s --delete-untagged --yes",
        "gc status",
    ] {
        let output = cli(&registry, line).expect_exit(0);
        assert!(output.stderr.contains("`roadstead in-use delete prod`"));
        assert!(!output.stdout.contains("--delete-untagged"));
    }
    assert_eq!(tags(&ours), json!(["deployed", "unused"]));
    ours.get_manifest(untagged.digest()).expect(200);
    assert_eq!(json(&registry, "trash list other/app")["total"], 0);

    run("in-use bind prod --silent-after 1h");
    report(&registry, "team/app:deployed team/app:removed").expect_exit(0);
    assert_eq!(cli(&registry, "gc status").expect_exit(0).stderr, "");
    run("retention run");
    expect_signed(&ours, &removed, 10, 200);
    ours.get_manifest("deployed").expect(200);
    ours.get_manifest("unused").expect(404);
}

#[test]
fn a_malformed_report_changes_nothing() {
    let registry = start("{}");
    push(&registry.repository("app"), "v1", 1);
    report(&registry, "app:v1").expect_exit(0);
    for text in [
        "",
        "app:v1\nApp:v2",
        "app@sha256:12",
        "no resources found",
        "error: You must be logged in to the server (Unauthorized)",
        "apiVersion: v1\nitems: []",
        "{}",
        "null",
        r#"{"kind": "List", "items": []}"#,
        r#"{"kind": "List", "items": [{"kind": "Pod", "spec": {"containers": [{"image": "a"}]}}"#,
        r#"{"kind": "Pod", "spec": {"containers": [{"image": "a"}]}} {"kind": "Status", "status": "Failure"}"#,
        r#"{"kind": "PodList", "metadata": {"continue": "x"}, "items": [{"spec": {"containers": [{"image": "a"}]}}]}"#,
    ] {
        report(&registry, text).expect_exit(2);
        let request = registry.client().request("PUT", "/api/v1/in-use/prod");
        request.body(text).send().expect(400);
        assert_eq!(digests(&registry), 1, "{text}");
    }
    cli(
        &registry,
        &format!(
            "in-use report --source prod --allow-empty {}",
            file(&registry, "")
        ),
    )
    .expect_exit(0);
    assert_eq!(digests(&registry), 0);
}

#[test]
fn a_report_warns_of_trashed_images_and_a_source_keeps_its_settings() {
    let registry = start("{}");
    let digest = push(&registry.repository("app"), "v1", 1).digest();
    cli(&registry, "image delete app:v1 --yes").expect_exit(0);
    cli(
        &registry,
        "in-use bind prod --identity robot+prod --repository app",
    )
    .expect_exit(0);
    let source = json(&registry, "in-use bind prod --silent-after 2h");
    assert_eq!(
        (&source["identity"], &source["repositories"]),
        (&json!("robot+prod"), &json!(["app"]))
    );
    let output = report(&registry, format!("app@{digest}"))
        .expect_exit(0)
        .stdout;
    assert!(
        output.contains(&format!("app@{digest} is in use but in the trash")),
        "{output}"
    );
}

#[test]
fn any_kind_of_workload_counts_and_unreadable_objects_are_reported() {
    let registry = start(KEEP_NOTHING);
    let app = registry.repository("app");
    for (seed, tag) in (1..).zip(["a", "b", "c", "d", "unused"]) {
        push(&app, tag, seed);
    }
    let object = |api: &str, kind: &str, spec: Value| json!({ "apiVersion": api, "kind": kind, "metadata": { "name": "x" }, "spec": spec });
    let template = json!({ "spec": { "containers": [{ "image": "app:a" }] } });
    let mut items = vec![
        object(
            "serving.knative.dev/v1",
            "Service",
            json!({ "template": template }),
        ),
        object(
            "tekton.dev/v1",
            "Task",
            json!({ "steps": [{ "image": "app:b" }] }),
        ),
        object(
            "postgresql.cnpg.io/v1",
            "Cluster",
            json!({ "imageName": "app:c" }),
        ),
        object(
            "example.com/v1",
            "Release",
            json!({ "image": { "repository": "app", "tag": "d" } }),
        ),
        object(
            "v1",
            "Service",
            json!({ "selector": { "image": "app:unused" } }),
        ),
        object(
            "example.com/v1",
            "Function",
            json!({ "template": "text", "containers": 3 }),
        ),
    ];
    let list = |items: &[Value]| json!({ "kind": "List", "items": items }).to_string();
    let output = report(&registry, list(&items)).expect_exit(0).stdout;
    assert_eq!(output.matches("names no image").count(), 1, "{output}");
    wait_for_condition(&registry, "in_use_incomplete", "function/x names no image");
    assert_eq!(json(&registry, "retention run")["tags"], 0);
    items.pop();
    report(&registry, list(&items)).expect_exit(0);
    cli(&registry, "retention run").expect_exit(0);
    assert_eq!(tags(&app), json!(["a", "b", "c", "d"]));
    wait_until_cleared(&registry, "in_use_incomplete");
}

#[test]
fn a_reference_may_be_spread_over_several_keys() {
    let registry = start(KEEP_NOTHING);
    let app = registry.repository("app");
    for seed in 1..=4 {
        push(&app, &format!("v{seed}"), seed);
    }
    let spec = json!([
        { "image": "example.com:5000/app", "tag": "v1" },
        { "repository": "example.com", "image": "app", "version": "v2" },
        { "image": { "repository": "example.com", "name": "app", "tag": "v3" } },
    ]);
    let item = json!({ "apiVersion": "example.com/v1", "kind": "App", "spec": { "parts": spec } });
    report(
        &registry,
        json!({ "kind": "List", "items": [item] }).to_string(),
    )
    .expect_exit(0);
    cli(&registry, "retention run").expect_exit(0);
    assert_eq!(tags(&app), json!(["v1", "v2", "v3"]));
}
