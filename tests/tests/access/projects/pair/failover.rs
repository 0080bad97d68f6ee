//! Promotions, and sites that return.

use roadstead_tests::proxy::Fault;
use roadstead_tests::wait::{LONG, until};

use super::{cut, heal, paired, run_pair, settle};
use crate::access::auth::fixture::{PASSWORD, basic};
use crate::access::projects::fixture::{apply_policy, project, user};
use crate::storage::restore::scenario::{accept, back_up, restore};

#[test]
fn a_site_that_returns_admits_nothing_that_was_revoked_meanwhile() {
    let (mut east, west) = paired();
    east.app().push_image("old", 2);
    let (token, kept) = (east.token("dev"), east.token("mia"));
    let robot = east.robot("create shop+ci --grant shop/**:push");
    settle(&west);
    west.wait_for_tag("old", 200);
    east.node.kill();

    assert!(west.must("site status").contains("east does not answer"));
    west.must("site promote --force");
    assert!(west.must("site promote --force").contains("term 2"));
    assert!(west.admits(&token) && west.admits(&robot));
    west.must("user revoke dev");
    west.must("project remove-member shop gus");
    let (rotated, new) = (west.robot("rotate shop+ci"), west.token("dev"));
    west.app().push_image("2", 3);
    west.app().delete_manifest("old").expect(202);

    // The very first requests already get west's answers.
    east.link.inject(|_| Some(Fault::Reset));
    east.node.run();
    assert!(!east.admits(&token) && !east.admits(&robot));
    assert!(east.admits(&rotated) && east.admits(&new) && east.admits(&kept));
    assert!(!east.must("project show shop").contains("gus"));
    assert_eq!(east.roles(), ["follower", "primary"]);

    east.link.heal();
    east.must("site promote");
    for site in [&east, &west] {
        site.app().get_manifest("2").expect(200);
        site.app().get_manifest("old").expect(404);
    }
    east.apply(&project("lab", ""));
    west.run("project create other")
        .expect_failure(7, &["at east"]);
    east.must("site status --check");
}

#[test]
fn a_superseded_primary_keeps_its_revocations_and_reports_the_rest() {
    let (east, west) = paired();
    let (old, deleted) = (
        east.robot("create ci --grant **:pull"),
        east.robot("create x --grant **:pull"),
    );
    settle(&west);
    cut([&east, &west]);
    west.must("site promote --force");
    let (new, token) = (east.robot("rotate ci"), east.token("mia"));
    east.must("robot delete x");
    east.must("user delete gus");
    east.apply(&user("dev", "a-new-password"));
    east.apply(&project("lab", ""));
    heal([&east, &west]);
    settle(&east);
    for site in [&east, &west] {
        for secret in [
            &old,
            &deleted,
            &basic("gus", PASSWORD),
            &basic("dev", PASSWORD),
        ] {
            assert!(!site.admits(secret), "{} admits {secret}", site.name);
        }
        for secret in [&new, &token, &basic("dev", "a-new-password")] {
            assert!(site.admits(secret), "{} refuses {secret}", site.name);
        }
        site.run("project show lab").expect_exit(5);
    }
    assert!(
        east.must("site status")
            .contains("may have lacked its last changes")
    );
}

#[test]
fn two_primaries_overwrite_nothing_until_the_operator_decides() {
    let (east, west) = paired();
    let token = east.token("dev");
    settle(&west);
    cut([&east, &west]);
    east.run("site promote")
        .expect_failure(7, &["west does not answer", "--force"]);
    for site in [&east, &west] {
        site.must("site promote --force");
        site.apply(&project(site.name, ""));
    }
    west.must("user revoke dev");
    heal([&east, &west]);
    east.wait_for_condition("both sites are the primary");
    assert!(!east.admits(&token));
    east.run("site promote")
        .expect_failure(7, &["both sites", "--force"]);
    east.must("project show east");
    west.must("project show west");

    west.must("site promote --force");
    settle(&east);
    east.must("project show west");
    east.run("project show east").expect_exit(5);
}

#[test]
fn a_difference_that_lasts_needs_force() {
    let (east, west) = paired();
    east.app().push_image("stays", 2);
    apply_policy(
        &east.node,
        "immutability: [{repositories: ['**'], tags: ['1']}]",
    );
    settle(&west);
    cut([&east, &west]);
    apply_policy(&east.node, "{}");
    east.app().delete_manifest("1").expect(202);
    apply_policy(
        &east.node,
        "immutability: [{repositories: ['**'], tags: ['1']}]",
    );
    heal([&east, &west]);
    west.run("site promote")
        .expect_failure(7, &["west differs from east", "shop/app:1", "--force"]);
    assert_eq!(east.roles(), ["primary", "follower"]);

    east.apply(&project("lab", ""));
    west.must("site promote --force");
    west.must("project show lab");
    assert_eq!(east.roles(), ["follower", "primary"]);
}

#[test]
fn a_restored_primary_rewinds_nothing() {
    let (mut east, west) = paired();
    back_up(&east.node);
    east.apply(&project("lab", ""));
    east.app().push_image("2", 2);
    settle(&west);
    west.wait_for_tag("2", 200);
    restore(&mut east.node, "backup --yes", 0);
    accept(&east.node);
    east.run("verify");
    until("east steps down", LONG, || {
        (west.roles() == ["follower", "follower"]).then_some(())
    });
    east.wait_for_condition("no site is the primary");
    east.run("project create other").expect_exit(7);
    west.must("project show lab");

    west.must("site promote --force");
    settle(&east);
    east.must("project show lab");
    east.must("replication resume --yes");
    east.must("site promote");
    east.app().get_manifest("2").expect(200);
}

#[test]
fn a_restored_primary_is_promoted_only_if_it_has_the_revocations() {
    for (options, status) in [("backup --yes", 0), ("backup --yes --rewind-all", 7)] {
        let (mut east, west) = paired();
        let robot = east.robot("create ci --grant **:pull");
        back_up(&east.node);
        east.must("robot delete ci");
        east.apply(&project("lab", ""));
        settle(&west);
        restore(&mut east.node, options, 0);
        accept(&east.node);
        east.run("verify");

        let promoted = east.run("site promote --force").expect_exit(status);
        if status == 0 {
            settle(&west);
            west.run("project show lab").expect_exit(5);
        } else {
            assert!(promoted.stderr.contains("--context west"), "{promoted:?}");
            west.must("site promote --force");
            settle(&east);
        }
        assert!(!east.admits(&robot) && !west.admits(&robot), "{options}");
    }
}

#[test]
fn a_site_without_the_revocations_steps_down_even_if_it_was_promoted_alone() {
    for is_primary in [true, false] {
        let (east, west) = paired();
        let robot = east.robot("create ci --grant **:pull");
        settle(&west);
        back_up(&east.node);
        back_up(&west.node);
        east.must("robot delete ci");
        settle(&west);
        // The next exchange tells the primary what the follower has applied.
        west.must("site status");
        cut([&east, &west]);
        let (mut restored, intact) = if is_primary {
            (east, west)
        } else {
            (west, east)
        };
        restore(&mut restored.node, "backup --yes --rewind-all", 0);
        accept(&restored.node);
        restored.run("verify");
        restored.must("site promote --force");
        assert!(restored.admits(&robot));

        heal([&restored, &intact]);
        intact.wait_for_condition("no site is the primary");
        assert!(!intact.admits(&robot));
        let advice = format!("--context {}", intact.name);
        let refused = restored.run("site promote --force");
        refused.expect_failure(7, &[&advice]);
        intact.must("site promote --force");
        settle(&restored);
        assert!(!restored.admits(&robot) && !intact.admits(&robot));
    }
}

#[test]
fn a_restored_follower_is_refilled_and_takes_over_only_after_its_review() {
    let (east, mut west) = paired();
    back_up(&west.node);
    east.must("project remove-member shop gus");
    east.app().push_image("2", 2);
    settle(&west);
    west.wait_for_tag("2", 200);
    restore(&mut west.node, "backup --yes", 0);
    west.run("verify");
    west.must("replication resume --yes");
    west.wait_for_tag("2", 200);

    let checked = east.run("site status --check").expect_exit(8);
    assert!(checked.stdout.contains("review-restore"), "{checked:?}");
    west.run("site promote")
        .expect_failure(7, &["review-restore"]);
    accept(&west.node);
    west.must("site promote");
}

#[test]
fn a_site_that_is_restored_to_before_new_secrets_still_passes_on_revocations() {
    let (mut east, west) = paired();
    let (token, robot) = (east.token("dev"), east.robot("create ci --grant **:pull"));
    settle(&west);
    back_up(&east.node);
    run_pair(&east, &west, "").expect_exit(0);
    restore(&mut east.node, "backup --yes", 0);
    east.run("verify");
    east.must("user revoke dev");
    east.must("robot delete ci");
    until("west refuses both", LONG, || {
        (!west.admits(&token) && !west.admits(&robot)).then_some(())
    });
}
