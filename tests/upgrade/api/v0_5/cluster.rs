//! The public items of `roadstead_cluster` in release 0.5.0 that the earlier lists lack.

use roadstead_cluster::*;

names! {
    roadstead_cluster::conditions::{Board, Facts, JobState, PROCESS, set_pending_restart};
    roadstead_cluster::image::{owners};
    roadstead_cluster::metadata::{PULL_RULE_CREDENTIAL};
    roadstead_cluster::metadata::accounts::{DIRECTORY_SUBJECT};
    roadstead_cluster::metadata::carry::{is_from_restore, is_placeholder, was_rewound};
    roadstead_cluster::metadata::level::{BLOB_PULLS, CURSOR_BATCHES, DELETED_NAMES, DELIVERIES,
        DESCRIPTIONS, DIRECTORY_SUBJECTS, EVENTS, EVENT_EVICTION, FEATURE_LEVEL, FORCED_COLLECTION,
        FORGOTTEN_TAGS, FORMER_PASSWORDS, IMPORT, INLINE_CA, INVENTORIES, IN_USE, IN_USE_DETAILS,
        NOTICES, ORIGIN_TIMES, PLATFORM_PARTS, POLICIES, PROVENANCE, PULL_RULES, PUSH_TIMES,
        RESOURCES, RESTORE_REVIEW, SCANS, SCRUB_PROGRESS, SEALED_UPLOADS, SHARED_SCANS, STORE_MOVES,
        TEAMS, TRASH, UNRESOLVED_TAGS, WEBHOOK_FORMATS};
    roadstead_cluster::metadata::resources::deleted::{get};
    roadstead_cluster::metadata::scans::{count_once, inventory};
    roadstead_cluster::metadata::sightings::{is_kept};
    roadstead_cluster::metadata::step_bytes::{next_removals};
    roadstead_cluster::metadata::trash::{TOGETHER_MS, attachments, removal_of, removed_manifest,
        returns_with};
    roadstead_cluster::metadata::usage::{Usage, room_for};
    roadstead_cluster::resources::deleted::{get};
    roadstead_cluster::retention::{groups};
    roadstead_cluster::scans::{count_once, inventory};
    roadstead_cluster::trash::{TOGETHER_MS, attachments, removal_of, removed_manifest,
        returns_with};
    roadstead_cluster::usage::{Usage, room_for};
}

structs! {
    conditions::Facts { authentication, health, report, pending_restart, autoreplace, raised,
        raised_until, current, jobs, wait_reason, .. };
    conditions::JobState { is_leader_only, failure, running_since, .. };
    retention::Facts { ignores_restores, .. };
    retention::Plan { has_restores, .. };
    usage::Usage { used, pending, manifests, limit, .. };
}

members! {
    ArchiveProgress { interrupt };
    Metadata { allow, board, file_damage, is_read_delayed, items_per_step, missing_file,
        next_applied, open_on };
    Tls { open_on };
    conditions::Board { default, facts, reload, set_certificates, set_setting };
    conditions::Facts { default };
    conditions::JobState { default };
    metadata::carry::Amendment { destroy_signature, record_restore, remove_signatures,
        repeat_deletion };
    scans::Details { add_name };
    usage::Usage { free, free_for_pending, manifest_limit, pending_limit };
}
