//! Unsuitable destinations and outdated settings.

use std::fs;
use std::os::unix::fs::symlink;

use roadstead_tests::cli::run_cli;
use roadstead_tests::directory::lose;
use roadstead_tests::fixture::digest;
use roadstead_tests::moving::{configure, directory, wait_for, wait_for_phase};
use roadstead_tests::process::free_port;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};

use super::scenario::{START_SLOWLY, Scenario, marker};

#[test]
fn start_refuses_a_store_that_is_in_use_or_unreachable() {
    let mut it = Scenario::start();
    let foreign = Registry::start(Setup::plain());
    let foreign_marker = marker(&foreign.data());
    let alias = it.node.directory().join("alias");
    symlink(&it.old, &alias).unwrap();
    fs::create_dir_all(it.new.join("roadstead/v1/objects/00")).unwrap();
    fs::write(it.new.join("roadstead/v1/objects/00/file"), "x").unwrap();
    let closed = format!(
        "s3:\n  bucket: b\n  regionendpoint: http://127.0.0.1:{}\n  forcepathstyle: true\n  \
         accesskey: a\n  secretkey: s",
        free_port()
    );
    for (next, reason) in [
        (None, "`storage.next` is not set"),
        (Some(directory(&it.old)), "equals the main driver"),
        (Some(directory(&foreign.data())), "belongs to cluster"),
        (Some(directory(&alias)), "under another name"),
        (Some(directory(&it.new)), "already contains objects"),
        (Some(closed), "cannot use `storage.next`"),
    ] {
        configure(&it.node, &directory(&it.old), next.as_deref());
        it.node.restart();
        it.run("start").expect_failure(7, &[reason]);
        wait_for_phase(&it.node, "none");
        it.push();
    }
    assert_eq!(marker(&foreign.data()), foreign_marker);
    it.assert_complete(&it.old.clone());
}

#[test]
fn invalid_settings_name_their_key() {
    let mut it = Scenario::start();
    assert!(it.node.stop().success());
    for (next, words) in [
        ("s3: {}", "storage.next.s3.bucket is missing"),
        ("bucket: b", "storage.next.bucket is not a known key"),
        ("inmemory: {}", "storage.next.inmemory"),
    ] {
        configure(&it.node, &directory(&it.old), Some(next));
        it.node.run_until_exit().expect_failure(&[words]);
    }
}

#[test]
fn a_node_with_outdated_settings_says_what_to_change() {
    let mut it = Scenario::start();
    let (old, new) = (it.old.display().to_string(), it.new.display().to_string());
    let other = it.node.directory().join("other");
    assert!(it.node.stop().success());
    it.use_only(&other);
    let exited = it.node.run_until_exit();
    exited.expect_failure(&["is missing", "docs/guides/storage/moving.md"]);

    it.use_both();
    it.node.run();
    it.must(START_SLOWLY);
    assert!(it.node.stop().success());
    for (main, next) in [
        (&it.old, None),
        (&it.new, None),
        (&it.new, Some(&it.old)),
        (&it.old, Some(&other)),
    ] {
        configure(
            &it.node,
            &directory(main),
            next.map(|it| directory(it)).as_deref(),
        );
        let exited = it.node.run_until_exit();
        exited.expect_failure(&["needs both", &old, &new]);
    }

    configure(&it.node, &directory(&other), Some(&directory(&it.new)));
    it.node.run_until_exit().expect_failure(&["is missing"]);

    it.use_both();
    it.node.run();
    it.must("start --wait --bandwidth 0");
    it.must("finish --yes");
    assert!(it.node.stop().success());
    it.use_only(&it.old);
    for _ in ["with the old store", "without it"] {
        let exited = it.node.run_until_exit();
        exited.expect_failure(&["outdated settings", &new, "remove `storage.next`"]);
        fs::remove_dir_all(&it.old).unwrap();
    }
}

#[test]
fn the_copy_does_not_use_the_reserve_of_the_destination() {
    let mut it = Scenario::start();
    it.must(START_SLOWLY);
    it.push();
    restart_with_reserve(&mut it, "1000000GiB");
    it.must("start --bandwidth 0");
    let status = wait_for(&it.node, |status| status["error"] != "");
    assert!(
        status["error"].as_str().unwrap().contains("destination"),
        "{status}"
    );
    it.run("finish --yes").expect_exit(7);
    it.assert_images();
    restart_with_reserve(&mut it, "0");
    it.must("abort --wait");
    it.push();
    it.assert_complete(&it.old.clone());
}

fn restart_with_reserve(it: &mut Scenario, reserve: &str) {
    it.node.variable("REGISTRY_STORAGE_RESERVE", reserve);
    it.node.restart();
}

#[test]
fn an_unmounted_destination_takes_no_upload_and_marks_nothing_damaged() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.push();
    let away = it.node.directory().join("away");
    fs::rename(&it.new, &away).unwrap();
    fs::create_dir(&it.new).unwrap();
    let [copied, added] = [0, 2].map(|at| digest(&it.images[at].layers[0]));
    it.app().get_blob(&copied).expect(200);
    it.app().get_blob(&added).expect(503);
    it.app()
        .start_upload()
        .put(digest(b"x").as_str(), b"x")
        .expect(503);
    let status = wait_for(&it.node, |status| status["error"] != "");
    assert!(
        status["error"].as_str().unwrap().contains("marker"),
        "{status}"
    );
    it.run("finish --yes --allow-missing")
        .expect_failure(7, &["marker"]);

    // The abort waits for what only the new store has.
    it.must("abort");
    it.node.restart();
    it.push();
    wait_for(&it.node, |it| {
        it["phase"] == "aborting" && it["error"] != ""
    });
    lose(&it.new);
    fs::rename(&away, &it.new).unwrap();
    wait_for_phase(&it.node, "aborted");
    it.assert_complete(&it.old.clone());
}

#[test]
fn abort_does_not_need_a_lost_destination() {
    let mut it = Scenario::start();
    it.must("start --wait");
    fs::rename(&it.new, it.new.with_extension("lost")).unwrap();
    it.app()
        .start_upload()
        .put(digest(b"x").as_str(), b"x")
        .expect(503);
    it.must("abort --wait");
    it.push();

    it.node.restart();
    it.must("start --wait");
    it.push();
    lose(&it.new);
    let output = it.run("abort --wait --allow-missing --yes").expect_exit(8);
    assert!(output.stdout.contains("app:v3"), "{output:?}");
    let lost = it.images.pop().unwrap();
    it.app().head_blob(&digest(&lost.layers[0])).expect(404);
    it.push();
    it.assert_complete(&it.old.clone());
}

#[test]
fn finish_can_leave_an_old_store_that_was_lost_after_the_copy() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.push();
    it.node.kill();
    fs::remove_dir_all(&it.old).unwrap();
    it.node.run();
    it.assert_images();
    it.run("finish --yes").expect_failure(7, &["marker"]);
    it.must("finish --yes --allow-missing");
    it.assert_complete(&it.new.clone());
}

#[test]
fn an_earlier_move_does_not_pass_for_the_next_one() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.must("finish --yes");
    let third = directory(&it.node.directory().join("third"));
    configure(&it.node, &directory(&it.new), Some(&third));
    it.node.restart();
    wait_for_phase(&it.node, "none");
    it.run("finish --yes")
        .expect_failure(7, &["no move is in progress"]);
}

#[test]
fn doctor_reports_a_lost_marker_of_the_new_store_and_start_writes_it_again() {
    let mut it = Scenario::start();
    it.must("start --wait");
    fs::remove_file(it.new.join("roadstead/v1/cluster")).unwrap();
    until("doctor reports the store", LONG, || {
        let output = run_cli(&it.node, &["doctor"]);
        (output.code == Some(8) && output.stdout.contains("storage.next")).then_some(())
    });
    it.must("start");
    it.push();
    it.assert_images();
}

#[test]
fn a_rehearsal_never_uses_the_next_store() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.must("finish --yes");
    let before = marker(&it.new);
    it.lose_metadata();
    it.restore("--from-store --rehearsal")
        .expect_failure(1, &["would take over `storage.next`"]);
    assert_eq!(marker(&it.new), before);
}
