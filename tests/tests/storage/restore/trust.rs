//! A restore brings back content, but no trust that has been withdrawn.

use std::fs;
use std::process::Command;

use roadstead_tests::{Registry, Setup, process, release};
use serde_json::{Value, json};

use super::scenario::{accept, back_up, lose_metadata, now, offline, restore};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic, client, robot, signed_in};
use crate::access::projects::fixture::{
    ACCESS, admin, admin_json, apply, apply_policy, project, shop, start, user,
};
use crate::operations::upkeep::scenario::{conditions, eventually, wait_until_cleared};
use crate::policy::policies::scenario::file;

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

    for command in ["user revoke mia", "robot delete old", "user delete dev"] {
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
    assert_eq!(statuses(&registry, &old), [401; 6]);
    let pull = || auth::user(&registry, "root").get("/v2/shop/web/manifests/v1");
    pull().expect(403);
    accept(&registry);
    pull().expect(200);
    assert_eq!(statuses(&registry, &old), [200; 6]);
    assert_lists(
        &admin_json(&registry, "audit list"),
        &["system:restore", "rewind_all=true"],
    );

    let report = restore(&mut registry, "backup", 0);
    assert_lists(&report["widened"], &["if an intruder set them"]);
    assert_eq!(statuses(&registry, &current), [200, 401, 401]);
    accept(&registry);
    assert_eq!(
        (statuses(&registry, &old), statuses(&registry, &current)),
        ([401; 6], [200; 3])
    );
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
    apply(&registry, &user("lee", PASSWORD), "").expect_exit(0);
    let [kept, revoked] =
        ["a", "b"].map(|it| robot(&registry, &format!("create {it} --grant a:pull")));
    let create_robots = |registry: &Registry| {
        ["c", "shop+c"].map(|name| robot(registry, &format!("create {name} --grant shop:pull")))
    };
    let robots = create_robots(&registry);
    for password in ["another password", PASSWORD] {
        apply(&registry, &user("jon", password), "").expect_exit(0);
    }
    let point = now();
    admin(&registry, "robot delete b").expect_exit(0);
    restore(&mut registry, "backup", 0);
    apply(&registry, &user("gus", "another password"), "").expect_exit(0);
    apply(&registry, &user("lee", PASSWORD), "").expect_exit(0);
    admin(&registry, "user delete lee").expect_exit(0);
    apply(&registry, "{kind: User, name: jon, disabled: true}", "").expect_exit(0);
    admin(&registry, "robot delete a").expect_exit(5);
    create_robots(&registry);
    for command in ["robot delete c", "robot delete shop+c"] {
        admin(&registry, command).expect_exit(0);
    }
    restore(&mut registry, &format!("--from-store --at {point}"), 0);
    accept(&registry);
    auth::user(&registry, "lee").get("/v2/").expect(401);
    auth::user(&registry, "jon").get("/v2/").expect(401);
    assert_eq!(statuses(&registry, &robots), [401, 401]);
    let headers = [
        basic("new", PASSWORD),
        kept,
        revoked,
        basic("gus", PASSWORD),
    ];
    assert_eq!(statuses(&registry, &headers), [200, 200, 401, 401]);
}

#[test]
fn returning_to_the_newer_state_brings_back_no_session_or_token() {
    let mut registry = start();
    let kept = basic("token", &signed_in(&registry, "olga").create_token("3600"));
    back_up(&registry);
    let mut browser = signed_in(&registry, "mia");
    let tokens = [kept, basic("token", &browser.create_token("3600"))];
    let newer = format!("--from-store --at {}", now());
    restore(&mut registry, "backup", 0);
    // The older state has no credential of hers, so this leaves no trace.
    admin(&registry, "user revoke --prefix m").expect_exit(0);

    let report = restore(&mut registry, &newer, 0);
    assert_eq!(statuses(&registry, &tokens), [200, 401]);
    assert!(!browser.is_signed_in());
    assert_lists(
        &report["carried"],
        &["absence of personal token", "absence of session"],
    );

    let report = restore(&mut registry, &format!("{newer} --rewind-all"), 0);
    assert_eq!(statuses(&registry, &tokens), [200, 401]);
    assert!(!browser.is_signed_in());
    accept(&registry);
    assert_eq!(statuses(&registry, &tokens), [200, 200]);
    assert_lists(
        &report["widened"],
        &["of mia comes back", "sessions of mia"],
    );
}

#[test]
fn a_revocation_between_two_restores_stays() {
    let mut registry = start();
    back_up(&registry);
    let robots = ["a", "b"].map(|it| robot(&registry, &format!("create {it} --grant a:pull")));
    let newer = format!("--from-store --at {}", now());
    restore(&mut registry, &newer, 0);
    admin(&registry, "robot delete b").expect_exit(0);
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
    accept(&registry);
    assert_eq!(statuses(&registry, &old), [200; 2]);
    restore(&mut registry, &newer, 0);
    accept(&registry);
    assert_eq!(statuses(&registry, &old), [401; 2]);
    assert_eq!(statuses(&registry, &new), [200; 2]);
}

#[test]
fn a_file_does_not_undo_the_protection_of_a_later_user() {
    let mut registry = start();
    back_up(&registry);
    let first = user("nina", PASSWORD);
    for document in [&first, &user("nina", "another password")] {
        apply(&registry, document, "").expect_exit(0);
    }
    let newer = format!("--from-store --at {}", now());
    let headers = [PASSWORD, "another password"].map(|password| basic("nina", password));
    restore(&mut registry, "backup", 0);
    apply(&registry, &first, "").expect_exit(0);
    assert_eq!(statuses(&registry, &headers), [401, 401]);
    let report = restore(&mut registry, &newer, 0);
    assert_lists(&report["widened"], &["User nina: can log in"]);
    assert_eq!(statuses(&registry, &headers), [401, 401]);
    accept(&registry);
    assert_eq!(statuses(&registry, &headers), [401, 200]);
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

#[test]
fn a_purged_image_that_comes_back_is_named() {
    let mut registry = start();
    let [live, trashed, _, _] = [
        ("shop/web", "live"),
        ("shop/web", "trashed"),
        ("shop/web", "kept"),
        ("shop/api", "deleted"),
    ]
    .map(|(name, tag)| {
        let repository = auth::user(&registry, "root").repository(name);
        repository
            .push_image(tag, u64::from(tag.as_bytes()[0]))
            .manifest
            .digest()
            .to_string()
    });
    admin(&registry, "image delete shop/web:trashed --yes").expect_exit(0);
    back_up(&registry);
    for command in [
        "image delete shop/api:deleted",
        "image delete shop/web:live",
        "trash purge shop/web:live",
        "trash purge shop/web:trashed",
    ] {
        admin(&registry, &format!("{command} --yes")).expect_exit(0);
    }
    let report = restore(&mut registry, "backup", 0);
    let expected = [
        format!("shop/web@{live} may have been purged, and comes back as shop/web:live"),
        format!("shop/web@{trashed} may have been purged, and comes back in the trash"),
    ];
    assert_lists(&report["widened"], &expected.each_ref().map(String::as_str));
    assert_eq!(report["widened"].as_array().unwrap().len(), 2, "{report}");
    assert_eq!(report["awaits_review"], true);
}

#[test]
fn an_archive_that_ended_long_ago_may_be_a_copy() {
    let mut registry = start();
    back_up(&registry);
    lose_metadata(&mut registry);
    for (silence_ms, is_doubted) in [("3600000", false), ("0", true)] {
        let mut command = process::command();
        command.args([
            "cluster",
            "restore",
            "backup",
            "--dry-run",
            "--output=json",
            "--config",
        ]);
        command
            .arg(registry.config())
            .current_dir(registry.directory());
        let output = command
            .env("ROADSTEAD_ARCHIVE_SILENCE_MS", silence_ms)
            .output()
            .unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(
            report["warnings"]
                .to_string()
                .contains("this store is a copy"),
            is_doubted,
            "{report}"
        );
        assert_eq!(report["awaits_review"], is_doubted);
    }
}

#[test]
fn a_robot_that_returns_without_its_secret_is_rotated_and_not_renewed() {
    let mut registry = start();
    let ci = [robot(&registry, "create bank+ci --grant bank/**:pull")];
    assert_eq!(statuses(&registry, &ci), [200]);
    eventually("the use is recorded", || {
        !admin_json(&registry, "robot list")["robots"][0]["last_used_unix_ms"].is_null()
    });
    back_up(&registry);
    admin(&registry, "project delete bank --yes").expect_exit(0);
    restore(&mut registry, "backup", 0);

    let advice = "robot rotate bank+ci --expires 90d";
    assert!(admin(&registry, "get project bank").stderr.contains(advice));
    admin(&registry, "robot renew bank+ci").expect_failure(7, &["no secret"]);
    let rotated = robot(&registry, advice.trim_start_matches("robot "));
    assert_eq!(statuses(&registry, &[ci[0].clone(), rotated]), [401, 200]);
}

#[test]
fn a_member_that_goes_back_to_an_earlier_robot_is_named() {
    let mut registry = start();
    let admit = |registry: &Registry| {
        robot(registry, "create shop+ci --grant shop/**:pull");
        for members in ["", ", {user: robot+shop+ci, role: guest}"] {
            let members = format!("members: [{{user: boris, role: owner}}{members}]");
            apply(registry, &project("bank", &members), "").expect_exit(0);
        }
    };
    admit(&registry);
    back_up(&registry);
    admin(&registry, "robot delete shop+ci").expect_exit(0);
    admit(&registry);
    let report = restore(&mut registry, "backup", 0);
    assert_lists(
        &report["reverted"],
        &["Project bank: member robot+shop+ci is an earlier robot"],
    );
}

#[test]
fn a_lost_store_is_restored_with_the_metadata_of_a_surviving_node() {
    let mut registry = start();
    let revoked = [robot(&registry, "create old --grant shop/**:pull")];
    let image = auth::user(&registry, "root")
        .repository("shop/web")
        .push_image("v1", 1);
    let (store, copy) = (
        registry.data().join("roadstead/v1"),
        registry.directory().join("copy"),
    );
    assert!(registry.stop().success());
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&store, &copy])
            .status()
            .unwrap()
            .success()
    );
    registry.run();
    admin(&registry, "robot delete old").expect_exit(0);
    assert!(registry.stop().success());
    fs::remove_dir_all(&store).unwrap();
    fs::rename(&copy, &store).unwrap();

    offline(&registry, &["backup", "backup"]).expect_exit(0);
    fs::remove_dir_all(registry.metadata()).unwrap();
    offline(&registry, &["restore", "backup", "--take-over"]).expect_exit(0);
    registry.run();
    assert_eq!(statuses(&registry, &revoked), [401]);
    admin(&registry, "verify --hash").expect_exit(0);
    let pulled = auth::user(&registry, "root")
        .get("/v2/shop/web/manifests/v1")
        .expect(200);
    assert_eq!(
        pulled.header("docker-content-digest"),
        image.manifest.digest().as_str()
    );
}

#[test]
fn carrying_forward_keeps_the_feature_level() {
    let setup = Setup::default().with("access", ACCESS);
    let mut registry = auth::start(setup.variable("ROADSTEAD_FEATURE_LEVEL", "7"));
    let old = robot(&registry, "create ci --grant a:pull");
    back_up(&registry);
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "8");
    registry.restart();
    admin(&registry, "cluster raise-feature-level 8").expect_exit(0);
    let new = robot(&registry, "rotate ci");
    registry.variable("ROADSTEAD_FEATURE_LEVEL", "7");
    restore(&mut registry, "backup", 0);
    assert_eq!(statuses(&registry, &[old, new]), [401, 200]);
}

/// Level 2 has no block list, no disabled robots and no review.
#[test]
fn a_backup_of_an_old_release_gets_the_state_that_its_level_lacks() {
    let mut registry = release::RELEASES[1].unpack();
    let rules = "[{repositories: ['**'], actions: [pull], anonymous: true}]";
    fs::write(registry.directory().join("htpasswd"), "").unwrap();
    registry.variable("REGISTRY_ACCESS_RULES", rules);
    registry.variable("REGISTRY_AUTH_HTPASSWD_REALM", "test");
    registry.variable("REGISTRY_AUTH_HTPASSWD_PATH", "{folder}/htpasswd");
    registry.run();
    let secret = fs::read_to_string(registry.directory().join("secret")).unwrap();
    let ci = [basic("robot+ci", &secret)];
    assert_eq!(statuses(&registry, &ci), [200]);
    let image = registry
        .repository("team/app")
        .get_manifest("latest")
        .expect(200);
    let digest = image.header("docker-content-digest");
    apply_policy(
        &registry,
        &format!("blocklist: [{{digest: '{digest}', reason: bad}}]"),
    );
    let disabled =
        "{kind: Robot, name: ci, disabled: true, grants: [{repository: team/*, actions: [pull]}]}";
    apply(&registry, disabled, "").expect_exit(0);

    let report = restore(&mut registry, "backup", 0);
    assert_lists(&report["carried"], &["block of", "robot ci"]);
    assert_eq!(statuses(&registry, &ci), [401]);
    assert_eq!(admin_json(&registry, "get robot ci")["disabled"], true);
    let app = registry.repository("team/app");
    assert_ne!(app.get_manifest("latest").status, 200);
    app.get_manifest("list").expect(200);
    assert_eq!(release::levels(&registry)[0], release::FLOOR);

    restore(&mut registry, "backup --rewind-all", 0);
    assert_lists(
        &admin_json(&registry, "cluster review-restore")["items"],
        &["no longer blocks"],
    );
}
