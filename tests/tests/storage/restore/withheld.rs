//! What the review of a restore lists is withheld until it is accepted, and nothing else is.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::Visitor;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Setup, fixture};
use serde_json::json;

use super::scenario::{ACCEPT, accept, back_up, lose_metadata, offline, restore};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, client, robot};
use crate::access::projects::fixture::{
    admin, admin_json, apply, apply_as, apply_policy, login, project, shop, start, user,
};
use crate::operations::upkeep::scenario::{conditions, eventually};
use crate::policy::policies::scenario::file;

fn push(registry: &Registry, repositories: &[&str]) {
    for name in repositories {
        auth::user(registry, "root")
            .repository(name)
            .push_image("v1", 1);
    }
}

fn pull(client: &Client, repository: &str) -> u16 {
    client.repository(repository).get_manifest("v1").status
}

fn pull_as(registry: &Registry, user: &str, repository: &str) -> u16 {
    pull(&auth::user(registry, user), repository)
}

fn may_push(client: &Client, repository: &str) -> bool {
    let upload = client
        .repository(repository)
        .request("POST", "blobs/uploads/");
    upload.send().status == 202
}

#[test]
fn a_project_that_was_made_private_stays_private_in_every_interface() {
    let mut registry = start();
    let public = |name| project(name, "visibility: public");
    let projects = ["vault", "wiki", "docs"].map(public).concat();
    apply(&registry, &projects, "").expect_exit(0);
    push(&registry, &["wiki/app", "docs/app", "docs/draft/app"]);
    let root = auth::user(&registry, "root");
    let layer = fixture::digest(&root.repository("vault/app").push_image("v1", 2).layers[0]);
    back_up(&registry);
    let later = project("vault", "visibility: private")
        + &project("wiki", "visibility: internal")
        + &project("docs/draft", "");
    apply(&registry, &later, "").expect_exit(0);
    lose_metadata(&mut registry);
    let printed = offline(&registry, &["restore", "backup", "--take-over"]).expect_exit(0);
    assert!(printed.stdout.contains(ACCEPT), "{printed:?}");
    registry.run();

    let names = ["vault/app", "wiki/app", "docs/draft/app", "docs/app"];
    let (stranger, gus) = (registry.client(), auth::user(&registry, "gus"));
    assert_eq!(
        names.map(|name| pull(&stranger, name)),
        [401, 401, 401, 200]
    );
    assert_eq!(names.map(|name| pull(&gus, name)), [403, 200, 403, 200]);
    for name in ["vault/app", "missing/app"] {
        let refusal = stranger.repository(name).get_manifest("v1");
        refusal.expect_any_error(401).mentions(ACCEPT);
    }
    assert_eq!(
        gus.get("/v2/_catalog").json()["repositories"],
        json!(["docs/app", "wiki/app"])
    );
    for path in [
        "/api/v1/repositories",
        "/api/v1/search?q=app",
        "/api/v1/projects",
        "/ui/",
    ] {
        let page = gus.get(path).expect(200);
        assert!(
            !String::from_utf8_lossy(&page.body).contains("vault"),
            "{page}"
        );
    }
    let mount = || {
        let target = auth::user(&registry, "dev").repository("shop/copy");
        let path = format!("blobs/uploads/?mount={layer}&from=vault/app");
        target.request("POST", &path).send().status
    };
    assert_eq!(mount(), 202);
    let copy = login(&registry, "mia").run("image copy vault/app:v1 shop/copy:v1");
    assert!(copy.stderr.contains("vault/app"), "{copy:?}");
    assert_eq!(pull_as(&registry, "mia", "shop/copy"), 404);

    // A correction applies before the review is accepted, and stays afterwards.
    apply(&registry, &project("vault", "visibility: internal"), "").expect_exit(0);
    assert_eq!(mount(), 201);
    accept(&registry);
    assert_eq!(
        names.map(|name| pull(&stranger, name)),
        [401, 200, 200, 200]
    );
}

#[test]
fn members_and_robots_have_only_their_latest_rights() {
    let mut registry = start();
    push(&registry, &["shop/web"]);
    let ci = robot(&registry, "create ci --grant shop/**:pull,push");
    back_up(&registry);
    let later = project(
        "shop",
        "members: [{user: gus, role: guest}, {user: olga, role: guest}, {group: shop-devs, role: developer}]",
    ) + "---\nkind: Group\nname: shop-devs\nmembers: []\n"
        + "---\nkind: Robot\nname: ci\ngrants: [{repository: 'shop/**', actions: [pull]}]\n";
    apply(&registry, &later, "").expect_exit(0);
    restore(&mut registry, "backup", 0);

    let users = ["gus", "olga", "mia", "dev"];
    let pulls = || users.map(|name| pull_as(&registry, name, "shop/web"));
    assert_eq!(pulls(), [200, 200, 403, 403]);
    let (ci, olga) = (client(&registry, &ci), auth::user(&registry, "olga"));
    let pushes = || [&ci, &olga].map(|client| may_push(client, "shop/web"));
    assert_eq!((pull(&ci, "shop/web"), pushes()), (200, [false; 2]));
    let owner = login(&registry, "olga");
    let change = apply_as(&owner, &shop("visibility: public"), "");
    assert!(change.stderr.contains(ACCEPT), "{change:?}");
    let answer = admin(&registry, "access test mia pull shop/web");
    assert!(answer.stdout.starts_with("denied"), "{answer:?}");

    login(&registry, "root")
        .run("cluster review-restore --accept")
        .expect_exit(0);
    assert_eq!((pulls(), pushes()), ([200; 4], [true; 2]));
}

#[test]
fn a_purged_image_is_neither_served_nor_copied() {
    let mirror = Registry::start(Setup::default());
    let mut registry = Registry::start(Setup::default());
    let app = registry.repository("app");
    let kept = app.push_image("kept", 1);
    let (secret, shared) = (app.push_blob(b"secret"), fixture::digest(&kept.layers[0]));
    let blobs = [&b"secret"[..], &kept.layers[0]];
    let layers = blobs.map(|bytes| fixture::descriptor("application/octet-stream", bytes));
    let purged = kept.manifest.clone().with("layers", json!(layers));
    app.put_manifest("v1", &purged).expect(201);
    back_up(&registry);
    admin(&registry, "image delete app:v1 --yes").expect_exit(0);
    admin(&registry, "trash purge app:v1 --yes").expect_exit(0);
    let url = format!("http://{}", mirror.address());
    let rules =
        json!([{"name": "mirror", "direction": "push", "url": url, "repositories": ["**"]}]);
    registry.variable("REGISTRY_REPLICATION_RULES", &rules.to_string());
    restore(&mut registry, "backup", 0);

    let app = registry.repository("app");
    app.get_manifest("v1")
        .expect_any_error(403)
        .mentions(ACCEPT);
    app.head_manifest(purged.digest()).expect(403);
    app.get_blob(&secret).expect_any_error(403).mentions(ACCEPT);
    app.get_manifest("kept").expect(200);
    app.get_blob(&shared).expect(200);
    for (blob, status) in [(&secret, 202), (&shared, 201)] {
        let path = format!("blobs/uploads/?mount={blob}&from=app");
        registry
            .repository("other")
            .request("POST", &path)
            .send()
            .expect(status);
    }
    for (tag, status) in [("v1", 403), ("kept", 200)] {
        let path = format!("/api/v1/artifact?repository=app&reference={tag}");
        registry.client().get(&path).expect(status);
    }
    let export = format!("export {}", registry.directory().join("export").display());
    for command in ["image copy app:v1 other:v1", "image show app:v1", &export] {
        let refused = admin(&registry, command);
        assert!(refused.stderr.contains(ACCEPT), "{refused:?}");
    }
    admin(&registry, "verify").expect_exit(0);
    admin(&registry, "replication resume --yes");
    let copy = mirror.repository("app");
    until("the other image is copied", LONG, || {
        (copy.get_manifest("kept").status == 200).then_some(())
    });
    let run = admin(&registry, "replication run");
    assert!(format!("{run:?}").contains(ACCEPT), "{run:?}");
    copy.get_manifest("v1").expect(404);
    copy.get_blob(&secret).expect(404);

    admin(&registry, "image delete app:v1 --yes").expect_exit(0);
    app.get_blob(&secret).expect(403);
    admin(&registry, "trash restore app:v1").expect_exit(0);
    app.get_manifest("v1").expect(403);
    accept(&registry);
    app.get_blob(&secret).expect(200);
    admin(&registry, "replication run").expect_exit(0);
    copy.get_manifest("v1").expect(200);
}

#[test]
fn repositories_that_lose_a_rule_are_withheld() {
    let mut registry = Registry::start(Setup::default());
    let names = ["prod/app", "audited/app", "release/app"];
    for name in names {
        registry.repository(name).push_image("v1", 1);
    }
    back_up(&registry);
    apply_policy(
        &registry,
        "minimumage:\n\
         - {repositories: ['prod/**'], age: 3d}\n\
         - {repositories: ['audited/**'], age: 3d, mode: audit}\n\
         immutability: [{repositories: ['release/**'], tags: ['v*']}]",
    );
    restore(&mut registry, "backup", 0);

    let pulls = || names.map(|name| pull(&registry.client(), name));
    assert_eq!(pulls(), [403, 200, 200]);
    registry.repository("prod/app").push_image("v2", 2);
    let release = registry.repository("release/app");
    let newer = release.push_image("v2", 2).manifest;
    release
        .put_manifest("v1", &newer)
        .expect_any_error(403)
        .mentions(ACCEPT);
    release.delete_manifest("v1").expect(403);
    for command in [
        "image delete release/app:v1 --yes",
        "repository delete release/app --yes",
    ] {
        let refused = admin(&registry, command);
        assert!(refused.stderr.contains(ACCEPT), "{refused:?}");
    }
    accept(&registry);
    assert_eq!(pulls(), [200; 3]);
    release.put_manifest("v1", &newer).expect(201);
}

#[test]
fn a_webhook_and_a_source_that_were_deleted_wait() {
    let (mut registry, receiver) = (start(), Receiver::start(200));
    let webhook = format!("kind: Webhook\nname: old\nurl: '{}'", receiver.url());
    push(&registry, &["app"]);
    apply(&registry, &webhook, "").expect_exit(0);
    admin(
        &registry,
        "in-use bind prod --identity gus --repository app",
    )
    .expect_exit(0);
    back_up(&registry);
    admin(&registry, "webhook delete old").expect_exit(0);
    admin(&registry, "in-use delete prod").expect_exit(0);
    restore(&mut registry, "backup", 0);
    admin(&registry, "verify").expect_exit(0);

    let sent = receiver.deliveries().len();
    push(&registry, &["shop/web"]);
    eventually("the webhook is reported", || {
        json!(conditions(&registry, "resource_inactive"))
            .to_string()
            .contains(ACCEPT)
    });
    assert_eq!(receiver.deliveries().len(), sent);
    let report = format!("in-use report --source prod {}", file(&registry, "app:v1"));
    assert!(admin(&registry, &report).stderr.contains(ACCEPT));
    accept(&registry);
    receiver.wait_for(sent + 1);
    admin(&registry, &report).expect_exit(0);
}

#[test]
fn only_an_administrator_signs_in_with_a_rewound_password() {
    let access = "rules: [{repositories: ['**'], actions: [admin], users: [ada]}]";
    let mut registry = auth::start(Setup::default().with("access", access));
    let users = |password| user("ada", password) + &user("gus", password);
    apply(&registry, &users(PASSWORD), "").expect_exit(0);
    back_up(&registry);
    apply(&registry, &users("an intruder's password"), "").expect_exit(0);
    restore(&mut registry, "backup --rewind-all", 0);

    let gus = auth::user(&registry, "gus");
    gus.get("/v2/").expect_any_error(401).mentions(ACCEPT);
    Visitor::of(&registry).sign_in("gus", PASSWORD).expect(401);
    login(&registry, "ada")
        .run("cluster review-restore --accept")
        .expect_exit(0);
    gus.get("/v2/").expect(200);
}

#[test]
fn an_incomplete_review_admits_only_administrators() {
    let mut registry = start();
    push(&registry, &["shop/web", "bank/app"]);
    back_up(&registry);
    apply(
        &registry,
        &project("shop", "members: [{user: olga, role: owner}]"),
        "",
    )
    .expect_exit(0);
    lose_metadata(&mut registry);
    let mut command = roadstead_tests::process::command();
    command.args(["cluster", "restore", "backup", "--take-over", "--config"]);
    command
        .arg(registry.config())
        .current_dir(registry.directory());
    assert!(
        command
            .env("ROADSTEAD_REVIEW_ITEMS", "1")
            .output()
            .unwrap()
            .status
            .success()
    );
    registry.run();

    let review = admin_json(&registry, "cluster review-restore");
    assert_eq!(
        review["items"][1],
        "and 3 more, which the restore has printed"
    );
    let pulls = || {
        [
            ("sid", "shop/sdk/app"),
            ("mia", "shop/web"),
            ("boris", "bank/app"),
        ]
        .map(|(user, name)| pull_as(&registry, user, name))
    };
    assert_eq!(pulls(), [403; 3]);
    assert_eq!(
        auth::user(&registry, "mia").get("/v2/_catalog").json()["repositories"],
        json!([])
    );
    let root = login(&registry, "root");
    apply_as(
        &root,
        &project("shop", "members: [{user: olga, role: owner}]"),
        "",
    )
    .expect_exit(0);
    root.run("cluster review-restore --accept").expect_exit(0);
    assert_eq!(pulls(), [403, 403, 200]);
}

#[test]
fn a_review_that_was_accepted_does_not_return_with_a_backup() {
    let mut registry = start();
    push(&registry, &["shop/web"]);
    back_up(&registry);
    apply(
        &registry,
        &project("shop", "members: [{user: olga, role: owner}]"),
        "",
    )
    .expect_exit(0);
    restore(&mut registry, "backup", 0);
    std::fs::remove_file(registry.directory().join("backup")).unwrap();
    back_up(&registry);
    registry.restart();
    assert_eq!(pull_as(&registry, "mia", "shop/web"), 403);
    accept(&registry);
    assert_eq!(restore(&mut registry, "backup", 0)["awaits_review"], false);
    assert_eq!(pull_as(&registry, "mia", "shop/web"), 200);
}
