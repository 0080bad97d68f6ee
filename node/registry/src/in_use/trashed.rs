//! Images that are in use and in the trash. Those that the registry removed come back, and the
//! others do not expire.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::IN_USE_TRASHED;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::error::Source;
use roadstead_base::integrity::ownership;
use roadstead_base::runtime::polling::next_poll;
use roadstead_cluster::resources::Snapshot;
use roadstead_cluster::trash::{self, Use};
use roadstead_cluster::{CommandError, Error, Metadata, RequestContext, events, in_use, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{RestoreTrash, TrashChanged, TrashItem};
use roadstead_proto::rpc::state::{Caller, TrashEntry};

use super::limits::{SEARCH_INTERVAL, SEARCH_PAUSE_FACTOR};
use crate::WriteAccess;

/// An entry of the trash that is in use.
pub struct Used {
    pub entry: TrashEntry,
    pub(super) how: Use,
}

impl Used {
    pub(crate) fn image(&self) -> String {
        format!("{}@{}", self.entry.repository, self.entry.digest)
    }

    fn may_return(&self) -> bool {
        self.how.was_automatic && !self.how.is_part
    }
}

/// Returns the entries in use among those that were removed at or before `until_ms`.
#[boxed]
pub async fn find(metadata: &Metadata, until_ms: u64) -> Result<Vec<Used>, Error> {
    let has_sources = !metadata
        .read(|view| in_use::sources(view))
        .await?
        .is_empty();
    let (mut found, mut next) = (Vec::new(), has_sources.then(Vec::new));
    while let Some(from) = next {
        let page = metadata.read_local(|view| trash::entries(view, &from, until_ms))?;
        for entry in page.items {
            let how = metadata.read_local(|view| trash::use_of(view, &entry))?;
            found.extend(how.map(|how| Used { entry, how }));
            tokio::task::coop::consume_budget().await;
        }
        next = page.next;
    }
    Ok(found)
}

/// Restores what the registry removed by itself, if this node may. Returns the images that came
/// back, and those that stay in the trash.
pub(super) async fn rescue(
    metadata: &Metadata,
    access: Option<WriteAccess>,
) -> Result<(Vec<Used>, Vec<Used>), CommandError> {
    let mut found = find(metadata, u64::MAX).await?;
    found.retain(|it| !it.how.is_part);
    if access.is_none()
        || !found.iter().any(Used::may_return)
        || ownership::check(metadata).await.is_err()
    {
        return Ok((Vec::new(), found));
    }
    let caller = Caller {
        user: "system:in-use".to_owned(),
        ..Caller::default()
    };
    let context = RequestContext {
        caller: Some(Arc::new(caller)),
        trace: None,
    };
    let command = |repository, items| Action::RestoreTrash(RestoreTrash { repository, items });
    // Of several values of one tag, the last gets the name.
    let returning = found.iter().rev().filter(|it| it.may_return());
    let returning = returning.map(|it| &it.entry).collect();
    let restored = crate::audit::Cause::Restore.scope(propose(metadata, returning, command));
    context.scope(restored).await?;

    metadata.read(|_| Ok(())).await?;
    let (mut restored, mut kept) = (Vec::new(), Vec::new());
    for used in found {
        let TrashEntry {
            repository,
            tag,
            digest,
            ..
        } = &used.entry;
        let is_back = metadata.read_local(|view| {
            Ok(read::manifest(view, repository, digest)?.is_some()
                && (tag.is_empty() || read::tag(view, repository, tag)?.is_some()))
        })?;
        if is_back {
            tracing::info!(
                repository,
                tag,
                digest,
                "image in use restored from the trash"
            );
            restored.push(used);
        } else {
            kept.push(used);
        }
    }
    Ok((restored, kept))
}

/// Proposes a command for entries, in batches. Returns the numbers of tags and manifests that changed.
#[boxed]
pub async fn propose(
    metadata: &Metadata,
    entries: Vec<&TrashEntry>,
    command: fn(String, Vec<TrashItem>) -> Action,
) -> Result<TrashChanged, CommandError> {
    let mut total = TrashChanged::default();
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for entry in entries {
        let item = TrashItem {
            tag: entry.tag.clone(),
            digest: entry.digest.clone(),
            at_ms: match &entry.record {
                Some(record) if entry.digest.is_empty() => record.at_ms,
                _ => 0,
            },
        };
        groups.entry(&entry.repository).or_default().push(item);
    }
    for (repository, items) in groups {
        let mut items = items.as_slice();
        while !items.is_empty() {
            let batch = items[..items.len().min(metadata.items_per_step())].to_vec();
            let changed: TrashChanged =
                metadata.execute(command(repository.clone(), batch)).await?;
            total.tags += changed.tags;
            total.manifests += changed.manifests;
            items = items
                .get(changed.handled.max(1) as usize..)
                .unwrap_or_default();
        }
    }
    Ok(total)
}

/// Repeats [`rescue`] on the leader after changes, and raises a condition for what stays.
#[boxed]
pub async fn watch(metadata: Metadata, access: Option<WriteAccess>) {
    const NAME: &str = "search for images in use in the trash";
    let mut searched = None;
    while metadata.leading().await.is_ok() {
        let started = Instant::now();
        let searching = async {
            let is_verified = ownership::check(&metadata).await.is_ok();
            let state = Some(metadata.read_local(|view| {
                Ok((
                    events::bounds(view)?.last,
                    in_use::sources(view)?,
                    is_verified,
                ))
            })?);
            if searched != state {
                let (_, kept) = rescue(&metadata, access).await?;
                conditions::raise(
                    metadata.board(),
                    NAME,
                    describe(&kept, &*metadata.resources()?),
                );
                searched = state;
            }
            Ok::<_, Source>(())
        };
        let result = Box::pin(searching).await;
        conditions::Job::of_leader(metadata.board(), NAME).record(&result);
        // A slow attempt may have waited for a quorum, rather than worked.
        let took = started.elapsed().min(if result.is_ok() {
            SEARCH_INTERVAL
        } else {
            Duration::ZERO
        });
        next_poll(SEARCH_INTERVAL.max(took * SEARCH_PAUSE_FACTOR)).await;
        if !metadata.status().is_leader {
            conditions::raise(metadata.board(), NAME, Found::default());
            searched = None;
        }
    }
}

fn describe(kept: &[Used], resources: &Snapshot) -> Found {
    let mut found = Found::default();
    // Of the entries of one image, the first is listed, and a tag is the better name.
    let (untagged, tagged): (Vec<_>, Vec<_>) = kept.iter().partition(|it| it.entry.tag.is_empty());
    for used in tagged.into_iter().chain(untagged) {
        let (entry, image) = (&used.entry, used.image());
        let name = match entry.tag.as_str() {
            "" => image.clone(),
            tag => format!("{}:{tag}", entry.repository),
        };
        let sources = Vec::from_iter(used.how.sources.iter().cloned()).join(", ");
        let mut cause = format!("{name} is in use by {sources}, but is in the trash");
        if used.how.was_automatic {
            cause += "; it cannot return while it exceeds a quota, has a damaged blob, or the registry is read-only or unverified";
        }
        let condition = found.add(&IN_USE_TRASHED, CLUSTER, cause);
        condition.remedy =
            format!("run `roadstead trash restore {image}`, or stop the workloads that use it");
        condition.key = image;
        let project = resources.projects_of(&entry.repository).next();
        condition.project = project.map_or("", |it| it.0.name()).to_owned();
    }
    found
}
