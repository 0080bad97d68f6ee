//! The trash and images in use, with replication and the cache.

use roadstead_tests::Registry;
use roadstead_tests::cli::{run_cli, run_cli_json};
use serde_json::json;

use super::scenario::{
    RULES, cache_of, caught_up, changes, connect, eventually, has, metric, pull, push_index,
    replicating, rules, settle, signature_tag, site, tags, url,
};

pub(super) fn report(registry: &Registry, references: &str) {
    let file = registry.directory().join("running.txt");
    std::fs::write(&file, references).expect("a writable directory");
    run_cli(
        registry,
        &[
            "in-use",
            "report",
            "--source",
            "prod",
            &file.to_string_lossy(),
        ],
    )
    .expect_exit(0);
}

#[test]
fn a_restored_image_returns_at_both_sites() {
    let mut sites = [site(), site()];
    connect(&mut sites, "push", &json!({ "delete": true }));
    let apps = sites.each_ref().map(|site| site.repository("app"));
    let (index, platforms) = push_index(&apps[0], "v1");
    apps[0].push_image(&signature_tag(&index), 3);
    settle(&sites);
    for restorer in &sites {
        run_cli(&sites[0], &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
        settle(&sites);
        assert_eq!(
            run_cli_json(&sites[1], &["trash", "list"])["items"][0]["cause"],
            "replication"
        );
        run_cli(restorer, &["trash", "restore", "app:v1"]).expect_exit(0);
        settle(&sites);
        for (site, app) in sites.iter().zip(&apps) {
            changes(site);
            assert_eq!(tags(app), json!([signature_tag(&index), "v1"]));
            platforms.iter().for_each(|image| pull(app, image));
        }
    }
}

#[test]
fn a_replicated_deletion_spares_what_a_silent_source_may_run() {
    for direction in ["push", "pull"] {
        let (sites, owner) = super::revocations::replicated(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("app"));
        let [deleted, revoked] = [("v1", 1), ("v2", 2)].map(|(tag, seed)| {
            let signature = signature_tag(&app.push_image(tag, seed).manifest);
            app.push_image(&signature, 10 + seed);
            signature
        });
        changes(&sites[owner]);
        run_cli(&sites[1], &["in-use", "bind", "prod", "--repository=app"]).expect_exit(0);
        run_cli(&sites[0], &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
        app.delete_manifest(revoked).expect(202);
        caught_up(&sites[owner]);
        changes(&sites[owner]);
        assert_eq!(tags(&copy), json!([deleted, "v1", "v2"]), "{direction}");
    }
}

#[test]
fn a_replicated_deletion_spares_an_image_that_runs_at_the_target() {
    for direction in ["push", "pull"] {
        let other = site();
        let owner = replicating(direction, &url(&other), json!({ "delete": true }));
        let (source, target) = if direction == "push" {
            (&owner, &other)
        } else {
            (&other, &owner)
        };
        let (index, platforms) = push_index(&source.repository("app"), "v1");
        for (tag, seed) in [("v2", 2), ("v3", 3)] {
            source.repository("app").push_image(tag, seed);
        }
        changes(&owner);
        report(target, &format!("app@{}", platforms[1].manifest.digest()));
        run_cli(source, &["image", "delete", "app:v1", "app:v2", "--yes"]).expect_exit(0);
        caught_up(&owner);
        changes(&owner);
        let app = target.repository("app");
        assert_eq!(tags(&app), json!(["v1", "v3"]), "{direction}");
        has(&app, "v1", &index);
        platforms.iter().for_each(|image| pull(&app, image));
    }
}

#[test]
fn eviction_spares_an_image_in_use_and_skips_the_trash() {
    let mut upstream = site();
    let [used, unused] = [1, 2].map(|seed| {
        upstream
            .repository("app")
            .push_image(&format!("v{seed}"), seed)
    });
    let cache = cache_of(&url(&upstream), "ttl: 3s");
    report(&cache, &format!("app@{}", used.manifest.digest()));
    let app = cache.repository("app");
    pull(&app, &used);
    pull(&app, &unused);
    upstream.kill();
    eventually("an image is evicted", || {
        metric(&cache, "roadstead_proxy_evicted_manifests_total") > 0
    });
    pull(&app, &used);
    assert_eq!(run_cli_json(&cache, &["trash", "list"])["total"], 0);
}

#[test]
fn a_tag_is_not_copied_back_while_its_deletion_is_pending() {
    let mut sites = [site(), site()];
    connect(&mut sites, "push", &json!({ "delete": true }));
    let image = sites[0].repository("app").push_image("v1", 1);
    settle(&sites);
    // The first site can no longer reach the second, which still reaches it.
    let closed = format!("http://127.0.0.1:{}", roadstead_tests::process::free_port());
    sites[0].variable(RULES, &rules("push", &closed, json!({ "delete": true })));
    sites[0].restart();
    run_cli(&sites[0], &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
    changes(&sites[1]);
    sites[0].repository("app").get_manifest("v1").expect(404);
    pull(&sites[1].repository("app"), &image);
}

#[test]
fn two_pull_rules_do_not_undo_a_deletion_at_the_site_of_the_push() {
    for deletes in [true, false] {
        let mut sites = [site(), site()];
        connect(
            &mut sites,
            "pull",
            &json!({ "delete": deletes, "manual": true }),
        );
        let apps = sites.each_ref().map(|site| site.repository("app"));
        let exchange = |status| {
            for (site, app) in sites.iter().zip(&apps) {
                changes(site);
                app.head_manifest("v1").expect(status);
            }
        };
        let delete = |site| run_cli(site, &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
        apps[0].push_image("other", 1);
        apps[0].push_image("v1", 2);
        exchange(200);
        delete(&sites[1]);
        exchange(200);
        delete(&sites[0]);
        exchange(if deletes { 404 } else { 200 });

        apps[1].push_image("v1", 2);
        exchange(200);
    }
}
