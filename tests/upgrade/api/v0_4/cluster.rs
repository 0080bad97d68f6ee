//! The public items of `roadstead_cluster` in release 0.4.0 that the earlier lists lack.

use roadstead_cluster::*;

names! {
    roadstead_cluster::{Passed};
    roadstead_cluster::activity::{BLOB_LEVEL, ORIGIN_TIMES_LEVEL};
    roadstead_cluster::conditions::{set_certificates, update_report};
    roadstead_cluster::events::{BATCH_LEVEL, is_purge};
    roadstead_cluster::image::{belongs_to_used};
    roadstead_cluster::in_use::{DETAILS_LEVEL, at_level};
    roadstead_cluster::metadata::{Reach};
    roadstead_cluster::metadata::activity::{BLOB_LEVEL, ORIGIN_TIMES_LEVEL};
    roadstead_cluster::metadata::carry::{Amendment, REVIEW_LEVEL, fork_unix_ms, review};
    roadstead_cluster::metadata::events::{BATCH_LEVEL, is_purge};
    roadstead_cluster::metadata::imported::{HASH_PREFIX, is_hash, is_withdrawn, robot_of};
    roadstead_cluster::metadata::in_use::{DETAILS_LEVEL, at_level};
    roadstead_cluster::metadata::notices::{CREDENTIAL_EXPIRING};
    roadstead_cluster::metadata::policy::{needs_level_4};
    roadstead_cluster::metadata::project_events::{before, since};
    roadstead_cluster::metadata::resources::{CREATED_NOW, TEAMS_LEVEL, needs_level_4};
    roadstead_cluster::metadata::scans::{Class, Details, Id, Match, SCANNERS, SHARED_LEVEL, aliases,
        classify, for_each_finding, for_each_scan_in, is_outdated, job_scanner, newest_unix_ms,
        union, verdicts};
    roadstead_cluster::metadata::trash::{Next, Use, entries_within, removed_tag,
        tagged_repositories, use_of, walk};
    roadstead_cluster::metadata::usage::{headroom, image_excess, upload_excess};
    roadstead_cluster::policy::{needs_level_4};
    roadstead_cluster::resources::{CREATED_NOW, TEAMS_LEVEL, needs_level_4};
    roadstead_cluster::scans::{Class, Details, Id, Match, SCANNERS, SHARED_LEVEL, aliases, classify,
        for_each_finding, for_each_scan_in, is_outdated, job_scanner, newest_unix_ms, union,
        verdicts};
    roadstead_cluster::trash::{Next, Use, entries_within, removed_tag, tagged_repositories, use_of,
        walk};
    roadstead_cluster::usage::{headroom, image_excess, upload_excess};
}

structs! {
    scans::Match { severity, is_fixable, packages, .. };
    trash::Use { sources, was_automatic, is_part, .. };
}

enums! {
    scans::Id<'static> { Cve(_), Other(_) };
    trash::Next { Entry, Removal, Stop };
}

variants! {
    scans::Class { Image, Ambiguous, Unscannable(_), Inert };
}

members! {
    Metadata { polled_members };
    OpenError { is_exclusion };
    Passed { default };
    Tls { verify };
    metadata::Reach { everything, is_everything, within };
    metadata::carry::Amendment { carry_trust, mark, new, replace_object, request_review };
    scans::Details { add, default, encode, extend };
    scans::Query { is_cve, search };
}
