//! Steps that the tests of these resources share.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Group, Registry, Setup, fixture};
use serde_json::{Value, json};

pub(super) const KEY: &str = "first-key-of-at-least-32-characters";
pub(super) const PASSWORD: &str = "correct-horse-battery";

/// Exit codes of the CLI.
pub(super) const INVALID: i32 = 3;
pub(super) const REFUSED: i32 = 7;

pub(super) fn write(registry: &Registry, name: &str, contents: &str) -> String {
    let path = registry.directory().join(name);
    fs::write(&path, contents).expect("a writable directory");
    path.display().to_string()
}

pub(super) fn give_key(registry: &mut Registry) {
    let file = write(registry, "keys", KEY);
    registry.variable("REGISTRY_SECRETS_KEYFILE", &file);
    registry.variable("ROADSTEAD_RELOAD_MS", "50");
}

/// Starts a node that has a key, and the users `root`, `ada` and `bob` for `auth.htpasswd`.
pub(super) fn start(setup: Setup) -> Registry {
    let mut registry = Registry::prepare(setup);
    give_key(&mut registry);
    let hash = bcrypt::hash(PASSWORD, 4).expect("a valid cost");
    let users = ["root", "ada", "bob"].map(|user| format!("{user}:{hash}\n"));
    write(&registry, "htpasswd", &users.concat());
    registry.run();
    registry
}

/// Only `root` has access.
pub(super) fn private() -> Setup {
    let rules = "rules: [{repositories: ['**'], actions: [admin], users: [root]}]";
    Setup::default()
        .with("auth", "htpasswd: {realm: test, path: '{folder}/htpasswd'}")
        .with("access", rules)
}

pub(super) fn cluster() -> Group {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        give_key(node);
        node.spawn();
    }
    group.wait_until_ready();
    group
}

pub(super) fn user(registry: &Registry, name: &str) -> Client {
    let value = format!("Basic {}", STANDARD.encode(format!("{name}:{PASSWORD}")));
    let headers = HeaderMap::from_iter([(AUTHORIZATION, value.parse().expect("a header"))]);
    let builder = reqwest::blocking::Client::builder().no_proxy();
    let http = builder.tls_certs_only([]).default_headers(headers).build();
    Client::with(&registry.address(), &http.expect("a client"))
}

pub(super) fn url(registry: &Registry) -> String {
    format!("http://{}", registry.address())
}

pub(super) fn try_apply(registry: &Registry, text: &str) -> CliOutput {
    run_cli(
        registry,
        &["apply", "-f", &write(registry, "resources.yml", text)],
    )
}

/// Applies documents, and returns the last line of the output, which counts the effects.
#[track_caller]
pub(super) fn apply(registry: &Registry, documents: impl ToString) -> String {
    let output = try_apply(registry, &documents.to_string()).expect_exit(0);
    output.stdout.lines().last().unwrap_or_default().to_owned()
}

#[track_caller]
pub(super) fn refuse(registry: &Registry, documents: impl ToString, code: i32, words: &[&str]) {
    try_apply(registry, &documents.to_string()).expect_failure(code, words);
}

#[track_caller]
pub(super) fn get(registry: &Registry, kind: &str) -> String {
    run_cli(registry, &["get", kind, "-o", "yaml"])
        .expect_exit(0)
        .stdout
}

#[track_caller]
pub(super) fn delete(registry: &Registry, noun: &str, name: &str) {
    run_cli(registry, &[noun, "delete", name]).expect_exit(0);
}

/// Returns a document with more keys, or with other values.
pub(super) fn with(document: &Value, keys: Value) -> Value {
    let mut document = document.as_object().expect("an object").clone();
    document.extend(keys.as_object().expect("an object").clone());
    document.into()
}

/// A webhook that receives no pulls.
pub(super) fn webhook(name: &str, receiver: &Receiver) -> Value {
    json!({ "kind": "Webhook", "name": name, "url": receiver.url(), "ignore": { "actions": ["pull"] } })
}

/// Pushes a manifest without blobs, which is exactly one event.
#[track_caller]
pub(super) fn push(client: &Client, repository: &str, tag: &str) {
    let manifest = fixture::index(&[]).with("annotations", json!({ "note": tag }));
    client
        .repository(repository)
        .put_manifest(tag, &manifest)
        .expect(201);
}

/// Waits for the event of the tag `last`, and returns the tags of all accepted events.
#[track_caller]
pub(super) fn tags_until(receiver: &Receiver, last: &str) -> Vec<String> {
    until(&format!("the event of {last} arrives"), LONG, || {
        let events = receiver.events();
        let tags = events.iter().filter_map(|it| it["target"]["tag"].as_str());
        Some(Vec::from_iter(tags.map(str::to_owned)))
            .filter(|tags| tags.iter().any(|it| it == last))
    })
}

/// Waits until the last deliveries of a webhook meet a condition.
#[track_caller]
pub(super) fn deliveries(registry: &Registry, name: &str, holds: impl Fn(&Value) -> bool) -> Value {
    until("the expected deliveries are recorded", LONG, || {
        let mut listed = run_cli_json(registry, &["webhook", "deliveries", name]);
        Some(listed["deliveries"].take()).filter(&holds)
    })
}

/// Waits until the newest delivery of a webhook has failed with a certain error.
#[track_caller]
pub(super) fn fails_with(registry: &Registry, name: &str, error: &str) {
    deliveries(registry, name, |it| {
        it[0]["error"].to_string().contains(error)
    });
}

#[track_caller]
pub(super) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, LONG, || holds().then_some(()));
}

pub(super) fn has(client: &Client, repository: &str, tag: &str) -> bool {
    client.repository(repository).head_manifest(tag).status == 200
}
