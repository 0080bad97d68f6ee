//! The event log, its cursors and the tag history.

use roadstead_cluster::metadata::{events, limits};
use roadstead_proto::rpc::state::{Caller, Event};

use crate::apply::machine::Machine;
use crate::apply::{notation, render};

fn at_level_2(commands: &str) -> Machine {
    let mut machine = Machine::after("start 1 instance1 2\nstart 2 instance2 2\nlevel 2");
    machine.given(commands);
    machine
}

fn log(machine: &Machine) -> Vec<Event> {
    events::after(&machine.state, 0, usize::MAX).expect("the log is readable")
}

fn lines(events: &[Event]) -> Vec<String> {
    events.iter().map(render::event).collect()
}

/// Returns the position of a cursor and the number of events dropped for it.
fn cursor(machine: &Machine, name: &str) -> (u64, u64) {
    let row = events::cursor(&machine.state, name).expect("the cursor is readable");
    let row = row.expect("the cursor exists");
    (row.position, row.dropped)
}

#[test]
fn level_1_records_nothing() {
    assert_eq!(log(&Machine::after("push b in r\nput m in r tags t")), []);
}

#[test]
fn every_change_has_an_event() {
    let machine = at_level_2(
        "push b in r
         mount b from r to s
         unlink b in s
         put m in r tags t u
         put n in r
         set-tag t n in r
         untag t in r
         delete m in r
         delete-repository r",
    );
    let expected = [
        "BLOB_PUSH r b",
        "BLOB_MOUNT s b from r",
        "BLOB_DELETE s b",
        "MANIFEST_PUSH r m tag t",
        "MANIFEST_PUSH r m tag u",
        "MANIFEST_PUSH r n",
        "MANIFEST_PUSH r n tag t was m",
        "TAG_DELETE r tag t was n",
        "MANIFEST_DELETE r m",
        "TAG_DELETE r tag u was m",
        "REPOSITORY_DELETE r",
    ];
    assert_eq!(lines(&log(&machine)), expected);
}

#[test]
fn retries_and_refusals_record_nothing() {
    let mut machine = at_level_2("push b in r\n1.2#1 put m in r tags t");
    let before = log(&machine);
    for (command, expected) in [
        ("commit u-b-r 1 as b in r", "done"),
        ("1.2#1 put m in r tags t", "done"),
        ("set-tag t gone in r", "refused MANIFEST_UNKNOWN"),
        ("untag other in r", "refused TAG_UNKNOWN"),
    ] {
        assert_eq!(render::response(&machine.apply(command)), expected);
        assert_eq!(log(&machine), before, "{command}");
    }
}

#[test]
fn an_event_has_the_caller_and_time_of_its_command() {
    let mut machine = at_level_2("");
    let mut command = notation::parse("@70 put m in r", 0);
    command.caller = Some(Box::new(Caller {
        user: "alice".to_owned(),
        ..Caller::default()
    }));
    machine.execute(&command);
    let event = &log(&machine)[0];
    assert_eq!(event.caller.as_ref(), command.caller.as_deref());
    assert_eq!((event.at_ms, event.at_unix_ms), (70, command.unix_ms));
}

#[test]
fn a_cursor_starts_at_the_end_and_only_moves_forward() {
    let mut machine = at_level_2("put a in r\nopen-cursor c\nput b in r\nopen-cursor c");
    assert_eq!(cursor(&machine, "c"), (1, 0));
    machine.given("advance c 2\nadvance c 1");
    assert_eq!(
        render::response(&machine.apply("advance c 3")),
        "refused INVALID"
    );
    assert_eq!(cursor(&machine, "c"), (2, 0));
    machine.given("delete-cursor c\nadvance c 2");
    assert_eq!(events::cursors(&machine.state).unwrap(), []);
}

#[test]
fn the_number_of_cursors_is_limited() {
    let mut machine = at_level_2("");
    machine.given_many((0..limits::CURSORS_MAX).map(|n| format!("open-cursor c{n}")));
    let response = machine.apply("open-cursor extra");
    assert_eq!(render::response(&response), "refused LIMIT_EXCEEDED");
}

#[test]
fn only_the_size_limit_trims_past_a_cursor() {
    let mut machine = at_level_2("open-cursor slow\nopen-cursor fast");
    machine.given_many((1..=5).map(|n| format!("@{n}0 put m{n} in r tags t")));
    machine.given("advance slow 2\nadvance fast 5");
    for (trim, first) in [("trim 20 9", 2), ("trim 99 9", 3), ("trim 0 1", 5)] {
        machine.given(trim);
        assert_eq!(log(&machine)[0].sequence, first, "{trim}");
    }
    assert_eq!(cursor(&machine, "slow"), (4, 2));
    assert_eq!(cursor(&machine, "fast"), (5, 0));
}

#[test]
fn eviction_leaves_gaps_that_trimming_and_cursors_pass() {
    let mut machine = at_level_2("open-cursor c");
    machine.given_many((1..=7).map(|n| format!("@{n}0 put m{n} in r tags t")));
    machine.given("start 1 instance1 3\nstart 2 instance2 3\nlevel 3");
    for (commands, left, expected) in [
        ("evict 2 2 4 7 9", &[1, 3, 5, 6, 7][..], (0, 2)),
        ("evict 2 4", &[1, 3, 5, 6, 7], (0, 2)),
        ("evict 1", &[3, 5, 6, 7], (2, 3)),
        ("advance c 6\nevict 6", &[3, 5, 7], (6, 3)),
        ("trim 99 9", &[7], (6, 3)),
        ("advance c 7\ntrim 99 9\nevict 7", &[], (7, 3)),
    ] {
        machine.given(commands);
        let sequences: Vec<_> = log(&machine).iter().map(|it| it.sequence).collect();
        assert_eq!(
            (&sequences[..], cursor(&machine, "c")),
            (left, expected),
            "{commands}"
        );
        assert_eq!(events::length(&machine.state).unwrap(), left.len() as u64);
    }
}

#[test]
fn one_trim_is_bounded() {
    let mut machine = at_level_2("");
    machine.given_many(vec!["put m in r".to_owned(); limits::EVENTS_PER_TRIM + 3]);
    machine.given("trim 0 0");
    assert_eq!(log(&machine).len(), 3);
}

#[test]
fn tag_history_lists_changes_newest_first() {
    let machine = at_level_2(
        "put m in r tags t
         put m in r tags t tt
         put n in r tags t
         untag t in r",
    );
    let page = |before| events::tag_history(&machine.state, "r", "t", before, 2).unwrap();
    let first = page(u64::MAX);
    let expected = ["TAG_DELETE r tag t was n", "MANIFEST_PUSH r n tag t was m"];
    assert_eq!(lines(&first), expected);
    assert_eq!(lines(&page(first[1].sequence)), ["MANIFEST_PUSH r m tag t"]);
}
