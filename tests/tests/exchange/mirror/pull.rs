//! Pull rules.

use roadstead_tests::cli::{run_cli, run_cli_events};
use roadstead_tests::fixture::{self, CONFIG};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{
    attach, eventually, has, note, pull, push_index, put, replicating, signature_tag, site, tags,
    url,
};
use super::scripted::{Reply, Scripted};

fn run(registry: &Registry, flags: &[&str]) -> Vec<String> {
    let changes = run_cli_events(registry, &[&["replication", "run"], flags].concat());
    changes
        .iter()
        .map(|it| format!("{} {}", it["action"], it["target"]).replace('"', ""))
        .collect()
}

#[test]
fn images_are_pulled_on_an_interval_from_a_paged_catalog() {
    let source = Registry::start(Setup::default().with("catalog", "maxentries: 1"));
    put(&source.repository("a"), "v1", note("first page"));
    let app = source.repository("b");
    let (index, [first, second]) = push_index(&app, "v1");
    let attached = [
        attach(&app, &second.manifest, 1),
        app.push_image(&signature_tag(&index), 2),
    ];
    let target = replicating(
        "pull",
        &url(&source),
        json!({ "interval": "1s", "tags": ["v*"], "targetprefix": "up" }),
    );
    let copy = target.repository("up/b");
    eventually("the tag arrives", || copy.head_manifest("v1").status == 200);
    for image in attached.iter().chain([&first, &second]) {
        pull(&copy, image);
    }
    let late = attach(&app, &index, 3);
    eventually("a later referrer arrives", || {
        copy.head_manifest(late.manifest.digest()).status == 200
    });
}

#[test]
fn a_dry_run_predicts_a_run_that_spares_local_pushes() {
    let source = site();
    let target = replicating(
        "pull",
        &url(&source),
        json!({ "manual": true, "delete": true }),
    );
    let (app, copy) = (source.repository("app"), target.repository("app"));
    put(&app, "gone", note("gone"));
    put(&app, "newer", note("theirs"));
    assert_eq!(run(&target, &[]), ["copy app:gone", "copy app:newer"]);
    put(&copy, "newer", note("mine"));
    put(&copy, "own", note("mine"));
    app.delete_manifest("gone").expect(202);
    let image = app.push_image("added", 1);

    let expected = ["copy app:added", "keep app:newer", "delete app:gone"];
    assert_eq!(run(&target, &["--dry-run"]), expected);
    assert_eq!(
        (tags(&copy), target.objects().finished),
        (json!(["gone", "newer", "own"]), 0)
    );
    assert_eq!(run(&target, &["rule"]), expected);
    assert_eq!(tags(&copy), json!(["added", "newer", "own"]));
    has(&copy, "newer", &note("mine"));
    pull(&copy, &image);
}

#[test]
fn a_faulty_source_neither_corrupts_nor_deletes() {
    let source = Scripted::start(Reply::status(404));
    let serve = |blob: &'static str| {
        source.script(move |request| match &request.line {
            line if line.ends_with("/tags/list") => Reply::ok(r#"{"tags":["v1"]}"#),
            line if line.contains("/blobs/") => Reply::ok(blob),
            line if line.contains("/referrers/") => Reply::ok("{}"),
            _ => Reply::manifest(&fixture::image(&fixture::descriptor(CONFIG, b"right"), &[])),
        });
    };
    let target = replicating(
        "pull",
        &source.url(),
        json!({ "manual": true, "delete": true, "repositories": ["app"] }),
    );
    serve("wrong");
    assert!(
        run_cli(&target, &["replication", "run"])
            .expect_exit(1)
            .stdout
            .contains("digest mismatch")
    );
    target.repository("app").get_manifest("v1").expect(404);
    serve("right");
    assert_eq!(run(&target, &[]), ["copy app:v1"]);
    assert!(run(&target, &[]).is_empty());
    assert_eq!(
        source.requests("GET /v2/app/manifests/").len(),
        2,
        "known manifests are not downloaded again"
    );

    source.always(Reply::status(404));
    run_cli(&target, &["replication", "run"]).expect_exit(1);
    source.script(|request| {
        if request.line.ends_with("/list") {
            Reply::ok("{}")
        } else {
            Reply::status(404)
        }
    });
    assert_eq!(run(&target, &[]), ["keep app:v1"]);
    assert_eq!(tags(&target.repository("app")), json!(["v1"]));
    assert!(source.requests("HEAD /v2/app/blobs/").is_empty());
    assert!(source.requests("GET /v2/_catalog").is_empty());
}
