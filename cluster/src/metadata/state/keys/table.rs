//! The tables of the state machine: their names, feature levels and column families.

use std::borrow::Cow;

use super::{FilterPrefix, SEPARATOR};

/// A table of rows of one kind, stored in the column family of its [`home`](Self::home).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "each table is described where its key is made")]
pub enum Table {
    Repositories,
    Tags,
    TaggedBy,
    Manifests,
    ManifestIn,
    ManifestBodies,
    // The digests that each manifest references, as given in the command. `References` is ordered
    // by target, and parsing the body in `apply` would tie old log entries to the current parser.
    Contents,
    // Manifests whose deletion takes several steps, so that it resumes after a crash.
    Deletions,
    // A record counts its links, because a search of `LinkedIn` for each collected link would read
    // a filter block from disk.
    Blobs,
    Committed,
    Links,
    LinkedIn,
    References,
    Referrers,
    Objects,
    Uploads,
    Candidates,
    Reclaimable,
    Events,
    Cursors,
    Requests,
    Members,
    Settings,
    Clock,
    Unheld,
    Counters,
    Robots,
    SigningKeys,
    Accounts,
    TagHistory,
    Import,
    ImportMarks,
    Policy,
    Usage,
    Counted,
    Activity,
}

impl Table {
    /// Every table.
    pub const ALL: [Self; 36] = [
        Self::Repositories,
        Self::Tags,
        Self::TaggedBy,
        Self::Manifests,
        Self::ManifestIn,
        Self::ManifestBodies,
        Self::Contents,
        Self::Deletions,
        Self::Blobs,
        Self::Committed,
        Self::Links,
        Self::LinkedIn,
        Self::References,
        Self::Referrers,
        Self::Objects,
        Self::Uploads,
        Self::Candidates,
        Self::Reclaimable,
        Self::Events,
        Self::Cursors,
        Self::Requests,
        Self::Members,
        Self::Settings,
        Self::Clock,
        Self::Unheld,
        Self::Counters,
        Self::Robots,
        Self::SigningKeys,
        Self::Accounts,
        Self::TagHistory,
        Self::Import,
        Self::ImportMarks,
        Self::Policy,
        Self::Usage,
        Self::Counted,
        Self::Activity,
    ];

    /// The home of every table added since the first release. That release left this column family
    /// empty, and cannot open a database that has additional column families.
    const SHARED_HOME: Self = Self::Cursors;

    /// Returns the lowest feature level at which the table may be written.
    pub fn feature_level(self) -> u64 {
        match self {
            Self::Repositories
            | Self::Tags
            | Self::TaggedBy
            | Self::Manifests
            | Self::ManifestIn
            | Self::ManifestBodies
            | Self::Contents
            | Self::Deletions
            | Self::Blobs
            | Self::Committed
            | Self::Links
            | Self::LinkedIn
            | Self::References
            | Self::Referrers
            | Self::Objects
            | Self::Uploads
            | Self::Candidates
            | Self::Reclaimable
            | Self::Requests
            | Self::Members
            | Self::Settings
            | Self::Clock
            | Self::Unheld => 1,
            Self::Events
            | Self::Cursors
            | Self::Counters
            | Self::Robots
            | Self::SigningKeys
            | Self::Accounts
            | Self::Policy
            | Self::Usage
            | Self::Counted
            | Self::Activity
            | Self::Import
            | Self::ImportMarks
            | Self::TagHistory => 2,
        }
    }

    /// Returns the table whose column family stores this table's rows. Most tables have their own.
    ///
    /// A pull by tag reads a tag and then a manifest body. In a small repository both are in the
    /// same block, so a pull with a cold cache needs one disk read instead of two. In exchange, a
    /// body is stored once per repository. Memory-mapped files would also be faster, but would turn
    /// a disk error into a crash.
    pub fn home(self) -> Self {
        match self {
            Self::ManifestBodies => Self::Tags,
            Self::Events => Self::Events,
            table if table.feature_level() > 1 => Self::SHARED_HOME,
            table => table,
        }
    }

    /// Returns a key as stored on disk. In the shared column family, it is prefixed with the
    /// table's name.
    pub(crate) fn stored_key(self, key: &[u8]) -> Cow<'_, [u8]> {
        if self.home() == Self::SHARED_HOME {
            [self.name().as_bytes(), key].join(&SEPARATOR).into()
        } else {
            key.into()
        }
    }

    /// Returns the tables that column families are named after.
    pub(crate) fn homes() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|table| table.home() == *table)
    }

    /// Returns whether a key in the table's column family belongs to this table.
    pub fn owns(self, key: &[u8]) -> bool {
        match self {
            Self::Tags => key.contains(&SEPARATOR),
            Self::ManifestBodies => !key.contains(&SEPARATOR),
            _ => true,
        }
    }

    /// Returns the table's name, which is stored on disk and must never change.
    pub fn name(self) -> &'static str {
        match self {
            Self::Repositories => "repositories",
            Self::Tags => "tags",
            Self::TaggedBy => "tagged_by",
            Self::Manifests => "manifests",
            Self::ManifestIn => "manifest_in",
            Self::ManifestBodies => "manifest_bodies",
            Self::Contents => "contents",
            Self::Deletions => "deletions",
            Self::Blobs => "blobs",
            Self::Committed => "committed",
            Self::Links => "links",
            Self::LinkedIn => "linked_in",
            Self::References => "references",
            Self::Referrers => "referrers",
            Self::Objects => "objects",
            Self::Uploads => "uploads",
            Self::Candidates => "candidates",
            Self::Reclaimable => "reclaimable",
            Self::Events => "events",
            Self::Cursors => "cursors",
            Self::Requests => "requests",
            Self::Members => "members",
            Self::Settings => "settings",
            Self::Clock => "clock",
            Self::Unheld => "unheld",
            Self::Counters => "counters",
            Self::Robots => "robots",
            Self::SigningKeys => "signing_keys",
            Self::Accounts => "accounts",
            Self::TagHistory => "tag_history",
            Self::Import => "import",
            Self::ImportMarks => "import_marks",
            Self::Policy => "policy",
            Self::Usage => "usage",
            Self::Counted => "counted",
            Self::Activity => "activity",
        }
    }

    /// Returns the key prefix by which existence checks search the table, if any. The storage
    /// engine can build a prefix filter on it.
    pub(crate) fn filter_prefix(self) -> Option<FilterPrefix> {
        match self {
            Self::LinkedIn => Some(FilterPrefix::One),
            Self::References | Self::Referrers | Self::TaggedBy => Some(FilterPrefix::Two),
            _ => None,
        }
    }
}
