//! The command, response and rows of repository descriptions.

use expect_test::expect;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc, Command};

use crate::golden::{encoded, hex};

pub(crate) fn action() -> Action {
    Action::SetDescription(rpc::SetDescription {
        repository: "a".into(),
        text: "t".into(),
        expected_version: Some(0),
    })
}

#[test]
fn a_description_keeps_its_encoding_until_the_trash_expires() {
    let actions = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 3,
        }),
        Action::PutManifest(rpc::PutManifest {
            repository: "a".into(),
            digest: "m".into(),
            body: "{}".into(),
            ..Default::default()
        }),
        action(),
        action(),
        Action::DeleteRepository(rpc::DeleteRepository {
            repository: "a".into(),
            purge: false,
        }),
        Action::ExpireTrash(rpc::ExpireTrash {
            forced_ms: Some(5),
            ..Default::default()
        }),
    ];
    let (mut state, mut lines) = (Memory::default(), String::new());
    for (now_ms, action) in (1..).zip(actions) {
        let command = Command {
            now_ms,
            unix_ms: now_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&state);
        lines += &format!("{}\n", encoded(&apply(&mut transaction, &command).unwrap()));
        state.write(transaction.into_changes());
        assert_eq!(invariant::check(&state).unwrap(), [""; 0]);
        for (key, row) in state.scan(Table::Counters, b"description", &[], 9).unwrap() {
            lines += &format!("  {} = {}\n", key.escape_ascii(), hex(&row));
        }
    }
    expect![[r#"
        1200
        1200
        c21b070a017410031803
          description\x00a = 0a017410031803
        0a0308b803
          description\x00a = 0a017410031803
        2a020801
          description_trashed\x00a\x005 = 0a017410031803
        f210021801
    "#]]
    .assert_eq(&lines);
}
