//! The `gc` section, which Distribution does not have: garbage collection.

use std::time::Duration;

use regex::RegexSet;

use super::duration;
use super::limits::REDIRECT_LIFETIME;
use super::reader::{Expected, Section, expected};
use super::schema::Key;
use super::storage::StorageConfig;
use super::tree::Value;

/// The keys of `gc`.
pub(super) const KEYS: &[Key] = &[
    Key::duration(
        "grace",
        "Minimum time unreferenced content stays usable after a client has seen it. Cluster-wide.",
    )
    .default("`24h` in a new cluster"),
    Key::duration(
        "readingdelay",
        "Time a collected object stays in storage so that downloads can finish. With redirects, \
         this or `backupretention` must be at least `20m`. Cluster-wide.",
    )
    .default("`1h` in a new cluster"),
    Key::duration(
        "backupretention",
        "Time a collected object stays in storage so that metadata backups remain restorable. \
         The longer of this and `readingdelay` applies. Cluster-wide.",
    )
    .default("`0s` in a new cluster"),
    Key::duration(
        "trash",
        "Time removed tags, images and repositories stay restorable; `0s` disables the trash. \
         Cluster-wide.",
    )
    .default("twice `gc.grace`"),
    Key::integer(
        "rate",
        "Maximum objects collected per second, up to 100000.",
    )
    .default("500"),
    Key::integer(
        "dutycycle",
        "Largest share of time, in percent, that each GC worker spends working.",
    )
    .default("50"),
    Key::duration("sweep", "Time between orphan sweeps.").default("24h"),
    Key::section(
        "untagged",
        &[
            Key::string(
                "policy",
                "`keep` or `expire` untagged manifests. Cluster-wide.",
            )
            .default("`keep` in a new cluster"),
            Key::duration(
                "age",
                "Age at which they expire; never less than twice `gc.grace`.",
            )
            .default("720h"),
            Key::strings(
                "repositories",
                "Regular expressions matching whole repository names.",
            )
            .default("all repositories"),
        ],
    ),
];

const RATE: Expected = expected("an integer from 1 to 100000", "500");
const PERCENT: Expected = expected("an integer from 1 to 100", "50");
const PATTERN: Expected = expected("a regular expression matching whole names", "ci/.*");

/// Garbage collection settings.
///
/// The ages are cluster-wide. A configured value becomes the cluster's setting when the node
/// starts, and an absent key leaves that setting unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CollectionConfig {
    /// `gc.grace`: the minimum time that content stays usable after a client has seen it. At least
    /// one second. A new cluster starts with one day.
    pub(crate) grace: Option<Duration>,
    /// `gc.readingdelay`: how long a collected object stays in the store so that downloads can
    /// finish. If clients are redirected to the store, this or `backup_retention` is at least the
    /// lifetime of a redirect URL. A new cluster starts with one hour.
    pub(crate) reading_delay: Option<Duration>,
    /// `gc.backupretention`: how long a collected object stays in the store so that metadata
    /// backups remain restorable. The longer of this and `reading_delay` applies. A new cluster
    /// starts with zero.
    pub(crate) backup_retention: Option<Duration>,
    /// `gc.untagged`: the policy for manifests that no tag, index or subject holds. A new cluster
    /// keeps them.
    pub(crate) untagged: Option<Untagged>,
    /// `gc.rate`: the maximum number of objects collected per second, from 1 to 100,000. Defaults
    /// to 500.
    pub(crate) rate: u32,
    /// `gc.dutycycle`: the largest share of time, in percent, that each worker spends working.
    pub(crate) duty_cycle: u32,
    /// `gc.sweep`: the interval between orphan sweeps. At least one second. Defaults to one day.
    pub(crate) sweep: Duration,
    /// `gc.trash`: how long removed images can be restored.
    pub(crate) trash: Option<Duration>,
}

/// The policy for manifests that no tag, index or subject holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Untagged {
    /// `untagged: keep` or `untagged.policy: keep`: untagged manifests are kept.
    Keep,
    /// `policy: expire`: untagged manifests are deleted.
    Expire {
        /// `age`: the time after which they expire, but never before twice the grace period. At
        /// least one second. Defaults to 30 days.
        age: Duration,
        /// `repositories`: regular expressions, one of which must match the whole repository name.
        /// An empty list selects all repositories.
        repositories: Vec<String>,
    },
}

#[derive(Clone, Copy)]
enum Policy {
    Keep,
    Expire,
}

impl CollectionConfig {
    /// Reads `gc` from the root section.
    pub(super) fn read(root: &mut Section<'_>, storage: &StorageConfig) -> Self {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        let mut section = root.section("gc");
        let reading_delay = optional_duration(&mut section, "readingdelay", Duration::ZERO);
        let backup_retention = optional_duration(&mut section, "backupretention", Duration::ZERO);
        let trash = optional_duration(&mut section, "trash", Duration::ZERO);
        if storage.may_redirect_to_either() {
            reject_short_reading_delay(&mut section, reading_delay.max(backup_retention));
        }
        Self {
            grace: optional_duration(&mut section, "grace", Duration::from_secs(1)),
            reading_delay,
            backup_retention,
            untagged: untagged(&mut section),
            rate: section.integer("rate", 1..=100_000, 500, RATE),
            duty_cycle: section.integer("dutycycle", 1..=100, 50, PERCENT),
            sweep: section.duration("sweep", Duration::from_secs(1), DAY),
            trash,
        }
    }
}

/// Rejects a reading delay shorter than the lifetime of a redirect URL, because a client may use
/// the URL until it expires.
fn reject_short_reading_delay(section: &mut Section<'_>, reading_delay: Option<Duration>) {
    let node = section.node("readingdelay");
    let (Some(node), Some(found)) = (node, reading_delay) else {
        return;
    };
    if found < REDIRECT_LIFETIME {
        let (path, found) = (section.name("readingdelay"), node.describe());
        let minimum = duration::show(REDIRECT_LIFETIME);
        let message = format!(
            "{path} is {found}; expected at least {minimum}, the lifetime of redirect URLs. \
             Increase it or set storage.redirect.disable: true"
        );
        section.report().error(&node.origin, message);
    }
}

/// Reads a duration, or returns `None` if the key is not set.
fn optional_duration(
    section: &mut Section<'_>,
    key: &'static str,
    minimum: Duration,
) -> Option<Duration> {
    section.node(key)?;
    Some(section.duration(key, minimum, minimum))
}

/// Compiles patterns that are anchored to match whole names. They select content for deletion, so a
/// pattern must not match more than it spells out.
pub(crate) fn anchored_patterns(patterns: &[String]) -> Result<RegexSet, regex::Error> {
    // Validate the patterns alone first, because an invalid one could become valid inside the
    // anchors.
    RegexSet::new(patterns)?;
    RegexSet::new(patterns.iter().map(|pattern| format!("^(?:{pattern})$")))
}

fn untagged(section: &mut Section<'_>) -> Option<Untagged> {
    const AGE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
    let node = section.node("untagged")?;
    if matches!(&node.value, Value::Scalar(scalar) if scalar.text == "keep") {
        return Some(Untagged::Keep);
    }
    let mut section = section.section("untagged");
    let wanted = expected("keep or expire", "keep");
    let policy = section.parsed("policy", wanted, |text| match text {
        "keep" => Some(Policy::Keep),
        "expire" => Some(Policy::Expire),
        _ => None,
    });
    let age = section.duration("age", Duration::from_secs(1), AGE);
    let repositories = section.strings("repositories", PATTERN);
    if let Err(error) = anchored_patterns(&repositories) {
        let (path, origin) = (section.name("repositories"), section.origin());
        section.report().error(origin, format!("{path}: {error}"));
    }
    // An age without a policy is more likely a mistake than an intent to keep everything.
    if section.node("policy").is_none() {
        section.missing("policy", wanted);
    }
    Some(match policy {
        Some(Policy::Expire) => Untagged::Expire { age, repositories },
        Some(Policy::Keep) | None => Untagged::Keep,
    })
}
