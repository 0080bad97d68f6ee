//! The documented Keycloak example, with a real Keycloak.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use roadstead_tests::cli::{CliOutput, run_cli_json};
use roadstead_tests::process::{self, free_port};
use roadstead_tests::visitor::{Visitor, attribute, exchange, push_status};
use roadstead_tests::wait::until;
use roadstead_tests::web_login::WebLogin;
use roadstead_tests::{Client, Registry};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::example::{self, HOST};
use super::service::Service;

const START_TIMEOUT: Duration = Duration::from_mins(20);

fn realm() -> Value {
    let user = |name: &str, groups: &[&str]| {
        json!({
            "username": name, "enabled": true, "groups": groups,
            "email": format!("{name}@example.test"), "firstName": name, "lastName": "Example",
            "credentials": [{"type": "password", "value": "hunter2"}],
        })
    };
    let mapper = json!({
        "name": "groups", "protocol": "openid-connect",
        "protocolMapper": "oidc-group-membership-mapper",
        "config": {"claim.name": "groups", "full.path": "true", "id.token.claim": "true"},
    });
    json!({
        "realm": "company", "enabled": true, "groups": [{"name": "developers"}, {"name": "platform"}],
        "clients": [{
            "clientId": "registry", "secret": "secret", "protocolMappers": [mapper],
            "redirectUris": [format!("{HOST}/ui/login/callback")],
        }],
        "users": [user("alice", &["developers"]), user("bob", &[]), user("carol", &["platform"])],
    })
}

/// Starts a copy of the distribution, because Keycloak writes to its own directory.
fn start(directory: &TempDir, port: u16) -> Service {
    let archive = env::var_os("KEYCLOAK").expect("KEYCLOAK is set; run `make keycloak`");
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "-xzf"])
        .arg(archive)
        .current_dir(directory);
    assert!(tar.status().expect("tar is installed").success());
    let import = directory.path().join("data/import");
    fs::create_dir_all(&import).expect("a writable directory");
    fs::write(import.join("company-realm.json"), realm().to_string())
        .expect("a writable directory");
    let mut command = Command::new(directory.path().join("bin/kc.sh"));
    command
        .args(["start-dev", "--import-realm", "--http-host=127.0.0.1"])
        .arg(format!("--http-port={port}"))
        .env("QUARKUS_ANALYTICS_DISABLED", "true")
        .env("JAVA_OPTS_APPEND", "-XX:TieredStopAtLevel=1");
    Service::spawn(&mut command)
}

/// Follows a sign-in link through Keycloak's form, and returns the page that it leads back to.
fn sign_in(visitor: &mut Visitor, keycloak: &Client, link: &str, name: &str) -> String {
    let mut provider = Visitor {
        client: keycloak.clone(),
        cookies: BTreeMap::new(),
    };
    let redirect = visitor.get(link).expect(303);
    let form = provider.get(redirect.header("location")).expect(200);
    let action = attribute(&form, " action").replace("&amp;", "&");
    let submitted = provider
        .post(&action, &[("username", name), ("password", "hunter2")])
        .expect(302);
    let callback = submitted.header("location").strip_prefix(HOST);
    let back = visitor.get(callback.expect("the public URL")).expect(303);
    back.header("location").to_owned()
}

/// Carol is an administrator only through her group at Keycloak.
fn create_a_robot_from_the_cli(registry: &Registry, keycloak: &Client) {
    let command = |line: &str| {
        let mut command = process::command();
        command.env(
            "ROADSTEAD_CONTEXTS",
            registry.directory().join("carol.json"),
        );
        command.args(line.split(' '));
        command
    };
    let address = registry.admin_address();
    let login = WebLogin::start(command(&format!("login --web http://{address}")));
    assert_eq!(login.url.as_str(), format!("{HOST}{}", login.page()));
    let mut browser = Visitor::of(registry);
    let redirect = browser.get(&login.page()).expect(303);
    let choice = browser.get(redirect.header("location")).expect(200);
    let link = attribute(&choice, "class=\"button wide primary\" href");
    let page = sign_in(&mut browser, keycloak, &link, "carol");
    assert_eq!(page, login.page());
    let code = login.confirm(&mut browser);
    let output = login.paste(&code).expect_exit(0);
    assert!(output.stdout.contains("oidc:carol (admin)"), "{output:?}");

    let created = command("robot create ci --grant team/**:pull").output();
    CliOutput::from(created.expect("the binary can be started")).expect_exit(0);
    let robots = run_cli_json(registry, &["robot", "list"]);
    assert_eq!(robots["robots"][0]["created_by"], "oidc:carol");
}

#[test]
#[ignore = "Keycloak takes minutes to start; run `make keycloak`"]
fn the_example_signs_in_users_with_their_groups() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
    let _server = start(&directory, port);
    let client = Client::new(&format!("127.0.0.1:{port}"));
    until("Keycloak serves the realm", START_TIMEOUT, || {
        let request = client.request("GET", "/realms/company/.well-known/openid-configuration");
        request
            .try_send()
            .ok()
            .filter(|response| response.status == 200)
    });
    let mut registry = example::registry(
        "Keycloak",
        &format!("http://127.0.0.1:{port}/realms/company"),
    );
    registry.variable(
        "REGISTRY_ACCESS_ROLES",
        "admin: {groups: ['oidc:/platform']}",
    );
    registry.run();
    // Bob has no groups claim, so his sign-in also queries UserInfo.
    for (name, groups, status) in [
        ("alice", json!(["oidc:/developers"]), 202),
        ("bob", json!([]), 403),
    ] {
        let mut visitor = Visitor::of(&registry);
        sign_in(&mut visitor, &client, "/ui/login/oidc", name);
        let account = run_cli_json(&registry, &["user", "show", &format!("oidc:{name}")]);
        assert_eq!(account["groups"], groups);
        let issued = exchange(&registry, "token", &visitor.create_token("3600"));
        assert_eq!(push_status(&registry, &issued), status);
    }
    create_a_robot_from_the_cli(&registry, &client);
}
