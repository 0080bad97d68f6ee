//! The commands and rows of a move between stores, and the rules that `apply` enforces for it.

use expect_test::expect;
use roadstead_cluster::garbage;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_cluster::metadata::upkeep::store_move::Location;
use roadstead_cluster::metadata::{Transaction, apply};
use roadstead_proto::rpc::metadata::change_move::{
    Abort, Change, Copied, End, Pace, Restore, Start, Switch,
};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::state::{Object, StoreMove};

use crate::golden::encoded;

const ID: u64 = 7;

fn of(change: Change) -> Action {
    let change = Some(change);
    Action::ChangeMove(rpc::ChangeMove { id: ID, change })
}

fn start_with(boot: u64) -> Action {
    of(Change::Start(Start {
        source: "a".into(),
        target: "b".into(),
        bytes_per_second: 5,
        boots: [(1, boot)].into(),
    }))
}

pub(crate) fn start() -> Action {
    start_with(1)
}

fn copied(key: &str) -> Action {
    of(Change::Copied(Copied {
        object_keys: vec![key.into()],
        is_last: true,
    }))
}

fn switch(revision: u64) -> Action {
    of(Change::Switch(Switch {
        revision,
        allows_missing: true,
    }))
}

fn abort() -> Action {
    of(Change::Abort(Abort {
        bytes_per_second: 3,
        allows_missing: true,
    }))
}

fn begin(name: &str) -> Action {
    Action::BeginUpload(rpc::BeginUpload {
        upload: name.into(),
        repository: "r".into(),
        object_key: name.into(),
        ..Default::default()
    })
}

fn commit(name: &str, epoch: u64) -> Action {
    Action::CommitUpload(rpc::CommitUpload {
        upload: name.into(),
        epoch,
        digest: name.into(),
        size: 1,
        repository: "r".into(),
    })
}

struct Machine(Memory);

impl Machine {
    fn at_level(feature_level: u64) -> Self {
        let mut machine = Self(Memory::default());
        machine.accept(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level,
        }));
        machine.accept(Action::StartNode(rpc::StartNode {
            node: 1,
            feature_level_max: 3,
            ..Default::default()
        }));
        machine
    }

    fn refusal(&mut self, action: Action) -> Option<Reason> {
        let command = Command {
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&self.0);
        let response = apply(&mut transaction, &command).expect("a valid state");
        let changes = transaction.into_changes();
        self.0.write(changes);
        match response.outcome {
            Some(Outcome::Refusal(refusal)) => Some(refusal.reason()),
            _ => None,
        }
    }

    #[track_caller]
    fn accept(&mut self, action: Action) {
        assert_eq!(self.refusal(action), None);
    }

    fn state(&self) -> StoreMove {
        store_move::state(&self.0)
            .expect("a valid state")
            .expect("a valid state")
    }

    fn location(&self, key: &str) -> Location {
        let object = garbage::object(&self.0, key)
            .expect("a valid state")
            .expect("a valid state");
        Location::of(&object, &self.state())
    }
}

#[test]
fn the_commands_and_rows_of_a_move_keep_their_encoding() {
    let state = StoreMove {
        id: ID,
        phase: 2,
        is_returning: true,
        source: "a".into(),
        target: "b".into(),
        is_paused: true,
        bytes_per_second: 5,
        is_copied: true,
        revision: 9,
        allows_missing: true,
        started_unix_ms: 11,
        ended_unix_ms: 12,
    };
    let object = Object {
        state: None,
        written_in_move: 1,
        copied_in_move: 2,
    };
    let pace = Pace {
        is_paused: true,
        bytes_per_second: Some(0),
        is_forward: true,
    };
    let mut lines = vec![encoded(&state), encoded(&object)];
    let restore = Restore {
        state: Some(StoreMove::default()),
    };
    let others = [
        Change::Pace(pace),
        Change::End(End {}),
        Change::Restore(restore),
    ];
    for action in [start(), copied("k"), switch(4), abort()]
        .into_iter()
        .chain(others.map(of))
    {
        lines.push(encoded(&Command {
            action: Some(action),
            ..Command::default()
        }));
    }
    expect![[r#"
        0807100218012201612a016230013805400148095001580b
            600c
        a01f01a81f02
        a21f120807120e0a01611201621805220408011001
        a21f0908072a050a016b1001
        a21f080807320408041001
        a21f080807220408031001
        a21f0a08071a06080110001801
        a21f0408073a00
        a21f06080742020a00"#]]
    .assert_eq(&lines.join("\n"));
}

#[test]
fn a_move_needs_every_member_in_the_boot_that_was_checked() {
    let mut machine = Machine::at_level(3);
    assert_eq!(machine.refusal(start_with(0)), Some(Reason::BootStale));
    machine.accept(start());
    assert_eq!(machine.refusal(start()), Some(Reason::MoveChanged));
}

#[test]
fn an_upload_stays_in_its_store_and_its_commit_invalidates_the_final_check() {
    let mut machine = Machine::at_level(3);
    machine.accept(begin("old"));
    machine.accept(start());
    machine.accept(begin("new"));
    machine.accept(commit("new", 1));
    machine.accept(copied("old"));
    assert_eq!(machine.state().revision, 0);
    machine.accept(Action::ClaimUpload(rpc::ClaimUpload {
        upload: "old".into(),
        epoch_seen: 1,
        fresh_key: "taken".into(),
        owner: None,
    }));
    let examined = machine.state().revision;
    machine.accept(commit("old", 2));
    let found = ["old", "taken", "new"].map(|key| machine.location(key));
    assert_eq!(
        found,
        [Location::Source, Location::Source, Location::Target]
    );
    assert_eq!(machine.refusal(switch(examined)), Some(Reason::MoveChanged));

    machine.accept(copied("taken"));
    assert_eq!(machine.location("taken"), Location::Both);
    machine.accept(switch(machine.state().revision));
    assert_eq!(machine.refusal(abort()), Some(Reason::MoveChanged));
}

#[test]
fn an_abort_invalidates_the_final_check_and_sends_uploads_back() {
    let mut machine = Machine::at_level(3);
    machine.accept(start());
    machine.accept(abort());
    assert_eq!(machine.refusal(switch(0)), Some(Reason::MoveChanged));
    machine.accept(begin("back"));
    assert_eq!(machine.location("back"), Location::Source);
}
