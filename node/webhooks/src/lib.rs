//! Webhooks.
//!
//! The leader delivers changes from the replicated event log, with one worker and one cursor per
//! endpoint. The worker runs only for events that the endpoint wants. Pulls are not logged: each
//! node sends its own from a bounded queue.

mod answer;
mod backlog;
mod clients;
mod delivery;
mod encoder;
mod endpoint;
mod envelope;
mod formats;
mod limits;
pub mod metrics;
mod pace;

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_base::integrity::ownership;
use roadstead_base::live_settings::{Live, Source};
use roadstead_base::net::outbound;
use roadstead_base::runtime::quorum::QuorumError;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::metadata::events::deliveries;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::cursors::WEBHOOK_PREFIX;
use roadstead_cluster::{Metadata, events, read, unix_ms};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, DeleteCursor};
use roadstead_proto::rpc::resources;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Delivery, Event};
use roadstead_registry::audit::event_feed::Feed;
use tokio::runtime::Handle;

pub(crate) use self::backlog::Backlog;
use self::clients::Clients;
use self::delivery::open_cursor;
use self::encoder::Encoder;
use self::endpoint::{Builder, Endpoint};
use self::formats::Site;

/// Pull events that may wait for one endpoint on one node.
const PULL_QUEUE: usize = 1_024;

fn cursor_name(endpoint: &str) -> String {
    format!("{WEBHOOK_PREFIX}{endpoint}")
}

/// Why an operation on an endpoint failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot set up notification endpoint {name:?}")]
    Setup {
        name: String,
        source: outbound::Error,
    },
    #[error("notification endpoint {0:?} is not configured on this node, or is disabled")]
    Unknown(String),
    #[error(
        "too many notification endpoints; remove former ones with `roadstead webhook skip --all`"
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
pub struct Endpoints(Vec<Arc<Endpoint>>);

impl Endpoints {
    /// Creates the HTTP clients. Sends nothing.
    pub fn new(config: &roadstead_config::Notifications) -> Result<Self, Error> {
        let clients = Clients::default();
        let endpoints = config.endpoints.iter().map(|config| {
            Endpoint::new(config, &clients)
                .map(Arc::new)
                .map_err(|source| Error::Setup {
                    name: config.name.clone(),
                    source,
                })
        });
        endpoints.collect::<Result<_, _>>().map(Self)
    }

    /// Gives new endpoints a cursor. Must finish before the node accepts changes.
    #[boxed]
    pub async fn register(&self, metadata: &Metadata) -> Result<(), Error> {
        for endpoint in &self.0 {
            open_cursor(metadata, endpoint.name()).await?;
        }
        Ok(())
    }
}

/// The failed delivery that later events wait behind.
#[derive(Debug)]
pub struct Rejection {
    /// The cursor's position. It changes when the event is delivered or skipped.
    pub position: u64,
    /// Such as `push shop/app:v1`; empty if the delivery is no longer recorded.
    pub event: String,
    pub error: String,
}

fn rejection(view: &dyn View, name: &str) -> Result<Option<Rejection>, Fault> {
    let Some(cursor) = events::cursor(view, name)?.filter(|it| !it.error.is_empty()) else {
        return Ok(None);
    };
    let mut rejection = Rejection {
        position: cursor.position,
        event: String::new(),
        error: cursor.error,
    };
    let mut recent = deliveries::recent(view, name)?.into_iter();
    if let Some(last) = recent.find(|it| it.sequence > cursor.position && !it.error.is_empty()) {
        let event = format!("{} {}:{}", last.action, last.repository, last.tag);
        event
            .trim_end_matches([':', ' '])
            .clone_into(&mut rejection.event);
        rejection.error = last.error;
    }
    Ok(Some(rejection))
}

/// The handle to this node's webhook delivery.
#[derive(Debug, Clone)]
pub struct Notifier {
    metadata: Metadata,
    endpoints: Live<Endpoint>,
    encoder: Encoder,
}

impl Notifier {
    /// Starts delivery on `runtime`, to the endpoints of the file and the resources of `source`.
    pub fn start(
        metadata: Metadata,
        (files, source): (Endpoints, Option<Source>),
        node: &roadstead_config::NodeConfig,
        runtime: &Handle,
    ) -> Self {
        let config = &node.notifications;
        let has_format = |it: &roadstead_config::Webhook| {
            it.format != roadstead_config::WebhookFormat::Distribution
        };
        if node.http.host.is_none() && config.endpoints.iter().any(has_format) {
            tracing::warn!("webhook events lack links and the registry's name; set http.host");
        }
        let builder = Builder::new(&config.allowed);
        let kind = resources::Kind::Webhook;
        let notifier = Self {
            encoder: Encoder {
                metadata: metadata.clone(),
                includes_references: config.includes_references,
                site: Site::new(node),
            },
            endpoints: Live::new(source, kind, files.0, move |it| builder.build(it)),
            metadata: metadata.clone(),
        };
        let (encoder, feed) = (notifier.encoder.clone(), Feed::start(&metadata, runtime));
        let work = move |it| delivery::run(metadata.clone(), it, encoder.clone(), feed.clone());
        runtime.spawn_boxed(notifier.endpoints.clone().supervise(work));
        notifier
    }

    fn find(&self, name: &str) -> Option<Arc<Endpoint>> {
        let endpoints = self.endpoints.get();
        endpoints.iter().find(|it| it.name() == name).cloned()
    }

    /// Whether any endpoint receives pull events.
    pub fn wants_pulls(&self) -> bool {
        let endpoints = self.endpoints.get();
        endpoints.iter().any(|it| !it.ignores_action("pull"))
    }

    /// Queues a pull event, after adding its time, size and media type. Never waits.
    pub fn pulled(&self, mut event: Event) {
        let endpoints = self.endpoints.get();
        if endpoints.iter().all(|it| it.is_foreign(&event)) {
            return;
        }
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
        for endpoint in endpoints.iter().filter(|it| it.wants(&event)) {
            endpoint.counts().events += 1;
            if endpoint.pulls.try_send(Arc::clone(&event)).is_err() {
                endpoint.counts().dropped_pulls += 1;
            }
        }
    }

    pub fn is_configured(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// Checks that an endpoint is limited to its project, as it must be for the project's owners to
    /// act on it. A disabled one has no filter, and one of the file receives all events.
    pub fn require_in_project(&self, name: &str) -> Result<(), Error> {
        let endpoint = self.find(name).filter(|it| it.project.is_some());
        endpoint
            .map(drop)
            .ok_or_else(|| Error::Unknown(name.to_owned()))
    }

    /// Why an endpoint makes no progress, according to this node's state. It does not check access.
    pub fn rejection(&self, name: &str) -> Result<Option<Rejection>, Error> {
        let cursor = cursor_name(name);
        Ok(self.metadata.read_local(|view| rejection(view, &cursor))?)
    }

    /// The backlog of every endpoint that any node has registered.
    #[boxed]
    pub async fn backlogs(&self) -> Result<Vec<Backlog>, Error> {
        let read = |view: &dyn View| backlog::read(view, &self.endpoints.get());
        Ok(self.metadata.read(read).await?)
    }

    /// The most recent deliveries to an endpoint, newest first. It does not check access.
    #[boxed]
    pub async fn deliveries(&self, name: &str) -> Result<Vec<Delivery>, Error> {
        let cursor = cursor_name(name);
        let read = |view: &dyn View| {
            let exists = events::cursor(view, &cursor)?.is_some();
            exists
                .then(|| deliveries::recent(view, &cursor))
                .transpose()
        };
        let found = self.metadata.read(read).await?;
        found.ok_or_else(|| Error::Unknown(name.to_owned()))
    }

    /// Sends a test event and returns the response status. It does not check access.
    #[boxed]
    pub async fn test(&self, name: &str) -> Result<u16, Error> {
        if self.find(name).is_none_or(|it| it.version.is_some()) {
            // The resource may have been changed through another node.
            self.metadata.read(|_| Ok(())).await?;
        }
        let endpoint = self.find(name);
        let endpoint = endpoint.ok_or_else(|| Error::Unknown(name.to_owned()))?;
        let allowed = ownership::check(&self.metadata).await;
        allowed.map_err(|refusal| Error::Delivery(refusal.to_string()))?;
        let event = envelope::test();
        let body = self.encoder.encode(&endpoint, &event);
        let sent = endpoint.send(&event, body.map_err(Error::Delivery)?).await;
        let recorded = delivery::record(&self.metadata, &endpoint, vec![sent.clone()], None);
        if let Err(error) = recorded.await {
            tracing::warn!(%error, "failed to record a test delivery");
        }
        match u16::try_from(sent.status) {
            Ok(status) if sent.error.is_empty() => Ok(status),
            _ => Err(Error::Delivery(sent.error)),
        }
    }

    /// Skips the oldest pending event or `all` of them. Returns how many were skipped, and the event
    /// if it was one.
    #[boxed]
    pub async fn skip(&self, name: &str, all: bool) -> Result<(u64, Option<Event>), Error> {
        let backlog = self
            .backlogs()
            .await?
            .into_iter()
            .find(|it| it.endpoint == name);
        let backlog = backlog.ok_or_else(|| Error::Unknown(name.to_owned()))?;
        let (mut position, mut skipped, mut oldest) = (backlog.last, backlog.length, None);
        if !all {
            let pending = self.oldest_pending(name, backlog.cursor.position, backlog.last);
            oldest = pending.await?;
            (position, skipped) = oldest.as_ref().map_or((position, 0), |it| (it.sequence, 1));
        }
        let resources = self.metadata.resources()?;
        let is_resource = resources.get(resources::Kind::Webhook, name).is_some();
        let action = if all && !is_resource && !self.is_configured(name) {
            Action::DeleteCursor(DeleteCursor {
                name: cursor_name(name),
            })
        } else {
            Action::AdvanceCursor(AdvanceCursor {
                name: cursor_name(name),
                position,
                error: String::new(),
                ..AdvanceCursor::default()
            })
        };
        self.metadata.propose(action).await?;
        Ok((skipped, oldest))
    }

    /// The first event after `position`, up to `last`, that would be sent to the endpoint.
    async fn oldest_pending(
        &self,
        name: &str,
        mut position: u64,
        last: u64,
    ) -> Result<Option<Event>, Error> {
        let endpoint = self.find(name);
        loop {
            let next = self
                .metadata
                .read_local(|view| events::after(view, position, 1))?
                .pop();
            let Some(event) = next.filter(|it| it.sequence <= last) else {
                return Ok(None);
            };
            if envelope::action(&event).is_some()
                && endpoint.as_ref().is_none_or(|it| it.wants(&event))
            {
                return Ok(Some(event));
            }
            position = event.sequence;
            tokio::task::yield_now().await;
        }
    }
}
