//! `apply`, `get` and `delete`.

use std::fs;

use roadstead_tests::Setup;
use serde_json::json;

use super::fixture::{
    admin, admin_json, apply, documents, empty, names, project, robot_header, shop, start, user,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;

const RICH: &str = r#"kind: Project
name: shop/web
description: "Zoë's \"shop\": #1 🛒"
visibility: internal
quota: 500GiB
members:
  - { group: "oidc:shop-devs", role: developer }
  - { group: "ldap:Contractors", role: guest, repositories: ["shop/web/sdk/**"] }
policy:
  retention: [{ repositories: ["shop/web/ci/**"], keep: { last: 20 } }]
---
kind: Robot
name: shop/web+ci
grants: [{ repository: "shop/web/**", actions: [push] }]
"#;

#[test]
fn applying_twice_or_applying_the_output_of_get_changes_nothing() {
    let registry = empty();
    let text = documents() + "---\n" + RICH;
    let preview = apply(&registry, &text, "--dry-run").expect_exit(0).stdout;
    assert!(
        preview.contains("11 created") && preview.contains("dry run"),
        "{preview}"
    );
    assert_eq!(admin_json(&registry, "get projects"), json!([]));
    let first = apply(&registry, &text, "").expect_exit(0);
    assert!(
        first.stderr.contains("robot rotate shop/web+ci"),
        "{first:?}"
    );
    let second = apply(&registry, &text, "--prune").expect_exit(0).stdout;
    assert_eq!(
        second.trim(),
        "0 created, 0 updated, 0 deleted, 11 unchanged"
    );
    for kind in ["Project", "users", "group", "robots"] {
        for format in ["yaml", "json"] {
            let shown = admin(&registry, &format!("get {kind} -o {format}")).expect_exit(0);
            assert!(!shown.stdout.contains("$2"), "{shown:?}");
            let again = apply(&registry, &shown.stdout, "--prune").expect_exit(0);
            assert!(
                again.stdout.starts_with("0 created, 0 updated, 0 deleted"),
                "{again:?}"
            );
        }
    }
    let shown = admin_json(&registry, "get project shop/web");
    assert_eq!(shown["description"], "Zoë's \"shop\": #1 🛒");
    assert_eq!(shown["members"][1]["group"], "ldap:contractors");
    auth::user(&registry, "olga").get("/v2/").expect(200);
}

#[test]
fn a_directory_is_read_as_people_save_it() {
    let (registry, directory) = (empty(), tempfile::tempdir().unwrap());
    let write = |name: &str, bytes: &[u8]| {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    };
    write(
        "a.yaml",
        "\u{feff}kind: Project\r\nname: a\r\n---\r\n".as_bytes(),
    );
    let utf16 = "\u{feff}kind: Project\r\nname: b\r\n".encode_utf16();
    write(
        "teams/b.YML",
        &Vec::from_iter(utf16.flat_map(u16::to_le_bytes)),
    );
    write(
        "c.json",
        br#"{"kind": "Project", "name": "c", "description": "\ud83d\uded2 \\u"}"#,
    );
    write("README.md", b"# Not a document: [");
    write(".github/ci.yml", b"on: push");
    admin(
        &registry,
        &format!("apply -f {}", directory.path().display()),
    )
    .expect_exit(0);
    assert_eq!(
        names(&admin_json(&registry, "get projects")),
        ["a", "b", "c"]
    );
    assert_eq!(
        admin_json(&registry, "get project c")["description"],
        "🛒 \\u"
    );
}

#[test]
fn an_invalid_file_is_rejected_whole_with_its_line() {
    let registry = empty();
    #[rustfmt::skip]
    let cases = [
        ("kind: Projekt\nname: a", ":4:", "expected one of"),
        ("kind: Project", ":4:", "name is missing"),
        ("kind: Project\nname: Shop", ":5:", "name"),
        ("kind: Project\nname: a\nvisibilty: public", ":6:", "did you mean visibility"),
        ("kind: Project\nname: a\nquota:", ":6:", "no value"),
        ("kind: Project\nname: a\nquota: lots", ":6:", "500GiB"),
        ("kind: Project\nname: a\nmembers:\n- {user: u, role: boss}", ":7:", "maintainer"),
        ("kind: Project\nname: a\nmembers:\n- {role: guest}", ":7:", "either `user` or `group`"),
        ("kind: Project\nname: a\nmembers:\n- {user: u, role: guest, repositories: []}", ":7:", "no value"),
        ("kind: Project\nname: a\nmembers:\n- {user: u, role: guest, repositories: [ab/**]}", ":7:", "outside"),
        ("kind: Project\nname: a\nmembers:\n- {user: u, role: owner, repositories: [a/b]}", ":7:", "cannot limit"),
        ("kind: Project\nname: a\npolicy:\n  immutability: [{repositories: ['**'], tags: [v]}]", ":7:", "outside"),
        ("kind: Project\nname: a\npolicy:\n  quotas: [{prefix: b, size: 1B}]", ":7:", "outside"),
        ("kind: Project\nname: a\npolicy:\n  retention: [{repositories: [a], untagged: 1m}]", ":7:", "at least 2h"),
        ("kind: Robot\nname: good+ci\ngrants:\n- {repository: '**', actions: [pull]}", ":7:", "outside"),
        ("kind: User\nname: u\npasswordhash: hunter2hunter2", ":4:", "bcrypt"),
        ("kind: User\nname: u\npassword: hunter2", ":4:", "8 to 72"),
        ("kind: Project\nname: good", ":4:", "defined twice"),
        ("kind: Project\nname: [", ":5:", "not valid YAML"),
    ];
    for (text, line, reason) in cases {
        let output = apply(
            &registry,
            &format!("kind: Project\nname: good\n---\n{text}\n"),
            "",
        );
        assert!(!output.stderr.contains("hunter2"), "{output:?}");
        output.expect_failure(3, &[line, reason]);
    }
    apply(&registry, "# nothing\n", "--prune").expect_failure(3, &["no resources"]);
    let orphan = "kind: Robot\nname: none+ci\ngrants: [{repository: none, actions: [pull]}]";
    apply(&registry, &(project("good", "---") + orphan), "")
        .expect_failure(5, &["Project none not found"]);
    assert_eq!(admin_json(&registry, "get projects"), json!([]));
}

#[test]
fn file_settings_are_read_only_and_a_clash_names_both_places() {
    let registry = start();
    let table = admin(&registry, "get groups").expect_exit(0).stdout;
    assert!(table.contains("access.groups.staff (read-only)"), "{table}");
    apply(&registry, "kind: Group\nname: staff", "")
        .expect_failure(7, &[":1: Group staff", "access.groups.staff"]);
    apply(&registry, &user("root", "another one"), "")
        .expect_failure(7, &["User root", "auth.htpasswd"]);
    admin(&registry, "user delete root").expect_failure(7, &["read-only"]);
    apply(
        &registry,
        &project("hr", "members: [{group: staff, role: developer}]"),
        "",
    )
    .expect_exit(0);
    auth::user(&registry, "reader")
        .repository("hr/app")
        .push_image("v1", 1);
}

#[test]
fn a_stale_version_is_refused_even_after_a_deletion() {
    let registry = start();
    let version = |rest: &str| {
        let output = apply(&registry, &project("a", rest), "--output json").expect_exit(0);
        serde_json::from_str::<serde_json::Value>(&output.stdout).unwrap()["results"][0]["version"]
            .clone()
    };
    let first = version("version: 0");
    let second = version(&format!("version: {first}\nvisibility: public"));
    apply(&registry, &project("a", "version: 0"), "").expect_failure(7, &["already exists"]);
    apply(&registry, &project("a", &format!("version: {first}")), "")
        .expect_failure(7, &["has changed"]);
    admin(&registry, &format!("project delete a --if-version {first}"))
        .expect_failure(7, &["has changed"]);
    admin(
        &registry,
        &format!("project delete a --if-version {second}"),
    )
    .expect_exit(0);
    assert!(![first, second].contains(&version("")));
}

#[test]
fn prune_keeps_images_and_the_kinds_that_the_files_do_not_have() {
    let registry = start();
    let image = auth::user(&registry, "boris")
        .repository("bank/app")
        .push_image("v1", 1);
    let robots = ["shop", "bank"].map(|it| {
        let printed = admin_json(
            &registry,
            &format!("robot create {it}+ci --grant {it}/**:pull"),
        );
        auth::client(&registry, &robot_header(&printed))
    });
    let pruned = apply(&registry, &shop(""), "--prune").expect_exit(0);
    assert!(pruned.stdout.contains("Project bank deleted"), "{pruned:?}");
    assert!(
        pruned.stderr.contains("kind: User (6), Group (1)"),
        "{pruned:?}"
    );
    let kept = auth::user(&registry, "root")
        .repository("bank/app")
        .get_manifest("v1");
    assert_eq!(
        kept.expect(200).header("docker-content-digest"),
        image.manifest.digest().as_str()
    );
    auth::user(&registry, "boris")
        .repository("bank/app")
        .get_manifest("v1")
        .expect(403);
    robots[0].get("/v2/").expect(200);
    robots[1].get("/v2/").expect(401);

    apply(&registry, &(shop("") + &user("olga", PASSWORD)), "--prune")
        .expect_failure(3, &["Project shop", "would be pruned"]);
    apply(&registry, &shop(""), "--prune-kind robot").expect_exit(0);
    robots[0].get("/v2/").expect(401);
}

#[test]
fn the_audit_log_says_what_changed_without_secrets() {
    let registry = start();
    let changed = shop("visibility: public").replace("gus, role: guest", "gus, role: developer");
    apply(
        &registry,
        &(changed + "---\nkind: User\nname: gus\npassword: brand new secret"),
        "",
    )
    .expect_exit(0);
    let log = admin_json(&registry, "audit list");
    let detail = |action: &str| {
        let mut entries = log["entries"].as_array().unwrap().iter();
        entries.find(|it| it["action"] == action).unwrap()["detail"].clone()
    };
    assert_eq!(
        detail("admin.UpdateProject"),
        "name=shop members: -{role: guest, user: gus} +{role: developer, user: gus}; visibility: private -> public"
    );
    assert_eq!(detail("admin.UpdateUser"), "name=gus secret: changed");
    assert!(!log.to_string().contains("$2") && !log.to_string().contains("brand new"));
}

#[test]
fn projects_need_access_rules() {
    let open = auth::start(Setup::default());
    apply(&open, &shop(""), "").expect_failure(7, &["`access` section"]);
    apply(&open, &user("eve", PASSWORD), "").expect_failure(7, &["`access` section"]);
}
