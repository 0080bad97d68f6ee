//! Exports to a tree that has content: newer state is never discarded, and deletions stay.

use std::fs;

use roadstead_tests::cli::run_cli;
use roadstead_tests::tree::{Tree, assert_serves, image};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{hours_ago, import, layer, run, set_modified, start};

#[track_caller]
fn export_back(registry: &Registry, code: i32, conflicts: u64) -> Vec<Value> {
    let root = registry.data();
    let command = ["export", &root.to_string_lossy()];
    run(registry, &command, code, &[("conflicts", conflicts)])
}

#[track_caller]
fn assert_link(tree: &Tree, tag: &str, seed: u64) {
    let link = fs::read_to_string(tree.tag_link("app", tag)).expect("a link");
    assert_eq!(link, image(seed).manifest.digest().as_str(), "{tag}");
}

#[test]
fn newer_changes_in_distribution_stay_and_are_reported() {
    let (registry, tree) = start(Setup::default());
    for tag in ["latest", "deleted", "ours", "both", "same"] {
        tree.image("app", tag, 1);
    }
    import(&registry, &[]);
    let app = registry.repository("app");
    for tag in ["ours", "both", "new"] {
        app.push_image(tag, 2);
    }
    for tag in ["latest", "both", "new"] {
        tree.image("app", tag, 3);
        // File times come from a coarser clock than the registry's.
        set_modified(&tree.tag_link("app", tag), hours_ago(0));
    }
    tree.untag("app", "deleted");

    // Repeating the export changes nothing.
    for _ in 0..2 {
        let findings = export_back(&registry, 8, 4);
        assert!(findings.iter().all(|it| it["finding"] == "conflict"));
        let mut entries = Vec::from_iter(findings.iter().filter_map(|it| it["entry"].as_str()));
        entries.sort_unstable();
        assert_eq!(
            entries,
            ["tag both", "tag deleted", "tag latest", "tag new"]
        );
        for (tag, seed) in [
            ("latest", 3),
            ("both", 3),
            ("new", 3),
            ("ours", 2),
            ("same", 1),
        ] {
            assert_link(&tree, tag, seed);
        }
        assert!(!tree.tag_link("app", "deleted").exists());
    }

    import(&registry, &[("tags_updated", 1), ("tags_removed", 1)]);
    assert_serves(&app, "latest", &image(3));
    export_back(&registry, 8, 2);
    let root = registry.data();
    let overwrite = ["export", root.to_str().unwrap(), "--overwrite"];
    run(&registry, &overwrite, 0, &[("conflicts", 0)]);
    assert_link(&tree, "both", 2);
}

#[test]
fn a_repeated_export_moves_only_tags_that_are_older() {
    let (stale, _) = start(Setup::default());
    stale.repository("app").push_image("latest", 9);
    let (registry, _) = start(Setup::default());
    let (app, directory) = (
        registry.repository("app"),
        registry.directory().join("export"),
    );
    let (export, tree) = (
        ["export", directory.to_str().unwrap()],
        Tree::under(&directory),
    );
    // As an export by release 0.2.0 leaves it, without a record.
    tree.image("app", "latest", 1);
    set_modified(&tree.tag_link("app", "latest"), hours_ago(1));
    for seed in [2, 3] {
        app.push_image("latest", seed);
        run(&registry, &export, 0, &[("conflicts", 0)]);
        assert_link(&tree, "latest", seed);
    }
    run(&stale, &export, 8, &[("conflicts", 1)]);
    assert_link(&tree, "latest", 3);
    tree.image("app", "latest", 4);
    run(&registry, &export, 8, &[("conflicts", 1)]);
    assert_link(&tree, "latest", 4);
}

#[test]
fn an_export_before_the_first_import_revives_nothing() {
    let (registry, tree) = start(Setup::default());
    let theirs = tree.image("app", "theirs", 1);
    let app = registry.repository("app");
    let deleted = app.push_image("deleted", 2);
    let ours = app.push_image("ours", 3);
    export_back(&registry, 0, 0);
    assert_link(&tree, "deleted", 2);

    app.delete_manifest(deleted.manifest.digest()).expect(202);
    import(&registry, &[("conflicts", 0)]);
    run(&registry, &["import", "finalize"], 0, &[]);

    assert_eq!(app.tags("").json()["tags"], json!(["ours", "theirs"]));
    app.get_manifest(deleted.manifest.digest()).expect(404);
    assert_serves(&app, "ours", &ours);
    assert_serves(&app, "theirs", &theirs);
}

#[test]
fn finalizing_after_an_export_revives_nothing() {
    let (registry, tree) = start(Setup::default());
    let kept = tree.image("app", "kept", 1);
    tree.image("app", "moved", 1);
    import(&registry, &[]);
    let app = registry.repository("app");
    let deleted = [app.push_image("new", 2), app.push_image("moved", 3)];
    let untagged = app.push_image("untagged", 4);
    let signature = kept
        .manifest
        .clone()
        .with("subject", kept.manifest.descriptor());
    app.put_manifest(signature.digest(), &signature).expect(201);
    registry.repository("gone").push_image("v1", 5);
    export_back(&registry, 0, 0);

    for image in &deleted {
        app.delete_manifest(image.manifest.digest()).expect(202);
    }
    app.delete_blob(&layer(&deleted[0])).expect(202);
    app.delete_manifest("untagged").expect(202);
    app.delete_manifest(signature.digest()).expect(202);
    run_cli(&registry, &["repository", "delete", "gone", "--yes"]).expect_exit(0);
    assert_eq!(
        run(&registry, &["import", "finalize"], 0, &[]),
        [Value::Null; 0]
    );

    assert_eq!(app.tags("").json()["tags"], json!(["kept"]));
    for manifest in [&deleted[0].manifest, &deleted[1].manifest, &signature] {
        app.get_manifest(manifest.digest()).expect(404);
    }
    app.get_blob(&layer(&deleted[0])).expect(404);
    registry.repository("gone").tags("").expect(404);
    assert_serves(&app, "kept", &kept);
    assert_serves(&app, untagged.manifest.digest().as_str(), &untagged);
}

#[test]
fn a_corrupt_imported_file_is_named_by_its_tag_and_replaced_after_a_repair() {
    let (registry, tree) = start(Setup::default());
    let image = tree.image("app", "v1", 1);
    import(&registry, &[("tags", 1)]);
    let (content, file) = (&image.layers[0], tree.data(&layer(&image)));
    fs::write(&file, vec![0; content.len()]).unwrap();
    let export = || {
        run_cli(
            &registry,
            &["export", &registry.data().display().to_string()],
        )
    };
    let failed = export().expect_exit(8);
    assert!(failed.stdout.contains("app:v1"), "{failed:?}");
    assert!(file.exists());
    registry.repository("app").push_blob(content);
    export().expect_exit(0);
    assert!(fs::read(file).unwrap() == *content);
}
