//! The commands and rows of a second site.

use expect_test::expect;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::resources::export;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{FoundCluster, RecordComparison};
use roadstead_proto::rpc::resources::{
    AppliedExport, ChangeResources, CopyAccounts, Creation, Kind,
};
use roadstead_proto::rpc::state::{Comparison, Robot};

use crate::golden::resources::changes;
use crate::golden::{encoded, replay};

fn copy(edit: fn(&mut CopyAccounts)) -> Action {
    let robot = Robot {
        secret_hash: "h".into(),
        credential_id: "c".into(),
        created_at_unix_ms: 7,
        ..Robot::default()
    };
    let mut command = CopyAccounts {
        export: Some(AppliedExport {
            origin: "o".into(),
            exported_at_unix_ms: 5,
            blocked_images: vec!["b".into()],
            interval_ms: 0,
        }),
        resources: Some(ChangeResources {
            revision: 0,
            changes: changes(),
        }),
        robots: [("p+r".into(), robot)].into(),
        creations: vec![Creation {
            kind: Kind::Project.into(),
            name: "p".into(),
            created_at_unix_ms: 8,
            created_by: "c".into(),
            is_self_created: Some(true),
        }],
        subjects: [("oidc:a".into(), "s".into())].into(),
        policy_revision: 0,
        policy: Some(Default::default()),
        deleted: Vec::from_iter(changes().remove(1).resource),
        withdrawn: vec!["w".into()],
        ..CopyAccounts::default()
    };
    edit(&mut command);
    Action::CopyAccounts(Box::new(command))
}

pub(super) fn actions() -> Vec<Action> {
    let comparison = Some(Comparison {
        finished_unix_ms: 1,
        rule_version: 2,
        images: 3,
        differences: 4,
        unchecked: 5,
        examples: vec!["e".into()],
    });
    let cursor = "c".into();
    vec![
        copy(|it| it.policy_revision = 3),
        Action::RecordComparison(RecordComparison { cursor, comparison }),
    ]
}

fn state(feature_level: u64, actions: &[Action]) -> Memory {
    let found = Action::FoundCluster(FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 100,
        feature_level,
    });
    replay([&[found], actions].concat()).0
}

#[test]
fn an_export_of_copied_accounts_keeps_its_encoding() {
    let state = state(6, &[copy(|_| ())]);
    assert_eq!(invariant::check(&state).unwrap(), [""; 0]);
    assert_eq!(
        accounts::get(&state, "oidc:a").unwrap().unwrap().subject,
        "s"
    );
    assert_eq!(export::last_applied(&state).unwrap().origin, "o");
    let exported = export::read(&state).unwrap();
    assert_eq!(exported.robots["p+r"].created_at_unix_ms, 7);
    assert_eq!(exported.entries[0].created_at_unix_ms, 8);
    expect![[r#"
        0a03632f31180622350a240a0170121f0a01641002180722
            0b0a017512016718032201702a091a070a03702f71100510
            0118082201632802320175902601221b0a0d0a01751a080a
            0164120168200110011802220175280232017522190a0b0a
            016722060a01641201751001180222017528023201752a0f
            0a03702b7212081201681a01632807320b0a066f6964633a
            6112017342050a016722004a0177"#]]
    .assert_eq(&encoded(&exported));
}

#[test]
fn a_refused_copy_changes_nothing() {
    let newer = copy(|it| {
        it.export.as_mut().unwrap().exported_at_unix_ms += 1;
        it.resources = Some(ChangeResources::default());
    });
    for actions in [
        vec![newer, copy(|_| ())],
        vec![copy(|it| it.policy_revision = 1)],
        vec![copy(|it| it.withdrawn.push("\0".into()))],
        vec![copy(|it| {
            it.resources.as_mut().unwrap().changes[3].secret = None
        })],
    ] {
        let [before, after] = [actions.len() - 1, actions.len()]
            .map(|count| export::read(&state(6, &actions[..count])).unwrap());
        assert_eq!(before, after);
    }
}
