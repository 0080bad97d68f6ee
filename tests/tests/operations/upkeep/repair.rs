//! Every way in which a damaged blob gets an intact copy again.

use roadstead_tests::cli::{run_cli, run_cli_events};
use roadstead_tests::fixture::{self, digest};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{corrupt, eventually, findings, lose, metric, wait_for_blob};

fn site() -> Registry {
    Registry::start(Setup::default().with_debug())
}

/// Has a manual rule that maps `team/` at the source to `copy/team/` at the target.
fn replicating(direction: &str, remote: &Registry, setup: Setup) -> Registry {
    let rules = json!([{
        "name": "rule",
        "direction": direction,
        "url": format!("http://{}", remote.address()),
        "repositories": ["team/**"],
        "targetprefix": "copy",
        "manual": true,
    }]);
    Registry::start(
        setup
            .with_debug()
            .variable("REGISTRY_REPLICATION_RULES", &rules.to_string()),
    )
}

#[track_caller]
fn changes(registry: &Registry, options: &[&str]) -> Vec<String> {
    let events = run_cli_events(registry, &[&["replication", "run"], options].concat());
    let changes = events
        .iter()
        .map(|it| format!("{} {}", it["action"], it["target"]));
    changes.map(|it| it.replace('"', "")).collect()
}

#[test]
fn the_scrub_repairs_from_the_remote_of_a_rule_in_either_direction() {
    for direction in ["push", "pull"] {
        let remote = site();
        let local = replicating(
            direction,
            &remote,
            Setup::default().with("scrub", "period: 1s"),
        );
        let (source, name) = match direction {
            "push" => (&local, "team/app"),
            _ => (&remote, "copy/team/app"),
        };
        let image = source.repository("team/app").push_image("v1", 1);
        assert_eq!(changes(&local, &[]), ["copy copy/team/app:v1"]);
        corrupt(&local, &image.layers[0]);
        local.wait_for_log(&[
            "damaged blob repaired",
            "replication",
            &format!("{name}:v1"),
        ]);
        wait_for_blob(&local.repository(name), &image.layers[0]);
        assert_eq!(metric(&local, "roadstead_repaired_blobs_total"), 1.0);
    }
}

#[test]
fn a_cached_blob_is_fetched_again_before_a_client_needs_it() {
    let upstream = site();
    let image = upstream.repository("team/app").push_image("v1", 1);
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let cache = Registry::start(Setup::default().with("proxy", &proxy));
    let app = cache.repository("team/app");
    app.get_manifest("v1").expect(200);
    app.get_blob(&digest(&image.layers[0])).expect(200);
    lose(&cache, &image.layers[0]);
    cache.wait_for_log(&["damaged blob repaired", "upstream"]);
    drop(upstream);
    wait_for_blob(&app, &image.layers[0]);
}

#[test]
fn a_corrupt_copy_is_refused_and_the_repair_is_retried() {
    let remote = site();
    let local = replicating("push", &remote, Setup::default());
    let app = local.repository("team/app");
    let layer = app.push_image("v1", 1).layers.remove(0);
    changes(&local, &[]);
    corrupt(&remote, &layer);
    lose(&local, &layer);
    local.wait_for_log(&["no intact copy", "team/app:v1", "rule `rule`"]);
    app.head_blob(&digest(&layer)).expect(404);
    let run = run_cli(&local, &["replication", "run"]).expect_exit(1);
    assert!(run.stdout.contains("fail copy/team/app:v1"), "{run:?}");

    run_cli(&remote, &["verify", "--hash"]).expect_exit(8);
    remote.repository("copy/team/app").push_blob(&layer);
    wait_for_blob(&app, &layer);
}

#[test]
fn a_blob_that_only_the_trash_keeps_is_repaired_and_stays_absent() {
    let mut remote = site();
    let local = replicating("push", &remote, Setup::default().with("gc", "trash: 1h"));
    let app = local.repository("team/app");
    let layer = app.push_image("v1", 1).layers.remove(0);
    changes(&local, &[]);
    remote.stop();
    run_cli(&local, &["repository", "delete", "team/app", "--yes"]).expect_exit(0);
    lose(&local, &layer);
    let trashed = r#"roadstead_damaged_blobs{holder="trash"}"#;
    eventually("it is counted", || metric(&local, trashed) == 1.0);
    assert_eq!(
        metric(&local, r#"roadstead_damaged_blobs{holder="image"}"#),
        0.0
    );
    let found = findings(&local, "blobs");
    assert!(
        found.starts_with("warning") && found.contains("trash of team/app"),
        "{found}"
    );

    remote.run();
    local.wait_for_log(&["damaged blob repaired"]);
    app.head_blob(&digest(&layer)).expect(404);
    let catalog = local.client().get("/v2/_catalog").json();
    assert_eq!(catalog["repositories"], json!([]));
    run_cli(&local, &["trash", "restore", "team/app:v1"]).expect_exit(0);
    wait_for_blob(&app, &layer);
}

#[test]
fn a_push_rule_repairs_its_target() {
    let remote = site();
    let local = replicating("push", &remote, Setup::default());
    let app = local.repository("team/app");
    let image = app.push_content(1);
    app.put_manifest(image.manifest.digest(), &image.manifest)
        .expect(201);
    let index = fixture::index(&[image.manifest.descriptor()]);
    app.put_manifest("v1", &index).expect(201);
    changes(&local, &[]);
    lose(&remote, &image.layers[0]);

    let copy = remote.repository("copy/team/app");
    assert_eq!(changes(&local, &["--dry-run"]), ["repair copy/team/app:v1"]);
    copy.head_blob(&digest(&image.layers[0])).expect(404);
    assert_eq!(changes(&local, &[]), ["repair copy/team/app:v1"]);
    wait_for_blob(&copy, &image.layers[0]);
    assert_eq!(changes(&local, &[]), [""; 0]);
}

/// go-containerregistry's `remote.Push` returns after a successful `HEAD` for the manifest.
#[test]
fn clients_that_would_skip_the_push_see_a_damaged_image_as_absent() {
    let registry = site();
    let app = registry.repository("team/app");
    let image = app.push_image("platform", 1);
    let index = fixture::index(&[image.manifest.descriptor()]);
    app.put_manifest("v1", &index).expect(201);
    app.push_image("intact", 2);
    lose(&registry, &image.layers[0]);

    let send = |method: &str, agent: &str, reference: &str| {
        let request = app.request(method, &format!("manifests/{reference}"));
        request.header("user-agent", agent).send()
    };
    let (crane, platform) = (
        "crane/0.21.6 go-containerregistry/0.21.6",
        image.manifest.digest(),
    );
    for reference in ["v1", platform.as_str()] {
        send("HEAD", crane, reference).expect(404);
        send("GET", crane, reference).expect(200);
        send("HEAD", "containerd/v2.1.0", reference).expect(200);
    }
    send("HEAD", crane, "intact").expect(200);

    app.push_blob(&image.layers[0]);
    app.put_manifest("v1", &index).expect(201);
    send("HEAD", crane, "v1").expect(200);
}
