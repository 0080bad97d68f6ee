//! The record of deletions, and the positions from which changes are listed.

use roadstead_cluster::{changes, deleted};
use roadstead_proto::rpc::metadata::Command;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Deleted, Forwarded};

use crate::apply::machine::Machine;
use crate::apply::{notation, render};

fn at_level(level: u64) -> Machine {
    Machine::after(&format!(
        "start 1 instance1 7\nstart 2 instance2 7\nlevel {level}"
    ))
}

fn row(machine: &Machine, name: &str) -> Option<Deleted> {
    deleted::of(&machine.state, "r", name).expect("the state is readable")
}

fn execute(
    machine: &mut Machine,
    line: &str,
    unix_ms: u64,
    change: impl FnOnce(&mut Action),
) -> String {
    let mut command = Command {
        unix_ms,
        ..notation::parse(line, 0)
    };
    change(command.action.as_mut().expect("an action"));
    render::response(&machine.execute(&command))
}

#[test]
fn each_removed_tag_and_manifest_gets_a_row_also_from_before_the_level_was_raised() {
    for level in [6, 7] {
        let mut machine = at_level(level);
        machine.given("put a in r tags one two\nput b in r tags three\nput c in r tags four");
        machine.given("delete a in r\nuntag three in r");
        machine.given("level 7");
        let digests = ["one", "two", "three", "four", "a", "b"]
            .map(|it| row(&machine, it).unwrap_or_default().digest);
        assert_eq!(digests, ["a", "a", "b", "", "a", ""], "level {level}");
        machine.given("delete-repository r");
        assert!(
            ["four", "b", "c"]
                .iter()
                .all(|it| row(&machine, it).is_some())
        );
        assert_eq!(deleted::repositories(&machine.state).unwrap(), ["r"]);
    }
}

#[test]
fn a_deletion_is_dated_after_the_push_that_it_removes() {
    let mut machine = at_level(7);
    execute(&mut machine, "put a in r tags t", 100, |action| {
        if let Action::PutManifest(put) = action {
            put.replica_unix_ms = Some(500);
        }
    });
    execute(&mut machine, "untag t in r", 101, |_| ());
    let row = row(&machine, "t").unwrap();
    assert_eq!(
        (row.at_unix_ms, row.dated_unix_ms, row.was_copy),
        (101, 500, true)
    );
}

#[test]
fn a_forwarded_deletion_keeps_its_time_and_spares_a_later_push() {
    let mut machine = at_level(7);
    execute(&mut machine, "put a in r tags t", 100, |_| ());
    for (dated_unix_ms, is_deleted) in [(99, false), (150, true)] {
        execute(&mut machine, "untag t in r", 200, |action| {
            if let Action::DeleteTag(delete) = action {
                let origin = "east".to_owned();
                delete.cause = Cause::Replication.into();
                delete.forwarded = Some(Forwarded {
                    dated_unix_ms,
                    origin,
                });
            }
        });
        let found = row(&machine, "t").map(|it| (it.dated_unix_ms, it.origin));
        assert_eq!(found, is_deleted.then(|| (150, "east".to_owned())));
    }
}

#[test]
fn rows_expire_with_the_audit_log_but_not_with_its_size_limit() {
    let mut machine = at_level(7);
    machine.given("put a in r tags t\nuntag t in r\nput b in r tags u\ntrim 0 1");
    assert!(row(&machine, "t").is_some());
    machine.given("put c in r tags v\ntrim 1000000 1000");
    assert!(row(&machine, "t").is_none());
}

#[test]
fn a_position_yields_the_changed_names_until_events_are_lost() {
    assert_eq!(changes::position(&at_level(6).state).unwrap(), None);
    let mut machine = at_level(7);
    machine.given("put a in r tags old");
    let position = changes::position(&machine.state).unwrap().unwrap();
    let since = |machine: &Machine| changes::since(&machine.state, &position).unwrap();
    assert_eq!(since(&machine), Some(changes::Names::new()));
    machine.given("put a in s tags new\nput a in s tags newer");
    let names = since(&machine).unwrap();
    assert_eq!(Vec::from_iter(names.keys()), ["s"]);
    assert!(names["s"].contains(&"new".parse().unwrap()));
    machine.given("trim 0 1");
    assert_eq!(since(&machine), None);
}
