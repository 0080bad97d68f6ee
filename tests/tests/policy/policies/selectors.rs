//! Retention rules that select tags, exclude repositories, count images and remove untagged images.

use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{
    apply, cli, column, expect_signed, json, manifest, push, push_signed, start, tags, upload,
};

#[test]
fn a_tag_expires_only_under_every_rule_that_selects_it() {
    let policy = "retention:
  - {repositories: ['**'], exclude: ['prod/**'], tags: ['pr-*'], keep: {last: 1}}
  - {repositories: ['**'], tags: ['*-long'], keep: {pushedwithin: 1h}}";
    let registry = start(policy);
    let [app, prod] = ["app", "prod/app"].map(|name| registry.repository(name));
    for (seed, tag) in (1..).zip(["v1", "pr-1", "pr-2-long", "pr-3", "v2"]) {
        push(&app, tag, seed);
        push(&prod, tag, seed);
    }
    assert_eq!(
        column(&json(&registry, "retention preview")["tags"], "reason"),
        json!(["not among the last 1"])
    );
    assert_eq!(json(&registry, "retention run")["tags"], 1);
    assert_eq!(tags(&app), json!(["pr-2-long", "pr-3", "v1", "v2"]));
    let shown = cli(&registry, "policy show").expect_exit(0).stdout;
    assert!(
        apply(&registry, shown)
            .expect_exit(0)
            .stdout
            .contains("unchanged")
    );
}

#[test]
fn last_can_count_images() {
    let registry = start("retention: [{repositories: [app], keep: {last: 2, count: images}}]");
    let app = registry.repository("app");
    for (tag, seed) in [
        ("a", 1),
        ("b", 2),
        ("c", 3),
        ("b2", 2),
        ("c2", 3),
        ("c3", 3),
    ] {
        push(&app, tag, seed);
    }
    cli(&registry, "retention run").expect_exit(0);
    assert_eq!(tags(&app), json!(["b", "b2", "c", "c2", "c3"]));
}

#[test]
fn a_tagged_referrer_is_no_image_of_its_own() {
    let registry = start("retention: [{repositories: [app], keep: {last: 2, count: images}}]");
    let app = registry.repository("app");
    for (tag, seed) in [("a", 1), ("b", 3)] {
        let image = push(&app, tag, seed);
        upload(&app, seed + 1).expect(201);
        let referrer = manifest(seed + 1).with("subject", image.descriptor());
        app.put_manifest(format!("{tag}-sbom"), &referrer)
            .expect(201);
    }
    cli(&registry, "retention run").expect_exit(0);
    assert_eq!(tags(&app), json!(["a", "a-sbom", "b", "b-sbom"]));
}

#[test]
fn an_untagged_rule_removes_whole_images_and_no_tags() {
    let registry = Registry::start(Setup::default().with("gc", "grace: 1s\ntrash: 1h"));
    apply(
        &registry,
        "retention: [{repositories: [app], untagged: 1s}]",
    )
    .expect_exit(0);
    let app = registry.repository("app");
    let [old, new] = [1, 11].map(|seed| push_signed(&app, "latest", seed));
    push(&app, "other", 21);
    let removed = until("the replaced image expires", LONG, || {
        Some(json(&registry, "retention run")).filter(|it| it["manifests"] != 0)
    });
    assert_eq!(removed["manifests"], 5);
    expect_signed(&app, &old, 1, 404);
    expect_signed(&app, &new, 11, 200);
    assert_eq!(app.get_manifest("other").body, manifest(21).bytes());
    cli(&registry, &format!("trash restore app@{}", old[0].digest())).expect_exit(0);
    expect_signed(&app, &old, 1, 200);
}

#[test]
fn a_rule_that_would_select_more_than_it_says_is_refused() {
    let registry = start("{}");
    for (rule, word) in [
        ("tags: [], keep: {last: 1}", "has no value"),
        ("tags: null, keep: {last: 1}", "has no value"),
        ("exclude: null, keep: {last: 1}", "has no value"),
        (
            "tags: ['pr-.+'], keep: {last: 1}",
            "not a regular expression",
        ),
        ("tags: ['pr-*'], untagged: 1h", "keeps nothing"),
        ("keep: {count: images, pushedwithin: 1h}", "only to `last`"),
        ("untagged: 7", "duration"),
    ] {
        apply(
            &registry,
            format!("retention: [{{repositories: [app], {rule}}}]"),
        )
        .expect_failure(3, &[word]);
    }
}
