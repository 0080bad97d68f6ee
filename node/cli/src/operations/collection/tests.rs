//! Tests of how GC responses are rendered.

use expect_test::{Expect, expect};
use roadstead_proto::rpc::admin::BlobRecord;

use super::*;

#[allow(clippy::needless_pass_by_value, reason = "as `expect!` makes it")]
fn check(text: &str, expected: Expect) {
    expected.assert_eq(text);
}

fn running_status() -> CollectionStatus {
    CollectionStatus {
        is_leader: true,
        phase: "deleting objects".to_owned(),
        rate: 500,
        pace: 250.0,
        backlog: Some(Backlog {
            links: 3,
            objects: 100_000,
            manifests: 0,
            oldest_object_age_ms: Some(3_700_000),
            oldest_link_overdue_ms: Some(0),
            counted_up_to: 100_000,
        }),
        collected: Some(Collected {
            uploads: 1,
            manifests: 2,
            links: 40,
            objects: 39,
            bytes: 123_456_789,
            orphans: 1,
            leftovers: 4,
            failures: 2,
        }),
        last_sweep: Some(Sweep {
            started_at_unix_ms: 1_795_365_011_000,
            duration_ms: 61_000,
            objects: 1_000,
            orphans: 1,
            leftovers: 4,
            foreign: 2,
            error: String::new(),
        }),
        grace_ms: 86_400_000,
        reading_delay_ms: 3_600_000,
        ..CollectionStatus::default()
    }
}

#[test]
fn status_shows_the_backlog_and_totals() {
    check(
        &status_table(&running_status()),
        expect![[r#"
            collection          deleting objects
            rate                up to 500 items/s
            grace               1day
            reading delay       1h
            uploads expire      never
            untagged expire     never
            unreferenced links  3, all still held
            objects to delete   100000 or more, oldest waiting 1h 1m 40s
            untagged manifests  0
            counted since       node start
            freed               39 objects (117.74 MiB)
            removed             40 links, 2 manifests, 1 upload
            orphans             1
            leftovers           4
            refused             2 deletes by the store; will retry
            sweep               2026-11-22 16:30:11 UTC, took 1m 1s
            swept               1000 objects, 1 orphan, 4 leftovers, 2 with an unrecognized key
        "#]],
    );
    check(
        &status_table(&CollectionStatus::default()),
        expect![[r#"
            collection          runs on the leader, which is another node
            rate                up to 0 items/s
            grace               0s
            reading delay       0s
            uploads expire      never
            untagged expire     never
            unreferenced links  0
            objects to delete   0
            untagged manifests  0
            counted since       node start
            freed               0 objects (0 B)
            removed             0 links, 0 manifests, 0 uploads
            sweep               none yet
        "#]],
    );
}

#[test]
fn status_reports_each_reason_for_not_running() {
    let mut status = running_status();
    assert_eq!(state_of(&status), "deleting objects");
    status.is_leader = false;
    assert!(state_of(&status).contains("runs on the leader"));
    status.is_read_only = true;
    assert!(state_of(&status).contains("read-only"));
    status.is_paused = true;
    assert!(state_of(&status).contains("gc resume"));
    status.alarm = "the store was swapped".to_owned();
    assert_eq!(state_of(&status), "stopped: the store was swapped");
}

#[test]
fn run_summary_shows_what_was_collected() {
    let last = CollectionProgress {
        phase: "idle".to_owned(),
        collected: running_status().collected,
        is_finished: true,
        sweep: running_status().last_sweep,
        ..Default::default()
    };
    check(
        &run_table(&last, false),
        expect![[r#"
            freed      39 objects (117.74 MiB)
            removed    40 links, 2 manifests, 1 upload
            orphans    1
            leftovers  4
            refused    2 deletes by the store; will retry
            sweep      2026-11-22 16:30:11 UTC, took 1m 1s
            swept      1000 objects, 1 orphan, 4 leftovers, 2 with an unrecognized key
        "#]],
    );
    check(
        &run_table(&CollectionProgress::default(), true),
        expect![[r#"
            dry run  nothing was changed; a real run would do the following
            freed    0 objects (0 B)
            removed  0 links, 0 manifests, 0 uploads
        "#]],
    );
}

#[test]
fn json_output_has_unformatted_numbers() {
    let status = json!(running_status());
    assert_eq!(status["backlog"]["oldest_object_age_ms"], 3_700_000);
    assert_eq!(status["collected"]["bytes"], 123_456_789);
    assert!(status["alarm"].is_null());
    assert!(status["last_sweep"]["error"].is_null());
    assert!(json!(CollectionStatus::default())["last_sweep"].is_null());
}

#[test]
fn an_explanation_names_every_reason() {
    let kept = |repository: &str| Kept {
        repository: repository.to_owned(),
        ..Kept::default()
    };
    let explanation = Explanation {
        digest: "sha256:abc".to_owned(),
        is_manifest: true,
        blob: Some(BlobRecord {
            size: 1_536,
            object_key: "key".to_owned(),
            is_damaged: true,
            committed_at_unix_ms: 1_795_365_011_000,
        }),
        kept: vec![
            Kept {
                tags: vec!["latest".to_owned()],
                referenced_by: vec!["sha256:def".to_owned()],
                subject: "sha256:123".to_owned(),
                ..kept("a")
            },
            Kept {
                hold_remaining_ms: Some(90_000),
                unheld_for_ms: Some(1_000),
                ..kept("b")
            },
            Kept {
                hold_remaining_ms: Some(0),
                ..kept("c")
            },
            kept("d"),
            Kept {
                unheld_for_ms: Some(1_000),
                expires_in_ms: Some(60_000),
                ..kept("e")
            },
            Kept {
                unheld_for_ms: Some(61_000),
                expires_in_ms: Some(0),
                ..kept("f")
            },
            Kept {
                is_deleting: true,
                tags: vec!["latest".to_owned()],
                ..kept("g")
            },
        ],
        has_more: true,
    };
    check(
        &explanation_text(&explanation),
        expect![[r#"
            manifest and blob  sha256:abc
            size               1.50 KiB
            stored             2026-11-22 16:30:11 UTC
            object             key
            damaged            data is missing or corrupt; push the blob again to repair it

            a
              tagged latest
              referenced by the manifest sha256:def
              held by its subject sha256:123

            b
              unreferenced, held for another 1m 30s
              unreferenced for 1s: kept by the `gc.untagged` policy

            c
              unreferenced, hold expired; due for collection

            d
              a manifest of this repository

            e
              unreferenced for 1s: expires in 1m

            f
              unreferenced for 1m 1s: due to expire

            g
              being deleted

            more results omitted
        "#]],
    );
}
