//! Webhooks in Distribution's format.
//!
//! The leader delivers changes from the replicated event log, with one worker and one cursor per
//! endpoint. Pulls are not logged: each node sends its own from a bounded queue.

mod delivery;
mod endpoint;
mod envelope;
pub(crate) mod metrics;

use std::sync::Arc;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, events, read, unix_ms};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, DeleteCursor};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Cursor, Event};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use self::delivery::{LogDelivery, deliver_pulls, open_cursor};
use self::endpoint::Endpoint;
use self::envelope::Encoder;
use crate::config;
use crate::integrity::ownership;
use crate::net::outbound;
use crate::runtime::leader;
use crate::runtime::quorum::QuorumError;

/// Distinguishes the cursors of webhooks from those of other consumers.
const CURSOR_PREFIX: &str = "webhook/";

/// Pull events that may wait for one endpoint on one node.
const PULL_QUEUE: usize = 1_024;

fn cursor_name(endpoint: &str) -> String {
    format!("{CURSOR_PREFIX}{endpoint}")
}

/// Why an operation on an endpoint failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot set up notification endpoint {name:?}")]
    Setup {
        name: String,
        source: outbound::Error,
    },
    #[error("notification endpoint {0:?} is not configured on this node")]
    Unknown(String),
    #[error(
        "too many notification endpoints; remove former ones with `roadstead notifications skip --all`"
    )]
    TooMany,
    #[error("delivery failed: {0}")]
    Delivery(String),
    #[error(transparent)]
    Metadata(#[from] roadstead_cluster::Error),
}

impl QuorumError for Error {
    fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Metadata(error) if error.lacks_quorum())
    }
}

/// The endpoints in this node's configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct Endpoints(Vec<Arc<Endpoint>>);

impl Endpoints {
    /// Creates the HTTP clients. Sends nothing.
    pub(crate) fn new(config: &config::Notifications) -> Result<Self, Error> {
        let endpoints = config.endpoints.iter().map(|config| {
            Endpoint::new(config)
                .map(Arc::new)
                .map_err(|source| Error::Setup {
                    name: config.name.clone(),
                    source,
                })
        });
        endpoints.collect::<Result<_, _>>().map(Self)
    }

    /// Gives new endpoints a cursor. Must finish before the node accepts changes.
    pub(crate) async fn register(&self, metadata: &Metadata) -> Result<(), Error> {
        for endpoint in &self.0 {
            open_cursor(metadata, endpoint.name()).await?;
        }
        Ok(())
    }

    fn find(&self, name: &str) -> Option<&Arc<Endpoint>> {
        self.0.iter().find(|endpoint| endpoint.name() == name)
    }
}

/// The replicated delivery state of an endpoint.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) endpoint: String,
    pub(crate) cursor: Cursor,
    /// Unprocessed log entries, before filtering.
    pub(crate) length: u64,
    pub(crate) oldest_age_ms: u64,
}

fn backlogs(view: &dyn View) -> Result<Vec<Backlog>, Fault> {
    let last = events::bounds(view)?.last;
    let mut backlogs = Vec::new();
    for (name, cursor) in events::cursors(view)? {
        if let Some(endpoint) = name.strip_prefix(CURSOR_PREFIX) {
            let oldest = events::after(view, cursor.position, 1)?.pop();
            backlogs.push(Backlog {
                endpoint: endpoint.to_owned(),
                length: last - cursor.position,
                oldest_age_ms: oldest.map_or(0, |it| unix_ms().saturating_sub(it.at_unix_ms)),
                cursor,
            });
        }
    }
    Ok(backlogs)
}

/// The handle to this node's webhook delivery.
#[derive(Debug, Clone)]
pub(crate) struct Notifier {
    metadata: Metadata,
    endpoints: Endpoints,
    pull_queues: Vec<(Arc<Endpoint>, mpsc::Sender<Arc<Event>>)>,
}

impl Notifier {
    /// A notifier without endpoints.
    pub(crate) fn idle(metadata: Metadata) -> Self {
        Self {
            metadata,
            endpoints: Endpoints::default(),
            pull_queues: Vec::new(),
        }
    }

    /// Starts the delivery tasks on `runtime`.
    pub(crate) fn start(
        metadata: Metadata,
        endpoints: Endpoints,
        config: &config::Notifications,
        runtime: &Handle,
    ) -> Self {
        let encoder = Encoder::new(metadata.clone(), config.includes_references);
        let mut pull_queues = Vec::new();
        for endpoint in &endpoints.0 {
            let worker = LogDelivery::new(metadata.clone(), Arc::clone(endpoint), encoder.clone());
            runtime.spawn(leader::run(metadata.clone(), worker));
            if !endpoint.ignores_action("pull") {
                let (sender, receiver) = mpsc::channel(PULL_QUEUE);
                runtime.spawn(deliver_pulls(
                    metadata.clone(),
                    Arc::clone(endpoint),
                    encoder.clone(),
                    receiver,
                ));
                pull_queues.push((Arc::clone(endpoint), sender));
            }
        }
        Self {
            metadata,
            endpoints,
            pull_queues,
        }
    }

    /// Whether any endpoint receives pull events.
    pub(crate) fn wants_pulls(&self) -> bool {
        !self.pull_queues.is_empty()
    }

    /// Queues a pull event, after adding its time, size and media type. Never waits.
    pub(crate) fn pulled(&self, mut event: Event) {
        let (repository, digest) = (&event.repository, &event.digest);
        let target = self.metadata.read_local(|view| {
            Ok(if event.kind() == Kind::BlobPull {
                read::blob(view, repository, digest)?.map(|it| (it.blob.size, String::new()))
            } else {
                read::manifest(view, repository, digest)?.map(|it| (it.size, it.media_type))
            })
        });
        (event.size, event.media_type) = target.ok().flatten().unwrap_or_default();
        event.at_unix_ms = unix_ms();
        let event = Arc::new(event);
        for (endpoint, queue) in self.pull_queues.iter().filter(|(it, _)| it.wants(&event)) {
            endpoint.counts().events += 1;
            if queue.try_send(Arc::clone(&event)).is_err() {
                endpoint.counts().dropped_pulls += 1;
            }
        }
    }

    pub(crate) fn is_configured(&self, name: &str) -> bool {
        self.endpoints.find(name).is_some()
    }

    /// The backlog of every endpoint that any node has registered.
    pub(crate) async fn backlogs(&self) -> Result<Vec<Backlog>, Error> {
        self.metadata.require_feature_level(events::LEVEL).await?;
        Ok(self.metadata.read(backlogs).await?)
    }

    /// Sends a test event and returns the response status.
    pub(crate) async fn test(&self, name: &str) -> Result<u16, Error> {
        let endpoint = self
            .endpoints
            .find(name)
            .ok_or_else(|| Error::Unknown(name.to_owned()))?;
        let allowed = ownership::check(&self.metadata).await;
        allowed.map_err(|refusal| Error::Delivery(refusal.to_string()))?;
        endpoint
            .send(envelope::test())
            .await
            .map_err(Error::Delivery)
    }

    /// Skips the oldest pending event or `all` of them, and returns how many were skipped.
    pub(crate) async fn skip(&self, name: &str, all: bool) -> Result<u64, Error> {
        let backlog = self
            .backlogs()
            .await?
            .into_iter()
            .find(|it| it.endpoint == name);
        let backlog = backlog.ok_or_else(|| Error::Unknown(name.to_owned()))?;
        let last = backlog.cursor.position + backlog.length;
        let (position, skipped) = if all {
            (last, backlog.length)
        } else {
            let oldest = self
                .oldest_pending(name, backlog.cursor.position, last)
                .await?;
            oldest.map_or((last, 0), |sequence| (sequence, 1))
        };
        let action = if all && !self.is_configured(name) {
            Action::DeleteCursor(DeleteCursor {
                name: cursor_name(name),
            })
        } else {
            Action::AdvanceCursor(AdvanceCursor {
                name: cursor_name(name),
                position,
                error: String::new(),
                reconciliation: None,
            })
        };
        self.metadata.propose(action).await?;
        Ok(skipped)
    }

    /// The first event after `position`, up to `last`, that would be sent to the endpoint.
    async fn oldest_pending(
        &self,
        name: &str,
        mut position: u64,
        last: u64,
    ) -> Result<Option<u64>, Error> {
        let endpoint = self.endpoints.find(name);
        loop {
            let next = self
                .metadata
                .read_local(|view| events::after(view, position, 1))?
                .pop();
            let Some(event) = next.filter(|it| it.sequence <= last) else {
                return Ok(None);
            };
            if envelope::action(&event).is_some() && endpoint.is_none_or(|it| it.wants(&event)) {
                return Ok(Some(event.sequence));
            }
            position = event.sequence;
            tokio::task::yield_now().await;
        }
    }
}
