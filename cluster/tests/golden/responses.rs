//! Golden encodings of responses and refusal reasons.

use expect_test::expect;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Response};
use roadstead_proto::rpc::policy::RetentionTotals;
use roadstead_proto::rpc::state::Upload;

use crate::golden::commands::{owner, text};
use crate::golden::encoded;

fn upload() -> Upload {
    Upload {
        repository: text("a/b"),
        object_key: text("l"),
        algorithm: text("sha256"),
        owner: owner(),
        epoch: 2,
        released: true,
        offset: 300,
        hash_state: vec![1, 2].into(),
        checkpoint: vec![3, 4].into(),
        former_key: text("k"),
        started_at_unix_ms: 7,
        updated_at_ms: 8,
    }
}

/// Returns the name of an outcome. As in `sample_index`, the exhaustive match forces an update for each
/// new variant.
fn outcome_name(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Refusal(_) => "Refusal",
        Outcome::Done(_) => "Done",
        Outcome::Started(_) => "Started",
        Outcome::Claimed(_) => "Claimed",
        Outcome::Deletion(_) => "Deletion",
        Outcome::Condemned(_) => "Condemned",
        Outcome::Expired(_) => "Expired",
        Outcome::Admitted(_) => "Admitted",
        Outcome::Removed(_) => "Removed",
        Outcome::Leased(_) => "Leased",
        Outcome::Described(_) => "Described",
        Outcome::TrashChanged(_) => "TrashChanged",
        Outcome::ReportBegun(_) => "ReportBegun",
    }
}

#[test]
fn responses_keep_their_encoding() {
    let samples = [
        Outcome::Refusal(rpc::Refusal {
            reason: Reason::BlobUnknown.into(),
            digests: vec![text("sha256:d"), text("sha256:e")],
            quota: None,
        }),
        Outcome::Done(rpc::Done {}),
        Outcome::Started(rpc::Started { boot: 5 }),
        Outcome::Claimed(rpc::Claimed {
            upload: Some(upload()),
        }),
        Outcome::Deletion(rpc::Deletion { is_finished: true }),
        Outcome::Condemned(rpc::Condemned {
            links: 2,
            objects: 1,
        }),
        Outcome::Expired(rpc::Expired { count: 3 }),
        Outcome::Removed(RetentionTotals {
            tags: 1,
            manifests: 2,
            run: 0,
        }),
        Outcome::Admitted(rpc::Admitted { node: 4 }),
    ];
    let mut lines = String::new();
    for outcome in samples {
        let name = outcome_name(&outcome);
        let response = Response {
            outcome: Some(outcome),
        };
        lines += &format!("{name} {}\n", encoded(&response));
    }
    expect![[r#"
        Refusal 0a16080212087368613235363a6412087368613235363a65
        Done 1200
        Started 1a020805
        Claimed 222e0a2c0a03612f6212016c1a0673686132353622040803
            10052802300138ac02420201024a02030452016b58076008
        Deletion 2a020801
        Condemned 320408021001
        Expired 3a020803
        Removed c2070408011002
        Admitted 42020804
    "#]]
    .assert_eq(&lines);
}

#[test]
fn refusal_reasons_keep_their_numbers() {
    let mut lines = String::new();
    for number in 0..2_000 {
        if let Ok(reason) = Reason::try_from(number) {
            lines += &format!("{number} {}\n", reason.as_str_name());
        }
    }
    expect![[r#"
        0 UNSPECIFIED
        1 REPOSITORY_UNKNOWN
        2 BLOB_UNKNOWN
        3 MANIFEST_UNKNOWN
        4 TAG_UNKNOWN
        5 UPLOAD_UNKNOWN
        6 EPOCH_STALE
        7 OFFSET_BEHIND
        8 STILL_REFERENCED
        9 DELETING
        10 BOOT_STALE
        11 SERIAL_FORGOTTEN
        12 KEY_USED
        13 IDENTITY_MISMATCH
        14 FEATURE_LEVEL
        15 OUTRUN
        16 ROBOT_EXISTS
        17 ROBOT_UNKNOWN
        18 LIMIT_EXCEEDED
        19 INVALID
        120 IMMUTABLE
        121 QUOTA_EXCEEDED
        160 CREDENTIAL_UNKNOWN
        270 PROTECTED
        271 TAG_MOVED
        272 SOURCE_UNKNOWN
        273 REPORT_SUPERSEDED
        274 IMMUTABLE_SIGNATURE
        400 REVISION_STALE
        440 DESCRIPTION_CHANGED
        450 LEASE_ENDED
        500 MOVE_CHANGED
        1290 NOT_PRIMARY
    "#]]
    .assert_eq(&lines);
}
