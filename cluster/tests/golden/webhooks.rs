//! The commands and rows of notices and deliveries, and the resources with the keys of a setting.

use expect_test::expect;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Change, Resource, Settings};
use roadstead_proto::rpc::state::{Delivery, Notice};

use crate::golden::{encoded, hex};

pub(crate) fn actions() -> Vec<Action> {
    let delivery = Delivery {
        sequence: 1,
        at_unix_ms: 2,
        action: "a".into(),
        repository: "r".into(),
        tag: "t".into(),
        digest: "d".into(),
        status: 3,
        error: "e".into(),
        duration_ms: 4,
        attempts: 5,
    };
    vec![
        Action::RecordNotice(Notice {
            action: "a".into(),
            repository: "r".into(),
            digest: "d".into(),
            tag: "t".into(),
            scope: "s".into(),
            texts: [("k".into(), "v".into())].into(),
            numbers: [("n".into(), 1)].into(),
        }),
        Action::RecordDeliveries(rpc::RecordDeliveries {
            name: "w".into(),
            deliveries: vec![delivery],
            advance: Some(rpc::AdvanceCursor {
                name: "w".into(),
                position: 1,
                ..Default::default()
            }),
        }),
    ]
}

#[test]
fn notices_and_deliveries_keep_their_encoding() {
    let start = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 3,
        }),
        Action::OpenCursor(rpc::OpenCursor { name: "w".into() }),
    ];
    let mut state = Memory::default();
    for action in start.into_iter().chain(actions()) {
        let command = Command {
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&state);
        apply(&mut transaction, &command).unwrap();
        state.write(transaction.into_changes());
    }
    let mut lines = String::new();
    for (table, prefix) in [(Table::Events, ""), (Table::Counters, "deliveries")] {
        for (key, row) in state.scan(table, prefix.as_bytes(), &[], 2).unwrap() {
            lines += &format!("{} = {}\n", key.escape_ascii(), hex(&row));
        }
    }
    expect![[r#"
        \x00\x00\x00\x00\x00\x00\x00\x01 = 080120a4033201723a0164a21a1e0a01611201721a016422
            01742a017332060a016b1201763a050a016e1001
        deliveries\x00w = 0a19080110021a01612201722a0174320164380342016548
            045005
    "#]]
    .assert_eq(&lines);
}

#[test]
fn settings_keep_their_encoding() {
    let settings = Settings {
        json: "{}".into(),
        sealed: vec![1].into(),
        is_push: true,
        follows_events: true,
        waits_if_unverified: true,
        ..Settings::default()
    };
    let mut lines = String::new();
    for spec in [Spec::Webhook, Spec::Upstream, Spec::ReplicationRule] {
        let resource = Resource {
            name: "n".into(),
            spec: Some(spec(settings.clone())),
        };
        lines += &format!("{}\n", encoded(&resource));
    }
    lines += &encoded(&Change {
        keeps_cursor: true,
        ..Change::default()
    });
    expect![[r#"
        0a016ea21a0d0a027b7d120101180120012801
        0a016eaa1a0d0a027b7d120101180120012801
        0a016eb21a0d0a027b7d120101180120012801
        a01a01"#]]
    .assert_eq(&lines);
}
