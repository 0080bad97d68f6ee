//! Garbage collection, repair and restore leave the tree alone until the import is finalized.

use std::fs;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::tree::{assert_serves, write};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Setup, fixture, process};

use super::fixture::{import, layer, reaches, run, start};

#[test]
fn files_are_freed_only_after_finalizing() {
    let (registry, tree) = start(Setup::default().with("gc", "grace: 1s\nreadingdelay: 0s"));
    let [kept, deleted, reused, corrupt] =
        [1, 2, 3, 4].map(|seed| tree.image("app", &format!("v{seed}"), seed));
    write(tree.data(&fixture::digest(b"garbage")), "garbage");
    write(tree.data(&layer(&corrupt)), [0; 2000]);
    let (before, app) = (tree.files(), registry.repository("app"));
    import(&registry, &[("tags", 4)]);

    run_cli(&registry, &["verify", "--hash"]).expect_exit(8);
    app.push_blob(&corrupt.layers[0]);
    for image in [&deleted, &reused] {
        app.delete_manifest(image.manifest.digest()).expect(202);
    }
    until("the layers are collected", LONG, || {
        (app.get_blob(&layer(&reused)).status == 404).then_some(())
    });
    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    assert!(tree.files() == before);

    tree.image("other", "v3", 3);
    import(&registry, &[("tags_updated", 1)]);
    // Four manifests, two blobs of the deleted image, the corrupt layer and the garbage.
    run(
        &registry,
        &["import", "finalize"],
        0,
        &[("released_files", 8)],
    );
    let holds = |count| {
        until("unused files are deleted", LONG, || {
            (tree
                .files()
                .keys()
                .filter(|path| path.starts_with("blobs/"))
                .count()
                == count)
                .then_some(())
        });
    };
    holds(5);
    assert_serves(&app, "v1", &kept);
    assert_serves(&app, "v4", &corrupt);
    assert_serves(&registry.repository("other"), "v3", &reused);

    app.delete_manifest(kept.manifest.digest()).expect(202);
    holds(3);
    run_cli(&registry, &["import"]).expect_failure(7, &["finalized"]);
    run(
        &registry,
        &["import", "finalize"],
        0,
        &[("released_files", 0)],
    );
    run_cli(&registry, &["verify", "--hash"]).expect_exit(0);
}

#[test]
fn garbage_collect_promises_no_space_before_finalizing() {
    let (registry, tree) = start(Setup::default());
    let image = tree.image("app", "v1", 1);
    import(&registry, &[]);
    let app = registry.repository("app");
    app.delete_manifest(image.manifest.digest()).expect(202);
    let check = |freed: &str, has_hint: bool| {
        let mut command = process::command();
        command
            .args(["garbage-collect", "--dry-run"])
            .arg(registry.config())
            .env("REGISTRY_CLUSTER_ADMIN_ADDR", registry.admin_address());
        let out = CliOutput::from(command.output().unwrap())
            .expect_exit(0)
            .stdout;
        assert!(out.contains(&format!("freed    {freed} objects")), "{out}");
        assert_eq!(out.contains("import finalize"), has_hint, "{out}");
    };
    check("0", true);
    run_cli(&registry, &["import", "finalize"]).expect_exit(0);
    // The manifest's file and the two blobs.
    check("3", false);
}

#[test]
fn finalizing_refuses_to_lose_content() {
    let (registry, tree) = start(Setup::default());
    let refused = |reason: &str| {
        let result = run_cli(&registry, &["import", "finalize"]).expect_exit(7);
        assert!(result.stderr.contains(reason), "{result:?}");
    };
    tree.image("app", "v1", 1);
    refused("nothing was imported");
    import(&registry, &[]);
    run_cli(&registry, &["import", "--dry-run", "finalize"]).expect_failure(2, &["--dry-run"]);
    let late = tree.image("app", "late", 2);
    refused("Distribution is stopped");
    assert_serves(&registry.repository("app"), "late", &late);
    write(tree.tag_link("app", "broken"), "");
    refused("--discard-skipped");
    reaches(&registry, "imported");
    run_cli(&registry, &["import", "finalize", "--discard-skipped"]).expect_exit(0);
    reaches(&registry, "finalized");
}

#[test]
fn a_restored_backup_continues_the_import() {
    let (mut registry, tree) = start(Setup::default());
    let first = tree.image("app", "v1", 1);
    import(&registry, &[]);
    let backup = registry.directory().join("backup");
    run_cli(&registry, &["cluster", "backup", backup.to_str().unwrap()]).expect_exit(0);
    let second = tree.image("app", "v2", 2);
    import(&registry, &[]);
    let before = tree.files();
    registry.stop();
    fs::remove_dir_all(registry.metadata()).unwrap();
    let mut restore = process::command();
    restore
        .args(["cluster", "restore", "--take-over", "--config"])
        .args([registry.config(), backup]);
    CliOutput::from(restore.output().unwrap()).expect_exit(0);
    registry.run();
    run_cli(&registry, &["verify"]).expect_exit(0);
    run_cli(&registry, &["gc", "run", "--sweep"]).expect_exit(0);
    assert!(tree.files() == before);
    import(&registry, &[("tags", 2), ("tags_updated", 1)]);
    assert_serves(&registry.repository("app"), "v1", &first);
    assert_serves(&registry.repository("app"), "v2", &second);
}
