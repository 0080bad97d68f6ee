//! Decides whose events leave a full log: always the oldest of whoever has the most.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};

use roadstead_cluster::metadata::accounts::is_self_service;
use roadstead_proto::rpc::state::Event;

/// Sign-ins and token changes need no access at all, so each counts as this many events.
const SELF_SERVICE_WEIGHT: usize = 100;

/// Whose share an event counts toward.
#[derive(PartialEq, Eq, Hash)]
enum Owner {
    /// A user's changes. Anonymous clients have the empty name.
    User(String),
    /// A user's kinds of entries are separate, so that one kind cannot hide another.
    Administrator(String),
    SelfService(String),
    /// Changes without a client, such as expiry, caching and replication.
    Registry,
}

impl Owner {
    fn of(event: &Event) -> Self {
        let caller = event.caller.as_ref();
        match caller.filter(|it| !it.user.is_empty() || !it.address.is_empty()) {
            Some(caller) if event.admin_call.as_ref().is_some_and(is_self_service) => {
                Self::SelfService(caller.user.clone())
            }
            Some(caller) if event.admin_call.is_some() => Self::Administrator(caller.user.clone()),
            Some(caller) => Self::User(caller.user.clone()),
            None => Self::Registry,
        }
    }

    fn weight(&self) -> usize {
        match self {
            Self::SelfService(_) => SELF_SERVICE_WEIGHT,
            Self::User(_) | Self::Administrator(_) | Self::Registry => 1,
        }
    }
}

/// The sequence numbers of each owner's events, oldest first.
#[derive(Default)]
pub(super) struct Shares {
    owners: HashMap<Owner, VecDeque<u64>>,
    /// The newest event that was added.
    pub(super) position: u64,
}

impl Shares {
    pub(super) fn add(&mut self, event: &Event) {
        let share = self.owners.entry(Owner::of(event)).or_default();
        share.push_back(event.sequence);
        self.position = event.sequence;
    }

    /// Forgets the events up to and including `trimmed`, and returns how many are left.
    pub(super) fn trim(&mut self, trimmed: u64) -> u64 {
        self.owners.retain(|_, share| {
            share.drain(..share.partition_point(|sequence| *sequence <= trimmed));
            !share.is_empty()
        });
        self.owners.values().map(|share| share.len() as u64).sum()
    }

    /// Removes and returns up to `count` events. The newest event of the log cannot be evicted, so
    /// this stops when it is next rather than taking someone else's.
    pub(super) fn evict(&mut self, count: usize) -> Vec<u64> {
        let mut shares: Vec<_> = self.owners.iter_mut().collect();
        // Among equal shares, the one with the oldest event comes first.
        let rank = |index: usize, (owner, share): &(&Owner, &mut VecDeque<u64>)| {
            Some((
                share.len() * owner.weight(),
                Reverse(*share.front()?),
                index,
            ))
        };
        let ranks = shares.iter().enumerate();
        let mut largest: BinaryHeap<_> = ranks.filter_map(|(at, share)| rank(at, share)).collect();
        let mut evicted = Vec::new();
        while evicted.len() < count
            && let Some((_, Reverse(oldest), index)) = largest.pop()
            && oldest < self.position
        {
            shares[index].1.pop_front();
            evicted.push(oldest);
            largest.extend(rank(index, &shares[index]));
        }
        evicted
    }
}
