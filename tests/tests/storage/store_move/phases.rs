//! The commands, and uploads that span them.

use std::fs;

use roadstead_tests::directory::lose;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::moving::{configure, directory, wait_for, wait_for_phase};

use super::scenario::{START_SLOWLY, Scenario, find, marker, objects};

#[test]
fn a_finished_move_needs_only_the_new_store_and_leaves_the_old_one_whole() {
    let mut it = Scenario::start();
    wait_for_phase(&it.node, "none");
    let before = objects(&it.old);
    it.must("start --wait");
    let status = wait_for_phase(&it.node, "copied");
    assert_eq!(status["copied_objects"], before.len());
    assert_eq!(status["copied_bytes"], status["bytes"]);
    it.push();
    assert_eq!(find(&it.old, &it.images[2].layers[0]), None);
    it.run("finish").expect_failure(2, &["--yes"]);
    it.must("finish --yes");
    it.must("finish --yes");
    assert_eq!(objects(&it.old), before);
    assert!(marker(&it.old).contains(&format!("moved-to {}", it.new.display())));
    it.run("start").expect_failure(7, &["main driver"]);

    // Neither a running node nor one that still has both stores in its settings needs the old one.
    lose(&it.old);
    it.push();
    it.assert_images();
    it.node.restart();
    it.push();
    assert!(!it.old.exists());
    it.assert_complete(&it.new.clone());
}

#[test]
fn the_copy_is_limited_paused_and_resumed_across_a_kill() {
    let mut it = Scenario::start();
    let large = random(9, 6 << 20);
    it.app().push_blob(&large);
    it.must("start --bandwidth 64KiB");
    let status = wait_for(&it.node, |it| it["remaining_ms"].as_u64() > Some(0));
    assert_eq!(status["bytes_per_second_max"], 64 << 10);
    it.run("finish --yes").expect_failure(7, &["not complete"]);
    it.must("pause");
    it.node.kill();
    it.node.run();
    let status = wait_for_phase(&it.node, "copying");
    assert_eq!(status["is_paused"], true);
    assert_eq!(find(&it.new, &large), None);
    it.push();
    it.assert_images();
    it.must("start --wait --bandwidth 0");
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
    assert!(it.app().get_blob(&digest(&large)).expect(200).body == large);
}

#[test]
fn abort_keeps_what_was_pushed_and_the_move_can_be_repeated() {
    let mut it = Scenario::start();
    it.must(START_SLOWLY);
    it.push();
    it.must("abort --wait");
    assert!(find(&it.old, &it.images[2].layers[0]).is_some());
    it.run("finish --yes").expect_failure(7, &["no move"]);
    it.push();
    assert_eq!(find(&it.new, &it.images[3].layers[0]), None);

    it.must("start --wait");
    it.push();
    it.must("abort --wait");
    it.assert_complete(&it.old.clone());
}

#[test]
fn start_revokes_an_abort_that_has_not_ended() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.push();
    it.must("abort --bandwidth 1");
    it.push();
    wait_for_phase(&it.node, "aborting");
    it.must("start --wait --bandwidth 0");
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn the_registry_can_move_back_to_a_store_that_it_has_left() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.must("finish --yes");
    it.push();
    configure(&it.node, &directory(&it.new), Some(&directory(&it.old)));
    it.node.restart();
    it.must("start --wait");
    it.must("finish --yes");
    it.assert_complete(&it.old.clone());
}

#[test]
fn an_upload_from_before_the_start_completes_in_the_old_store_and_is_copied() {
    let mut it = Scenario::start();
    let content = random(7, 3000);
    let mut upload = it.app().start_upload();
    upload.patch(&content[..1000]).expect(202);
    it.must("start --wait");
    it.run("finish --yes")
        .expect_failure(7, &["uploads are still open", "--cancel-uploads"]);

    // A takeover moves the upload to a new key, in the same store.
    it.node.kill();
    it.node.run();
    upload.chunk(1000, &content[1000..2000]).expect(202);
    let expected = digest(&content);
    upload.put(expected.as_str(), &content[2000..]).expect(201);
    assert!(find(&it.old, &content).is_some());
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
    assert!(it.app().get_blob(&expected).expect(200).body == content);
}

#[test]
fn an_upload_in_the_new_store_continues_across_finish_and_delays_abort() {
    for is_aborted in [false, true] {
        let mut it = Scenario::start();
        it.must("start --wait");
        let content = random(7, 3000);
        let mut upload = it.app().start_upload();
        upload.patch(&content[..1000]).expect(202);
        if is_aborted {
            it.must("abort");
            wait_for(&it.node, |it| {
                it["phase"] == "aborting" && it["uploads"] == 1
            });
        } else {
            it.must("finish --yes");
        }
        it.node.restart();
        let expected = digest(&content);
        upload.put(expected.as_str(), &content[1000..]).expect(201);
        wait_for_phase(&it.node, if is_aborted { "aborted" } else { "finished" });
        it.assert_complete(&if is_aborted { &it.old } else { &it.new }.clone());
        assert!(it.app().get_blob(&expected).expect(200).body == content);
    }
}

#[test]
fn a_cancelled_upload_cannot_commit_to_the_old_store() {
    let it = Scenario::start();
    let mut upload = it.app().start_upload();
    upload.patch(b"abandoned").expect(202);
    it.must("start --wait");
    it.must("finish --yes --cancel-uploads");
    upload.put(digest(b"abandoned").as_str(), b"").expect(404);
}

#[test]
fn a_stop_during_the_copy_closes_both_databases() {
    let mut it = Scenario::start();
    it.must(START_SLOWLY);
    wait_for_phase(&it.node, "copying");
    assert!(it.node.stop().success(), "{}", it.node.logs());
    for database in ["log", "state/1"] {
        let directory = it.node.directory().join("metadata").join(database);
        let log = fs::read_to_string(directory.join("LOG")).unwrap();
        assert!(log.contains("Shutdown complete"), "{database} is open");
    }
    it.node.run();
    it.assert_images();
}
