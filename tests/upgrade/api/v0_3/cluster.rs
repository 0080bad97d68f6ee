//! The public items of `roadstead_cluster` in release 0.3.0 that the earlier list lacks.

use roadstead_cluster::*;

names! {
    roadstead_cluster::{CommandError, FromOutcome, StoreCheck, create_directory, expect_outcome};
    roadstead_cluster::activity::{resolution_ms};
    roadstead_cluster::conditions::{Reload, authentication, set_authentication, set_autoreplace,
        set_pending_restart, set_setting, update_health};
    roadstead_cluster::events::{EVICTION_LEVEL, between, is_repository_call, length};
    roadstead_cluster::image::{Deletion, Holds, Image, Obstacle, find, is_protected, plan_deletion,
        users};
    roadstead_cluster::in_use::{LEVEL, covers, for_each_image, source, sources, users};
    roadstead_cluster::metadata::{REPAIR_CREDENTIAL};
    roadstead_cluster::metadata::accounts::{PROVENANCE_LEVEL, is_self_service};
    roadstead_cluster::metadata::activity::{resolution_ms};
    roadstead_cluster::metadata::deliveries::{LEVEL, recent};
    roadstead_cluster::metadata::description::{LEVEL, get};
    roadstead_cluster::metadata::digests::{anywhere, in_repository};
    roadstead_cluster::metadata::events::{EVICTION_LEVEL, between, is_repository_call, length};
    roadstead_cluster::metadata::import::{PUSH_TIME_LEVEL, accepts_export_marks};
    roadstead_cluster::metadata::in_use::{LEVEL, covers, for_each_image, source, sources, users};
    roadstead_cluster::metadata::keys::{FilterPrefix, all_removed, evicted_events,
        manifests_beginning, removed, tags_beginning};
    roadstead_cluster::metadata::limits::{DELIVERIES_MAX, DESCRIPTION_BYTES_MAX, IN_USE_IMAGES_MAX,
        IN_USE_IMAGES_PER_STEP, IN_USE_SOURCES_MAX, NOTICE_BYTES_MAX, REMOVED_EVENTS_SEARCHED,
        REMOVED_FOR_MS, REMOVED_PER_TRIM, RESOURCE_BYTES_MAX, RESOURCE_CHANGES_MAX,
        RESOURCE_JOURNAL_LENGTH, SCANNERS_MAX, SCANNER_SEEN_MS, SCAN_EXPIRIES_PER_LEASE,
        SCAN_FINDINGS_BYTES_MAX, SCAN_INDEXES_MAX, SCAN_LOST_LEASES_MAX, SCAN_PLATFORMS_MAX,
        SCAN_RETRY_MAX_MS, SCAN_RETRY_MIN_MS, SCAN_SWEEP_BYTES, TRASH_PARTS_MAX,
        TRASH_ROWS_PER_STEP};
    roadstead_cluster::metadata::notices::{ACTIONS, LEVEL, QUOTA_EXCEEDED, REPLICATION_FAILED,
        SCAN_FINISHED, quota_exceeded};
    roadstead_cluster::metadata::policy::{check_signature_tag, has_gate_rules};
    roadstead_cluster::metadata::removed::{require_pushed};
    roadstead_cluster::metadata::resources::{KINDS, LEVEL, PROJECT_SEPARATOR, Policies, Snapshot,
        has_content, has_repositories, is_within, kind_name, kind_of, policies, project_of,
        pushed_in_trash, revision, robot_entry, robots_in};
    roadstead_cluster::metadata::resources::cursors::{HELD, RULE_PREFIX, WEBHOOK_PREFIX};
    roadstead_cluster::metadata::scans::{ANNOTATION, Finding, LEVEL, Offer, Query, State, encode,
        findings, for_each_scan, is_layer_type, is_own, leased, offer, platforms, revision, running,
        scan, state, status, waiting, with_indexes, workloads};
    roadstead_cluster::metadata::scrub::{LEVEL, progress};
    roadstead_cluster::metadata::sightings::{first_seen, recorded};
    roadstead_cluster::metadata::store_move::{LEVEL, Location, copying, is_importing, objects,
        state, switched};
    roadstead_cluster::metadata::trash::{Cursor, LEVEL, Purge, Selection, digests_beginning,
        entries, entry, has_deletion, has_expired_entries, holders_of, is_part, next_items,
        period_ms, plan_purge, size, unlinked_blobs};
    roadstead_cluster::policy::{check_signature_tag, has_gate_rules};
    roadstead_cluster::reload::{Changes, Reloading, poll_interval};
    roadstead_cluster::resources::{KINDS, LEVEL, PROJECT_SEPARATOR, Policies, Snapshot, has_content,
        has_repositories, is_within, kind_name, kind_of, policies, project_of, pushed_in_trash,
        revision, robot_entry, robots_in};
    roadstead_cluster::resources::cursors::{HELD, RULE_PREFIX, WEBHOOK_PREFIX};
    roadstead_cluster::retention::{Facts, PUSH_TIME_LEVEL, Plan, USER, caused, has_expired,
        keeps_tags, needs_level_3, plan_with, push_time, rule_for_tag};
    roadstead_cluster::scans::{ANNOTATION, Finding, LEVEL, Offer, Query, State, encode, findings,
        for_each_scan, is_layer_type, is_own, leased, offer, platforms, revision, running, scan,
        state, status, waiting, with_indexes, workloads};
    roadstead_cluster::trash::{Cursor, LEVEL, Purge, Selection, digests_beginning, entries, entry,
        has_deletion, has_expired_entries, holders_of, is_part, next_items, period_ms, plan_purge,
        size, unlinked_blobs};
}

structs! {
    image::Deletion { digest, tags, parts, manifests, size, .. };
    image::Holds { by_tag, by_index, by_subject, by_platform, by_use, .. };
    image::Image { holds, used, needed, members, attached_tags, .. };
    retention::Facts { created_unix_ms, used_elsewhere, .. };
    retention::Plan { expired, undated, .. };
    scans::Finding { id, severity, is_fixable };
    trash::Purge { items, .. };
}

enums! {
    scans::Offer { Nothing, Outdated(_), Change };
    scans::State { NotScannable, Waiting, Failed(_), Scanned(_) };
    metadata::store_move::Location { Source, Target, Both };
}

variants! {
    CommandError { Failed(_), Refused(_), Unexpected };
    Error { Unavailable(_), TimedOut(_), Stopped(_), Removed(_), Fault(_), TooLarge { bytes,
        bytes_max }, Unarchived { reason, is_full }, Superseded, Outdated(_), FeatureLevel {
        required, current } };
    OpenError { Folder { path, hint, source }, Locked(_), OtherFormat { path, found, supported },
        Corrupt { path, reason }, Backup(_), Unsalvageable { path, reason }, Refused(_), Listen(_),
        Raft(_), Metadata(_) };
    StoreCheck { Passed, Pending, Failed };
    image::Obstacle { Immutable(_), Contained { digest, index } };
    trash::Selection { Run(_), Deletion(_, _), Images(_), Everything(_), Digest(_, _, _), Tag(_, _,
        _) };
}

members! {
    ArchiveProgress { awaits_comparison, is_enabled, request_repair, set_compared,
        take_repair_request };
    CommandError { reason };
    Metadata { admin_channel, check_owner, compaction_bytes, confirm_found, confirm_registry,
        confirm_repository, connect_to_leader, copy_directory, halt, request_release, resources,
        resources_after, scratch_directory, set_bootstrapped, set_store_check, set_superseded,
        store_check, transfer_leadership };
    TlsError { remedy };
    conditions::Reload { failed, new, succeeded };
    image::Holds { any };
    metadata::Table { filter_prefix };
    resources::Policies { add_to, changed_at_unix_ms, documents, replace, versions };
    resources::Snapshot { after, all, count, get, has_same, project, projects, projects_of, revision
        };
    scans::Query { find, new };
    trash::Purge { blobs_of, digests_of, present_parts };
    trash::Selection { of_repository, of_tag };
    metadata::store_move::Location { is_at_destination, of };
}
