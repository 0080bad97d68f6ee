//! The sections of background work on stored content.

pub(crate) mod archive;
pub(crate) mod collection;

use std::path::PathBuf;
use std::time::Duration;

use roadstead_proto::{RepositoryName, Tag};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::policy_document::account;
use crate::reading::{As, choice, form, text_form};
use crate::sign_in::Namespace;
use crate::values::{SizeText, size};

/// Limits of the event log. The leader's values apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Audit {
    /// How long the audit log and tag history are kept.
    #[schemars(extend("default" = "2160h", "shortest" = "1s"))]
    pub retention: Duration,
    /// Maximum entries in the event log. Also limits the webhook backlog.
    #[serde(rename = "maxentries")]
    #[schemars(range(min = 1), extend("default" = 1_000_000))]
    pub entries_max: u32,
}

/// Settings of the background scrub. The leader's values apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Scrub {
    /// Time in which every blob is read and checked against its digest; `0s` disables the scrub.
    #[schemars(extend("default" = "720h"))]
    pub period: Duration,
    /// Maximum bytes read per second.
    #[serde(rename = "bandwidth", with = "As::<Positive>")]
    #[schemars(extend("default" = "16MiB"))]
    pub bytes_per_second: u64,
}

form!(Positive: SizeText => u64, |text| {
    size::bytes(&text.0).filter(|bytes| *bytes > 0).ok_or("expected a size above 0".to_owned())
});

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Scanning {
    /// File with the secret of the [scanners](../guides/scanning.md), or several, one per line.
    /// Without it, no scanner is admitted.
    #[serde(rename = "secretfile")]
    pub secret_file: Option<PathBuf>,
    /// Vulnerability databases in this registry, as `REPOSITORY:TAG`, that the scanners install
    /// instead of downloading their own.
    #[serde(with = "As::<Vec<Database>>")]
    pub databases: Vec<(RepositoryName, Tag)>,
}

text_form!(Database => (RepositoryName, Tag), "a repository with a tag, such as mirror/trivy-db:2", |text| {
    let (repository, tag) = text.split_once(':')?;
    Some((repository.parse().ok()?, tag.parse().ok()?))
});

/// Settings for repository policies. The leader's values apply, except for `watchers`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct PolicyConfig {
    /// Policy document that the leader applies and watches. Disables `roadstead policy apply`.
    pub file: Option<PathBuf>,
    /// Time between retention runs, and from a policy change to the next run.
    #[serde(rename = "retentioninterval")]
    #[schemars(extend("default" = "1h", "shortest" = "1s"))]
    pub retention_interval: Duration,
    /// Accounts whose reads are not pulls, such as those of image updaters.
    #[serde(with = "As::<Vec<Watcher>>")]
    pub watchers: Vec<String>,
}

form!(Watcher: String => String, |name| account(&name).map(|()| Namespace::canonical(&name)));

#[derive(Deserialize, JsonSchema)]
pub(crate) struct PolicyKeys {
    #[serde(rename = "..policies")]
    pub(crate) policies: PolicyConfig,
    /// Accept only these kinds of manifest from clients: `image`, `plugin`. The cache and pull rules
    /// are not restricted.
    #[serde(rename = "repository.classes")]
    #[schemars(extend("otherwise" = "any artifact"))]
    pub(crate) classes: Vec<String>,
}

/// When the first import starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportMode {
    /// No mode is configured: only on request.
    Unset,
    /// Only on request.
    Manual,
    /// At startup.
    InPlace,
    /// At startup, unless the registry has content. Its operator may then have copied the images
    /// and intend to delete the tree.
    InPlaceIfEmpty,
}

choice!(Import => ImportMode { "in-place" => ImportMode::InPlace, "manual" => ImportMode::Manual });

impl ImportMode {
    /// Applies the container image's default, which unlike a `REGISTRY_` variable yields to the file.
    pub(crate) fn or_default(self, environment: &[(String, String)]) -> Self {
        let is_default = environment
            .iter()
            .any(|(name, value)| name == "ROADSTEAD_DEFAULT_IMPORT_MODE" && value == "in-place");
        match self {
            Self::Unset if is_default => Self::InPlaceIfEmpty,
            mode => mode,
        }
    }
}
