//! Crashes and restores in every phase.

use std::fs;
use std::time::SystemTime;

use roadstead_crash::Point;
use roadstead_tests::archive::{assert_pulls, wait_until_archived};
use roadstead_tests::fixture::digest;
use roadstead_tests::moving::{wait_for, wait_for_phase};
use roadstead_tests::tree::Tree;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Setup, release};

use super::scenario::{START_SLOWLY, Scenario, find, marker};

fn synchronous() -> Scenario {
    Scenario::start_with(Setup::empty().with("archive", "synchronous: true"))
}

/// Restores the latest state, and verifies it so that the move can continue.
#[track_caller]
fn recover(it: &mut Scenario) {
    it.lose_metadata();
    it.restore("--from-store").expect_exit(0);
    it.node.run();
    it.assert_images();
    it.admin("verify");
}

/// Moves, and ends the move with `ending`, until the node dies at a crash point.
fn crash_at(point: Point, ending: &str) -> Scenario {
    let mut it = synchronous();
    it.node.variable("ROADSTEAD_CRASH", point.name());
    it.node.restart();
    if point == Point::MoveCopied {
        it.run("start");
    } else if it.run("start --wait").code == Some(0) {
        it.push();
        it.run(ending);
    }
    until(point.name(), LONG, || it.node.try_wait());
    it.node.kill();
    it.node.variable("ROADSTEAD_CRASH", "");
    it
}

/// Finishes the move from whatever phase it is in.
#[track_caller]
fn finish(mut it: Scenario) {
    it.assert_images();
    it.push();
    let status = wait_for(&it.node, |status| status["phase"] != "finishing");
    if status["phase"] != "finished" {
        it.must("start --wait");
        it.must("finish --yes");
    }
    it.assert_complete(&it.new.clone());
}

fn points() -> Vec<Point> {
    let all = Point::ALL.iter().copied();
    let points = Vec::from_iter(all.filter(|point| point.name().starts_with("move-")));
    assert!(!points.is_empty());
    points
}

#[test]
fn a_move_continues_after_a_crash_at_each_point() {
    for point in points() {
        let mut it = crash_at(point, "finish --yes");
        it.node.run();
        if matches!(point, Point::MoveSwitch | Point::MoveSwitched) {
            wait_for_phase(&it.node, "finished");
            assert!(marker(&it.old).contains("moved-to"), "{point:?}");
        }
        finish(it);
    }
}

#[test]
fn the_stores_restore_every_acknowledged_push_after_a_crash_at_each_point() {
    for point in points() {
        let mut it = crash_at(point, "finish --yes");
        recover(&mut it);
        finish(it);
    }
}

#[test]
fn an_abort_survives_a_crash_and_the_loss_of_the_metadata() {
    for point in [Point::MoveSwitch, Point::MoveSwitched, Point::MoveRetired] {
        let mut it = crash_at(point, "abort");
        recover(&mut it);
        wait_for_phase(&it.node, "aborted");
        it.assert_complete(&it.old.clone());
    }
}

#[test]
fn a_start_that_crashed_does_not_make_a_restore_need_both_stores() {
    let mut it = crash_at(Point::MoveStart, "status");
    it.use_only(&it.old);
    it.node.run();
    let label = it.old.join("roadstead/v1/move");
    until("the label is removed", LONG, || {
        (!label.exists()).then_some(())
    });
    recover(&mut it);
}

#[test]
fn an_abort_keeps_its_cancellations_and_its_audit_entry_after_a_crash() {
    let mut it = synchronous();
    it.must(START_SLOWLY);
    let mut upload = it.app().start_upload();
    upload.patch(b"abandoned").expect(202);
    it.push();
    it.must("abort --cancel-uploads");
    recover(&mut it);
    upload.status().expect(404);
    assert!(it.admin("audit list").stdout.contains("AbortMove"));
}

#[test]
fn a_restore_during_the_copy_needs_and_fences_both_stores() {
    let mut it = synchronous();
    it.must(START_SLOWLY);
    it.push();
    it.lose_metadata();
    for root in [&it.old, &it.new] {
        it.use_only(root);
        it.restore("--from-store")
            .expect_failure(1, &["needs both"]);
    }
    it.use_both();
    let before = marker(&it.new);
    it.restore("--from-store").expect_exit(0);
    assert_ne!(marker(&it.new), before);
    assert_eq!(marker(&it.new), marker(&it.old));
    it.node.run();
    it.assert_images();
    wait_for(&it.node, |status| {
        status["error"].to_string().contains("verify")
    });
    it.admin("verify");
    it.must("start --wait --bandwidth 0");
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn the_new_store_alone_restores_the_latest_state_and_earlier_points() {
    let mut it = Scenario::start();
    let deleted = it.app().push_image("deleted", 40);
    it.admin(&format!("cluster backup {}", backup(&it)));
    wait_until_archived(&it.node);
    let before = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    it.admin("image delete app:deleted --yes");
    it.admin("trash purge app --yes");
    it.app().head_blob(&digest(&deleted.layers[0])).expect(404);
    it.must("start --wait");
    it.push();
    it.must("finish --yes");
    it.lose_metadata();
    it.use_only(&it.old);
    it.restore("--from-store").expect_failure(1, &["has moved"]);

    fs::remove_dir_all(&it.old).unwrap();
    it.use_only(&it.new);
    it.restore("--from-store").expect_exit(0);
    it.node.run();
    it.assert_images();
    it.images.pop();
    for arguments in [
        format!("--from-store --at {before}"),
        backup(&it) + " --yes",
    ] {
        it.lose_metadata();
        it.restore(&arguments).expect_exit(0);
        it.node.run();
        wait_for_phase(&it.node, "finished");
        it.assert_images();
        it.admin("cluster review-restore --accept");
        assert_pulls(&it.app(), "deleted", &deleted);
    }
}

fn backup(it: &Scenario) -> String {
    it.node
        .directory()
        .join("early.backup")
        .display()
        .to_string()
}

#[test]
fn objects_that_only_an_undone_state_needs_are_moved_too() {
    let mut it = Scenario::start();
    it.admin(&format!("cluster backup {}", backup(&it)));
    it.push();
    wait_until_archived(&it.node);
    let undone = it.images.pop().unwrap();
    it.lose_metadata();
    it.restore(&(backup(&it) + " --yes")).expect_exit(0);
    it.node.run();
    it.admin("verify");
    it.must("start --wait");
    it.must("finish --yes");
    assert!(find(&it.new, &undone.layers[0]).is_some());
}

#[test]
fn a_backup_from_before_the_move_joins_the_move() {
    let mut it = Scenario::start();
    it.admin(&format!("cluster backup {}", backup(&it)));
    it.must("start --wait");
    it.lose_metadata();
    it.restore(&(backup(&it) + " --yes")).expect_exit(0);
    it.node.run();
    it.admin("verify");
    wait_for_phase(&it.node, "copied");
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn without_its_label_either_store_restores_what_it_has() {
    for is_new in [false, true] {
        let mut it = Scenario::start();
        it.admin(&format!("cluster backup {}", backup(&it)));
        it.must("start --wait");
        it.lose_metadata();
        let kept = if is_new { &it.new } else { &it.old }.clone();
        fs::remove_file(kept.join("roadstead/v1/move")).unwrap();
        it.use_only(&kept);
        it.restore(&(backup(&it) + " --yes")).expect_exit(0);
        it.node.run();
        it.assert_complete(&kept);
    }
}

#[test]
fn the_new_store_alone_restores_what_was_pushed_after_the_copy() {
    let mut it = Scenario::start();
    it.must("start --wait");
    it.push();
    assert!(it.admin("store prefixes").stderr.contains("back up both"));
    roadstead_tests::archive::wait_until_archived(&it.node);
    let [old, new] = [&it.old, &it.new].map(|root| Tree(root.join("roadstead/v1/archive/log")));
    until("the archive is copied", LONG, || {
        (old.files() == new.files()).then_some(())
    });
    it.lose_metadata();
    fs::remove_dir_all(&it.old).unwrap();
    fs::remove_file(it.new.join("roadstead/v1/move")).unwrap();
    it.use_only(&it.new);
    it.restore("--from-store").expect_exit(0);
    it.node.run();
    it.assert_images();
}

#[test]
fn a_data_directory_on_the_old_disk_is_named_and_can_be_relocated() {
    let mut it = Scenario::start();
    let [old, new] =
        ["metadata", "relocated"].map(|name| it.node.directory().join(name).display().to_string());
    let output = it.run("start").expect_exit(0);
    assert!(
        output
            .stderr
            .contains(&format!("{old} is on the same disk")),
        "{output:?}"
    );
    assert!(it.node.stop().success());
    assert!(
        std::process::Command::new("cp")
            .args(["-a", &old, &new])
            .status()
            .unwrap()
            .success()
    );
    fs::remove_dir_all(old).unwrap();
    it.node.variable("REGISTRY_CLUSTER_DATADIR", &new);
    it.node.run();
    it.push();
    it.must("start --wait");
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
}

#[test]
fn imported_files_are_freed_after_a_restore_to_before_the_end_of_the_move() {
    let mut it = Scenario::start();
    let tree = Tree::under(&it.old);
    let [kept, purged] =
        [("kept", 50), ("purged", 51)].map(|(name, seed)| tree.image(name, "v1", seed));
    it.admin("import");
    it.admin("repository delete purged --purge --yes");
    crate::storage::restore::scenario::back_up(&it.node);
    it.must("start --wait");
    it.must("finish --yes");
    assert_eq!(
        it.admin("store prefixes").stdout,
        "docker/registry/v2/\nroadstead/v1/\n"
    );
    it.lose_metadata();
    it.restore("backup").expect_exit(0);
    it.node.run();
    let file = Tree::under(&it.new).data(&roadstead_tests::fixture::digest(&purged.layers[0]));
    assert!(file.exists());
    it.admin("verify");
    until("the file is freed", LONG, || {
        it.admin("gc run --older-than 0s --yes");
        (!file.exists()).then_some(())
    });
    assert_pulls(&it.node.repository("kept"), "v1", &kept);
}

/// Level 2 cannot record a move.
#[test]
fn a_backup_of_an_old_release_joins_the_move() {
    let release = release::RELEASES[1];
    let node = release.unpack();
    // The data directory is inside the old store, which this test removes.
    let metadata = node.directory().join("metadata");
    fs::rename(node.metadata(), &metadata).unwrap();
    let config = fs::read_to_string(node.config()).unwrap();
    node.write_config(&format!(
        "{config}\ncluster:\n  datadir: {}\n",
        metadata.display()
    ));
    let (old, new) = (node.data(), node.directory().join("new"));
    let mut it = Scenario {
        node,
        old,
        new,
        images: Vec::new(),
    };
    it.use_both();
    it.node.run();
    it.must("start --wait");
    it.lose_metadata();
    it.restore("backup --yes").expect_exit(0);
    it.node.run();
    release.check(&it.node);
    release::finish_upload(&it.node);
    wait_for_phase(&it.node, "copied");
    it.push();
    it.must("finish --yes");
    it.assert_complete(&it.new.clone());
    it.admin("repository delete app --purge --yes");
    release.check(&it.node);
}
