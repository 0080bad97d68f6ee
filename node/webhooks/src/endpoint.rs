//! One webhook endpoint: which events it receives, and how a request is sent.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aws_lc_rs::hmac;
use bytes::Bytes;
use chrono::Utc;
use data_encoding::HEXLOWER;
use futures::FutureExt;
use reqwest::Response;
use reqwest::header::{CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use roadstead_base::error::with_causes;
use roadstead_base::live_settings::{Opened, Version};
use roadstead_base::net::egress::Guard;
use roadstead_base::net::outbound;
use roadstead_base::net::outbound::Client;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::resources::{PROJECT_SEPARATOR, is_within, project_of};
use roadstead_cluster::unix_ms;
use roadstead_config::resources::settings;
use roadstead_config::{Destinations, Webhook, WebhookFormat};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Delivery, Event};
use roadstead_registry::audit::field;
use roadstead_remote::retry_after;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::backlog::Tally;
use crate::clients::Clients;
use crate::metrics::Counts;
use crate::pace::Pace;
use crate::{PULL_QUEUE, answer, envelope, formats};

const SIGNATURE: &str = "x-roadstead-signature-256";

/// The same signature under the name that Flux's `generic-hmac` receiver reads.
const FLUX_SIGNATURE: &str = "x-signature";

/// Delay between attempts until `threshold` is reached.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A response up to this size is read, so that its connection can be reused.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug)]
pub(crate) struct Endpoint {
    config: Webhook,
    /// `None` for an endpoint of the file.
    pub(crate) version: Option<Version>,
    /// The project whose events the endpoint is limited to.
    pub(crate) project: Option<String>,
    pub(crate) tally: Mutex<Tally>,
    /// The client, or why nothing may be sent.
    client: Result<Client, String>,
    headers: HeaderMap,
    counts: Mutex<Counts>,
    pace: Mutex<Pace>,
    pub(crate) pulls: mpsc::Sender<Arc<Event>>,
    /// The other end of `pulls`, until a worker takes it.
    pub(crate) queue: Mutex<Option<mpsc::Receiver<Arc<Event>>>>,
}

/// Builds the endpoints of resources.
pub(crate) struct Builder {
    guard: Guard,
    clients: Clients,
}

impl Builder {
    pub(crate) fn new(allowed: &Destinations) -> Self {
        Self {
            guard: Guard::new(allowed),
            clients: Clients::default(),
        }
    }

    pub(crate) fn build(&self, opened: Opened<'_>) -> Result<Option<Endpoint>, String> {
        let Some(config) = settings::webhook(opened.name, &opened.json)? else {
            return Ok(None);
        };
        let project = project_of(Kind::Webhook, opened.name);
        let client = match (opened.locked, project) {
            (Some(reason), _) => Err(reason),
            (None, project) => self.client(&config, project.and(Some(&self.guard))),
        };
        let endpoint = Endpoint::with_client(config, client).map_err(|it| with_causes(&it))?;
        Ok(Some(Endpoint {
            version: Some(opened.version),
            project: project.map(str::to_owned),
            ..endpoint
        }))
    }

    fn client(&self, config: &Webhook, guard: Option<&Guard>) -> Result<Client, String> {
        if let Some(guard) = guard {
            guard.check(&config.url)?;
        }
        let client = self.clients.get(config, guard);
        client.map_err(|error| with_causes(&error))
    }
}

impl Endpoint {
    /// Creates an endpoint of the file.
    pub(crate) fn new(config: &Webhook, clients: &Clients) -> Result<Self, outbound::Error> {
        Self::with_client(config.clone(), Ok(clients.get(config, None)?))
    }

    fn with_client(
        config: Webhook,
        client: Result<Client, String>,
    ) -> Result<Self, outbound::Error> {
        let (pulls, queue) = mpsc::channel(PULL_QUEUE);
        Ok(Self {
            headers: outbound::headers(&config.headers)?,
            pace: Mutex::new(Pace::of(config.format)),
            config,
            version: None,
            project: None,
            client,
            counts: Mutex::default(),
            tally: Mutex::default(),
            pulls,
            queue: Mutex::new(Some(queue)),
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    pub(crate) fn format(&self) -> WebhookFormat {
        self.config.format
    }

    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.counts)
    }

    pub(crate) fn ignores_action(&self, action: &str) -> bool {
        !self.config.actions.iter().any(|it| it == action)
    }

    /// Whether the deliveries may be recorded. An endpoint of the file receives the events of all
    /// projects, so no project's owner may read them under its name.
    pub(crate) fn records_deliveries(&self) -> bool {
        self.project.is_some() || !self.name().contains(PROJECT_SEPARATOR)
    }

    /// Whether an event is outside the endpoint's project.
    pub(crate) fn is_foreign(&self, event: &Event) -> bool {
        let project = self.project.as_ref();
        project.is_some_and(|it| !is_within(&event.repository, it))
    }

    /// Returns an event without what it reveals of other projects and of the cluster.
    pub(crate) fn view<'e>(&self, event: &'e Event) -> Cow<'e, Event> {
        let Some(project) = &self.project else {
            return Cow::Borrowed(event);
        };
        let mut event = event.clone();
        if !is_within(&event.from_repository, project) {
            event.from_repository.clear();
        }
        if let Some(caller) = &mut event.caller {
            caller.node_address.clear();
            caller.node_instance.clear();
        }
        if let Some(notice) = &mut event.notice
            && !is_within(&notice.scope, project)
        {
            notice.scope.clear();
            notice.texts.clear();
            notice.numbers.clear();
        }
        Cow::Owned(event)
    }

    /// Whether an event passes the filters.
    pub(crate) fn wants(&self, event: &Event) -> bool {
        let config = &self.config;
        let is_in = |globs: &[RepositoryGlob]| globs.iter().any(|it| it.matches(&event.repository));
        let media_type = envelope::media_type(event);
        !self.is_foreign(event)
            && (config.format == WebhookFormat::Distribution || formats::reports(event))
            && envelope::action(event).is_some_and(|action| !self.ignores_action(action))
            && !config.ignored_media_types.iter().any(|it| it == media_type)
            && (config.repositories.is_empty() || is_in(&config.repositories))
            && !is_in(&config.ignored_repositories)
    }

    /// Whether this many consecutive failures reach the threshold.
    pub(crate) fn is_down(&self, failures: u32) -> bool {
        failures >= self.config.threshold
    }

    pub(crate) fn retry_delay(&self, failures: u32) -> Duration {
        if self.is_down(failures) {
            self.config.backoff
        } else {
            self.config.backoff.min(RETRY_DELAY)
        }
    }

    /// Returns how long the receiver is not ready for another request.
    pub(crate) fn wait(&self) -> Option<Duration> {
        lock(&self.pace).wait(Instant::now())
    }

    /// Sends one request about `event`. An error in the result contains neither the URL nor a
    /// secret, so it is safe to replicate. It may end with the receiver's [`answer`].
    pub(crate) async fn send(&self, event: &Event, body: Bytes) -> Delivery {
        let (at_unix_ms, started) = (unix_ms(), Instant::now());
        let (status, error) = match self.post(body).await {
            Ok(response) => (response.status().as_u16(), self.judge(response).await),
            Err(error) => (0, field(error)),
        };
        Delivery {
            sequence: event.sequence,
            at_unix_ms,
            action: envelope::action(event).unwrap_or(envelope::TEST).to_owned(),
            repository: event.repository.clone(),
            tag: envelope::tag(event).to_owned(),
            digest: event.digest.clone(),
            status: status.into(),
            error,
            duration_ms: roadstead_cluster::milliseconds(started.elapsed()),
            attempts: 1,
        }
    }

    async fn post(&self, body: Bytes) -> Result<Response, String> {
        let client = self.client.as_ref().map_err(String::clone)?;
        let media_type = match self.config.format {
            WebhookFormat::Distribution => envelope::MEDIA_TYPE,
            WebhookFormat::CloudEvents => "application/cloudevents+json",
            _ => "application/json",
        };
        let request = client.post(self.config.url.clone());
        let mut request = request
            .timeout(self.config.timeout)
            .header(CONTENT_TYPE, media_type)
            .headers(self.headers.clone());
        if let Some(secret) = &self.config.secret {
            let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), &body);
            let signature = format!("sha256={}", HEXLOWER.encode(tag.as_ref()));
            if !self.headers.contains_key(FLUX_SIGNATURE) {
                request = request.header(FLUX_SIGNATURE, &signature);
            }
            request = request.header(SIGNATURE, signature);
        }
        let response = request.body(body).send().boxed().await.map_err(|error| {
            self.counts().errors += 1;
            with_causes(&error.without_url()) + &self.route()
        })?;
        *self.counts().statuses.entry(response.status()).or_default() += 1;
        let asked = response.headers().get(RETRY_AFTER);
        let asked = asked.and_then(|it| retry_after(it.to_str().ok()?, Utc::now()));
        lock(&self.pace).record(Instant::now(), response.status(), asked);
        Ok(response)
    }

    /// Names the proxy for an error. The webhooks of projects use none.
    fn route(&self) -> String {
        match self.project {
            Some(_) => String::new(),
            None => outbound::route(&self.config.url),
        }
    }

    /// Returns the error of a response, which is empty if it accepts the event.
    async fn judge(&self, response: Response) -> String {
        if !response.status().is_success() {
            return answer::describe(response, &self.config, &self.route()).await;
        }
        if response
            .content_length()
            .is_some_and(|it| it <= RESPONSE_BYTES_MAX)
        {
            // The status alone decides the result.
            let _ = response.bytes().await;
        }
        String::new()
    }
}
