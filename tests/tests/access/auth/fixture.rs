//! Registries with users and rules, and clients with credentials.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use roadstead_tests::cli::run_cli_json;
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::Visitor;
use roadstead_tests::{Client, Registry, Setup};

pub(crate) const PASSWORD: &str = "correct:horse";
pub(crate) const HTPASSWD: &str = "htpasswd: {realm: test, path: '{folder}/htpasswd'}";
pub(crate) const RULES: &str = "\
groups:
  developers: [writer]
rules:
  - {repositories: [public/**], actions: [pull], anonymous: true}
  - {repositories: [team/**], actions: [pull], users: [reader, 'cert:node']}
  - {repositories: [team/**], actions: [push], groups: [developers, 'cert:builders']}
  - {repositories: [team/**], actions: [delete], users: [cleaner]}
  - {repositories: [shared/*], actions: [push], users: ['*']}
  - {repositories: ['**'], actions: [admin], users: [root]}";

pub(crate) fn entry(user: &str, password: &str) -> String {
    format!(
        "{user}:{}\n",
        bcrypt::hash(password, 4).expect("a valid cost")
    )
}

/// Replaces a file in one step, so that a node never loads half of it.
pub(crate) fn write(registry: &Registry, file: &str, contents: &str) {
    let [new, path] = ["new", file].map(|name| registry.directory().join(name));
    fs::write(&new, contents).expect("a writable directory");
    fs::rename(new, path).expect("a writable directory");
}

pub(crate) fn write_users(registry: &Registry) {
    let users = ["root", "reader", "writer", "cleaner", "outsider"];
    write(
        registry,
        "htpasswd",
        &users.map(|user| entry(user, PASSWORD)).concat(),
    );
}

/// Starts a registry with `auth.htpasswd`.
pub(crate) fn start(setup: Setup) -> Registry {
    let mut registry = Registry::prepare(
        setup
            .with("auth", HTPASSWD)
            .variable("ROADSTEAD_RELOAD_MS", "50"),
    );
    write_users(&registry);
    registry.run();
    registry
}

pub(crate) fn with_rules() -> Registry {
    start(Setup::default().with("access", RULES))
}

/// Accepts client certificates without requiring them.
pub(crate) fn mutual_tls(ca: &Authority) -> Setup {
    let tls = format!(
        "clientcas: ['{}']\nclientauth: verify-client-cert-if-given",
        ca.path().display()
    );
    Setup::default().with_tls(ca, &tls).with("access", RULES)
}

pub(crate) fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

pub(crate) fn headers(authorization: &str) -> HeaderMap {
    HeaderMap::from_iter([(
        AUTHORIZATION,
        authorization.parse().expect("a header value"),
    )])
}

/// A plain HTTP client that sends this `Authorization` header.
pub(crate) fn client(registry: &Registry, authorization: &str) -> Client {
    let builder = reqwest::blocking::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .pool_max_idle_per_host(0);
    Client::with(
        &registry.address(),
        &builder
            .default_headers(headers(authorization))
            .build()
            .expect("a client"),
    )
}

pub(crate) fn user(registry: &Registry, name: &str) -> Client {
    client(registry, &basic(name, PASSWORD))
}

pub(crate) fn signed_in(registry: &Registry, user: &str) -> Visitor {
    let mut visitor = Visitor::of(registry);
    visitor.sign_in(user, PASSWORD).expect(303);
    visitor
}

/// The form that creates a robot with full access for a week.
pub(crate) fn robot_form(name: &str) -> [(&str, &str); 4] {
    [
        ("name", name),
        ("repositories", "**"),
        ("actions", "admin"),
        ("days", "7"),
    ]
}

/// Obtains a token and returns its `Authorization` header.
pub(crate) fn bearer(client: &Client, scopes: &str) -> String {
    let response = client
        .get(&format!("/v2/token?service=roadstead&scope={scopes}"))
        .expect(200)
        .json();
    format!("Bearer {}", response["token"].as_str().expect("a token"))
}

/// Runs `roadstead robot` and returns the `Authorization` header for the printed secret.
pub(crate) fn robot(registry: &Registry, command: &str) -> String {
    let printed = run_cli_json(registry, &words(&format!("robot {command}")));
    let field = |name| printed[name].as_str().expect("a string");
    basic(field("username"), field("secret"))
}

pub(crate) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}
