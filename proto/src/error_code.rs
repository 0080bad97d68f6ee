//! The error codes of the OCI distribution specification and of Distribution.
//!
//! `node/http/src/response/error.rs` maps errors to HTTP statuses.

use std::fmt;

/// A code in the `errors` array of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ErrorCode {
    /// The repository does not contain the blob.
    BlobUnknown,
    /// The upload cannot continue as requested.
    BlobUploadInvalid,
    /// The upload session does not exist.
    BlobUploadUnknown,
    /// The digest is malformed, uses an unsupported algorithm, or does not match the content.
    DigestInvalid,
    /// The manifest references content that the repository does not contain.
    ManifestBlobUnknown,
    /// The manifest is malformed or inconsistent.
    ManifestInvalid,
    /// The repository does not contain the manifest.
    ManifestUnknown,
    /// The repository name is malformed.
    NameInvalid,
    /// The repository does not exist.
    NameUnknown,
    /// The page size is not a number, or is too large.
    PaginationNumberInvalid,
    /// The chunk or byte range is invalid. This code is specific to Distribution.
    RangeInvalid,
    /// The length is invalid or does not match the content.
    SizeInvalid,
    /// The tag is malformed.
    TagInvalid,
    /// Credentials are missing or invalid.
    Unauthorized,
    /// The user lacks permission for the operation.
    Denied,
    /// The operation is not supported, or is disabled by the configuration.
    Unsupported,
    /// The client exceeded a limit and should slow down.
    TooManyRequests,
    /// The registry is temporarily unavailable, and the client should retry.
    Unavailable,
    /// An internal error occurred.
    Unknown,
}

impl ErrorCode {
    /// Returns the code as it appears in a response.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BlobUnknown => "BLOB_UNKNOWN",
            Self::BlobUploadInvalid => "BLOB_UPLOAD_INVALID",
            Self::BlobUploadUnknown => "BLOB_UPLOAD_UNKNOWN",
            Self::DigestInvalid => "DIGEST_INVALID",
            Self::ManifestBlobUnknown => "MANIFEST_BLOB_UNKNOWN",
            Self::ManifestInvalid => "MANIFEST_INVALID",
            Self::ManifestUnknown => "MANIFEST_UNKNOWN",
            Self::NameInvalid => "NAME_INVALID",
            Self::NameUnknown => "NAME_UNKNOWN",
            Self::PaginationNumberInvalid => "PAGINATION_NUMBER_INVALID",
            Self::RangeInvalid => "RANGE_INVALID",
            Self::SizeInvalid => "SIZE_INVALID",
            Self::TagInvalid => "TAG_INVALID",
            Self::Unauthorized => "UNAUTHORIZED",
            Self::Denied => "DENIED",
            Self::Unsupported => "UNSUPPORTED",
            Self::TooManyRequests => "TOOMANYREQUESTS",
            Self::Unavailable => "UNAVAILABLE",
            Self::Unknown => "UNKNOWN",
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
