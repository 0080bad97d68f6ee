//! The commands and rows of a pair of sites.

use expect_test::expect;
use roadstead_cluster::metadata::{Table, View};
use roadstead_proto::rpc::metadata::change_account::{Change as AccountChange, RevokeAll};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ChangeAccount, FoundCluster};
use roadstead_proto::rpc::resources::{AppliedExport, CopyAccounts, TransferBasis};
use roadstead_proto::rpc::sites::change_pair::{Change, Compared, Follow};
use roadstead_proto::rpc::sites::queued_change::{self, Activity, Password, Rotation};
use roadstead_proto::rpc::sites::{ChangePair, News, Pair, Position, QueuedChange, Report, Role};
use roadstead_proto::rpc::state::Presence;

use crate::golden::{encoded, hex, replay};

const BASIS: Option<TransferBasis> = Some(TransferBasis {
    term: 1,
    version: 2,
    serial: 3,
    seen: 4,
});

fn position() -> Option<Position> {
    Some(Position {
        term: 1,
        role: Role::Primary.into(),
        version: 3,
        described: 4,
        unconfirmed_since_unix_ms: 5,
        applied: 6,
        warnings: vec!["w".into()],
        seen: 8,
        requested: 9,
        compared: 10,
        difference: "d".into(),
        shared: 0,
    })
}

fn report() -> Option<Report> {
    Some(Report {
        position: position(),
        serial: 2,
        obstacle: "o".into(),
        image_lag_ms: Some(0),
        rule_error: "e".into(),
        is_filtered: true,
        settings: [("k".into(), "v".into())].into(),
        incarnation: 8,
        // The feature levels are never stored.
        ..Report::default()
    })
}

fn action(change: Change) -> Action {
    let change = Some(change);
    Action::ChangePair(Box::new(ChangePair { change }))
}

pub(super) fn join() -> Action {
    action(Change::Join(Pair {
        name: "e".into(),
        other_name: "w".into(),
        other_cluster_id: "c".into(),
        rule: "r".into(),
        secret_hash: "h".into(),
        credential_id: "i".into(),
        paired_at_unix_ms: 7,
        position: position(),
        offered: 9,
        applying: 10,
        last_reserved: 11,
        queued: 12,
        overwritten_at_unix_ms: 13,
        other: report(),
        heard_at_unix_ms: 15,
        refill: 16,
        received: 0,
    }))
}

fn queued() -> Vec<QueuedChange> {
    use queued_change::Change as C;
    let changes = [
        C::RevokeAll(Presence {}),
        C::RevokeToken("t".into()),
        C::ForgetUser(Presence {}),
        C::DisableUser(Presence {}),
        C::DisableRobot(Presence {}),
        C::DeleteRobot(Presence {}),
        C::Rotation(Rotation {
            credential_id: "c".into(),
            robot: Some(Default::default()),
        }),
        C::Password(Password {
            former_hash: "h".into(),
            user: Some(Default::default()),
        }),
        C::Block(Default::default()),
        C::Activity(Activity {
            account: Some(Default::default()),
            seen: 2,
        }),
        C::RemoveDescription(Presence {}),
        C::RevokeUntilUnixMs(1),
    ];
    Vec::from_iter(changes.map(|change| QueuedChange {
        serial: 1,
        name: "n".into(),
        created_at_unix_ms: 3,
        author: "a".into(),
        change: Some(change),
    }))
}

#[test]
fn every_change_keeps_its_encoding() {
    let changes = [
        Change::Leave(Presence {}),
        Change::Receive(News {
            report: report(),
            changes: queued(),
            asks_to_yield: true,
        }),
        Change::Follow(Follow {
            basis: BASIS,
            accounts: [("u".into(), Default::default())].into(),
            is_last: true,
            warnings: vec!["w".into()],
        }),
        Change::Promote(2),
        Change::RequestComparison(Presence {}),
        Change::Compared(Compared {
            requested: 1,
            difference: "d".into(),
        }),
    ];
    let mut lines = Vec::from(changes.map(|it| encoded(&ChangePair { change: Some(it) })));
    lines.push(encoded(&CopyAccounts {
        export: Some(AppliedExport {
            interval_ms: 4,
            ..AppliedExport::default()
        }),
        revocations: [("u".into(), 1)].into(),
        basis: BASIS,
        ..CopyAccounts::default()
    }));
    expect![[r#"
        1200
        1aec010a300a180801100118032004280530063a01774008
            4809500a5a016410021a016f20002a016530013a060a016b
            1201764008120c080112016e18032201612a00120d080112
            016e1803220161320174120c080112016e18032201613a00
            120c080112016e18032201614200120c080112016e180322
            01614a00120c080112016e18032201615200121108011201
            6e18032201615a050a016312001211080112016e18032201
            6162050a01681200120c080112016e18032201616a001210
            080112016e180322016172040a001002120c080112016e18
            032201617a00120d080112016e18032201618001011801
        22140a08080110021803200412030a01751801220177
        2802
        3200
        3a050801120164
        0a02200452050a017510015a080801100218032004"#]]
    .assert_eq(&lines.join("\n"));
}

#[test]
fn a_revocation_leaves_these_rows() {
    let found = Action::FoundCluster(FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 100,
        feature_level: 7,
    });
    let revoke = Action::ChangeAccount(ChangeAccount {
        user: "n".into(),
        change: Some(AccountChange::RevokeAll(RevokeAll {})),
    });
    let (state, _) = replay([found, join(), revoke]);
    let rows =
        ["pair", "revoked_user"].map(|it| state.scan(Table::Counters, it.as_bytes(), &[], 9));
    let line = |(key, row): (Vec<u8>, Vec<u8>)| format!("{} {}\n", key.escape_ascii(), hex(&row));
    expect![[r#"
        pair 0a01651201771a01632201722a0168320169380242080801
            1001180328026001
        pair_queue\x0000000000000000000003 080312016e2201752a00
        pair_serial 0804
        revoked_user\x00n 0804
    "#]]
    .assert_eq(&String::from_iter(
        rows.into_iter().flatten().flatten().map(line),
    ));
}
