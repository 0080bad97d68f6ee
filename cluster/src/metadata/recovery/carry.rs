//! Carries repairs and withdrawn trust from a later state into one that is being restored.
//!
//! These changes are not commands. They are made before the state has any replica, and begin by raising
//! an older state to [`level::FLOOR`].

mod credentials;
mod revocations;
mod settings;
mod signatures;
#[cfg(test)]
mod tests;

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::resources::Entry;
use roadstead_proto::rpc::state::object::State;
use roadstead_proto::rpc::state::{AdminCall, Blob, Caller, Event, Object, RestoreReview};

use self::revocations::Revocations;
use crate::metadata::accounts::imported;
use crate::metadata::content::{import, upload};
use crate::metadata::policies::{scans, usage};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::done;
use crate::metadata::state::transaction::{Changes, Transaction};
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::upkeep::membership;
use crate::metadata::upkeep::store_move;
use crate::metadata::{events, level};

/// The user who makes the changes of a restore.
pub(in crate::metadata) const USER: &str = "system:restore";

/// The method of the audit entry that a restore leaves.
const RESTORE: &str = "RestoreCluster";

/// Ends the arguments of that entry if the restore carried nothing forward.
const REWOUND: &str = " rewind_all=true";

/// The rows in one read of the search for such an entry.
const SEARCHED_EVENTS: usize = 1_000;

/// Returns whether a restore has created a resource, and nobody has changed it since.
pub fn is_placeholder(entry: &Entry) -> bool {
    entry.created_by == USER && entry.updated_by == USER
}

/// Returns whether a restore has caused an event.
pub fn is_from_restore(event: &Event) -> bool {
    event
        .caller
        .as_ref()
        .is_some_and(|caller| caller.user == USER)
}

/// Returns what awaits an administrator's review.
pub fn review(view: &dyn View) -> Result<RestoreReview, Fault> {
    Ok(view.row(&keys::restore::review())?.unwrap_or_default())
}

pub(in crate::metadata) fn accept_review<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
) -> Response {
    transaction.delete(&keys::restore::review());
    done()
}

/// Returns `None` if `later` continues from `restored`. Otherwise an earlier restore has separated
/// them, and this is the time of the last event that both have.
pub fn fork_unix_ms(restored: &dyn View, later: &dyn View) -> Result<Option<u64>, Fault> {
    let (own, other) = (events::bounds(restored)?, events::bounds(later)?);
    let mut has_forked = own.last > other.last;
    for sequence in (own.trimmed.max(other.trimmed) + 1..=own.last.min(other.last)).rev() {
        let key = keys::event(sequence);
        match (restored.row(&key)?, later.row(&key)?) {
            (Some(a), Some(b)) if a == b => return Ok(has_forked.then_some(a.at_unix_ms)),
            (Some(_), Some(_)) => has_forked = true,
            _ => {}
        }
    }
    Ok(has_forked.then_some(0))
}

fn restore_call(event: &Event) -> Option<&AdminCall> {
    let call = event.admin_call.as_ref();
    call.filter(|call| call.method == RESTORE && call.error.is_empty())
}

/// Returns whether `later`, which continues from `restored`, does so through a restore that carried
/// nothing forward. It then lacks the revocations that preceded that restore.
pub fn was_rewound(restored: &dyn View, later: &dyn View) -> Result<bool, Fault> {
    let mut position = events::bounds(restored)?.last;
    loop {
        let page = events::after(later, position, SEARCHED_EVENTS)?;
        let mut restores = page.iter().filter_map(restore_call);
        if restores.any(|call| call.arguments.ends_with(REWOUND)) {
            return Ok(true);
        }
        match page.last() {
            Some(event) => position = event.sequence,
            None => return Ok(false),
        }
    }
}

/// Changes to a state that is being restored.
pub struct Amendment<'a> {
    /// The state without these changes.
    original: &'a dyn View,
    state: Transaction<'a, dyn View + 'a>,
    moment: Moment,
    carried: Vec<String>,
}

impl std::fmt::Debug for Amendment<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Amendment").finish_non_exhaustive()
    }
}

/// A state from after the restored one.
#[derive(Clone, Copy)]
struct Later<'a> {
    view: &'a dyn View,
    fork_unix_ms: Option<u64>,
    revoked: &'a Revocations,
}

impl Later<'_> {
    /// Returns whether it once had what was created at this time, so that its absence is a deletion.
    fn knew(self, created_unix_ms: u64) -> bool {
        self.fork_unix_ms.is_none_or(|fork| created_unix_ms <= fork)
    }
}

impl<'a> Amendment<'a> {
    /// Starts with one change: a state below [`level::FLOOR`] is raised to it. Its members do not
    /// matter, because a restore removes them.
    pub fn new(view: &'a dyn View, unix_ms: u64) -> Result<Self, Fault> {
        let mut state = Transaction::new(view);
        state.user = USER.to_owned();
        let moment = Moment {
            now_ms: read::now_ms(view)?,
            unix_ms,
        };
        if let Some(settings) = read::settings(view)?.filter(|it| it.feature_level < level::FLOOR) {
            membership::set_feature_level(&mut state, moment, settings, level::FLOOR)?;
        }
        Ok(Self {
            original: view,
            state,
            moment,
            carried: Vec::new(),
        })
    }

    pub(crate) fn into_changes(self) -> Changes {
        self.state.into_changes()
    }

    /// Carries revocations, secrets, block lists, in-use sources and verdicts forward, and
    /// describes them. Call it for each later state, oldest first.
    pub fn carry_trust(&mut self, view: &dyn View) -> Result<Vec<String>, Fault> {
        let fork = fork_unix_ms(&self.state, view)?;
        let revoked = Revocations::since(view, fork)?;
        let later = Later {
            view,
            fork_unix_ms: fork,
            revoked: &revoked,
        };
        self.accounts(later)?;
        self.robots(later)?;
        imported::carry_withdrawals(&mut self.state, view)?;
        crate::metadata::accounts::resources::deleted::carry(&mut self.state, view)?;
        crate::metadata::accounts::resources::export::carry(&mut self.state, view)?;
        crate::metadata::pair::carry(&mut self.state, view)?;
        self.resources(later)?;
        self.global_blocklist(view)?;
        self.sources(view)?;
        self.blocking_projects(view)?;
        self.protected_users(view)?;
        match scans::carry::newer_verdicts(&mut self.state, self.moment, view, later.fork_unix_ms)?
        {
            0 => {}
            1 => self
                .carried
                .push("the newer scan verdict of 1 image".to_owned()),
            images => self
                .carried
                .push(format!("the newer scan verdicts of {images} images")),
        }
        Ok(std::mem::take(&mut self.carried))
    }

    /// Stores what an administrator must review.
    pub fn request_review(&mut self, items: Vec<String>) {
        self.state
            .put(&keys::restore::review(), &RestoreReview { items });
    }

    /// Adds the restore to the audit log.
    pub fn record_restore(
        &mut self,
        mut arguments: String,
        rewinds_all: bool,
    ) -> Result<(), Fault> {
        if rewinds_all {
            arguments.push_str(REWOUND);
        }
        let call = AdminCall {
            method: RESTORE.to_owned(),
            arguments,
            error: String::new(),
        };
        events::record_admin_call(&mut self.state, &call);
        self.append_events()
    }

    fn append_events(&mut self) -> Result<(), Fault> {
        let caller = Caller {
            user: self.state.user.clone(),
            ..Caller::default()
        };
        events::append(&mut self.state, self.moment, Some(&caller))
    }

    /// Sets or clears the damage mark of a blob.
    pub fn mark(&mut self, digest: &str, damaged: bool) -> Result<(), Fault> {
        let blob = read::linked_blob(&self.state, digest)?;
        self.state
            .put(&keys::blob(digest), &Blob { damaged, ..blob });
        Ok(())
    }

    /// Points a blob at another object, which the caller has hashed. `known` is that object's row
    /// in a later state, which says where it is during a move.
    pub fn replace_object(
        &mut self,
        digest: &str,
        key: &str,
        size: u64,
        known: Option<Object>,
    ) -> Result<(), Fault> {
        let (state, row) = (&mut self.state, keys::object(key));
        if let Some(State::Uploading(id)) = state.row(&row)?.and_then(|it| it.state)
            && let Some(open) = read::upload(state, &id)?
        {
            upload::end(state, self.moment, &id, open)?;
        }
        let own = state.row(&row)?;
        if let Some(State::Reclaimed(it)) = own.as_ref().and_then(|it| it.state.as_ref()) {
            state.delete(&keys::reclaimable(it.since_ms, key));
        }
        let mut object = known.or(own).unwrap_or_default();
        object.state = Some(State::Live(digest.to_owned()));
        state.put(&row, &object);

        let former = read::linked_blob(state, digest)?;
        import::reclaim_unless_protected(state, self.moment, &former)?;
        state.put(
            &keys::blob(digest),
            &Blob {
                object_key: key.to_owned(),
                size,
                damaged: false,
                ..former
            },
        );
        if size != former.size {
            usage::recount(state, digest)?;
        }
        store_move::revise(state)
    }
}
