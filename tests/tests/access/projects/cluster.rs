//! Changes reach every node before the call returns.

use std::{fs, thread};

use roadstead_tests::Group;
use roadstead_tests::wait::LONG;

use super::fixture::{admin_json, apply, names, project, user};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;

fn start() -> Group {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        let config = fs::read_to_string(node.config()).expect("a readable file");
        node.write_config(&format!("{config}access:\n  rules: []\n"));
        node.spawn();
    }
    group.wait_until_ready();
    group
}

#[test]
fn a_change_is_in_effect_on_every_node_when_the_call_returns() {
    let mut group = start();
    let documents = |role| {
        user("dev", PASSWORD) + &project("a", &format!("members: [{{user: dev, role: {role}}}]"))
    };
    for (round, (role, status)) in [("developer", 202), ("guest", 403)]
        .into_iter()
        .cycle()
        .take(6)
        .enumerate()
    {
        apply(&group.nodes[round % 3], &documents(role), "").expect_exit(0);
        for node in &group.nodes {
            auth::user(node, "dev")
                .request("POST", "/v2/a/app/blobs/uploads/")
                .send()
                .expect(status);
        }
    }

    // The node misses more changes than the journal holds.
    let stopped = group.leader();
    group.nodes[stopped].kill();
    let other = &group.nodes[(stopped + 1) % 3];
    for number in 0..70 {
        apply(other, &project(&format!("p{number}"), ""), "").expect_exit(0);
    }
    apply(other, &documents("developer"), "").expect_exit(0);
    group.nodes[stopped].run();
    auth::user(&group.nodes[stopped], "dev")
        .repository("a/app")
        .push_image("v1", 1);
    assert_eq!(
        names(&admin_json(&group.nodes[stopped], "get projects")).len(),
        71
    );
    group.check_convergence(LONG).unwrap();
}

#[test]
fn concurrent_changes_on_all_nodes_succeed_but_only_one_creates_a_name() {
    let group = start();
    let codes = thread::scope(|scope| {
        let writers = group.nodes.iter().enumerate().map(|(index, node)| {
            scope.spawn(move || {
                let contested = apply(
                    node,
                    &project("one", &format!("version: 0\ndescription: n{index}")),
                    "",
                );
                for number in 0..5 {
                    apply(node, &project(&format!("n{index}-{number}"), ""), "").expect_exit(0);
                }
                contested.code
            })
        });
        Vec::from_iter(
            Vec::from_iter(writers)
                .into_iter()
                .map(|it| it.join().unwrap()),
        )
    });
    assert_eq!(
        codes.iter().filter(|it| **it == Some(0)).count(),
        1,
        "{codes:?}"
    );
    assert_eq!(
        names(&admin_json(&group.nodes[0], "get projects")).len(),
        16
    );
}
