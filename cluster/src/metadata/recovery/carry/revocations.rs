//! What was revoked by name after an earlier restore had separated two states.
//!
//! One state lacks whatever the other has created since then. Only its audit log tells a revocation
//! from that absence.

use std::collections::BTreeMap;

use roadstead_proto::rpc::state::AdminCall;

use crate::metadata::events;
use crate::metadata::state::keys;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// The time of the last revocation of each name.
#[derive(Default)]
pub(super) struct Names(BTreeMap<String, u64>);

impl Names {
    fn add(&mut self, name: &str, unix_ms: u64) {
        let last = self.0.entry(name.to_owned()).or_default();
        *last = unix_ms.max(*last);
    }

    /// Returns whether a revocation of the name covers what was created at this time.
    pub(super) fn covers(&self, name: &str, created_unix_ms: u64) -> bool {
        let last = self.0.get(name);
        last.is_some_and(|revoked| created_unix_ms <= *revoked)
    }
}

#[derive(Default)]
pub(super) struct Revocations {
    pub(super) robots: Names,
    /// The local users who were deleted.
    pub(super) users: Names,
    /// The audit log no longer has every entry before this time.
    pub(super) incomplete_before_unix_ms: u64,
}

impl Revocations {
    pub(super) fn since(view: &dyn View, fork_unix_ms: Option<u64>) -> Result<Self, Fault> {
        let mut found = Self::default();
        let Some(fork) = fork_unix_ms else {
            return Ok(found);
        };
        let bounds = events::bounds(view)?;
        let mut next_unix_ms = u64::MAX;
        // The last trimmed event stands for all of them.
        for sequence in (bounds.trimmed.max(1)..=bounds.last).rev() {
            let Some(event) = view.row(&keys::event(sequence))? else {
                found.incomplete_before_unix_ms = found.incomplete_before_unix_ms.max(next_unix_ms);
                continue;
            };
            next_unix_ms = event.at_unix_ms;
            if event.at_unix_ms <= fork {
                break;
            }
            if let Some(call) = &event.admin_call {
                found.add(call, event.at_unix_ms);
            }
        }
        Ok(found)
    }

    fn add(&mut self, call: &AdminCall, unix_ms: u64) {
        // The name is the first argument.
        let (_, rest) = call.arguments.split_once('=').unwrap_or_default();
        let name = rest.split_once(' ').map_or(rest, |(name, _)| name);
        match (call.method.as_str(), call.error.as_str()) {
            ("DeleteRobot" | "RevokeRobot", "") => self.robots.add(name, unix_ms),
            ("DeleteUser", "") => self.users.add(name, unix_ms),
            _ => {}
        }
    }
}
