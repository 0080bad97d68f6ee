//! The public items of `roadstead` in release 0.2.0.

use roadstead::*;

names! {
    roadstead::actor::{Arbiters, Collector, CollectorOptions, Repositories, Running, Status,
        Uploads, finish_deletion};
    roadstead::admin::{Administration, Tools};
    roadstead::cli::{run};
    roadstead::collection::{CollectionError, CollectionState, Collector, CollectorOptions, Counts,
        Factor, Pace, Pass, Phase, Progress, Run, Running, Status, Swept, Throttle, Tools, Waits,
        change_settings, settle_ages};
    roadstead::config::{ADMINISTRATION_PORT, Access, Address, Administration, Archive, Audit, Auth,
        Catalog, Clients, Cluster, Collection, Config, ConfigError, DataFolder, Debug, Drain,
        Driver, FileCheck, Formatter, Group, Header, Health, Http, HttpCheck, HttpTls, ImportMode,
        Level, Loaded, Log, Notifications, Pace, Platform, Platforms, Policies, Prometheus, Proxy,
        Reads, Replication, Reserve, SignIn, Source, Storage, StorageDriver, Tags, TcpCheck, Tls,
        TokenServer, Ui, Untagged, UploadPurging, Urls, Validation, reference};
    roadstead::error::{CollectionError, Refused, RegistryError, Room, Source, outcome, with_causes};
    roadstead::founding::{FoundingError, check_fresh, feature_level, take_part};
    roadstead::gc::{CollectionError, CollectionState, Collector, CollectorOptions, Counts, Factor,
        Pace, Pass, Phase, Progress, Run, Running, Status, Swept, Throttle, Tools, Waits,
        change_settings, settle_ages};
    roadstead::health::{Health};
    roadstead::heartbeat::{allow_delete, change_settings, compare, interval, leave, of_life};
    roadstead::http::{Anteroom, Bound, Server, Shared};
    roadstead::integrity::disk_space::{CopyRoom, Room, Space};
    roadstead::integrity::divergence::{allow_delete, change_settings, compare, interval, leave,
        of_life};
    roadstead::integrity::marker::{GuardError, StoreGuard};
    roadstead::limits::{ACCEPT_PAUSE, ACCESS_LOG_FIELD_BYTES_MAX, ADMINISTRATION_CALLS,
        ADMINISTRATION_CONNECTIONS, ADMINISTRATION_PAGE, ADMINISTRATION_SILENCE,
        ADMINISTRATION_STOP, ANSWER_BYTES_AT_WORK, ANSWER_IDLE, ANSWER_PIECE_BYTES, ANSWER_TIME,
        AWAITED_AS_LATE_AS, BACKLOG_COUNTED, BACKUP_PIECE_BYTES_MAX, BLOBS_IN_CHUNKS_MAX, BLOB_IDLE,
        BODIES_AHEAD_MAX, BODY_IDLE, BODY_PIECES_WAITING, CANCEL_WAIT, CATALOG_PAGE, CA_DAYS,
        CERTIFICATE_DAYS, CLAIMS_MAX, CLAIM_TRIES, COLLECTED_BESIDE_REQUESTS, COLLECTED_PER_STEP,
        COLLECTION_LOOK, COLLECTION_REPEAT, COLLECTION_TURN, COLLECTOR_MAILBOX,
        COMPARED_CHARACTERS_MAX, CONDEMNED_PER_STEP, CONFIG_BYTES_MAX, CONFIG_DEPTH_MAX,
        CONFIG_PROBLEMS_SHOWN_MAX, CONFIG_VALUES_MAX, CONFIG_VALUE_SHOWN_MAX, CONNECTIONS_MAX,
        CONNECTION_IDLE_MS, CONNECTION_WINDOW_BYTES, CONNECT_TIME, Capacity, DEBUG_DRAIN_SECONDS,
        DELETED_PER_STEP, DELETE_BACKOFF_MAX, DELETE_BACKOFF_MIN, DELETE_PATIENCE, DELETIONS_LOOK,
        DELETIONS_RESUMED, DISCONNECT_TIME, DRAINED_BYTES_MAX, DRAINED_TIME, DRAIN_NOTICE,
        DRAIN_WAITED, DURATION_DIGITS_MAX, DURATION_NANOSECONDS_MAX, EVENTS_WAITING,
        EXPIRED_PER_STEP, EXPLAINED, FILES_RESERVED, FILE_CORKED_BYTES_MIN, FILE_DESCRIPTORS_MIN,
        FILE_READ_BYTES, FILE_TURN_BYTES, FILE_WINDOW_BYTES, FIRST_SWEEP, FREED_BYTES_KEPT, GRACE,
        HEALTH_CHECK_TIME, HEALTH_THRESHOLD_MAX, HEARTBEAT, HOST_NAME_BYTES_MAX, KEEP_ALIVE_MS,
        LARGE_BUFFER_BYTES, LAST_ANSWER_TIME, LATE_FOR_HALF_RESTS, LOCAL_AFTER, LOG_ENTRIES_KEPT,
        LOG_GATHERED_BYTES, LOG_GATHER_TIME, LOG_LAST_LINES_TIME, LOG_LOOK, LOG_PENDING_BYTES_MAX,
        LOG_STREAM_PAUSE, LOG_TEXT_BYTES_MAX, MANIFEST_BODY_TIME, MANIFEST_BYTES_AT_WORK,
        MANIFEST_BYTES_FREE, MANIFEST_BYTES_MAX, MISSING_SHOWN, MOUNT_SOURCES_MAX, PACE_FACTOR_MIN,
        PACE_LOOK, PAGE_SETTING_MAX, PROGRESS_TOLD, PROPOSAL_TIMEOUT, QUOTED_MAX, QUOTED_METHOD_MAX,
        QUOTED_PATH_MAX, READING_DELAY, READY_TIME, REDIRECT_VALID, REDIRECT_VALID_MIN,
        REFERRERS_BYTES_MAX, REFERRERS_LOOKED_AT_MAX, REFERRERS_PER_PAGE, REFERRERS_PER_READ,
        REGISTRY_MAILBOX, RELEASE_TIME, REPOSITORIES_ACTIVE_MAX, REPOSITORY_IDLE,
        REPOSITORY_MAILBOX, REPOSITORY_TRIES, REQUEST_HEAD_TIME, REQUEST_ID_BYTES_MAX,
        RESTORED_AT_ONCE, REST_MAX_MS, REST_PER_WORK, RETRY_AFTER_SECONDS, ROOM_TIME,
        S3_CHUNK_BYTES_MAX, S3_ROOT_BYTES_MAX, SIGN_OF_LIFE, SILENT_LOOKS, SLOW_REQUEST,
        SNAPSHOT_AFTER_ENTRIES, SNAPSHOT_BYTES, SNAPSHOT_TIME, SPACE_LOOK, STATUS_LOOK, STEP_ALONE,
        STORED_LOOK_TIME, STORE_LOOK, STREAMS_MAX, STREAMS_MODEST, STREAMS_PER_CONNECTION_MAX,
        STREAM_WINDOW_BYTES, TAGS_PER_PUT_MAX, TAGS_PER_READ, TINY_FRAMES_MAX, TINY_FRAME_BYTES,
        UNTAGGED_LOOK, UPLOADS_OPEN_MAX, UPLOAD_IDLE, UPLOAD_KNOWN_LOOK, UPLOAD_MAILBOX,
        UPLOAD_PURGING_TIME_MIN, UPLOAD_YIELDS, VERIFIED_AT_ONCE, VERIFIED_PER_STEP,
        VERIFY_BYTES_PER_SECOND, VERIFY_REPOSITORIES_NAMED, WINDOWS_OPEN_MAX};
    roadstead::net::{Bound};
    roadstead::node::{Stopped, open_store, run};
    roadstead::node::bootstrap::{FoundingError, check_fresh, feature_level, take_part};
    roadstead::node::restore::{RestoreError, is_too_old, restore, sentence};
    roadstead::registry::{OpenBlob, Policy, Pushed, Registry, Repositories, StoredManifest,
        finish_deletion};
    roadstead::registry::upload::{Chunk, Failure, Piece, Tools, Upload, Uploads};
    roadstead::restoring::{RestoreError, is_too_old, restore, sentence};
    roadstead::runtime::{Arbiters};
    roadstead::server::{Stopped, open_store, run};
    roadstead::server::bootstrap::{FoundingError, check_fresh, feature_level, take_part};
    roadstead::server::restore::{RestoreError, is_too_old, restore, sentence};
    roadstead::service::{OpenBlob, Policy, Pushed, Registry, Repositories, StoredManifest,
        finish_deletion};
    roadstead::service::upload::{Chunk, Failure, Piece, Tools, Upload, Uploads};
    roadstead::space::{CopyRoom, Room, Space};
    roadstead::store_guard::{GuardError, StoreGuard};
    roadstead::telemetry::{AccessLog, Dropped, Logs, Metrics};
    roadstead::telemetry::access_log::{AccessLog, Entry};
    roadstead::telemetry::logs::{Error, Filter, Logs, install};
    roadstead::telemetry::metrics::{CONTENT_TYPE, CollectionState, Completed, Handler, Method,
        Metrics, RaftState, RequestInFlight, UploadOpen};
    roadstead::upload::{Chunk, Failure, Piece, Tools, Upload, Uploads};
    roadstead::verify::{Event, Finding, Kind, Report, Verifier, VerifyError, Wanted};
}

structs! {
    actor::CollectorOptions { rate, sweep, untagged_look, purging, is_read_only };
    actor::Running { progress, ended };
    actor::Status { is_leader, is_read_only, alarm, phase, rate, factor, waits, counts, swept,
        settings };
    admin::Tools { metadata, collector, uploads, verifier, is_read_only, metrics, log_filter };
    collection::CollectionState { counts, waits, swept, factor, is_alarmed };
    collection::Counts { uploads, manifests, links, objects, bytes, orphans, leftovers, failures };
    collection::Run { is_dry, uploads, manifests, sweep, is_awaited };
    collection::Swept { started_at_unix_ms, duration, objects, orphans, leftovers, refused, foreign,
        error };
    collection::Tools { metadata, store, guard };
    collection::Waits { backlog, deletions, now_ms, is_paused, is_verify_due };
    config::Administration { addr, is_given };
    config::Catalog { entries_per_page_max };
    config::Cluster { data, group, administration };
    config::Collection { grace, reading_delay, backup_retention, untagged, rate, duty_cycle, sweep
        };
    config::Config { log, storage, http, auth, sign_in, access, health, validation, catalog, tags,
        cluster, archive, collection, notifications, audit, proxy, replication, ui, import, classes,
        policies };
    config::Debug { addr, prometheus };
    config::Drain { notice, timeout };
    config::FileCheck { file, pace };
    config::Group { name, listen, advertise, members, join, timing, proposal_timeout, tls, reads,
        feature_level, drain };
    config::Header { name, values };
    config::Health { storage_driver, files, http, tcp };
    config::Http { addr, prefix, host, uses_relative_urls, drain_timeout, headers,
        is_http2_disabled, is_h2c_enabled, debug, clients, tls, unix_socket };
    config::HttpCheck { uri, headers, status_code, timeout, pace };
    config::Loaded { config, warnings, source };
    config::Log { level, formatter, fields, is_access_log_disabled, reports_caller };
    config::Pace { interval, threshold };
    config::Platform { architecture, os };
    config::Prometheus { is_enabled, path };
    config::Reads { local_after, are_stale_tags_served };
    config::Source { file, variables };
    config::Storage { driver, is_delete_enabled, is_redirect_disabled, reserve, upload_purging,
        is_read_only, middleware };
    config::StorageDriver { is_enabled, is_advisory, pace };
    config::Tags { tags_per_page_max };
    config::TcpCheck { addr, timeout, pace };
    config::Tls { ca, certificate, key };
    config::UploadPurging { is_enabled, age, interval, is_dry_run, is_given };
    config::Urls { allow, deny };
    config::Validation { is_disabled, urls, platforms };
    error::Refused { reason, digests };
    http::Bound { address, .. };
    limits::Capacity { connections, uploads, in_chunks };
    registry::Policy { catalog_entries_max, tags_max, .. };
    registry::Pushed { digest, subject };
    registry::StoredManifest { digest, media_type, size, body, is_local, .. };
    telemetry::access_log::Entry { remote, user, received_at, method, target, protocol, status,
        bytes, referer, user_agent };
    telemetry::metrics::Completed { method, status, request_bytes, response_bytes };
    telemetry::metrics::RaftState { is_leader, term, last_log_index, last_applied_index,
        snapshot_index, certificate_expires };
    upload::Chunk { start, length, body };
    upload::Failure { error, is_usable };
    upload::Tools { metadata, store, guard, space, metrics };
    verify::Finding { kind, digest, object_key, detail, repositories };
    verify::Report { blobs, bytes, objects, missing, wrong_size, wrong_hash, unreadable,
        marked_before, orphans, marked_now };
    verify::Wanted { hash, bytes_per_second };
}

enums! {
    collection::CollectionError { NotLeader, Paused, ReadOnly, Stopping, Unverified, Alarm(_),
        Metadata(_), Undeleted(_), Store(_), Pattern(_), Refused(_) };
    collection::Phase { Idle, AwaitLook, AwaitDeletes, AwaitSweep, ExpireUploads, ExpireManifests,
        Condemn, Delete, Sweep };
    config::DataFolder { At(_), Temporary };
    config::Driver { Filesystem { root }, InMemory, S3(_), Gcs(_), Azure(_), Swift(_) };
    config::Formatter { Text, Json, Logstash };
    config::Level { Error, Warn, Info, Debug };
    config::Platforms { All, None, List(_) };
    config::Reserve { Bytes(_), Percent(_), Usual };
    config::Untagged { Keep, Expire { age, repositories } };
    error::RegistryError { PathUnknown(_), MethodUnknown { method, allowed }, NameInvalid(_),
        TagInvalid(_), DigestInvalid(_), ParameterMissing(_), PageInvalid { found, max },
        NameUnknown(_), BlobUnknown(_), ManifestUnknown(_), TagUnknown(_), UploadUnknown(_),
        RangeUnsatisfiable { range, size }, RangeOutOfOrder { found, offset }, RangeInvalid(_),
        SizeMismatch { expected, actual }, DigestMismatch { expected, actual }, BodyBroken,
        BodySlow, ManifestInvalid(_), ManifestForbidden(_), Denied(_), ManifestBroken, ManifestSlow,
        ManifestTooLarge, ManifestTooComplex, ManifestBlobsUnknown(_), TooManyTags(_),
        StillReferenced { digest, manifests }, DeleteDisabled, ReadOnly, CacheReadOnly,
        UpstreamThrottled(_), TooMany(_), Deleting, UploadMoving, CollectionStopped(_), Unhealthy,
        Draining, Waiting, Importing, Short(_), StoreChanged, NoSpace(_), StoreRefuses(_),
        Crowded(_), Unavailable { what, source }, BlobDamaged { digest, source }, Internal(_) };
    founding::FoundingError { StoreInUse { found }, StoreUnmarked, StoreOfAnother { found,
        found_incarnation, own, own_incarnation }, StoreEmptied { own }, Store(_), Metadata(_),
        Tls(_), Open(_), Refused(_) };
    node::Stopped { Config(_), Start(_), Failed(_) };
    registry::OpenBlob { Elsewhere(_), Here { size, reader } };
    restoring::RestoreError { NotEmpty(_), InTheWay { path, source }, NoFolder, NoMarker,
        StoreOfAnother { found, own }, StillAlive, Underway(_), Overtaken, Store(_), Folder(_),
        System { path, source }, Metadata(_), Refused(_), Verify(_) };
    store_guard::GuardError { Alarm(_), Metadata(_), Store(_) };
    telemetry::metrics::Handler { Base, Manifest, Catalog, Tags, Blob, BlobUpload, BlobUploadChunk,
        Referrers, Other };
    telemetry::metrics::Method { Get, Head, Post, Put, Patch, Delete, Options, Other };
    upload::Piece { Data(_), End };
    verify::Event { Progress(_, _), Finding(_), Report(_) };
    verify::Kind { Missing, WrongSize, WrongHash, Unreadable, Marked, Orphan };
    verify::VerifyError { Abandoned, Alarm(_), Outrun, Metadata(_), Store(_) };
}

members! {
    actor::Arbiters { new };
    actor::Collector { collect, factor, is_alarmed, progress, set_paused, spawn, start, status, stop
        };
    actor::Repositories { delete_manifest, delete_tag, new, put_manifest };
    actor::Uploads { append, begin, cancel, cancel_any, commit, commit_at_once, release,
        release_all, start, status };
    admin::Administration { start, stop };
    collection::CollectionError { is_pause };
    collection::Counts { is_any };
    collection::Factor { get };
    collection::Pace { factor, new, with_limits };
    collection::Pass { beside, delete, list_abandoned, look, new, run, run_deletes, stopping, sweep
        };
    collection::Phase { as_str };
    collection::Progress { counts, of_run, phase, swept, waits };
    collection::Swept { check };
    config::Address { host, is_loopback, port };
    config::ConfigError { problems, warnings };
    config::Reserve { of };
    config::Storage { may_redirect };
    error::Refused { other };
    error::RegistryError { leaves_a_body, metadata, reference, store };
    health::Health { failures, is_healthy, report_json, start, stop };
    http::Anteroom { stop };
    http::Bound { bind, into_listener };
    http::Server { start, start_debug, stop };
    http::Shared { drain, new };
    limits::Capacity { of };
    registry::Policy { check_delete, check_urls, check_write, demands, may_redirect, new, reads };
    registry::Registry { catalog, check_metadata, check_push, delete_blob, delete_manifest,
        has_files, look_at_stored, look_before_push, manifest, mount_blob, new, policy,
        put_manifest, referrers, space, stat_blob, stat_manifest, tags, uploads };
    space::Space { check, set_aside };
    store_guard::StoreGuard { alarm, check, look, metadata, new, store };
    telemetry::AccessLog { dropped, flush, is_enabled, record, start };
    telemetry::Dropped { count };
    telemetry::Logs { dropped, filter, flush };
    telemetry::Metrics { encode, is_serving, mailbox_full, new, recent_latency, request_started,
        show_dropped, upload_bytes_received, upload_opened, verified };
    telemetry::logs::Filter { set };
    telemetry::metrics::Handler { as_str };
    telemetry::metrics::Method { as_str, of };
    telemetry::metrics::RequestInFlight { complete };
    upload::Tools { cancel, repeat_commit, row };
    upload::Upload { acknowledge, append, begin, cancel, claim, commit, expect, id, release,
        repository };
    verify::Verifier { for_restore, new, run };
}
