//! Ended accounts in 389 Directory Server, with the attributes and permissions of FreeIPA.

use std::fs;
use std::process::Command;

use roadstead_tests::cli::run_cli;
use roadstead_tests::process::free_port;
use roadstead_tests::visitor::{Visitor, exchange, push_status};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::json;
use tempfile::TempDir;

use super::service::Service;

const PASSWORD: &str = "hunter2";
const RULES: &str = "rules: [{repositories: ['**'], actions: [push], users: ['*']}]";
const PAST: &str = "20200101000000Z";

struct Directory {
    _server: Service,
    files: TempDir,
    url: String,
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("the program is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Fills in the package's template, because `dscreate` writes outside a temporary directory.
fn configuration(directory: &str, port: u16) -> String {
    let template = fs::read_to_string("/usr/share/dirsrv/data/template-dse.ldif");
    let hash = output(Command::new("pwdhash").args(["-s", "SSHA512", PASSWORD]));
    let user = output(Command::new("id").arg("-un"));
    let value = |name: &str| match name {
        "schema_dir" => format!("{directory}/schema"),
        "db_dir" | "db_home_dir" => format!("{directory}/db"),
        "db_lib" => "bdb".to_owned(),
        "ds_passwd" => hash.clone(),
        "ds_port" => format!("{port}\nnsslapd-listenhost: 127.0.0.1"),
        "ds_suffix" => "dc=test".to_owned(),
        "ds_user" => user.clone(),
        "fqdn" => "localhost".to_owned(),
        "ldapi" => format!("{directory}/ldapi"),
        "ldapi_enabled" | "ldapi_autobind" => "off".to_owned(),
        "rootdn" => "cn=admin".to_owned(),
        _ => directory.to_owned(),
    };
    let template = template.expect("389 Directory Server is installed");
    let parts = template.split('%').enumerate();
    let filled = parts.map(|(index, part)| match index % 2 {
        0 => part.to_owned(),
        _ => value(part),
    });
    let plugin = "acct_policy_init\nnsslapd-pluginType: object\nnsslapd-pluginEnabled:";
    String::from_iter(filled).replace(&format!("{plugin} off"), &format!("{plugin} on"))
}

impl Directory {
    fn start() -> Self {
        let (files, port) = (TempDir::new().expect("a directory"), free_port());
        let (path, address) = (files.path(), format!("127.0.0.1:{port}"));
        fs::create_dir(path.join("schema")).expect("a writable directory");
        for (from, to) in [
            (
                "/usr/share/dirsrv/data/60kerberos.ldif",
                "schema/60kerberos.ldif",
            ),
            (
                "/etc/dirsrv/config/slapd-collations.conf",
                "slapd-collations.conf",
            ),
            ("/etc/dirsrv/config/certmap.conf", "certmap.conf"),
        ] {
            fs::copy(from, path.join(to)).expect(from);
        }
        let settings = configuration(&path.display().to_string(), port);
        fs::write(path.join("dse.ldif"), settings).expect("a writable directory");
        let mut command = Command::new("/usr/sbin/ns-slapd");
        command.args(["-d", "0", "-D"]).arg(path);
        let server = Service::start(command.arg("-i").arg(path.join("pid")), &address);
        let directory = Self {
            _server: server,
            files,
            url: format!("ldap://{address}"),
        };
        directory.change(include_str!("directory_server.ldif"));
        directory
    }

    fn client(&self, program: &str, dn: &str) -> Command {
        let mut command = Command::new(program);
        command.args(["-x", "-H", &self.url, "-D", dn, "-w", PASSWORD]);
        command
    }

    fn change(&self, ldif: &str) {
        let file = self.files.path().join("change.ldif");
        fs::write(&file, ldif).expect("a writable directory");
        output(self.client("ldapadd", "cn=admin").arg("-f").arg(file));
    }

    fn add_user(&self, name: &str) {
        self.change(&format!(
            "dn: uid={name},dc=test\nobjectClass: inetOrgPerson\nobjectClass: krbPrincipalAux\n\
             objectClass: ipaObject\nuid: {name}\ncn: {name}\nsn: Example\n\
             krbPrincipalName: {name}@TEST\nuserPassword: {PASSWORD}\n"
        ));
    }

    fn set(&self, name: &str, attribute: &str, value: &str) {
        self.change(&format!(
            "dn: uid={name},dc=test\nchangetype: modify\nreplace: {attribute}\n{attribute}: {value}\n"
        ));
    }

    fn accepts(&self, dn: &str) -> bool {
        let bound = self.client("ldapwhoami", dn).output();
        bound.expect("the program is installed").status.success()
    }

    fn registry(&self, is_bound: bool) -> Registry {
        let mut ldap = json!({
            "url": self.url,
            "starttls": false,
            "userbasedn": "dc=test",
            "cachettl": "0s",
        });
        if is_bound {
            ldap["binddn"] = json!("cn=registry,dc=test");
            ldap["bindpassword"] = json!("service-secret");
        }
        let setup = Setup::default().with("auth", &format!("ldap: {ldap}"));
        Registry::start(setup.with("access", RULES))
    }
}

/// Signs in as a new user, and requires that only the second change ends the account.
fn check_ending(harmless: impl Fn(&Directory), ending: impl Fn(&Directory)) {
    let directory = Directory::start();
    let registry = directory.registry(true);
    directory.add_user("alice");
    let mut visitor = Visitor::of(&registry);
    visitor.sign_in("alice", PASSWORD).expect(303);
    let token = visitor.create_token("3600");
    let test = || run_cli(&registry, &["access", "test", "ldap:alice", "push", "app"]);

    harmless(&directory);
    let issued = exchange(&registry, "alice", &token);
    assert_eq!(push_status(&registry, &issued), 202);
    assert!(visitor.is_signed_in());
    test().expect_exit(0);

    ending(&directory);
    assert_eq!(push_status(&registry, &issued), 401);
    exchange(&registry, "alice", PASSWORD).expect(401);
    exchange(&registry, "alice", &token).expect(401);
    assert!(!visitor.is_signed_in());
    test().expect_exit(8);
}

#[test]
fn an_expired_principal_ends_but_an_expired_password_does_not() {
    check_ending(
        |directory| {
            directory.set("alice", "krbPrincipalExpiration", "22000101000000Z");
            directory.set("alice", "krbPasswordExpiration", PAST);
        },
        |directory| directory.set("alice", "krbPrincipalExpiration", PAST),
    );
}

#[test]
fn a_disabled_account_ends() {
    check_ending(
        |directory| directory.set("alice", "nsAccountLock", "FALSE"),
        |directory| directory.set("alice", "nsAccountLock", "TRUE"),
    );
}

#[test]
fn a_preserved_account_ends() {
    check_ending(
        |_| {},
        |directory| {
            directory.change(
                "dn: uid=alice,dc=test\nchangetype: modrdn\nnewrdn: uid=alice\ndeleteoldrdn: 0\n\
                 newsuperior: cn=preserved,dc=test\n",
            );
            until("the server locks the entry", LONG, || {
                (!directory.accepts("uid=alice,cn=preserved,dc=test")).then_some(())
            });
        },
    );
}

#[test]
fn an_account_ends_at_its_inactivity_limit() {
    check_ending(
        |directory| {
            directory.set("alice", "lastLoginTime", "22000101000000Z");
            directory.set("alice", "acctPolicySubentry", "cn=one day,dc=test");
        },
        |directory| {
            directory.set("alice", "lastLoginTime", PAST);
            assert!(!directory.accepts("uid=alice,dc=test"));
        },
    );
}

#[test]
fn a_search_that_cannot_see_the_endings_is_reported() {
    let directory = Directory::start();
    directory.add_user("alice");
    for is_bound in [false, true] {
        let registry = directory.registry(is_bound);
        exchange(&registry, "alice", PASSWORD).expect(200);
        let report = run_cli(&registry, &["doctor"]).stdout;
        let is_reported = report.contains("no nsAccountLock or krbPrincipalExpiration");
        assert_eq!(is_reported, !is_bound, "{report}");
    }
}
