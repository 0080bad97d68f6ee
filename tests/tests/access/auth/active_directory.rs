//! Accounts, names and outages of Active Directory. `make active-directory` uses a real server.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roadstead_tests::cli::run_cli;
use roadstead_tests::process::free_port;
use roadstead_tests::visitor::{Visitor, exchange, push_status};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::ber::SEQUENCE;
use super::domain_controller::{BASE, DomainController, dn};
use super::fixture::{self, PASSWORD, signed_in};
use crate::operations::upkeep::scenario::{conditions, findings};

const OTHER_PASSWORD: &str = "battery-staple";
const SERVICE_PASSWORD: &str = "service-secret";
const RULES: &str = "rules: [{repositories: ['**'], actions: [push], users: [root, 'ldap:alice']}]";
const ALIASES: [&str; 2] = ["alice@corp.example", "CORP\\alice"];
// Values of `accountExpires`.
const IN_2019: &str = "132000000000000000";
const IN_2234: &str = "200000000000000000";

fn domain() -> DomainController {
    let domain = DomainController::start();
    domain.add_user("registry", "registry@corp.example", SERVICE_PASSWORD);
    domain.add_user("alice", "alice@corp.example", PASSWORD);
    domain
}

fn start(urls: &[String], cache_ttl: &str) -> Registry {
    start_with(urls, cache_ttl, "bindpassword", SERVICE_PASSWORD)
}

fn start_with(urls: &[String], cache_ttl: &str, key: &str, value: &str) -> Registry {
    let ldap = json!({
        "url": urls,
        "starttls": false,
        "binddn": dn("registry"),
        key: value,
        "userbasedn": BASE,
        "usernameattribute": "sAMAccountName",
        "cachettl": cache_ttl,
    });
    let setup = Setup::default().with("auth", &format!("ldap: {ldap}"));
    fixture::start(setup.with("access", RULES))
}

/// Logs in, and returns the subject of the issued token.
#[track_caller]
fn identity(registry: &Registry, name: &str, password: &str) -> Value {
    let issued = exchange(registry, name, password).expect(200).json();
    let token = issued["token"].as_str().expect("a token");
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).expect("claims"));
    serde_json::from_slice::<Value>(&claims.expect("base64")).expect("JSON")["sub"].take()
}

#[test]
fn an_expired_or_disabled_account_loses_its_password_tokens_and_session() {
    for (attribute, value, code) in [
        ("accountExpires", IN_2019, "701"),
        ("userAccountControl", "514", "533"),
    ] {
        let domain = domain();
        domain.set(&dn("alice"), "accountExpires", IN_2234);
        let registry = start(&[domain.url()], "0s");
        let mut visitor = signed_in(&registry, "alice");
        let token = visitor.create_token("3600");
        let secrets = [PASSWORD, token.as_str()];
        let issued = secrets.map(|secret| exchange(&registry, "alice", secret));
        let pushes = || issued.each_ref().map(|token| push_status(&registry, token));
        assert_eq!(pushes(), [202, 202]);

        domain.set(&dn("alice"), attribute, value);
        domain.set_refusal(&dn("alice"), Some(code));
        assert_eq!(pushes(), [401, 401], "{attribute}");
        for secret in secrets {
            exchange(&registry, "alice", secret).expect(401);
        }
        assert!(!visitor.is_signed_in(), "{attribute}");
        registry.wait_for_log(&[&dn("alice"), attribute]);
    }
}

#[test]
fn the_credentials_of_an_entry_do_not_pass_to_the_next_with_its_name() {
    let domain = domain();
    let registry = start(&[domain.url()], "0s");
    let token = signed_in(&registry, "alice").create_token("3600");
    // An account without a subject keeps its tokens when it gets one.
    domain.set(&dn("alice"), "objectGUID", "first");
    signed_in(&registry, "alice");
    domain.withhold(&dn("alice"), "objectGUID");
    let mut former = signed_in(&registry, "alice");
    let issued = exchange(&registry, "alice", &token).expect(200);

    domain.set(&dn("alice"), "objectGUID", "second");
    exchange(&registry, "alice", &token).expect(401);
    assert_eq!(push_status(&registry, &issued), 401);
    assert!(!former.is_signed_in());
    let own = signed_in(&registry, "alice").create_token("3600");
    exchange(&registry, "alice", &own).expect(200);
    exchange(&registry, "alice", &token).expect(401);
    run_cli(&registry, &["user", "forget", "ldap:alice"]).expect_exit(0);
}

#[test]
fn an_expiry_that_cannot_be_read_is_reported() {
    let domain = domain();
    domain.withhold(&dn("alice"), "accountExpires");
    let registry = start(&[domain.url()], "0s");
    exchange(&registry, "alice", PASSWORD).expect(200);
    exchange(&registry, "registry", SERVICE_PASSWORD).expect(200);
    assert!(findings(&registry, "services").contains("no accountExpires"));
    domain.set(&dn("alice"), "accountExpires", IN_2234);
    exchange(&registry, "alice", PASSWORD).expect(200);
    assert_eq!(findings(&registry, "services"), "");
}

#[test]
fn a_refused_service_account_raises_a_condition_until_a_login_succeeds() {
    let domain = domain();
    let registry = start(&[domain.url()], "0s");
    let doctor = || run_cli(&registry, &["doctor", "--strict"]);

    for name in ["alice", "stranger", "OTHER\\stranger"] {
        for guess in 0..4 {
            exchange(&registry, name, &guess.to_string()).expect(401);
        }
        assert_eq!(findings(&registry, "services"), "");
    }

    domain.set_refusal(&dn("registry"), Some("532"));
    exchange(&registry, "alice", PASSWORD).expect_error(503, "UNAVAILABLE");
    let report = doctor().expect_exit(8).stdout;
    assert!(
        report.contains("its password has expired (data 532)"),
        "{report}"
    );
    assert!(!report.contains(SERVICE_PASSWORD));
    assert!(registry.client().is_ready());
    // A local login works, and proves nothing about the directory.
    exchange(&registry, "root", PASSWORD).expect(200);
    assert_eq!(conditions(&registry, "dependency_failing").len(), 1);

    domain.set_refusal(&dn("registry"), None);
    exchange(&registry, "alice", PASSWORD).expect(200);
    assert_eq!(findings(&registry, "services"), "");
}

#[test]
fn the_next_url_serves_if_the_first_is_silent_or_closed() {
    let domain = domain();
    // The kernel accepts connections, and nothing responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for port in [silent.local_addr().unwrap().port(), free_port()] {
        let registry = start(&[format!("ldap://127.0.0.1:{port}"), domain.url()], "0s");
        for _ in 0..4 {
            exchange(&registry, "alice", PASSWORD).expect(200);
        }
        assert!(conditions(&registry, "dependency_failing").is_empty());
    }
    silent.set_nonblocking(true).unwrap();
    let attempts = silent.incoming().map_while(Result::ok).count();
    // Later logins start with the server that worked, and try the other only if it is slow.
    assert!((1..4).contains(&attempts), "{attempts}");
}

#[test]
fn a_bad_reply_fails_only_that_login() {
    let domain = domain();
    let registry = start(&[domain.url()], "0s");
    let levels = (0..100_000_u32).rev();
    let nested =
        levels.flat_map(|inner| [&[SEQUENCE, 0x84][..], &(inner * 6).to_be_bytes()].concat());
    let success: &[u8] = b"\x61\x07\x0a\x01\0\x04\0\x04\0";
    for (name, reply, status) in [
        (
            "latin1",
            b"\x61\x08\x0a\x01\x31\x04\0\x04\x01\xe9".to_vec(),
            401,
        ),
        ("latin1-dn", b"\x64\x05\x04\x01\xe9\x30\0".to_vec(), 503),
        ("empty", Vec::new(), 503),
        ("no-code", b"\x61\x06\x0a\0\x04\0\x04\0".to_vec(), 503),
        ("other-operation", [b"\x65", &success[1..]].concat(), 503),
        ("truncated", success[..6].to_vec(), 503),
        ("nested", nested.collect(), 503),
        ("large", [success, &vec![0; 2 << 20]].concat(), 503),
        ("valid", success.to_vec(), 200),
    ] {
        domain.add_user(name, "", PASSWORD);
        domain.set_reply(&dn(name), reply);
        assert_eq!(exchange(&registry, name, PASSWORD).status, status, "{name}");
        exchange(&registry, "alice", PASSWORD).expect(200);
    }
}

#[test]
fn a_silent_server_does_not_hide_the_error_of_another() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = [silent.local_addr().unwrap().port(), free_port()]
        .map(|port| format!("ldap://127.0.0.1:{port}"));
    let registry = start(&urls, "0s");
    exchange(&registry, "alice", PASSWORD).expect(503);
    registry.wait_for_log(&[&urls[0], "timed out", &urls[1], "refused"]);
}

#[test]
fn a_wrong_service_password_is_sent_once() {
    let stale = domain();
    stale.add_user("registry", "registry@corp.example", OTHER_PASSWORD);
    let registry = start(&[stale.url()], "0s");
    std::thread::scope(|scope| {
        for user in 0..12 {
            let registry = &registry;
            scope.spawn(move || exchange(registry, &format!("user{user}"), PASSWORD).status);
        }
    });
    for _ in 0..20 {
        exchange(&registry, "alice", PASSWORD).expect(503);
    }
    assert!(findings(&registry, "services").contains("the password is wrong"));
    assert_eq!(stale.wrong_passwords(&dn("registry")), 1);
}

#[test]
fn the_service_password_may_change_in_its_file_first() {
    let domain = domain();
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    fs::write(path, SERVICE_PASSWORD).unwrap();
    let registry = start_with(&[domain.url()], "0s", "bindpasswordfile", path);
    exchange(&registry, "alice", PASSWORD).expect(200);

    fs::write(path, OTHER_PASSWORD).unwrap();
    registry.wait_for_log(&["reloaded", "auth.ldap.bindpassword"]);
    exchange(&registry, "alice", PASSWORD).expect(200);
    domain.set_refusal(&dn("registry"), Some("532"));
    exchange(&registry, "alice", PASSWORD).expect(503);
    assert_eq!(domain.wrong_passwords(&dn("registry")), 0);

    domain.set_refusal(&dn("registry"), None);
    domain.add_user("registry", "registry@corp.example", OTHER_PASSWORD);
    for _ in 0..3 {
        exchange(&registry, "alice", PASSWORD).expect(200);
    }
    assert_eq!(domain.wrong_passwords(&dn("registry")), 1);
}

#[test]
fn a_wrong_password_is_not_sent_again_until_the_password_changes() {
    let domain = domain();
    let registry = start(&[domain.url()], "0s");
    for _ in 0..3 {
        exchange(&registry, "alice", OTHER_PASSWORD).expect(401);
        exchange(&registry, "alice", PASSWORD).expect(200);
    }
    assert_eq!(domain.wrong_passwords(&dn("alice")), 1);
    domain.add_user("alice", "alice@corp.example", OTHER_PASSWORD);
    domain.set(&dn("alice"), "pwdLastSet", IN_2019);
    exchange(&registry, "alice", OTHER_PASSWORD).expect(200);
}

#[test]
fn a_denial_mentions_groups_that_are_unknown() {
    let registry = start(&[domain().url()], "0s");
    for (user, is_unknown) in [("ldap:bob", true), ("bob", false)] {
        let output = run_cli(&registry, &["access", "test", user, "push", "team/app"]);
        assert_eq!(output.expect_exit(8).stdout.contains("--group"), is_unknown);
    }
}

#[test]
fn a_name_that_resolves_does_not_hide_a_failing_group_search() {
    let mut registry = start(&[domain().url()], "0s");
    registry.variable(
        "REGISTRY_AUTH_LDAP_GROUPBASEDN",
        "OU=Grups,DC=corp,DC=example",
    );
    registry.restart();
    for name in ALIASES.repeat(2) {
        exchange(&registry, name, PASSWORD).expect(503);
    }
    assert!(findings(&registry, "services").contains("OU=Grups"));
}

#[test]
fn settings_that_match_no_user_are_reported() {
    let mut registry = start(&[domain().url()], "0s");
    registry.variable("REGISTRY_AUTH_LDAP_USERNAMEATTRIBUTE", "uid");
    registry.restart();
    exchange(&registry, "alice", PASSWORD).expect(401);
    assert!(findings(&registry, "services").contains("(uid=*)"));
}

#[test]
fn every_form_of_a_name_has_one_identity() {
    let registry = start(&[domain().url()], "1h");
    for name in ALIASES
        .into_iter()
        .chain(["corp\\ALICE", "Alice@Corp.Example", "alice"])
    {
        assert_eq!(identity(&registry, name, PASSWORD), "ldap:alice", "{name}");
        let token = signed_in(&registry, name).create_token("3600");
        assert_eq!(identity(&registry, name, &token), "ldap:alice", "{name}");
    }
}

#[test]
fn every_form_of_a_name_shares_the_guessing_limit() {
    let domain = domain();
    for alias in ALIASES {
        let registry = start(&[domain.url()], "1h");
        exchange(&registry, "alice", PASSWORD).expect(200);
        // Neither form alone reaches the limit of five.
        let guesses = ["alice", alias].repeat(4).into_iter().enumerate();
        let statuses: BTreeSet<_> = guesses
            .map(|(guess, name)| exchange(&registry, name, &guess.to_string()).status)
            .collect();
        assert_eq!(statuses, BTreeSet::from([401, 429]), "{alias}");
    }
}

#[test]
fn a_principal_name_may_start_with_another_account_name() {
    let domain = domain();
    domain.add_user("bob", "bob.smith@corp.example", PASSWORD);
    domain.add_user("robert", "bob@corp.example", OTHER_PASSWORD);
    let registry = start(&[domain.url()], "1h");
    for (name, password, wrong, expected) in [
        ("bob", PASSWORD, OTHER_PASSWORD, "ldap:bob"),
        ("bob@corp.example", OTHER_PASSWORD, PASSWORD, "ldap:robert"),
        ("CORP\\bob", PASSWORD, OTHER_PASSWORD, "ldap:bob"),
        (
            "robert@corp.example",
            OTHER_PASSWORD,
            PASSWORD,
            "ldap:robert",
        ),
    ] {
        assert_eq!(identity(&registry, name, password), expected);
        exchange(&registry, name, wrong).expect(401);
    }
}

#[test]
fn foreign_domains_and_ambiguous_names_are_refused() {
    let domain = domain();
    let sibling = format!("CN=SALES,CN=Partitions,CN=Configuration,{BASE}");
    domain.set(&sibling, "nETBIOSName", "SALES");
    domain.set(&sibling, "nCName", "DC=sales,DC=example");
    domain.add_user("carol", "c@corp.example", PASSWORD);
    domain.set(
        &dn("not a person"),
        "userPrincipalName",
        "carol@corp.example",
    );
    domain.add_user("castor", "twin@corp.example", PASSWORD);
    domain.add_user("pollux", "twin@corp.example", PASSWORD);
    let registry = start(&[domain.url()], "1h");
    exchange(&registry, "alice", PASSWORD).expect(200);
    for name in [
        "alice@other.example",
        "OTHER\\alice",
        "SALES\\alice",
        "*\\alice",
        "\\alice",
        "alice@*",
        "carol@corp.example",
        "CORP\\",
        "twin@corp.example",
    ] {
        assert_eq!(exchange(&registry, name, PASSWORD).status, 401, "{name}");
    }
}

#[test]
fn a_local_user_of_the_same_name_stays_separate() {
    let domain = domain();
    domain.add_user("root", "root@corp.example", OTHER_PASSWORD);
    let registry = start(&[domain.url()], "1h");
    for alias in ["root@corp.example", "CORP\\root"] {
        assert_eq!(identity(&registry, alias, OTHER_PASSWORD), "ldap:root");
        let issued = exchange(&registry, alias, OTHER_PASSWORD);
        assert_eq!(push_status(&registry, &issued), 403);
        exchange(&registry, alias, PASSWORD).expect(401);
    }
    exchange(&registry, "root", OTHER_PASSWORD).expect(401);
    assert!(
        (0..12).any(|guess| exchange(&registry, "CORP\\root", &guess.to_string()).status == 429)
    );
    assert_eq!(identity(&registry, "root", PASSWORD), "root");
}

#[test]
fn the_log_says_why_a_bind_was_refused() {
    let domain = domain();
    let registry = start(&[domain.url()], "0s");
    let mut visitor = signed_in(&registry, "alice");
    for (password, code, reason) in [
        (OTHER_PASSWORD, None, "the password is wrong"),
        (PASSWORD, Some("532"), "its password has expired"),
        (PASSWORD, Some("773"), "its password must be changed"),
        (PASSWORD, Some("775"), "it is locked out"),
    ] {
        domain.set_refusal(&dn("alice"), code);
        Visitor::of(&registry)
            .sign_in("alice", password)
            .expect(401);
        registry.wait_for_log(&["LDAP bind refused", &dn("alice"), reason]);
        assert!(!registry.logs().contains(password));
    }
    assert!(conditions(&registry, "dependency_failing").is_empty());
    assert!(visitor.is_signed_in());
}
