//! `roadstead repository copy`

use roadstead_tests::Registry;
use serde_json::json;

use crate::access::auth::fixture as auth;
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::{admin, admin_json};
use crate::exchange::mirror::scenario::{
    apply_policy, attach, eventually, has, pull, push_index, sign, signature_tag, site, tags,
};
use crate::policy::signatures::fixture::{protected, sign_by_tag};

#[track_caller]
fn copy(registry: &Registry, arguments: &str, code: i32, totals: &str) {
    let output = admin(registry, &format!("repository copy {arguments}")).expect_exit(code);
    assert!(output.stdout.contains(totals), "{output:?}");
}

#[test]
fn retention_keeps_the_newest_builds_of_a_copied_prefix() {
    let registry = site();
    let [web, new] = ["shop/web", "store/web"].map(|it| registry.repository(it));
    for build in [8, 9, 10] {
        web.push_image(&build.to_string(), build);
    }
    let [base, new_base] = ["shop", "store"].map(|it| registry.repository(it));
    let pinned = base.push_image("latest", 1);
    let (index, platforms) = push_index(&base, "latest");
    let sbom = attach(&base, &pinned.manifest, 2);
    sign(&base, &index, &["ci"]);
    registry.repository("shop-tools").push_image("1", 3);
    let objects = registry.objects().finished;

    copy(&registry, "shop store --dry-run", 0, "5 copied");
    new.tags("").expect(404);
    copy(&registry, "shop store", 0, "5 copied");
    copy(&registry, "shop/** store/", 0, "0 copied, 5 unchanged");
    assert_eq!(tags(&new_base), json!(["latest", signature_tag(&index)]));
    for image in platforms.iter().chain([&pinned, &sbom]) {
        pull(&new_base, image);
    }
    assert_eq!(registry.objects().finished, objects);

    apply_policy(
        &registry,
        "retention: [{repositories: [store/web], keep: {last: 2}}]",
    );
    admin(&registry, "retention run").expect_exit(0);
    copy(&registry, "shop/web store/web", 0, "1 skipped");
    assert_eq!(tags(&new), json!(["10", "9"]));
}

#[test]
fn a_repeat_brings_later_pushes_and_pulls_but_keeps_the_targets_own_tags() {
    let registry = site();
    apply_policy(
        &registry,
        "retention: [{repositories: [other], keep: {pulledwithin: 10s}}]",
    );
    let [old, new] = ["old", "new"].map(|it| registry.repository(it));
    old.push_image("moved", 1);
    copy(&registry, "old new", 0, "1 copied");
    let own = new.push_image("own", 2);
    let [moved, other] = [("moved", 3), ("own", 4)].map(|(tag, seed)| old.push_image(tag, seed));
    pull(&old, &moved);
    let times = |name: &str| {
        let tag = admin_json(&registry, &format!("tag list {name} --sort name"))["tags"][0].take();
        ["pushed_at_unix_ms", "pulled_at_unix_ms"].map(|it| tag[it].as_u64().unwrap_or(0))
    };
    eventually("the pull is recorded", || !times("old").contains(&0));
    copy(&registry, "old new", 0, "1 copied, 1 unchanged, 1 kept");
    assert_eq!(times("new"), times("old"));
    has(&new, "moved", &moved.manifest);
    has(&new, "own", &own.manifest);
    pull(&new, &other);

    for (arguments, code, word) in [
        ("old old/a", 2, "outside"),
        ("old:1 a", 2, "tag"),
        ("ol a", 5, "no repository"),
    ] {
        admin(&registry, &format!("repository copy {arguments}")).expect_failure(code, &[word]);
    }
}

#[test]
fn a_copy_passes_neither_the_gate_nor_the_access_rules() {
    let (registry, prod, key) = protected();
    let [_, _, signed] =
        [("a", 1), ("a", 2), ("b", 3)].map(|(tag, seed)| prod.push_image(tag, seed).manifest);
    sign_by_tag(&prod, &signed, &key);
    copy(
        &registry,
        "prod open",
        1,
        "1 copied, 0 unchanged, 0 kept, 1 skipped, 1 failed",
    );
    assert_eq!(
        tags(&registry.repository("open/app")),
        json!(["b", signature_tag(&signed)])
    );

    let registry = projects::start();
    for name in ["shop/a", "bank/a"] {
        auth::user(&registry, "root")
            .repository(name)
            .push_image("1", 1);
    }
    let dev = projects::login(&registry, "dev");
    dev.run("repository copy bank shop/b")
        .expect_failure(5, &["no repository"]);
    dev.run("repository copy shop bank")
        .expect_failure(7, &["push access"]);
    dev.run("repository copy shop/a shop/b").expect_exit(0);
    assert_eq!(
        tags(&auth::user(&registry, "gus").repository("shop/b")),
        json!(["1"])
    );
}
