//! Registries, clients and content.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use reqwest::redirect::Policy;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{CONFIG, Document, LAYER, descriptor, image};
use roadstead_tests::{Client, Registry, Repository, Response, Setup};
use serde_json::{Value, json};

const RULES: &str = "\
rules:
  - {repositories: [public/**], actions: [pull], anonymous: true}
  - {repositories: [team/**], actions: [pull], users: [reader]}
  - {repositories: [team/**], actions: [pull, delete], users: [cleaner]}
  - {repositories: [team/**, '*'], actions: [admin], users: [owner]}
  - {repositories: ['**'], actions: [admin], users: [admin]}";

pub(super) const TRIVY: &str = "application/vnd.aquasec.trivy.report+json";
pub(super) const TRIVY_REPORT: &[u8] =
    include_bytes!("../../../../node/gate/src/vulnerabilities/samples/trivy.json");
pub(super) const ADMIN_PAGES: [&str; 11] = [
    "/ui/admin",
    "/ui/admin/storage",
    "/ui/admin/storage/free",
    "/ui/admin/policy",
    "/ui/admin/blocked",
    "/ui/admin/caches",
    "/ui/admin/replication",
    "/ui/admin/access",
    "/ui/admin/delivery",
    "/ui/admin/audit",
    "/ui/admin/robots",
];

pub(super) fn with_users(setup: Setup) -> Registry {
    let mut registry =
        Registry::prepare(setup.with("auth", "htpasswd: {realm: test, path: '{folder}/htpasswd'}"));
    let hash = bcrypt::hash("password", 4).expect("a valid cost");
    let users = ["admin", "owner", "cleaner", "reader", "viewer", "operator"]
        .map(|name| format!("{name}:{hash}\n"));
    std::fs::write(registry.directory().join("htpasswd"), users.concat()).expect("a writable file");
    registry.run();
    registry
}

pub(super) fn with_rules(setup: Setup) -> Registry {
    with_users(setup.with("access", RULES))
}

pub(super) fn apply_policy(registry: &Registry, policy: &str) {
    let file = registry.directory().join("policy.yml");
    std::fs::write(&file, policy).expect("a writable file");
    run_cli(registry, &["policy", "apply", &file.to_string_lossy()]).expect_exit(0);
}

pub(super) fn user(registry: &Registry, name: &str) -> Client {
    basic(registry, name, "password")
}

pub(crate) fn basic(registry: &Registry, name: &str, password: &str) -> Client {
    authorized(
        registry,
        &format!("Basic {}", STANDARD.encode(format!("{name}:{password}"))),
    )
}

pub(super) fn authorized(registry: &Registry, header: &str) -> Client {
    let headers = HeaderMap::from_iter([(AUTHORIZATION, header.parse().expect("a header value"))]);
    let builder = reqwest::blocking::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .redirect(Policy::none())
        .default_headers(headers);
    Client::with(&registry.address(), &builder.build().expect("a client"))
}

#[track_caller]
pub(super) fn api(client: &Client, path: &str) -> Value {
    client.get(&format!("/api/v1/{path}")).expect(200).json()
}

pub(super) fn text(response: &Response) -> String {
    String::from_utf8_lossy(&response.body).into_owned()
}

#[track_caller]
pub(crate) fn page(client: &Client, path: &str) -> String {
    text(&client.get(path).expect(200))
}

/// One field of each element of a list.
pub(super) fn column(list: &Value, field: &str) -> Value {
    list.as_array()
        .expect("a list")
        .iter()
        .map(|item| item[field].clone())
        .collect()
}

/// The text between `start` and the next quotation mark.
pub(super) fn attribute<'a>(html: &'a str, start: &str) -> &'a str {
    let (_, rest) = html.split_once(start).expect("the attribute");
    rest.split('"').next().unwrap_or_default()
}

/// A browser's CSRF cookie and token.
pub(super) struct Forms {
    pub(super) cookie: String,
    pub(super) token: String,
}

impl Forms {
    pub(super) fn new(admin: &Client) -> Self {
        let response = admin.get("/ui/admin/storage").expect(200);
        Self {
            cookie: response.header("set-cookie").split(';').take(1).collect(),
            token: attribute(&text(&response), "name=\"csrf\" value=\"").to_owned(),
        }
    }

    pub(super) fn post(&self, client: &Client, path: &str, fields: &str) -> Response {
        client
            .request("POST", path)
            .header("cookie", &self.cookie)
            .body(format!("csrf={}&{fields}", self.token))
            .send()
    }
}

/// Pushes the blobs of a manifest with one layer. Each is a media type and content.
pub(super) fn content(
    repository: &Repository,
    config: (&str, &[u8]),
    layer: (&str, &[u8]),
) -> Document {
    repository.push_blob(config.1);
    repository.push_blob(layer.1);
    image(
        &descriptor(config.0, config.1),
        &[descriptor(layer.0, layer.1)],
    )
}

pub(super) fn push_config(repository: &Repository, tag: &str, config: &str) -> Document {
    let manifest = content(repository, (CONFIG, config.as_bytes()), (LAYER, b"layer"));
    repository.put_manifest(tag, &manifest).expect(201);
    manifest
}

pub(super) fn attach(
    repository: &Repository,
    subject: &Document,
    kind: &str,
    file: &[u8],
) -> Document {
    let manifest = content(
        repository,
        ("application/vnd.oci.empty.v1+json", b"{}"),
        (kind, file),
    )
    .with("artifactType", json!(kind))
    .with("subject", subject.descriptor());
    repository
        .put_manifest(manifest.digest(), &manifest)
        .expect(201);
    manifest
}

/// Every query for content or administration in the OpenAPI description, with its example
/// parameters.
pub(super) fn operations(client: &Client) -> Vec<String> {
    let description = api(client, "openapi.json");
    let paths = description["paths"].as_object().expect("paths");
    assert!(paths.contains_key("/tags") && paths.contains_key("/admin/audit"));
    let example = |it: &Value| {
        Some(format!(
            "{}={}",
            it["name"].as_str()?,
            it["example"].as_str()?
        ))
    };
    let queries = paths.iter().filter(|(_, item)| {
        item["get"]["tags"][0]
            .as_str()
            .is_some_and(|it| it != "resources")
    });
    let has_examples = |item: &Value| {
        let mut parameters = item["get"]["parameters"].as_array().into_iter().flatten();
        parameters.all(|it| it["required"] != true || it["example"].is_string())
    };
    let urls = queries
        .filter(|(_, item)| has_examples(item))
        .map(|(path, item)| {
            let parameters = item["get"]["parameters"].as_array().into_iter().flatten();
            format!(
                "/api/v1{path}?{}",
                parameters.filter_map(example).collect::<Vec<_>>().join("&")
            )
        });
    urls.collect()
}
