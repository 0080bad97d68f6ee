//! Two sites whose push rules pass deletions to each other, through outages and restores.

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, release};
use serde_json::{Value, json};

use super::scenario::{
    RULES, apply_policy, changes, connect, eventually, has, note, put, rules, settle, site, status,
    tags, url,
};
use crate::operations::upkeep::scenario::findings;

const IMMUTABLE: &str = "immutability: [{repositories: [app], tags: ['v*']}]";

fn pair(mut rule: Value) -> [Registry; 2] {
    let mut sites = [site(), site()];
    rule["delete"] = json!(true);
    connect(&mut sites, "push", &rule);
    settle(&sites);
    sites
}

#[track_caller]
fn check(site: &Registry, code: i32) -> String {
    run_cli(site, &["replication", "run", "--check"])
        .expect_exit(code)
        .stdout
}

#[test]
fn digests_that_were_deleted_during_an_outage_do_not_return() {
    let mut sites = pair(json!({}));
    let old = ["one", "two"].map(|it| put(&sites[0].repository("app"), "latest", note(it)));
    settle(&sites);
    sites[1].stop();
    let fix = put(&sites[0].repository("app"), "latest", note("fix"));
    for image in &old {
        sites[0]
            .repository("app")
            .delete_manifest(image.digest())
            .expect(202);
    }
    // Its retries are now so far apart that the other site compares first.
    status(&sites[0], |it| it["last_error"] != "");
    sites[1].run();
    for site in [1, 0, 1] {
        changes(&sites[site]);
    }
    settle(&sites);
    for site in &sites {
        has(&site.repository("app"), "latest", &fix);
        for image in &old {
            site.repository("app")
                .head_manifest(image.digest())
                .expect(404);
        }
        check(site, 0);
    }
}

#[test]
fn a_refused_deletion_is_reported_and_repeated_but_not_undone() {
    let mut sites = pair(json!({}));
    for tag in ["v1", "v2"] {
        put(&sites[0].repository("app"), tag, note(tag));
    }
    settle(&sites);
    apply_policy(&sites[0], IMMUTABLE);
    sites[0].stop();
    run_cli(&sites[1], &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
    apply_policy(&sites[1], IMMUTABLE);
    sites[0].run();
    settle(&sites);
    assert_eq!(changes(&sites[0]), [""; 0]);
    assert_eq!(changes(&sites[1]), ["keep app:v1", "warn app:v1"]);
    assert_eq!(tags(&sites[1].repository("app")), json!(["v2"]));
    status(&sites[1], |it| {
        it["warnings"][0]
            .as_str()
            .is_some_and(|it| it.contains("app:v1") && it.contains("lift"))
    });
    assert!(check(&sites[0], 8).contains("the target has deleted it"));
    assert!(check(&sites[1], 8).contains("the source has deleted it"));

    apply_policy(&sites[0], "{}");
    assert_eq!(changes(&sites[1]), ["delete app:v1"]);
    sites[0]
        .repository("app")
        .head_manifest(note("v1").digest())
        .expect(404);
    eventually("the condition ends", || {
        findings(&sites[1], "backlogs").is_empty()
    });
    sites.iter().for_each(|site| drop(check(site, 0)));
}

#[test]
fn a_restored_site_gets_the_earlier_digests_of_a_tag_again() {
    for rule in [json!({}), json!({ "tags": ["main"] })] {
        let mut sites = pair(rule);
        release::back_up(&sites[1]);
        let images = ["one", "two"].map(|it| put(&sites[0].repository("app"), "main", note(it)));
        settle(&sites);
        changes(&sites[0]);
        sites[1].stop();
        release::restore(&sites[1]).expect_exit(0);
        sites[1].run();
        changes(&sites[0]);
        for image in &images {
            has(&sites[1].repository("app"), image.digest(), image);
        }
    }
}

#[test]
fn a_rule_cannot_copy_a_repository_onto_itself() {
    let mut registry = site();
    let image = put(&registry.repository("staging/app"), "v1", note("image"));
    let rule = json!({ "manual": true, "repositories": ["staging/**"] });
    registry.variable(RULES, &rules("push", &url(&registry), rule.clone()));
    registry.restart();
    assert!(check(&registry, 1).contains("onto itself"));
    run_cli(&registry, &["replication", "run"]).expect_exit(1);

    let mut rule = rule;
    (rule["sourceprefix"], rule["targetprefix"]) = (json!("staging"), json!("prod"));
    registry.variable(RULES, &rules("push", &url(&registry), rule));
    registry.restart();
    assert_eq!(changes(&registry), ["copy prod/app:v1"]);
    has(&registry.repository("prod/app"), "v1", &image);
    check(&registry, 0);
}

#[test]
fn a_check_passes_if_the_source_is_about_to_remove_the_same_tags() {
    let mut sites = [site(), site()];
    connect(&mut sites, "push", &json!({}));
    for tag in ["v1", "v2", "v3"] {
        put(&sites[0].repository("app"), tag, note(tag));
    }
    settle(&sites);
    let policy = "retention: [{repositories: [app], keep: {last: 1}}]";
    apply_policy(&sites[1], policy);
    run_cli(&sites[1], &["retention", "run"]).expect_exit(0);
    assert!(check(&sites[0], 8).contains("retention"));
    apply_policy(&sites[0], policy);
    check(&sites[0], 0);
}
