//! The command and the rows of replicated resources.

use expect_test::expect;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::{Table, View};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc};
use roadstead_proto::rpc::policy::{Policy, Quota};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Change, ChangeResources, Group, Member, Part, Project, Resource, Robot, RobotSecret, Settings,
    User,
};
use roadstead_proto::rpc::state::Grant;

use crate::golden::{encoded, hex, replay};

fn put(name: &str, spec: Spec) -> Change {
    let resource = Resource {
        name: name.into(),
        spec: Some(spec),
    };
    Change {
        kind: roadstead_cluster::resources::kind_of(&resource).into(),
        name: name.into(),
        resource: Some(resource),
        ..Change::default()
    }
}

fn robot(previous_credential_id: &str) -> Change {
    let spec = Robot {
        description: "d".into(),
        grants: vec![Grant {
            repository: "p".into(),
            actions: vec!["a".into()],
        }],
        ..Default::default()
    };
    Change {
        summary: "s".into(),
        previous_credential_id: previous_credential_id.into(),
        secret: Some(RobotSecret {
            secret_hash: "h".into(),
            credential_id: "c".into(),
            expires_at_unix_ms: 9,
            ..Default::default()
        }),
        ..put("p+r", Spec::Robot(spec))
    }
}

pub(crate) fn action() -> Action {
    Action::ChangeResources(ChangeResources {
        revision: 1,
        changes: vec![Change {
            requires_empty: true,
            ..robot("b")
        }],
    })
}

pub(super) fn changes() -> Vec<Change> {
    let project = Project {
        description: "d".into(),
        visibility: 2,
        quota: Some(7),
        members: vec![Member {
            user: "u".into(),
            group: "g".into(),
            role: 3,
            repositories: vec!["p".into()],
            ..Default::default()
        }],
        policy: Some(Policy {
            quotas: vec![Quota {
                prefix: "p/q".into(),
                size: 5,
            }],
            ..Policy::default()
        }),
        ..Default::default()
    };
    let user = User {
        description: "d".into(),
        password_hash: "h".into(),
        password: String::new(),
        is_disabled: true,
        ..Default::default()
    };
    let group = Group {
        description: "d".into(),
        members: vec!["u".into()],
    };
    vec![
        put("u", Spec::User(user)),
        put("g", Spec::Group(group)),
        put("p", Spec::Project(project)),
        robot(""),
    ]
}

#[test]
fn the_rows_and_responses_of_resources_keep_their_encoding() {
    let change = |revision, changes| Action::ChangeResources(ChangeResources { revision, changes });
    let actions = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 3,
        }),
        change(0, changes()),
        // These are refused whole: a stale revision, and a robot with another credential.
        change(0, vec![put("x", Spec::User(User::default()))]),
        change(1, vec![put("x", Spec::User(User::default())), robot("b")]),
    ];
    let (state, mut lines) = replay(actions);
    assert_eq!(invariant::check(&state).unwrap(), [] as [&str; 0]);
    for (table, prefix) in [
        (Table::Counters, "project"),
        (Table::Counters, "resource"),
        (Table::Robots, ""),
        (Table::Usage, ""),
    ] {
        for (key, row) in state
            .scan(table, prefix.as_bytes(), &[], usize::MAX)
            .unwrap()
        {
            lines += &format!("{} = {}\n", key.escape_ascii(), hex(&row));
        }
    }
    lines += &encoded(&rpc::ApplyRetention {
        project_versions: vec![0, 1],
        ..Default::default()
    });
    expect![[r#"
        1200
        1200
        0a03089003
        0a03089003
        project_policy\x00p = 080110021a101a070a03702f7110051a050a01701007
        resource\x001\x00p = 0a240a0170121f0a016410021807220b0a01751201671803
            2201702a091a070a03702f71100510011802220175280232
            0175
        resource\x002\x00u = 0a0d0a01751a080a01641201682001100118022201752802
            320175
        resource\x003\x00g = 0a0b0a016722060a01641201751001180222017528023201
            75
        resource_journal\x001 = 0a0508021201750a0508031201670a050801120170
        resource_revision = 0801
        p+r = 0a01641201681a016322060a017012016128023009820f01
            75801901
        p = 1007
        p/q = 1005
        8219020001"#]]
    .assert_eq(&lines);
}

#[test]
fn imported_credentials_keep_their_encoding() {
    let change = |revision, changes| Action::ChangeResources(ChangeResources { revision, changes });
    let spec = Spec::Robot(Robot {
        login: Some("l".into()),
        is_disabled: true,
        ..Default::default()
    });
    let with_secret = |hash: &'static str, previous: &str, id: &str| Change {
        previous_credential_id: previous.into(),
        secret: Some(RobotSecret {
            secret_hash: hash.into(),
            credential_id: id.into(),
            ..Default::default()
        }),
        ..put("r", spec.clone())
    };
    let user = |hash: &str| {
        let user = User {
            password_hash: hash.into(),
            ..Default::default()
        };
        put("u", Spec::User(user))
    };
    let actions = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 4,
        }),
        change(0, vec![with_secret("pbkdf2:r", "", "b"), user("pbkdf2:u")]),
        change(1, vec![with_secret("h", "b", "c"), user("h")]),
    ];
    let (state, _) = replay(actions);
    assert_eq!(invariant::check(&state).unwrap(), [] as [&str; 0]);
    let mut lines = String::new();
    for prefix in ["robot_login", "withdrawn_hash"] {
        let rows = state.scan(Table::Counters, prefix.as_bytes(), &[], usize::MAX);
        for (key, row) in rows.unwrap() {
            lines += &format!("{} = [{}]\n", key.escape_ascii(), hex(&row));
        }
    }
    let row = roadstead_cluster::read::robot(&state, "r")
        .unwrap()
        .unwrap();
    lines += &encoded(&roadstead_proto::rpc::state::Robot {
        login: row.login,
        is_disabled: row.is_disabled,
        ..Default::default()
    });
    lines += "\n";
    lines += &encoded(&with_secret("h", "", "c").resource.unwrap());
    expect![[r#"
        robot_login\x00l = [0804120172]
        withdrawn_hash\x00568e05bdfd18f82e727d077c7db472f396dbba6e3daaa4890ddc5922fdab84e1 = []
        withdrawn_hash\x009f3751692ec70166a0f89341b7108e8eb55ff5049652648a35dc5c5bffc90bb4 = []
        c22a016cc82a01
        0a01722a07c22a016cc82a01"#]]
    .assert_eq(&lines);
}

#[test]
fn the_fields_of_level_5_keep_their_encoding() {
    let part = Part::Platform.into();
    let robot = Robot {
        part,
        ..Robot::default()
    };
    let webhook = Settings {
        part,
        ..Settings::default()
    };
    let user = User {
        former_hashes: vec!["h".into()],
        ..User::default()
    };
    let project = Project {
        seeded: vec!["s".into()],
        ..Project::default()
    };
    let row = roadstead_proto::rpc::state::Robot {
        belongs_to_platform: true,
        ..Default::default()
    };
    let lines = [
        encoded(&robot),
        encoded(&webhook),
        encoded(&user),
        encoded(&row),
        encoded(&project),
    ];
    expect!["b02c01 b02c01 b22c0168 b02c01 ba2c0173"].assert_eq(&lines.join(" "));
}

#[test]
fn deleted_names_keep_their_encoding_and_are_recorded_from_level_5() {
    let change = |revision, changes| Action::ChangeResources(ChangeResources { revision, changes });
    let mut lines = String::new();
    for feature_level in [4, 5] {
        let found = Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level,
        });
        let deletions = changes().into_iter().take(2).map(|creation| Change {
            resource: None,
            ..creation
        });
        let (state, _) = replay([found, change(0, changes()), change(1, deletions.collect())]);
        let rows = state.scan(Table::Counters, b"deleted_name", &[], usize::MAX);
        for (key, row) in rows.unwrap() {
            lines += &format!("{feature_level}: {} = {}\n", key.escape_ascii(), hex(&row));
        }
    }
    expect![[r"
        5: deleted_name\x002\x00u = 0a01751a07120168b22c0168
        5: deleted_name\x003\x00g = 0a01672200
    "]]
    .assert_eq(&lines);
}
