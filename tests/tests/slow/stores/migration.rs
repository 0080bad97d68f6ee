//! Import and export on object stores.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use roadstead_tests::cli::run_cli;
use roadstead_tests::tree::{Tree, assert_serves};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{BucketRoot, Registry, fixture};

use super::stage::BucketRootExt;

/// Writes a Distribution configuration for a bucket root, and returns its path.
fn write_config(bucket_root: &BucketRoot, directory: &Path) -> String {
    let (path, storage) = (
        directory.join("distribution.yml"),
        bucket_root.storage().replace('\n', "\n  "),
    );
    let text = format!("version: 0.1\nhttp: {{addr: ':5000'}}\nstorage:\n  {storage}");
    fs::write(&path, text).expect("a writable file");
    path.display().to_string()
}

/// `prefix` is where Distribution keeps its tree when it is configured like `bucket_root`.
fn import_export_and_finalize(bucket_root: &BucketRoot, prefix: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tree = Tree::under(directory.path());
    let image = tree.image("team/app", "v1", 1);
    for (path, content) in tree.files() {
        bucket_root.bucket.put(&format!("{prefix}{path}"), &content);
    }
    let registry = Registry::start(
        bucket_root
            .setup()
            .with("import", "mode: in-place")
            .with("gc", "readingdelay: 0s"),
    );
    let app = registry.repository("team/app");
    assert_serves(&app, "v1", &image);

    app.push_image("v2", 2);
    let prefixes = run_cli(&registry, &["store", "prefixes"])
        .expect_exit(0)
        .stdout;
    let imported = prefixes.lines().next().expect("a prefix");
    assert_eq!(
        prefix,
        format!(
            "{}{imported}",
            if bucket_root.root.is_empty() {
                String::new()
            } else {
                format!("{}/", bucket_root.root)
            }
        )
    );
    let config = write_config(bucket_root, directory.path());
    run_cli(&registry, &["import"]).expect_exit(0);
    run_cli(&registry, &["export", "--to", &config]).expect_exit(0);
    let pushed = tree.image("team/app", "v2", 2);
    for (path, content) in tree.files() {
        assert_eq!(
            fixture::digest(&bucket_root.bucket.get(&format!("{prefix}{path}"))),
            fixture::digest(&content),
            "{path}"
        );
    }

    run_cli(&registry, &["import"]).expect_exit(0);
    run_cli(&registry, &["import", "finalize"]).expect_exit(0);
    until("only the adopted blobs remain", LONG, || {
        (bucket_root.bucket.objects(&format!("{prefix}blobs/")).len() == 2).then_some(())
    });
    assert_serves(&app, "v1", &image);
    assert_serves(&app, "v2", &pushed);
}

#[test]
fn a_tree_is_found_under_the_root_directory() {
    let bucket_root = BucketRoot::fresh();
    import_export_and_finalize(
        &bucket_root,
        &format!("{}/docker/registry/v2/", bucket_root.root),
    );
}

#[test]
fn push_time_travels_through_the_store() {
    let (source, bucket_root) = (
        Registry::start(BucketRoot::fresh().setup()),
        BucketRoot::fresh(),
    );
    for number in 7..13 {
        source
            .repository("app")
            .push_image(&format!("v{number}"), number);
    }
    let config = write_config(&bucket_root, source.directory());
    run_cli(&source, &["export", "--to", &config]).expect_exit(0);
    let target = Registry::start(bucket_root.setup().with("import", "mode: manual"));
    run_cli(&target, &["import"]).expect_exit(0);
    let policy = target.directory().join("policy.yml");
    fs::write(
        &policy,
        "retention: [{repositories: [app], keep: {last: 3}}]",
    )
    .unwrap();
    run_cli(&target, &["policy", "apply", policy.to_str().unwrap()]).expect_exit(0);
    run_cli(&target, &["retention", "run"]).expect_exit(0);
    let tags = target.repository("app").tags("").json();
    assert_eq!(tags["tags"], serde_json::json!(["v10", "v11", "v12"]));
}

#[test]
fn an_export_keeps_a_tag_that_distribution_moved() {
    let (bucket_root, directory) = (BucketRoot::fresh(), tempfile::tempdir().unwrap());
    let (tree, prefix) = (
        Tree::under(directory.path()),
        format!("{}/docker/registry/v2", bucket_root.root),
    );
    let push = |seed| {
        let digest = tree.image("app", "latest", seed).manifest.digest();
        for (path, content) in tree.files() {
            bucket_root
                .bucket
                .put(&format!("{prefix}/{path}"), &content);
        }
        digest
    };
    push(1);
    let registry = Registry::start(bucket_root.setup());
    run_cli(&registry, &["import"]).expect_exit(0);
    let newer = push(2);
    let config = write_config(&bucket_root, directory.path());
    run_cli(&registry, &["export", "--to", &config]).expect_exit(8);
    let link = format!("{prefix}/repositories/app/_manifests/tags/latest/current/link");
    assert_eq!(bucket_root.bucket.get(&link), newer.as_str().as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_report_the_modification_time() {
    let store = super::contract::open(BucketRoot::fresh()).await;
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
        let bucket_root = BucketRoot {
            root: String::new(),
            ..BucketRoot::fresh()
        };
        import_export_and_finalize(&bucket_root, "/docker/registry/v2/");
    }
}

mod minio {
    use super::*;

    #[test]
    fn images_move_in_both_directions() {
        let storage = |bucket_root: BucketRoot| {
            bucket_root
                .bucket
                .storage(&format!("/{}/", bucket_root.root))
        };
        roadstead_tests::distribution::round_trip(
            &storage(BucketRoot::fresh()),
            &storage(BucketRoot::fresh()),
        );
    }
}
