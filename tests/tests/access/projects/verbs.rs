//! The verbs that every kind of resource has, the members of projects and groups, and confirmations.

use std::net::TcpListener;
use std::{fs, thread};

use roadstead_tests::cli::{CliOutput, run_on_terminal};
use roadstead_tests::{Registry, Setup, process};
use serde_json::{Value, json};

use super::fixture::{self, ACCESS, admin, admin_json, apply, apply_as, login, names, project};
use crate::access::auth::fixture as auth;

/// Each noun, with a name and the flags that create it. URL stands for a [`remote`].
pub(super) const KINDS: [(&str, &str, &str); 7] = [
    ("project", "lab", "--owner olga --quota 1GiB"),
    ("user", "nina", "--description Nina"),
    ("group", "testers", "--member gus --member ldap:Bob"),
    ("robot", "ci", "--grant shop/**:pull"),
    ("webhook", "hook", "--url URL --action delete"),
    ("upstream", "hub", "--url URL"),
    (
        "replication",
        "far",
        "--direction push --url URL --repository shop/** --manual",
    ),
];

/// Returns a port that stands in for a receiver or another registry, and its URL.
pub(super) fn remote() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    (listener, url)
}

fn on_terminal(registry: &Registry, line: &str, answer: &str) -> CliOutput {
    let line = format!("{line} --address {}", registry.admin_address());
    run_on_terminal(registry, &line, answer)
}

pub(super) fn with_input(registry: &Registry, line: &str, input: &str) -> CliOutput {
    let path = registry.directory().join("input");
    fs::write(&path, input).expect("a writable file");
    let mut command = process::command();
    command.args(line.split(' '));
    command.args(["--address", &registry.admin_address()]);
    command.stdin(fs::File::open(path).expect("a readable file"));
    command.output().expect("the binary runs").into()
}

/// Returns each member as `NAME:ROLE`, sorted.
pub(super) fn roles(document: &Value) -> Vec<String> {
    let members = document["members"].as_array().into_iter().flatten();
    let mut roles = Vec::from_iter(members.map(|member| {
        let name = member.get("user").unwrap_or(&member["group"]);
        format!(
            "{}:{}",
            name.as_str().expect("a name"),
            member["role"].as_str().expect("a role")
        )
    }));
    roles.sort();
    roles
}

#[test]
fn every_kind_is_created_listed_shown_and_deleted_alike() {
    let registry = fixture::start();
    let (_listener, url) = remote();
    for (noun, name, flags) in KINDS {
        let flags = flags.replace("URL", &url);
        let run = |verb: &str| admin(&registry, &format!("{noun} {verb}"));
        run(&format!("show {name}")).expect_failure(5, &["not found"]);
        run(&format!("create {name} {flags}")).expect_exit(0);
        let again = run(&format!("create {name} {flags}"));
        assert!(
            again.code != Some(0) && again.stderr.contains("already exists"),
            "{again:?}"
        );
        let list = if noun == "user" { "list --all" } else { "list" };
        for verb in [list, &format!("show {name}")] {
            assert!(
                run(verb).expect_exit(0).stdout.contains(name),
                "{noun} {verb}"
            );
            let printed = run(&format!("{verb} -o json")).expect_exit(0).stdout;
            let document: Value = serde_json::from_str(&printed).unwrap();
            assert_eq!(document, admin_json(&registry, &format!("{noun} {verb}")));
            assert!(
                document
                    .to_string()
                    .contains(&format!("\"name\":\"{name}\""))
            );
        }
        run(&format!("delete {name} --dry-run")).expect_exit(0);
        run(&format!("delete {name} --if-version 999")).expect_failure(7, &["version"]);
        let deleted = admin_json(&registry, &format!("{noun} delete {name}"));
        assert_eq!(deleted["results"][0]["effect"], "deleted", "{deleted}");
        run(&format!("show {name}")).expect_failure(5, &["not found"]);
        run(&format!("delete {name}")).expect_failure(5, &["not found"]);
    }
}

#[test]
fn flags_become_the_keys_of_the_document() {
    let keys = tempfile::NamedTempFile::new().unwrap();
    fs::write(&keys, format!("{}=\n", "A".repeat(43))).unwrap();
    let secrets = format!("keyfile: '{}'", keys.path().display());
    let registry = auth::start(
        Setup::default()
            .with("access", ACCESS)
            .with("secrets", &secrets),
    );
    let (_listener, url) = remote();
    let run = |line: &str, input| with_input(&registry, &line.replace("URL", &url), input);
    let rule = "replication create far --direction pull --url URL --repository a/** \
                --repository a/b --tag v* --source-prefix a --target-prefix c --delete --manual \
                --username 007 --password-stdin";
    run(rule, "\n").expect_failure(2, &["one line"]);
    run(rule, "a secret\n").expect_exit(0);
    let expected = json!({
        "kind": "ReplicationRule", "name": "far", "direction": "pull", "url": url,
        "repositories": ["a/**", "a/b"], "tags": ["v*"], "sourceprefix": "a", "targetprefix": "c",
        "delete": true, "manual": true, "username": "007", "password": "(stored)",
    });
    assert_eq!(admin_json(&registry, "replication list"), json!([expected]));
    let hook = "webhook create hook --url URL --action delete --secret-stdin";
    run(hook, "a secret").expect_exit(0);
    assert_eq!(
        admin_json(&registry, "webhook show hook")["secret"],
        "(stored)"
    );
    admin(&registry, "upstream create hub --url nowhere").expect_failure(2, &["url"]);
    run("upstream create hub --url URL --username me", "").expect_failure(2, &["--password-stdin"]);
    assert_eq!(admin_json(&registry, "upstream list"), json!([]));
}

#[test]
fn lists_include_what_files_define_and_who_never_signed_in() {
    let registry = fixture::start();
    let olga = login(&registry, "olga");
    assert_eq!(olga.json("whoami")["user"], "olga");
    assert_eq!(
        names(&admin_json(&registry, "user list")["users"]),
        ["olga"]
    );
    let note = admin(&registry, "user list").stdout;
    assert!(
        note.lines().last().unwrap().contains("user list --all"),
        "{note}"
    );
    let all = admin_json(&registry, "user list --all")["users"].take();
    assert!(names(&all).is_sorted(), "{all}");
    for (name, sessions) in [("olga", 1), ("gus", 0), ("root", 0)] {
        let users = all
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["name"] == name);
        assert_eq!(
            Vec::from_iter(users.map(|it| it["sessions"].as_u64())),
            [Some(sessions)]
        );
    }
    let groups = admin_json(&registry, "group list");
    assert_eq!(names(&groups), ["shop-devs", "staff"]);
    assert_eq!(groups[1]["source"], "access.groups.staff");
    admin(&registry, "group add-member staff gus").expect_failure(7, &["access.groups.staff"]);
}

#[test]
fn members_gain_and_lose_access_and_nothing_else_changes() {
    let registry = fixture::start();
    apply(
        &registry,
        &fixture::shop("quota: 1GiB\nvisibility: internal"),
        "",
    )
    .expect_exit(0);
    let before = admin_json(&registry, "get project shop");
    let olga = login(&registry, "olga");
    let may_push = |code, repository: &str| {
        admin(&registry, &format!("access test boris push {repository}")).expect_exit(code)
    };
    may_push(8, "shop/web");
    olga.run("project add-member shop boris --role developer --repository shop/sdk/**")
        .expect_exit(0);
    may_push(0, "shop/sdk/go");
    may_push(8, "shop/web");
    olga.run("project add-member shop boris --role developer")
        .expect_exit(0);
    may_push(0, "shop/web");
    olga.run("project add-member shop boris --role guest")
        .expect_exit(0);
    may_push(8, "shop/web");
    let shown = olga.run("project show shop").expect_exit(0).stdout;
    assert!(shown.contains("user=boris role=guest"), "{shown}");
    olga.run("project remove-member shop boris nobody")
        .expect_failure(5, &["nobody"]);
    may_push(0, "shop/sdk/go");
    olga.run("project remove-member shop boris").expect_exit(0);
    may_push(8, "shop/sdk/go");

    admin(&registry, "group add-member shop-devs boris").expect_exit(0);
    may_push(0, "shop/web");
    admin(&registry, "group remove-member shop-devs boris").expect_exit(0);
    may_push(8, "shop/web");

    olga.run("project remove-member shop olga gus")
        .expect_failure(7, &["needs an owner"]);
    olga.run("project add-member shop boris --role guest --repository bank/**")
        .expect_failure(2, &["outside"]);
    olga.run("project add-member bank olga --role owner")
        .expect_exit(5);
    olga.run("group add-member shop-devs boris").expect_exit(7);
    login(&registry, "mia")
        .run("project add-member shop mia --role owner")
        .expect_exit(7);
    assert_eq!(admin_json(&registry, "get project shop"), before);
    olga.run("project remove-member shop --group shop-devs")
        .expect_exit(0);
    admin(&registry, "access test dev push shop/web").expect_exit(8);
}

#[test]
fn concurrent_edits_of_members_all_take_effect() {
    let registry = fixture::start();
    let users = Vec::from_iter((0..8).map(|number| format!("oidc:user{number}")));
    let address = registry.admin_address();
    let run_for_each = |line: &str| {
        thread::scope(|scope| {
            for user in &users {
                let mut command = process::command();
                command
                    .args(line.split(' '))
                    .args([user.as_str(), "--address", &address]);
                scope.spawn(move || CliOutput::from(command.output().unwrap()).expect_exit(0));
            }
        });
    };
    run_for_each("project add-member bank --role guest");
    assert_eq!(roles(&admin_json(&registry, "project show bank")).len(), 9);
    run_for_each("project remove-member bank");
    assert_eq!(
        roles(&admin_json(&registry, "project show bank")),
        ["boris:owner"]
    );
    admin(&registry, "group create many").expect_exit(0);
    run_for_each("group add-member many");
    assert_eq!(
        admin_json(&registry, "group show many")["members"],
        json!(users)
    );
}

#[test]
fn an_edit_of_a_delegated_project_keeps_both_parts() {
    let registry = fixture::start();
    let platform = project(
        "lab",
        "delegated: true\nquota: 1GiB\nmembers: [{user: olga, role: owner}]",
    );
    apply(&registry, &platform, "").expect_exit(0);
    let olga = login(&registry, "olga");
    let team = project(
        "lab",
        "visibility: internal\nmembers: [{user: mia, role: owner}]",
    );
    apply_as(&olga, &team, "").expect_exit(0);
    let part = |party: &str| admin_json(&registry, &format!("get project lab --part {party}"));
    let before = part("platform");

    olga.run("project add-member lab gus --role guest")
        .expect_exit(0);
    admin(&registry, "project add-member lab boris --role owner").expect_exit(0);
    olga.run("project remove-member lab mia").expect_exit(0);
    let boris = login(&registry, "boris");
    for line in ["remove-member lab olga", "add-member lab olga --role guest"] {
        boris
            .run(&format!("project {line}"))
            .expect_failure(7, &["administrator"]);
    }
    assert_eq!(part("platform"), before);
    // The platform's file does not undo the edits.
    apply(&registry, &platform, "").expect_exit(0);
    assert_eq!(roles(&part("team")), ["boris:owner", "gus:guest"]);
    assert_eq!(part("team")["visibility"], "internal");

    admin(&registry, "project remove-member lab olga").expect_exit(0);
    let whole = admin_json(&registry, "project show lab");
    assert_eq!(roles(&whole), ["boris:owner", "gus:guest"]);
    assert_eq!(
        (&whole["delegated"], &whole["quota"]),
        (&json!(true), &json!("1GiB"))
    );
}

#[test]
fn a_terminal_is_asked_before_a_resource_is_deleted() {
    let registry = fixture::start();
    let (_listener, url) = remote();
    for (noun, name, flags) in KINDS {
        let flags = flags.replace("URL", &url);
        let run = |verb: &str| admin(&registry, &format!("{noun} {verb}"));
        let delete = format!("{noun} delete {name}");
        run(&format!("create {name} {flags}")).expect_exit(0);
        let declined = on_terminal(&registry, &delete, "").expect_exit(1).stdout;
        assert!(
            declined.contains(&format!("{name}? This cannot be undone")),
            "{declined}"
        );
        on_terminal(&registry, &format!("{delete} --dry-run"), "n").expect_exit(0);
        run(&format!("show {name}")).expect_exit(0);
        on_terminal(&registry, &delete, "y").expect_exit(0);
        run(&format!("show {name}")).expect_exit(5);
        run(&format!("create {name} {flags}")).expect_exit(0);
        let unasked = on_terminal(&registry, &format!("{delete} --yes"), "n").expect_exit(0);
        assert!(!unasked.stdout.contains("[y/N]"), "{unasked:?}");
        run(&format!("show {name}")).expect_exit(5);
    }
}

#[test]
fn a_terminal_is_asked_before_an_export_removes_accounts() {
    let (first, second) = (fixture::empty(), fixture::start());
    let file = second.directory().join("accounts.json");
    admin(&first, &format!("accounts export {}", file.display())).expect_exit(0);
    let line = "accounts apply accounts.json --new-origin";
    let declined = on_terminal(&second, line, "n").expect_exit(1).stdout;
    assert!(declined.contains("User gus"), "{declined}");
    admin(&second, "user show gus").expect_exit(0);
    on_terminal(&second, line, "y").expect_exit(0);
    admin(&second, "user show gus").expect_exit(5);
}

#[test]
fn a_terminal_is_asked_before_other_deletions_and_a_script_is_not() {
    let registry = fixture::start();
    let olga = login(&registry, "olga");
    fs::write(
        registry.directory().join("groups.yaml"),
        "kind: Group\nname: other\n",
    )
    .unwrap();
    admin(&registry, "robot create ci --grant shop/**:pull").expect_exit(0);
    admin(&registry, "in-use bind prod --repository shop/**").expect_exit(0);
    for line in [
        "apply -f groups.yaml --prune",
        "user delete gus",
        "robot delete ci",
        "in-use delete prod",
        "user revoke olga",
        "user revoke olga --token 1234",
        "user revoke --all",
        "user forget olga",
        "webhook skip hook --all",
        "replication forget far",
        "upload cancel 1234",
        "import finalize",
    ] {
        let declined = on_terminal(&registry, line, "n").expect_exit(1).stdout;
        assert!(
            declined.contains("[y/N]") && declined.contains("nothing was changed"),
            "{declined}"
        );
    }
    olga.run("whoami").expect_exit(0);
    admin(&registry, "group show shop-devs").expect_exit(0);
    for line in [
        "user delete gus",
        "robot delete ci",
        "in-use delete prod",
        "user revoke olga",
    ] {
        assert_eq!(admin(&registry, line).expect_exit(0).stderr, "", "{line}");
    }
    olga.run("whoami").expect_exit(7);
}

#[test]
fn a_user_is_shown_with_every_place_that_names_it() {
    let registry = fixture::start();
    for (name, place) in [("dev", "in group shop-devs"), ("gus", "guest of shop")] {
        let shown = admin(&registry, &format!("user show {name}")).stdout;
        assert!(shown.contains(place), "{shown}");
    }
    let disabled = format!("{}disabled: true", fixture::user("gus", "password"));
    apply(&registry, &disabled, "").expect_exit(0);
    assert_eq!(admin_json(&registry, "user show gus")["is_disabled"], true);
    let listed = admin(&registry, "user list --all").stdout;
    assert!(listed.contains("Disabled: gus"), "{listed}");
    admin(&registry, "user delete boris").expect_exit(0);
    let left = ["the name is still in `access.projects.creators`"];
    admin(&registry, "user show boris").expect_failure(5, &left);
    let policy = "minimumage: [{repositories: [shop/web], age: 3d, exempt: [frank]}]";
    fixture::apply_policy(&registry, policy);
    admin(
        &registry,
        "in-use bind edge --identity frank --repository **",
    )
    .expect_exit(0);
    let left = ["exempt in the registry's policy", "in-use source edge"];
    admin(&registry, "user show frank").expect_failure(5, &left);
}
