//! The `notifications` section: webhook endpoints.

use std::fmt;
use std::time::Duration;

use roadstead_cluster::metadata::events::notices;
use roadstead_proto::RepositoryGlob;
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::destinations::{Allowed, Destinations};
use super::finish_all;
use crate::reading::{As, Place, form, text_form};
use crate::values::ca::{Ca, PemOrFile};
use crate::values::{Glob, Header, Headers, http_url};

const ENDPOINTS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 128;
pub(crate) const THRESHOLD: u32 = 10;

/// Hosted services often take more than Distribution's second, and a retry repeats the message.
const HOSTED_TIMEOUT: Duration = Duration::from_secs(10);

/// Distribution's actions. An endpoint in the file receives no others unless it lists them, because
/// its receiver may not expect them.
const ACTIONS: [&str; 4] = ["push", "pull", "mount", "delete"];

/// Webhook settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notifications {
    pub includes_references: bool,
    /// The endpoints that are not disabled.
    pub endpoints: Vec<Webhook>,
    pub allowed: Destinations,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct NotificationKeys {
    #[schemars(extend("variable" = "eventconfig"))]
    events: Events,
    // A disabled entry is `None`.
    endpoints: Vec<Option<Endpoint>>,
    #[serde(with = "As::<Allowed>")]
    allow: Destinations,
}

#[derive(Deserialize, JsonSchema)]
struct Events {
    /// List what a manifest refers to in its events.
    includereferences: bool,
}

/// One endpoint. The URL, headers and secret are confidential.
#[derive(Clone, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Webhook {
    /// Unique name that identifies the endpoint's backlog.
    #[serde(with = "As::<Name>")]
    pub name: String,
    /// `http` or `https` URL that receives events.
    #[serde(with = "As::<Receiver>")]
    pub url: Url,
    /// Format of the requests: `distribution`, `harbor`, `slack`, `teams` or `cloudevents`.
    #[schemars(extend("default" = "distribution"))]
    pub format: WebhookFormat,
    /// Request headers.
    #[serde(with = "As::<Headers>")]
    pub headers: Vec<Header>,
    /// Key for the HMAC-SHA256 signature of each request.
    #[schemars(extend("need" = "nonnull"))]
    pub secret: Option<String>,
    /// Additional certificates to trust, as PEM text. The configuration file can also name a PEM
    /// file.
    #[serde(with = "As::<Option<PemOrFile>>")]
    #[schemars(extend("unset" = "false"))]
    pub ca: Option<Ca>,
    /// Timeout of one request. With a `format` other than `distribution`, the default is 10s.
    #[schemars(extend("default" = "1s", "unset" = "zero"))]
    pub timeout: Duration,
    /// Consecutive failures before `backoff` applies.
    #[schemars(extend("default" = THRESHOLD, "unset" = "zero"))]
    pub threshold: u32,
    /// Delay between attempts after `threshold` failures.
    #[schemars(extend("default" = "1s", "unset" = "zero"))]
    pub backoff: Duration,
    /// Send events only for repositories that match one of these globs.
    #[serde(with = "As::<Vec<Glob>>")]
    pub repositories: Vec<RepositoryGlob>,
    /// Repository globs to exclude.
    #[serde(rename = "ignore.repositories", with = "As::<Vec<Glob>>")]
    pub ignored_repositories: Vec<RepositoryGlob>,
    /// Same as `ignore.mediatypes`.
    #[serde(rename = "ignoredmediatypes")]
    pub ignored_media_types: Vec<String>,
    /// Actions to send: `push`, `pull`, `mount`, `delete`, `quota.exceeded`, `replication.failed`,
    /// `scan.finished`, `credential.expiring`, `exception.expiring` or `image.refused`. With a
    /// `format` other than `distribution`, the default is `push`.
    #[serde(with = "As::<Vec<Event>>")]
    #[schemars(extend("otherwise" = "the first four"))]
    pub actions: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Endpoint {
    #[serde(rename = "..webhook")]
    webhook: Webhook,
    /// Send nothing to this endpoint.
    pub(crate) disabled: bool,
    /// Target media types to exclude.
    #[serde(rename = "ignore.mediatypes")]
    ignored_media_types: Vec<String>,
    /// Actions to exclude.
    #[serde(rename = "ignore.actions", with = "As::<Vec<Event>>")]
    ignored_actions: Vec<String>,
}

text_form!(
    /// The name is the value of a metric's label.
    Name => String, "up to 128 bytes without quotes, backslashes or control characters", |name| {
        let is_unsafe = |it: char| it.is_control() || matches!(it, '"' | '\\');
        (name.len() <= NAME_BYTES_MAX && !name.contains(is_unsafe)).then(|| name.to_owned())
    }
);

form!(Receiver: String => Url, |text| http_url(&text).ok_or("is not an http or https URL".into()));

text_form!(Event => String, all_actions().join(", "), |text| {
    all_actions().contains(&text).then(|| text.to_owned())
});

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    Distribution,
    Harbor,
    Slack,
    Teams,
    CloudEvents,
}

impl WebhookFormat {
    pub fn named(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok()
    }

    /// Whether the path of the URL is a secret.
    pub fn is_chat(self) -> bool {
        matches!(self, Self::Slack | Self::Teams)
    }

    /// Whether the format can express an action.
    fn has(self, action: &str) -> bool {
        match self {
            Self::Distribution => true,
            Self::Harbor => matches!(action, "push" | "pull" | "delete"),
            Self::Slack | Self::Teams | Self::CloudEvents => action != "mount",
        }
    }
}

impl fmt::Debug for Webhook {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Webhook")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl NotificationKeys {
    pub(crate) fn finish(self, at: &Place<'_>) -> Notifications {
        let finish = |keys: Option<Endpoint>, at: &Place<'_>, others: &[Webhook]| {
            let webhook = keys?.finish(at, &ACTIONS);
            if others.iter().any(|other| other.name == webhook.name) {
                at.refuse("name", "is already used by another endpoint");
            }
            Some(webhook)
        };
        Notifications {
            includes_references: self.events.includereferences,
            endpoints: finish_all(&at.at("endpoints"), self.endpoints, ENDPOINTS_MAX, finish),
            allowed: self.allow,
        }
    }
}

/// Returns every action that an endpoint can receive.
pub(crate) fn all_actions() -> Vec<&'static str> {
    [&ACTIONS[..], notices::ACTIONS].concat()
}

impl Endpoint {
    /// In Distribution's format, the endpoint receives `default_actions` unless it lists its own.
    pub(crate) fn finish(self, at: &Place<'_>, default_actions: &[&str]) -> Webhook {
        let mut webhook = self.webhook;
        let is_hosted = webhook.format != WebhookFormat::Distribution;
        if !at.has("actions") {
            // Argo CD Image Updater and Kargo reject everything but a push.
            let actions = if is_hosted {
                &["push"]
            } else {
                default_actions
            };
            webhook.actions = actions.iter().map(|it| (*it).to_owned()).collect();
        } else if webhook.actions.is_empty() {
            at.refuse("actions", "lists no action; add one or remove the key");
        }
        webhook
            .actions
            .retain(|it| !self.ignored_actions.contains(it));
        if let Some(action) = webhook.actions.iter().find(|it| !webhook.format.has(it)) {
            at.refuse(
                "actions",
                format!("contains {action:?}, which this format cannot send"),
            );
        }
        if is_hosted && !at.has("timeout") {
            webhook.timeout = HOSTED_TIMEOUT;
        }
        webhook.ignored_media_types.extend(self.ignored_media_types);
        webhook
    }
}
