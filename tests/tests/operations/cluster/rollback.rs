//! A member whose data directory is replaced with an older copy.

use std::fs;

use roadstead_tests::Group;
use roadstead_tests::cli::run_cli;
use roadstead_tests::directory::copy;
use roadstead_tests::wait::LONG;

/// Lets a follower acknowledge a push, kills it, and restores its directory from before the push.
/// Returns its position in the group and its ID.
fn roll_back_a_follower(group: &mut Group) -> (usize, String) {
    let follower = (group.leader() + 1) % 3;
    let id = group.id(follower);
    let [current, former] =
        ["metadata", "former"].map(|name| group.nodes[follower].directory().join(name));
    assert!(group.nodes[follower].stop().success());
    copy(&current, &former);
    group.nodes[follower].run();
    group
        .client(follower)
        .repository("a")
        .push_image("latest", 1);
    group
        .check_convergence(LONG)
        .expect("the follower has the push");
    group.nodes[follower].kill();
    fs::remove_dir_all(&current).expect("a removable directory");
    fs::rename(&former, &current).expect("the copy takes its place");
    (follower, id)
}

#[test]
fn the_leader_excludes_it_until_it_rejoins() {
    // An election would make the leader forget what the follower had acknowledged.
    let mut group = Group::prepare_with(3, |_| {
        "drain: {notice: 0s}\nelection: {min: 5s, max: 6s}".to_owned()
    });
    group.nodes.iter_mut().for_each(|node| node.spawn());
    group.wait_until_ready();
    let (follower, id) = roll_back_a_follower(&mut group);
    let advice = ["went backwards", &format!("cluster remove {id}")];
    for _ in 0..2 {
        group.nodes[follower]
            .run_until_exit()
            .expect_failure(&advice);
    }
    let leader = &group.nodes[group.leader()];
    leader.wait_for_log(&advice);
    let status = run_cli(leader, &["cluster", "status", "--output", "json"]);
    assert!(status.stdout.contains(advice[0]), "{status:?}");
    run_cli(leader, &["cluster", "remove", &id]).expect_exit(0);
    group.replace(follower).run();
    group
        .client(follower)
        .repository("a")
        .get_manifest("latest")
        .expect(200);
}

#[test]
fn it_is_detected_after_the_others_have_restarted() {
    let mut group = Group::start(3);
    let (follower, _) = roll_back_a_follower(&mut group);
    for other in [(follower + 1) % 3, (follower + 2) % 3] {
        group.nodes[other].kill();
        group.nodes[other].spawn();
    }
    group.wait_until_ready();
    group.nodes[follower]
        .run_until_exit()
        .expect_failure(&["went backwards"]);
}
