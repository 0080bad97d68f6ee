//! This build opens the registries in which 0.7.0 stored what feature level 7 adds.
//!
//! `east` is the primary of a pair with `west`. `restored` awaits the review of a restore.
//! `upgrade/fixture.rs` writes them, and `cluster/release.rs` opens the rest of each fixture.

mod scenario;

use std::fs;
use std::process::Command;
use std::time::SystemTime;

use roadstead_tests::cli::run_cli;
use roadstead_tests::release::{self, CURRENT_LEVEL, PASSWORD};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, archive};
use serde_json::{Value, json};

use self::scenario::{
    ACCEPTED, DIRECTORY, PENDING, Platforms, RELEASE, USAGE_TIME, access, assert_pair_works,
    client, link, read_json, repository, route, run, run_json, run_with_receiver, setup,
};

/// Returns a stopped registry of the fixture.
fn unpack(setup: Setup, name: &str) -> Registry {
    let registry = scenario::prepare(setup, name);
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(RELEASE.fixture());
    tar.args(["--strip-components=2", &format!("{DIRECTORY}/{name}")]);
    let status = tar.current_dir(registry.directory()).status();
    assert!(status.expect("tar is installed").success());
    registry
}

fn raise(registry: &Registry) {
    let command = format!("cluster raise-feature-level {CURRENT_LEVEL}");
    run(registry, &command);
}

fn tags(registry: &Registry, name: &str) -> Value {
    repository(registry, name).tags("").expect(200).json()["tags"].take()
}

#[test]
fn the_pair_keeps_its_roles_and_its_secrets() {
    let [mut east, mut west] = ["east", "west"].map(|name| unpack(setup(), name));
    link(&mut east, &mut west);
    west.run();
    assert_eq!(
        run_json(&west, "site status")["sites"][0]["role"],
        "follower"
    );
    client(&west, "alice", PASSWORD).get("/v2/").expect(200);
    east.run();
    assert_pair_works(&east, &west, 10);

    raise(&west);
    raise(&east);
    run(&west, "site promote");
    assert_pair_works(&west, &east, 11);
}

#[test]
fn usage_keeps_its_counts() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    let mut east = unpack(setup().with_clock(clock.path()), "east");
    // Usage expires, so the node runs an hour after it was recorded.
    let recorded = read_json(&east, USAGE_TIME).as_i64().unwrap();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let offset = recorded + 3_600 - now.cast_signed();
    fs::write(clock.path(), format!("{offset:+}\n")).unwrap();
    let _other_site = run_with_receiver(&mut east);

    let report = run_json(&east, "usage shop/web --since 2020-01-01 --by account");
    let counts = |account: &str| {
        let mut rows = report["rows"].as_array().unwrap().iter();
        let row = rows.find(|row| row["name"] == account).expect(account);
        json!([row["pulls"], row["checks"], row["pushes"]])
    };
    assert_eq!(counts("alice"), json!([2, 1, 0]), "{report}");
    assert_eq!(counts("root"), json!([0, 0, 4]), "{report}");
    let listed = run_json(&east, "tag list shop/web --sort name");
    assert_eq!(listed["tags"][0]["pulls"], 2, "{listed}");
}

#[test]
fn a_sparse_index_serves_its_platform_and_explains_the_other() {
    let Platforms { index, images } = Platforms::new();
    let [copied, omitted] = images;
    for name in ["east", "west"] {
        let mut site = unpack(setup(), name);
        let _other_site = run_with_receiver(&mut site);
        let base = repository(&site, "library/base");
        let response = base.get_manifest("1.20-alpine").expect(200);
        assert_eq!(response.body, index.bytes());
        archive::assert_pulls(&base, copied.manifest.digest().as_str(), &copied);
        base.get_manifest(omitted.manifest.digest())
            .expect_error(404, "MANIFEST_UNKNOWN")
            .mentions("linux/arm64");
        run(&site, "verify");
    }
}

#[test]
fn a_rule_selects_the_same_tags_and_platforms() {
    let platforms = Platforms::new();
    let offered = ["1.19-alpine", "1.21-alpine", "1.22.1-alpine", "1.23"];
    let source = platforms.start_source(Registry::prepare(Setup::default()), &offered);
    let mut east = unpack(setup(), "east");
    route(&mut east, &source.address());
    east.run();
    run(&east, "replication run base");
    let copied = tags(&east, "library/base");
    assert_eq!(copied, json!(["1.20-alpine", "1.21-alpine"]));
    repository(&east, "library/base")
        .head_manifest(platforms.images[1].manifest.digest())
        .expect(404);
}

#[test]
fn the_policy_selects_and_ranks_the_same_tags() {
    let mut east = unpack(setup(), "east");
    let _other_site = run_with_receiver(&mut east);
    let web = repository(&east, "shop/web");
    web.delete_manifest("2.0.0").expect_error(403, "DENIED");
    web.delete_manifest("2.0.0-rc1").expect(202);

    // Only the rank by version removes the later push, and only the groups spare 1.1.0.
    web.push_image("1.0.1", 5);
    let preview = run_json(&east, "retention preview");
    let expired = preview["tags"].as_array().unwrap().iter();
    let expired = Vec::from_iter(expired.map(|row| &row["tag"]));
    assert_eq!(expired, ["1.0.1"], "{preview}");
}

/// Asserts that each attempt has the outcome that 0.7.0 saved in `file`.
#[track_caller]
fn assert_access(registry: &Registry, file: &str) {
    let expected = read_json(registry, file);
    let outcomes = access(registry);
    for (attempt, outcome) in &outcomes {
        assert_eq!(*outcome, expected[attempt], "{attempt}");
    }
    assert_eq!(json!(outcomes), expected);
}

/// Opens `restored`, takes a step, and compares the access before and after accepting the review.
fn check_review_after(step: impl FnOnce(&mut Registry)) {
    let mut registry = unpack(setup(), "restored");
    let receiver = run_with_receiver(&mut registry);
    step(&mut registry);
    assert_access(&registry, PENDING);
    assert_eq!(receiver.deliveries().len(), 0);

    run(&registry, "cluster review-restore --accept");
    assert_access(&registry, ACCEPTED);
    until("the webhook delivers", LONG, || {
        let deliveries = receiver.deliveries();
        deliveries
            .iter()
            .any(|it| it.target.ends_with("/hook"))
            .then_some(())
    });
}

#[test]
fn a_pending_review_withholds_the_same_access() {
    check_review_after(|_| {});
}

#[test]
fn a_pending_review_withholds_the_same_access_at_the_raised_level() {
    check_review_after(|registry| {
        raise(registry);
        registry.restart();
    });
}

#[test]
fn a_pending_review_withholds_the_same_access_after_another_restore() {
    check_review_after(|registry| {
        release::back_up(registry);
        registry.stop();
        release::restore(registry).expect_exit(0);
        registry.run();
        run_cli(registry, &["verify"]).expect_exit(0);
    });
}
