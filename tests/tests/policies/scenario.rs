//! Steps that the policy tests share.

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::fixture::{self, CONFIG, Document};
use roadstead_tests::{Registry, Repository, Response, Setup};
use serde_json::Value;

/// Writes `policy.yml` in the registry's directory and returns its path.
pub(super) fn file(registry: &Registry, contents: impl AsRef<[u8]>) -> String {
    let path = registry.directory().join("policy.yml");
    std::fs::write(&path, contents).expect("a writable directory");
    path.display().to_string()
}

pub(super) fn apply(registry: &Registry, contents: impl AsRef<[u8]>) -> CliOutput {
    run_cli(registry, &["policy", "apply", &file(registry, contents)])
}

pub(super) fn start(policy: &str) -> Registry {
    let registry = Registry::start(Setup::default().with_debug());
    apply(&registry, policy).expect_exit(0);
    registry
}

pub(super) fn blob(seed: u64) -> Vec<u8> {
    fixture::random(seed, 1_000)
}

pub(super) fn upload(repository: &Repository, seed: u64) -> Response {
    let content = blob(seed);
    repository
        .start_upload()
        .put(fixture::digest(&content).as_str(), &content)
}

/// A manifest that references one blob of 1,000 bytes.
pub(super) fn manifest(seed: u64) -> Document {
    fixture::image(&fixture::descriptor(CONFIG, &blob(seed)), &[])
}

pub(super) fn push(repository: &Repository, reference: &str, seed: u64) -> Document {
    upload(repository, seed).expect(201);
    repository
        .put_manifest(reference, &manifest(seed))
        .expect(201);
    manifest(seed)
}

pub(super) fn tags(repository: &Repository) -> Value {
    repository.tags("").expect(200).json()["tags"].take()
}

pub(super) fn used(registry: &Registry, prefix: &str) -> Value {
    run_cli_json(registry, &["usage", prefix])["bytes"].take()
}

/// One field of each object in a list.
pub(super) fn column(list: &Value, field: &str) -> Value {
    list.as_array()
        .expect("a list")
        .iter()
        .map(|it| it[field].clone())
        .collect()
}
