//! The documented Keycloak example, with a real Keycloak.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::get_current_timestamp;
use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::process::{self, free_port};
use roadstead_tests::setup::faketime;
use roadstead_tests::visitor::{Visitor, attribute, exchange, push_status, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::web_login::WebLogin;
use roadstead_tests::{Client, Registry, Response};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::example::{self, HOST};
use super::service::Service;

const START_TIMEOUT: Duration = Duration::from_mins(20);

fn realm() -> Value {
    // An imported user does not get the default roles, which include `offline_access`.
    let user = |name: &str, groups: &[&str]| {
        let roles = if name == "dave" {
            vec![]
        } else {
            vec!["default-roles-company"]
        };
        json!({
            "realmRoles": roles,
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
        "users": [user("alice", &["developers"]), user("bob", &[]), user("carol", &["platform"]), user("dave", &["developers"])],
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
    fs::write(directory.path().join("clock"), "+0").expect("a writable directory");
    let mut command = Command::new(directory.path().join("bin/kc.sh"));
    command
        .args(["start-dev", "--import-realm", "--http-host=127.0.0.1"])
        .arg(format!("--http-port={port}"))
        .env("KC_BOOTSTRAP_ADMIN_USERNAME", "admin")
        .env("KC_BOOTSTRAP_ADMIN_PASSWORD", "hunter2")
        .env("LD_PRELOAD", faketime())
        .env("FAKETIME_TIMESTAMP_FILE", directory.path().join("clock"))
        .env("FAKETIME_CACHE_DURATION", "1")
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .env("FAKETIME_FORCE_MONOTONIC_FIX", "0")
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
    let mut call_back = |response: &Response| {
        let callback = response.header("location").strip_prefix(HOST);
        let back = visitor.get(callback.expect("the public URL")).expect(303);
        back.header("location").to_owned()
    };
    let page = call_back(&submitted);
    assert_eq!(page.starts_with("http"), name == "dave", "{page}");
    if name == "dave" {
        // He may not have offline access, so the registry asks again without it.
        return call_back(&provider.get(&page).expect(302));
    }
    page
}

/// Returns an access token of Keycloak's administrator.
fn admin_token(keycloak: &Client) -> String {
    let mut administrator = Visitor {
        client: keycloak.clone(),
        cookies: BTreeMap::new(),
    };
    let fields = [
        ("grant_type", "password"),
        ("client_id", "admin-cli"),
        ("username", "admin"),
        ("password", "hunter2"),
    ];
    let login = administrator.post("/realms/master/protocol/openid-connect/token", &fields);
    let login = login.expect(200).json();
    login["access_token"].as_str().expect("a token").to_owned()
}

/// Sets Keycloak's clock ahead, and then the registry's.
fn set_clocks(keycloak: &Client, directory: &Path, minutes: u64) {
    let set = |name: &str| {
        let draft = directory.join("draft");
        fs::write(&draft, format!("+{minutes}m")).expect("a writable directory");
        fs::rename(draft, directory.join(name)).expect("a writable directory");
    };
    let wanted = get_current_timestamp() + minutes * 60;
    set("clock");
    until("Keycloak's clock is set", LONG, || {
        let claims: Value = insecure_decode_claims(admin_token(keycloak)).expect("a JWT");
        (claims["iat"].as_u64() >= Some(wanted)).then_some(())
    });
    set("registry-clock");
}

fn disable(keycloak: &Client, name: &str) {
    let bearer = format!("Bearer {}", admin_token(keycloak));
    let request = |method, rest: String| {
        let request = keycloak.request(method, &format!("/admin/realms/company/users{rest}"));
        request.header("authorization", &bearer)
    };
    let found = request("GET", format!("?username={name}")).send();
    let found = found.expect(200).json();
    let id = found[0]["id"].as_str().expect("an ID");
    let update = request("PUT", format!("/{id}")).header("content-type", "application/json");
    update.body(r#"{"enabled":false}"#).send().expect(204);
}

/// Moves the clocks of both servers past the 30 idle minutes that end an ordinary refresh token.
fn check_hourly(registry: &Registry, keycloak: &Client, directory: &Path, tokens: &[String]) {
    let status = |token: &String| exchange(registry, "token", token).status;
    let confirmed_at = |name: &str| {
        let asked = [
            "access", "test", name, "push", "team/app", "--output", "json",
        ];
        let answer: Value = serde_json::from_str(&run_cli(registry, &asked).stdout).expect("JSON");
        answer["groups_as_of_unix_ms"].clone()
    };
    for minutes in [61, 122] {
        let before = ["oidc:alice", "oidc:bob"].map(|name| (name, confirmed_at(name)));
        set_clocks(keycloak, directory, minutes);
        until("the users are checked", LONG, || {
            (before
                .iter()
                .all(|(name, time)| confirmed_at(name) != *time))
            .then_some(())
        });
    }
    let issued = exchange(registry, "token", &tokens[0]);
    assert_eq!(push_status(registry, &issued), 202);
    disable(keycloak, "alice");
    set_clocks(keycloak, directory, 183);
    until("Alice's token is paused", LONG, || {
        (status(&tokens[0]) == 401).then_some(())
    });
    let refusal = exchange(registry, "token", &tokens[0]);
    assert!(text(&refusal).contains("has refused its user"));
    assert_eq!(Vec::from_iter(tokens.iter().map(status)), [401, 200, 200]);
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
    let [keys, clock] = ["keys", "registry-clock"].map(|name| directory.path().join(name));
    fs::write(&keys, "k".repeat(32)).unwrap();
    fs::write(&clock, "+0").unwrap();
    for (name, value) in [
        ("REGISTRY_SECRETS_KEYFILE", keys.to_str().unwrap()),
        ("ROADSTEAD_PROVIDER_SCAN_MS", "100"),
        ("LD_PRELOAD", faketime().to_str().unwrap()),
        ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ] {
        registry.variable(name, value);
    }
    registry.run();
    let mut tokens = Vec::new();
    // Bob has no groups claim, so his sign-in also queries UserInfo.
    for (name, groups, status) in [
        ("alice", json!(["oidc:/developers"]), 202),
        ("bob", json!([]), 403),
        ("dave", json!(["oidc:/developers"]), 202),
    ] {
        let mut visitor = Visitor::of(&registry);
        sign_in(&mut visitor, &client, "/ui/login/oidc", name);
        let account = run_cli_json(&registry, &["user", "show", &format!("oidc:{name}")]);
        assert_eq!(account["groups"], groups);
        let token = visitor.create_token("86400");
        let issued = exchange(&registry, "token", &token);
        assert_eq!(push_status(&registry, &issued), status);
        tokens.push(token);
    }
    create_a_robot_from_the_cli(&registry, &client);
    check_hourly(&registry, &client, directory.path(), &tokens);
}
