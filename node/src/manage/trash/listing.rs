//! Lists the trash. Parts of an image are shown as that image, and a deleted repository as one item.

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, read, trash};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::admin::TrashedItem;
use roadstead_proto::rpc::state::TrashEntry;
use roadstead_proto::rpc::state::trash_record::Cause;

use crate::auth::Principal;
use crate::base::error::OperationError;
use crate::config::Action;
use crate::content::registry::repositories::confirm_overview;
use crate::manage::browse::{Listing, Page, Selection};

/// Selects entries. The listing's text must be part of the repository's name.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    pub(crate) repositories: Option<RepositoryGlob>,
    pub(crate) run: Option<u64>,
}

/// Returns a page of what was removed from the repositories in which the principal may delete.
pub(crate) async fn list(
    metadata: &Metadata,
    principal: &Principal,
    filter: Filter,
    listing: Listing,
) -> Result<Page<TrashedItem>, OperationError> {
    metadata.require_feature_level(trash::LEVEL).await?;
    let now_ms = metadata.cluster_time().await?;
    let (reader, principal) = (metadata.clone(), principal.clone());
    let query = move |view: &dyn View| {
        let mut selection = Selection::new(&listing);
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let page = trash::entries(view, &from, u64::MAX)?;
            for entry in &page.items {
                let name = &entry.repository;
                if name.contains(&listing.text)
                    && principal.may(Action::Delete, name)
                    && principal.may(Action::Pull, name)
                    && filter.shows(view, entry)?
                {
                    let at_ms = entry.record.as_ref().map_or(0, |it| it.at_ms);
                    // The order descends, and a repository's own entry must come first.
                    let rank = u8::from(entry.digest.is_empty());
                    selection.offer(
                        at_ms,
                        &format!("{name} {rank} {} {}", entry.tag, entry.digest),
                    );
                }
            }
            next = page.next;
        }
        selection.finish(|at_ms, key| {
            let [repository, _, tag, digest] =
                <[&str; 4]>::try_from(Vec::from_iter(key.split(' '))).unwrap_or_default();
            let entry = trash::entry(view, at_ms, repository, tag, digest)?;
            entry.map(|entry| describe(view, entry, now_ms)).transpose()
        })
    };
    let page = tokio::task::spawn_blocking(move || reader.read_local(query)).await??;
    confirm_overview(metadata).await?;
    Ok(page)
}

impl Filter {
    fn shows(&self, view: &dyn View, entry: &TrashEntry) -> Result<bool, Fault> {
        let (name, Some(record)) = (&entry.repository, &entry.record) else {
            return Ok(false);
        };
        if self.run.is_some_and(|run| run != record.run)
            || self
                .repositories
                .as_ref()
                .is_some_and(|it| !it.matches(name))
        {
            return Ok(false);
        }
        let is_named = self
            .repositories
            .as_ref()
            .is_some_and(|it| it.as_str() == name);
        let is_content = record.cause() == Cause::RepositoryDeletion && !entry.digest.is_empty();
        if is_content && !is_named && trash::has_deletion(view, name, record.at_ms)? {
            return Ok(false);
        }
        Ok(!trash::is_part(view, entry)?)
    }
}

fn describe(view: &dyn View, entry: TrashEntry, now_ms: u64) -> Result<TrashedItem, Fault> {
    let is_in_use = trash::use_of(view, &entry)?.is_some();
    let record = entry.record.unwrap_or_default();
    let period_ms = trash::period_ms(&read::settings(view)?.unwrap_or_default());
    let (kind, size) = match (entry.deleted, entry.tag.is_empty()) {
        (Some(row), _) => ("repository", row.size),
        (None, is_image) => (
            if is_image { "image" } else { "tag" },
            trash::size(view, &entry.repository, &entry.digest)?,
        ),
    };
    Ok(TrashedItem {
        kind: kind.to_owned(),
        repository: entry.repository,
        tag: entry.tag,
        digest: entry.digest,
        size,
        removed_at_unix_ms: record.at_unix_ms,
        cause: record
            .cause()
            .as_str_name()
            .to_lowercase()
            .replace('_', " "),
        expires_in_ms: record
            .at_ms
            .saturating_add(period_ms)
            .saturating_sub(now_ms),
        is_in_use,
        run: record.run,
        user: record.user,
    })
}
