//! Golden table names, and golden encodings of keys and rows.

use std::fmt::Debug;

use expect_test::expect;
use prost::Message;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Key, Table};
use roadstead_proto::rpc::metadata::import_entry::Kind as EntryKind;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Deletion, Response};
use roadstead_proto::rpc::policy::{Policy, StoredPolicy};
use roadstead_proto::rpc::state::{self, object};

use crate::golden::{encoded, hex};

fn text(text: &str) -> String {
    text.to_owned()
}

/// Renders a key and its row.
fn line<R: Message + Default + PartialEq + Debug>(key: &Key<R>, row: &R) -> String {
    let (table, key) = (key.table().name(), hex(key.bytes()));
    let row = encoded(row);
    let or_empty = |text: String| {
        if text.is_empty() {
            "empty".to_owned()
        } else {
            text
        }
    };
    format!("{table} {} = {}\n", or_empty(key), or_empty(row))
}

fn presence(key: &Key<state::Presence>) -> String {
    line(key, &state::Presence {})
}

/// Renders the samples of a table. A new table does not compile until it has one.
fn samples(table: Table) -> String {
    let (repository, digest) = ("a/b", "sha256:d");
    match table {
        Table::Repositories => repositories(repository),
        Table::Tags => tags(repository),
        Table::TaggedBy => presence(&keys::tagged_by(repository, "sha256:m", "latest")),
        Table::Manifests => manifests(repository),
        Table::ManifestIn => presence(&keys::manifest_in("sha256:m", repository)),
        Table::ManifestBodies => {
            let body = b"{}".to_vec().into();
            line(
                &keys::manifest_body(repository, "sha256:m"),
                &state::ManifestBody { body },
            )
        }
        Table::Contents => {
            let digests = vec![text(digest), text("sha256:c")];
            line(
                &keys::contents(repository, "sha256:m"),
                &state::Contents { digests },
            )
        }
        Table::Deletions => deletions(repository),
        Table::Blobs => blobs(digest),
        Table::Committed => {
            let row = state::Committed {
                repository: text(repository),
                expires_at_ms: 3_600_000,
            };
            line(&keys::committed("u", digest), &row)
        }
        Table::Links => {
            let row = state::Link {
                linked_at_unix_ms: 1,
                hold_until_ms: 2,
                held_since_ms: None,
                pulled_at_unix_ms: 0,
            };
            line(&keys::link(repository, digest), &row)
        }
        Table::LinkedIn => presence(&keys::linked_in(digest, repository)),
        Table::References => presence(&keys::reference(repository, digest, "sha256:m")),
        Table::Referrers => presence(&keys::referrer(repository, "sha256:s", "sha256:m")),
        Table::Objects => objects(digest),
        Table::Uploads => uploads(repository),
        Table::Candidates => presence(&keys::candidate(258, repository, digest)),
        Table::Reclaimable => presence(&keys::reclaimable(258, "k")),
        Table::Events => events(),
        Table::Cursors => {
            let row = state::Cursor {
                position: 1,
                dropped: 2,
                error: text("e"),
                reconciliation: None,
                comparison: None,
                forwarding: None,
            };
            line(&keys::cursor("c"), &row)
        }
        Table::Import => line(
            &keys::import::state(),
            &state::Import {
                phase: state::import::Phase::Imported.into(),
                prefix: text("p/"),
                is_automatic: true,
            },
        ),
        Table::ImportMarks => [EntryKind::Blob, EntryKind::Manifest, EntryKind::Tag]
            .map(|kind| {
                let mark = state::ImportMark {
                    digest: text("m"),
                    tagged_at_unix_ms: Some(1),
                };
                line(&keys::import::mark(repository, kind, "n"), &mark)
            })
            .concat(),
        Table::TagHistory => presence(&keys::tag_change(repository, "t", 258)),
        Table::Requests => {
            let deletion = Deletion { is_finished: true };
            let row = Response {
                outcome: Some(Outcome::Deletion(deletion)),
            };
            line(&keys::request(1, 2, 258), &row)
        }
        Table::Members => members(),
        Table::Settings => settings(),
        Table::Clock => line(&keys::clock(), &state::Clock { now_ms: 300 }),
        Table::Unheld => presence(&keys::unheld(258, repository, "sha256:m")),
        Table::Counters => line(&keys::robot_count(), &state::Counter { value: 300 }),
        Table::Policy => policies(),
        Table::Usage => line(
            &keys::policy::usage("a"),
            &state::PrefixUsage {
                size: 300,
                limit: Some(0),
                ..Default::default()
            },
        ),
        Table::Counted => line(
            &keys::policy::counted(digest, repository),
            &state::Counter { value: 300 },
        ),
        Table::Activity => {
            let row = state::Activity {
                pulled_at_ms: 1,
                pulled_at_unix_ms: 2,
                repushed_at_ms: 3,
                ..Default::default()
            };
            line(&keys::policy::activity(repository, "sha256:m"), &row)
        }
        Table::Accounts => accounts(),
        Table::Robots => robots(),
        Table::SigningKeys => {
            let row = state::SigningKey {
                node: 3,
                algorithm: text("ES256"),
                public_key: vec![1, 2].into(),
            };
            line(&keys::signing_key("k"), &row)
        }
    }
}

/// Includes the fields that policies added to older rows.
fn policies() -> String {
    let stored = StoredPolicy {
        revision: 1,
        applied_at_unix_ms: 2,
        policy: Some(Policy::default()),
    };
    let backfill = state::UsageBackfill {
        tables_done: 1,
        from: vec![2].into(),
    };
    let repository = state::Repository {
        size: 1,
        pushed_at_unix_ms: 2,
        ..state::Repository::default()
    };
    let tag = state::Tag {
        pushed_at_ms: Some(0),
        ..state::Tag::default()
    };
    [
        line(&keys::policy::document(), &stored),
        line(&keys::policy::immutability(), &Policy::default()),
        line(&keys::policy::backfill(), &backfill),
        line(&keys::policy::revision(), &state::Counter { value: 1 }),
        line(&keys::policy::pulls_since(), &state::Counter { value: 1 }),
        line(&keys::repository("a"), &repository),
        line(&keys::tag("a", "t"), &tag),
    ]
    .concat()
}

fn events() -> String {
    let caller = state::Caller {
        user: text("u"),
        address: text("a"),
        request_id: text("r"),
        method: text("m"),
        host: text("h"),
        user_agent: text("g"),
        base_url: text("b"),
        node_address: text("n"),
        node_instance: text("i"),
        credential: String::new(),
    };
    let row = state::Event {
        sequence: 258,
        at_ms: 1,
        at_unix_ms: 2,
        kind: state::event::Kind::ManifestPush.into(),
        caller: Some(caller),
        repository: text("a/b"),
        digest: text("d"),
        media_type: text("m"),
        size: 300,
        tag: text("t"),
        previous_digest: text("p"),
        from_repository: text("f"),
        admin_call: Some(state::AdminCall {
            method: text("m"),
            arguments: text("a"),
            error: text("e"),
        }),
        notice: None,
    };
    line(&keys::event(258), &row)
        + &line(&keys::last_event(), &state::Counter { value: 258 })
        + &line(&keys::trimmed_events(), &state::Counter { value: 257 })
}

fn accounts() -> String {
    let token = state::Credential {
        id: text("i"),
        description: text("d"),
        secret_hash: vec![1, 2].into(),
        created_at_unix_ms: 1,
        expires_at_unix_ms: 2,
        ..Default::default()
    };
    let row = state::Account {
        subject: text("s"),
        groups: vec![text("g")],
        signed_in_at_unix_ms: 3,
        sessions: vec![state::Credential::default()],
        tokens: vec![token],
        admission: None,
        standing: None,
    };
    line(&keys::accounts::account("u"), &row)
}

fn robots() -> String {
    let row = state::Robot {
        version: 0,
        description: text("d"),
        secret_hash: vec![1, 2].into(),
        credential_id: text("c"),
        grants: vec![state::Grant {
            repository: text("a/*"),
            actions: vec![text("pull"), text("push")],
        }],
        created_at_unix_ms: 1,
        expires_at_unix_ms: 300,
        ..Default::default()
    };
    line(&keys::robot("ci"), &row)
}

fn repositories(repository: &str) -> String {
    let row = state::Repository {
        created_at_unix_ms: 1,
        deleting: true,
        manifests: 2,
        tags: 3,
        links: 4,
        ..state::Repository::default()
    };
    line(&keys::repository(repository), &row)
}

fn tags(repository: &str) -> String {
    let row = state::Tag {
        digest: text("sha256:m"),
        updated_at_unix_ms: 1,
        media_type: text("image"),
        size: 2,
        pushed_at_ms: None,
        is_replica: false,
        origin_unix_ms: None,
        arrived_unix_ms: 0,
        has_pull_rules: false,
        pull_rules: Vec::new(),
        dated_unix_ms: 0,
    };
    line(&keys::tag(repository, "latest"), &row)
}

fn manifests(repository: &str) -> String {
    let row = state::Manifest {
        media_type: text("image"),
        size: 2,
        subject: text("sha256:s"),
        artifact_type: text("signature"),
        annotations: [("y", "2"), ("x", "1")]
            .map(|(name, value)| (text(name), text(value)))
            .into(),
        pushed_at_unix_ms: 1,
        unheld_since_ms: Some(0),
        deleting: true,
        is_cached: false,
        is_replica: false,
        ..Default::default()
    };
    line(&keys::manifest(repository, "sha256:m"), &row)
}

/// Renders deletion rows. An empty `last_referrer` means that no referrer has been released yet.
fn deletions(repository: &str) -> String {
    let with_referrer = state::Deletion {
        last_referrer: text("sha256:r"),
        last_tag: text("t"),
        ..state::Deletion::default()
    };
    let of_repository = state::Deletion {
        last_tag: text("t"),
        last_manifest: text("sha256:m"),
        last_link: text("sha256:b"),
        ..state::Deletion::default()
    };
    let key = keys::deletion(repository, "sha256:m");
    let lines = [
        line(&key, &state::Deletion::default()),
        line(&key, &with_referrer),
        line(&keys::deletion(repository, ""), &of_repository),
    ];
    lines.concat()
}

fn blobs(digest: &str) -> String {
    let row = state::Blob {
        size: 300,
        object_key: text("k"),
        committed_at_unix_ms: 1,
        damaged: true,
        links: 2,
    };
    line(&keys::blob(digest), &row)
}

fn objects(digest: &str) -> String {
    let reclaimed = state::Reclaimed {
        since_ms: 300,
        checkpoint: vec![3, 4].into(),
        size: 0,
    };
    let sized = state::Reclaimed {
        size: 300,
        ..reclaimed.clone()
    };
    let states = [
        object::State::Uploading(text("u")),
        object::State::Live(text(digest)),
        object::State::Reclaimed(reclaimed),
        object::State::Reclaimed(sized),
    ];
    let row = |state| state::Object {
        state: Some(state),
        ..Default::default()
    };
    let lines = states.map(|state| line(&keys::object("k"), &row(state)));
    lines.concat()
}

fn uploads(repository: &str) -> String {
    let row = state::Upload {
        repository: text(repository),
        object_key: text("l"),
        algorithm: text("sha256"),
        owner: Some(state::Owner { node: 3, boot: 5 }),
        epoch: 2,
        released: true,
        offset: 300,
        hash_state: vec![1, 2].into(),
        checkpoint: vec![3, 4].into(),
        former_key: text("k"),
        started_at_unix_ms: 7,
        updated_at_ms: 8,
    };
    line(&keys::upload("u"), &row)
}

fn members() -> String {
    let row = state::Member {
        instance: text("instance"),
        address: text("host:7000"),
        boot: 5,
        lowest_serial: 6,
        feature_level_max: 2,
        version: text("0.1.0"),
        removed: true,
        dropped_boot: 4,
        dropped_serial: 3,
    };
    line(&keys::member(258), &row)
}

fn settings() -> String {
    let row = state::Settings {
        cluster_id: text("cluster"),
        incarnation: 2,
        marker_written: true,
        feature_level: 1,
        grace_ms: 86_400_000,
        ..state::Settings::default()
    };
    let later = state::Settings {
        reading_delay_ms: Some(0),
        upload_age_ms: Some(300),
        untagged: Some(state::Untagged {
            age_ms: 300,
            repositories: vec![text("a/.*"), text("b")],
        }),
        collection_paused: true,
        ..row.clone()
    };
    let restored = state::Settings {
        verify_due: true,
        ..row.clone()
    };
    let diverged = state::Settings {
        heartbeat: 300,
        outruns: 2,
        verified_ms: 300,
        ..row.clone()
    };
    [row, later, restored, diverged]
        .map(|row| line(&keys::settings(), &row))
        .concat()
}

#[test]
fn keys_and_rows_keep_their_encoding() {
    let lines = Table::ALL.map(samples).concat();
    expect![[r#"
        repositories 612f62 = 08011001180220032804
        tags 612f62006c6174657374 = 0a087368613235363a6d10011a05696d6167652002
        tagged_by 612f62007368613235363a6d006c6174657374 = empty
        manifests 612f62007368613235363a6d = 0a05696d61676510021a087368613235363a732209736967
            6e61747572652a060a01781201312a060a01791201323001
            38004001
        manifest_in 7368613235363a6d00612f62 = empty
        manifest_bodies 612f62017368613235363a6d = 0a027b7d
        contents 612f62007368613235363a6d = 0a087368613235363a640a087368613235363a63
        deletions 612f62007368613235363a6d = empty
        deletions 612f62007368613235363a6d = 0a087368613235363a72120174
        deletions 612f6200 = 1201741a087368613235363a6d22087368613235363a62
        blobs 7368613235363a64 = 08ac0212016b180120012802
        committed 75007368613235363a64 = 0a03612f621080dddb01
        links 612f62007368613235363a64 = 08011002
        linked_in 7368613235363a6400612f62 = empty
        references 612f62007368613235363a64007368613235363a6d = empty
        referrers 612f62007368613235363a73007368613235363a6d = empty
        objects 6b = 0a0175
        objects 6b = 12087368613235363a64
        objects 6b = 1a0708ac0212020304
        objects 6b = 1a0a08ac021202030418ac02
        uploads 75 = 0a03612f6212016c1a067368613235362204080310052802
            300138ac02420201024a02030452016b58076008
        candidates 0000000000000102612f62007368613235363a64 = empty
        reclaimable 00000000000001026b = empty
        events 0000000000000102 = 0882021001180220042a1b0a01751201611a017222016d2a
            01683201673a016242016e4a01693203612f623a01644201
            6d48ac025201745a01706201666a090a016d1201611a0165
        counters 6c6173745f6576656e74 = 088202
        counters 7472696d6d65645f6576656e7473 = 088102
        cursors 63 = 080110021a0165
        requests 000000000000000100000000000000020000000000000102 = 2a020801
        members 0000000000000102 = 0a08696e7374616e63651209686f73743a37303030180520
            0628023205302e312e30380140044803
        settings empty = 0a07636c75737465721002180120012880b89929
        settings empty = 0a07636c75737465721002180120012880b89929300038ac
            02420c08ac021204612f2e2a1201624801
        settings empty = 0a07636c75737465721002180120012880b899295001
        settings empty = 0a07636c75737465721002180120012880b8992960ac0268
            0270ac02
        clock empty = 08ac02
        unheld 0000000000000102612f62007368613235363a6d = empty
        counters 726f626f7473 = 08ac02
        robots 6369 = 0a0164120201021a016322110a03612f2a120470756c6c12
            0470757368280130ac02
        signing_keys 6b = 0803120545533235361a020102
        accounts 75 = 0a0173120167180322002a0e0a01691201641a0201022001
            2802
        tag_history 612f62007400fffffffffffffefd = empty
        import empty = 08031202702f1801
        import_marks 612f6200424c4f42006e = 0a016d1001
        import_marks 612f62004d414e4946455354006e = 0a016d1001
        import_marks 612f6200544147006e = 0a016d1001
        policy 646f63756d656e74 = 080110021a00
        policy 696d6d75746162696c697479 = empty
        policy 6261636b66696c6c = 0801120102
        counters 706f6c6963795f7265766973696f6e = 0801
        counters 70756c6c735f73696e6365 = 0801
        repositories 61 = c00701c80702
        tags 610074 = c00700
        usage 61 = 08ac021000
        counted 7368613235363a6400612f622f = 08ac02
        activity 612f62007368613235363a6d = 080110021803
    "#]]
    .assert_eq(&lines);
}

#[test]
fn tables_keep_their_names() {
    let names = Table::ALL.map(Table::name).join("\n");
    expect![[r#"
        repositories
        tags
        tagged_by
        manifests
        manifest_in
        manifest_bodies
        contents
        deletions
        blobs
        committed
        links
        linked_in
        references
        referrers
        objects
        uploads
        candidates
        reclaimable
        events
        cursors
        requests
        members
        settings
        clock
        unheld
        counters
        robots
        signing_keys
        accounts
        tag_history
        import
        import_marks
        policy
        usage
        counted
        activity"#]]
    .assert_eq(&names);
}
