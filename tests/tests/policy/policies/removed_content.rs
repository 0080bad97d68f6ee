//! What is acknowledged is whole, even if validation is relaxed.

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, Setup, fixture};

use super::scenario::{blob, manifest, push, upload};

const FORCE: [&str; 6] = [
    "gc",
    "run",
    "--older-than",
    "0s",
    "--delete-untagged",
    "--yes",
];

fn lenient() -> Setup {
    Setup::default().with("validation", "disabled: true")
}

#[test]
fn a_manifest_is_refused_if_collection_removed_its_content() {
    let mut registry = Registry::start(lenient());
    let app = registry.repository("app");
    upload(&app, 1).expect(201);
    let child = push(&app, manifest(2).digest().as_str(), 2);
    run_cli(&registry, &FORCE).expect_exit(0);
    registry.restart();

    let app = registry.repository("app");
    for manifest in [manifest(1), fixture::index(&[child.descriptor()])] {
        app.put_manifest("v1", &manifest).expect(404);
    }
    push(&app, "v1", 1);
    app.put_manifest("sparse", &manifest(3)).expect(201);
    let other = registry.repository("other");
    other.put_manifest("sparse", &manifest(2)).expect(201);
    app.delete_blob(&app.push_blob(&blob(4))).expect(202);
    app.put_manifest("sparse", &manifest(4)).expect(201);
}

#[test]
fn a_manifest_is_refused_if_its_repository_was_deleted_during_the_push() {
    let registry = Registry::start(lenient());
    let app = registry.repository("app");
    upload(&app, 1).expect(201);
    run_cli(&registry, &["repository", "delete", "app", "--yes"]).expect_exit(0);
    app.put_manifest("v1", &manifest(1)).expect(404);
}
