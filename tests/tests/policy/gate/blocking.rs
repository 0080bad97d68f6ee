//! `roadstead image block` and `unblock`.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::*;
use crate::exchange::mirror::scenario::{
    caught_up, changes, eventually, metric, pull, push_index, replicating, site, url,
};

fn block(registry: &Registry, image: &str) -> Value {
    run_cli_json(
        registry,
        &["image", "block", image, "--reason", "leaked key"],
    )
}

#[test]
fn an_index_is_blocked_with_its_platforms_in_every_repository() {
    let registry = site();
    let [app, other] = ["app", "other"].map(|name| registry.repository(name));
    let (index, platforms) = push_index(&app, "v1");
    push_index(&other, "v1");
    let unrelated = app.push_image("v2", 2);
    let image = format!("app@{}", platforms[1].manifest.digest());
    let pod = json!({"kind": "Pod", "metadata": {"name": "web", "namespace": "shop"}, "spec": {"containers": [{"image": image}]}});
    let report = file(
        &registry,
        json!({"kind": "List", "items": [pod]}).to_string(),
    );
    run_cli(
        &registry,
        &["in-use", "report", "--source", "prod", &report],
    )
    .expect_exit(0);

    let preview = run_cli(
        &registry,
        &["image", "block", "app:v1", "--reason", "x", "--dry-run"],
    )
    .expect_exit(0);
    assert!(preview.stdout.contains("shop/pod/web"), "{preview:?}");
    app.get_manifest("v1").expect(200);

    let digests = [&index, &platforms[0].manifest, &platforms[1].manifest].map(|it| it.digest());
    let blocked = block(&registry, "app:v1");
    assert_eq!(blocked["digests"], json!(digests));
    assert_eq!(
        blocked["used_by"],
        json!([{"source": "prod", "workloads": ["shop/pod/web"]}])
    );
    assert_eq!(block(&registry, "app:v1")["is_changed"], false);
    for digest in &digests {
        denied(&app, digest, "is blocked: leaked key");
        denied(&other, digest, "is blocked: leaked key");
    }
    pull(&app, &unrelated);

    run_cli(&registry, &["image", "unblock", &image]).expect_failure(5, &["with its index"]);
    assert_eq!(
        run_cli_json(&registry, &["image", "unblock", "other:v1"])["digests"],
        json!(digests)
    );
    app.get_manifest("v1").expect(200);
}

#[test]
fn a_policy_keeps_the_entries_of_the_command_and_says_so() {
    let registry = site();
    let app = registry.repository("app");
    let digest = app.push_image("v1", 1).manifest.digest();
    block(&registry, "app:v1");
    for policy in [json!({}), blocking(&digest), blocking(&digest)] {
        let applied = try_apply(&registry, policy.to_string()).expect_exit(0);
        assert!(
            applied.stdout.contains("only `roadstead image unblock`"),
            "{applied:?}"
        );
        assert!(!applied.stdout.contains("-blocklist"), "{}", applied.stdout);
        app.get_manifest("v1").expect(403);
    }
    assert_eq!(run_cli_json(&registry, &["policy", "show"])["revision"], 2);

    let unblocked = run_cli_json(&registry, &["image", "unblock", "app:v1"]);
    assert_eq!(unblocked["still_blocked"], json!([digest]));
    apply(&registry, &json!({}));
    app.get_manifest("v1").expect(200);
}

#[test]
fn an_entry_outlasts_a_change_of_the_configured_policy_file() {
    let mut registry = Registry::prepare(Setup::default());
    let path = file(&registry, "{}");
    registry.variable("REGISTRY_POLICY_FILE", &path);
    registry.run();
    let [blocked, listed] = [1, 2].map(|seed| {
        registry
            .repository("app")
            .push_image(&format!("v{seed}"), seed)
            .manifest
    });
    block(&registry, "app:v1");
    file(&registry, blocking(listed.digest()).to_string());
    eventually("the file applies", || {
        registry.repository("app").get_manifest("v2").status == 403
    });
    registry.restart();
    denied(&registry.repository("app"), blocked.digest(), "leaked key");
}

#[test]
fn a_deleted_image_can_be_blocked_and_unblocked_by_digest() {
    let registry = site();
    let (index, _) = push_index(&registry.repository("app"), "v1");
    let name = format!("app@{}", index.digest());
    run_cli(&registry, &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
    assert_eq!(
        block(&registry, &name)["digests"].as_array().unwrap().len(),
        3
    );
    run_cli(&registry, &["trash", "purge", "app", "--yes"]).expect_exit(0);
    assert_eq!(block(&registry, &name)["is_changed"], false);
    let unblocked = run_cli_json(&registry, &["image", "unblock", &name[..23]]);
    assert_eq!(unblocked["digests"].as_array().unwrap().len(), 3);
    let entry = run_cli_json(&registry, &["audit", "list"])["entries"][0].to_string();
    assert!(entry.contains(index.digest().as_str()), "{entry}");
}

#[test]
fn bad_input_blocks_nothing() {
    let registry = site();
    registry.repository("app").push_image("v1", 1);
    for (image, reason, code, words) in [
        ("app", "x", 2, "app:TAG"),
        ("app:v2", "x", 5, "not found"),
        ("app:v1", " ", 2, "give a reason"),
        ("app:v1", "two\nlines", 2, "one line"),
        ("app:v1", &"x".repeat(201), 2, "200 characters"),
    ] {
        run_cli(&registry, &["image", "block", image, "--reason", reason])
            .expect_failure(code, &[words]);
    }
    assert_eq!(run_cli_json(&registry, &["policy", "show"])["revision"], 0);
}

#[test]
fn a_push_rule_does_not_fail_on_an_image_that_its_target_has_blocked() {
    let target = site();
    let source = replicating("push", &url(&target), json!({ "delete": true }));
    push_index(&source.repository("app"), "v1");
    caught_up(&source);
    block(&target, "app:v1");
    changes(&source);
    run_cli(&source, &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
    caught_up(&source);
    let changed = |action| {
        format!("roadstead_replication_changes_total{{rule=\"rule\",action=\"{action}\"}}")
    };
    assert_eq!(metric(&source, &changed("fail")), 0);
    assert_ne!(metric(&source, &changed("keep")), 0);
}
