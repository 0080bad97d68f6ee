//! Robot accounts and signing keys.

use expect_test::expect;
use roadstead_cluster::metadata::state::{keys, read};
use roadstead_cluster::metadata::{Transaction, apply, limits};
use roadstead_proto::rpc::metadata::CreateRobot;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Counter;

use crate::apply::machine::{Machine, check};
use crate::apply::{notation, render};

const LEVEL_2: &str = "
    start 1 instance1 2
    start 2 instance2 2
    level 2
";

#[test]
fn writing_a_level_2_table_at_level_1_is_a_fault() {
    let machine = Machine::after("");
    let mut transaction = Transaction::new(&machine.state);
    transaction.put(&keys::robot_count(), &Counter { value: 1 });
    let fault = apply(&mut transaction, &notation::parse("settings", 0)).unwrap_err();
    assert!(fault.to_string().contains("feature level 2"), "{fault}");
}

#[test]
fn a_robot_is_created_rotated_and_revoked() {
    let commands = "
        robot ci c1 5000
        robot ci c2
        rotate ci c1
        rotate ci c2
        rotate ci c3 0
        revoke ci
        revoke ci
        rotate ci c4
    ";
    check(
        LEVEL_2,
        commands,
        expect![[r#"
        > robot ci c1 5000
        done
        + counters robots = 1
        + robots ci = builds c1 hash-c1 a/*:pull created u1000 expires u5000
        > robot ci c2
        refused ROBOT_EXISTS
        > rotate ci c1
        refused KEY_USED
        > rotate ci c2
        done
        ~ robots ci = builds c2 hash-c2 a/*:pull created u1000 expires u5000
        > rotate ci c3 0
        done
        ~ robots ci = builds c3 hash-c3 a/*:pull created u1000 expires u0
        > revoke ci
        done
        ~ counters robots = 0
        - robots ci
        > revoke ci
        refused ROBOT_UNKNOWN
        > rotate ci c4
        refused ROBOT_UNKNOWN
    "#]],
    );
}

#[test]
fn invalid_robots_are_refused() {
    let cases: [fn(&mut CreateRobot); 9] = [
        |robot| robot.name.clear(),
        |robot| robot.name = "a\0b".to_owned(),
        |robot| robot.name = "a".repeat(limits::ROBOT_FIELD_BYTES_MAX + 1),
        |robot| robot.secret_hash.clear(),
        |robot| robot.credential_id.clear(),
        |robot| robot.description = "a".repeat(limits::ROBOT_DESCRIPTION_BYTES_MAX + 1),
        |robot| robot.grants = vec![robot.grants[0].clone(); limits::ROBOT_GRANTS_MAX + 1],
        |robot| robot.grants[0].repository.clear(),
        |robot| robot.grants[0].actions = vec!["pull".to_owned(); limits::ROBOT_ACTIONS_MAX + 1],
    ];
    let mut machine = Machine::after(LEVEL_2);
    let before = machine.state.clone();
    for invalidate in cases {
        let mut command = notation::parse("robot ci c1", 0);
        if let Some(Action::CreateRobot(robot)) = &mut command.action {
            invalidate(robot);
        }
        let response = render::response(&machine.execute(&command));
        assert_eq!(response, "refused INVALID", "{command:?}");
        assert_eq!(machine.state, before);
    }
}

#[test]
fn the_number_of_robots_is_limited() {
    let mut machine = Machine::after(LEVEL_2);
    let value = limits::ROBOTS_MAX - 1;
    machine.put(&keys::robot_count(), &Counter { value });
    let responses = ["robot a c1", "robot b c2", "revoke a", "robot b c2"]
        .map(|line| render::response(&machine.execute(&notation::parse(line, 0))));
    assert_eq!(
        responses,
        ["done", "refused LIMIT_EXCEEDED", "done", "done"]
    );
}

#[test]
fn robots_are_listed_in_pages() {
    let mut machine = Machine::after(LEVEL_2);
    machine.given("robot b c1\nrobot ab c2\nrobot a c3");
    for (last, expected, has_more) in [(None, "a ab", true), (Some("a"), "ab b", false)] {
        let page = read::robots(&machine.state, last, 2).unwrap();
        let names: Vec<_> = page.items.into_iter().map(|(name, _)| name).collect();
        assert_eq!(
            (names.join(" ").as_str(), page.has_more),
            (expected, has_more)
        );
    }
}

#[test]
fn each_member_has_one_signing_key() {
    let commands = "
        publish k1 by 1
        publish k1 by 1
        publish k1 by 2
        publish k2 by 2
        publish k3 by 1
        publish k4 by 9
        remove 2
        publish k2 by 2
    ";
    check(
        LEVEL_2,
        commands,
        expect![[r#"
        > publish k1 by 1
        done
        + signing_keys k1 = node 1 ES256 public
        > publish k1 by 1
        done
        > publish k1 by 2
        refused KEY_USED
        > publish k2 by 2
        done
        + signing_keys k2 = node 2 ES256 public
        > publish k3 by 1
        done
        - signing_keys k1
        + signing_keys k3 = node 1 ES256 public
        > publish k4 by 9
        refused IDENTITY_MISMATCH
        > remove 2
        done
        ~ members 2 = instance2 host2 boot 2 lowest 0 level-max 2 version 0.1.0 removed
        - signing_keys k2
        > publish k2 by 2
        refused IDENTITY_MISMATCH
    "#]],
    );
}

#[test]
fn a_restore_drops_signing_keys_and_keeps_robots_and_the_level() {
    let mut machine = Machine::after(LEVEL_2);
    machine.given("robot ci c1\npublish k1 by 1\npublish k2 by 2");
    assert!(read::signing_key(&machine.state, "k1").unwrap().is_some());
    machine.given("restore cluster 2 3 instance3");
    for key_id in ["k1", "k2"] {
        assert_eq!(read::signing_key(&machine.state, key_id).unwrap(), None);
    }
    assert!(read::robot(&machine.state, "ci").unwrap().is_some());
    assert_eq!(read::feature_level(&machine.state).unwrap(), 2);
}
