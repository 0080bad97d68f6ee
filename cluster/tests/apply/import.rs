//! Imports that race with clients, garbage collection and each other.

use roadstead_cluster::metadata::state::{invariant, read};
use roadstead_cluster::metadata::upkeep::garbage;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    AdoptedBlob, AdvanceImport, Command, ImportEntries, ImportEntry, ReleaseImported,
};
use roadstead_proto::rpc::state::Import;
use roadstead_proto::rpc::state::import::Phase;

use crate::apply::machine::Machine;

/// Returns whether the command was accepted.
fn execute(machine: &mut Machine, action: Action) -> bool {
    let response = machine.execute(&Command {
        action: Some(action),
        unix_ms: 50,
        ..Command::default()
    });
    assert_eq!(
        invariant::check(&machine.state).expect("readable state"),
        [""; 0]
    );
    matches!(response.outcome, Some(Outcome::Done(_)))
}

fn advance(machine: &mut Machine, phase: Phase) -> bool {
    let import = Some(Import {
        phase: phase.into(),
        prefix: "tree/".to_owned(),
        is_automatic: false,
    });
    execute(machine, Action::AdvanceImport(AdvanceImport { import }))
}

fn imported() -> Machine {
    let mut machine = Machine::after("start 1 instance1 2\nstart 2 instance2 2\nlevel 2");
    assert!(!advance(&mut machine, Phase::Finalizing));
    for phase in [Phase::Images, Phase::Links, Phase::Imported] {
        assert!(advance(&mut machine, phase));
    }
    machine
}

fn import(machine: &mut Machine, repository: &str, entry: ImportEntry) -> bool {
    execute(
        machine,
        Action::ImportEntries(ImportEntries {
            repository: repository.to_owned(),
            entries: vec![entry],
        }),
    )
}

fn blob() -> ImportEntry {
    let blob = AdoptedBlob {
        digest: "b".to_owned(),
        object_key: "tree/b".to_owned(),
        size: 1,
    };
    ImportEntry {
        name: "b".to_owned(),
        digest: "b".to_owned(),
        blobs: vec![blob],
        ..ImportEntry::default()
    }
}

#[test]
fn a_key_that_was_queued_for_deletion_is_never_used_again() {
    const STEPS: u32 = 7;
    const LENGTH: u32 = 4;
    for history in 0..STEPS.pow(LENGTH) {
        let mut machine = imported();
        import(&mut machine, "r", blob());
        let (mut is_finalized, mut was_queued) = (false, false);
        for position in 0..LENGTH {
            match history / STEPS.pow(position) % STEPS {
                0 => assert_eq!(import(&mut machine, "s", blob()), !is_finalized),
                1 => drop(machine.apply("unlink b in r")),
                2 => drop(machine.apply("unlink b in s")),
                3 => drop(machine.apply("forget tree/b")),
                4 => is_finalized = advance(&mut machine, Phase::Finalizing),
                5 => assert!(advance(&mut machine, Phase::Imported)),
                _ => {
                    let objects = [("tree/b".to_owned(), 1)].into();
                    assert_eq!(
                        execute(
                            &mut machine,
                            Action::ReleaseImported(ReleaseImported { objects })
                        ),
                        is_finalized
                    );
                }
            }
            was_queued |= garbage::backlog(&machine.state, 1).unwrap().objects.count > 0;
            let is_used = garbage::blob(&machine.state, "b").unwrap().is_some();
            assert!(
                !was_queued || (is_finalized && !is_used),
                "history {history}"
            );
        }
    }
}

#[test]
fn stale_entries_change_nothing() {
    let mut machine = imported();
    import(&mut machine, "r", blob());
    machine.given("unlink b in r\nput m in r\nput n in r");
    import(&mut machine, "r", blob());
    assert_eq!(read::blob(&machine.state, "r", "b").unwrap(), None);

    let retag = |machine: &mut Machine, previous: &str, digest: &str| {
        let entry = ImportEntry {
            kind: Kind::Tag.into(),
            name: "t".to_owned(),
            digest: digest.to_owned(),
            previous: previous.to_owned(),
            modified_unix_ms: 7,
            ..ImportEntry::default()
        };
        import(machine, "r", entry);
        read::tag(&machine.state, "r", "t").unwrap().unwrap()
    };
    assert_eq!(retag(&mut machine, "", "m").updated_at_unix_ms, 7);
    assert_eq!(retag(&mut machine, "", "n").digest, "m");
    machine.given("set-tag t m in r");
    assert_eq!(retag(&mut machine, "m", "n").digest, "m");
    assert_eq!(retag(&mut machine, "m", "").digest, "m");
}

fn tag_entry() -> ImportEntry {
    ImportEntry {
        kind: Kind::Tag.into(),
        name: "t".to_owned(),
        digest: "m".to_owned(),
        ..ImportEntry::default()
    }
}

#[test]
fn level_2_stores_no_origin() {
    let mut machine = imported();
    machine.given("put m in r");
    let entry = ImportEntry {
        origin_unix_ms: Some(3),
        ..tag_entry()
    };
    import(&mut machine, "r", entry);
    let tag = read::tag(&machine.state, "r", "t").unwrap().unwrap();
    assert_eq!(tag.origin_unix_ms, None);
}

/// An export relies on this when a tag is deleted while it is being marked.
#[test]
fn an_entry_with_an_unadoptable_blob_creates_no_tag() {
    let mut machine = imported();
    machine.given("put m in r");
    let entry = ImportEntry {
        blobs: vec![AdoptedBlob::default()],
        ..tag_entry()
    };
    import(&mut machine, "r", entry);
    assert_eq!(read::tag(&machine.state, "r", "t").unwrap(), None);
}

#[test]
fn only_marks_are_accepted_before_the_first_import_and_only_at_level_3() {
    let mark = ImportEntry {
        blobs: vec![],
        ..blob()
    };
    for level in [2, 3] {
        let script = format!("start 1 instance1 3\nstart 2 instance2 3\nlevel {level}");
        let mut machine = Machine::after(&script);
        assert!(!import(&mut machine, "a", blob()));
        assert!(!import(&mut machine, "a", tag_entry()));
        assert_eq!(import(&mut machine, "a", mark.clone()), level == 3);
    }
}
