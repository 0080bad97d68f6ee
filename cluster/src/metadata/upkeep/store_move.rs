//! A move to another object store: its phase, and which of the two stores has each object.
//!
//! Objects keep their keys. The row of an object names the move in which it was written to the new
//! store, and the move in which it was copied. An ID of an earlier move means nothing, because
//! every move ends with all objects in one store.
//!
//! No command can examine every object. The leader does that, and the move's revision tells whether
//! its result still holds: it increases whenever an object comes into use outside the destination.

use roadstead_proto::rpc::metadata::change_move::{Change, Copied, Start};
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{ChangeMove, Response};
use roadstead_proto::rpc::state::import::Phase as ImportPhase;
use roadstead_proto::rpc::state::object::State;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_proto::rpc::state::{Object, StoreMove};

use super::garbage::Page;
use crate::metadata::content::import;
use crate::metadata::state::keys::{Prefix, Table};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// The stores that are known to have an object during a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// The old store.
    Source,
    /// The new store.
    Target,
    /// Both stores.
    Both,
}

impl Location {
    /// Returns the location of an object while `current` is copying.
    pub fn of(object: &Object, current: &StoreMove) -> Self {
        if object.copied_in_move == current.id {
            Self::Both
        } else if object.written_in_move == current.id {
            Self::Target
        } else {
            Self::Source
        }
    }

    /// Returns whether this includes the store that `current` ends in.
    pub fn is_at_destination(self, current: &StoreMove) -> bool {
        match self {
            Self::Source => current.is_returning,
            Self::Target => !current.is_returning,
            Self::Both => true,
        }
    }
}

/// Returns the latest move, which may have ended.
pub fn state<V: View + ?Sized>(view: &V) -> Result<Option<StoreMove>, Fault> {
    view.row(&keys::store_move())
}

/// Returns the move, if objects are currently spread over two stores.
pub fn copying<V: View + ?Sized>(view: &V) -> Result<Option<StoreMove>, Fault> {
    Ok(state(view)?.filter(|current| current.phase() == Phase::Copying))
}

/// Returns the ID of the latest move, if it has made its new store the only one.
pub fn switched<V: View + ?Sized>(view: &V) -> Result<Option<u64>, Fault> {
    let has_switched = |it: &StoreMove| it.phase() != Phase::Copying && !it.is_returning;
    Ok(state(view)?.filter(has_switched).map(|it| it.id))
}

/// Returns a page of all objects, ordered by key.
pub fn objects<V: View + ?Sized>(
    view: &V,
    from: &[u8],
    limit: usize,
) -> Result<Page<(String, Object)>, Fault> {
    super::garbage::all(view, &Prefix::whole(Table::Objects), from, limit)
}

/// Writes the row of a new upload, which goes to the destination.
pub(in crate::metadata) fn put_new<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    object_key: &str,
    state: State,
) -> Result<(), Fault> {
    let forward = copying(transaction)?.filter(|current| !current.is_returning);
    let object = Object {
        state: Some(state),
        written_in_move: forward.map_or(0, |current| current.id),
        copied_in_move: 0,
    };
    transaction.put(&keys::object(object_key), &object);
    Ok(())
}

/// Writes the row of an object that is in the same stores as `beside`, which is often the object
/// itself. A key without a row is in the old store.
pub(in crate::metadata) fn put_beside<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    object_key: &str,
    beside: &str,
    state: State,
) -> Result<(), Fault> {
    let mut object = Object::default();
    if let Some(current) = copying(transaction)? {
        object = transaction.row(&keys::object(beside))?.unwrap_or_default();
        let is_in_use = !matches!(state, State::Reclaimed(_));
        if is_in_use && !Location::of(&object, &current).is_at_destination(&current) {
            revise(transaction)?;
        }
    }
    object.state = Some(state);
    transaction.put(&keys::object(object_key), &object);
    Ok(())
}

/// Invalidates the leader's last examination of the objects.
pub(in crate::metadata) fn revise<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
) -> Result<(), Fault> {
    if let Some(mut current) = copying(transaction)? {
        current.revision += 1;
        transaction.put(&keys::store_move(), &current);
    }
    Ok(())
}

pub(in crate::metadata) fn change<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    command: &ChangeMove,
) -> Result<Response, Fault> {
    let change = match &command.change {
        None => return Err(Fault::UnknownCommand),
        Some(Change::Start(start)) => return begin(transaction, moment, command.id, start),
        Some(Change::Restore(restore)) => return replace(transaction, restore.state.as_ref()),
        Some(change) => change,
    };
    let Some(mut current) = state(transaction)?.filter(|it| it.id == command.id) else {
        return Ok(refuse(Reason::MoveChanged));
    };
    match (change, current.phase()) {
        (Change::Pace(pace), Phase::Copying) => {
            current.is_paused = pace.is_paused;
            current.bytes_per_second = pace.bytes_per_second.unwrap_or(current.bytes_per_second);
            if pace.is_forward && current.is_returning {
                (current.is_returning, current.allows_missing) = (false, false);
                current.revision += 1;
            }
        }
        (Change::Abort(abort), Phase::Copying) => {
            (current.is_returning, current.is_paused) = (true, false);
            (current.is_copied, current.allows_missing) = (false, abort.allows_missing);
            current.bytes_per_second = abort.bytes_per_second;
            current.revision += 1;
        }
        (Change::Copied(copied), Phase::Copying) => record(transaction, &mut current, copied)?,
        (Change::Switch(switch), Phase::Copying)
            if switch.revision == current.revision && !is_importing(transaction)? =>
        {
            current.set_phase(Phase::Switching);
            (current.is_paused, current.allows_missing) = (false, switch.allows_missing);
            if !current.is_returning {
                close_import(transaction, ImportPhase::Finalizing)?;
            }
        }
        (Change::Switch(switch), Phase::Switching) => {
            current.allows_missing |= switch.allows_missing;
        }
        (Change::End(_), Phase::Switching) => {
            current.set_phase(Phase::Ended);
            current.ended_unix_ms = moment.unix_ms;
        }
        (Change::End(_), Phase::Ended) => {}
        _ => return Ok(refuse(Reason::MoveChanged)),
    }
    transaction.put(&keys::store_move(), &current);
    Ok(done())
}

fn begin<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    id: u64,
    start: &Start,
) -> Result<Response, Fault> {
    // Objects carry the ID 0 outside a move.
    if id == 0 {
        return Ok(refuse(Reason::Invalid));
    }
    if state(transaction)?.is_some_and(|last| last.phase() != Phase::Ended || last.id == id) {
        return Ok(refuse(Reason::MoveChanged));
    }
    // A member that has restarted since it was checked may have lost `storage.next`. One that starts
    // after this command checks its own settings.
    for (node, member) in read::members(transaction)? {
        if !member.removed && start.boots.get(&node) != Some(&member.boot) {
            return Ok(refuse(Reason::BootStale));
        }
    }
    let current = StoreMove {
        id,
        source: start.source.clone(),
        target: start.target.clone(),
        bytes_per_second: start.bytes_per_second,
        started_unix_ms: moment.unix_ms,
        ..StoreMove::default()
    };
    transaction.put(&keys::store_move(), &current);
    Ok(done())
}

fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    current: &mut StoreMove,
    copied: &Copied,
) -> Result<(), Fault> {
    for object_key in &copied.object_keys {
        let key = keys::object(object_key);
        if let Some(mut object) = transaction.row(&key)?
            && !matches!(object.state, Some(State::Uploading(_)))
        {
            object.copied_in_move = current.id;
            transaction.put(&key, &object);
        }
    }
    current.is_copied |= copied.is_last && !current.is_returning;
    Ok(())
}

/// Replaces the move of restored metadata with the one that the stores record.
fn replace<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    found: Option<&StoreMove>,
) -> Result<Response, Fault> {
    let before = switched(transaction)?;
    match found {
        Some(found) => transaction.put(&keys::store_move(), found),
        None => transaction.delete(&keys::store_move()),
    }
    if switched(transaction)?.is_some_and(|id| Some(id) != before) {
        // Not `Finalizing`, which would delete blobs that later restore points need.
        close_import(transaction, ImportPhase::Finalized)?;
    }
    Ok(done())
}

/// Returns whether a first import or a finalization is reading Distribution's files.
pub fn is_importing<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    Ok(matches!(
        import::state(view)?.phase(),
        ImportPhase::Images | ImportPhase::Links | ImportPhase::Finalizing
    ))
}

/// Ends adoption, because the new store has Distribution's blobs but not its link files.
fn close_import<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    phase: ImportPhase,
) -> Result<(), Fault> {
    let mut import = import::state(transaction)?;
    if import.phase() != ImportPhase::None && import.phase() < phase {
        import.set_phase(phase);
        transaction.put(&keys::import::state(), &import);
    }
    Ok(())
}
