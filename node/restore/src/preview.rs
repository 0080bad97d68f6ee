//! Prepares a state for its restore, and works out what that would lose. It only reads the store.

use std::collections::{BTreeSet, HashSet};
use std::io;

use futures::{StreamExt, stream};
use roadstead_auth::authenticator::enforcement::logged_requirement;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Replay, garbage, read};
use roadstead_maintenance::archive::{Position, Rebuilt};
use roadstead_maintenance::verify::limits::RESTORE_CHECK_CONCURRENCY;
use roadstead_maintenance::verify::{Event, Report};
use roadstead_projects::export::reversal::Reversal;
use roadstead_proto::rpc::state::Blob;
use roadstead_storage::{BlobStore, Error as StoreError, ObjectKey};
use tokio::sync::mpsc;

use crate::later;
use crate::later::Later;
use crate::limits::{BLOBS_NAMED, REPOSITORIES_NAMED, ROWS_PER_STEP, TAGS_NAMED};
use crate::objects::Search;

/// The consequences of restoring one state.
#[derive(Debug)]
pub struct Preview {
    pub position: Position,
    /// The last archived state, if it is later than the restored one.
    pub newer: Option<Position>,
    /// Tags of the newer state that the restored one lacks.
    pub lost_tags: Tags,
    /// Tags of the newer state that have another digest in the restored one.
    pub rewound_tags: Tags,
    pub blobs: Blobs,
    /// Whether garbage collection is paused in either state.
    pub is_paused: bool,
    /// Whether the newer state requires a login, and the restored one does not.
    pub(crate) has_gained_login: bool,
    pub warnings: Vec<String>,
    /// The repairs and the withdrawn trust that the restored state has taken from later ones.
    pub carried: Vec<String>,
    pub reversal: Reversal,
    /// Whether the restored cluster reports `restore_unreviewed`.
    pub awaits_review: bool,
}

/// Names of the form `repository:tag`.
#[derive(Debug, Default)]
pub struct Tags {
    pub names: BTreeSet<String>,
    /// Whether names were omitted because of the limit.
    pub is_truncated: bool,
}

impl Tags {
    fn add(&mut self, repository: &str, tag: &str) {
        self.names.insert(format!("{repository}:{tag}"));
        if self.names.len() > TAGS_NAMED {
            self.names.pop_last();
            self.is_truncated = true;
        }
    }
}

/// How the blobs of a state compare with the store.
#[derive(Debug, Default)]
pub struct Blobs {
    pub total: u64,
    /// Absent from the store, or damaged.
    pub missing: u64,
    pub unreadable: u64,
    /// Missing or unreadable, and referenced by no manifest.
    pub unneeded: u64,
    /// Missing or unreadable, referenced by a manifest, and not marked as damaged at that time.
    pub(crate) lost_since: u64,
    /// The first missing digests, with their repositories.
    pub first_missing: Vec<(String, Vec<String>)>,
    /// Tags whose image needs a missing or unreadable blob.
    pub incomplete_tags: Tags,
}

impl Preview {
    /// Amends `state` from the later states, and compares it with them and with the store.
    pub(crate) async fn of(
        state: &Rebuilt,
        store: &dyn BlobStore,
        later: Later,
        rewinds_all: bool,
        events: &mpsc::Sender<Event>,
    ) -> io::Result<Self> {
        let (mut carried, reversal) = later.carry(&state.replay, rewinds_all)?;
        let _ = events
            .send(Event::Progress("repaired blobs", Report::default()))
            .await;
        let repaired = Box::pin(Search::new(&state.replay, &later, store).run()).await?;
        carried.extend(
            repaired
                .iter()
                .map(|digest| format!("the repair of blob {digest}")),
        );
        let mut preview = Self {
            position: state.position,
            newer: None,
            lost_tags: Tags::default(),
            rewound_tags: Tags::default(),
            blobs: Blobs::check(&state.replay, store, events).await?,
            is_paused: state.replay.settings()?.collection_paused,
            has_gained_login: false,
            warnings: state
                .warnings
                .iter()
                .chain(&reversal.warnings)
                .cloned()
                .chain(later.warning())
                .collect(),
            awaits_review: later.request_review(&state.replay, &reversal)?,
            carried,
            reversal,
        };
        if let Some(last) = later.states.last() {
            preview.newer = Some(last.position);
            preview.is_paused |= last.replay.settings()?.collection_paused;
            preview.has_gained_login = last.replay.read(logged_requirement)? == Some(true)
                && state.replay.read(logged_requirement)? != Some(true);
            state.replay.read(|restored| {
                later::read(last, |newer| preview.compare_tags(restored, newer))
            })?;
        }
        Ok(preview)
    }

    fn compare_tags(&mut self, restored: &dyn View, newer: &dyn View) -> Result<(), Fault> {
        each_name(newer, &keys::repositories(), |repository| {
            each_name(newer, &keys::tags(repository), |tag| {
                let Some(later) = read::tag(newer, repository, tag)? else {
                    return Ok(());
                };
                match read::tag(restored, repository, tag)? {
                    None => self.lost_tags.add(repository, tag),
                    Some(row) if row.digest != later.digest => {
                        self.rewound_tags.add(repository, tag);
                    }
                    Some(_) => {}
                }
                Ok(())
            })
        })
    }
}

impl Blobs {
    /// Checks that every blob of a state is in the store with its size.
    pub(crate) async fn check(
        state: &Replay,
        store: &dyn BlobStore,
        events: &mpsc::Sender<Event>,
    ) -> io::Result<Self> {
        let (mut blobs, mut next) = (Self::default(), Some(Vec::new()));
        while let Some(from) = next {
            let page = state.read(|view| garbage::blobs(view, &from, ROWS_PER_STEP))?;
            next = page.next;
            let mut checks = stream::iter(page.items)
                .map(|(digest, blob)| async move { (is_stored(store, &blob).await, digest, blob) })
                .buffered(RESTORE_CHECK_CONCURRENCY);
            while let Some((is_stored, digest, blob)) = checks.next().await {
                blobs.total += 1;
                if !matches!(is_stored, Ok(true)) {
                    state.read(|view| blobs.add(view, digest, &blob, is_stored.is_ok()))?;
                }
            }
            let progress = Report {
                blobs: blobs.total,
                ..Report::default()
            };
            // Progress is optional, so a closed channel is no failure.
            let _ = events.send(Event::Progress("blobs", progress)).await;
        }
        Ok(blobs)
    }

    /// Returns the number of blobs that are missing or unreadable.
    pub fn unavailable(&self) -> u64 {
        self.missing + self.unreadable
    }

    fn add(
        &mut self,
        view: &dyn View,
        digest: String,
        blob: &Blob,
        is_missing: bool,
    ) -> Result<(), Fault> {
        let mut is_needed = false;
        each_name(view, &keys::holders_of_blob(&digest), |repository| {
            is_needed |= self.add_images(view, repository, &digest)?;
            Ok(())
        })?;
        self.unneeded += u64::from(!is_needed);
        self.lost_since += u64::from(is_needed && !blob.damaged);
        self.missing += u64::from(is_missing);
        self.unreadable += u64::from(!is_missing);
        if is_missing && self.first_missing.len() < BLOBS_NAMED {
            let repositories = read::holders_of_blob(view, &digest, REPOSITORIES_NAMED)?;
            self.first_missing.push((digest, repositories));
        }
        Ok(())
    }

    /// Records the tags that lead to a blob. Returns whether any manifest references it.
    fn add_images(&mut self, view: &dyn View, repository: &str, blob: &str) -> Result<bool, Fault> {
        let (mut manifests, mut pending) = (HashSet::new(), vec![blob.to_owned()]);
        while let Some(content) = pending.pop() {
            each_name(view, &keys::references(repository, &content), |manifest| {
                if read::manifest(view, repository, manifest)?.is_none()
                    || !manifests.insert(manifest.to_owned())
                {
                    return Ok(());
                }
                pending.push(manifest.to_owned());
                each_name(view, &keys::tags_of(repository, manifest), |tag| {
                    self.incomplete_tags.add(repository, tag);
                    Ok(())
                })
            })?;
        }
        Ok(!manifests.is_empty())
    }
}

async fn is_stored(store: &dyn BlobStore, blob: &Blob) -> Result<bool, StoreError> {
    let Ok(key) = ObjectKey::parse(&blob.object_key) else {
        return Ok(false);
    };
    match store.size(&key).await {
        Ok(size) => Ok(size == blob.size && !blob.damaged),
        Err(StoreError::NotFound { .. } | StoreError::Corrupt { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Calls `visit` with the last part of every key under `prefix`.
fn each_name<R>(
    view: &dyn View,
    prefix: &keys::Prefix<R>,
    mut visit: impl FnMut(&str) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut from = Vec::new();
    loop {
        let page = view.keys(prefix, &from, ROWS_PER_STEP)?;
        for key in &page {
            visit(&keys::last_part(key))?;
        }
        match page.last() {
            Some(last) if page.len() == ROWS_PER_STEP => from = keys::after(last),
            _ => return Ok(()),
        }
    }
}
