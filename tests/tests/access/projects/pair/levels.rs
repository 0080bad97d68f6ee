//! The feature levels of the sites of a pair.

use roadstead_tests::Setup;
use roadstead_tests::release::{CURRENT_LEVEL, FLOOR};

use super::{Site, copy_htpasswd, cut, heal, run_pair, settle};
use crate::access::projects::fixture::ACCESS;

const LEVEL: &str = "ROADSTEAD_FEATURE_LEVEL";

/// Starts a site that supports only the previous release's level.
fn old_site(name: &'static str) -> Site {
    let setup = Setup::default()
        .with("access", ACCESS)
        .variable(LEVEL, &FLOOR.to_string());
    Site::start_with(name, setup)
}

fn upgrade(site: &mut Site) {
    site.node.variable(LEVEL, &CURRENT_LEVEL.to_string());
    site.node.restart();
}

fn raise() -> String {
    format!("cluster raise-feature-level {CURRENT_LEVEL}")
}

#[track_caller]
fn expect_accounts_to_travel(primary: &Site, follower: &Site, name: &str) {
    let robot = primary.robot(&format!("create {name} --grant **:pull"));
    settle(follower);
    assert!(follower.admits(&robot));
}

#[test]
fn the_level_is_raised_once_both_sites_support_it_and_at_the_follower_first() {
    let (mut east, mut west) = (old_site("east"), old_site("west"));
    copy_htpasswd(&east, &west);
    run_pair(&east, &west, "").expect_exit(0);
    upgrade(&mut west);
    west.run(&raise())
        .expect_failure(7, &["east does not support"]);
    upgrade(&mut east);
    east.run(&raise())
        .expect_failure(7, &["follower", "at west"]);
    cut([&east, &west]);
    west.run(&raise())
        .expect_failure(7, &["east does not answer", "site unpair"]);
    heal([&east, &west]);
    settle(&west);

    west.must(&raise());
    expect_accounts_to_travel(&east, &west, "first");
    east.must(&raise());
    expect_accounts_to_travel(&east, &west, "second");
}

#[test]
fn a_new_site_can_follow_an_older_one_but_cannot_lead_it() {
    let (mut east, west) = (old_site("east"), Site::start("west"));
    copy_htpasswd(&east, &west);
    run_pair(&west, &east, "").expect_failure(7, &["needs feature level"]);
    assert!(west.must("site status").contains("not paired"));

    run_pair(&east, &west, "").expect_exit(0);
    expect_accounts_to_travel(&east, &west, "first");
    let gap = "east cannot follow west";
    for site in [&east, &west] {
        site.wait_for_condition(gap);
    }
    west.run("site promote").expect_failure(7, &[gap, &raise()]);

    upgrade(&mut east);
    west.must("site promote --force");
    east.must(&raise());
    expect_accounts_to_travel(&west, &east, "second");
}
