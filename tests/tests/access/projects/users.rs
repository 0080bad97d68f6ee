//! Local users and groups.

use roadstead_tests::cli::CliOutput;
use roadstead_tests::visitor::Visitor;
use roadstead_tests::{Registry, Setup, process};

use super::fixture::{admin, admin_json, apply, documents, login, project, start, user};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic, bearer, client};

#[test]
fn a_registry_needs_no_htpasswd_file() {
    let mut registry = Registry::start(
        Setup::default().with("access", "rules: []\nroles: {admin: {users: [ada]}}"),
    );
    let text = format!("kind: User\nname: ada\npassword: '{PASSWORD}'\n")
        + &project("a", "members: [{user: ada, role: owner}]");
    apply(&registry, &text, "").expect_exit(0);
    assert!(apply(&registry, &text, "").stdout.contains("2 unchanged"));
    registry.restart();
    auth::user(&registry, "ada")
        .repository("a/app")
        .push_image("v1", 1);
    client(&registry, &basic("ada", "wrong"))
        .get("/v2/")
        .expect(401);
    assert!(auth::signed_in(&registry, "ada").is_signed_in());
    super::fixture::login(&registry, "ada")
        .run("get users")
        .expect_exit(0);
}

#[test]
fn a_new_password_ends_sessions_and_registry_tokens() {
    let registry = start();
    let (old, mut browser) = (
        auth::user(&registry, "gus"),
        auth::signed_in(&registry, "gus"),
    );
    let token = client(&registry, &bearer(&old, "repository:shop/app:pull"));
    apply(&registry, "kind: User\nname: gus\ndescription: Gus", "").expect_exit(0);
    token.get("/v2/").expect(200);
    assert!(browser.is_signed_in());
    apply(&registry, &user("gus", "another password"), "").expect_exit(0);
    old.get("/v2/").expect(401);
    token.get("/v2/").expect(401);
    assert!(!browser.is_signed_in());
    Visitor::of(&registry)
        .sign_in("gus", "another password")
        .expect(303);
}

#[test]
fn a_disabled_user_has_no_access_and_a_recreated_one_inherits_nothing() {
    let registry = start();
    let (password, mut browser) = (
        auth::user(&registry, "dev"),
        auth::signed_in(&registry, "dev"),
    );
    password.repository("shop/app").push_image("v1", 1);
    let personal = client(&registry, &basic("token", &browser.create_token("3600")));
    let token = client(&registry, &bearer(&password, "repository:shop/app:pull"));
    let statuses = || {
        [&password, &personal, &token].map(|it| it.repository("shop/app").get_manifest("v1").status)
    };
    apply(&registry, "kind: User\nname: dev\ndisabled: true", "").expect_exit(0);
    assert_eq!(statuses(), [401; 3]);
    apply(&registry, "kind: User\nname: dev\ndisabled: false", "").expect_exit(0);
    assert_eq!(statuses(), [200; 3]);

    for line in ["user delete dev", "user delete mia"] {
        admin(&registry, line).expect_exit(0);
    }
    assert_eq!(statuses(), [401; 3]);
    apply(
        &registry,
        &["dev", "mia"]
            .map(|name| user(name, PASSWORD) + "disabled: false\n")
            .concat(),
        "",
    )
    .expect_exit(0);
    assert_eq!(statuses(), [403, 401, 401]);
    assert!(!browser.is_signed_in());
    auth::user(&registry, "mia")
        .repository("shop/app")
        .get_manifest("v1")
        .expect(403);
    admin(&registry, "group delete shop-devs").expect_exit(0);
    assert!(
        !admin_json(&registry, "get project shop")
            .to_string()
            .contains("shop-devs")
    );
}

#[test]
fn a_deleted_name_gives_access_only_after_an_explicit_act() {
    let registry = start();
    let status = |name: &str, password: &str| {
        let repository = client(&registry, &basic(name, password)).repository("shop/app");
        repository.get_manifest("v1").status
    };
    auth::user(&registry, "dev")
        .repository("shop/app")
        .push_image("v1", 1);
    let group = "kind: Group\nname: shop-devs\nmembers: [dev]\n";
    admin(&registry, "user delete dev").expect_exit(0);
    apply(&registry, group, "").expect_exit(0);
    let added = admin(&registry, "user create dev --output json").expect_exit(0);
    assert!(added.stderr.contains("is in group shop-devs"), "{added:?}");
    let added: serde_json::Value = serde_json::from_str(&added.stdout).unwrap();
    let password = added["password"].as_str().unwrap();
    assert_eq!(status("dev", password), 401);
    apply(&registry, "kind: User\nname: dev\ndisabled: false", "").expect_exit(0);
    let leaver = format!("kind: User\nname: dev\npassword: '{PASSWORD}'");
    apply(&registry, &leaver, "").expect_exit(0);
    assert_eq!(
        [status("dev", password), status("dev", PASSWORD)],
        [200, 401]
    );

    for line in ["user delete mia", "group delete shop-devs"] {
        admin(&registry, line).expect_exit(0);
    }
    let files = documents();
    for _ in 0..2 {
        apply(&registry, &files, "").expect_exit(0);
        assert_eq!(
            [status("mia", PASSWORD), status("dev", PASSWORD)],
            [401, 403]
        );
    }
    apply(&registry, &format!("{group}version: 0"), "").expect_exit(0);
    assert_eq!(status("dev", PASSWORD), 200);

    apply(&registry, &group.replace("[dev]", "[eve]"), "").expect_exit(0);
    apply(&registry, &user("eve", PASSWORD), "").expect_exit(0);
    assert_eq!(status("eve", PASSWORD), 200);
    for command in ["user show eve", "user revoke eve", "user revoke reader"] {
        admin(&registry, command).expect_exit(0);
    }
}

#[test]
fn an_unknown_member_is_a_warning() {
    let registry = start();
    let members = "members: [{user: olag, role: owner}, {group: devs, role: guest}, {user: 'oidc:x', role: guest}]";
    let warnings = apply(&registry, &project("a", members), "")
        .expect_exit(0)
        .stderr;
    assert_eq!(warnings.lines().count(), 2, "{warnings}");
    assert!(warnings.contains("no local user olag") && warnings.contains("no local group devs"));

    auth::user(&registry, "dev")
        .repository("shop/app")
        .push_image("v1", 1);
    let members = (0..103).map(|index| format!("{{user: u{index}, role: guest}},"));
    let crowded = project("a", &format!("members: [{}]", String::from_iter(members)));
    let pruned = apply(&registry, &crowded, "--prune").expect_exit(0);
    for warning in ["not shown: 3", "the images of project shop remain"] {
        assert!(pruned.stderr.contains(warning), "{pruned:?}");
    }
}

#[test]
fn a_restore_says_that_a_deleted_user_stays_disabled() {
    let mut registry = start();
    let backup = registry.directory().join("metadata.backup");
    admin(&registry, &format!("cluster backup {}", backup.display())).expect_exit(0);
    admin(&registry, "user delete dev").expect_exit(0);
    registry.stop();
    std::fs::remove_dir_all(registry.metadata()).unwrap();
    let mut command = process::command();
    command.args(["cluster", "restore", "--dry-run", "--config"]);
    let output = CliOutput::from(command.arg(registry.config()).arg(backup).output().unwrap());
    let text = format!("{}{}", output.stdout, output.stderr);
    assert!(text.contains("the deletion of user dev"), "{output:?}");
    assert!(text.contains("repeat the later revocations"), "{output:?}");
}

#[test]
fn a_deleted_users_password_returns_only_on_request_and_if_it_was_valid() {
    let registry = start();
    let names = ["eve", "ivy"];
    let files = names.map(|name| user(name, PASSWORD));
    let statuses = || names.map(|name| auth::user(&registry, name).get("/v2/").status);
    apply(&registry, &files.concat(), "").expect_exit(0);
    apply(&registry, &user("eve", "reset after a leak"), "").expect_exit(0);
    for name in names {
        admin(&registry, &format!("user delete {name}")).expect_exit(0);
    }
    let enabled = names.map(|name| format!("---\nkind: User\nname: {name}\ndisabled: false\n"));
    for documents in [&files, &enabled, &files] {
        apply(&registry, &documents.concat(), "").expect_exit(0);
    }
    assert_eq!(statuses(), [401, 401]);
    let requested = files.map(|file| file + "disabled: false\n");
    apply(&registry, &requested.concat(), "").expect_exit(0);
    assert_eq!(statuses(), [401, 200]);
}

#[test]
fn a_revocation_that_includes_its_caller_completes() {
    let registry = start();
    let mut browser = auth::signed_in(&registry, "sid");
    for command in ["user revoke --all", "user revoke root", "user forget root"] {
        let root = login(&registry, "root");
        root.run(command).expect_exit(0);
        root.run("user list").expect_exit(7);
    }
    assert!(!browser.is_signed_in());
}
