//! Import and export on object stores.

use std::fs;
use std::time::UNIX_EPOCH;

use roadstead_tests::asked::ask;
use roadstead_tests::tree::{Tree, assert_serves};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Place, Registry, fixture};

use super::stage::Stage;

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
    let config = directory.path().join("config.yml");
    let storage = place.storage().replace('\n', "\n  ");
    fs::write(
        &config,
        format!("version: 0.1\nhttp: {{addr: ':5000'}}\nstorage:\n  {storage}"),
    )
    .expect("a writable file");
    ask(&registry, &["import"]).ended(0);
    ask(&registry, &["export", "--to", &config.to_string_lossy()]).ended(0);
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
