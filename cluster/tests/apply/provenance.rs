//! Manifests that the cache or replication stored.

use roadstead_cluster::metadata::events;
use roadstead_cluster::metadata::state::{invariant, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{Command, DeleteManifest, PutManifest};
use roadstead_proto::rpc::state::trash_record::Cause;

use crate::apply::machine::Machine;
use crate::apply::{notation, render};

const LEVEL_2: &str = "start 1 instance1 2\nstart 2 instance2 2\nlevel 2";
const NOW: u64 = 100;

fn put(machine: &mut Machine, line: &str, change: impl FnOnce(&mut PutManifest)) -> String {
    let mut command = Command {
        unix_ms: NOW,
        ..notation::parse(line, 0)
    };
    if let Some(Action::PutManifest(put)) = &mut command.action {
        change(put);
    }
    let response = machine.execute(&command);
    assert!(
        invariant::check(&machine.state)
            .expect("the state is readable")
            .is_empty()
    );
    render::response(&response)
}

#[test]
fn a_replica_replaces_an_older_value_or_emits_no_event() {
    let mut machine = Machine::after(LEVEL_2);
    for (line, time, expected) in [
        ("put b in r tags t", 50, ("b", 50, 1)),
        ("put c in r tags t", 49, ("b", 50, 1)),
        ("put a in r tags t", 50, ("b", 50, 1)),
        ("put b in r tags t", 60, ("b", 50, 1)),
        ("put b in r", 60, ("b", 50, 1)),
        ("put c in r tags t", 50, ("c", 50, 2)),
        ("put a in r tags t", u64::MAX, ("a", NOW, 3)),
    ] {
        assert_eq!(
            put(&mut machine, line, |it| it.replica_unix_ms = Some(time)),
            "done"
        );
        let tag = read::tag(&machine.state, "r", "t").unwrap().unwrap();
        let events = events::bounds(&machine.state).unwrap().last;
        assert_eq!(
            (tag.digest.as_str(), tag.updated_at_unix_ms, events),
            expected,
            "{line}"
        );
        assert!(tag.is_replica);
    }
    machine.given("put a in r tags t");
    assert!(
        !read::tag(&machine.state, "r", "t")
            .unwrap()
            .unwrap()
            .is_replica
    );
}

#[test]
fn a_manifest_that_was_ever_pushed_is_not_evictable() {
    let mut machine = Machine::after(LEVEL_2);
    for (is_cached, expected) in [(true, true), (true, true), (false, false), (true, false)] {
        put(&mut machine, "put m in r tags t", |it| {
            it.is_cached = is_cached
        });
        assert_eq!(
            read::manifest(&machine.state, "r", "m")
                .unwrap()
                .unwrap()
                .is_cached,
            expected
        );
    }
}

#[test]
fn provenance_is_refused_at_level_1() {
    let mut machine = Machine::after("");
    let refused = "refused FEATURE_LEVEL";
    assert_eq!(
        put(&mut machine, "put m in r", |it| it.is_cached = true),
        refused
    );
    assert_eq!(
        put(&mut machine, "put m in r", |it| it.replica_unix_ms =
            Some(1)),
        refused
    );
}

#[test]
fn eviction_spares_a_manifest_that_was_pushed_since_it_was_selected() {
    let mut machine = Machine::after("start 1 instance1 3\nstart 2 instance2 3\nlevel 3");
    put(&mut machine, "put a in r tags a", |it| it.is_cached = true);
    put(&mut machine, "put b in r tags b", |it| it.is_cached = true);
    put(&mut machine, "put b in r tags b", |_| {});
    for (digest, stays) in [("a", false), ("b", true)] {
        machine.execute(&Command {
            action: Some(Action::DeleteManifest(DeleteManifest {
                repository: "r".into(),
                digest: digest.into(),
                cause: Cause::CacheEviction.into(),
                forwarded: None,
            })),
            ..Command::default()
        });
        let row = read::manifest(&machine.state, "r", digest).unwrap();
        assert_eq!(row.is_some(), stays, "{digest}");
    }
}
