//! A registry whose users create projects, and requests that change it.

use roadstead_tests::client::Request;
use roadstead_tests::visitor::{Visitor, attribute};
use roadstead_tests::{Client, Registry, Response, Setup};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::fixture::with_users;

const ACCESS: &str = "\
rules: [{repositories: ['**'], actions: [admin], users: [admin]}]
roles: {viewer: {users: [viewer]}, operator: {users: [operator]}}
projects: {creators: {users: [owner, cleaner]}, quota: 1GiB}";

pub(super) fn start() -> Registry {
    let setup = Setup::default().with("access", ACCESS);
    with_users(setup.with("notifications", "allow: {networks: [127.0.0.1/32]}"))
}

/// Like [`start`], with a key for secrets. The key file lasts as long as the second value.
pub(super) fn start_with_key() -> (Registry, NamedTempFile) {
    let key = NamedTempFile::new().expect("a temporary file");
    std::fs::write(&key, "key".repeat(12)).expect("a writable file");
    let keyfile = format!("keyfile: {}", key.path().display());
    let setup = Setup::default().with("access", ACCESS);
    (with_users(setup.with("secrets", &keyfile)), key)
}

pub(super) fn request(client: &Client, method: &str, path: &str, body: &Value) -> Request {
    let request = client.request(method, &format!("/api/v1/{path}"));
    match body {
        Value::Null => request,
        body => request.body(body.to_string()),
    }
}

pub(super) fn put(client: &Client, path: &str, body: &Value) -> Response {
    request(client, "PUT", path, body).send()
}

/// Sends a request without a body.
pub(super) fn call(client: &Client, method: &str, path: &str) -> Response {
    request(client, method, path, &Value::Null).send()
}

/// The document of a robot that may push to a project.
pub(super) fn robot(project: &str) -> Value {
    json!({ "grants": [{ "repository": format!("{project}/**"), "actions": ["pull", "push"] }] })
}

pub(super) fn sign_in(registry: &Registry, name: &str) -> Visitor {
    let mut visitor = Visitor::of(registry);
    visitor.sign_in(name, "password").expect(303);
    visitor
}

/// Opens a page, and submits a form with the first version that it has.
pub(super) fn edit(visitor: &mut Visitor, path: &str, fields: &[(&str, &str)]) -> Response {
    let version = version(&visitor.get(path).expect(200));
    visitor.submit(path, &[fields, &[("version", &version)]].concat())
}

pub(super) fn version(page: &Response) -> String {
    attribute(page, "name=\"version\" value")
}
