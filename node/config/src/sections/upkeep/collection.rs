//! The `gc` section, which Distribution does not have: garbage collection.

use std::time::Duration;

use regex::RegexSet;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::StorageConfig;
use crate::limits::REDIRECT_LIFETIME;
use crate::reading::{As, Place, form};
use crate::values::duration;

/// A configured age becomes the cluster's setting when the node starts, and an absent key leaves
/// that setting unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct CollectionConfig {
    /// Minimum time unreferenced content stays usable after a client has seen it. Cluster-wide.
    #[schemars(extend("otherwise" = "`24h` in a new cluster", "shortest" = "1s"))]
    pub grace: Option<Duration>,
    /// Time a collected object stays in storage so that downloads can finish. With redirects, this
    /// or `backupretention` must be at least `20m`. Cluster-wide.
    #[serde(rename = "readingdelay")]
    #[schemars(extend("otherwise" = "`1h` in a new cluster"))]
    pub reading_delay: Option<Duration>,
    /// Time a collected object stays in storage so that metadata backups remain restorable. The
    /// longer of this and `readingdelay` applies. Cluster-wide.
    #[serde(rename = "backupretention")]
    #[schemars(extend("otherwise" = "`0s` in a new cluster"))]
    pub backup_retention: Option<Duration>,
    #[serde(with = "As::<Option<UntaggedPolicy>>")]
    pub untagged: Option<Untagged>,
    /// Maximum objects collected per second, up to 100000.
    #[schemars(range(min = 1, max = 100_000), extend("default" = 500))]
    pub rate: u32,
    /// Largest share of time, in percent, that each GC worker spends working.
    #[serde(rename = "dutycycle")]
    #[schemars(range(min = 1, max = 100), extend("default" = 50))]
    pub duty_cycle: u32,
    /// Time between orphan sweeps.
    #[schemars(extend("default" = "24h", "shortest" = "1s"))]
    pub sweep: Duration,
    /// Time removed tags, images and repositories stay restorable; `0s` disables the trash.
    /// Cluster-wide.
    #[schemars(extend("otherwise" = "twice `gc.grace`"))]
    pub trash: Option<Duration>,
}

/// The policy for manifests that no tag, index or subject holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Untagged {
    Keep,
    Expire {
        age: Duration,
        /// Regular expressions. An empty list selects all repositories.
        repositories: Vec<String>,
    },
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("has_short_form" = true))]
pub(crate) struct UntaggedKeys {
    /// `keep` or `expire` untagged manifests. Cluster-wide.
    #[schemars(extend("enum" = ["keep", "expire"], "otherwise" = "`keep` in a new cluster"))]
    policy: String,
    /// Age at which they expire; never less than twice `gc.grace`.
    #[schemars(extend("default" = "720h", "shortest" = "1s"))]
    age: Duration,
    /// Regular expressions matching whole repository names.
    #[serde(with = "As::<Expressions>")]
    #[schemars(extend("otherwise" = "all repositories"))]
    repositories: Vec<String>,
}

form!(UntaggedPolicy: UntaggedKeys => Untagged, |UntaggedKeys { policy, age, repositories }| {
    Ok(if policy == "expire" { Untagged::Expire { age, repositories } } else { Untagged::Keep })
});

form!(Expressions: Vec<String> => Vec<String>, |patterns| {
    anchored_patterns(&patterns).map_err(|error| format!("is invalid: {error}"))?;
    Ok(patterns)
});

impl CollectionConfig {
    /// Refuses a delay shorter than the lifetime of a redirect URL, which a client may use until it
    /// expires.
    pub(crate) fn check(&self, at: &Place<'_>, storage: &StorageConfig) {
        let is_short = self.reading_delay.max(self.backup_retention) < Some(REDIRECT_LIFETIME);
        if storage.may_redirect_to_either() && self.reading_delay.is_some() && is_short {
            let problem = format!(
                "expected at least {}, the lifetime of redirect URLs. Increase it or set \
                 storage.redirect.disable: true",
                duration::show(REDIRECT_LIFETIME)
            );
            at.refuse("readingdelay", problem);
        }
    }
}

/// Compiles patterns that are anchored to match whole names. They select content for deletion, so a
/// pattern must not match more than it spells out.
pub fn anchored_patterns(patterns: &[String]) -> Result<RegexSet, regex::Error> {
    // Validate the patterns alone first, because an invalid one could become valid inside the
    // anchors.
    RegexSet::new(patterns)?;
    RegexSet::new(patterns.iter().map(|pattern| format!("^(?:{pattern})$")))
}
