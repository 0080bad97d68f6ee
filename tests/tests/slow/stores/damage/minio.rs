//! Objects whose files have changed on MinIO's disk, so that its checksums fail.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::{env, fs};

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{self, CONFIG, LAYER, digest, random};
use roadstead_tests::{BucketRoot, Registry};

use super::super::stage::BucketRootExt;
use super::super::stateless;
use super::{NAME, damaged, key};

const LAYER_BYTES: usize = 3 << 20;

#[derive(Clone, Copy)]
enum Rot {
    /// Every request fails, also a delete, and listings omit the object.
    Header,
    /// A `GET` of a small object fails.
    InlineData,
    /// A response ends at the block with this offset. The other blocks can be read.
    Part(u64),
}

/// Overwrites a few bytes of an object, and returns the path of its metadata file.
fn rot(root: &BucketRoot, key: &str, kind: Rot) -> PathBuf {
    let server = env::var("ROADSTEAD_STORE_DIRECTORY").expect("`tests/stores/run` sets it");
    let directory = PathBuf::from_iter([&server, "data", &root.bucket.name, key]);
    let meta = directory.join("xl.meta");
    let (path, offset) = match kind {
        Rot::Header => (meta.clone(), 60),
        Rot::InlineData => (meta.clone(), meta.metadata().expect("an object").len() - 8),
        Rot::Part(offset) => {
            let entries = fs::read_dir(directory).expect("an object").flatten();
            let mut parts = entries.map(|entry| entry.path().join("part.1"));
            (parts.find(|part| part.exists()).expect("a part"), offset)
        }
    };
    let file = fs::File::options()
        .write(true)
        .open(path)
        .expect("a writable file");
    file.write_all_at(b"rotrot", offset)
        .expect("a writable file");
    meta
}

#[test]
fn a_pull_reports_the_damage() {
    damaged(1000, |root, key| drop(rot(root, key, Rot::InlineData)));
}

#[test]
fn an_upload_repairs_unnoticed_damage_and_the_object_is_collected() {
    for kind in [Rot::Part(1_500_000), Rot::Header] {
        let root = BucketRoot::fresh();
        let registry = Registry::start(root.setup());
        let (repository, layer) = (registry.repository(NAME), random(1, LAYER_BYTES));
        repository.push_blob(&layer);
        let meta = rot(&root, &key(&root, LAYER_BYTES), kind);
        repository.push_blob(&layer);
        assert!(repository.get_blob(&digest(&layer)).expect(200).body == layer);
        run_cli(&registry, &["gc", "run", "--older-than=0s", "--yes"]).expect_exit(0);
        assert!(!meta.exists());
    }
}

#[test]
fn a_redirected_bundle_names_the_image() {
    let root = BucketRoot::fresh();
    let registry = Registry::start(root.redirecting());
    let (app, layer) = (registry.repository("app"), random(1, LAYER_BYTES));
    let config = app.push_image("good", 2).config;
    app.push_blob(&layer);
    let layers = [fixture::descriptor(LAYER, &layer)];
    app.put_manifest(
        "bad",
        &fixture::image(&fixture::descriptor(CONFIG, &config), &layers),
    )
    .expect(201);
    rot(&root, &key(&root, LAYER_BYTES), Rot::Part(100));
    let url = format!("--registry=http://{}", registry.address());
    let to = format!("--to={}/bundle.tar", registry.directory().display());
    let created = run_cli(&registry, &["bundle", "create", "app", &url, &to]);
    assert_ne!(created.code, Some(0));
    let text = created.stdout + &created.stderr;
    assert!(text.contains("verify --hash"), "{text}");
    assert!(
        text.contains("app:bad") && text.contains(digest(&layer).as_str()),
        "{text}"
    );
}

#[test]
fn a_node_without_a_data_directory_heals_its_archive() {
    let root = BucketRoot::fresh();
    let mut registry = Registry::start(stateless::setup(&root));
    let app = registry.repository("app");
    let before = app.push_image("before", 1);
    let segments = root
        .bucket
        .objects(&format!("{}/roadstead/v1/archive/log/", root.root));
    rot(&root, &segments[2].key, Rot::InlineData);
    let found = run_cli(&registry, &["verify"]).expect_exit(8);
    assert!(found.stdout.contains("a repair has started"), "{found:?}");
    let after = app.push_image("after", 2);
    registry.restart();
    assert_pulls(&app, "before", &before);
    assert_pulls(&app, "after", &after);
}
