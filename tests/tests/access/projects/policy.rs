//! A project's quota and policy add to the global policy.

use roadstead_tests::Setup;
use roadstead_tests::client::Repository;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::wait::{LONG, until};
use serde_json::json;

use super::fixture::{
    ACCESS, admin, apply, apply_as, apply_policy, documents, login, project, shop, start,
};
use crate::access::auth::fixture as auth;
use crate::registry::web::fixture::page;

fn upload(repository: &Repository, seed: u64, size: usize) -> u16 {
    let content = random(seed, size);
    repository
        .start_upload()
        .put(digest(&content).as_str(), &content)
        .status
}

#[test]
fn the_smallest_quota_applies() {
    let registry = start();
    let app = auth::user(&registry, "root").repository("shop/app");
    let own = |size: &str| {
        shop(&format!(
            "policy: {{quotas: [{{prefix: shop, size: {size}}}]}}"
        ))
    };
    apply(&registry, &shop("quota: 1000B"), "").expect_exit(0);
    apply_as(&login(&registry, "olga"), &own("1TiB"), "").expect_exit(0);
    assert_eq!(upload(&app, 1, 1001), 403);
    apply_policy(&registry, "quotas: [{prefix: shop, size: 100B}]");
    assert_eq!(upload(&app, 2, 101), 403);
    apply_policy(&registry, "{}");
    assert_eq!([upload(&app, 3, 1001), upload(&app, 4, 500)], [403, 201]);
    apply_policy(&registry, "quotas: [{prefix: shop, size: 5000B}]");
    admin(&registry, "project delete shop").expect_exit(0);
    assert_eq!([upload(&app, 5, 5001), upload(&app, 6, 2000)], [403, 201]);
}

#[test]
fn immutability_adds_up_and_stays_in_the_project() {
    let registry = start();
    apply_policy(
        &registry,
        "immutability: [{repositories: ['**'], tags: [global]}]",
    );
    let rule =
        "policy: {immutability: [{repositories: [shop/**], tags: ['*'], except: [global, free]}]}";
    apply_as(&login(&registry, "mia"), &shop(rule), "").expect_exit(0);
    for (name, tag, status) in [
        ("shop/a", "v1", 403),
        ("shop/a", "global", 403),
        ("shop/a", "free", 201),
        ("bank/a", "v1", 201),
    ] {
        let repository = auth::user(&registry, "root").repository(name);
        repository.push_image(tag, 1);
        repository
            .put_manifest(tag, &repository.push_content(2).manifest)
            .expect(status);
    }
}

const KEEP_ONE: &str = "policy: {retention: [{repositories: [shop/**], keep: {last: 1}}]}";

#[test]
fn retention_cannot_remove_what_a_global_rule_keeps() {
    let registry = start();
    let root = auth::user(&registry, "root");
    let repositories =
        ["shop/ci", "shop/prod", "shopping/ci", "bank/ci"].map(|it| root.repository(it));
    for repository in &repositories {
        for (seed, tag) in (1..).zip(["a", "b", "c"]) {
            repository.push_image(tag, seed);
        }
    }
    apply_policy(
        &registry,
        "retention: [{repositories: ['*/prod', bank/*], keep: {last: 2}}]",
    );
    let mia = login(&registry, "mia");
    apply_as(&mia, &shop(KEEP_ONE), "").expect_exit(0);
    let preview = mia
        .run("retention preview --repository shop/**")
        .expect_exit(0)
        .stdout;
    assert!(
        preview.contains("shop/ci") && preview.contains("shop/prod") && !preview.contains("bank"),
        "{preview}"
    );
    admin(&registry, "retention run").expect_exit(0);
    let tags = repositories.map(|it| it.tags("").json()["tags"].clone());
    assert_eq!(
        tags,
        [
            json!(["c"]),
            json!(["b", "c"]),
            json!(["a", "b", "c"]),
            json!(["b", "c"])
        ]
    );
}

#[test]
fn retention_is_scheduled_without_a_global_policy() {
    let registry = auth::start(
        Setup::default()
            .with("access", ACCESS)
            .with("policy", "retentioninterval: 1s"),
    );
    apply(&registry, &documents(), "").expect_exit(0);
    apply(&registry, &shop(KEEP_ONE), "").expect_exit(0);
    let repository = auth::user(&registry, "dev").repository("shop/ci");
    repository.push_image("a", 1);
    repository.push_image("b", 2);
    until("the older tag is removed", LONG, || {
        (repository.tags("").json()["tags"] == json!(["b"])).then_some(())
    });
}

#[test]
fn a_member_filters_by_any_repository_of_the_project() {
    let registry = start();
    for name in ["shop/ci", "shop/web", "bank/ci"] {
        let repository = auth::user(&registry, "root").repository(name);
        repository.push_image("a", 1);
        repository.push_image("b", 2);
    }
    apply(&registry, &shop(KEEP_ONE), "").expect_exit(0);
    let olga = login(&registry, "olga");
    for command in [
        "audit list --repository",
        "retention preview --repository",
        "usage",
    ] {
        let listed = |filter| {
            olga.run(&format!("{command} {filter}"))
                .expect_exit(0)
                .stdout
        };
        let (part, whole) = (listed("shop/ci"), listed("shop"));
        assert!(
            part.contains("shop/ci") && !part.contains("shop/web"),
            "{part}"
        );
        assert!(
            whole.contains("shop/ci") && whole.contains("shop/web"),
            "{whole}"
        );
        let whole = admin(&registry, &format!("{command} shop"))
            .expect_exit(0)
            .stdout;
        assert!(
            whole.contains("shop/ci") && !whole.contains("bank/ci"),
            "{whole}"
        );
        olga.run(&format!("{command} bank/ci")).expect_exit(5);
    }
    let listed = olga
        .run("audit list --repository shop/w*")
        .expect_exit(0)
        .stdout;
    assert!(
        listed.contains("shop/web") && !listed.contains("shop/ci"),
        "{listed}"
    );
    olga.run("audit list --repository */ci").expect_exit(7);

    admin(&registry, "retention run").expect_exit(0);
    for command in ["trash restore shop", "trash purge shop --yes"] {
        admin(&registry, command).expect_failure(5, &["shop/**"]);
    }
    for listed in [
        olga.run("trash list shop"),
        admin(&registry, "trash list shop"),
    ] {
        assert!(listed.stdout.contains("shop/ci:a"), "{listed:?}");
    }
}

#[test]
fn a_nested_project_is_told_of_the_rules_and_the_quota_around_it() {
    let registry = start();
    let nested = project("shop/sdk", "members: [{user: boris, role: owner}]");
    apply(
        &registry,
        &(shop(&format!("quota: 1000B\n{KEEP_ONE}")) + &nested),
        "",
    )
    .expect_exit(0);
    let shown = page(&auth::user(&registry, "boris"), "/ui/p/shop/sdk?tab=policy");
    assert!(
        shown.contains("The policy of project shop also applies"),
        "{shown}"
    );

    let warnings = || {
        login(&registry, "boris")
            .run("get project shop/sdk")
            .expect_exit(0)
            .stderr
    };
    let app = auth::user(&registry, "root").repository("shop/app");
    let config = crate::policy::signatures::fixture::blob(&app, "text/plain", [b'x'; 900]);
    assert_eq!(warnings(), "", "a pending blob does not count");
    app.put_manifest("v1", &roadstead_tests::fixture::image(&config, &[]))
        .expect(201);
    assert!(warnings().contains("the quota of shop, which includes this project"));
}
