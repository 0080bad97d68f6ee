//! Steps that the cache and replication tests share.

use std::fmt::Display;

use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, CONFIG, Document, LAYER, digest};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

pub(crate) const RULES: &str = "REGISTRY_REPLICATION_RULES";

pub(crate) fn site() -> Registry {
    Registry::start(Setup::default().with_debug())
}

pub(crate) fn url(registry: &Registry) -> String {
    format!("http://{}", registry.address())
}

pub(crate) fn cache_of(url: &str, lines: &str) -> Registry {
    Registry::start(
        Setup::default()
            .with_debug()
            .with("http", "h2c: {enabled: true}")
            .with("proxy", &format!("remoteurl: {url}\n{lines}")),
    )
}

/// A list of one rule, for every repository unless `rule` names some.
pub(crate) fn rules(direction: &str, url: &str, mut rule: Value) -> String {
    (rule["name"], rule["direction"], rule["url"]) = (json!("rule"), json!(direction), json!(url));
    if rule["repositories"].is_null() {
        rule["repositories"] = json!(["**"]);
    }
    json!([rule]).to_string()
}

pub(crate) fn replicating(direction: &str, url: &str, rule: Value) -> Registry {
    Registry::start(
        Setup::default()
            .with_debug()
            .variable(RULES, &rules(direction, url, rule)),
    )
}

/// A manifest without blobs.
pub(crate) fn note(text: &str) -> Document {
    fixture::index(&[]).with("annotations", json!({ "note": text }))
}

pub(crate) fn put(repository: &Repository, tag: &str, manifest: Document) -> Document {
    repository.put_manifest(tag, &manifest).expect(201);
    manifest
}

/// Pushes an index of two untagged images.
pub(crate) fn push_index(repository: &Repository, tag: &str) -> (Document, [Image; 2]) {
    let images = [101, 102].map(|seed| repository.push_content(seed));
    for Image { manifest, .. } in &images {
        repository
            .put_manifest(manifest.digest(), manifest)
            .expect(201);
    }
    let index = fixture::index(&images.each_ref().map(|it| it.manifest.descriptor()));
    (put(repository, tag, index), images)
}

pub(crate) fn attach(repository: &Repository, subject: &Document, seed: u64) -> Image {
    let mut image = repository.push_content(seed);
    image.manifest = image.manifest.with("subject", subject.descriptor());
    repository
        .put_manifest(image.manifest.digest(), &image.manifest)
        .expect(201);
    image
}

pub(crate) fn signature_tag(subject: &Document) -> String {
    format!("sha256-{}.sig", subject.digest().hex())
}

/// Sets the signatures of an image, as cosign stores them.
pub(crate) fn sign(app: &Repository, subject: &Document, signers: &[&str]) {
    put(app, &signature_tag(subject), signature_list(app, signers));
}

/// Pushes the blobs of a manifest for cosign's tag.
pub(crate) fn signature_list(app: &Repository, signers: &[&str]) -> Document {
    let layer = |signer: &&str| {
        let mut layer = fixture::descriptor(LAYER, b"payload");
        layer["annotations"] = json!({ "dev.cosignproject.cosign/signature": signer });
        layer
    };
    let config = signers.concat();
    app.push_blob(b"payload");
    app.push_blob(config.as_bytes());
    let config = fixture::descriptor(CONFIG, config.as_bytes());
    fixture::image(&config, &Vec::from_iter(signers.iter().map(layer)))
}

pub(crate) fn signers(site: &Registry, subject: &Document) -> Vec<Value> {
    let manifest = site.repository("app").get_manifest(signature_tag(subject));
    let manifest = manifest.expect(200).json();
    let layers = manifest["layers"].as_array().expect("layers").iter();
    layers
        .map(|it| it["annotations"]["dev.cosignproject.cosign/signature"].clone())
        .collect()
}

#[track_caller]
pub(crate) fn has(repository: &Repository, reference: impl Display, manifest: &Document) {
    assert_eq!(
        repository.get_manifest(reference).expect(200).body,
        manifest.bytes()
    );
}

/// Pulls an image by digest and compares every byte.
#[track_caller]
pub(crate) fn pull(repository: &Repository, image: &Image) {
    has(repository, image.manifest.digest(), &image.manifest);
    for blob in image.layers.iter().chain([&image.config]) {
        assert_eq!(repository.get_blob(&digest(blob)).expect(200).body, *blob);
    }
}

#[track_caller]
pub(crate) fn tags(repository: &Repository) -> Value {
    repository.tags("").expect(200).json()["tags"].take()
}

#[track_caller]
pub(crate) fn metric(registry: &Registry, series: &str) -> u64 {
    let text =
        String::from_utf8(registry.debug_client().get("/metrics").body.to_vec()).expect("text");
    text.lines()
        .find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
        .expect(series)
}

#[track_caller]
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, LONG, || holds().then_some(()));
}

/// Waits until the status of the only rule meets a condition.
#[track_caller]
pub(crate) fn status(registry: &Registry, holds: impl Fn(&Value) -> bool) -> Value {
    until("the rule has the expected status", LONG, || {
        Some(run_cli_json(registry, &["replication", "status"])["rules"][0].take()).filter(&holds)
    })
}

#[track_caller]
pub(crate) fn caught_up(registry: &Registry) {
    status(registry, |it| {
        it["backlog"] == 0 && it["last_success_unix_ms"] != 0 && it["last_error"] == ""
    });
}

#[track_caller]
pub(crate) fn apply_policy(registry: &Registry, policy: &str) {
    let file = registry.directory().join("policy.yml");
    std::fs::write(&file, policy).expect("a writable directory");
    run_cli(registry, &["policy", "apply", &file.to_string_lossy()]).expect_exit(0);
}

/// Reconciles now, and returns each change as `action target`.
#[track_caller]
pub(crate) fn changes(registry: &Registry) -> Vec<String> {
    run_cli_events(registry, &["replication", "run"])
        .iter()
        .map(|it| format!("{} {}", it["action"], it["target"]).replace('"', ""))
        .collect()
}

/// Gives each site a rule for the other.
pub(crate) fn connect(sites: &mut [Registry; 2], direction: &str, rule: &Value) {
    for own in [0, 1] {
        let rules = rules(direction, &url(&sites[1 - own]), rule.clone());
        sites[own].variable(RULES, &rules);
        sites[own].restart();
    }
}

#[track_caller]
pub(crate) fn settle(sites: &[Registry; 2]) {
    for site in [0, 1, 0] {
        caught_up(&sites[site]);
    }
}
