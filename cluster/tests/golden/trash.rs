//! The commands, responses and rows of the trash and of in-use reports.

use expect_test::expect;
use roadstead_cluster::metadata::{Table, View};
use roadstead_proto::rpc::metadata::change_in_use::{Begin, Bind, Change, Step};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc};
use roadstead_proto::rpc::state::InUseImage;

use crate::golden::{hex, replay};

fn in_use(change: Change) -> Action {
    Action::ChangeInUse(rpc::ChangeInUse {
        source: "s".into(),
        change: Some(change),
    })
}

fn report(report: u64) -> Action {
    let workloads = vec!["w".into()];
    in_use(Change::Step(Step {
        report,
        added: [(
            "m".into(),
            InUseImage {
                workloads,
                ..Default::default()
            },
        )]
        .into(),
        removed: vec!["n".into()],
        is_last: true,
        ..Default::default()
    }))
}

pub(crate) fn actions() -> Vec<Action> {
    let items = vec![rpc::TrashItem {
        tag: "t".into(),
        digest: "m".into(),
        at_ms: 1,
    }];
    vec![
        Action::RestoreTrash(rpc::RestoreTrash {
            repository: "a".into(),
            items: items.clone(),
        }),
        Action::PurgeTrash(rpc::PurgeTrash {
            repository: "a".into(),
            items,
        }),
        Action::ExpireTrash(rpc::ExpireTrash {
            forced_ms: Some(0),
            ..Default::default()
        }),
        report(1),
    ]
}

#[test]
fn the_rows_and_responses_of_a_deletion_keep_their_encoding() {
    let content = |digest: &str| rpc::Content {
        digest: digest.into(),
        ..Default::default()
    };
    let actions = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 3,
        }),
        Action::BeginUpload(rpc::BeginUpload {
            upload: "u".into(),
            object_key: "k".into(),
            repository: "a".into(),
            ..Default::default()
        }),
        Action::CommitUpload(rpc::CommitUpload {
            upload: "u".into(),
            epoch: 1,
            digest: "b".into(),
            size: 7,
            repository: "a".into(),
        }),
        Action::PutManifest(rpc::PutManifest {
            repository: "a".into(),
            digest: "m".into(),
            body: "{}".into(),
            subject: "s".into(),
            contents: vec![content("b"), content("c")],
            tags: vec!["t".into()],
            ..Default::default()
        }),
        Action::DeleteRepository(rpc::DeleteRepository {
            repository: "a".into(),
            purge: false,
        }),
        Action::ExpireTrash(rpc::ExpireTrash {
            forced_ms: Some(1),
            ..Default::default()
        }),
        in_use(Change::Bind(Bind {
            identity: "i".into(),
            repositories: vec!["**".into()],
            silent_after_ms: 1,
        })),
        in_use(Change::Begin(Begin {})),
        report(8),
    ];
    let (state, mut lines) = replay(actions);
    for prefix in ["in_use", "trash"] {
        for (key, row) in state
            .scan(Table::Counters, prefix.as_bytes(), &[], usize::MAX)
            .unwrap()
        {
            lines += &format!("{} = {}\n", key.escape_ascii(), hex(&row)).replace(" \n", "\n");
        }
    }
    expect![[r#"
        1200
        1200
        1200
        1200
        2a020801
        f21000
        1200
        fa10020808
        1200
        in_use_by\x00m\x00s =
        in_use_image\x00s\x00m = 0a0177
        in_use_source\x00s = 0a016912022a2a18012007280930013808
        trash\x000000000000000005\x00a\x00\x00 = 0a090805100518012201751201612a0e0803180120012801
            c00707c80704
        trash\x000000000000000005\x00a\x00\x00m = 0a0908051005180122017512016122016d
        trash\x000000000000000005\x00a\x00t\x00m = 0a090805100518012201751201611a017422016d
        trash_body\x00a\x00m = 0a027b7d
        trash_expiry = 0802
        trash_holder\x00a\x00c\x00m =
        trash_holder\x00a\x00m\x00t =
        trash_manifest\x00a\x00m = 0a09080510051801220175120910021a0173300438051a01
            621a01632201002a00
        trash_pin\x00b\x00a\x00m = 0805
        trash_referrer\x00a\x00s\x00m =
        trash_repository\x00a\x000000000000000005 = 0805
        trash_tag\x00a\x00t\x00m = 0a09080510051801220175120a0a016d10042002c00704
    "#]]
    .assert_eq(&lines);
}
