//! First and repeated imports of intact trees.

use roadstead_tests::cli::run_cli;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::tree::{assert_serves, image};
use roadstead_tests::{Setup, fixture};
use serde_json::json;

use super::fixture::{import, layer, reaches, run, start};

#[test]
fn everything_is_served_without_copies_or_webhooks() {
    let receiver = Receiver::start(200);
    let endpoints =
        json!([{ "name": "a", "url": receiver.url(), "ignore": { "actions": ["pull"] } }]);
    let (registry, tree) =
        start(Setup::default().with("notifications", &format!("endpoints: {endpoints}")));
    run_cli(&registry, &["import"]).expect_failure(5, &["docker/registry/v2"]);
    let (tagged, child, untagged) = (
        tree.image("app", "v1", 1),
        tree.image("app", "", 2),
        tree.image("app", "", 3),
    );
    let index = fixture::index(&[child.manifest.descriptor()]).without("mediaType");
    tree.manifest("app", "multi", &index);
    let signature = image(3)
        .manifest
        .with("subject", tagged.manifest.descriptor());
    tree.manifest("app", "", &signature);
    tree.image("app/nested/deep", "v1", 1);
    let (loose, empty) = (tree.blob("blobs", b"loose"), tree.blob("blobs", b""));
    let (before, app) = (tree.files(), registry.repository("app"));

    let expected = [
        ("repositories", 3),
        ("manifests_added", 6),
        ("tags_updated", 3),
        ("links", 10),
    ];
    run(&registry, &["import", "--dry-run"], 0, &expected);
    reaches(&registry, "none");
    app.get_manifest("v1").expect(404);
    import(&registry, &expected);

    assert_serves(&app, "v1", &tagged);
    assert_serves(&registry.repository("app/nested/deep"), "v1", &tagged);
    for image in [&child, &untagged] {
        assert_serves(&app, image.manifest.digest().as_str(), image);
    }
    assert_eq!(
        app.get_manifest("multi").expect(200).header("content-type"),
        index.media_type
    );
    let referrers = app.referrers(&tagged.manifest.digest(), "").json();
    assert_eq!(
        referrers["manifests"][0]["digest"],
        signature.digest().as_str()
    );
    for digest in [&loose, &empty] {
        registry.repository("blobs").get_blob(digest).expect(200);
        app.get_blob(digest).expect(404);
    }
    import(
        &registry,
        &[
            ("manifests", 6),
            ("manifests_added", 0),
            ("tags", 3),
            ("tags_updated", 0),
        ],
    );
    assert!(
        run_cli(&registry, &["import"])
            .expect_exit(0)
            .stdout
            .contains("live data")
    );
    run_cli(&registry, &["verify", "--hash"]).expect_exit(0);
    registry.wait_for_objects(0);
    assert!(tree.files() == before);
    let pushed = app.push_blob(b"the first event");
    assert_eq!(receiver.wait_for(1)[0]["target"]["digest"], pushed.as_str());
}

#[test]
fn a_tag_that_both_registries_deleted_is_imported_again() {
    let (registry, tree) = start(Setup::default());
    let app = registry.repository("app");
    let pushes = [("same", 1), ("other", 2)];
    for (tag, _) in pushes {
        tree.image("app", tag, 1);
    }
    import(&registry, &[("tags", 2)]);
    for (tag, _) in pushes {
        app.delete_manifest(tag).expect(202);
        tree.untag("app", tag);
    }
    import(&registry, &[("tags_removed", 0), ("skipped", 0)]);

    let images = pushes.map(|(tag, seed)| (tag, tree.image("app", tag, seed)));
    import(&registry, &[("conflicts", 0)]);
    for (tag, image) in images {
        let body = app.get_manifest(tag).expect(200).body;
        assert_eq!(body, image.manifest.bytes());
    }
}

#[test]
fn a_repeat_takes_changes_from_the_tree_and_keeps_local_ones() {
    let (registry, tree) = start(Setup::default());
    for tag in ["moved", "removed", "ours", "both", "deleted", "repushed"] {
        tree.image("app", tag, 1);
    }
    let deleted = tree.image("app", "old", 2).manifest.digest();
    let loose = tree.blob("app", b"loose");
    tree.image("gone", "v1", 3);
    let app = registry.repository("app");
    app.push_image("earlier", 4);
    tree.image("app", "earlier", 1);
    import(&registry, &[("conflicts", 1)]);

    app.push_image("ours", 4);
    app.push_image("both", 4);
    app.push_image("repushed", 1);
    app.delete_manifest("deleted").expect(202);
    app.delete_manifest(&deleted).expect(202);
    app.delete_blob(&loose).expect(202);
    run_cli(&registry, &["repository", "delete", "gone", "--yes"]).expect_exit(0);
    for tag in ["moved", "both", "deleted", "new"] {
        tree.image("app", tag, 5);
    }
    tree.untag("app", "removed");
    tree.untag("app", "repushed");
    import(
        &registry,
        &[
            ("manifests_added", 1),
            ("tags_updated", 2),
            ("tags_removed", 1),
            ("conflicts", 3),
        ],
    );

    let tags = [
        ("both", 4),
        ("earlier", 4),
        ("moved", 5),
        ("new", 5),
        ("ours", 4),
        ("repushed", 1),
    ];
    assert_eq!(app.tags("").json()["tags"], json!(tags.map(|(tag, _)| tag)));
    for (tag, seed) in tags {
        assert_serves(&app, tag, &image(seed));
    }
    app.get_manifest(&deleted).expect(404);
    app.get_blob(&loose).expect(404);
    registry.repository("gone").tags("").expect(404);
}

#[test]
fn a_repository_may_span_many_batches() {
    let (registry, tree) = start(Setup::default());
    for seed in 0..300 {
        tree.image("app", &format!("v{seed}"), seed);
    }
    import(
        &registry,
        &[("manifests", 300), ("tags", 300), ("links", 600)],
    );
    let target = registry.directory().join("export");
    run(
        &registry,
        &["export", target.to_str().unwrap()],
        0,
        &[("manifests", 300), ("tags", 300), ("links", 600)],
    );
    for seed in 1..300 {
        tree.untag("app", &format!("v{seed}"));
    }
    import(&registry, &[("tags", 1), ("tags_removed", 299)]);
    registry
        .repository("app")
        .get_blob(&layer(&image(299)))
        .expect(200);
}
