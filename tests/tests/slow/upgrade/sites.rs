//! Rules and pairs between two sites that upgrade at different times.

use std::fs::File;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::release::{CURRENT_LEVEL, FLOOR, PASSWORD, levels};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{self, assert_pair_works, input, link, run};
use super::{CURRENT, previous, raise};

/// Returns an empty, stopped registry of the previous release that can be paired.
pub(super) fn old_site(name: &str) -> Registry {
    let mut site = scenario::prepare(scenario::setup(), name);
    site.use_release(previous());
    site
}

/// Pairs two running sites that [`link`] has connected, with `east` as the primary.
pub(super) fn pair(east: &Registry, west: &Registry) {
    let password = input(east, PASSWORD);
    let operate = |line: &str| {
        let mut command = east.bare_command();
        command.args(line.split(' '));
        command.env("ROADSTEAD_CONTEXTS", east.directory().join("contexts.json"));
        command.stdin(File::open(&password).expect("the file exists"));
        CliOutput::from(command.output().expect("the binary starts")).expect_exit(0);
    };
    for (name, site) in [("east", east), ("west", west)] {
        let address = site.admin_address();
        operate(&format!(
            "login http://{address} --name {name} --username root --password-stdin"
        ));
    }
    let urls = "--url http://east.invalid --with-url http://west.invalid";
    operate(&format!("site pair --context east --with west {urls}"));
}

/// Starts a primary and its follower, both of the previous release.
fn old_pair() -> [Registry; 2] {
    let [mut east, mut west] = ["east", "west"].map(old_site);
    link(&mut east, &mut west);
    east.run();
    west.run();
    pair(&east, &west);
    [east, west]
}

fn upgrade(site: &mut Registry) {
    site.use_release(CURRENT);
    site.restart();
}

#[test]
fn a_pair_works_and_fails_over_while_one_site_is_upgraded() {
    let [mut east, mut west] = old_pair();
    upgrade(&mut west);
    assert_pair_works(&east, &west, 1);
    run(&east, "site status --check");
    run(&west, "site promote");
    assert_pair_works(&west, &east, 2);
    run(&west, "site status --check");

    // The new primary rolls back, and its follower is upgraded instead.
    west.use_release(previous());
    west.restart();
    upgrade(&mut east);
    assert_pair_works(&west, &east, 3);
}

#[test]
fn a_pair_works_while_only_its_follower_has_raised_the_level() {
    let [mut primary, mut follower] = old_pair();
    upgrade(&mut primary);
    upgrade(&mut follower);
    assert_pair_works(&primary, &follower, 1);
    raise(&follower).expect_exit(0);
    assert_pair_works(&primary, &follower, 2);
    raise(&primary).expect_exit(0);
    assert_pair_works(&primary, &follower, 3);
    for site in [&primary, &follower] {
        assert_eq!(levels(site), [CURRENT_LEVEL; 2]);
    }
}

/// A site refuses the accounts of a site at a higher level, and either one can become the primary.
#[test]
fn a_paired_site_refuses_to_raise_its_level_too_early() {
    let assert_refuses = |site: &Registry| {
        raise(site).expect_exit(7);
        assert_eq!(levels(site)[0], FLOOR);
    };
    for first in [0, 1] {
        let mut sites = old_pair();
        upgrade(&mut sites[first]);
        assert_refuses(&sites[first]);
        upgrade(&mut sites[1 - first]);
        let [primary, _follower] = &sites;
        assert_refuses(primary);
    }
}

#[test]
fn deletions_travel_both_ways_while_one_site_is_upgraded() {
    for (direction, deleter) in [("push", 0), ("push", 1), ("pull", 0), ("pull", 1)] {
        let mut sites = [(); 2].map(|()| Registry::prepare(Setup::default()));
        for own in [0, 1] {
            let rules = json!([{
                "name": "rule", "direction": direction, "url": format!("http://{}", sites[1 - own].address()),
                "repositories": ["app"], "delete": true,
            }]);
            sites[own].variable("REGISTRY_REPLICATION_RULES", &rules.to_string());
            sites[own].use_release(previous());
            sites[own].run();
        }
        let expect = |sites: &[Registry; 2], tags: &[&str]| {
            for _ in 0..2 {
                until("both sites have the tags", LONG, || {
                    for site in [1 - deleter, deleter] {
                        run_cli(&sites[site], &["replication", "run"]);
                    }
                    let has_tags = |site: &Registry| {
                        site.repository("app").tags("").json()["tags"] == json!(tags)
                    };
                    sites.iter().all(has_tags).then_some(())
                });
            }
        };
        for seed in 1..=4 {
            sites[deleter]
                .repository("app")
                .push_image(&format!("v{seed}"), seed);
        }
        expect(&sites, &["v1", "v2", "v3", "v4"]);

        // The deletion waits for the other site, and one of them is upgraded meanwhile.
        sites[1 - deleter].stop();
        sites[deleter]
            .repository("app")
            .delete_manifest("v1")
            .expect(202);
        sites[deleter].stop();
        sites[0].use_release(CURRENT);
        for site in [deleter, 1 - deleter] {
            sites[site].run();
        }
        expect(&sites, &["v2", "v3", "v4"]);

        raise(&sites[0]).expect_exit(0);
        sites[deleter].repository("app").push_image("v5", 5);
        sites[deleter]
            .repository("app")
            .delete_manifest("v2")
            .expect(202);
        expect(&sites, &["v3", "v4", "v5"]);

        sites[1].stop();
        sites[1].use_release(CURRENT);
        sites[1].run();
        sites[deleter]
            .repository("app")
            .delete_manifest("v3")
            .expect(202);
        expect(&sites, &["v4", "v5"]);
    }
}

#[test]
fn deleted_signatures_stay_deleted_beside_a_site_of_the_previous_release() {
    for (direction, old) in [("push", 0), ("push", 1), ("pull", 0), ("pull", 1)] {
        let owner = usize::from(direction == "pull");
        let mut sites = [(); 2].map(|()| Registry::prepare(Setup::default()));
        sites[old].use_release(previous());
        sites[1 - owner].run();
        let rules = json!([{
            "name": "rule", "direction": direction, "url": format!("http://{}", sites[1 - owner].address()),
            "repositories": ["app"], "delete": true,
        }]);
        sites[owner].variable("REGISTRY_REPLICATION_RULES", &rules.to_string());
        sites[owner].run();
        let apps = sites.each_ref().map(|site| site.repository("app"));
        let names = [1, 2].map(|seed| {
            let image = apps[0].push_image(&format!("v{seed}"), seed).manifest;
            let tag = format!("sha256-{}.sig", image.digest().hex());
            apps[0].push_image(&tag, seed + 10);
            let referrer = apps[0]
                .push_content(seed + 20)
                .manifest
                .with("subject", image.descriptor());
            apps[0]
                .put_manifest(referrer.digest(), &referrer)
                .expect(201);
            [tag, referrer.digest().to_string()]
        });
        let expect = |status| {
            // The second run must not undo the first.
            for _ in 0..2 {
                until("the rule has caught up", LONG, || {
                    run_cli(&sites[owner], &["replication", "run"]).expect_exit(0);
                    let mut names = names.iter().flatten();
                    names
                        .all(|it| apps[1].head_manifest(it).status == status)
                        .then_some(())
                });
            }
        };
        expect(200);
        for (app, names) in apps.iter().zip(&names) {
            for name in names {
                app.delete_manifest(name).expect(202);
            }
        }
        expect(404);
    }
}
