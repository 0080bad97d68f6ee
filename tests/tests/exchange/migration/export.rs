//! Exports to a directory.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::tree::{Tree, assert_serves, write};
use roadstead_tests::{Registry, Setup, directory, fixture, process};
use serde_json::json;

use super::fixture::{import, layer, run, start};

#[test]
fn an_export_resumes_and_can_be_imported() {
    let (source, _) = start(Setup::default());
    let app = source.repository("app");
    let image = app.push_image("v1", 1);
    source.repository("app/shared").push_image("v1", 1);
    let large = image
        .manifest
        .clone()
        .with("annotations", json!({ "a": "a".repeat((4 << 20) - 500) }));
    app.put_manifest("large", &large).expect(201);
    let sha512 = fixture::sha512(b"sha512");
    app.start_upload()
        .put(sha512.as_str(), b"sha512")
        .expect(201);
    let signature = image
        .manifest
        .clone()
        .with("subject", image.manifest.descriptor());
    app.put_manifest(signature.digest(), &signature).expect(201);
    let referrers_tag = format!("sha256-{}", image.manifest.digest().hex());
    app.put_manifest(&referrers_tag, &fixture::index(&[]))
        .expect(201);

    let mut target = Registry::prepare(Setup::default());
    let (directory, tree) = (target.data(), Tree::under(&target.data()));
    let export = ["export", directory.to_str().unwrap()];
    run(&source, &export, 0, &[("tags", 4), ("links", 5)]);
    let (complete, data) = (tree.files(), tree.data(&layer(&image)));
    fs::rename(&data, data.with_extension("partial")).unwrap();
    run(&source, &export, 0, &[("copied_bytes", 2000)]);
    assert!(tree.files() == complete);

    target.run();
    import(&target, &[("tags", 4)]);
    assert_serves(&target.repository("app/shared"), "v1", &image);
    let app = target.repository("app");
    app.get_blob(&sha512).expect(200);
    assert!(app.get_manifest("large").body == large.bytes());
    assert_eq!(
        app.get_manifest(referrers_tag).json()["manifests"][0]["digest"],
        signature.digest().as_str()
    );
    run_cli(&source, &export).expect_failure(2, &["another Roadstead cluster"]);
}

#[test]
fn files_belong_to_the_owner_of_the_destination() {
    let registry = Registry::start_unprivileged(Setup::default());
    registry.repository("app").push_image("v1", 1);
    let owner = registry.metadata().metadata().unwrap().uid();
    let directory = registry.directory().join("export");
    fs::create_dir(&directory).unwrap();
    chown(&directory, Some(owner), None).unwrap();
    // As root, the node runs from a copy that its user can execute.
    let copy = Some(registry.directory().join("roadstead")).filter(|copy| copy.exists());
    let mut command = std::process::Command::new(copy.unwrap_or_else(process::binary));
    command
        .args(["export", "--address", &registry.admin_address()])
        .arg(&directory)
        .env("LD_LIBRARY_PATH", registry.directory());
    CliOutput::from(command.output().unwrap()).expect_exit(0);
    let files = directory::files(&directory);
    let owners = files.iter().map(|file| file.metadata().unwrap().uid());
    // Three data files, five links, and the tag's record.
    assert_eq!(Vec::from_iter(owners), [owner; 9]);
}

#[test]
fn damaged_blobs_are_reported_and_not_written() {
    let (registry, tree) = start(Setup::default());
    let [intact, corrupt, missing] = [1, 2, 3].map(|seed| layer(&tree.image("app", "", seed)));
    import(&registry, &[]);
    write(tree.data(&corrupt), [0; 2000]);
    fs::remove_file(tree.data(&missing)).unwrap();
    let directory = registry.directory().join("export");
    run(
        &registry,
        &["export", directory.to_str().unwrap()],
        8,
        &[("skipped", 2), ("links", 4)],
    );
    let written =
        [intact, corrupt, missing].map(|digest| Tree::under(&directory).data(&digest).exists());
    assert_eq!(written, [true, false, false]);
}

#[test]
fn unusable_destinations_are_refused() {
    let (registry, tree) = start(Setup::default());
    tree.image("app", "v1", 1);
    import(&registry, &[]);
    run_cli(&registry, &["import", "finalize"]).expect_exit(0);
    let config = registry.config().display().to_string();
    run_cli(&registry, &["export", "--to", &config]).expect_failure(2, &["finalized"]);
    run_cli(&registry, &["export", &config]).expect_failure(1, &["cannot write"]);
    run_cli(&registry, &["export", "--to", "absent.yml"]).expect_failure(3, &["absent.yml"]);
    run_cli(&registry, &["export", "--to", &config, "--azure-v2"]).expect_failure(2, &["azure"]);
}
