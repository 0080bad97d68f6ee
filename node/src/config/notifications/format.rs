//! The `format` of a webhook: what its requests contain.

use std::time::Duration;

use crate::config::reader::{Section, expected};

/// Hosted services often take more than Distribution's second, and a retry repeats the message.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WebhookFormat {
    Distribution,
    Harbor,
    Slack,
    Teams,
    CloudEvents,
}

impl WebhookFormat {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "distribution" => Self::Distribution,
            "harbor" => Self::Harbor,
            "slack" => Self::Slack,
            "teams" => Self::Teams,
            "cloudevents" => Self::CloudEvents,
            _ => return None,
        })
    }

    pub(super) fn read(section: &mut Section<'_>) -> Self {
        let wanted = expected(
            "distribution, harbor, slack, teams or cloudevents",
            "harbor",
        );
        let format = section.parsed("format", wanted, Self::named);
        format.unwrap_or(Self::Distribution)
    }

    /// Whether the path of the URL is a secret.
    pub(crate) fn is_chat(self) -> bool {
        matches!(self, Self::Slack | Self::Teams)
    }

    /// Whether the format can express an action.
    pub(super) fn has(self, action: &str) -> bool {
        match self {
            Self::Distribution => true,
            Self::Harbor => matches!(action, "push" | "pull" | "delete"),
            Self::Slack | Self::Teams | Self::CloudEvents => action != "mount",
        }
    }

    /// Returns the timeout of an endpoint that sets none, unless it is the key's default.
    pub(super) fn timeout(self) -> Option<Duration> {
        (self != Self::Distribution).then_some(TIMEOUT)
    }
}
