//! Changes that take one command: `update`, personal tokens and exceptions.

use std::fs;

use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{self, ACCESS, admin, admin_json, apply, apply_as, login, project, shop};
use super::verbs::{KINDS, remote, roles, with_input};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;
use crate::operations::administration::remote::Operator;

fn document(registry: &Registry, noun: &str, name: &str) -> Value {
    let kind = noun.replace("replication", "replicationrule");
    admin_json(registry, &format!("get {kind} {name}"))
}

fn status(registry: &Registry, user: &str, secret: &str, repository: &str) -> u16 {
    let client = auth::client(registry, &auth::basic(user, secret));
    client.get(&format!("/v2/{repository}/tags/list")).status
}

#[test]
fn an_update_of_any_kind_changes_only_what_it_names() {
    let registry = fixture::start();
    let (_listener, url) = remote();
    let changes = [
        ("--visibility public", "visibility", json!("public")),
        ("--disabled", "disabled", json!(true)),
        ("--description QA", "description", json!("QA")),
        ("--disabled", "disabled", json!(true)),
        ("--project shop", "repositories", json!(["shop", "shop/**"])),
        (
            "--url URL/other",
            "remoteurl",
            json!(format!("{url}/other")),
        ),
        ("--tag v*", "tags", json!(["v*"])),
    ];
    for ((noun, name, flags), (change, key, value)) in KINDS.into_iter().zip(changes) {
        let run = |line: String| admin(&registry, &format!("{noun} {line}").replace("URL", &url));
        run(format!("update {name} {change}")).expect_failure(5, &["not found"]);
        run(format!("create {name} {flags}")).expect_exit(0);
        run(format!("update {name}")).expect_failure(2, &["required"]);
        let mut expected = document(&registry, noun, name);
        expected[key] = value;
        for outcome in ["1 updated", "1 unchanged"] {
            let printed = run(format!("update {name} {change}")).expect_exit(0).stdout;
            assert!(printed.contains(outcome), "{noun}: {printed}");
            assert_eq!(document(&registry, noun, name), expected);
        }
    }
    admin(&registry, "replication update far --manual=false").expect_exit(0);
    assert_eq!(
        document(&registry, "replication", "far").get("manual"),
        None
    );
    admin(&registry, "project update lab --quota 2GiB --owner gus").expect_exit(0);
    let lab = document(&registry, "project", "lab");
    assert_eq!(
        (&lab["quota"], &lab["visibility"]),
        (&json!("2GiB"), &json!("public"))
    );
    assert_eq!(roles(&lab), ["gus:owner", "olga:owner"]);
    admin(&registry, "project update lab --quota=").expect_exit(0);
    assert_eq!(document(&registry, "project", "lab").get("quota"), None);
    admin(&registry, "project update lab --quota lots").expect_failure(2, &["quota"]);
}

#[test]
fn an_update_keeps_secrets_until_it_names_them() {
    let keys = tempfile::NamedTempFile::new().unwrap();
    fs::write(&keys, format!("{}=\n", "A".repeat(43))).unwrap();
    let secrets = format!("keyfile: '{}'", keys.path().display());
    let setup = Setup::default().with("access", ACCESS);
    let registry = auth::start(setup.with("secrets", &secrets));
    apply(&registry, &fixture::documents(), "").expect_exit(0);
    let gus = |password| status(&registry, "gus", password, "shop/app");
    for (flags, expected) in [
        ("--disabled", 401),
        ("--description G", 401),
        ("--disabled=false", 404),
    ] {
        admin(&registry, &format!("user update gus {flags}")).expect_exit(0);
        assert_eq!(gus(PASSWORD), expected, "{flags}");
    }
    with_input(
        &registry,
        "user update gus --password-stdin",
        "another password\n",
    )
    .expect_exit(0);
    assert_eq!((gus("another password"), gus(PASSWORD)), (404, 401));

    let robot = admin_json(
        &registry,
        "robot create ci --grant shop/**:pull --expires 1d",
    );
    let renewed = admin_json(
        &registry,
        "robot update robot+ci --grant bank/**:pull --expires never",
    );
    assert_eq!(renewed["expires_at_unix_ms"], 0);
    let shortened = admin_json(&registry, "robot update ci --expires 1h");
    assert_eq!(shortened["results"][0]["effect"], "updated");
    let ci = |name| {
        status(
            &registry,
            "robot+ci",
            robot["secret"].as_str().unwrap(),
            name,
        )
    };
    assert_eq!(ci("bank/app"), 404);
    assert_ne!(ci("shop/app"), 404);

    let (_listener, url) = remote();
    let create = format!("upstream create hub --url {url} --username me --password-stdin");
    with_input(&registry, &create, "first").expect_exit(0);
    let rotated = with_input(&registry, "upstream update hub --password-stdin", "second");
    assert!(rotated.expect_exit(0).stdout.contains("1 updated"));
    let (_other, elsewhere) = remote();
    let moved = admin(&registry, &format!("upstream update hub --url {elsewhere}"));
    assert!(
        moved.code != Some(0) && moved.stderr.contains("password"),
        "{moved:?}"
    );
}

#[test]
fn an_update_of_a_delegated_project_keeps_both_parts() {
    let registry = fixture::start();
    let platform = "delegated: true\nquota: 1GiB\nmembers: [{user: olga, role: owner}]";
    apply(&registry, &project("lab", platform), "").expect_exit(0);
    let olga = login(&registry, "olga");
    let team =
        "visibility: internal\nmembers: [{user: mia, role: owner}, {user: gus, role: guest}]";
    apply_as(&olga, &project("lab", team), "").expect_exit(0);
    let parts = || {
        ["platform", "team"]
            .map(|it| admin_json(&registry, &format!("get project lab --part {it}")))
    };
    let mut expected = parts();
    (expected[0]["quota"], expected[1]["description"]) = (json!("2GiB"), json!("Lab"));
    admin(&registry, "project update lab --quota 2GiB").expect_exit(0);
    olga.run("project update lab --description Lab")
        .expect_exit(0);
    olga.run("project update lab --quota 9GiB")
        .expect_failure(7, &["admin"]);
    assert_eq!(parts(), expected);
}

#[test]
fn a_user_creates_lists_and_deletes_tokens_but_a_token_creates_none() {
    let registry = fixture::start();
    let gus = login(&registry, "gus");
    gus.run("token create laptop --expires 9999d")
        .expect_failure(7, &["lifetime"]);
    let limited = gus.json("token create sdk --grant shop/sdk/**:pull --expires 7d");
    let limited = limited["secret"].as_str().unwrap();
    assert_eq!(status(&registry, "token", limited, "shop/sdk/go"), 404);
    assert_ne!(status(&registry, "token", limited, "shop/app"), 404);

    let created = gus.json("token create laptop");
    let secret = created["secret"].as_str().unwrap();
    let by_token = Operator::new();
    let address = format!("http://{} -u token", registry.admin_address());
    by_token.login_with(&address, secret).expect_exit(0);
    by_token
        .run("token create successor")
        .expect_failure(7, &["roadstead login"]);
    admin(&registry, "token create local").expect_failure(7, &["roadstead login"]);

    let tokens = gus.json("token list")["tokens"].take();
    let days = |token: &Value| {
        let time = |key: &str| token[key].as_u64().unwrap();
        (time("expires_at_unix_ms") - time("created_at_unix_ms") + 1_000) / 86_400_000
    };
    assert_eq!(
        Vec::from_iter(tokens.as_array().unwrap().iter().map(days)),
        [90, 7]
    );
    let delete = format!("token delete {}", tokens[0]["id"].as_str().unwrap());
    login(&registry, "olga")
        .run(&delete)
        .expect_failure(5, &["not found"]);
    assert_eq!(status(&registry, "token", secret, "shop/app"), 404);
    gus.run(&delete).expect_exit(0);
    assert_eq!(status(&registry, "token", secret, "shop/app"), 401);
}

#[test]
fn an_exception_goes_into_each_policy_that_the_caller_may_change() {
    let registry = fixture::start();
    let rule = "vulnerabilities: [{repositories: ['shop/**'], deny: high}]";
    fixture::apply_policy(&registry, rule);
    apply(&registry, &shop(&format!("policy: {{{rule}}}")), "").expect_exit(0);
    let exceptions = || {
        let policies = ["policy show", "project show shop"].map(|it| admin_json(&registry, it));
        policies.map(|it| it["policy"]["vulnerabilities"][0]["allow"].clone())
    };
    let entry = |until, repositories: &[&str]| json!([{ "id": "CVE-1", "until": until, "reason": "unused", "repositories": repositories }]);
    let add = |until| format!("policy add-exception CVE-1 --until {until} --reason unused");
    admin(&registry, &add("2099-01-01")).expect_failure(2, &["--project"]);
    let both = "--repository shop/a --repository shop/b";
    admin(&registry, &format!("{} {both}", add("2001-01-01"))).expect_failure(2, &["past"]);

    let line = format!("{} {both}", add("2099-01-01"));
    assert_eq!(login(&registry, "gus").run(&line).code, Some(7));
    let added = login(&registry, "mia").run(&line).expect_exit(0);
    assert!(
        added.stderr.contains("the global policy is unchanged"),
        "{added:?}"
    );
    let first = entry("2099-01-01", &["shop/a", "shop/b"]);
    assert_eq!(exceptions(), [Value::Null, first]);

    admin(&registry, &format!("{} {both}", add("2099-06-30"))).expect_exit(0);
    let narrowed = admin(
        &registry,
        "policy remove-exception cve-1 --repository shop/a",
    );
    assert!(
        narrowed
            .expect_exit(0)
            .stderr
            .contains("still has an exception for shop/b")
    );
    let rest = entry("2099-06-30", &["shop/b"]);
    assert_eq!(exceptions(), [rest.clone(), rest]);
    admin(&registry, "policy remove-exception CVE-1").expect_exit(0);
    assert_eq!(exceptions(), [Value::Null, Value::Null]);
    admin(&registry, "policy remove-exception CVE-1").expect_failure(5, &["CVE-1"]);
}

#[test]
fn a_refusal_names_what_works() {
    let registry = fixture::start();
    let olga = login(&registry, "olga");
    olga.run("project update shop --owner nobody")
        .expect_exit(0);
    for (line, advice) in [
        ("project remove-member shop olga", "check the name"),
        ("robot create ci --grant shop/**:pull", "`shop+ci`"),
        ("robot rotate ci", "`shop+ci`"),
        ("webhook test ci", "`shop+ci`"),
        ("audit list", "`--project shop`"),
        ("retention preview", "`--project shop`"),
    ] {
        olga.run(line).expect_failure(7, &[advice]);
    }
    for line in [
        "audit list",
        "retention preview",
        "vulnerabilities overview",
    ] {
        olga.run(&format!("{line} --project shop")).expect_exit(0);
    }
}

#[test]
fn a_digest_alone_unblocks_an_image() {
    let registry = Registry::start(Setup::default());
    let app = registry.repository("app");
    let digest = app.push_image("1", 1).manifest.digest().to_string();
    for named in [digest.as_str(), &digest[7..19]] {
        admin(&registry, "image block app:1 --reason bad").expect_exit(0);
        app.get_manifest("1").expect(403);
        admin(&registry, &format!("image unblock {named}")).expect_exit(0);
        app.get_manifest("1").expect(200);
        admin(&registry, &format!("image unblock {named}")).expect_exit(5);
    }
}

#[test]
fn a_search_of_a_project_includes_the_repository_that_has_its_name() {
    let registry = fixture::start();
    let root = auth::user(&registry, "root");
    for (seed, name) in (1..).zip(["shop", "shop/app", "shopping/app", "bank/app"]) {
        root.repository(name).push_image("1", seed);
    }
    let found = admin_json(
        &registry,
        "vulnerabilities search CVE-2099-0001 --project shop",
    );
    assert_eq!(found["searched"], 2);
}
