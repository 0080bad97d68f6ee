//! Replication between two sites while only one of them is upgraded.

use roadstead_tests::cli::run_cli;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::{CURRENT, previous, raise};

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
