//! Damage is reported and skipped, and the rest is imported.

use std::fs;

use roadstead_tests::cli::run_cli;
use roadstead_tests::tree::{assert_serves, image, write};
use roadstead_tests::{Setup, fixture};
use serde_json::json;

use super::fixture::{import, layer, run, start};

#[test]
fn each_kind_of_damage_is_reported() {
    let (registry, tree) = start(Setup::default());
    let remove = |path| fs::remove_file(path).unwrap();
    let manifest = |tag, seed| tree.image("app", tag, seed).manifest.digest();
    let blob = |tag, seed| layer(&tree.image("app", tag, seed));
    let good = tree.image("app", "good", 0);
    write(tree.tag_link("app", "empty"), "");
    write(tree.tag_link("app", "garbled"), b"sha256:../\xff");
    write(tree.tag_link("app", "huge"), [b'a'; 5000]);
    write(tree.tag_link("app", "no-link").with_extension("tmp"), "");
    write(
        tree.tag_link("app", "-invalid"),
        good.manifest.digest().as_str(),
    );
    remove(tree.revision_link("app", &manifest("no-revision", 1)));
    remove(tree.data(&manifest("no-manifest", 2)));
    write(
        tree.data(&manifest("wrong-manifest", 3)),
        good.manifest.bytes(),
    );
    remove(tree.data(&blob("no-layer", 4)));
    write(tree.data(&blob("short-layer", 5)), "short");
    write(tree.layer_link("app", &blob("empty-layer-link", 6)), "");
    tree.manifest("app", "foreign", &tree.image("private", "v1", 7).manifest);
    tree.manifest(
        "app",
        "no-child",
        &fixture::index(&[image(8).manifest.descriptor()]),
    );
    let mut schema_1 = image(9).manifest;
    schema_1.value = json!({ "schemaVersion": 1, "name": "app", "fsLayers": [] });
    tree.manifest("app", "schema-1", &schema_1);
    tree.image("Capital", "v1", 0);
    std::os::unix::fs::symlink(".", tree.0.join("repositories/loop")).unwrap();

    for command in [&["import", "--dry-run"][..], &["import"]] {
        let findings = run(&registry, command, 8, &[("tags", 2), ("stale_links", 1)]);
        for (entry, reason) in [
            ("tag empty", "link file is empty"),
            ("tag garbled", "does not contain a digest"),
            ("tag huge", "exceeds the limit"),
            ("tag no-link", "link file is missing"),
            ("tag -invalid", "tag"),
            ("tag no-revision", "link file is missing"),
            ("tag no-manifest", "data file is missing"),
            ("tag wrong-manifest", "does not match"),
            ("tag no-layer", "data file is missing"),
            ("tag short-layer", "does not match"),
            ("tag empty-layer-link", "link file is empty"),
            ("tag foreign", "link file is missing"),
            ("tag no-child", image(8).manifest.digest().as_str()),
            ("tag schema-1", "schema 1"),
            ("repository", "Capital"),
            ("directory", "symbolic link"),
        ] {
            let finding = findings
                .iter()
                .find(|finding| finding["entry"] == entry)
                .expect(entry);
            assert!(
                finding["reason"].as_str().unwrap().contains(reason),
                "{finding}"
            );
        }
    }
    let app = registry.repository("app");
    assert_eq!(app.tags("").json()["tags"], json!(["good"]));
    assert_serves(&app, "good", &good);
    for seed in [5, 7] {
        app.head_blob(&layer(&image(seed))).expect(404);
    }
    run_cli(&registry, &["verify", "--hash"]).expect_exit(0);

    let repaired = tree.image("app", "short-layer", 5);
    write(tree.tag_link("app", "good"), "");
    run(
        &registry,
        &["import"],
        8,
        &[("tags_updated", 1), ("tags_removed", 0)],
    );
    assert_serves(&app, "short-layer", &repaired);
    assert_serves(&app, "good", &good);
}

#[test]
fn harmless_irregularities_are_accepted() {
    let (registry, tree) =
        start(Setup::default().with("validation", "manifests: {indexes: {platforms: none}}"));
    let mut sloppy = image(1);
    sloppy.manifest.value["layers"][0]["size"] = json!(7);
    sloppy.manifest.value["layers"][0]["mediaType"] = json!("spdx+json");
    tree.blob("app", &sloppy.config);
    tree.blob("app", &sloppy.layers[0]);
    tree.manifest("app", "sloppy", &sloppy.manifest);
    write(
        tree.tag_link("app", "edited"),
        format!("\u{feff}{}\r\n", sloppy.manifest.digest()),
    );
    tree.manifest(
        "app",
        "sparse",
        &fixture::index(&[sloppy.manifest.descriptor(), image(2).manifest.descriptor()]),
    );
    let mut remote = image(3);
    remote.manifest.value["layers"][0]["urls"] = json!(["https://example.invalid/layer"]);
    tree.blob("app", &remote.config);
    tree.manifest("app", "remote", &remote.manifest);
    write(tree.0.join("repositories/app/_uploads/1/data"), "partial");
    write(tree.0.join("repositories/.DS_Store"), "");
    write(
        tree.revision_link("app", &fixture::unknown(1))
            .with_extension("tmp"),
        "",
    );

    import(&registry, &[("tags", 4), ("manifests", 3)]);
    assert_serves(&registry.repository("app"), "edited", &sloppy);
}
