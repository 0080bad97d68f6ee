//! The audit log and tag history, which are views of the event log, and the log's retention.

pub mod access;
mod arguments;
mod cause;
mod coverage;
pub mod entry;
pub mod event_feed;
mod paths;
pub mod phrases;
mod rows;
mod sentence;
mod shares;
#[cfg(test)]
mod tests;
mod trimmer;

use roadstead_cluster::boxed;
use std::ops::Range;
use std::sync::Arc;

use prost::Message;
use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::events::project_events;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::is_within;
use roadstead_cluster::{CommandError, Error, Metadata, RequestContext, events, read, unix_ms};
use roadstead_proto::rpc::metadata::SetTag;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Caller, Event};
use roadstead_proto::{RepositoryGlob, RepositoryName, Tag};

pub use self::cause::{Cause, http_method};
pub use self::coverage::Search;
pub use self::entry::entry;
pub use self::paths::hide_paths;
pub use self::rows::{Row, Rows};
pub use self::sentence::Sentence;
pub use self::trimmer::Trimmer;
use crate::WriteAccess;

/// Events that one page of a search examines.
const SEARCH_WINDOW: u64 = 2_000;

/// Events of a project that one page of a search examines, unless the page is longer.
const PROJECT_WINDOW: usize = 500;

/// Bytes that are recorded of each value that a client controls.
const FIELD_BYTES_MAX: usize = 512;

/// Bytes that are recorded of an administration call's arguments. A robot's grants always fit.
const DETAILS_BYTES_MAX: usize = 32 << 10;

/// Encoded bytes after which a page ends, so that it fits in a gRPC message.
const PAGE_BYTES_MAX: usize = 2 << 20;

/// The credential with which the built-in scanner's changes are recorded.
pub const SCANNER: &str = "scanner-secret";

/// Converts a value that a client controls to text of bounded length.
pub fn field(value: impl AsRef<[u8]>) -> String {
    let text = String::from_utf8_lossy(value.as_ref());
    text[..text.floor_char_boundary(FIELD_BYTES_MAX)].to_owned()
}

/// Bounds the arguments of an administration call.
pub fn details(mut text: String) -> String {
    if text.len() > DETAILS_BYTES_MAX {
        text.truncate(text.floor_char_boundary(DETAILS_BYTES_MAX));
        text += " (truncated)";
    }
    text
}

/// The name of an event's action in the audit log.
pub fn action(event: &Event) -> String {
    match (&event.admin_call, &event.notice) {
        (Some(call), _) => format!("admin.{}", call.method),
        (_, Some(notice)) => notice.action.clone(),
        (None, None) => event.kind().as_str_name().to_lowercase().replace('_', "."),
    }
}

/// Selects audit entries. All conditions must hold.
#[derive(Debug, Clone)]
pub struct Filter {
    pub repository: Option<RepositoryGlob>,
    pub user: Option<String>,
    pub unix_ms: Range<u64>,
    /// Text that the action contains, in lower case.
    pub action: String,
    /// Whether the search is for sentences, whose words `action` then matches too.
    pub matches_wording: bool,
    pub hides_layers: bool,
    pub hides_scanner: bool,
}

impl Filter {
    pub fn matches(&self, event: &Event) -> bool {
        let user = event.caller.as_ref().map(|caller| &caller.user);
        let is_in =
            |glob: &RepositoryGlob| !event.repository.is_empty() && glob.matches(&event.repository);
        let credential = event
            .caller
            .as_ref()
            .map_or("", |it| it.credential.as_str());
        // The mounts of a copy name its source.
        let is_layer = matches!(event.kind(), Kind::BlobPush | Kind::BlobMount)
            && !(self.matches_wording && Cause::of(event).is_some());
        self.unix_ms.contains(&event.at_unix_ms)
            && !(self.hides_layers && is_layer)
            && self.user.as_ref().is_none_or(|wanted| user == Some(wanted))
            && self.repository.as_ref().is_none_or(is_in)
            && !(self.hides_scanner && is_scanner(&action(event), credential))
            && (self.action.is_empty() || self.matches_action(event))
    }

    fn matches_action(&self, event: &Event) -> bool {
        let (action, cause) = (action(event), Cause::of(event).map(Cause::as_str));
        if action.to_lowercase().contains(&self.action) {
            return true;
        }
        // Only the admin API records a call, which the search would find instead of its changes.
        let has_call = (event.caller.as_ref()).is_some_and(|it| http_method(it).is_empty());
        if !self.matches_wording && (has_call || cause.is_none()) {
            return false;
        }
        let detail = event
            .admin_call
            .as_ref()
            .map_or("", |it| it.arguments.as_str());
        let phrase = phrases::phrase(cause.unwrap_or(&action), detail);
        cause.is_some_and(|cause| cause.contains(&self.action))
            || phrase.is_some_and(|phrase| phrases::mentions(&phrase, &self.action))
    }
}

/// Returns whether an entry is the scanner's work, which people see only if they ask for it.
pub fn is_scanner(action: &str, credential: &str) -> bool {
    credential == SCANNER || action.starts_with("scan.")
}

/// Returns the time of the oldest entry, or the current time if there is none.
pub fn begins_unix_ms(metadata: &Metadata) -> Result<u64, Error> {
    let oldest = |view: &dyn View| events::after(view, events::bounds(view)?.trimmed, 1);
    let oldest = metadata.read_local(oldest)?;
    Ok(oldest.first().map_or_else(unix_ms, |it| it.at_unix_ms))
}

/// Events, newest first.
#[derive(Debug)]
pub struct Page {
    pub events: Vec<Event>,
    /// The `before` value of the next page, if there is one.
    pub next: Option<u64>,
}

impl Page {
    /// Reduces the history of a tag to what a client without an administrative role may see.
    pub fn confine(&mut self, principal: &Principal, repository: &str) {
        let start = principal.history_start(repository);
        self.events.retain(|event| event.sequence > start);
        self.next = self.next.filter(|next| *next > start);
        let shows_users = principal.may(roadstead_config::Action::Push, repository);
        for event in &mut self.events {
            event.caller = event
                .caller
                .take()
                .filter(|_| shows_users)
                .map(|it| Caller {
                    user: it.user,
                    ..Caller::default()
                });
        }
    }

    fn new(mut events: Vec<Event>, limit: usize, mut next: Option<u64>) -> Self {
        let mut bytes = 0;
        let fitting = events.iter().take(limit).take_while(|event| {
            bytes += event.encoded_len();
            bytes <= PAGE_BYTES_MAX
        });
        let limit = fitting.count();
        if events.len() > limit {
            events.truncate(limit);
            next = events.last().map(|event| event.sequence);
        }
        Self { events, next }
    }
}

/// Searches a bounded range of the log, so a page may be empty without being the last. The name of
/// a project selects all of its repositories.
#[boxed]
pub async fn search(
    metadata: &Metadata,
    filter: &Filter,
    before: Option<u64>,
    limit: usize,
) -> Result<Page, Error> {
    let snapshot = metadata.resources()?;
    let mut filter = filter.clone();
    let project = filter
        .repository
        .take_if(|name| snapshot.project(name.as_str()).is_some());
    let project = project.as_ref().map(RepositoryGlob::as_str);
    let matches = |event: &Event| {
        filter.matches(event) && project.is_none_or(|name| is_within(&event.repository, name))
    };
    search_by(metadata, None, matches, before, limit).await
}

/// Like [`search`], with any condition. If only events of one project can match, naming it lets the
/// search skip all others.
pub async fn search_by(
    metadata: &Metadata,
    project: Option<&str>,
    matches: impl Fn(&Event) -> bool,
    before: Option<u64>,
    limit: usize,
) -> Result<Page, Error> {
    let read = |view: &dyn View| {
        let (mut found, next) = window(view, project, before.unwrap_or(u64::MAX), limit)?;
        found.retain(&matches);
        Ok(Page::new(found, limit, next))
    };
    metadata.read(read).await
}

/// Returns the next events to examine, newest first, and the `before` value of those that follow.
pub fn window(
    view: &dyn View,
    project: Option<&str>,
    before: u64,
    limit: usize,
) -> Result<(Vec<Event>, Option<u64>), Fault> {
    let log = events::bounds(view)?;
    if let Some(project) = project
        && let Some(since) = project_events::since(view)?.filter(|it| *it < before)
    {
        let length = PROJECT_WINDOW.max(limit + 1);
        let found = project_events::before(view, project, before, length)?;
        let last = found.get(length - 1).map_or(since, |it| it.sequence);
        return Ok((found, (last > log.trimmed + 1).then_some(last)));
    }
    let end = before.saturating_sub(1).clamp(log.trimmed, log.last);
    let mut start = end.saturating_sub(SEARCH_WINDOW).max(log.trimmed);
    let mut found = events::between(view, start, end)?;
    if found.is_empty() {
        start = newest(view, log.trimmed, start)?;
    }
    found.reverse();
    Ok((found, (start > log.trimmed).then_some(start + 1)))
}

/// The newest event after `start`, up to and including `end`, or else `start`. It lets a search
/// cross a long gap in one page.
fn newest(view: &dyn View, mut start: u64, mut end: u64) -> Result<u64, Fault> {
    while start < end {
        let middle = start + (end - start) / 2;
        match events::after(view, middle, 1)?.first() {
            Some(event) if event.sequence <= end => start = event.sequence,
            _ => end = middle,
        }
    }
    Ok(start)
}

/// Lists the changes of a tag.
#[boxed]
pub async fn tag_history(
    metadata: &Metadata,
    repository: &RepositoryName,
    tag: &Tag,
    before: Option<u64>,
    limit: usize,
) -> Result<Page, Error> {
    let (repository, tag, before) = (
        repository.as_str(),
        tag.as_str(),
        before.unwrap_or(u64::MAX),
    );
    let found = metadata.read(|view| events::tag_history(view, repository, tag, before, limit + 1));
    Ok(Page::new(found.await?, limit, None))
}

/// What a tag pointed to before its current value or its deletion.
#[boxed]
pub async fn previous_digest(
    metadata: &Metadata,
    repository: &RepositoryName,
    tag: &Tag,
) -> Result<Option<String>, Error> {
    // The tag may have been deleted and created again with the same digest, even repeatedly.
    let changes = tag_history(metadata, repository, tag, None, SEARCH_WINDOW as usize)
        .await?
        .events;
    let row = metadata.read_local(|view| read::tag(view, repository.as_str(), tag.as_str()))?;
    let current = row.unwrap_or_default().digest;
    let mut expected = current.clone();
    for event in changes {
        // A later change was evicted or imported, so this entry does not show the previous value.
        if event.digest != expected {
            break;
        }
        expected = event.previous_digest;
        if !expected.is_empty() && expected != current {
            return Ok(Some(expected));
        }
    }
    Ok(None)
}

/// A manifest that the index `digest` lists and the repository does not contain.
#[boxed]
pub async fn missing_child(
    metadata: &Metadata,
    repository: &RepositoryName,
    digest: &str,
) -> Result<Option<String>, Error> {
    let repository = repository.as_str();
    let found = metadata.read(|view| {
        if read::manifest(view, repository, digest)?.is_none() {
            return Ok(None);
        }
        let body = read::manifest_body(view, repository, digest)?;
        let index: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let children = index["manifests"].as_array().into_iter().flatten();
        for child in children.filter_map(|it| it["digest"].as_str()) {
            if read::manifest(view, repository, child)?.is_none() {
                return Ok(Some(child.to_owned()));
            }
        }
        Ok(None)
    });
    found.await
}

/// Points a tag at a manifest that still exists and has no damaged blob.
#[boxed]
pub async fn restore_tag(
    _: WriteAccess,
    metadata: &Metadata,
    repository: &RepositoryName,
    tag: &Tag,
    digest: &str,
) -> Result<(), RegistryError> {
    // The image would count as pushed, and its tag would no longer follow the upstream.
    let name = repository.as_str();
    let row = metadata
        .read(|view| read::manifest(view, name, digest))
        .await;
    if row
        .map_err(RegistryError::metadata)?
        .is_some_and(|it| it.is_cached)
    {
        let resources = metadata.resources().map_err(RegistryError::metadata)?;
        let mut upstreams = resources.all(roadstead_proto::rpc::resources::Kind::Upstream);
        if upstreams.any(|it| name.starts_with(&format!("{}/", it.name()))) {
            return Err(RegistryError::CacheReadOnly);
        }
    }
    let set = SetTag {
        repository: repository.to_string(),
        tag: tag.to_string(),
        digest: digest.to_owned(),
    };
    let restored = metadata.execute(Action::SetTag(set));
    match Cause::Rollback.scope(restored).await {
        Ok(()) => Ok(()),
        Err(error) if error.reason() == Some(Reason::ManifestUnknown) => {
            Err(RegistryError::ManifestUnknown(digest.to_owned()))
        }
        Err(CommandError::Refused(refusal)) if refusal.reason() == Reason::BlobUnknown => {
            Err(RegistryError::ManifestBlobsUnknown(refusal.digests))
        }
        Err(error) => Err(error.into()),
    }
}

/// Attributes events to a part of the registry. No account name starts with `system:`.
pub fn acting_as(user: &str) -> RequestContext {
    let caller = Caller {
        user: user.to_owned(),
        ..Caller::default()
    };
    RequestContext {
        caller: Some(Arc::new(caller)),
        ..RequestContext::default()
    }
}
