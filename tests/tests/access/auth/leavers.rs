//! The checklist for a person who leaves, and answers that depend on an identity source.

use std::fs;

use roadstead_tests::visitor::{Visitor, exchange, push_status, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{PASSWORD, entry, signed_in, write};
use super::provider::Provider;
use super::token_server::{Signer, trusting};
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::{admin, admin_json, apply, login};

const PROVIDED: &str = "\
rules:
  - {repositories: ['**'], actions: [admin], users: ['oidc:admin@a']}
  - {repositories: ['**'], actions: [push], groups: ['oidc:a', 'workload:ci:builders']}";

fn holder(registry: &Registry, repository: &str, name: &str) -> Value {
    let list = admin_json(registry, &format!("access list {repository}"));
    let mut holders = list["holders"].as_array().expect("a list").iter();
    let found = holders.find(|holder| holder["name"] == name);
    found.cloned().unwrap_or_default()
}

/// A user's group is the domain of the address.
fn with_provider(provider: &Provider) -> Registry {
    let mut registry = Registry::prepare(Setup::default().with("access", PROVIDED));
    provider.configure(&mut registry, &json!({}));
    registry.variable("REGISTRY_AUTH_OIDC_GROUPSCLAIM", "hd");
    registry.run();
    registry
}

#[test]
fn a_local_user_leaves() {
    let registry = projects::start();
    let token = signed_in(&registry, "olga").create_token("3600");
    let created =
        login(&registry, "olga").run("robot create shop+ci --grant shop/**:push --output json");
    let robot: Value = serde_json::from_str(&created.expect_exit(0).stdout).unwrap();
    let secret = robot["secret"].as_str().unwrap();

    apply(&registry, "kind: User\nname: olga\ndisabled: true\n", "").expect_exit(0);
    exchange(&registry, "olga", PASSWORD).expect(401);
    exchange(&registry, "olga", &token).expect(401);
    assert_eq!(holder(&registry, "shop/app", "olga")["status"], "disabled");

    assert_eq!(
        admin_json(&registry, "user revoke olga")["robots"],
        json!(["shop+ci"])
    );
    exchange(&registry, "robot+shop+ci", secret).expect(200);
    admin(&registry, "robot rotate shop+ci").expect_exit(0);
    exchange(&registry, "robot+shop+ci", secret).expect(401);

    assert!(
        admin(&registry, "get projects -o yaml")
            .stdout
            .contains("olga")
    );
    admin(&registry, "user delete olga").expect_exit(0);
    assert_eq!(holder(&registry, "shop/app", "olga"), Value::Null);
    admin(&registry, "access test olga push shop/app").expect_exit(8);
}

/// Replaces the htpasswd file, and waits until the node has noted whether `writer` is absent from it.
fn write_file(registry: &Registry, writer: &str) {
    write(registry, "htpasswd", &(entry("root", PASSWORD) + writer));
    let status = if writer.is_empty() {
        "missing"
    } else {
        "active"
    };
    until("the file is reread", LONG, || {
        let is_read = holder(registry, "legacy/app", "writer")["status"] == status;
        (is_read && is_absent(registry, "writer") == writer.is_empty()).then_some(())
    });
}

fn is_absent(registry: &Registry, name: &str) -> bool {
    let roster = fs::read(registry.metadata().join("htpasswd-users.json")).unwrap();
    serde_json::from_slice::<Value>(&roster).unwrap()["absent"][name].is_object()
}

#[test]
fn the_tokens_of_an_htpasswd_user_do_not_pass_to_a_successor() {
    let mut registry = projects::start();
    let token = signed_in(&registry, "writer").create_token("3600");
    write_file(&registry, "");
    exchange(&registry, "writer", &token).expect(401);
    let answer = admin(&registry, "access test writer push legacy/app").stdout;
    assert!(
        answer.contains("no local user is named `writer`"),
        "{answer}"
    );

    registry.restart();
    write_file(&registry, &entry("writer", PASSWORD));
    exchange(&registry, "writer", &token).expect(401);
    assert_eq!(
        admin_json(&registry, "user show writer")["tokens"],
        json!([])
    );

    // The successor's own token works, until a local user takes the name.
    let token = signed_in(&registry, "writer").create_token("3600");
    exchange(&registry, "writer", &token).expect(200);
    write_file(&registry, "");
    let local = entry("kind: User\nname: writer\npasswordhash", PASSWORD).replace(":$", ": $");
    apply(&registry, &local, "").expect_exit(0);
    exchange(&registry, "writer", PASSWORD).expect(200);
    exchange(&registry, "writer", &token).expect(401);
}

#[test]
fn tokens_outlast_a_missing_htpasswd_file_and_a_new_password() {
    let registry = projects::start();
    let token = signed_in(&registry, "writer").create_token("3600");
    let path = registry.directory().join("htpasswd");
    let contents = fs::read_to_string(&path).unwrap();
    fs::remove_file(&path).unwrap();
    until("the node notes the absence", LONG, || {
        is_absent(&registry, "writer").then_some(())
    });
    exchange(&registry, "writer", &token).expect(401);

    write(&registry, "htpasswd", &contents);
    until("the node notes the return", LONG, || {
        (!is_absent(&registry, "writer")).then_some(())
    });
    exchange(&registry, "writer", &token).expect(200);

    write_file(&registry, &entry("writer", "another password"));
    until("the new password works", LONG, || {
        (exchange(&registry, "writer", "another password").status == 200).then_some(())
    });
    exchange(&registry, "writer", &token).expect(200);
}

#[test]
fn an_answer_about_a_user_of_openid_connect_is_dated_until_the_user_is_forgotten() {
    let provider = Provider::start();
    let registry = with_provider(&provider);
    let (mut leaver, mut administrator) = (Visitor::of(&registry), Visitor::of(&registry));
    provider.sign_in(&mut leaver, "staff@a").expect(303);
    provider.sign_in(&mut administrator, "admin@a").expect(303);
    let issued = exchange(&registry, "token", &leaver.create_token("3600"));
    assert_eq!(push_status(&registry, &issued), 202);

    let signed_in_at = &admin_json(&registry, "user show oidc:staff@a")["signed_in_at_unix_ms"];
    let answer = admin_json(&registry, "access test oidc:staff@a push app");
    assert_eq!(&answer["groups_as_of_unix_ms"], signed_in_at);
    let page = administrator.get("/ui/admin/access?account=oidc:staff@a&action=push&image=app");
    assert!(text(&page.expect(200)).contains("at the last sign-in, on 2"));
    let listed = holder(&registry, "app", "oidc:staff@a");
    assert_eq!(listed["status"], "unverified");
    assert_eq!(&listed["groups_as_of_unix_ms"], signed_in_at);

    admin(&registry, "user revoke oidc:staff@a").expect_exit(0);
    assert_eq!(push_status(&registry, &issued), 401);
    assert!(!leaver.is_signed_in());
    admin(&registry, "user forget oidc:staff@a").expect_exit(0);
    assert_eq!(holder(&registry, "app", "oidc:staff@a"), Value::Null);
    let answer = admin(&registry, "access test oidc:staff@a push app").expect_exit(8);
    assert!(answer.stdout.contains("are unknown"), "{answer:?}");
}

#[test]
fn the_list_says_whom_it_cannot_name() {
    let provider = Provider::start();
    let registry = with_provider(&provider);
    assert_eq!(
        admin_json(&registry, "access list app")["is_complete"],
        false
    );
    let table = admin(&registry, "access list app").expect_exit(0).stdout;
    for part in [
        "any member of oidc:a",
        "only the identity source knows all members of `oidc:a`",
        "every workload whose token is in `workload:ci:builders`",
    ] {
        assert!(table.contains(part), "{table}");
    }

    let external = trusting("rootcertbundle", &Signer::root().0.pem(), "");
    let list = admin_json(&external, "access list app");
    assert_eq!(list["holders"][0]["kind"], "token_server");
    assert_eq!(list["is_complete"], false);
}
