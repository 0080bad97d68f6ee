//! Settings that were added after the fields of [`Config`] and its sections were released.
//!
//! Those structs have only public fields, so another field would break programs that build or
//! destructure them. The opaque `policies` field carries these settings instead.

use std::time::Duration;

use super::Config;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Additions {
    /// `storage.blobcache`
    pub(super) blob_cache: super::blob_cache::BlobCache,
    /// `gc.trash`
    pub(crate) trash: Option<Duration>,
    /// `cluster.autoreplace`; `None` if it is off.
    pub(crate) autoreplace: Option<Duration>,
    /// Every key that is set.
    pub(crate) settings: super::Settings,
}

impl Config {
    pub(crate) fn additions(&self) -> &Additions {
        &self.policies.additions
    }
}
