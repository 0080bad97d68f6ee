//! Settings of the S3 driver: location, credentials and the memory budget for uploads.
//!
//! Names and defaults match Distribution's `storage.s3`, and the node reads them from the
//! configuration. Settings that only the store can verify are not checked here.

use std::fmt;

use url::Url;

/// The settings of an S3 store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// `bucket`. It must exist.
    pub bucket: String,
    /// `region`, such as `eu-central-1`. If unset, it comes from the default AWS provider chain, or
    /// is `us-east-1` with a custom endpoint.
    pub region: Option<String>,
    /// `regionendpoint`: the URL of the store, including the scheme. Defaults to AWS.
    pub endpoint: Option<Url>,
    /// The URL at which redirected clients reach the same store. Defaults to the URL that the node
    /// uses.
    pub public_endpoint: Option<Url>,
    /// `forcepathstyle`: `endpoint/bucket/key` rather than `bucket.endpoint/key`.
    pub force_path_style: bool,
    /// `accesskey` and `secretkey`. If unset, the default AWS credential chain is used.
    pub credentials: Option<Credentials>,
    /// `rootdirectory`: the prefix of every key, without leading or trailing slashes. May be empty.
    pub root: String,
    /// `secure`: whether to connect to AWS over TLS. For a custom endpoint, its scheme decides.
    pub is_secure: bool,
    /// `skipverify`: whether to accept any server certificate.
    pub skip_verify: bool,
    /// `encrypt`: whether to request server-side encryption.
    pub encrypt: bool,
    /// `keyid`: the KMS key for server-side encryption. If unset, the store uses its own key.
    pub key_id: Option<String>,
    /// `storageclass`. If unset, the bucket's default applies.
    pub storage_class: Option<String>,
    /// `objectacl`. If unset, no ACL is sent.
    pub object_acl: Option<String>,
    /// `usedualstack`: whether to use AWS's dual-stack (IPv4 and IPv6) endpoints.
    pub use_dual_stack: bool,
    /// `accelerate`: whether to use S3 Transfer Acceleration.
    pub accelerate: bool,
    /// `useragent`: appended to the SDK's own user agent.
    pub user_agent: Option<String>,
    /// Whether every request is logged. Set if `loglevel` is not `off`.
    pub log_requests: bool,
    /// `chunksize`: the size of the first parts, in bytes. At least [`PART_BYTES_MIN`].
    ///
    /// [`PART_BYTES_MIN`]: crate::limits::PART_BYTES_MIN
    pub chunk_bytes: u64,
    /// `buffermemory`: the memory budget of all uploads together, in bytes.
    pub buffer_bytes: u64,
}

/// An access key and its secret. `Debug` shows only the access key.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// `accesskey`.
    pub access_key: String,
    /// `secretkey`.
    pub secret_key: String,
    /// `sessiontoken`, for temporary credentials.
    pub session_token: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Credentials")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}
