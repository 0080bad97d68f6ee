//! The audit log and tag history, which are views of the event log, and the log's retention.

use std::ops::Range;
use std::time::Duration;

use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::limits::EVENTS_PER_TRIM;
use roadstead_cluster::{Error, Metadata, events, milliseconds, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{SetTag, TrimEvents};
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::{RepositoryGlob, RepositoryName, Tag};

use crate::config;
use crate::error::{RegistryError, Source, outcome};
use crate::runtime::leader::LeaderWorker;

/// Events that one page of a search examines.
const SEARCH_WINDOW: u64 = 2_000;

/// Bytes that are recorded of each value that a client controls.
const FIELD_BYTES_MAX: usize = 512;

const TRIM_INTERVAL: Duration = Duration::from_secs(1);

/// Delay between full trims, which leaves capacity for clients.
const TRIM_PAUSE: Duration = Duration::from_millis(20);

/// Converts a value that a client controls to text of bounded length.
pub(crate) fn field(value: impl AsRef<[u8]>) -> String {
    let text = String::from_utf8_lossy(value.as_ref());
    text[..text.floor_char_boundary(FIELD_BYTES_MAX)].to_owned()
}

/// The name of an event's action in the audit log.
pub(crate) fn action(event: &Event) -> String {
    match &event.admin_call {
        Some(call) => format!("admin.{}", call.method),
        None => event.kind().as_str_name().to_lowercase().replace('_', "."),
    }
}

/// Selects audit entries. All conditions must hold.
#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) repository: Option<RepositoryGlob>,
    pub(crate) user: Option<String>,
    pub(crate) unix_ms: Range<u64>,
}

impl Filter {
    fn matches(&self, event: &Event) -> bool {
        let user = event.caller.as_ref().map(|caller| &caller.user);
        let is_in = |glob: &RepositoryGlob| {
            event.kind() != Kind::AdminCall && glob.matches(&event.repository)
        };
        self.unix_ms.contains(&event.at_unix_ms)
            && self.user.as_ref().is_none_or(|wanted| user == Some(wanted))
            && self.repository.as_ref().is_none_or(is_in)
    }
}

/// Events, newest first.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) events: Vec<Event>,
    /// The `before` value of the next page, if there is one.
    pub(crate) next: Option<u64>,
}

impl Page {
    fn new(mut events: Vec<Event>, limit: usize, mut next: Option<u64>) -> Self {
        if events.len() > limit {
            events.truncate(limit);
            next = events.last().map(|event| event.sequence);
        }
        Self { events, next }
    }
}

/// Searches a bounded range of the log, so a page may be empty without being the last.
pub(crate) async fn search(
    metadata: &Metadata,
    filter: &Filter,
    before: Option<u64>,
    limit: usize,
) -> Result<Page, Error> {
    metadata.require_feature_level(events::LEVEL).await?;
    let read = |view: &dyn View| {
        let log = events::bounds(view)?;
        let end = before
            .unwrap_or(u64::MAX)
            .saturating_sub(1)
            .clamp(log.trimmed, log.last);
        let start = end.saturating_sub(SEARCH_WINDOW).max(log.trimmed);
        let mut found = events::after(view, start, (end - start) as usize)?;
        found.retain(|event| filter.matches(event));
        found.reverse();
        Ok(Page::new(
            found,
            limit,
            (start > log.trimmed).then_some(start + 1),
        ))
    };
    metadata.read(read).await
}

/// Lists the changes of a tag.
pub(crate) async fn tag_history(
    metadata: &Metadata,
    repository: &RepositoryName,
    tag: &Tag,
    before: Option<u64>,
    limit: usize,
) -> Result<Page, Error> {
    metadata.require_feature_level(events::LEVEL).await?;
    let (repository, tag, before) = (
        repository.as_str(),
        tag.as_str(),
        before.unwrap_or(u64::MAX),
    );
    let found = metadata.read(|view| events::tag_history(view, repository, tag, before, limit + 1));
    Ok(Page::new(found.await?, limit, None))
}

/// What a tag pointed to before its current value or its deletion.
pub(crate) async fn previous_digest(
    metadata: &Metadata,
    repository: &RepositoryName,
    tag: &Tag,
) -> Result<Option<String>, Error> {
    // The tag may have been deleted and created again with the same digest, even repeatedly.
    let changes = tag_history(metadata, repository, tag, None, SEARCH_WINDOW as usize)
        .await?
        .events;
    let current = changes.first().map(|event| event.digest.clone());
    let mut digests = changes.into_iter().map(|event| event.previous_digest);
    Ok(digests.find(|digest| !digest.is_empty() && Some(digest) != current.as_ref()))
}

/// A manifest that the index `digest` lists and the repository does not contain.
pub(crate) async fn missing_child(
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

/// Points a tag at a manifest that still exists.
pub(crate) async fn restore_tag(
    metadata: &Metadata,
    repository: &RepositoryName,
    tag: &Tag,
    digest: &str,
) -> Result<(), RegistryError> {
    let set = SetTag {
        repository: repository.to_string(),
        tag: tag.to_string(),
        digest: digest.to_owned(),
    };
    let response = metadata.propose(Action::SetTag(set)).await;
    match outcome(response.map_err(RegistryError::metadata)?) {
        Ok(_) => Ok(()),
        Err(refused) if refused.reason == Reason::ManifestUnknown => {
            Err(RegistryError::ManifestUnknown(digest.to_owned()))
        }
        Err(refused) => Err(refused.other()),
    }
}

/// Removes the events that exceed the configured age or number.
pub(crate) struct Trimmer {
    pub(crate) metadata: Metadata,
    pub(crate) limits: config::Audit,
}

impl LeaderWorker for Trimmer {
    const NAME: &'static str = "event log trimming";

    async fn step(&mut self) -> Result<Duration, Source> {
        let metadata = &self.metadata;
        let now_ms = metadata.cluster_time().await?;
        let trim = TrimEvents {
            before_ms: now_ms.saturating_sub(milliseconds(self.limits.retention)),
            keep_max: self.limits.entries_max.into(),
        };
        let due = metadata
            .read_local(|view| events::trimmable(view, &trim))?
            .len();
        if due > 0 {
            metadata.propose(Action::TrimEvents(trim)).await?;
        }
        Ok(if due == EVENTS_PER_TRIM {
            TRIM_PAUSE
        } else {
            TRIM_INTERVAL
        })
    }
}
