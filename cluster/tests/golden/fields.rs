//! Golden encodings of the command envelope, and of fields that the samples of commands do not set.

use expect_test::expect;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc, Command, Origin};
use roadstead_proto::rpc::state::Untagged;

use crate::golden::commands::text;
use crate::golden::encoded;

#[test]
fn the_caller_keeps_its_field_number() {
    let command = Command {
        caller: Some(Box::default()),
        ..Command::default()
    };
    expect!["2200"].assert_eq(&encoded(&command));
}

#[test]
fn the_step_size_keeps_its_field_number() {
    let command = Command {
        step_items: 12,
        ..Command::default()
    };
    expect!["280c"].assert_eq(&encoded(&command));
}

#[test]
fn account_changes_keep_their_encoding() {
    use rpc::change_account::{Change, CreateToken, Delete, RevokeAll, SignIn};
    let changes = [
        Change::SignIn(SignIn {
            subject: text("s"),
            groups: vec![text("g")],
            session: Some(Default::default()),
            admission: None,
            standing: None,
        }),
        Change::SignOut(text("s")),
        Change::CreateToken(CreateToken {
            session_id: text("s"),
            token: Some(Default::default()),
        }),
        Change::RevokeToken(text("t")),
        Change::RevokeAll(RevokeAll {}),
        Change::Delete(Delete {}),
    ];
    let lines = changes.map(|change| {
        encoded(&rpc::ChangeAccount {
            user: String::new(),
            change: Some(change),
        })
    });
    expect!["12080a01731201671a00 1a0173 22050a01731200 2a0174 3200 3a00"]
        .assert_eq(&lines.join(" "));
}

#[test]
fn provider_checks_keep_their_encoding() {
    use roadstead_proto::rpc::state::{Account, Standing};
    use rpc::change_account::{Change, RecordCheck, SignIn};
    let check = RecordCheck {
        asked_at_unix_ms: 3,
        standing: Some(Standing {
            confirmed_at_unix_ms: 1,
            asked_at_unix_ms: 2,
            sealed_token: "t".into(),
            is_refused: true,
        }),
        admission: Some(Default::default()),
        groups: vec![text("g")],
    };
    let lines = [
        encoded(&rpc::ChangeAccount {
            user: String::new(),
            change: Some(Change::RecordCheck(check)),
        }),
        encoded(&SignIn {
            standing: Some(Standing::default()),
            ..Default::default()
        }),
        encoded(&Account {
            standing: Some(Standing::default()),
            ..Default::default()
        }),
    ];
    expect!["c23e1208031209080110021a017420011a00220167 c23e00 c23e00"].assert_eq(&lines.join(" "));
}

#[test]
fn provenance_keeps_its_encoding() {
    use roadstead_proto::rpc::state::{Account, Admission, Caller, Robot, admission};
    use rpc::change_account::{Change, SignIn};
    let admission = Admission {
        required_claims: vec![admission::Claim {
            name: text("n"),
            accepted: vec![text("a")],
        }],
        groups_claim: text("g"),
    };
    let empty = || Some(Admission::default());
    let lines = [
        encoded(&rpc::ChangeAccount {
            user: String::new(),
            change: Some(Change::Adopt(admission)),
        }),
        encoded(&SignIn {
            admission: empty(),
            ..Default::default()
        }),
        encoded(&Account {
            admission: empty(),
            ..Default::default()
        }),
        encoded(&rpc::CreateRobot {
            created_by: text("c"),
            ..Default::default()
        }),
        encoded(&rpc::RotateRobot {
            rotated_by: text("r"),
            ..Default::default()
        }),
        encoded(&Robot {
            created_by: text("c"),
            rotated_by: text("r"),
            ..Default::default()
        }),
        encoded(&Caller {
            credential: text("c"),
            ..Default::default()
        }),
    ];
    expect![
        "820f0b0a060a016e120161120167 820f00 820f00 820f0163 820f0172 820f01638a0f0172 820f0163"
    ]
    .assert_eq(&lines.join(" "));
}

/// Covers fields that were added to a command later. Without them, its encoding is unchanged.
#[test]
fn settings_added_later_keep_their_encoding() {
    let change = rpc::ChangeSettings {
        grace_ms: Some(0),
        reading_delay_ms: Some(0),
        upload_age_ms: Some(300),
        untagged: Some(Untagged {
            age_ms: 300,
            repositories: vec![text("a/.*"), text("b")],
        }),
        collection_paused: Some(false),
        backup_retention_ms: None,
        heartbeat: None,
        outrun: false,
        trash_ms: None,
    };
    let command = Command {
        action: Some(Action::ChangeSettings(change)),
        ..Command::default()
    };
    expect![[r#"
        6a170800100018ac02220c08ac021204612f2e2a12016228
            00"#]]
    .assert_eq(&encoded(&command));
    let default_untagged = rpc::ChangeSettings {
        untagged: Some(Untagged::default()),
        ..rpc::ChangeSettings::default()
    };
    expect!["2200"].assert_eq(&encoded(&default_untagged));
    let outrun = rpc::ChangeSettings {
        heartbeat: Some(300),
        outrun: true,
        ..rpc::ChangeSettings::default()
    };
    expect!["38ac024001"].assert_eq(&encoded(&outrun));
    let verified = rpc::ConfirmVerified { outruns: 300 };
    expect!["08ac02"].assert_eq(&encoded(&verified));
}

/// Repository deletions and manifest deletions are continued by the same command.
#[test]
fn a_repository_deletion_step_keeps_its_encoding() {
    let step = rpc::ContinueDeletion {
        repository: text("a/b"),
        digest: String::new(),
    };
    let command = Command {
        action: Some(Action::ContinueDeletion(step)),
        ..Command::default()
    };
    expect!["d202050a03612f62"].assert_eq(&encoded(&command));
}

#[test]
fn the_command_envelope_keeps_its_encoding() {
    let command = Command {
        now_ms: 1,
        unix_ms: 2,
        caller: None,
        origin: Some(Origin {
            node: 3,
            boot: 4,
            serial: 5,
            lowest_outstanding: 6,
        }),
        action: Some(Action::ChangeSettings(rpc::ChangeSettings::default())),
        step_items: 0,
    };
    expect!["080110021a0808031004180520066a00"].assert_eq(&encoded(&command));
}

#[test]
fn fields_for_the_cache_and_replication_keep_their_numbers() {
    use roadstead_proto::rpc::state::{Cursor, Manifest, Reconciliation, Tag};
    let state = || {
        Some(Reconciliation {
            succeeded_unix_ms: 1,
            behind_since_unix_ms: Some(2),
            error: text("e"),
        })
    };
    let lines = [
        encoded(&rpc::PutManifest {
            is_cached: true,
            replica_unix_ms: Some(0),
            ..Default::default()
        }),
        encoded(&Manifest {
            is_cached: true,
            ..Default::default()
        }),
        encoded(&Tag {
            is_replica: true,
            ..Default::default()
        }),
        encoded(&rpc::AdvanceCursor {
            reconciliation: state(),
            ..Default::default()
        }),
        encoded(&Cursor {
            reconciliation: state(),
            ..Default::default()
        }),
    ];
    expect!["f00601f80600 f00601 f00601 f20607080110021a0165 f20607080110021a0165"]
        .assert_eq(&lines.join(" "));
}

#[test]
fn push_times_and_origins_keep_their_encoding() {
    let lines = [
        encoded(&rpc::PutManifest {
            origin_unix_ms: 1,
            ..Default::default()
        }),
        encoded(&roadstead_proto::rpc::state::Manifest {
            is_replica: true,
            ..Default::default()
        }),
        encoded(&roadstead_proto::rpc::state::Tag {
            origin_unix_ms: Some(0),
            arrived_unix_ms: 2,
            ..Default::default()
        }),
        encoded(&roadstead_proto::rpc::policy::RetentionRule {
            uses_creation_time: true,
            ..Default::default()
        }),
    ];
    expect!["900801 900801 900800980802 900801"].assert_eq(&lines.join(" "));
}

#[test]
fn the_first_copy_of_a_referrer_keeps_its_encoding() {
    let row = roadstead_proto::rpc::state::Manifest {
        is_first_copy: true,
        ..Default::default()
    };
    expect!["c02c01"].assert_eq(&encoded(&row));
}

#[test]
fn the_pull_rules_of_a_referrer_keep_their_encoding() {
    let row = roadstead_proto::rpc::state::Manifest {
        has_pull_rules: true,
        pull_rules: vec![text("r")],
        ..Default::default()
    };
    expect!["b02c01ba2c0172"].assert_eq(&encoded(&row));
}

#[test]
fn the_pull_rules_of_a_tag_keep_their_encoding() {
    let row = roadstead_proto::rpc::state::Tag {
        has_pull_rules: true,
        pull_rules: vec![text("r")],
        ..Default::default()
    };
    expect!["b02c01ba2c0172"].assert_eq(&encoded(&row));
}

#[test]
fn origin_times_keep_their_encoding() {
    let pulls = rpc::RecordPulls {
        origins: vec![rpc::OriginTimes {
            repository: text("a"),
            digest: text("d"),
            pushed_at_unix_ms: 1,
            pulled_at_unix_ms: 2,
        }],
        ..Default::default()
    };
    expect!["c22f0a0a016112016418012002"].assert_eq(&encoded(&pulls));
    let activity = roadstead_proto::rpc::state::Activity {
        origin_unix_ms: 1,
        ..Default::default()
    };
    expect!["c02f01"].assert_eq(&encoded(&activity));
    let activity = roadstead_proto::rpc::state::Activity {
        pulls: 1,
        ..Default::default()
    };
    expect!["f05101"].assert_eq(&encoded(&activity));
}

#[test]
fn pulls_of_blobs_keep_their_encoding() {
    let pulls = rpc::RecordPulls {
        blobs: vec![rpc::BlobPull {
            repository: text("a"),
            digest: text("d"),
            kept_for_ms: 1,
        }],
        ..Default::default()
    };
    expect!["c22a080a01611201641801"].assert_eq(&encoded(&pulls));
    let link = roadstead_proto::rpc::state::Link {
        pulled_at_unix_ms: 1,
        ..Default::default()
    };
    expect!["c02a01"].assert_eq(&encoded(&link));
}

#[test]
fn refusals_and_grace_periods_keep_their_field_numbers() {
    let manifest = roadstead_proto::rpc::state::Manifest {
        upstream_refusal: Some(text("r")),
        ..Default::default()
    };
    expect!["e24e0172"].assert_eq(&encoded(&manifest));
    let verdict = roadstead_proto::rpc::scans::Summary {
        grace_until_unix_ms: 1,
        ..Default::default()
    };
    expect!["e04e01"].assert_eq(&encoded(&verdict));
}

#[test]
fn omitted_platforms_keep_their_field_numbers() {
    let put = rpc::PutManifest {
        omitted: [(text("d"), text("p"))].into(),
        ..Default::default()
    };
    expect!["e253060a0164120170"].assert_eq(&encoded(&put));
    let manifest = roadstead_proto::rpc::state::Manifest {
        omitted: put.omitted,
        ..Default::default()
    };
    expect!["e253060a0164120170"].assert_eq(&encoded(&manifest));
}

#[test]
fn the_record_of_deletions_keeps_its_field_numbers() {
    use roadstead_proto::rpc::{metadata, state};
    let row = state::Deleted {
        digest: text("d"),
        subject: text("s"),
        cause: 1,
        at_ms: 2,
        at_unix_ms: 3,
        sequence: 4,
        dated_unix_ms: 5,
        origin: text("o"),
        was_copy: true,
        is_from_restore: true,
        slot: 6,
    };
    expect![[r#"
        0a01641201731801200228033004380542016f4801500158
            06"#]]
    .assert_eq(&encoded(&row));
    expect!["08011002"].assert_eq(&encoded(&state::DeletedQueue { first: 1, next: 2 }));
    let slot = state::DeletedSlot {
        repository: text("r"),
        name: text("n"),
        at_ms: 1,
    };
    expect!["0a017212016e1801"].assert_eq(&encoded(&slot));
    let forwarded = Some(state::Forwarded {
        dated_unix_ms: 1,
        origin: text("o"),
    });
    let forwarding = Some(state::Forwarding {
        selection: text("s"),
        after: 1,
        peer: text("p"),
    });
    let fields = [
        encoded(&metadata::DeleteTag {
            forwarded: forwarded.clone(),
            ..Default::default()
        }),
        encoded(&metadata::DeleteManifest {
            forwarded,
            ..Default::default()
        }),
        encoded(&metadata::AdvanceCursor {
            forwarding: forwarding.clone(),
            ..Default::default()
        }),
        encoded(&state::Cursor {
            forwarding,
            ..Default::default()
        }),
        encoded(&state::Tag {
            dated_unix_ms: 1,
            ..Default::default()
        }),
        encoded(&state::Manifest {
            dated_unix_ms: Some(1),
            ..Default::default()
        }),
        encoded(&state::Deletion {
            cause: Some(1),
            ..Default::default()
        }),
    ];
    expect!["825005080112016f 825005080112016f 8250080a017310011a0170 8250080a017310011a0170 805001 805001 805001"].assert_eq(&fields.join(" "));
}
