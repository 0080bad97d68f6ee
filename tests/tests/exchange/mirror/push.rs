//! Push rules.

use std::fs;

use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::fixture::sha512;
use roadstead_tests::proxy::Fault;
use roadstead_tests::wait::LONG;
use roadstead_tests::{Group, Proxy, Registry, Setup};
use serde_json::json;

use super::scenario::{
    RULES, attach, caught_up, eventually, has, metric, note, pull, push_index, put, replicating,
    rules, signature_tag, site, status, tags, url,
};

const BYTES: &str = "roadstead_replication_bytes_total{rule=\"rule\"}";

#[test]
fn selected_images_arrive_with_their_attachments() {
    let target = site();
    let rule = json!({
        "sourceprefix": "prod", "targetprefix": "copy", "tags": ["v*"], "bandwidth": "1MiB",
        "exclude": { "repositories": ["prod/secret"], "tags": ["*-rc"] },
    });
    let source = replicating("push", &url(&target), rule);
    let (app, copy) = (source.repository("prod/app"), target.repository("copy/app"));
    let (index, [first, second]) = push_index(&app, "v1");
    caught_up(&source);
    let sbom = attach(&app, &first.manifest, 1);
    let nested = attach(&app, &sbom.manifest, 2);
    let signature = app.push_image(&signature_tag(&index), 3);
    for (name, tag) in [
        ("prod/app", "dev"),
        ("prod/app", "v2-rc"),
        ("prod/secret", "v1"),
        ("production", "v1"),
    ] {
        put(&source.repository(name), tag, note("skipped"));
    }
    app.push_image(&signature_tag(&note("skipped")), 4);
    app.delete_manifest("v1").expect(202);
    caught_up(&source);
    for image in [&first, &second, &sbom, &nested, &signature] {
        pull(&copy, image);
    }
    assert_eq!(tags(&copy), json!([signature_tag(&index), "v1"]));
    assert_eq!(
        target.client().get("/v2/_catalog").json()["repositories"],
        json!(["copy/app"])
    );

    let before = metric(&source, BYTES);
    push_index(&source.repository("prod/mounted"), "v1");
    let long = sha512(&note("long").bytes());
    put(&app, &format!("{long}?tag=v512"), note("long"));
    caught_up(&source);
    pull(&target.repository("copy/mounted"), &second);
    assert!(before > 10_000 && metric(&source, BYTES) == before);
    assert_eq!(
        copy.head_manifest("v512").header("docker-content-digest"),
        long.as_str()
    );
}

#[test]
fn deletions_spare_what_the_target_has_tagged_itself() {
    let target = site();
    let source = replicating("push", &url(&target), json!({ "delete": true }));
    let (app, copy) = (source.repository("app"), target.repository("app"));
    let (index, [child, _]) = push_index(&app, "index");
    let [untagged, deleted] = ["untagged", "deleted"].map(|tag| put(&app, tag, note(tag)));
    caught_up(&source);
    put(&copy, "own", index.clone());
    app.delete_manifest("untagged").expect(202);
    for manifest in [&deleted, &index, &child.manifest] {
        app.delete_manifest(manifest.digest()).expect(202);
    }
    caught_up(&source);
    assert_eq!(tags(&copy), json!(["own"]));
    pull(&copy, &child);
    has(&copy, untagged.digest(), &untagged);
    copy.get_manifest(deleted.digest()).expect(404);
}

#[test]
fn two_sites_converge_on_the_latest_push_and_do_not_loop() {
    let mut sites = [site(), site()];
    for (site, tag, text) in [
        (0, "a", "old"),
        (1, "b", "old"),
        (1, "a", "new"),
        (0, "b", "new"),
    ] {
        put(&sites[site].repository("app"), tag, note(text));
    }
    for own in [0, 1] {
        let rules = rules("push", &url(&sites[1 - own]), json!({ "delete": true }));
        sites[own].variable(RULES, &rules);
        sites[own].restart();
    }
    let settle = || {
        [0, 1, 0]
            .into_iter()
            .for_each(|site| caught_up(&sites[site]))
    };
    settle();
    for round in 0..20 {
        put(
            &sites[round % 2].repository("app"),
            "busy",
            note(&round.to_string()),
        );
    }
    settle();
    let entries = || {
        sites
            .each_ref()
            .map(|site| run_cli_json(site, &["audit", "list", "--repository", "app"]))
    };
    let before = entries();
    for site in &sites {
        assert!(run_cli_events(site, &["replication", "run"]).is_empty());
        for (tag, text) in [("a", "new"), ("b", "new"), ("busy", "19")] {
            has(&site.repository("app"), tag, &note(text));
        }
    }
    assert_eq!(entries(), before);
    sites[1].repository("app").delete_manifest("b").expect(202);
    settle();
    assert_eq!(tags(&sites[0].repository("app")), json!(["a", "busy"]));
}

#[test]
fn a_rejected_tag_is_reported_without_blocking_others_and_is_repaired_later() {
    let target = site();
    let apply = |policy: &str| {
        let file = target.directory().join("policy.yml");
        fs::write(&file, policy).unwrap();
        run_cli(&target, &["policy", "apply", &file.to_string_lossy()]).expect_exit(0);
    };
    apply("immutability: [{repositories: [app], tags: [v*]}]");
    let source = replicating("push", &url(&target), json!({}));
    let (app, copy) = (source.repository("app"), target.repository("app"));
    put(&copy, "v1", note("fixed"));
    put(&app, "v1", note("moved"));
    put(&app, "v2", note("later"));
    status(&source, |it| {
        it["backlog"] == 0 && it["last_error"].to_string().contains("app:v1")
    });
    has(&copy, "v1", &note("fixed"));
    has(&copy, "v2", &note("later"));
    assert!(
        run_cli(&source, &["replication", "run"])
            .expect_exit(1)
            .stdout
            .contains("immutable")
    );
    apply("immutability: []");
    caught_up(&source);
    has(&copy, "v1", &note("moved"));
}

/// A source whose requests to the target pass through a proxy.
fn linked_sites() -> (Registry, Proxy, Registry) {
    let target = Registry::start(Setup::default().with("http", "relativeurls: true"));
    let link = Proxy::in_front_of(&target.address());
    let source = replicating("push", &format!("http://{}", link.address()), json!({}));
    caught_up(&source);
    (source, link, target)
}

#[test]
fn an_image_whose_upload_always_fails_does_not_block_others() {
    for fault in [Fault::Reset, Fault::Error] {
        let (source, link, target) = linked_sites();
        link.inject(move |seen| {
            seen.path
                .starts_with("/v2/a/blobs/uploads")
                .then_some(fault)
        });
        let failing = source.repository("a").push_image("v1", 1);
        status(&source, |it| it["last_error"] != "");
        let other = source.repository("b").push_image("v1", 2);
        status(&source, |it| {
            it["backlog"] == 0 && it["last_error"].to_string().contains("a:v1")
        });
        pull(&target.repository("b"), &other);

        target.repository("b").delete_manifest("v1").expect(202);
        run_cli(&source, &["replication", "run"]).expect_exit(1);
        has(&target.repository("b"), "v1", &other.manifest);
        link.heal();
        caught_up(&source);
        pull(&target.repository("a"), &failing);
    }
}

#[test]
fn events_wait_while_a_reachable_target_stores_nothing() {
    let (source, link, target) = linked_sites();
    link.inject(|seen| (seen.method == "PUT").then_some(Fault::Error));
    // Reconciliation would not copy it.
    let untagged = note("untagged");
    put(
        &source.repository("app"),
        untagged.digest().as_str(),
        untagged.clone(),
    );
    eventually("six attempts of three requests have failed", || {
        link.count(|seen| seen.method == "PUT") >= 18
    });
    link.heal();
    caught_up(&source);
    has(&target.repository("app"), untagged.digest(), &untagged);
}

#[test]
fn sites_that_prefix_each_others_copies_stop_and_report_it() {
    let mut east = site();
    let west = replicating("push", &url(&east), json!({ "targetprefix": "w" }));
    east.variable(
        RULES,
        &rules("push", &url(&west), json!({ "targetprefix": "e" })),
    );
    east.restart();
    put(&east.repository("app"), "v1", note("one"));
    eventually("the last copy arrives", || {
        east.repository("w/e/w/e/app").head_manifest("v1").status == 200
    });
    let run = run_cli(&east, &["replication", "run"]);
    assert!(run.expect_exit(1).stdout.contains("exclude.repositories"));
    assert_eq!(
        west.client().get("/v2/_catalog").json()["repositories"],
        json!(["e/app", "e/w/e/app"])
    );
}

#[test]
fn reconciliation_repairs_the_target_and_force_overwrites_it() {
    let target = site();
    let source = replicating(
        "push",
        &url(&target),
        json!({ "force": true, "interval": "1s" }),
    );
    let copy = target.repository("app");
    for tag in ["deleted", "moved"] {
        put(&source.repository("app"), tag, note("right"));
    }
    caught_up(&source);
    copy.delete_manifest("deleted").expect(202);
    put(&copy, "moved", note("wrong"));
    for tag in ["deleted", "moved"] {
        eventually("the tag is repaired", || {
            copy.get_manifest(tag).body == note("right").bytes()
        });
    }
}

#[test]
fn a_new_leader_finishes_the_backlog() {
    let target = Registry::start(Setup::default().with("http", "relativeurls: true"));
    let link = Proxy::in_front_of(&target.address());
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable(
            RULES,
            &rules(
                "push",
                &format!("http://{}", link.address()),
                json!({ "delete": true }),
            ),
        );
        node.spawn();
    }
    group.wait_until_ready();
    let leader = group.leader();
    let survivor = (leader + 1) % 3;
    let app = group.nodes[survivor].repository("app");
    put(&app, "old", note("old"));
    caught_up(&group.nodes[survivor]);
    link.inject(|_| Some(Fault::Reset));
    let image = app.push_image("new", 1);
    app.delete_manifest("old").expect(202);
    status(&group.nodes[survivor], |it| {
        it["backlog"] != 0 && it["lag_ms"] != 0 && it["last_error"] != ""
    });
    group.nodes[leader].kill();
    link.heal();
    eventually("the changes arrive", || {
        tags(&target.repository("app")) == json!(["new"])
    });
    pull(&target.repository("app"), &image);
    group.nodes[leader].run();
    caught_up(&group.nodes[leader]);
    group.check_convergence(LONG).unwrap();
}

#[test]
fn a_removed_rule_keeps_its_backlog_until_it_is_forgotten() {
    let target = site();
    let mut source = replicating("push", &url(&target), json!({}));
    run_cli(&source, &["replication", "forget", "rule"]).expect_failure(7, &["replication.rules"]);
    source.variable(RULES, "[]");
    source.restart();
    put(&source.repository("app"), "v1", note("one"));
    eventually("the lag grows", || {
        metric(&source, "roadstead_replication_lag_seconds{rule=\"rule\"}") > 0
    });
    assert!(
        run_cli(&source, &["replication", "status"])
            .stdout
            .contains("not configured")
    );
    run_cli(&source, &["replication", "run", "rule"]).expect_failure(5, &["no matching rule"]);
    run_cli(&source, &["replication", "forget", "rule"]).expect_exit(0);
    assert_eq!(
        run_cli_json(&source, &["replication", "status"]),
        json!({ "rules": [] })
    );
}
