//! The rows, sentences and notes that people see.

use roadstead_proto::rpc::events::AuditEntry;
use serde_json::json;

use super::{DETAILS_BYTES_MAX, Rows, Search, Sentence, access};

/// Builds alice's entry from `REQUEST ACTION[/CAUSE] [NAME[:TAG][@DIGEST]] [| DETAIL [| ERROR]]`.
fn entry(line: &str) -> AuditEntry {
    let mut fields = line.split(" | ").map(str::to_owned);
    let head = fields.next().unwrap();
    let mut words = head.split(' ');
    let (request, action) = (words.next().unwrap(), words.next().unwrap());
    let (action, cause) = action.split_once('/').unwrap_or((action, ""));
    let image = words.next().unwrap_or_default();
    let (image, digest) = image.split_once('@').unwrap_or((image, ""));
    let (repository, tag) = image.split_once(':').unwrap_or((image, ""));
    AuditEntry {
        user: "alice".to_owned(),
        request_id: request.to_owned(),
        action: action.to_owned(),
        cause: cause.to_owned(),
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        digest: digest.to_owned(),
        detail: fields.next().unwrap_or_default(),
        error: fields.next().unwrap_or_default(),
        ..AuditEntry::default()
    }
}

fn sentences(entries: Vec<AuditEntry>) -> Vec<String> {
    let mut rows = Rows::new(None, usize::MAX);
    rows.extend(entries, None);
    let sentences = rows.rows.iter().map(Sentence::of);
    let lines = sentences.map(|it| [vec![it.text], it.notes].concat().join("; "));
    lines.collect()
}

#[track_caller]
fn check(lines: &[&str], expected: &[&str]) {
    let entries = lines.iter().map(|line| entry(line)).collect();
    assert_eq!(sentences(entries), expected);
}

#[test]
fn arguments_are_worded() {
    check(
        &[
            "1 admin.CreateRobot | robot=ci lifetime=7776000s grant=app:pull",
            "2 admin.FreeSpace | older_than_ms=3600000 dry_run=true delete_untagged=false",
            "3 admin.RemoveNode | node=4 | FailedPrecondition",
            "4 admin.CreatePersonalToken | user=alice token=7 description=my dry_run=true",
            "5 admin.ApplyPolicy | revision=2 dry_run=false -quotas={\"prefix\":\"a\",\"size\":1}",
            "6 admin.FoldSpace",
        ],
        &[
            "alice created the robot ci; lifetime: 90 days; grant: app:pull",
            "alice made a dry run to free space; older than: 1 hour",
            "alice tried to remove node 4, but failed: failed precondition",
            "alice created a personal token; token: 7; description: my dry_run=true",
            "alice applied the global policy; revision: 2; removed from quotas: {prefix: a, size: 1}",
            "alice called \"fold space\"",
        ],
    );
}

#[test]
fn the_entries_of_a_request_are_one_row_even_if_others_come_between() {
    check(
        &[
            "1 manifest.push/restore app:v1@a",
            "2 tag.delete old:v1",
            "1 manifest.push/restore app@a",
            "2 admin.DeleteRepository | repository=old purge=true",
            "2 repository.delete old",
            "1 manifest.push/restore app@b",
            "3 manifest.push/copy prod:v1@a",
            "3 blob.mount/copy prod@c | from=app",
        ],
        &[
            "alice restored app:v1 from the trash; a; 2 manifests",
            "alice deleted the repository old; 1 tag; purge",
            "alice copied content to prod:v1; from: app; a",
        ],
    );
}

#[test]
fn each_changed_resource_has_a_row_and_its_call_has_none() {
    check(
        &[
            "1 admin.ApplyResources | documents=2 dry_run=false prune=false",
            "1 admin.UpdateProject | name=shop quota: 1GiB -> 2GiB",
            "1 admin.CreateReplicationRule | name=west url: http://a/?b=c",
            "2 admin.RotateRobot | robot=shop+ci lifetime=unchanged",
            "2 admin.UpdateRobot | name=shop+ci secret: changed",
        ],
        &[
            "alice updated the project shop; quota: 1GiB -> 2GiB",
            "alice created the replication rule west; url: http://a/?b=c",
            "alice rotated the secret of the robot shop+ci; lifetime: unchanged; secret: changed",
        ],
    );
}

#[test]
fn a_repeated_request_id_does_not_disguise_an_action() {
    let lines = [
        "1 manifest.push/restore app:v1@a",
        "1 manifest.push app:v2@b",
        "1 tag.delete app:v3",
        "1 tag.delete app:v4",
    ];
    let mut entries = Vec::from(lines.map(entry));
    entries[3].at_unix_ms = 3_600_000;
    assert_eq!(sentences(entries).len(), 4);
}

#[test]
fn the_limit_counts_rows_and_the_next_page_begins_with_a_new_one() {
    let lines = ["1 tag.delete a:1", "1 tag.delete a:2", "2 tag.delete a:3"];
    let numbered = [9, 8, 5].into_iter().zip(lines);
    let entries = numbered.map(|(sequence, line)| AuditEntry {
        sequence,
        ..entry(line)
    });
    let mut rows = Rows::new(None, 1);
    rows.extend(entries.collect(), None);
    assert_eq!((rows.rows.len(), rows.next), (1, Some(6)));
    assert!(!rows.is_open());
}

#[test]
fn a_large_record_is_split_between_names_and_read_as_one() {
    let users = Vec::from_iter((0..9_000).map(|number| format!("us\u{e9}r {number} a=b")));
    let parts = access::parts("node=1", &json!({ "htpasswd": users }).to_string());
    assert!(parts.len() > 2);
    assert!(parts.iter().all(|part| part.len() <= DETAILS_BYTES_MAX));
    assert!(parts.iter().all(|part| part.ends_with([',', '}'])));
    let entries = parts.iter().rev();
    let entries = entries.map(|part| entry(&format!("1 admin.RecordAccess | {part}")));
    let shown = sentences(entries.collect());
    assert_eq!(shown.len(), 1);
    assert_eq!(shown[0].matches("us\u{e9}r ").count(), users.len());
    assert!(shown[0].ends_with("every user has full access"));
}

#[test]
fn notes_name_what_the_search_cannot_find() {
    for (action, since_unix_ms, is_empty, expected) in [
        ("delete", Some(9_000), false, [false, false]),
        ("pull", None, true, [false, true]),
        ("", Some(1_000), false, [true, false]),
        ("", None, true, [true, true]),
    ] {
        let search = Search {
            action,
            names_repository: false,
            since_unix_ms,
            until_unix_ms: None,
        };
        let notes = search.notes(5_000, is_empty).join("\n");
        let found = ["begins at 1970", "access log"].map(|text| notes.contains(text));
        assert_eq!(found, expected, "{search:?}");
    }
}
