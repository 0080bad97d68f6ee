//! A restore brings back content, but no trust that has been withdrawn.

use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::scenario::{back_up, now, restore};
use crate::auth::fixture::{self as auth, PASSWORD, basic, client, robot, signed_in};
use crate::policies::scenario::file;
use crate::projects::fixture::{
    ACCESS, admin, admin_json, apply, apply_policy, project, shop, start, user,
};
use crate::upkeep::scenario::{conditions, eventually, wait_until_cleared};

fn statuses<const N: usize>(registry: &Registry, headers: &[String; N]) -> [u16; N] {
    headers
        .each_ref()
        .map(|it| client(registry, it).get("/v2/").status)
}

#[track_caller]
fn assert_lists(list: &Value, items: &[&str]) {
    for item in items {
        assert!(list.to_string().contains(item), "{item}: {list}");
    }
}

#[test]
fn withdrawn_trust_stays_withdrawn_unless_everything_is_rewound() {
    let mut registry = start();
    let image = auth::user(&registry, "root")
        .repository("shop/web")
        .push_image("v1", 1);
    let token = basic("token", &signed_in(&registry, "mia").create_token("3600"));
    let [rotated, revoked] =
        ["shop+ci", "old"].map(|it| robot(&registry, &format!("create {it} --grant shop/**:pull")));
    let old = [
        token,
        rotated,
        revoked,
        basic("gus", PASSWORD),
        basic("dev", PASSWORD),
        basic("sid", PASSWORD),
    ];
    let kept = basic("token", &signed_in(&registry, "olga").create_token("3600"));
    back_up(&registry);

    for command in ["user revoke mia", "robot revoke old", "delete user dev"] {
        admin(&registry, command).expect_exit(0);
    }
    apply(
        &registry,
        &(user("gus", "another password") + "---\nkind: User\nname: sid\ndisabled: true"),
        "",
    )
    .expect_exit(0);
    let current = [
        kept,
        robot(&registry, "rotate shop+ci"),
        basic("gus", "another password"),
    ];
    apply_policy(
        &registry,
        &format!(
            "blocklist: [{{digest: '{}', reason: bad}}]",
            image.manifest.digest()
        ),
    );

    for _ in 0..2 {
        let report = restore(&mut registry, "backup", 0);
        assert_lists(
            &report["carried"],
            &[
                "of mia",
                "robot shop+ci",
                "robot old",
                "user gus",
                "user dev",
                "user sid",
                "block of",
            ],
        );
        assert_eq!(
            (statuses(&registry, &old), statuses(&registry, &current)),
            ([401; 6], [200; 3])
        );
        auth::user(&registry, "root")
            .get("/v2/shop/web/manifests/v1")
            .expect(403);
        assert_eq!(admin_json(&registry, "get user dev")["disabled"], true);
    }
    let report = restore(&mut registry, "backup --rewind-all", 0);
    assert_lists(
        &report["widened"],
        &["undone: the revocation of robot old", "no longer blocks"],
    );
    assert_eq!(statuses(&registry, &old), [200; 6]);
}

#[test]
fn wider_access_is_named_and_reported_until_it_is_reviewed() {
    let mut registry = start();
    apply(&registry, &shop("visibility: public"), "").expect_exit(0);
    back_up(&registry);
    apply(
        &registry,
        &(project("shop", "members: [{user: olga, role: owner}]") + &project("new", "")),
        "",
    )
    .expect_exit(0);
    let report = restore(&mut registry, "backup", 0);
    assert_lists(
        &report["reverted"],
        &["Project new is removed", "Project shop: "],
    );
    let widened = [
        "Project shop: visibility public",
        "Project shop: member mia as maintainer",
    ];
    assert_lists(&report["widened"], &widened);

    restore(&mut registry, "backup", 0);
    admin(&registry, "verify").expect_exit(0);
    eventually("the condition", || {
        !conditions(&registry, "restore_unreviewed").is_empty()
    });
    assert_lists(
        &admin_json(&registry, "cluster review-restore --accept")["items"],
        &widened,
    );
    wait_until_cleared(&registry, "restore_unreviewed");
}

#[test]
fn returning_to_the_newer_state_revokes_only_what_was_revoked() {
    let mut registry = start();
    back_up(&registry);
    apply(&registry, &user("new", PASSWORD), "").expect_exit(0);
    let [kept, revoked] =
        ["a", "b"].map(|it| robot(&registry, &format!("create {it} --grant a:pull")));
    let point = now();
    admin(&registry, "robot revoke b").expect_exit(0);
    restore(&mut registry, "backup", 0);
    apply(&registry, &user("gus", "another password"), "").expect_exit(0);
    restore(&mut registry, &format!("--from-store --at {point}"), 0);
    let headers = [
        basic("new", PASSWORD),
        kept,
        revoked,
        basic("gus", PASSWORD),
    ];
    assert_eq!(statuses(&registry, &headers), [200, 200, 401, 401]);
}

#[test]
fn a_revocation_between_two_restores_stays() {
    let mut registry = start();
    back_up(&registry);
    let robots = ["a", "b"].map(|it| robot(&registry, &format!("create {it} --grant a:pull")));
    let newer = format!("--from-store --at {}", now());
    restore(&mut registry, &newer, 0);
    admin(&registry, "robot revoke b").expect_exit(0);
    restore(&mut registry, "backup", 0);
    restore(&mut registry, &newer, 0);
    assert_eq!(statuses(&registry, &robots), [200, 401]);
}

#[test]
fn a_source_stays_with_its_last_report_and_its_robot() {
    let mut registry = start();
    auth::user(&registry, "root")
        .repository("app")
        .push_image("v1", 1);
    apply_policy(
        &registry,
        "retention: [{repositories: ['**'], keep: {nothing: true}}]",
    );
    back_up(&registry);
    let reporter = robot(&registry, "create prod --grant app:pull");
    admin(
        &registry,
        "in-use bind prod --identity robot+prod --repository app",
    )
    .expect_exit(0);
    admin(
        &registry,
        &format!("in-use report --source prod {}", file(&registry, "app:v1")),
    )
    .expect_exit(0);
    restore(&mut registry, "backup", 0);
    admin(&registry, "verify").expect_exit(0);
    assert_eq!(admin_json(&registry, "retention run")["tags"], 0);
    client(&registry, &reporter)
        .request("PUT", "/api/v1/in-use/prod")
        .body("app:v1")
        .send()
        .expect(200);
}

#[test]
fn carrying_forward_keeps_the_feature_level() {
    let mut registry = auth::start(
        Setup::default()
            .with("access", ACCESS)
            .variable("ROADSTEAD_FEATURE_LEVEL", "2"),
    );
    let old = robot(&registry, "create ci --grant a:pull");
    back_up(&registry);
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "4");
    registry.restart();
    admin(&registry, "cluster raise-feature-level 4").expect_exit(0);
    let new = robot(&registry, "rotate ci");
    admin(&registry, "in-use bind prod --repository a").expect_exit(0);
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "2");
    assert_eq!(
        restore(&mut registry, "backup", 0)["reverted"],
        json!(["in-use source prod is removed"])
    );
    assert_eq!(statuses(&registry, &[old, new]), [401, 200]);
}

#[test]
fn without_an_archive_the_restore_says_what_it_could_not_check() {
    let mut registry = Registry::start(Setup::default().with("archive", "enabled: false"));
    back_up(&registry);
    let report = restore(&mut registry, "backup", 0);
    assert_lists(
        &report["warnings"],
        &["no metadata archive", "verdicts could not be checked"],
    );
    assert_eq!(report["awaits_review"], true);
}

#[test]
fn undoing_a_rewind_keeps_the_newer_secrets() {
    let mut registry = start();
    let old = [
        robot(&registry, "create ci --grant a:pull"),
        basic("gus", PASSWORD),
    ];
    back_up(&registry);
    apply(&registry, &user("gus", "another password"), "").expect_exit(0);
    let new = [
        robot(&registry, "rotate ci"),
        basic("gus", "another password"),
    ];
    let newer = format!("--from-store --at {}", now());
    restore(&mut registry, "backup --rewind-all", 0);
    assert_eq!(statuses(&registry, &old), [200; 2]);
    restore(&mut registry, &newer, 0);
    assert_eq!(statuses(&registry, &old), [401; 2]);
    assert_eq!(statuses(&registry, &new), [200; 2]);
}

#[test]
fn a_later_project_keeps_only_its_block_list() {
    let mut registry = start();
    let image = auth::user(&registry, "root")
        .repository("new/web")
        .push_image("v1", 1);
    back_up(&registry);
    let digest = image.manifest.digest();
    let settings = format!("visibility: public\npolicy: {{blocklist: [{{digest: '{digest}'}}]}}");
    apply(&registry, &project("new", &settings), "").expect_exit(0);
    assert_eq!(restore(&mut registry, "backup", 0)["widened"], json!([]));
    apply_policy(&registry, "{}");
    let pull = || auth::user(&registry, "root").get("/v2/new/web/manifests/v1");
    pull().expect(403);
    assert_ne!(
        admin_json(&registry, "get project new")["visibility"],
        "public"
    );
    apply(&registry, &project("new", ""), "").expect_exit(0);
    pull().expect(200);
}

#[test]
fn a_running_image_or_a_reporter_that_is_lost_is_named() {
    let mut registry = start();
    back_up(&registry);
    auth::user(&registry, "root")
        .repository("app")
        .push_image("v1", 1);
    apply(&registry, &user("rep", PASSWORD), "").expect_exit(0);
    admin(
        &registry,
        "in-use bind prod --identity rep --repository app",
    )
    .expect_exit(0);
    admin(
        &registry,
        &format!("in-use report --source prod {}", file(&registry, "app:v1")),
    )
    .expect_exit(0);
    let report = restore(&mut registry, "backup", 0);
    assert_lists(
        &report["warnings"],
        &["is in use by prod", "create rep again"],
    );
    assert_eq!(report["awaits_review"], true);
}
