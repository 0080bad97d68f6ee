//! The scrub finds silent damage, at its own pace, across restarts and leader changes.

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{self, digest};
use roadstead_tests::{Group, Registry, Setup, directory};

use super::scenario::{corrupt, eventually, findings, metric, wait_for_finding};

const DAMAGED: &str = r#"roadstead_damaged_blobs{holder="image"}"#;
const INTACT: &str = r#"roadstead_scrub_blobs_total{result="intact"}"#;
const PROGRESS: &str = "roadstead_scrub_progress_ratio";
const ENDED: &str = "roadstead_scrub_end_time_seconds";

fn scrubbing(lines: &str) -> Setup {
    Setup::default().with_debug().with("scrub", lines)
}

/// Returns content whose digest starts with `prefix`, which decides when the scrub reaches it.
fn content_at(prefix: &str) -> Vec<u8> {
    let mut contents = (0..1_000_000).map(|seed| fixture::random(seed, 64));
    let found = contents.find(|it| digest(it).hex().starts_with(prefix));
    found.expect("a matching digest")
}

#[test]
fn damage_is_found_and_its_tags_are_named() {
    let registry = Registry::start(scrubbing("period: 1s"));
    let [app, other] = ["team/app", "team/other"].map(|name| registry.repository(name));
    let image = app.push_image("v1", 1);
    app.push_image("intact", 2);
    let platform = other.push_content(1).manifest;
    other.put_manifest(platform.digest(), &platform).expect(201);
    let index = fixture::index(&[platform.descriptor()]);
    other.put_manifest("multi", &index).expect(201);

    let layer = &image.layers[0];
    corrupt(&registry, layer);
    let names = "team/app:v1 team/other:multi";
    registry.wait_for_log(&["scrub found", digest(layer).as_str(), names]);
    app.head_blob(&digest(layer)).expect(404);
    eventually("it is counted", || metric(&registry, DAMAGED) == 1.0);
    let expected = format!(
        "error: {} is damaged; it breaks team/app:v1, team/other:multi\n",
        digest(layer)
    );
    assert_eq!(findings(&registry, "blobs"), expected);

    other.push_blob(layer);
    eventually("it is repaired", || metric(&registry, DAMAGED) == 0.0);
    eventually("a pass ends", || metric(&registry, ENDED) > 0.0);
    assert_eq!(findings(&registry, "blobs"), "");
}

#[test]
fn a_missing_store_marks_nothing() {
    let registry = Registry::start(scrubbing("period: 1s"));
    let app = registry.repository("team/app");
    let image = app.push_image("v1", 1);
    directory::while_emptied(&registry.data(), || {
        wait_for_finding(&registry, "store", &["error", "marker"]);
        assert_eq!(findings(&registry, "blobs"), "");
    });
    app.head_blob(&digest(&image.layers[0])).expect(200);
    let checked = metric(&registry, INTACT);
    eventually("the scrub resumes", || metric(&registry, INTACT) > checked);
}

#[test]
fn the_bandwidth_limit_makes_a_pass_overdue() {
    let registry = Registry::start(scrubbing("period: 1s\nbandwidth: 1KiB"));
    let app = registry.repository("team/app");
    app.push_blob(&fixture::random(1, 1 << 20));
    eventually("the pass is overdue", || {
        metric(&registry, "roadstead_scrub_overdue_seconds") >= 2.0
    });
    assert_eq!(metric(&registry, INTACT), 0.0);
}

#[test]
fn a_new_leader_resumes_the_pass() {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        // The first blob is due within a second, and the second after three minutes.
        node.variable("REGISTRY_SCRUB_PERIOD", "200s");
        node.spawn();
    }
    group.wait_until_ready();
    let app = group.client(0).repository("team/app");
    for prefix in ["00", "f"] {
        app.push_blob(&content_at(prefix));
    }
    for node in &group.nodes {
        eventually("the position is replicated", || {
            metric(node, PROGRESS) > 0.0
        });
    }
    let next = (group.leader() + 1) % 3;
    let checked = metric(&group.nodes[next], INTACT);
    run_cli(&group.nodes[0], &["cluster", "transfer", &group.id(next)]).expect_exit(0);
    app.push_blob(&content_at("01"));
    let leader = &group.nodes[next];
    eventually("the pass continues", || {
        metric(leader, PROGRESS) >= 1.0 / 256.0
    });
    assert_eq!(metric(leader, INTACT), checked + 1.0);
}

#[test]
fn a_zero_bandwidth_is_refused() {
    let mut registry = Registry::prepare(scrubbing("bandwidth: 0"));
    registry
        .run_until_exit()
        .expect_failure(&["scrub.bandwidth", "above 0"]);
}
