//! An index of the events of each project, so that its audit log skips those of all others.
//!
//! An event is indexed for the projects that contain its repository when it is recorded. The index
//! needs no backfill: earlier events are searched in the log until they expire.

use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Counter, Event, Presence};

use crate::metadata::accounts::resources;
use crate::metadata::level;
use crate::metadata::policies::usage::prefixes_of;
use crate::metadata::state::keys::project_events as keys;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys as all, read};

/// Returns the first event that the index covers, if it has begun.
pub fn since<V: View + ?Sized>(view: &V) -> Result<Option<u64>, Fault> {
    Ok(view.row(&keys::since())?.map(|row| row.value))
}

/// Returns up to `limit` indexed events of a project that precede event `before`, newest first.
pub fn before(
    view: &dyn View,
    project: &str,
    before: u64,
    limit: usize,
) -> Result<Vec<Event>, Fault> {
    let from = all::after(keys::event(project, before).bytes());
    let mut events = Vec::new();
    for key in view.keys(&keys::events(project), &from, limit)? {
        let sequence = keys::sequence(&key);
        let missing = || Fault::Corrupt(format!("event {sequence} is missing"));
        events.push(view.row(&all::event(sequence))?.ok_or_else(missing)?);
    }
    Ok(events)
}

/// Indexes the events of one command, most of which concern the same repository.
#[derive(Default)]
pub(in crate::metadata) struct Indexer {
    repository: String,
    projects: Vec<String>,
}

impl Indexer {
    pub(in crate::metadata) fn add<V: View + ?Sized>(
        &mut self,
        transaction: &mut Transaction<'_, V>,
        event: &Event,
    ) -> Result<(), Fault> {
        if event.repository != self.repository {
            self.repository.clone_from(&event.repository);
            self.projects = projects_of(transaction, &event.repository)?;
            if !self.projects.is_empty() && since(transaction)?.is_none() {
                let value = event.sequence;
                transaction.put(&keys::since(), &Counter { value });
            }
        }
        for project in &self.projects {
            transaction.put(&keys::event(project, event.sequence), &Presence {});
        }
        Ok(())
    }
}

fn projects_of<V: View + ?Sized>(view: &V, repository: &str) -> Result<Vec<String>, Fault> {
    let mut projects = Vec::new();
    if read::feature_level(view)? >= level::PROJECT_EVENTS && resources::revision(view)? > 0 {
        for name in prefixes_of(repository).filter(|it| !it.is_empty()) {
            if view.has(&all::resources::entry(Kind::Project, name))? {
                projects.push(name.to_owned());
            }
        }
    }
    Ok(projects)
}

/// Removes an event from the index, also for projects that no longer exist.
pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    event: &Event,
) -> Result<(), Fault> {
    if since(transaction)?.is_some_and(|it| it <= event.sequence) {
        for name in prefixes_of(&event.repository).filter(|it| !it.is_empty()) {
            let key = keys::event(name, event.sequence);
            if transaction.has(&key)? {
                transaction.delete(&key);
            }
        }
    }
    Ok(())
}

/// Checks that the index names only events that are in the log.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    for key in view.keys(&keys::all(), &[], usize::MAX)? {
        let sequence = keys::sequence(&key);
        if !view.has(&all::event(sequence))? {
            violations.push(format!("a project lists the missing event {sequence}"));
        }
    }
    Ok(())
}
