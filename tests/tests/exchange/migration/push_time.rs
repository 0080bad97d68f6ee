//! Push time travels with the image through export, copy and import.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use roadstead_tests::cli::run_cli;
use roadstead_tests::tree::{Tree, write};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{hours_ago, import, run, set_modified, start};

/// In the order of their pushes, which is not the order of their names.
const RELEASES: [&str; 6] = ["v7", "v8", "v9", "v10", "v11", "v12"];

/// Applies `keep: {last: 3}` and returns the remaining tags.
fn keep_last_three(registry: &Registry) -> Value {
    let path = registry.directory().join("policy.yml");
    let policy = "retention: [{repositories: [app], keep: {last: 3}}]";
    fs::write(&path, policy).expect("a writable directory");
    run_cli(registry, &["policy", "apply", &path.to_string_lossy()]).expect_exit(0);
    run_cli(registry, &["retention", "run"]).expect_exit(0);
    registry.repository("app").tags("").json()["tags"].take()
}

fn all_releases() -> Value {
    json!(["v10", "v11", "v12", "v7", "v8", "v9"])
}

/// Writes an image with the times that a push to Distribution leaves.
fn push(tree: &Tree, tag: &str, seed: u64, time: SystemTime) {
    let digest = tree.image("app", tag, seed).manifest.digest();
    set_modified(&tree.data(&digest), time - Duration::from_millis(5));
    set_modified(&tree.tag_link("app", tag), time);
}

fn distribution_tree(root: &Path, interval: Duration) -> Tree {
    let (tree, began) = (Tree::under(root), hours_ago(1000));
    for (number, tag) in (0u32..).zip(RELEASES) {
        push(&tree, tag, number.into(), began + interval * number);
    }
    tree
}

/// Copies files one after another, like a tool that does not preserve their times.
fn copy(files: impl IntoIterator<Item = (String, Vec<u8>)>, to: &Tree, step: Duration) {
    let began = hours_ago(2);
    for (number, (path, content)) in (0u32..).zip(files) {
        write(to.0.join(&path), content);
        set_modified(&to.0.join(path), began + step * number);
    }
}

/// Exports a registry and returns the directory's tree.
fn export(source: &Registry) -> Tree {
    let directory = source.directory().join("export");
    run(source, &["export", &directory.to_string_lossy()], 0, &[]);
    Tree::under(&directory)
}

#[test]
fn the_newest_stay_after_an_export_is_copied_and_imported() {
    let (source, _) = start(Setup::default());
    for (seed, tag) in (0..).zip(RELEASES) {
        source.repository("app").push_image(tag, seed);
    }
    let exported = export(&source);
    let (target, tree) = start(Setup::default());
    copy(exported.files(), &tree, Duration::from_millis(10));
    import(&target, &[("tags", 6)]);
    assert_eq!(keep_last_three(&target), json!(["v10", "v11", "v12"]));
}

#[test]
fn link_times_order_pushes_to_distribution() {
    for interval in [Duration::from_millis(20), Duration::from_hours(24)] {
        let (registry, _) = start(Setup::default());
        distribution_tree(&registry.data(), interval);
        import(&registry, &[("tags", 6)]);
        assert_eq!(keep_last_three(&registry), json!(["v10", "v11", "v12"]));
    }
}

#[test]
fn all_tags_of_a_copied_tree_stay() {
    let directory = tempfile::tempdir().unwrap();
    let files = distribution_tree(directory.path(), Duration::from_hours(24)).files();
    let blobs_first = Vec::from_iter(files);
    let links_first = Vec::from_iter(blobs_first.iter().rev().cloned());
    for (files, step_ms) in [(&blobs_first, 10), (&links_first, 700), (&blobs_first, 0)] {
        let (registry, tree) = start(Setup::default());
        copy(files.clone(), &tree, Duration::from_millis(step_ms));
        import(&registry, &[("tags", 6)]);
        assert_eq!(keep_last_three(&registry), all_releases());
    }
}

#[test]
fn copied_tags_displace_none_whose_time_is_known() {
    let (registry, tree) = start(Setup::default());
    let original = distribution_tree(&registry.directory().join("old"), Duration::from_hours(24));
    copy(original.files(), &tree, Duration::from_millis(10));
    let began = hours_ago(1);
    for (number, tag) in (0u32..).zip(["d", "c", "b", "a"]) {
        let time = began + Duration::from_secs(1) * number;
        push(&tree, tag, 100 + u64::from(number), time);
    }
    import(&registry, &[("tags", 10)]);
    let exported = export(&registry);
    let expected = json!(["a", "b", "c", "v10", "v11", "v12", "v7", "v8", "v9"]);
    assert_eq!(keep_last_three(&registry), expected);

    // An unknown time stays unknown in an export.
    let (target, tree) = start(Setup::default());
    for (path, content) in exported.files() {
        write(tree.0.join(path), content);
    }
    import(&target, &[("tags", 10)]);
    let kept = keep_last_three(&target);
    for tag in expected.as_array().unwrap() {
        assert!(kept.as_array().unwrap().contains(tag), "{tag}: {kept}");
    }
}

#[test]
fn a_record_is_ignored_if_it_is_damaged_or_the_tag_was_pushed_since() {
    let (source, _) = start(Setup::default());
    distribution_tree(&source.data(), Duration::from_hours(24));
    import(&source, &[]);
    let (target, tree) = start(Setup::default());
    copy(export(&source).files(), &tree, Duration::from_millis(10));
    // Distribution moves v7 and takes the same v8 again.
    push(&tree, "v7", 100, hours_ago(1));
    set_modified(&tree.tag_link("app", "v8"), hours_ago(0));
    let record = tree.tag_link("app", "v9").with_file_name("roadstead.json");
    write(record, "{\"digest\":");
    import(&target, &[("tags", 6)]);
    assert_eq!(keep_last_three(&target), json!(["v7", "v8", "v9"]));
}
