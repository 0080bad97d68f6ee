//! The images that clusters and other *sources* report as running.
//!
//! A report changes only the digests that differ from the previous one. It adds before it removes,
//! so an interrupted report protects at least the old or the new set.

use std::collections::BTreeMap;

use roadstead_proto::rpc::metadata::change_in_use::{Bind, Change, Step};
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ChangeInUse, ReportBegun, Response};
use roadstead_proto::rpc::state::{InUseImage, InUseSource, Presence};
use roadstead_proto::wildcard;

use crate::metadata::limits::{IN_USE_IMAGES_MAX, IN_USE_IMAGES_PER_STEP, IN_USE_SOURCES_MAX};
use crate::metadata::state::keys as all;
use crate::metadata::state::keys::in_use as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{deletion, done, refuse, respond};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};

/// Returns a source.
pub fn source<V: View + ?Sized>(view: &V, name: &str) -> Result<Option<InUseSource>, Fault> {
    view.row(&keys::source(name))
}

/// Returns all sources, ordered by name.
pub fn sources<V: View + ?Sized>(view: &V) -> Result<Vec<(String, InUseSource)>, Fault> {
    let rows = view.rows(&keys::sources(), &[], IN_USE_SOURCES_MAX)?;
    Ok(rows
        .into_iter()
        .map(|(key, row)| (all::last_part(&key), row))
        .collect())
}

/// Returns whether a source's reports apply to a repository.
pub fn covers(source: &InUseSource, repository: &str) -> bool {
    source
        .repositories
        .iter()
        .any(|it| wildcard::matches_repository(it, repository))
}

/// Returns the time since a source's last report, or since its creation.
pub fn silence_ms(source: &InUseSource, now_unix_ms: u64) -> u64 {
    now_unix_ms.saturating_sub(source.reported_at_unix_ms.max(source.created_at_unix_ms))
}

/// Returns whether a source may run images that it has not reported.
pub fn is_incomplete(source: &InUseSource, now_unix_ms: u64) -> bool {
    source.reported_at_unix_ms == 0
        || silence_ms(source, now_unix_ms) > source.silent_after_ms
        || !source.unread.is_empty()
}

/// The incomplete sources. Automatic removal waits in their repositories.
#[derive(Debug)]
pub struct Awaited(Vec<(String, InUseSource)>);

impl Awaited {
    /// Reads the sources that are incomplete at a time.
    pub fn read(view: &dyn View, now_unix_ms: u64) -> Result<Self, Fault> {
        let mut sources = sources(view)?;
        sources.retain(|(_, source)| is_incomplete(source, now_unix_ms));
        Ok(Self(sources))
    }

    /// Returns the name of a source for which a repository waits.
    pub fn source_of(&self, repository: &str) -> Option<&str> {
        let found = self.0.iter().find(|(_, it)| covers(it, repository));
        found.map(|(name, _)| name.as_str())
    }

    /// Returns whether no repository waits.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a repository waits.
    pub fn covers(&self, repository: &str) -> bool {
        self.source_of(repository).is_some()
    }
}

/// Visits the digests of a source in order.
pub fn for_each_image(
    view: &dyn View,
    source: &str,
    mut visit: impl FnMut(String, InUseImage),
) -> Result<(), Fault> {
    for_each(view, &keys::images(source), Vec::new(), |key, row| {
        visit(all::last_part(key), row);
        Ok(())
    })
}

/// Returns the sources that report this digest and cover the repository.
pub fn users<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
) -> Result<Vec<(String, InUseImage)>, Fault> {
    let mut users = Vec::new();
    for key in view.keys(&keys::users(digest), &[], IN_USE_SOURCES_MAX)? {
        let name = all::last_part(&key);
        if source(view, &name)?.is_some_and(|it| covers(&it, repository)) {
            let image = view.row(&keys::image(&name, digest))?.unwrap_or_default();
            users.push((name, image));
        }
    }
    Ok(users)
}

/// Returns the sources that report this digest, whichever repositories they cover.
pub fn users_anywhere(view: &dyn View, digest: &str) -> Result<Vec<(String, InUseImage)>, Fault> {
    let mut users = Vec::new();
    for key in view.keys(&keys::users(digest), &[], IN_USE_SOURCES_MAX)? {
        let name = all::last_part(&key);
        let image = view.row(&keys::image(&name, digest))?.unwrap_or_default();
        users.push((name, image));
    }
    Ok(users)
}

/// Combines the uses of several parts of an image into one for each source.
pub(crate) fn by_source(users: Vec<(String, InUseImage)>) -> Vec<(String, InUseImage)> {
    let merge = |known: &mut Vec<String>, added| {
        known.extend::<Vec<String>>(added);
        known.sort_unstable();
        known.dedup();
    };
    let mut sources = BTreeMap::new();
    for (source, image) in users {
        let known = sources.entry(source).or_insert(InUseImage {
            is_pending: true,
            ..InUseImage::default()
        });
        known.is_pending &= image.is_pending;
        merge(&mut known.workloads, image.workloads);
        for (repository, workloads) in image.by_repository {
            merge(
                &mut known.by_repository.entry(repository).or_default().names,
                workloads.names,
            );
        }
    }
    sources.into_iter().collect()
}

/// Returns whether there is any source.
pub(crate) fn has_sources<V: View + ?Sized>(view: &V) -> Result<bool, Fault> {
    view.any(&keys::sources())
}

pub(in crate::metadata) fn change<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    change: &ChangeInUse,
) -> Result<Response, Fault> {
    let name = change.source.as_str();
    match (&change.change, source(transaction, name)?) {
        (Some(Change::Bind(settings)), row) if all::is_valid_part(name) => {
            bind(transaction, moment, name, row, settings)
        }
        (Some(Change::Bind(_)) | None, _) => Ok(refuse(Reason::Invalid)),
        (_, None) => Ok(refuse(Reason::SourceUnknown)),
        (Some(Change::Begin(_)), Some(mut row)) => {
            // Cluster time keeps the numbers distinct when a source is created again.
            row.report = moment.now_ms.max(row.report + 1);
            transaction.put(&keys::source(name), &row);
            Ok(respond(Outcome::ReportBegun(ReportBegun {
                report: row.report,
            })))
        }
        (Some(Change::Step(changes)), Some(row)) => step(transaction, moment, name, row, changes),
        (Some(Change::Forget(_)), Some(row)) => forget(transaction, name, row),
    }
}

fn bind<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    name: &str,
    row: Option<InUseSource>,
    settings: &Bind,
) -> Result<Response, Fault> {
    if row.is_none() && sources(transaction)?.len() >= IN_USE_SOURCES_MAX {
        return Ok(refuse(Reason::LimitExceeded));
    }
    let row = row.unwrap_or(InUseSource {
        created_at_unix_ms: moment.unix_ms,
        ..InUseSource::default()
    });
    let row = InUseSource {
        identity: settings.identity.clone(),
        repositories: settings.repositories.clone(),
        silent_after_ms: settings.silent_after_ms,
        ..row
    };
    transaction.put(&keys::source(name), &row);
    Ok(done())
}

fn step<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    name: &str,
    mut row: InUseSource,
    step: &Step,
) -> Result<Response, Fault> {
    if step.report != row.report {
        return Ok(refuse(Reason::ReportSuperseded));
    }
    if step.added.len() + step.removed.len() > IN_USE_IMAGES_PER_STEP
        || !step.added.keys().all(|it| all::is_valid_part(it))
    {
        return Ok(refuse(Reason::Invalid));
    }
    if !step.added.is_empty() && row.images >= 2 * IN_USE_IMAGES_MAX as u64 {
        return Ok(refuse(Reason::LimitExceeded));
    }
    for (digest, image) in &step.added {
        let key = keys::image(name, digest);
        row.images += u64::from(!transaction.has(&key)?);
        transaction.put(&key, image);
        transaction.put(&keys::used_by(digest, name), &Presence {});
    }
    for digest in &step.removed {
        remove(transaction, name, &mut row, digest)?;
    }
    if step.is_last {
        row.reported_at_unix_ms = moment.unix_ms;
        row.unread.clone_from(&step.unread);
        row.unresolved = step.unresolved;
    }
    transaction.put(&keys::source(name), &row);
    Ok(done())
}

pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
    row: &mut InUseSource,
    digest: &str,
) -> Result<(), Fault> {
    let key = keys::image(name, digest);
    if transaction.has(&key)? {
        row.images = row.images.saturating_sub(1);
        transaction.delete(&key);
        transaction.delete(&keys::used_by(digest, name));
    }
    Ok(())
}

fn forget<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    name: &str,
    mut row: InUseSource,
) -> Result<Response, Fault> {
    for key in transaction.keys(&keys::images(name), &[], IN_USE_IMAGES_PER_STEP)? {
        remove(transaction, name, &mut row, &all::last_part(&key))?;
    }
    if row.images == 0 {
        transaction.delete(&keys::source(name));
    } else {
        row.report += 1;
        transaction.put(&keys::source(name), &row);
    }
    Ok(deletion(row.images == 0))
}

/// Checks that each source counts its digests, and that each digest is in the reverse index.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    for (name, row) in sources(view)? {
        let mut indexed = 0;
        let images = view.keys(&keys::images(&name), &[], usize::MAX)?;
        for key in &images {
            indexed += u64::from(view.has(&keys::used_by(&all::last_part(key), &name))?);
        }
        if [images.len() as u64, indexed] != [row.images; 2] {
            violations.push(format!("in-use source {name} miscounts its images"));
        }
    }
    Ok(())
}
