//! The model: the states of the world, the actions that each enables, and their effects.

use std::sync::Arc;

use stateright::{Model, Property};

use super::client::Client;
use super::collector::{Collector, Sweep};
use super::command::Command;
use super::facts::Object;
use super::machine::{Machine, Metadata};
use super::properties;
use super::scenario::Scenario;
use super::session::Session;
use super::universe::{KEYS, Set};

/// The maximum numbers of sessions and collectors in a scenario.
pub(super) const SESSIONS: usize = 3;
pub(super) const COLLECTORS: usize = 2;

/// The content under a key in the object store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Stored {
    #[default]
    Nothing,
    /// An unfinished object, which cannot be read but can be resumed.
    Part,
    Whole,
}

/// A safety violation, recorded when it occurs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Violation {
    /// A session wrote to a key that had since been assigned to another session.
    WrittenByAnother,
    /// An object was deleted while an upload or a blob still used it.
    DeletedInUse,
    /// Data that was acknowledged to a client was lost.
    BytesLost,
    /// A manifest was refused less than one grace period after its blob was seen.
    PromiseBroken,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub(super) metadata: Arc<Metadata>,
    pub(super) store: [Stored; KEYS.len()],
    /// The session to which each key was last assigned, which is the only one that may write to it.
    pub(super) writers: [Option<u8>; KEYS.len()],
    pub(super) sessions: [Session; SESSIONS],
    pub(super) head: Client,
    pub(super) mounter: Client,
    pub(super) collectors: [Collector; COLLECTORS],
    pub(super) sweep: Sweep,
    /// Manifests that were acknowledged with 201 and have not been deleted since.
    pub(super) acknowledged: Set,
    pub(super) violations: Set,
}

/// A step of the model. Steps that propose a command are named after it. The number identifies a
/// session, collector, upload or manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    BeginUpload(u8),
    /// A session writes its first data to the store.
    Write(u8),
    /// A session sends a write to the store and gets no response.
    Attempt(u8),
    /// That write reaches the store.
    AttemptArrives(u8),
    CheckpointUpload(u8),
    ReleaseUpload(u8),
    /// A prospective owner reads the upload's epoch.
    ReadUploadEpoch(u8),
    ClaimUpload(u8),
    ClaimUploadUnanswered(u8),
    /// The data up to the checkpoint is copied to the fresh key.
    TakeOver(u8),
    /// A session completes its object.
    Finish(u8),
    CommitUpload(u8),
    CommitUploadUnanswered(u8),
    CancelUpload(u8),
    /// A session pushes its manifest.
    PutManifest(u8),

    Head,
    RenewHold,
    PutManifestAfterHead,
    MountBlob,
    PutManifestAfterMount,
    DeleteManifest(u8),

    ReadCandidates(u8),
    Condemn(u8),
    ReadReclaimable(u8),
    /// A forced run ignores holds.
    ReadUnreferenced(u8),
    /// A forced run ignores the deletion delay.
    ReadReclaimed(u8),
    DeleteObject(u8),
    Forget(u8),
    CollectorCrashes(u8),

    List,
    LookUp,
    DeleteOrphan,
    SweepCrashes,

    /// Cluster time advances by one tick.
    Advance,
}

impl World {
    pub(super) fn violation(&mut self, violation: Violation) {
        self.violations.insert(violation as u8);
    }

    pub(super) fn has_violation(&self, violation: Violation) -> bool {
        self.violations.contains(violation as u8)
    }

    /// Applies a session's write to the store.
    pub(super) fn write(&mut self, session: u8, key: u8, stored: Stored) {
        if self.writers[usize::from(key)] != Some(session) {
            self.violation(Violation::WrittenByAnother);
        }
        let object = &mut self.store[usize::from(key)];
        *object = stored.max(*object);
    }

    /// Deletes the object under a key, if there is one.
    pub(super) fn delete(&mut self, key: u8) {
        match self.metadata.facts.objects[usize::from(key)] {
            Some(Object::Uploading | Object::Live) => self.violation(Violation::DeletedInUse),
            Some(Object::Reclaimed) | None => {}
        }
        self.store[usize::from(key)] = Stored::Nothing;
    }

    /// Returns the keys that have a complete or partial object.
    pub(super) fn stored(&self) -> Set {
        let keys = (0..).zip(self.store);
        keys.filter(|(_, stored)| *stored != Stored::Nothing)
            .map(|(key, _)| key)
            .collect()
    }
}

/// A scenario and the state machine that its worlds share.
pub(super) struct Protocol {
    pub(super) scenario: Scenario,
    pub(super) machine: Machine,
    pub(super) endings: properties::Endings,
}

impl Protocol {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            machine: Machine::new(scenario.grace),
            endings: properties::Endings::default(),
        }
    }

    /// Proposes a command and waits until it is applied. Returns whether it succeeded.
    pub(super) fn propose(&self, world: &mut World, command: Command) -> bool {
        let (metadata, is_done) = self.machine.apply(&world.metadata, command);
        world.metadata = metadata;
        is_done
    }

    /// Returns the initial world, in which no actor has taken a step.
    pub(super) fn initial_world(&self, metadata: Arc<Metadata>) -> World {
        World {
            metadata,
            store: Default::default(),
            writers: Default::default(),
            sessions: Default::default(),
            head: Client::default(),
            mounter: Client::default(),
            collectors: Default::default(),
            sweep: Sweep::default(),
            acknowledged: Set::default(),
            violations: Set::default(),
        }
    }

    fn advance(&self, world: &mut World) {
        self.propose(world, Command::Advance);
        let grace = self.scenario.grace;
        for session in &mut world.sessions {
            session.tick(grace);
        }
        world.head.tick(grace);
        world.mounter.tick(grace);
    }

    /// Returns the world after a step.
    pub(super) fn step(&self, world: &World, action: Action) -> World {
        let mut world = world.clone();
        match action {
            Action::BeginUpload(_)
            | Action::Write(_)
            | Action::Attempt(_)
            | Action::AttemptArrives(_)
            | Action::CheckpointUpload(_)
            | Action::ReleaseUpload(_)
            | Action::ReadUploadEpoch(_)
            | Action::ClaimUpload(_)
            | Action::ClaimUploadUnanswered(_)
            | Action::TakeOver(_)
            | Action::Finish(_)
            | Action::CommitUpload(_)
            | Action::CommitUploadUnanswered(_)
            | Action::CancelUpload(_)
            | Action::PutManifest(_) => self.session_step(&mut world, action),

            Action::Head
            | Action::RenewHold
            | Action::PutManifestAfterHead
            | Action::MountBlob
            | Action::PutManifestAfterMount
            | Action::DeleteManifest(_) => self.client_step(&mut world, action),

            Action::ReadCandidates(_)
            | Action::Condemn(_)
            | Action::ReadReclaimable(_)
            | Action::ReadUnreferenced(_)
            | Action::ReadReclaimed(_)
            | Action::DeleteObject(_)
            | Action::Forget(_)
            | Action::CollectorCrashes(_) => self.collector_step(&mut world, action),

            Action::List | Action::LookUp | Action::DeleteOrphan | Action::SweepCrashes => {
                self.sweep_step(&mut world, action);
            }

            Action::Advance => self.advance(&mut world),
        }
        // Collectors are interchangeable, so sort them to merge symmetric states. Idle ones sort
        // last, so that a single collector stays at index 0.
        world
            .collectors
            .sort_unstable_by(|one, other| other.cmp(one));
        world
    }
}

impl Model for Protocol {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.initial_world(self.machine.bootstrapped())]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.session_actions(world, actions);
        self.client_actions(world, actions);
        for collector in 0..self.scenario.collectors {
            self.collector_actions(world, collector as u8, actions);
        }
        self.sweep_actions(world, actions);
        actions.push(Action::Advance);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let next = self.step(world, action);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(&self.scenario)
    }
}
