//! Finds the tags and manifests that have changed since a position.
//!
//! A position is an event and an *epoch*, which covers the changes that have no event.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Counter, Event};
use roadstead_proto::{Algorithm, Reference};

use crate::metadata::accounts::resources;
use crate::metadata::events;
use crate::metadata::limits::EVENTS_SINCE_POSITION_MAX;
use crate::metadata::policies::policy;
use crate::metadata::recovery::deleted;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

pub(in crate::metadata) const DAMAGE: &str = "damage_marks";
pub(in crate::metadata) const PULLS: &str = "pull_batches";

/// Tags and digests by repository.
pub type Names = BTreeMap<String, BTreeSet<Reference>>;

pub(in crate::metadata) fn count<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    counter: &str,
) -> Result<(), Fault> {
    if deleted::is_recorded(transaction)? {
        let value = counted(transaction, counter)? + 1;
        transaction.put(&keys::counter(counter), &Counter { value });
    }
    Ok(())
}

fn counted<V: View + ?Sized>(view: &V, counter: &str) -> Result<u64, Fault> {
    Ok(view.row(&keys::counter(counter))?.unwrap_or_default().value)
}

/// Returns a number that grows whenever pulls are recorded.
pub fn pulls(view: &dyn View) -> Result<u64, Fault> {
    counted(view, PULLS)
}

fn epoch(view: &dyn View) -> Result<String, Fault> {
    let settings = read::settings(view)?.unwrap_or_default();
    let import = view.row(&keys::import::state())?.unwrap_or_default();
    // A node that restarts may have other access rules.
    let boots = read::members(view)?.into_iter().map(|(_, it)| it.boot);
    let parts = (
        (
            settings.cluster_id,
            settings.incarnation,
            boots.sum::<u64>(),
        ),
        (policy::revision(view)?, resources::revision(view)?),
        (counted(view, DAMAGE)?, import.encode_to_vec()),
    );
    let digest = Algorithm::Sha256.digest(format!("{parts:?}").as_bytes());
    Ok(digest.hex()[..16].to_owned())
}

/// Returns the present position. There is none below feature level 7.
pub fn position(view: &dyn View) -> Result<Option<String>, Fault> {
    let position = format!("{}-{}", epoch(view)?, events::bounds(view)?.last);
    Ok(deleted::is_recorded(view)?.then_some(position))
}

/// Returns what has changed since a position, or `None` if anything may have.
pub fn since(view: &dyn View, position: &str) -> Result<Option<Names>, Fault> {
    let (known, sequence) = position.split_once('-').unwrap_or_default();
    let (start, last) = (
        sequence.parse().unwrap_or(u64::MAX),
        events::bounds(view)?.last,
    );
    if known != epoch(view)? || start > last || last - start > EVENTS_SINCE_POSITION_MAX {
        return Ok(None);
    }
    let events = events::between(view, start, last)?;
    Ok((events.len() as u64 == last - start).then(|| names(&events)))
}

/// Returns what some events have changed.
pub fn names(events: &[Event]) -> Names {
    let mut names = Names::new();
    for event in events {
        if let Kind::ManifestPush | Kind::TagDelete | Kind::ManifestDelete = event.kind() {
            let named = [&event.tag, &event.digest, &event.previous_digest];
            let changed = names.entry(event.repository.clone()).or_default();
            changed.extend(named.into_iter().flat_map(|it| it.parse()));
        }
    }
    names
}
