//! What each role may manage, and who may create projects.

use roadstead_tests::cli::CliOutput;
use roadstead_tests::visitor::text;

use super::fixture::{
    admin, admin_json, apply, apply_as, login, project, robot_header, shop, start, user,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;
use crate::operations::administration::remote::Operator;

type Attempt = fn(&Operator) -> CliOutput;

/// Each operation in `shop`, and who may perform it.
#[rustfmt::skip]
const OPERATIONS: &[(&str, Attempt)] = &[
    ("gus dev mia olga root", |it| it.run("get project shop")),
    ("gus dev mia olga root", |it| it.run("usage shop")),
    ("mia olga root", |it| it.run("retention preview --repository shop/**")),
    ("mia olga root", |it| apply_as(it, &shop("policy: {immutability: [{repositories: [shop], tags: [v]}]}"), "--dry-run")),
    ("mia olga root", |it| it.run("image delete shop/app:v1 --dry-run")),
    ("mia olga root sid", |it| it.run("image delete shop/sdk/go:v1 --dry-run")),
    ("olga root", |it| apply_as(it, &shop("visibility: public"), "--dry-run")),
    ("olga root", |it| apply_as(it, &shop("  - {user: mia, role: owner}"), "--dry-run")),
    ("olga root", |it| it.run("robot rotate shop+ci")),
    ("olga root", |it| it.run("get robots --project shop")),
    ("olga root", |it| it.run("robot delete shop+ci --dry-run")),
    ("olga root", |it| it.run("audit list --repository shop/**")),
    ("root", |it| apply_as(it, &shop("quota: 9TiB"), "--dry-run")),
    ("root", |it| it.run("project delete shop --dry-run")),
    ("root", |it| apply_as(it, &user("gus", "a new password"), "--dry-run")),
    ("root", |it| apply_as(it, "kind: Group\nname: shop-devs", "--dry-run")),
    ("root", |it| it.run("get users")),
    ("root", |it| it.run("robot create global --grant shop/**:pull")),
    ("root", |it| it.run("audit list")),
    ("root", |it| it.run("usage")),
    ("gus dev mia olga sid boris root", |it| it.run("repository list")),
];

#[test]
fn every_operation_needs_its_role_in_the_same_project() {
    let registry = start();
    for name in ["shop/app", "shop/sdk/go"] {
        auth::user(&registry, "dev")
            .repository(name)
            .push_image("v1", 1);
    }
    admin(&registry, "robot create shop+ci --grant shop/**:pull").expect_exit(0);
    for name in ["gus", "dev", "mia", "olga", "sid", "boris", "root"] {
        let operator = login(&registry, name);
        for (index, (allowed, attempt)) in OPERATIONS.iter().enumerate() {
            let output = attempt(&operator);
            let expected: &[_] = if allowed.split(' ').any(|it| it == name) {
                &[0]
            } else {
                &[5, 7]
            };
            assert!(
                expected.contains(&output.code.unwrap()),
                "{name}, operation {index}: {output:?}"
            );
        }
    }
    let arguments = format!("http://{} -u outsider", registry.admin_address());
    Operator::new()
        .login_with(&arguments, PASSWORD)
        .expect_failure(7, &["viewer role"]);
}

#[test]
fn a_creator_owns_the_project_and_gets_the_default_quota() {
    let registry = start();
    let olga = login(&registry, "olga");
    let robot = "---\nkind: Robot\nname: lab+ci\ngrants: [{repository: lab/**, actions: [push]}]";
    let text = project("lab", "members: [{user: gus, role: guest}]") + robot;
    apply_as(&olga, &text, "").expect_exit(0);
    let again = apply_as(&olga, &text, "--prune").expect_exit(0).stdout;
    assert!(
        again.contains("0 updated, 0 deleted, 2 unchanged"),
        "{again}"
    );
    let lab = olga.json("get project lab");
    assert_eq!(
        (&lab["quota"], &lab["members"][1]["user"]),
        (&"1MiB".into(), &"olga".into())
    );
    let ci = auth::client(&registry, &robot_header(&olga.json("robot rotate lab+ci")));
    ci.repository("lab/app").push_image("v1", 1);

    apply_as(&olga, &project("big", "quota: 1TiB"), "").expect_failure(7, &["setting the quota"]);
    apply_as(
        &olga,
        &project("gift", "members: [{user: gus, role: owner}]"),
        "",
    )
    .expect_failure(3, &["include you"]);
    apply_as(&login(&registry, "mia"), &project("mine", ""), "")
        .expect_failure(7, &["access.projects.creators"]);
    apply_as(&olga, &project("second", ""), "").expect_exit(0);
    apply_as(&olga, &project("third", ""), "").expect_failure(7, &["at most 2"]);
    olga.run("project delete second").expect_exit(0);
    olga.run("project delete lab")
        .expect_failure(7, &["still has repositories"]);
}

#[test]
fn only_an_administrator_claims_a_prefix_that_is_in_use() {
    let registry = start();
    let root = auth::user(&registry, "root");
    for name in ["used/app", "exact", "trashed/app", "free-not/app"] {
        root.repository(name).push_image("v1", 1);
    }
    admin(&registry, "repository delete trashed/app --yes").expect_exit(0);
    admin(&registry, "robot create ci --grant granted/*:push").expect_exit(0);
    apply(&registry, &project("org/team", ""), "").expect_exit(0);
    let olga = login(&registry, "olga");
    for name in [
        "used", "exact", "trashed", "granted", "legacy", "legacy/x", "bank", "bank/x", "shop/x",
        "org",
    ] {
        apply_as(&olga, &project(name, ""), "").expect_failure(7, &["already in use"]);
    }
    apply_as(&olga, &project("free", ""), "").expect_exit(0);
    apply(
        &registry,
        &project("used", "members: [{user: olga, role: owner}]"),
        "",
    )
    .expect_exit(0);
    auth::user(&registry, "olga")
        .repository("used/app")
        .get_manifest("v1")
        .expect(200);
}

#[test]
fn a_maintainer_deletes_and_restores() {
    let registry = start();
    let app = auth::user(&registry, "dev").repository("shop/app");
    app.push_image("v1", 1);
    let (mia, dev) = (login(&registry, "mia"), login(&registry, "dev"));
    mia.run("image delete shop/app:v1 --yes").expect_exit(0);
    app.get_manifest("v1").expect(404);
    assert!(
        mia.run("trash list")
            .expect_exit(0)
            .stdout
            .contains("shop/app")
    );
    dev.run("trash restore shop/app:v1")
        .expect_failure(7, &["maintainer"]);
    mia.run("trash restore shop/app:v1").expect_exit(0);
    app.get_manifest("v1").expect(200);
    dev.run("repository delete shop/app --yes")
        .expect_failure(7, &["maintainer"]);
    mia.run("repository delete shop/app --yes --purge")
        .expect_failure(7, &["nothing was deleted"]);
    app.get_manifest("v1").expect(200);
    mia.run("repository delete shop/app --yes").expect_exit(0);
    mia.run("trash purge shop/app --yes").expect_exit(7);
    let mut browser = auth::signed_in(&registry, "olga");
    assert!(!text(&browser.get("/ui/trash").expect(200)).contains("trash/purge"));
    browser
        .submit("/ui/trash/purge/shop/app", &[("confirm", "shop/app")])
        .expect(403);
    mia.run("trash restore shop/app").expect_exit(0);
    app.get_manifest("v1").expect(200);
}

#[test]
fn a_token_manages_members_but_creates_no_credentials() {
    let registry = start();
    let with_token = |name| {
        let (operator, token) = (
            Operator::new(),
            auth::signed_in(&registry, name).create_token("3600"),
        );
        operator
            .login_with(&format!("http://{}", registry.admin_address()), &token)
            .expect_exit(0);
        operator
    };
    let olga = with_token("olga");
    apply_as(&olga, &shop("visibility: internal"), "").expect_exit(0);
    olga.run("robot create shop+ci --grant shop/**:pull")
        .expect_failure(7, &["a token cannot"]);
    apply_as(&with_token("root"), &user("eve", PASSWORD), "")
        .expect_failure(7, &["a token cannot"]);
}

#[test]
fn access_test_explains_rules_and_projects() {
    let registry = start();
    apply(&registry, &project("open", "visibility: public"), "").expect_exit(0);
    let test = format!("access test --config {}", registry.config().display());
    for (question, code, reason) in [
        (
            "dev push shop/app",
            0,
            "project shop gives the developer role to group shop-devs",
        ),
        ("dev delete shop/app", 8, "but delete requires maintainer"),
        ("sid pull shop/app", 8, "but only in shop/sdk/**"),
        ("boris pull shop/app", 8, "project shop is private"),
        ("anonymous pull open/app", 0, "project open is public"),
        ("root push shop/app", 0, "access.rules[0] grants admin"),
    ] {
        let output = admin(&registry, &format!("{test} {question}")).expect_exit(code);
        assert!(output.stdout.contains(reason), "{question}: {output:?}");
    }
    assert_eq!(
        admin_json(&registry, &format!("{test} mia admin shop"))["is_allowed"],
        true
    );
}
