//! What was revoked by name after an earlier restore had separated two states.
//!
//! One state lacks whatever the other has created since then. Only its audit log tells a revocation
//! from that absence.

use std::collections::BTreeMap;

use roadstead_proto::rpc::state::AdminCall;

use crate::metadata::view::{Fault, View, ViewExt};
use crate::metadata::{accounts, events, keys};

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
    /// The users who lost all sessions and personal tokens.
    pub(super) accounts: Names,
    /// The subjects of those users, who may have other names.
    pub(super) subjects: Names,
}

impl Revocations {
    pub(super) fn since(view: &dyn View, fork_unix_ms: Option<u64>) -> Result<Self, Fault> {
        let mut found = Self::default();
        let Some(fork) = fork_unix_ms else {
            return Ok(found);
        };
        let bounds = events::bounds(view)?;
        for sequence in (bounds.trimmed + 1..=bounds.last).rev() {
            let Some(event) = view.row(&keys::event(sequence))? else {
                continue;
            };
            if event.at_unix_ms <= fork {
                break;
            }
            if let Some(call) = &event.admin_call {
                found.add(view, call, event.at_unix_ms)?;
            }
        }
        Ok(found)
    }

    fn add(&mut self, view: &dyn View, call: &AdminCall, unix_ms: u64) -> Result<(), Fault> {
        // The name is the first argument. That of an external user can contain spaces.
        let (_, rest) = call.arguments.split_once('=').unwrap_or_default();
        let before = |end: &str| rest.split_once(end).map_or(rest, |(name, _)| name);
        match (call.method.as_str(), call.error.as_str()) {
            ("DeleteRobot" | "RevokeRobot", "") => self.robots.add(before(" "), unix_ms),
            ("DeleteUser", "") => {
                self.users.add(before(" "), unix_ms);
                self.accounts.add(before(" "), unix_ms);
            }
            // This call revokes the credentials even if it refuses to free the name.
            ("ForgetUser", "" | "FailedPrecondition") => {
                self.accounts.add(before(" keep_roles="), unix_ms);
            }
            ("RevokeUserCredentials", "") if !rest.contains(" token=") => {
                let user = before(" via=");
                self.accounts.add(user, unix_ms);
                let subject = accounts::get(view, user)?.unwrap_or_default().subject;
                if !subject.is_empty() {
                    self.subjects.add(&subject, unix_ms);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
