//! Defines `RegistryError`, the domain errors of the registry.
//!
//! `roadstead-http` maps each error to its HTTP status. Storage and cluster errors deliberately
//! have no blanket conversion: only the call site knows what it was looking for, so it chooses the
//! variant.

pub mod limits;
pub mod status;

mod collection;
mod denial;
mod free_space;
mod operation;
pub mod policy;

use std::error::Error;

use roadstead_cluster::{CommandError, Full};
use roadstead_proto::digest::DigestError;
use roadstead_proto::limits::DESCRIPTORS_MAX;
use roadstead_proto::manifest::ManifestError;
use roadstead_proto::name::NameError;
use roadstead_proto::reference::{ReferenceError, TagError};
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Refusal, Response};
use roadstead_proto::upload::ContentRangeError;
use roadstead_proto::{Digest, RepositoryName};

pub use self::collection::CollectionError;
pub use self::denial::{Denial, QUOTA_EXCEEDED};
pub(crate) use self::free_space::FreeSpace;
use self::limits::{MANIFEST_BYTES_MAX, TAGS_PER_PUT_MAX};
pub use self::operation::OperationError;

/// Advice for an operator who has no space for blobs.
const FREE_SPACE_HINT: &str = "enlarge it, or delete unused images and run `roadstead gc run \
    --older-than 0s`, which also destroys the trash and the blobs that older backups need";

/// The underlying cause of an error. It is logged but not shown to clients.
pub type Source = Box<dyn Error + Send + Sync>;

/// The reason a request failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant is the sentence that it prints")]
pub enum RegistryError {
    #[error("path not found: {0}")]
    PathUnknown(String),
    #[error("method {method} is not allowed; allowed methods: {allowed}")]
    MethodUnknown {
        method: String,
        allowed: &'static str,
    },

    #[error("{0}")]
    NameInvalid(#[from] NameError),
    #[error("{0}")]
    TagInvalid(#[from] TagError),
    #[error("{0}")]
    DigestInvalid(#[from] DigestError),
    #[error("the parameter `{0}` is missing")]
    ParameterMissing(&'static str),
    #[error("`n` must be a number from 0 to {max}, not `{found}`")]
    PageInvalid { found: String, max: usize },

    #[error("repository `{0}` not found")]
    NameUnknown(RepositoryName),
    #[error("blob {0} not found in this repository")]
    BlobUnknown(Digest),
    #[error("manifest `{0}` not found in this repository")]
    ManifestUnknown(String),
    #[error("tag `{0}` not found in this repository")]
    TagUnknown(String),
    #[error("upload `{0}` not found in this repository; start a new upload")]
    UploadUnknown(String),

    #[error("the range `{range}` cannot be satisfied: the blob has {size} bytes")]
    RangeUnsatisfiable { range: String, size: u64 },
    #[error("the chunk starts at offset {found}, but the upload is at {offset}; resume from there")]
    RangeOutOfOrder { found: u64, offset: u64 },
    #[error("Content-Range: {0}")]
    RangeInvalid(#[from] ContentRangeError),
    #[error("the request body has {actual} bytes, expected {expected}")]
    SizeMismatch { expected: u64, actual: u64 },
    #[error("digest mismatch: got {actual}, expected {expected}; push the content again")]
    DigestMismatch { expected: Digest, actual: Digest },
    #[error("request body interrupted; query the upload offset and resume")]
    BodyBroken,
    #[error("request body timed out; query the upload offset and resume")]
    BodySlow,

    #[error("{0}")]
    ManifestInvalid(#[from] ManifestError),
    #[error("{0}")]
    ManifestForbidden(String),
    #[error("{0}")]
    Denied(Denial),
    #[error("request body interrupted; push the manifest again")]
    ManifestBroken,
    #[error("request body timed out; push the manifest again")]
    ManifestSlow,
    #[error("the manifest exceeds the limit of {MANIFEST_BYTES_MAX} bytes")]
    ManifestTooLarge,
    #[error(
        "the manifest is too large to store; use fewer descriptors (at most {DESCRIPTORS_MAX})"
    )]
    ManifestTooComplex,
    #[error(
        "the manifest references content that is not in this repository; push that content first"
    )]
    ManifestBlobsUnknown(Vec<String>),
    #[error("too many tags in one request: {0} (at most {TAGS_PER_PUT_MAX})")]
    TooManyTags(usize),
    #[error("blob {digest} is referenced by manifests in this repository ({} listed in the \
             detail); delete them first", .manifests.len())]
    StillReferenced {
        digest: Digest,
        manifests: Vec<String>,
    },

    #[error("deletes are disabled; set `storage.delete.enabled` to allow them")]
    DeleteDisabled,
    #[error("the registry is read-only (`storage.maintenance.readonly`)")]
    ReadOnly,
    #[error("this repository is a pull-through cache, and accepts no pushes or deletes")]
    CacheReadOnly,
    #[error("the upstream registry is limiting requests; try again in {0} seconds")]
    UpstreamThrottled(u64),
    #[error("too many concurrent {}; try again later", limited_resource(.0))]
    TooMany(&'static str),
    #[error("a deletion is in progress; try again later")]
    Deleting,
    #[error("the upload is moving to another node; try again later")]
    UploadMoving,
    #[error("{0}")]
    CollectionStopped(String),
    #[error("a health check is failing; see the node's log or /debug/health on `http.debug.addr`")]
    Unhealthy,
    #[error("the node is stopping; send requests to another node")]
    Draining,
    #[error("the node is waiting for its cluster; see its log for details")]
    Waiting,
    #[error("the registry is importing Distribution's data; try again later")]
    Importing,
    #[error("{0}; pulls and deletes still work; {advice}", advice = .0.advice())]
    Short(FreeSpace),
    #[error("cannot confirm that the object store belongs to this registry; see the registry log")]
    StoreChanged,
    #[error(
        "the object store is out of space; {FREE_SPACE_HINT}. Use `--dry-run` first, \
         because that command frees nothing in a bucket that keeps versions"
    )]
    NoSpace(#[source] Source),
    #[error("the object store denied access; search the registry log for this request ID")]
    StoreRefuses(#[source] Source),
    #[error("upload buffer memory is exhausted; try again later")]
    Crowded(#[source] Source),
    #[error("{what} is unavailable; try again later")]
    Unavailable { what: &'static str, source: Source },
    #[error("blob {digest} is missing or damaged in the object store; push it again")]
    BlobDamaged { digest: Digest, source: Source },
    #[error("internal error; search the registry log for this request ID")]
    Internal(#[source] Source),
}

/// Message text for a [`RegistryError::TooMany`] value, which is also a stable metric label.
fn limited_resource(label: &str) -> &str {
    match label {
        "large answers" => "large responses",
        "blobs that are read" => "blob downloads",
        other => other,
    }
}

impl RegistryError {
    /// Converts the error from parsing a reference, which is either a tag or a digest.
    pub fn reference(error: ReferenceError) -> Self {
        match error {
            ReferenceError::Tag(error) => Self::TagInvalid(error),
            ReferenceError::Digest(error) => Self::DigestInvalid(error),
        }
    }

    /// Converts an error from a metadata read or proposal.
    pub fn metadata(error: roadstead_cluster::Error) -> Self {
        match error {
            roadstead_cluster::Error::TooLarge { .. } => Self::ManifestTooComplex,
            roadstead_cluster::Error::FeatureLevel { .. } => Self::denied(error.to_string()),
            roadstead_cluster::Error::Fault(_) => Self::Internal(error.into()),
            roadstead_cluster::Error::Unarchived {
                full: Some(Full::MetadataDisk),
                ..
            } => Self::Unavailable {
                what: "space on the metadata disk",
                source: error.into(),
            },
            roadstead_cluster::Error::Unarchived {
                full: Some(Full::Store),
                ..
            } => Self::NoSpace(error.into()),
            error => Self::Unavailable {
                what: "the metadata",
                source: error.into(),
            },
        }
    }

    /// Converts an object store error, for operations in which a missing object is not a valid
    /// result.
    pub fn store(error: roadstead_storage::Error) -> Self {
        use roadstead_storage::Error as E;
        match error {
            E::NoSpace { .. } => Self::NoSpace(error.into()),
            // Expired credentials, clock skew or a mount that became read-only. An operator can fix
            // these while clients retry.
            E::PermissionDenied { .. } => Self::StoreRefuses(error.into()),
            E::NoMemory { .. } => Self::Crowded(error.into()),
            error if error.is_transient() => Self::Unavailable {
                what: "the object store",
                source: error.into(),
            },
            error => Self::Internal(error.into()),
        }
    }

    /// Returns whether the client may still be sending a request body. A body that was interrupted
    /// or timed out has already ended.
    pub fn leaves_a_body(&self) -> bool {
        !matches!(
            self,
            Self::BodyBroken | Self::BodySlow | Self::ManifestBroken | Self::ManifestSlow
        )
    }

    /// Creates an error for a request that a policy refuses.
    pub fn denied(message: impl Into<String>) -> Self {
        Self::Denied(Denial::from(message.into()))
    }

    /// Creates an error for a violated internal invariant.
    pub fn internal(what: impl Into<String>) -> Self {
        Self::Internal(what.into().into())
    }
}

/// Formats an error with its chain of causes, omitting causes that the message already contains.
pub fn with_causes(error: &dyn Error) -> String {
    let mut message = error.to_string();
    let mut cause = error.source();
    while let Some(source) = cause {
        let text = source.to_string();
        if !message.contains(&text) {
            message.push_str(": ");
            message.push_str(&text);
        }
        cause = source.source();
    }
    message
}

/// Returns the outcome of a command, or a refusal for the caller to convert to an error.
pub fn outcome(response: Response) -> Result<Outcome, Refusal> {
    match response.outcome {
        Some(Outcome::Refusal(refusal)) => Err(refusal),
        Some(outcome) => Ok(outcome),
        None => Err(Refusal::default()),
    }
}

/// The caller must first handle the refusals that are specific to its command.
impl From<CommandError> for RegistryError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Failed(error) => Self::metadata(error),
            CommandError::Refused(refusal) => refusal.into(),
            error => Self::Internal(error.into()),
        }
    }
}

/// Converts the refusals that any command can receive.
impl From<Refusal> for RegistryError {
    fn from(refusal: Refusal) -> Self {
        let reason = refusal.reason();
        match reason {
            Reason::Deleting => Self::Deleting,
            Reason::Immutable => policy::immutable(&refusal.digests),
            Reason::ImmutableSignature => policy::immutable_signature(&refusal.digests),
            Reason::NotPrimary if refusal.digests.is_empty() => Self::denied(
                "no site of the pair is the primary; `roadstead site status` says what to do",
            ),
            Reason::NotPrimary => Self::denied(format!(
                "this site is not the primary of its pair, so make this change at {}; here you can \
                 only revoke credentials, disable accounts, delete robots and block images",
                refusal.digests.concat()
            )),
            Reason::Protected => Self::denied("the image is in use, or was restored recently"),
            Reason::QuotaExceeded => match refusal.quota {
                Some(excess) => policy::quota_exceeded(&excess),
                None => Self::internal("a quota refusal has no details"),
            },
            Reason::EpochStale | Reason::OffsetBehind => Self::UploadMoving,
            Reason::BootStale | Reason::SerialForgotten => Self::Unavailable {
                what: "the metadata",
                source: format!("refused: {reason:?}").into(),
            },
            Reason::Unspecified
            | Reason::RepositoryUnknown
            | Reason::BlobUnknown
            | Reason::ManifestUnknown
            | Reason::TagUnknown
            | Reason::UploadUnknown
            | Reason::StillReferenced
            | Reason::KeyUsed
            | Reason::IdentityMismatch
            | Reason::FeatureLevel
            | Reason::Outrun
            | Reason::RobotExists
            | Reason::RobotUnknown
            | Reason::CredentialUnknown
            | Reason::LimitExceeded
            | Reason::TagMoved
            | Reason::LeaseEnded
            | Reason::DescriptionChanged
            | Reason::SourceUnknown
            | Reason::MoveChanged
            | Reason::RevisionStale
            | Reason::ReportSuperseded
            | Reason::Invalid => Self::internal(format!("unexpected refusal: {reason:?}")),
        }
    }
}

/// The reason why a node failed to start or stopped with an error.
#[derive(Debug)]
pub enum Stopped {
    /// The configuration is invalid.
    Config(String),
    /// The node could not start.
    Start(String),
    /// The node failed while running.
    Failed(String),
}
