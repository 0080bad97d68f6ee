//! Users and groups from OpenLDAP.

use std::fs;
use std::process::Command;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::process::free_port;
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{Visitor, exchange, push_status};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::service::Service;

const PASSWORD: &str = "hunter2";
const TLS: &str = "TLSCertificateFile tls.crt\nTLSCertificateKeyFile tls.key\n";
const RULES: &str = "\
groups: {admins: [root]}
rules: [{repositories: ['**'], actions: [push], users: [bob], groups: [admins, 'ldap:developers']}]";

struct Directory {
    server: Service,
    ca: Authority,
    ldap: String,
    ldaps: String,
}

/// Builds a command for a system program that runs in the authority's temporary directory.
fn command(ca: &Authority, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command
        .args(words)
        .current_dir(ca.file(""))
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin");
    command
}

fn run(command: &mut Command) {
    let output = command.output().expect("the program is installed");
    assert!(output.status.success(), "{output:?}");
}

impl Directory {
    fn start(settings: &str) -> Self {
        Self::start_with(settings, Authority::new())
    }

    fn start_with(settings: &str, ca: Authority) -> Self {
        for (name, text) in [
            (
                "slapd.conf",
                [settings, include_str!("slapd.conf")].concat().as_str(),
            ),
            ("directory.ldif", include_str!("directory.ldif")),
            ("password", "\u{feff}service-secret\r\n"),
            (
                "htpasswd",
                format!("root:{}", bcrypt::hash("local", 4).expect("a hash")).as_str(),
            ),
        ] {
            fs::write(ca.file(name), text).expect("a writable directory");
        }
        run(&mut command(&ca, "slapadd -f slapd.conf -l directory.ldif"));
        let address = format!("127.0.0.1:{}", free_port());
        let (ldap, ldaps) = (
            format!("ldap://{address}"),
            format!("ldaps://127.0.0.1:{}", free_port()),
        );
        let mut slapd = command(&ca, "slapd -d stats -f slapd.conf -h");
        let server = Service::start(slapd.arg(format!("{ldaps} {ldap}")), &address);
        Self {
            server,
            ca,
            ldap,
            ldaps,
        }
    }

    fn registry(&self, overrides: &Value) -> Registry {
        let mut ldap = json!({
            "url": self.ldap,
            "ca": self.ca.path(),
            "binddn": "cn=admin,dc=test",
            "bindpasswordfile": self.ca.file("password"),
            "userbasedn": "dc=test",
            "groupbasedn": "dc=test",
            "cachettl": "1h",
        });
        for (key, value) in overrides.as_object().expect("a map") {
            ldap[key] = value.clone();
        }
        let htpasswd = json!({ "realm": "test", "path": self.ca.file("htpasswd") });
        let auth = format!("ldap: {ldap}\nhtpasswd: {htpasswd}");
        Registry::start(
            Setup::default()
                .with("auth", &auth)
                .with("access", RULES)
                .with("log", "level: debug"),
        )
    }

    /// Replaces an attribute, even one that only the server normally writes.
    fn replace(&self, dn: &str, attribute: &str, value: &str) {
        let change =
            format!("dn: {dn}\nchangetype: modify\nreplace: {attribute}\n{attribute}: {value}\n");
        fs::write(self.ca.file("change.ldif"), change).expect("a writable directory");
        let line = "ldapmodify -x -D cn=admin,dc=test -w service-secret -e relax -f change.ldif -H";
        run(command(&self.ca, line).arg(&self.ldap));
    }

    fn delete(&self, dn: &str) {
        let line = "ldapdelete -x -D cn=admin,dc=test -w service-secret -H";
        run(command(&self.ca, line).arg(&self.ldap).arg(dn));
    }
}

#[test]
fn docker_logs_in_over_starttls_and_ldaps() {
    let directory = Directory::start(&format!("{TLS}security tls=1\n"));
    for url in [&directory.ldap, &directory.ldaps] {
        let mut registry = directory.registry(&json!({ "url": url }));
        // Without a daemon at this socket, the client contacts the registry itself.
        let login = format!(
            "docker --config . -H unix://{} login {} -u alice -p",
            directory.ca.file("absent").display(),
            registry.address()
        );
        run(command(&directory.ca, &login).arg(PASSWORD));
        assert!(
            !command(&directory.ca, &login)
                .arg("wrong")
                .output()
                .unwrap()
                .status
                .success()
        );
        registry.wait_for_log(&["access denied", "ldap:alice"]);
        let issued = exchange(&registry, "ALICE", PASSWORD);
        // The groups do not depend on the cache of the node that issued the token.
        registry.restart();
        assert_eq!(push_status(&registry, &issued), 202);
    }
}

#[test]
fn no_password_is_sent_without_verified_tls() {
    let (plain, secure, other) = (
        Directory::start(""),
        Directory::start(TLS),
        Authority::new(),
    );
    for url in [&plain.ldap, &secure.ldap, &secure.ldaps] {
        let registry = secure.registry(&json!({ "url": url, "ca": other.path() }));
        exchange(&registry, "alice", PASSWORD).expect_error(503, "UNAVAILABLE");
        registry.wait_for_log(&["cannot connect to", url.as_str()]);
    }
    assert!(
        ![&plain, &secure]
            .iter()
            .any(|it| it.server.output().contains("BIND"))
    );
    exchange(
        &plain.registry(&json!({ "starttls": false })),
        "alice",
        PASSWORD,
    )
    .expect(200);
}

#[test]
fn a_changed_ca_file_is_used_without_a_restart() {
    let directory = Directory::start(TLS);
    let other = Authority::new();
    let registry = directory.registry(&json!({ "ca": other.path(), "cachettl": "0s" }));
    exchange(&registry, "alice", PASSWORD).expect(503);
    fs::copy(directory.ca.path(), other.path()).unwrap();
    let becomes = |status: u16| {
        until("the file is reread", LONG, || {
            (exchange(&registry, "alice", PASSWORD).status == status).then_some(())
        });
    };
    becomes(200);
    fs::copy(Authority::new().path(), other.path()).unwrap();
    becomes(503);
}

#[test]
fn names_are_literal_unambiguous_and_separate_from_local_ones() {
    let directory = Directory::start(TLS);
    let registry = directory.registry(&json!({}));
    for name in [
        "*",
        "al*",
        "alice)(uid=*",
        "\\61lice",
        "(",
        "alice ",
        "twin",
        "root",
        PASSWORD,
    ] {
        exchange(&registry, name, PASSWORD).expect(401);
    }
    for password in ["", "\0", "*"] {
        exchange(&registry, "alice", password).expect(401);
        Visitor::of(&registry)
            .sign_in("alice", password)
            .expect(401);
    }
    for (name, password, status) in [
        ("bob", PASSWORD, 403),
        ("Root", PASSWORD, 403),
        ("root", "local", 202),
    ] {
        assert_eq!(
            push_status(&registry, &exchange(&registry, name, password)),
            status
        );
    }
    registry.wait_for_log(&["access denied", "ldap:root"]);
    assert!(!registry.logs().contains(PASSWORD) && !registry.logs().contains("service-secret"));
}

#[test]
fn repeated_passwords_are_cached_and_guesses_are_throttled() {
    let directory = Directory::start(TLS);
    let registry = directory.registry(&json!({}));
    for _ in 0..3 {
        exchange(&registry, "bob", PASSWORD).expect(200);
        exchange(&registry, "Bob", "outdated").expect(401);
    }
    assert_eq!(
        directory
            .server
            .output()
            .matches("cn=Bob,dc=test\" method")
            .count(),
        2
    );
    assert!((0..12).any(|guess| exchange(&registry, "bob", &guess.to_string()).status == 429));
}

#[test]
fn directory_changes_and_outages_reach_sessions_and_tokens() {
    let directory = Directory::start(TLS);
    let registry = directory.registry(&json!({ "cachettl": "200ms" }));
    let mut visitor = Visitor::of(&registry);
    visitor.sign_in("alice", PASSWORD).expect(303);
    let mut leaving = Visitor::of(&registry);
    leaving.sign_in("alice", PASSWORD).expect(303);
    let token = visitor.create_token("3600");
    let issued = [PASSWORD, token.as_str()].map(|password| exchange(&registry, "alice", password));
    let becomes = |status: u16| {
        until("the change applies", LONG, || {
            issued
                .iter()
                .all(|it| push_status(&registry, it) == status)
                .then_some(())
        });
    };
    becomes(202);
    directory.delete("cn=developers,dc=test");
    becomes(403);
    directory.delete("cn=Alice (Ops),dc=test");
    becomes(401);
    assert!(!visitor.is_signed_in());
    drop(directory.server);
    becomes(503);
    let sessions = || run_cli_json(&registry, &["user", "show", "ldap:alice"])["sessions"].clone();
    assert_eq!(sessions(), 2);
    leaving.submit("/ui/logout", &[]).expect(303);
    assert!(!leaving.cookies.contains_key("roadstead_session"));
    assert_eq!(sessions(), 1);
    visitor.sign_in("root", "local").expect(303);
    assert!(visitor.is_signed_in());
}

#[test]
fn rules_ignore_case_and_include_the_primary_group() {
    let directory = Directory::start(TLS);
    let mut registry = directory.registry(&json!({}));
    for (subject, allowed, denied) in [
        ("users: ['ldap:BOB']", "Bob", "alice"),
        ("groups: ['ldap:Developers']", "alice", "bob"),
        // Only Carol's SID is also valid UTF-8.
        ("groups: ['ldap:DOMAIN users']", "carol", "bob"),
        ("groups: ['ldap:domain users']", "dave", "alice"),
        (
            "users: ['ldap:bob'], groups: ['ldap:Foreign Users']",
            "bob",
            "carol",
        ),
    ] {
        let rules = format!("[{{repositories: ['**'], actions: [push], {subject}}}]");
        registry.variable("REGISTRY_ACCESS_RULES", &rules);
        registry.restart();
        for (name, status) in [(allowed, 202), (denied, 403)] {
            let issued = exchange(&registry, name, PASSWORD);
            assert_eq!(push_status(&registry, &issued), status, "{name}: {subject}");
        }
    }
}

#[test]
fn a_failed_group_search_fails_the_sign_in_and_changes_nothing() {
    let directory = Directory::start(TLS);
    let mut registry = directory.registry(&json!({}));
    Visitor::of(&registry)
        .sign_in("alice", PASSWORD)
        .expect(303);
    let before = run_cli_json(&registry, &["user", "show", "ldap:alice"]);
    registry.variable("REGISTRY_AUTH_LDAP_GROUPBASEDN", "ou=missing,dc=test");
    registry.restart();
    Visitor::of(&registry)
        .sign_in("alice", PASSWORD)
        .expect(503);
    assert_eq!(
        run_cli_json(&registry, &["user", "show", "ldap:alice"]),
        before
    );
}

#[test]
fn a_self_signed_certificate_is_trusted_as_the_ca() {
    let ca = Authority::new();
    let line = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -keyout tls.key -out tls.crt";
    run(&mut command(&ca, line));
    let directory = Directory::start_with(TLS, ca);
    for url in [&directory.ldap, &directory.ldaps] {
        let registry =
            directory.registry(&json!({ "url": url, "ca": directory.ca.file("tls.crt") }));
        exchange(&registry, "alice", PASSWORD).expect(200);
    }
}

#[test]
fn password_change_ends_sessions_and_registry_tokens() {
    let directory = Directory::start(TLS);
    let registry = directory.registry(&json!({}));
    let mut visitor = Visitor::of(&registry);
    visitor.sign_in("alice", PASSWORD).expect(303);
    let token = visitor.create_token("3600");
    let issued = [PASSWORD, token.as_str()].map(|password| exchange(&registry, "alice", password));
    let line = "ldappasswd -x -D cn=admin,dc=test -w service-secret -s changed -H";
    run(command(&directory.ca, line).args([&directory.ldap, "cn=Alice (Ops),dc=test"]));
    // The new password makes the node read the entry before its cache expires.
    let mut owner = Visitor::of(&registry);
    owner.sign_in("alice", "changed").expect(303);
    assert!(owner.is_signed_in() && !visitor.is_signed_in());
    assert_eq!(issued.map(|it| push_status(&registry, &it)), [401, 202]);
    visitor.sign_in("alice", PASSWORD).expect(401);
}

#[test]
fn an_expired_or_locked_account_loses_its_password_token_and_session() {
    let dn = "cn=Alice (Ops),dc=test";
    for (attribute, harmless, ending) in [
        ("shadowExpire", "99999", "18000"),
        ("pwdEndTime", "22000101000000Z", "20200101000000Z"),
        // Wrong passwords record the time of the lockout. An administrator sets the year 0.
        ("pwdAccountLockedTime", "20200101000000Z", "000001010000Z"),
    ] {
        let directory = Directory::start(TLS);
        let registry = directory.registry(&json!({ "cachettl": "0s" }));
        let mut visitor = Visitor::of(&registry);
        visitor.sign_in("alice", PASSWORD).expect(303);
        let token = visitor.create_token("3600");

        directory.replace(dn, attribute, harmless);
        let issued = exchange(&registry, "alice", &token);
        assert_eq!(push_status(&registry, &issued), 202, "{attribute}");
        assert!(visitor.is_signed_in(), "{attribute}");

        directory.replace(dn, attribute, ending);
        assert_eq!(push_status(&registry, &issued), 401, "{attribute}");
        exchange(&registry, "alice", PASSWORD).expect(401);
        exchange(&registry, "alice", &token).expect(401);
        assert!(!visitor.is_signed_in(), "{attribute}");
        registry.wait_for_log(&["has expired", dn, attribute]);
    }
}

#[test]
fn access_is_explained_with_the_current_groups_or_else_dated() {
    let directory = Directory::start(TLS);
    let registry = directory.registry(&json!({}));
    Visitor::of(&registry)
        .sign_in("alice", PASSWORD)
        .expect(303);
    let config = registry.config().display().to_string();
    let check = |name: &str, is_allowed: bool| {
        let user = format!("ldap:{name}");
        for options in [&[][..], &["--config", &config]] {
            let command = [&["access", "test", &user, "push", "app"], options].concat();
            run_cli(&registry, &command).expect_exit(if is_allowed { 0 } else { 8 });
        }
        let status = push_status(&registry, &exchange(&registry, name, PASSWORD));
        assert_eq!(status == 202, is_allowed, "{name}");
    };
    let listed = |registry: &Registry| {
        let list = run_cli_json(registry, &["access", "list", "app"]);
        assert_eq!(list["is_complete"], false);
        let mut holders = list["holders"].as_array().unwrap().iter();
        let alice = holders.find(|holder| holder["name"] == "ldap:alice");
        alice.map(|holder| holder["status"].clone())
    };
    check("alice", true);
    check("bob", false);
    assert_eq!(listed(&registry), Some(json!("active")));

    // Bob has never signed in to the web UI, and Alice's last sign-in had the group.
    directory.replace("cn=developers,dc=test", "member", "cn=Bob,dc=test");
    check("alice", false);
    check("bob", true);
    assert_eq!(listed(&registry), None);

    directory.replace("cn=Alice (Ops),dc=test", "shadowExpire", "18000");
    assert_eq!(listed(&registry), Some(json!("inactive")));

    let mut registry = registry;
    registry.restart();
    drop(directory.server);
    let answer = run_cli_json(&registry, &["access", "test", "ldap:alice", "push", "app"]);
    assert!(answer["groups_as_of_unix_ms"].is_u64(), "{answer}");
    assert!(
        answer["notes"]
            .to_string()
            .contains("the directory did not respond")
    );
    assert_eq!(listed(&registry), Some(json!("unverified")));
}
