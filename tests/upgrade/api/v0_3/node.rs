//! The public items of `roadstead` in release 0.3.0 that the earlier list lacks.

use roadstead::*;

names! {
    roadstead::collection::{BacklogSnapshot, SweepReport, sync_settings};
    roadstead::config::{CheckSchedule, DataDirectory};
    roadstead::error::{FreeSpace};
    roadstead::founding::{BootstrapError, join_or_bootstrap};
    roadstead::gc::{BacklogSnapshot, SweepReport, sync_settings};
    roadstead::heartbeat::{heartbeats_of, write_heartbeat};
    roadstead::http::{StartupListener};
    roadstead::integrity::disk_space::{CopyReservation, FreeSpace};
    roadstead::integrity::divergence::{heartbeats_of, write_heartbeat};
    roadstead::limits::{ADMINISTRATION_IDLE_TIMEOUT, CAPACITY_TIMEOUT, CONNECT_TIMEOUT,
        DELETIONS_SCAN_INTERVAL, DRAIN_FAILED_POLLS, DRAIN_POLL_INTERVAL, DRAIN_TIMEOUT,
        EVENTS_BUFFERED, EXPLANATION_ITEMS_MAX, KEEPALIVE, LAST_RESPONSE_TIME, LOG_BATCH_BYTES,
        LOG_BATCH_DELAY, LOG_CHECK_INTERVAL, LOG_FLUSH_TIMEOUT, MANIFEST_BYTES_IN_FLIGHT,
        PROGRESS_INTERVAL, REASON_PHRASES_MAX, REASON_PHRASE_BYTES_MAX, REDIRECT_LIFETIME,
        REFERRERS_SCANNED_MAX, RELEASE_TIMEOUT, REPEAT_INTERVAL, RESPONSE_BYTES_IN_FLIGHT,
        RESPONSE_IDLE, RESPONSE_PIECE_BYTES, RESPONSE_TIMEOUT, RESTORE_CHECK_CONCURRENCY,
        SCAN_INTERVAL, SCAN_RETRY_AFTER_SECONDS, SPACE_CHECK_INTERVAL, STORED_CHECK_TIMEOUT,
        STORE_CHECK_INTERVAL, STREAMS_GUARANTEED, UNTAGGED_SCAN_INTERVAL, UPLOAD_CHECK_INTERVAL,
        VERIFY_CONCURRENCY};
    roadstead::node::bootstrap::{BootstrapError, join_or_bootstrap};
    roadstead::registry::upload::{UploadError};
    roadstead::server::bootstrap::{BootstrapError, join_or_bootstrap};
    roadstead::service::upload::{UploadError};
    roadstead::space::{CopyReservation, FreeSpace};
    roadstead::upload::{UploadError};
    roadstead::verify::{VerifyOptions};
}

variants! {
    config::Auth { None, Htpasswd { realm, path }, Token(_), Silly { realm, service } };
    config::ImportMode { Unset, Manual, InPlace, InPlaceIfEmpty };
    telemetry::logs::Error { Filter { text, source }, Gone(_), Thread(_), Installed(_) };
}

members! {
    actor::Uploads { commit_monolithic };
    collection::Pass { scan, sibling };
    registry::Registry { check_before_push, check_stored };
    store_guard::StoreGuard { recheck };
}
