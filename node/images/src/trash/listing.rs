//! Lists the trash. Parts of an image are shown as that image, and a deleted repository as one item.
//!
//! A page reads the entries around its cursor. It does not count those that are further away.

#[cfg(test)]
mod tests;

use roadstead_cluster::boxed;
use std::collections::HashSet;

use roadstead_auth::Principal;
use roadstead_base::error::OperationError;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::is_within;
use roadstead_cluster::trash::Next;
use roadstead_cluster::{Metadata, read, trash};
use roadstead_config::Action;
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::admin::TrashedItem;
use roadstead_proto::rpc::state::TrashEntry;
use roadstead_registry::repositories::confirm_overview;

use super::limits::{ENTRIES_COUNTED_MAX, ENTRIES_READ_MAX, PASSES_MAX};
use crate::browse::limits::DIGEST_DIGITS_MIN;
use crate::browse::{Listing, Page, Queries, Selection, contains};

/// Selects entries, in addition to the listing's text.
#[derive(Debug, Default)]
pub struct Filter {
    /// The name of a project selects all of its repositories.
    pub repositories: Option<RepositoryGlob>,
    pub run: Option<u64>,
}

/// Returns a page of what was removed from the repositories in which the principal may delete.
#[boxed]
pub async fn list(
    metadata: &Metadata,
    queries: &Queries,
    principal: &Principal,
    filter: Filter,
    listing: Listing,
) -> Result<Page<TrashedItem>, OperationError> {
    let now_ms = metadata.cluster_time().await?;
    let (reader, principal) = (metadata.clone(), principal.clone());
    let snapshot = metadata.resources()?;
    let query = move |view: &dyn View| {
        let name = filter.repositories.as_ref().map(RepositoryGlob::as_str);
        let project = name.filter(|name| snapshot.project(name).is_some());
        page(view, &principal, &filter, project, &listing, now_ms)
    };
    let page = queries.run(move || reader.read_local(query)).await??;
    confirm_overview(metadata).await?;
    Ok(page)
}

fn page(
    view: &dyn View,
    principal: &Principal,
    filter: &Filter,
    project: Option<&str>,
    listing: &Listing,
    now_ms: u64,
) -> Result<Page<TrashedItem>, Fault> {
    let pattern = filter.repositories.as_ref();
    let pattern = pattern.map_or("**", RepositoryGlob::as_str);
    let range = project.map_or_else(|| pattern.to_owned(), |name| format!("{name}*"));
    let reach = principal.reach(Action::Delete).within(&range);
    let start = |passes_left| Search {
        view,
        principal,
        filter,
        project,
        listing,
        selection: Selection::new(listing),
        deletions: HashSet::new(),
        passes_left,
    };
    // A team's entries may lie far back in the queue. They are read by repository if they are few,
    // or if the queue begins with too many of others.
    let mut found = None;
    for (limit, passes) in [(ENTRIES_COUNTED_MAX, PASSES_MAX), (ENTRIES_READ_MAX, 0)] {
        if found.is_some() || reach.is_everything() {
            break;
        }
        let mut search = start(passes);
        if let Some(entries) = trash::entries_within(view, &reach, limit)? {
            (entries.iter()).try_for_each(|it| search.offer(it).map(drop))?;
            found = Some((search, false));
        } else if passes > 0 {
            let is_partial = search.around_cursor()?;
            found = (search.passes_left > 0).then_some((search, is_partial));
        }
    }
    let (search, is_partial) = match found {
        Some(found) => found,
        None => {
            let mut search = start(usize::MAX);
            let is_partial = search.around_cursor()?;
            (search, is_partial)
        }
    };
    let page = search.selection.finish(|at_ms, name| {
        let [repository, tag, digest] = parts(name);
        let entry = trash::entry(view, at_ms, repository, tag, digest)?;
        entry.map(|entry| describe(view, entry, now_ms)).transpose()
    })?;
    Ok(Page { is_partial, ..page })
}

/// Returns the repository, tag and digest in the name of a selected entry.
fn parts(name: &str) -> [&str; 3] {
    let parts = <[&str; 4]>::try_from(Vec::from_iter(name.split(' ')));
    let [repository, _rank, tag, digest] = parts.unwrap_or_default();
    [repository, tag, digest]
}

struct Search<'a> {
    view: &'a dyn View,
    principal: &'a Principal,
    filter: &'a Filter,
    /// The project that the filter names.
    project: Option<&'a str>,
    listing: &'a Listing,
    selection: Selection<'a>,
    /// The deleted repositories that have been offered, with their times.
    deletions: HashSet<(u64, String)>,
    /// How many more removals a walk may pass over before it gives up.
    passes_left: usize,
}

impl Search<'_> {
    /// Offers the entries near the cursor. Returns whether there are further ones.
    fn around_cursor(&mut self) -> Result<bool, Fault> {
        let has_more = self.walk(true)?;
        Ok(self.listing.position().is_some() && self.walk(false)? || has_more)
    }

    /// Offers the entries on one side of the cursor. Returns whether it stopped before their end.
    fn walk(&mut self, is_ahead: bool) -> Result<bool, Fault> {
        let (listing, mut counted) = (self.listing, 0);
        let start = listing.position().map(|(at, name)| (at, parts(name)));
        let is_descending = listing.travels_down() == is_ahead;
        trash::walk(self.view, start, is_descending, |entry| {
            // The ID of a run is the time at which it began.
            let at_ms = entry.record.as_ref().map(|it| it.at_ms);
            if is_descending && at_ms < self.filter.run {
                return Ok(Next::Stop);
            }
            counted += usize::from(self.selection.has_enough(is_ahead));
            if counted > ENTRIES_COUNTED_MAX || self.passes_left == 0 {
                return Ok(Next::Stop);
            }
            let next = self.offer(entry)?;
            self.passes_left -= usize::from(next == Next::Removal && counted == 0);
            Ok(next)
        })?;
        Ok(counted > ENTRIES_COUNTED_MAX)
    }

    /// Offers an entry if the listing shows it, and returns where the next one to show may be.
    fn offer(&mut self, entry: &TrashEntry) -> Result<Next, Fault> {
        let (name, Some(record)) = (&entry.repository, &entry.record) else {
            return Ok(Next::Entry);
        };
        let pattern = self.filter.repositories.as_ref();
        let is_selected = pattern.is_none_or(|pattern| pattern.matches(name))
            || self.project.is_some_and(|project| is_within(name, project));
        if !is_selected
            || !self.principal.may(Action::Delete, name)
            || !self.principal.may(Action::Pull, name)
        {
            return Ok(Next::Removal);
        }
        let is_whole = name.contains(&self.listing.text);
        if !is_whole && !names_image(&self.listing.text, entry) {
            return Ok(Next::Entry);
        }
        // The order descends, and the rank puts a repository's own entry before its content.
        if is_whole
            && self.filter.run.is_none()
            && trash::has_deletion(self.view, name, record.at_ms)?
        {
            if self.deletions.insert((record.at_ms, name.clone())) {
                self.selection.offer(record.at_ms, &format!("{name} 1  "));
            }
            if pattern.is_none_or(|it| it.as_str() != name) {
                return Ok(Next::Removal);
            }
        }
        if !entry.digest.is_empty()
            && self.filter.run.is_none_or(|run| run == record.run)
            && !trash::is_part(self.view, entry)?
        {
            let name = format!("{name} 0 {} {}", entry.tag, entry.digest);
            self.selection.offer(record.at_ms, &name);
        }
        Ok(Next::Entry)
    }
}

/// Returns whether a filter is part of `NAME:TAG`, the start of the digest, or both with `@` between.
fn names_image(text: &str, entry: &TrashEntry) -> bool {
    let hex = entry.digest.split_once(':').unwrap_or_default().1;
    let is_digest = |start: &str| entry.digest.starts_with(start) || hex.starts_with(start);
    let (name, digest) = text.split_once('@').unwrap_or((text, ""));
    contains(&format!("{}:{}", entry.repository, entry.tag), name) && is_digest(digest)
        || text.len() >= DIGEST_DIGITS_MIN && is_digest(text)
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
