//! What a move must carry along, and what it does about damage.

use std::fs;

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::run_cli;
use roadstead_tests::directory::lose;
use roadstead_tests::fixture::digest;
use roadstead_tests::moving::wait_for;
use roadstead_tests::tree::Tree;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Setup, fixture};

use super::scenario::{Scenario, find, objects};

#[test]
fn the_trash_is_restored_from_the_new_store() {
    let mut it = Scenario::start();
    it.admin("image delete app:v0 --yes");
    it.must("start --wait");
    it.must("finish --yes");
    lose(&it.old);
    it.admin("trash restore app:v0");
    it.assert_complete(&it.new.clone());
}

#[test]
fn gc_and_the_sweep_cover_both_stores() {
    let setup = Setup::empty().with("gc", "readingdelay: 0s\nbackupretention: 0s");
    let mut it = Scenario::start_with(setup);
    let copied = b"copied garbage";
    it.app().push_blob(copied);
    it.must("start --wait");
    let added = b"added garbage";
    it.app().push_blob(added);
    for root in [&it.old, &it.new] {
        let shard = root.join("roadstead/v1/objects/00");
        fs::create_dir_all(&shard).unwrap();
        let id = format!(
            "00000000-0000-4000-8000-00000000000{}",
            u8::from(root == &it.old)
        );
        fs::write(shard.join(id), "orphan").unwrap();
    }
    assert!(find(&it.old, copied).is_some() && find(&it.new, copied).is_some());
    for content in [&copied[..], added] {
        it.app().delete_blob(&digest(content)).expect(202);
    }
    until("only the images are left", LONG, || {
        it.admin("gc run --sweep");
        let blobs: usize = it.images.iter().map(|it| it.layers.len() + 1).sum();
        ([objects(&it.old).len(), objects(&it.new).len()] == [blobs; 2]).then_some(())
    });
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn imported_blobs_are_copied_and_the_tree_is_left_alone() {
    let setup = Setup::empty().with("gc", "readingdelay: 0s\nbackupretention: 0s");
    let mut it = Scenario::start_with(setup);
    let tree = Tree::under(&it.old);
    let early = tree.image("legacy", "early", 50);
    it.admin("import");
    it.must("start --wait");
    let late = tree.image("legacy", "late", 51);
    it.admin("import");
    // Distribution takes one more push, which ending the import would lose.
    let last = tree.image("legacy", "last", 52);
    let files = tree.files();
    it.run("finish --yes").expect_failure(7, &["new changes"]);
    it.must("finish --yes");
    run_cli(&it.node, &["import"]).expect_failure(7, &["finalized"]);
    it.admin("gc run --sweep");
    assert_eq!(tree.files(), files);
    it.assert_complete(&it.new.clone());
    let legacy = it.node.repository("legacy");
    assert_pulls(&legacy, "early", &early);
    assert_pulls(&legacy, "late", &late);
    assert_pulls(&legacy, "last", &last);
}

#[test]
fn finish_names_the_tags_of_damaged_blobs_until_they_are_pushed_again() {
    let mut it = Scenario::start();
    let [corrupt, missing] = [0, 1].map(|at| it.images[at].layers[0].clone());
    let changed = fixture::random(99, corrupt.len());
    fs::write(find(&it.old, &corrupt).unwrap(), &changed).unwrap();
    fs::remove_file(find(&it.old, &missing).unwrap()).unwrap();
    let output = it.run("start --wait").expect_exit(1);
    assert!(output.stdout.contains("app:v0"), "{output:?}");
    it.run("finish --yes")
        .expect_failure(7, &["app:v0", "app:v1", digest(&corrupt).as_str()]);
    assert_eq!(find(&it.new, &changed), None);

    it.app().head_blob(&digest(&corrupt)).expect(404);
    it.app().push_blob(&corrupt);
    it.app().push_blob(&missing);
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn a_copy_that_the_new_store_loses_or_changes_is_made_again() {
    let mut it = Scenario::start();
    it.must("start --wait");
    let [lost, changed] = [0, 1].map(|at| it.images[at].layers[0].clone());
    fs::remove_file(find(&it.new, &lost).unwrap()).unwrap();
    fs::remove_file(it.new.join("roadstead/v1/move")).unwrap();
    it.assert_images();

    fs::write(
        find(&it.new, &changed).unwrap(),
        fixture::random(99, changed.len()),
    )
    .unwrap();
    run_cli(&it.node, &["verify", "--hash"]).expect_exit(8);
    until("the move repairs the blob", LONG, || {
        (it.app().head_blob(&digest(&changed)).status == 200).then_some(())
    });
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn finish_refuses_when_the_new_store_has_lost_the_only_copy() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.push();
    let lost = it.images.pop().unwrap().layers.remove(0);
    fs::remove_file(find(&it.new, &lost).unwrap()).unwrap();
    it.run("finish --yes").expect_failure(7, &["app:v2"]);
    wait_for(&it.node, |status| status["damaged"] == 1);
    let output = it.run("finish --yes --allow-missing").expect_exit(8);
    assert!(output.stdout.contains("app:v2"), "{output:?}");
    it.push();
    it.assert_complete(&it.new.clone());
}
