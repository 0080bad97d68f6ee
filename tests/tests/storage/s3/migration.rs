//! Import and export while one link file cannot be read.

use std::collections::BTreeSet;

use roadstead_tests::Registry;
use roadstead_tests::cli::run_cli;
use roadstead_tests::tree::{Tree, assert_serves, image};

use super::mock::{Bucket, Mock};

const LINK: &str = "docker/registry/v2/repositories/app/_manifests/tags/v1/current/link";

fn with_tree() -> Mock {
    let (store, directory) = (Mock::start(), tempfile::tempdir().expect("a directory"));
    let tree = Tree::under(directory.path());
    tree.image("app", "v1", 1);
    tree.image("app", "v2", 2);
    for (path, content) in tree.files() {
        let key = format!("docker/registry/v2/{path}");
        store.bucket().objects.insert(key, content);
    }
    store
}

fn check_import(failing: fn(&mut Bucket) -> &mut BTreeSet<String>, code: &str) {
    let store = with_tree();
    failing(&mut store.bucket()).insert(LINK.to_owned());
    let mut registry = Registry::prepare(store.setup().with("import", "mode: in-place"));
    registry.spawn();
    registry.wait_for_log(&["background worker failed", "current/link", code]);
    let app = registry.repository("app");
    app.get_manifest("v1").expect(503);
    failing(&mut store.bucket()).clear();
    registry.wait_for_log(&["import complete"]);
    assert_serves(&app, "v1", &image(1));
}

#[test]
fn the_automatic_import_waits_for_a_throttled_tag() {
    check_import(|bucket| &mut bucket.throttled, "SlowDown");
}

#[test]
fn the_automatic_import_returns_to_an_unreadable_tag() {
    check_import(|bucket| &mut bucket.unreadable, "SlowDownRead");
}

#[test]
fn an_export_keeps_a_tag_that_it_cannot_read() {
    let store = with_tree();
    let registry = Registry::start(store.setup());
    let ours = registry.repository("app").push_image("v1", 3);
    let theirs = store.bucket().objects[LINK].clone();
    let config = registry.config().display().to_string();
    let export = ["export", "--to", &config, "--overwrite"];
    store.bucket().unreadable.insert(LINK.to_owned());
    run_cli(&registry, &export[..3]).expect_exit(8);
    store.bucket().throttled.insert(LINK.to_owned());
    run_cli(&registry, &export[..3]).expect_failure(1, &["SlowDown"]);
    assert_eq!(store.bucket().objects[LINK], theirs);

    store.bucket().throttled.clear();
    run_cli(&registry, &export).expect_exit(0);
    assert_eq!(
        store.bucket().objects[LINK],
        ours.manifest.digest().as_str().as_bytes()
    );
}
