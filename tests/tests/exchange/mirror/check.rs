//! `roadstead replication run --check`

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::digest;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{
    apply_policy, attach, changes, pull, push_index, replicating, sign, site, url,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, RULES};
use crate::policy::signatures::fixture::{apply, key, rule, sign_by_tag};

/// Returns a source, a target, and the index of the one that has the manual rule.
fn sites(direction: &str) -> ([Registry; 2], usize) {
    let other = site();
    let owner = replicating(direction, &url(&other), json!({ "manual": true }));
    match direction {
        "push" => ([owner, other], 0),
        _ => ([other, owner], 1),
    }
}

/// Expects an exit code, and exactly one finding for each name and reason.
#[track_caller]
fn check(owner: &Registry, code: i32, findings: &[(&str, &str)]) {
    let output = run_cli(owner, &["replication", "run", "--check"])
        .expect_exit(code)
        .stdout;
    assert_eq!(output.lines().count(), findings.len() + 1, "{output}");
    for (name, reason) in findings {
        assert!(
            output
                .lines()
                .any(|it| it.contains(name) && it.contains(reason)),
            "{output}"
        );
    }
}

#[test]
fn each_part_that_the_target_cannot_serve_is_listed_with_its_reason() {
    for direction in ["push", "pull"] {
        let (sites, owner) = sites(direction);
        let owner = &sites[owner];
        let [app, copy] = sites.each_ref().map(|it| it.repository("app"));
        push_index(&app, "index");
        check(owner, 8, &[("app:index", "lacks it")]);
        copy.tags("").expect(404);

        let [signed, attested, ..] = [("signed", 1), ("attested", 2), ("moved", 3), ("expired", 4)]
            .map(|(tag, seed)| app.push_image(tag, seed).manifest);
        sign(&app, &signed, &["first"]);
        let attestation = attach(&app, &attested, 5).manifest;
        changes(owner);
        sign(&copy, &signed, &["first", "theirs"]);
        check(owner, 0, &[]);

        sign(&app, &signed, &["first", "second"]);
        copy.delete_manifest(attestation.digest()).expect(202);
        copy.push_image("moved", 6);
        apply_policy(
            &sites[1],
            "retention: [{repositories: [app], keep: {tags: [index, signed, attested, moved]}}]",
        );
        run_cli(&sites[1], &["retention", "run"]).expect_exit(0);
        let findings = [
            ("app:signed", ".sig; run the rule"),
            ("app:attested", "was deleted at the target"),
            ("app:moved", "later push"),
            ("app:expired", "retention"),
        ];
        check(owner, 8, &findings);
        run_cli(owner, &["replication", "run", "--dry-run"]).expect_exit(0);
        changes(owner);
        check(owner, 8, &findings[1..]);
        let status = run_cli_json(owner, &["replication", "status"]);
        assert_eq!(status["rules"][0]["comparison"]["differences"], 3);
    }
}

#[test]
fn the_targets_gate_must_admit_what_the_sources_does() {
    for direction in ["push", "pull"] {
        let ((sites, owner), key) = (sites(direction), key());
        let app = sites[0].repository("prod/app");
        let image = app.push_image("1", 1).manifest;
        changes(&sites[owner]);
        apply(&sites[1], &[rule(&key)]);
        check(&sites[owner], 8, &[("prod/app:1", "valid signature")]);
        sign_by_tag(&app, &image, &key);
        changes(&sites[owner]);
        check(&sites[owner], 0, &[]);

        let block = ["image", "block", "prod/app:1", "--reason", "leak"];
        run_cli(&sites[1], &block).expect_exit(0);
        check(&sites[owner], 8, &[("prod/app:1", "blocked")]);
        sites[0].repository("other").push_image("1", 2);
        run_cli(&sites[owner], &["replication", "run"]);
        run_cli(&sites[0], &block).expect_exit(0);
        match direction {
            "push" => {
                check(&sites[owner], 0, &[]);
                assert_eq!(changes(&sites[owner]), [""; 0]);
            }
            _ => check(&sites[owner], 1, &[("prod/app:1", "unchecked")]),
        }
    }
}

#[test]
fn pinned_digests_count_and_nothing_unexamined_passes() {
    for rule in [
        json!({ "manual": true }),
        json!({ "manual": true, "tags": ["v*"] }),
    ] {
        let mut target = site();
        let source = replicating("push", &url(&target), rule);
        check(&source, 1, &[("unchecked", "selects no image")]);
        let [pinned, _] = [1, 2].map(|seed| {
            source
                .repository("app")
                .push_image("v1", seed)
                .manifest
                .digest()
        });
        check(
            &source,
            8,
            &[("app:v1", "lacks it"), (pinned.as_str(), "lacks it")],
        );
        changes(&source);
        check(&source, 0, &[]);
        target.kill();
        check(&source, 1, &[("unchecked", "ended early")]);
    }
}

#[test]
fn a_rule_stays_at_its_url_if_the_targets_name_leads_to_another_site() {
    let other = auth::with_rules();
    let host = format!("host: {}", url(&other));
    let target = auth::start(Setup::default().with("access", RULES).with("http", &host));
    let rule = json!({ "manual": true, "username": "root", "password": PASSWORD });
    let source = replicating("push", &url(&target), rule);
    let image = source.repository("app").push_image("1", 1);
    assert_eq!(changes(&source), ["copy app:1"]);
    check(&source, 0, &[]);
    run_cli(&source, &["upstream", "test", "rule"]).expect_exit(0);
    pull(&auth::user(&target, "root").repository("app"), &image);
}

#[test]
fn a_lost_object_is_found_before_the_target_knows_of_it() {
    for direction in ["push", "pull"] {
        let (sites, owner) = sites(direction);
        let (_, platforms) = push_index(&sites[0].repository("app"), "index");
        changes(&sites[owner]);
        let layer = digest(&platforms[1].layers[0]);
        // The source loses it too, or the target could repair itself before the check.
        for site in &sites {
            let (key, _) = site.digests().into_iter().find(|it| it.1 == layer).unwrap();
            std::fs::remove_file(site.data().join(key)).unwrap();
        }
        check(&sites[owner], 8, &[(layer.as_str(), "missing or damaged")]);
    }
}
