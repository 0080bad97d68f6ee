//! Public names that have changed since a release. Each module is re-exported where its names were.

use std::time::Duration;

use roadstead_proto::rpc::state::Settings;
use roadstead_proto::{Digest, RepositoryName};

use crate::base::error::RegistryError;
use crate::base::integrity::marker::{GuardError, StoreGuard};
use crate::content::registry::Registry;
use crate::content::registry::upload::{Chunk, Uploads};

pub(super) mod limits {
    pub use crate::admin::limits::{
        ADMINISTRATION_IDLE_TIMEOUT as ADMINISTRATION_SILENCE, EVENTS_BUFFERED as EVENTS_WAITING,
        EXPLANATION_ITEMS_MAX as EXPLAINED, PROGRESS_INTERVAL as PROGRESS_TOLD,
    };
    pub use crate::base::integrity::limits::{
        SPACE_CHECK_INTERVAL as SPACE_LOOK, STORE_CHECK_INTERVAL as STORE_LOOK,
    };
    pub use crate::base::telemetry::limits::{
        LOG_BATCH_BYTES as LOG_GATHERED_BYTES, LOG_BATCH_DELAY as LOG_GATHER_TIME,
        LOG_FLUSH_TIMEOUT as LOG_LAST_LINES_TIME,
    };
    pub use crate::cli::limits::{
        CONNECT_TIMEOUT as CONNECT_TIME, DRAIN_FAILED_POLLS as SILENT_LOOKS,
        DRAIN_POLL_INTERVAL as STATUS_LOOK, DRAIN_TIMEOUT as DRAIN_WAITED,
        KEEPALIVE as SIGN_OF_LIFE, RESPONSE_TIMEOUT as ANSWER_TIME,
    };
    pub use crate::config::limits::REDIRECT_LIFETIME as REDIRECT_VALID;
    pub use crate::content::registry::limits::{
        CAPACITY_TIMEOUT as ROOM_TIME, DELETIONS_SCAN_INTERVAL as DELETIONS_LOOK,
        STORED_CHECK_TIMEOUT as STORED_LOOK_TIME, UPLOAD_CHECK_INTERVAL as UPLOAD_KNOWN_LOOK,
    };
    pub use crate::http::limits::{
        LAST_RESPONSE_TIME as LAST_ANSWER_TIME, MANIFEST_BYTES_IN_FLIGHT as MANIFEST_BYTES_AT_WORK,
        REFERRERS_SCANNED_MAX as REFERRERS_LOOKED_AT_MAX,
        RESPONSE_BYTES_IN_FLIGHT as ANSWER_BYTES_AT_WORK, RESPONSE_IDLE as ANSWER_IDLE,
        RESPONSE_PIECE_BYTES as ANSWER_PIECE_BYTES, STREAMS_GUARANTEED as STREAMS_MODEST,
    };
    pub use crate::maintenance::verify::limits::RESTORE_CHECK_CONCURRENCY as RESTORED_AT_ONCE;
    pub use crate::server::limits::{
        LOG_CHECK_INTERVAL as LOG_LOOK, RELEASE_TIMEOUT as RELEASE_TIME,
    };
}

pub(crate) mod bootstrap {
    pub use crate::server::bootstrap::{
        BootstrapError as FoundingError, join_or_bootstrap as take_part,
    };
}

pub(crate) mod config {
    pub use crate::config::{CheckSchedule as Pace, DataDirectory as DataFolder};
}

pub(crate) mod disk_space {
    pub use crate::base::integrity::disk_space::{CopyReservation as CopyRoom, FreeSpace as Room};
}

pub(crate) mod divergence {
    pub use crate::base::integrity::divergence::{
        heartbeats_of as of_life, write_heartbeat as leave,
    };
}

pub(crate) mod error {
    pub use crate::base::error::FreeSpace as Room;
}

pub(crate) mod http {
    pub use crate::http::StartupListener as Anteroom;
}

pub(crate) mod upload {
    pub use crate::content::registry::upload::UploadError as Failure;
}

pub(crate) mod verify {
    pub use crate::maintenance::verify::VerifyOptions as Wanted;
}

impl Registry {
    /// The former name of [`Registry::check_before_push`].
    pub async fn look_before_push(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.check_before_push(digest).await
    }

    /// The former name of [`Registry::check_stored`].
    pub async fn look_at_stored(
        &self,
        digest: &Digest,
        limit: Duration,
    ) -> Result<(), RegistryError> {
        self.check_stored(digest, limit).await
    }
}

impl Uploads {
    /// The former name of [`Uploads::commit_monolithic`].
    pub async fn commit_at_once(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        chunk: Chunk,
    ) -> Result<(), RegistryError> {
        self.commit_monolithic(repository, digest, chunk).await
    }
}

impl StoreGuard {
    /// The former name of [`StoreGuard::recheck`].
    pub async fn look(&self) -> Result<Settings, GuardError> {
        self.recheck().await
    }
}
