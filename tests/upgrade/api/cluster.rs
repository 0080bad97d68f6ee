//! The public items of `roadstead_cluster` in release 0.2.0.

use roadstead_cluster::*;

names! {
    roadstead_cluster::{ArchiveProgress, BACKUP_FORMAT, Cluster, Connection, Connector, Error,
        FEATURE_LEVEL, Identity, LatencyObserver, MemberStatus, Members, Metadata, OpenError,
        Options, Replay, RequestContext, Restore, Seen, Statistics, Status, Timing, Tls, TlsError,
        TlsFiles, create_folder, milliseconds, restore, salvage, unix_ms};
    roadstead_cluster::activity::{of, pull_resolution_ms, recorded_since_ms};
    roadstead_cluster::events::{Bounds, LEVEL, after, bounds, cursor, cursors, tag_history,
        trimmable};
    roadstead_cluster::garbage::{Backlog, DueLink, Explanation, Kept, Page, ReclaimedObject,
        Waiting, after, backlog, blob, blobs, due_links, explain, idle_uploads, object, reclaimed,
        repositories, repository, unheld, uploads};
    roadstead_cluster::metadata::{FEATURE_LEVEL, Fault, Key, Table, Transaction, View, apply,
        untagged_age_ms};
    roadstead_cluster::metadata::accounts::{get, list};
    roadstead_cluster::metadata::activity::{of, pull_resolution_ms, recorded_since_ms};
    roadstead_cluster::metadata::apply::{apply};
    roadstead_cluster::metadata::events::{Bounds, LEVEL, after, bounds, cursor, cursors,
        tag_history, trimmable};
    roadstead_cluster::metadata::forced::{LEVEL, UnreferencedBlob, count_without_subject,
        removable_blob, removable_link};
    roadstead_cluster::metadata::garbage::{Backlog, DueLink, Explanation, Kept, Page,
        ReclaimedObject, Waiting, after, backlog, blob, blobs, due_links, explain, idle_uploads,
        object, reclaimed, repositories, repository, unheld, uploads};
    roadstead_cluster::metadata::import::{LEVEL, owns_tag, state};
    roadstead_cluster::metadata::invariant::{check};
    roadstead_cluster::metadata::keys::{Front, Key, Prefix, Table, after, all_committed,
        all_reclaimable, all_unheld, blob, blobs, candidate, candidates, clock, committed, contents,
        counter, cursor, deletion, deletions, event, first_parts, holders_of_blob,
        holders_of_manifest, last_event, last_part, link, linked_in, links, manifest, manifest_body,
        manifest_in, manifests, member, members, object, parts, reclaimable, reference, references,
        referrer, referrers, repositories, repository, request, request_parts, requests, robot,
        robot_count, robots, settings, signing_key, signing_keys, split, split_number, tag,
        tag_change, tag_change_sequence, tag_changes, tagged_by, tags, tags_of, trimmed_events,
        unheld, upload, uploads};
    roadstead_cluster::metadata::keys::accounts::{account, all, count};
    roadstead_cluster::metadata::keys::import::{mark, state, tag_marks};
    roadstead_cluster::metadata::keys::policy::{activity, activity_in, backfill, contents_in,
        counted, counted_repository, counted_under, document, immutability, pulls_since, revision,
        usage};
    roadstead_cluster::metadata::limits::{ACCOUNTS_MAX, ACCOUNT_CHANGE_BYTES_MAX,
        ACCOUNT_SESSIONS_MAX, ACCOUNT_TOKENS_MAX, COMMITTED_FOR_MS, COMMITTED_SWEPT_MAX,
        CONTENTS_PER_DELETION_STEP, CURSORS_MAX, EVENTS_PER_TRIM, IMMUTABILITY_INDEXES_MAX,
        IMMUTABILITY_TAGS_MAX, LINKS_PER_DELETION_STEP, MANIFESTS_PER_DELETION_STEP,
        POLICY_BYTES_MAX, PREFIX_DEPTH_MAX, PULL_RESOLUTION_MS, REFERENCES_NAMED_MAX,
        REFERRERS_PER_DELETION_STEP, REQUESTS_DROPPED_MAX, ROBOTS_MAX, ROBOT_ACTIONS_MAX,
        ROBOT_DESCRIPTION_BYTES_MAX, ROBOT_FIELD_BYTES_MAX, ROBOT_GRANTS_MAX,
        ROWS_PER_BACKFILL_STEP, ROWS_PER_SCAN, SIGNING_KEY_BYTES_MAX, TAGS_PER_DELETION_STEP};
    roadstead_cluster::metadata::policy::{Immutability, LEVEL, current, immutability, is_immutable,
        revision};
    roadstead_cluster::metadata::read::{LinkedBlob, NamedManifest, Page, blob, deletions,
        feature_level, holders_of_blob, is_committed, manifest, manifest_body, member, members,
        now_ms, reading_delay_ms, referrers, repositories, repository, robot, robots, settings,
        signing_key, tag, tags, upload};
    roadstead_cluster::metadata::transaction::{Changes, Transaction};
    roadstead_cluster::metadata::usage::{is_complete, prefix, prefixes_of, quotas};
    roadstead_cluster::metadata::view::{Fault, Memory, Row, View, ViewExt};
    roadstead_cluster::policy::{Immutability, LEVEL, current, immutability, is_immutable, revision};
    roadstead_cluster::read::{LinkedBlob, NamedManifest, Page, blob, deletions, feature_level,
        holders_of_blob, is_committed, manifest, manifest_body, member, members, now_ms,
        reading_delay_ms, referrers, repositories, repository, robot, robots, settings, signing_key,
        tag, tags, upload};
    roadstead_cluster::retention::{Expiry, Now, plan, rule_for};
    roadstead_cluster::usage::{is_complete, prefix, prefixes_of, quotas};
}

structs! {
    Cluster { name, tls, listener, address, members, join, found_refusal, timing };
    Identity { instance, node, .. };
    MemberStatus { node, address, is_voter, feature_level_max, status };
    Members { name, settings, has_quorum, leader, members };
    Options { datadir, proposal_timeout, snapshot_after_entries, keep_entries, feature_level_max,
        cluster };
    RequestContext { caller, trace };
    Restore { datadir, address };
    Seen::<()> { found, is_local };
    Statistics { has_leader, committed_index, apply_lag, voters, elections, leader_changes, peers,
        .. };
    Status { is_leader, term, last_log_index, last_applied_index, snapshot_index, purged_index };
    Timing { heartbeat, election_min, election_max };
    TlsFiles { ca, certificate, key };
    events::Bounds { trimmed, last };
    garbage::Backlog { links, objects, manifests };
    garbage::DueLink { name, since_ms };
    garbage::Explanation { blob, is_manifest, kept, has_more };
    garbage::Kept { repository, referenced_by, tags, hold_until_ms, unheld_since_ms, subject,
        is_deleting };
    garbage::Page::<()> { items, next };
    garbage::ReclaimedObject { object_key, since_ms, size };
    garbage::Waiting { count, oldest_ms };
    metadata::forced::UnreferencedBlob { size, held_until_ms };
    read::LinkedBlob { blob, hold_until_ms };
    read::NamedManifest { digest, manifest };
    read::Page::<()> { items, has_more };
    retention::Expiry { tag, removals };
    retention::Now { cluster_ms, unix_ms };
}

enums! {
    Connection { Plain(_), Tls(_) };
    metadata::Fault { Read(_), Corrupt(_), UnknownCommand };
    metadata::Table { Repositories, Tags, TaggedBy, Manifests, ManifestIn, ManifestBodies, Contents,
        Deletions, Blobs, Committed, Links, LinkedIn, References, Referrers, Objects, Uploads,
        Candidates, Reclaimable, Events, Cursors, Requests, Members, Settings, Clock, Unheld,
        Counters, Robots, SigningKeys, Accounts, TagHistory, Import, ImportMarks, Policy, Usage,
        Counted, Activity };
    metadata::keys::Front { One, Two };
}

members! {
    ArchiveProgress { advance, enable, fail, requested, set_current };
    Connector { new };
    Error { QUORUM_HINT };
    Metadata { add, address, administer, applied_entries, applied_index, archive, archive_status,
        archived, ask_release, backup, boot, certificate_expires, change, close, cluster_time,
        describe, discard_unused, drain, drained, failed, feature_level, feature_level_max, formed,
        founded, hand_over, has_joined, hash_state, identity, initial_feature_level, is_fresh,
        leading, leave, members, merging_bytes, observe_latency, open, propose,
        require_feature_level, set_boot, set_draining, settings, shorten_log, shutdown, statistics,
        status, take_snapshot, vote };
    Replay { apply, index, into_backup, settings };
    RequestContext { current };
    Tls { check, expires, open };
    metadata::Key::<()> { bytes, table };
    metadata::Table { ALL, feature_level, home, homes, is_queue, name, owns, sought_by };
    metadata::Transaction::<dyn metadata::View> { delete_raw, into_changes, new };
    metadata::keys::Front { of };
    metadata::keys::Prefix::<()> { at, behind, bytes, table, whole };
    metadata::view::Memory { write };
    policy::Immutability { covers, new };
}
