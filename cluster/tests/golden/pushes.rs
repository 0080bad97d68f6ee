//! The command and rows of the pushes that ID tokens have begun.

use expect_test::expect;
use roadstead_cluster::metadata::limits::FINISHING_MS;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_proto::rpc::metadata::change_account::{Change, RevokeAll};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc, Command};

use crate::golden::{hex, replay};

pub(crate) fn record(token_id: &str, token_expires_at_unix_ms: u64) -> Action {
    Action::RecordPush(rpc::RecordPush {
        token_id: token_id.into(),
        token_expires_at_unix_ms,
        repository: "a".into(),
    })
}

fn begun_and_revoked() -> Memory {
    let bootstrap = Action::FoundCluster(rpc::FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 100,
        feature_level: 7,
    });
    let revoke = Action::ChangeAccount(rpc::ChangeAccount {
        user: "workload:ci:job".into(),
        change: Some(Change::RevokeAll(RevokeAll {})),
    });
    replay([
        bootstrap,
        record("s", 9),
        record("t", 10),
        revoke,
        record("s", 9),
    ])
    .0
}

fn rows(state: &Memory) -> String {
    let scan = |prefix: &str| {
        state
            .scan(Table::Counters, prefix.as_bytes(), &[], 9)
            .expect("readable rows")
    };
    let line = |(key, row): (Vec<u8>, Vec<u8>)| format!("{} = {}\n", key.escape_ascii(), hex(&row));
    let rows = ["begun_push", "revoked_workload"]
        .into_iter()
        .flat_map(scan);
    rows.map(line).collect()
}

#[test]
fn a_push_keeps_its_first_time_until_its_token_can_finish_nothing() {
    let mut state = begun_and_revoked();
    expect![[r#"
        begun_push\x0000000000000000000009\x00s\x00a = 080210091801
        begun_push\x0000000000000000000010\x00t\x00a = 0803100a1801
        revoked_workload\x00workload:ci:job = 0804
    "#]]
    .assert_eq(&rows(&state));

    let command = Command {
        unix_ms: FINISHING_MS + 10,
        action: Some(record("t", 10)),
        ..Command::default()
    };
    let mut transaction = Transaction::new(&state);
    apply(&mut transaction, &command).unwrap();
    state.write(transaction.into_changes());
    expect![[r#"
        begun_push\x0000000000000000000010\x00t\x00a = 0803100a1801
        revoked_workload\x00workload:ci:job = 0804
    "#]]
    .assert_eq(&rows(&state));
}
