//! Import and export on object stores.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use roadstead_tests::asked::ask;
use roadstead_tests::tree::{Tree, assert_serves};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Place, Registry, fixture};

use super::stage::Stage;

/// Writes a Distribution configuration for a bucket root, and returns its path.
fn write_config(place: &Place, directory: &Path) -> String {
    let (path, storage) = (
        directory.join("distribution.yml"),
        place.storage().replace('\n', "\n  "),
    );
    let text = format!("version: 0.1\nhttp: {{addr: ':5000'}}\nstorage:\n  {storage}");
    fs::write(&path, text).expect("a writable file");
    path.display().to_string()
}

/// `prefix` is where Distribution keeps its tree when it is configured like `place`.
fn import_export_and_finalize(place: &Place, prefix: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tree = Tree::under(directory.path());
    let image = tree.image("team/app", "v1", 1);
    for (path, content) in tree.files() {
        place.bucket.put(&format!("{prefix}{path}"), &content);
    }
    let registry = Registry::start(
        place
            .setup()
            .with("import", "mode: in-place")
            .with("gc", "readingdelay: 0s"),
    );
    let app = registry.repository("team/app");
    assert_serves(&app, "v1", &image);

    app.push_image("v2", 2);
    let config = write_config(place, directory.path());
    ask(&registry, &["import"]).ended(0);
    ask(&registry, &["export", "--to", &config]).ended(0);
    let pushed = tree.image("team/app", "v2", 2);
    for (path, content) in tree.files() {
        assert_eq!(
            fixture::digest(&place.bucket.get(&format!("{prefix}{path}"))),
            fixture::digest(&content),
            "{path}"
        );
    }

    ask(&registry, &["import"]).ended(0);
    ask(&registry, &["import", "finalize"]).ended(0);
    until("only the adopted blobs remain", LONG, || {
        (place.bucket.objects(&format!("{prefix}blobs/")).len() == 2).then_some(())
    });
    assert_serves(&app, "v1", &image);
    assert_serves(&app, "v2", &pushed);
}

#[test]
fn a_tree_is_found_under_the_root_directory() {
    let place = Place::fresh();
    import_export_and_finalize(&place, &format!("{}/docker/registry/v2/", place.root));
}

#[test]
fn push_time_travels_through_the_store() {
    let (source, place) = (Registry::start(Place::fresh().setup()), Place::fresh());
    for number in 7..13 {
        source
            .repository("app")
            .push_image(&format!("v{number}"), number);
    }
    let config = write_config(&place, source.folder());
    ask(&source, &["export", "--to", &config]).ended(0);
    let target = Registry::start(place.setup().with("import", "mode: manual"));
    ask(&target, &["import"]).ended(0);
    let policy = target.folder().join("policy.yml");
    fs::write(
        &policy,
        "retention: [{repositories: [app], keep: {last: 3}}]",
    )
    .unwrap();
    ask(&target, &["policy", "apply", policy.to_str().unwrap()]).ended(0);
    ask(&target, &["retention", "run"]).ended(0);
    let tags = target.repository("app").tags("").json();
    assert_eq!(tags["tags"], serde_json::json!(["v10", "v11", "v12"]));
}

#[test]
fn an_export_keeps_a_tag_that_distribution_moved() {
    let (place, directory) = (Place::fresh(), tempfile::tempdir().unwrap());
    let (tree, prefix) = (
        Tree::under(directory.path()),
        format!("{}/docker/registry/v2", place.root),
    );
    let push = |seed| {
        let digest = tree.image("app", "latest", seed).manifest.digest();
        for (path, content) in tree.files() {
            place.bucket.put(&format!("{prefix}/{path}"), &content);
        }
        digest
    };
    push(1);
    let registry = Registry::start(place.setup());
    ask(&registry, &["import"]).ended(0);
    let newer = push(2);
    let config = write_config(&place, directory.path());
    ask(&registry, &["export", "--to", &config]).ended(8);
    let link = format!("{prefix}/repositories/app/_manifests/tags/latest/current/link");
    assert_eq!(place.bucket.get(&link), newer.as_str().as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_report_the_modification_time() {
    let store = super::contract::open(Place::fresh()).await;
    let key = "link".parse().unwrap();
    let now = || UNIX_EPOCH.elapsed().unwrap().as_secs();
    let before = now();
    store.put(&key, "digest".into()).await.unwrap();
    let modified = store
        .read(&key, None)
        .await
        .unwrap()
        .modified_unix_ms()
        .unwrap();
    // Stores round to seconds.
    assert!(
        (before - 1..=now() + 1).contains(&(modified / 1000)),
        "{modified}"
    );
}

mod azure {
    use super::*;

    #[test]
    fn names_of_version_2_start_with_a_slash() {
        let place = Place {
            root: String::new(),
            ..Place::fresh()
        };
        import_export_and_finalize(&place, "/docker/registry/v2/");
    }
}

mod minio {
    use super::*;

    #[test]
    fn images_move_in_both_directions() {
        let storage = |place: Place| place.bucket.storage(&format!("/{}/", place.root));
        roadstead_tests::distribution::round_trip(
            &storage(Place::fresh()),
            &storage(Place::fresh()),
        );
    }
}
