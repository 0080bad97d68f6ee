//! Steps that the policy tests share.

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::fixture::{self, CONFIG, Document};
use roadstead_tests::{Registry, Repository, Response, Setup};
use serde_json::Value;

/// Writes `policy.yml` in the registry's directory and returns its path.
pub(crate) fn file(registry: &Registry, contents: impl AsRef<[u8]>) -> String {
    let path = registry.directory().join("policy.yml");
    std::fs::write(&path, contents).expect("a writable directory");
    path.display().to_string()
}

pub(crate) fn apply(registry: &Registry, contents: impl AsRef<[u8]>) -> CliOutput {
    run_cli(registry, &["policy", "apply", &file(registry, contents)])
}

pub(crate) fn start(policy: &str) -> Registry {
    let registry = Registry::start(Setup::default().with_debug());
    apply(&registry, policy).expect_exit(0);
    registry
}

pub(crate) fn blob(seed: u64) -> Vec<u8> {
    fixture::random(seed, 1_000)
}

pub(crate) fn upload(repository: &Repository, seed: u64) -> Response {
    let content = blob(seed);
    repository
        .start_upload()
        .put(fixture::digest(&content).as_str(), &content)
}

/// A manifest that references one blob of 1,000 bytes.
pub(crate) fn manifest(seed: u64) -> Document {
    fixture::image(&fixture::descriptor(CONFIG, &blob(seed)), &[])
}

pub(crate) fn push(repository: &Repository, reference: &str, seed: u64) -> Document {
    upload(repository, seed).expect(201);
    repository
        .put_manifest(reference, &manifest(seed))
        .expect(201);
    manifest(seed)
}

pub(crate) fn tags(repository: &Repository) -> Value {
    repository.tags("").expect(200).json()["tags"].take()
}

pub(crate) fn used(registry: &Registry, prefix: &str) -> Value {
    run_cli_json(registry, &["usage", prefix])["bytes"].take()
}

/// One field of each object in a list.
pub(crate) fn column(list: &Value, field: &str) -> Value {
    list.as_array()
        .expect("a list")
        .iter()
        .map(|it| it[field].clone())
        .collect()
}

pub(crate) fn signature_tag(subject: &Document) -> String {
    subject.digest().as_str().replace(':', "-") + ".sig"
}

/// Pushes a signed index of two platforms, the first of which has a referrer. Returns the index, the
/// platforms, the referrer and the signature. They have four blobs, from `seed` on.
pub(crate) fn push_signed(app: &Repository, tag: &str, seed: u64) -> [Document; 5] {
    let [first, second] =
        [seed, seed + 1].map(|seed| push(app, manifest(seed).digest().as_str(), seed));
    let index = fixture::index(&[first.descriptor(), second.descriptor()]);
    app.put_manifest(tag, &index).expect(201);
    upload(app, seed + 2).expect(201);
    let referrer = manifest(seed + 2).with("subject", first.descriptor());
    app.put_manifest(referrer.digest(), &referrer).expect(201);
    let signature = push(app, &signature_tag(&index), seed + 3);
    [index, first, second, referrer, signature]
}

/// Checks that every manifest and blob of [`push_signed`] is there, or that no manifest is.
#[track_caller]
pub(crate) fn expect_signed(app: &Repository, parts: &[Document; 5], seed: u64, status: u16) {
    for part in parts {
        app.get_manifest(part.digest()).expect(status);
    }
    app.get_manifest(signature_tag(&parts[0])).expect(status);
    for content in (seed..seed + 4).filter(|_| status == 200).map(blob) {
        assert_eq!(
            app.get_blob(&fixture::digest(&content)).expect(200).body,
            content
        );
    }
}

/// Runs a command whose arguments have no spaces.
pub(crate) fn cli(registry: &Registry, line: &str) -> CliOutput {
    run_cli(registry, &Vec::from_iter(line.split(' ')))
}

#[track_caller]
pub(crate) fn json(registry: &Registry, line: &str) -> Value {
    run_cli_json(registry, &Vec::from_iter(line.split(' ')))
}
