//! The headers with which Roadstead sites coordinate replication and caching. Other registries ignore them.

pub mod history;
pub mod listing;
mod pair;
pub mod retention;
pub mod sync;

use roadstead_proto::Descriptor;
use serde::{Deserialize, Serialize};

/// The time that resolves conflicts over a tag, in Unix milliseconds. Roadstead returns this header
/// from a `HEAD` that has it, and ignores a `PUT` whose value is older than that of the tag.
pub const TAG_TIME: &str = "roadstead-tag-time";

/// When a tag was pushed to its first registry, in Unix milliseconds, or 0 if that is unknown. In a
/// `GET` that checks the absence of a tag, it is the time of the copy that would be deleted.
pub const PUSH_TIME: &str = "roadstead-push-time";

/// A [`State`] as JSON, in the response to a `HEAD` from replication.
pub const STATE: &str = "roadstead-state";

/// Makes a `HEAD` from replication count as a pull, which a client made at the other site.
pub const PULLED: &str = "roadstead-pulled";

/// In a `HEAD`, asks whether retention removed the tag while it had this digest. The response has
/// the same header if it did.
pub const EXPIRED: &str = "roadstead-expired";

/// In a `GET` for an attachment, names its subject and asks for its [`self::history::History`]
/// instead.
pub const HISTORY: &str = "roadstead-signature-history";

/// In a rule's `DELETE`, the time of the original deletion and the registry at which it began, with a
/// space between them.
pub const DELETED: &str = "roadstead-deleted";

/// In a pusher's `HEAD`, asks whether the site itself has moved the tag away from this digest. The
/// response has the header [`GATE`] if it has.
pub const REPLACED: &str = "roadstead-replaced";

/// The platforms that the copy of an index lacks on purpose, separated by commas. A rule or a bundle
/// gets it in the response to a `GET`, and passes it on in its `PUT`.
pub const OMITTED: &str = "roadstead-omitted-platforms";

/// Makes a pull-through cache answer a read with what it has stored, without asking its upstream.
pub const STORED: &str = "roadstead-stored";

/// Why the pull gate refused a request. A response to `HEAD` has no body to say so.
pub const REFUSAL: &str = "roadstead-refusal";

/// In a pusher's `HEAD` for a digest, names a [`Question`]. The response has the same header if the
/// answer is yes.
pub const GATE: &str = "roadstead-gate";

/// Turns a pusher's `PUT` of a digest into the question [`Question::Stopped`] about an image that has
/// yet to be pushed. The body is an [`Offer`], which no release takes for a manifest.
pub const OFFER: &str = "roadstead-offer";

/// In a pusher's `GET` of the tag list, asks for the repository's [`crate::Retention`] instead.
pub const RETENTION: &str = "roadstead-retention";

/// What the pull gate needs to know of an image that it has not seen.
#[derive(Debug, Serialize, Deserialize)]
pub struct Offer {
    /// Whether it would be scanned, unlike a chart.
    pub is_runnable: bool,
    pub signatures: Vec<OfferedSignature>,
}

/// One layer of a signature manifest.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OfferedSignature {
    pub is_notation: bool,
    pub layer: Descriptor,
    /// In base64.
    pub content: String,
}

/// What a copy asks the pull gate about a repository and a digest, which need not be stored.
#[derive(Debug, Clone, Copy)]
pub enum Question {
    /// Does the repository have an enforced rule?
    Rules,
    /// Does a block list name this manifest or blob? The answer is the reason.
    Blocked,
    /// Would an ordinary pull fail? The answer is `refused` or `waiting`, and the reason.
    Stopped,
    /// Could a pending scan still make the gate refuse the image? The answer is `waiting`, and the reason.
    Unscanned,
    /// Like [`Self::Unscanned`], once a new database has arrived.
    UnscannedAfterUpdate,
    /// Which tags of the repository are in `scanning.databases`? Commas separate them in the answer.
    Databases,
    /// Which quotas would count this blob? The answer is a JSON object of their free bytes by prefix.
    Quotas,
    /// Does a source report that it runs this manifest?
    InUse,
    /// Does the gate refuse this image because it lacks a trusted signature?
    Unsigned,
}

impl Question {
    pub const ALL: [Self; 9] = [
        Self::Rules,
        Self::Blocked,
        Self::Stopped,
        Self::Unscanned,
        Self::UnscannedAfterUpdate,
        Self::Databases,
        Self::Quotas,
        Self::InUse,
        Self::Unsigned,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rules => "rules",
            Self::Blocked => "blocked",
            Self::Stopped => "stopped",
            Self::Unscanned => "unscanned",
            Self::UnscannedAfterUpdate => "unscanned-after-update",
            Self::Databases => "databases",
            Self::Quotas => "quotas",
            Self::InUse => "in-use",
            Self::Unsigned => "unsigned",
        }
    }
}

/// The times that travel with a copied tag.
#[derive(Debug, Clone, Copy)]
pub struct TagTimes {
    /// See [`TAG_TIME`].
    pub tag: u64,
    /// See [`PUSH_TIME`].
    pub push: Option<u64>,
}

impl TagTimes {
    /// For a write that replaces any other, and whose push time is unknown.
    pub const FORCED: Self = Self {
        tag: u64::MAX,
        push: None,
    };
}

/// What a Roadstead site knows of a tag or manifest. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub push_time: Option<u64>,
    /// Whether the site's feature level lets it store the push time of a copy.
    pub stores_push_time: bool,
    /// The last recorded pull of the image; 0 if there is none.
    pub pulled: u64,
    /// Pulls until this time may have gone unrecorded, because they followed `pulled` closely.
    pub pulled_until: u64,
    /// When the site stored the manifest; 0 for its first copy of a referrer, which can be of any age.
    /// Unknown below feature level 5, where the restore of a referrer from the trash does not count.
    pub stored: Option<u64>,
    /// Whether replication wrote it. Unknown for manifests below feature level 3.
    pub is_replica: Option<bool>,
    /// Whether a pull-through cache fetched the manifest, so that it may lack the blobs.
    pub is_cached: bool,
    /// Whether a tag or another image needs the manifest.
    pub is_needed: bool,
    /// Whether the image is in use or was restored recently, so that the site keeps it and its tags.
    pub is_protected: bool,
    /// Whether the tag cannot be moved.
    pub is_immutable: bool,
    /// A digest of the image's manifests and referrers. Sites agree on it if they have the same.
    pub members: String,
    /// The number of blobs of the image and its referrers that are marked damaged.
    pub damaged: usize,
}
