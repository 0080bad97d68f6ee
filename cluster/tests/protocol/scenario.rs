//! The actors of each check. Every interleaving of a scenario is explored, so each scenario has
//! only as many actors as is affordable.

use super::cases::{
    Case, DELETES_FORGOTTEN, EMPTIED, FORMER_KEY, MOVED_MEANWHILE, ORPHAN, PUSH_RETRIED,
    REFERENCED_MEANWHILE, RENEWAL, RENEWED_MEANWHILE, RESUMED, TWO_COLLECTORS,
};
use super::mistake::Mistake;

/// How a session obtains its upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Begin,
    /// The session claims an upload that another session began.
    Claim,
}

/// The actions that one session may take.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    pub(super) start: Start,
    pub(super) upload: u8,
    pub(super) repository: u8,
    /// The fresh object key that the session proposes.
    pub(super) key: u8,
    /// The manifest that the session pushes after the blob.
    pub(super) manifest: u8,
    /// Whether the session records checkpoints, after which it may release the upload.
    pub(super) checkpoints: bool,
    /// Whether a write may get no response and reach the store at any later time.
    pub(super) delays_writes: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The grace period, in ticks.
    pub(super) grace: u8,
    pub(super) sessions: &'static [Plan],
    /// The manifest that is pushed after a `HEAD` of the blob in the first repository.
    pub(super) head: Option<u8>,
    /// The manifest that is pushed after a mount from the first repository to the second.
    pub(super) mount: Option<u8>,
    /// Whether clients delete manifests.
    pub(super) deletes: bool,
    /// Whether uploads may end at any time, by cancellation or expiry.
    pub(super) cancels: bool,
    /// Whether the response to a claim or a commit may be lost, so that the command is proposed
    /// again.
    pub(super) loses_responses: bool,
    /// The number of concurrent collectors. A stalled collector is replaced, and may later resume.
    pub(super) collectors: usize,
    /// Whether collectors may also run `gc run --older-than 0s`.
    pub(super) forces: bool,
    pub(super) mistake: Option<Mistake>,
    /// The hard cases that the scenario must reach.
    pub(super) meets: &'static [Case],
    /// The minimum number of states, so that the model cannot shrink unnoticed.
    pub(super) states_min: usize,
}

const fn push(upload: u8, repository: u8, key: u8, manifest: u8) -> Plan {
    Plan {
        start: Start::Begin,
        upload,
        repository,
        key,
        manifest,
        checkpoints: false,
        delays_writes: false,
    }
}

const OWNER: Plan = Plan {
    checkpoints: true,
    delays_writes: true,
    ..push(0, 0, 0, 0)
};

const fn claim(fresh_key: u8) -> Plan {
    Plan {
        start: Start::Claim,
        delays_writes: false,
        key: fresh_key,
        ..OWNER
    }
}

/// Two uploads of one digest to two repositories, a mount from one to the other, and a `HEAD`
/// followed by a manifest. Manifests are deleted, uploads are cancelled, responses are lost and
/// writes are delayed. Two collectors, one of which resumes late, run with the sweep.
pub(super) const PUSHES: Scenario = Scenario {
    name: "pushes",
    grace: 1,
    sessions: &[
        Plan {
            delays_writes: true,
            ..push(0, 0, 0, 0)
        },
        push(1, 1, 1, 1),
    ],
    head: Some(3),
    mount: Some(2),
    deletes: true,
    cancels: true,
    loses_responses: true,
    collectors: 2,
    forces: false,
    mistake: None,
    meets: &[
        DELETES_FORGOTTEN,
        EMPTIED,
        MOVED_MEANWHILE,
        ORPHAN,
        REFERENCED_MEANWHILE,
        RENEWAL,
        RENEWED_MEANWHILE,
        TWO_COLLECTORS,
    ],
    states_min: 13_000_000,
};

/// Like `PUSHES`, without losses or cancellations, but with a grace period of two ticks. A client
/// can then use what it saw in an earlier tick, and a hold can be renewed before it expires.
pub(super) const GRACE: Scenario = Scenario {
    name: "grace",
    grace: 2,
    sessions: &[push(0, 0, 0, 0), push(1, 1, 1, 1)],
    cancels: false,
    loses_responses: false,
    meets: &[
        DELETES_FORGOTTEN,
        EMPTIED,
        MOVED_MEANWHILE,
        REFERENCED_MEANWHILE,
        RENEWAL,
        RENEWED_MEANWHILE,
        TWO_COLLECTORS,
    ],
    states_min: 2_900_000,
    ..PUSHES
};

/// An upload, released or not, that two other sessions claim in turn. It may be cancelled, and a
/// write may be delayed.
pub(super) const CLAIMS: Scenario = Scenario {
    name: "claims",
    sessions: &[OWNER, claim(1), claim(2)],
    head: None,
    mount: None,
    deletes: false,
    loses_responses: false,
    collectors: 1,
    meets: &[EMPTIED, FORMER_KEY, ORPHAN, RESUMED],
    states_min: 4_200_000,
    ..PUSHES
};

/// Like `CLAIMS`, without cancellations, but with lost responses, so that claims and commits are
/// proposed again.
pub(super) const CLAIMS_AGAIN: Scenario = Scenario {
    name: "claims again",
    cancels: false,
    loses_responses: true,
    states_min: 5_500_000,
    ..CLAIMS
};

/// An upload that is claimed while another upload of the same digest is pushed, with a mount
/// between their repositories and manifest deletions.
pub(super) const CLAIM_AND_PUSH: Scenario = Scenario {
    name: "claim and push",
    sessions: &[OWNER, claim(1), push(1, 1, 2, 1)],
    mount: Some(2),
    deletes: true,
    cancels: false,
    meets: &[
        EMPTIED,
        FORMER_KEY,
        MOVED_MEANWHILE,
        ORPHAN,
        REFERENCED_MEANWHILE,
        RESUMED,
    ],
    states_min: 21_000_000,
    ..CLAIMS
};

/// An upload that is claimed while two collectors run, one of which resumes late. A `HEAD` of its
/// blob is followed by a manifest, and manifests are deleted.
pub(super) const CLAIM_WITH_COLLECTORS: Scenario = Scenario {
    name: "claim beside collectors",
    sessions: &[OWNER, claim(1)],
    head: Some(3),
    deletes: true,
    loses_responses: true,
    collectors: 2,
    meets: &[
        DELETES_FORGOTTEN,
        EMPTIED,
        FORMER_KEY,
        ORPHAN,
        REFERENCED_MEANWHILE,
        RENEWAL,
        RENEWED_MEANWHILE,
        RESUMED,
        TWO_COLLECTORS,
    ],
    states_min: 590_000,
    ..CLAIMS
};

/// A push and its retry, a mount and manifest deletes, racing forced and regular collectors.
pub(super) const FORCED: Scenario = Scenario {
    name: "forced",
    sessions: &[push(0, 0, 0, 0), push(1, 0, 1, 0)],
    head: None,
    cancels: false,
    loses_responses: false,
    forces: true,
    meets: &[
        DELETES_FORGOTTEN,
        EMPTIED,
        MOVED_MEANWHILE,
        PUSH_RETRIED,
        REFERENCED_MEANWHILE,
        TWO_COLLECTORS,
    ],
    states_min: 4_100_000,
    ..PUSHES
};

/// Like `FORCED`, with one collector and no mount, which is small enough for every test run.
pub(super) const FORCED_ALONE: Scenario = Scenario {
    name: "forced_alone",
    mount: None,
    collectors: 1,
    meets: &[PUSH_RETRIED, REFERENCED_MEANWHILE],
    states_min: 1_000,
    ..FORCED
};
