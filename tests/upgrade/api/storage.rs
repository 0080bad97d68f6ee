//! The public items of `roadstead_storage` in release 0.2.0.

use roadstead_storage::*;

names! {
    roadstead_storage::{Action, BlobReader, BlobStore, BlobWriter, Buffers, Checkpoint, Deferred,
        Error, Faulty, FileRegion, Filesystem, Marker, Measured, Memory, ObjectInfo, ObjectKey,
        Observer, Outcome, Result, S3, Secret};
    roadstead_storage::action::{Action};
    roadstead_storage::azure::{Credentials, Options, open};
    roadstead_storage::batch_delete::{Attempt, BatchDeleter, TIMEOUT};
    roadstead_storage::checkpoint::{Checkpoint};
    roadstead_storage::contract::{Differences, run_all};
    roadstead_storage::contract::large::{parts_after_the_checkpoint_are_dropped,
        parts_are_taken_over};
    roadstead_storage::contract::listing::{absent_prefix_lists_nothing,
        every_entry_of_many_is_listed, objects_and_unfinished_writes_are_listed, prefix_is_text,
        prefix_out_of_the_store_lists_nothing};
    roadstead_storage::contract::marking::{fresh_store_has_no_marker,
        healthy_store_passes_its_check, marker_is_listed_where_the_prefix_covers_it,
        marker_is_read_back_and_replaced};
    roadstead_storage::contract::reading::{absent_object_is_not_found, chunks_are_bounded,
        range_beyond_the_object_is_refused, range_yields_exactly_its_bytes,
        redirect_url_is_given_where_the_store_can, unfinished_write_is_not_found};
    roadstead_storage::contract::resuming::{bytes_beyond_the_checkpoint_are_dropped,
        checkpoint_beyond_the_bytes_is_refused, checkpoint_serves_after_it_was_applied,
        checkpoint_survives_its_encoding, checkpoint_without_bytes_is_resumed,
        dropped_writer_is_resumed, earlier_checkpoint_serves_until_a_later_one_is_applied,
        foreign_checkpoint_is_refused, live_writer_keeps_its_key, resume_of_absent_key_is_not_found,
        resume_of_finished_object_is_refused};
    roadstead_storage::contract::sealing::{sealed_object_is_no_unfinished_write,
        sealed_object_stays_when_the_upload_moves_on, sealed_upload_is_resumed_sealed,
        sealed_writer_refuses_bytes_and_is_not_stopped,
        small_checkpoint_seals_where_the_driver_does, taken_over_upload_is_not_sealed};
    roadstead_storage::contract::taking_over::{finished_source_is_taken_over,
        former_writer_does_not_reach_the_fresh_key, source_stays_and_take_over_is_repeated,
        take_over_beyond_the_bytes_is_refused, take_over_of_absent_source_is_not_found,
        take_over_onto_an_object_is_refused, take_over_without_bytes_begins_anew,
        taken_over_upload_is_finished_under_its_fresh_key, upload_does_not_take_over_itself};
    roadstead_storage::contract::trees::{directories_are_listed, put_creates_and_replaces,
        special_characters_survive, streamed_object_is_one_entry};
    roadstead_storage::contract::writing::{absent_key_is_deleted_with_success,
        delete_answers_for_each_key, deleted_object_is_gone, empty_object_is_an_object,
        finished_object_is_readable, nothing_is_readable_before_checkpoint_or_finish,
        offset_counts_what_was_taken, only_unfinished_writes_are_discarded,
        unfinished_write_is_deleted, used_key_is_refused, writes_of_any_size_keep_their_order};
    roadstead_storage::error::{Cause, Error, Result};
    roadstead_storage::faulty::{Failure, Fault, Faulty, Plan};
    roadstead_storage::filesystem::{Filesystem};
    roadstead_storage::gcs::{Credentials, Options, open};
    roadstead_storage::limits::{BUFFER_BYTES_DEFAULT, KEY_BYTES_MAX, MARKER_BYTES_MAX,
        OBJECT_BYTES_MAX, PART_BYTES_DEFAULT, PART_BYTES_MIN, PAYLOAD_BYTES_MAX};
    roadstead_storage::marker::{Marker};
    roadstead_storage::measured::{Measured, Observer, Outcome};
    roadstead_storage::memory::{Memory};
    roadstead_storage::middleware::{CloudFront, IpFilter, Middleware, Rewrite};
    roadstead_storage::path::{ARCHIVE_INDEX_PREFIX, ARCHIVE_LOG_PREFIX, DISTRIBUTION_PREFIX,
        HEARTBEATS_PREFIX, MARKER_KEY, OBJECTS_PREFIX, ObjectKey, heartbeats};
    roadstead_storage::path::distribution::{Layout};
    roadstead_storage::s3::{Credentials, Options, S3};
    roadstead_storage::store::{BlobReader, BlobStore, BlobWriter, FileRegion, ObjectInfo};
    roadstead_storage::swift::{Keystone, Login, Options, Reference, open};
}

structs! {
    Buffers { chunk_bytes, total_bytes };
    FileRegion { file, range };
    Marker { cluster_id, incarnation };
    ObjectInfo { key, size, unfinished };
    azure::Options { account, container, root, endpoint, credentials, skip_verify, retries,
        retry_delay, buffers };
    contract::Differences { refuses_used_keys, refuses_live_writers, gives_redirect_urls,
        seals_small_objects };
    gcs::Options { bucket, root, endpoint, credentials, user_agent, buffers };
    middleware::CloudFront { base_url, root, private_key, key_pair_id, duration, ip_filter };
    middleware::IpFilter { url, regions, interval };
    middleware::Rewrite { scheme, host, trim_path_prefix };
    s3::Credentials { access_key, secret_key, session_token };
    s3::Options { bucket, region, endpoint, public_endpoint, force_path_style, credentials, root,
        is_secure, skip_verify, encrypt, key_id, storage_class, object_acl, use_dual_stack,
        accelerate, user_agent, log_requests, chunk_bytes, buffer_bytes };
    swift::Keystone { domain, project, project_domain, trust_id, region, interface };
    swift::Login { url, username, password, keystone };
    swift::Options { login, container, prefix, temp_url_key, skip_verify, buffers };
}

enums! {
    batch_delete::Attempt { First, Retry };
    swift::Reference { Id(_), Name(_) };
}

members! {
    Action { as_str };
    BlobReader { collect, file, into_chunks, modified_unix_ms, new, range, size, with_file };
    Checkpoint { decode, encode, offset, payload };
    Deferred { connect, new };
    Error { is_outage, is_transient, kind };
    Faulty { calls, injected, new };
    Marker { decode, encode };
    Measured { new };
    Memory { new, sealing };
    ObjectKey { as_str, for_upload, is_of_upload, marker, parse };
    Outcome { as_str };
    S3 { open };
    batch_delete::BatchDeleter { delete, reset_timeout };
    contract::Differences { NONE, SEALING };
    faulty::Plan { always, none, on, seeded };
    middleware::Middleware { wrap };
    path::distribution::Layout { at, azure_v2, blobs, data, directory, layer_link, layers,
        marks_repository, prefix, revision_link, revisions, tag_index_link, tag_link, tags };
}
