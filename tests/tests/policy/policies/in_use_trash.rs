//! Images that are reported as in use after their removal.

use roadstead_tests::{Registry, Setup};

use super::in_use::{KEEP_NOTHING, report};
use super::scenario::{apply, cli, expect_signed, json, push, push_signed, start};
use crate::operations::upkeep::scenario::{eventually, wait_for_condition, wait_until_cleared};

const FORCE: &str = "gc run --older-than 0s --yes";

#[test]
fn what_retention_removed_comes_back_whole_by_tag_or_digest() {
    let registry = start(KEEP_NOTHING);
    let app = registry.repository("app");
    let images =
        [10, 20, 30, 40, 50].map(|seed| (seed, push_signed(&app, &format!("v{seed}"), seed)));
    cli(&registry, "retention run").expect_exit(0);
    let moved = push(&app, "v40", 1);
    let [index, platform, former] =
        [(1, 0), (2, 2), (3, 0)].map(|(at, part)| images[at].1[part].digest());
    let output = report(
        &registry,
        format!("app:v10 app@{index} app@{platform} app@{former}"),
    )
    .expect_exit(0);
    assert!(!output.stdout.contains("warning"), "{output:?}");
    cli(&registry, FORCE).expect_exit(0);
    for (seed, parts) in &images {
        expect_signed(&app, parts, *seed, if *seed == 50 { 404 } else { 200 });
    }
    for tag in ["v10", "v20", "v30"] {
        app.get_manifest(tag).expect(200);
    }
    assert_eq!(app.get_manifest("v40").expect(200).body, moved.bytes());
}

#[test]
fn an_image_that_cannot_return_yet_does_so_without_another_report() {
    let registry = start(KEEP_NOTHING);
    let app = registry.repository("app");
    push(&app, "v1", 1);
    cli(&registry, "retention run").expect_exit(0);
    apply(&registry, "quotas: [{prefix: app, size: 10B}]").expect_exit(0);
    report(&registry, "app:v1").expect_exit(0);
    wait_for_condition(&registry, "in_use_trashed", "quota");
    apply(&registry, "{}").expect_exit(0);
    eventually("it is back", || app.get_manifest("v1").status == 200);
    wait_until_cleared(&registry, "in_use_trashed");
}

#[test]
fn what_a_person_deleted_stays_in_the_trash_while_it_is_reported() {
    for deletion in ["image delete app:v1", "repository delete app"] {
        let registry = Registry::start(Setup::default().with_debug());
        let app = registry.repository("app");
        let parts = push_signed(&app, "v1", 1);
        push(&registry.repository("other"), "v1", 9);
        for command in [deletion, "image delete other:v1"] {
            cli(&registry, &format!("{command} --yes")).expect_exit(0);
        }
        report(&registry, "app:v1").expect_exit(0);
        wait_for_condition(&registry, "in_use_trashed", "app:v1 is in use by prod");
        for _ in 0..2 {
            assert!(
                cli(&registry, FORCE)
                    .expect_exit(0)
                    .stdout
                    .contains("in use")
            );
        }
        expect_signed(&app, &parts, 1, 404);
        assert_eq!(json(&registry, "trash list other")["total"], 0);
        cli(
            &registry,
            &format!("trash restore app@{}", parts[0].digest()),
        )
        .expect_exit(0);
        expect_signed(&app, &parts, 1, 200);
        app.get_manifest("v1").expect(200);
        wait_until_cleared(&registry, "in_use_trashed");
    }
}

#[test]
fn it_expires_once_it_is_no_longer_reported_and_a_purge_destroys_it_before() {
    let registry = Registry::start(Setup::default().with("gc", "trash: 1s"));
    let app = registry.repository("app");
    for seed in 1..=3 {
        push(&app, &format!("v{seed}"), seed);
    }
    report(&registry, "app:v1 app:v2").expect_exit(0);
    cli(&registry, "image delete app:v1 app:v2 app:v3 --yes --force").expect_exit(0);
    let wait_for_items = |total: u64| {
        eventually("the trash shrinks", || {
            cli(&registry, "gc run").expect_exit(0);
            json(&registry, "trash list")["total"] == total
        })
    };
    wait_for_items(2);
    cli(&registry, "trash purge app:v2 --yes").expect_exit(0);
    wait_for_items(1);
    cli(&registry, "in-use delete prod").expect_exit(0);
    wait_for_items(0);
}

#[test]
fn an_index_that_has_lost_a_platform_is_restored_as_incomplete() {
    let registry = start("{}");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    app.delete_manifest(parts[2].digest()).expect(202);
    cli(&registry, FORCE).expect_exit(0);
    cli(&registry, "image delete app:v1 --yes").expect_exit(0);
    let output = cli(&registry, "trash restore app:v1").expect_exit(8).stdout;
    assert!(
        output.contains("incomplete") && output.contains(parts[2].digest().as_str()),
        "{output}"
    );
}

#[test]
fn a_cached_image_keeps_its_attachments_after_the_upstream_deletes_it() {
    let upstream = start("{}");
    let parts = push_signed(&upstream.repository("app"), "v1", 1);
    push(&upstream.repository("app"), "other", 9);
    let cache =
        crate::exchange::mirror::scenario::cache_of(&format!("http://{}", upstream.address()), "");
    let app = cache.repository("app");
    let pull = || {
        app.get_manifest("v1").expect(200);
        let referrers = app.referrers(&parts[1].digest(), "").expect(200).json();
        assert_eq!(
            referrers["manifests"][0]["digest"],
            parts[3].digest().as_str()
        );
        expect_signed(&app, &parts, 1, 200);
    };
    pull();
    report(&cache, "app:v1").expect_exit(0);
    cli(&upstream, "image delete app:v1 --yes").expect_exit(0);
    pull();
    pull();
}

#[test]
fn a_reported_tag_outlasts_the_trash_without_another_report() {
    let registry = start("{}");
    let app = registry.repository("app");
    for tag in ["v1", "v2"] {
        push(&app, tag, 1);
    }
    report(&registry, "app:v1").expect_exit(0);
    app.delete_manifest("v1").expect(202);
    cli(&registry, FORCE).expect_exit(0);
    assert_eq!(json(&registry, "trash list")["items"][0]["in_use"], true);
}
