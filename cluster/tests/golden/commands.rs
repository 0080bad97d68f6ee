//! One sample of each command.

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{self as rpc, Content, LinkName, ManifestName, UploadName};
use roadstead_proto::rpc::policy::{ImmutabilityRule, Policy, Quota, RetentionRule};
use roadstead_proto::rpc::state::{AdminCall, Grant, Owner};

use crate::golden::traffic;

/// Returns the index of an action in the list of samples, which has `ACTIONS` entries. A new
/// variant needs the next index and a sample.
fn sample_index(action: &Action) -> usize {
    match action {
        Action::FoundCluster(_) => 0,
        Action::StartNode(_) => 1,
        Action::ConfirmMarker(_) => 2,
        Action::ChangeSettings(_) => 3,
        Action::RaiseFeatureLevel(_) => 4,
        Action::BeginUpload(_) => 5,
        Action::CheckpointUpload(_) => 6,
        Action::ReleaseUpload(_) => 7,
        Action::ClaimUpload(_) => 8,
        Action::CommitUpload(_) => 9,
        Action::CancelUpload(_) => 10,
        Action::MountBlob(_) => 11,
        Action::DeleteBlob(_) => 12,
        Action::RenewHold(_) => 13,
        Action::MarkDamaged(_) => 14,
        Action::PutManifest(_) => 15,
        Action::DeleteManifest(_) => 16,
        Action::ContinueDeletion(_) => 17,
        Action::DeleteTag(_) => 18,
        Action::Condemn(_) => 19,
        Action::Forget(_) => 20,
        Action::DeleteRepository(_) => 21,
        Action::ExpireUploads(_) => 22,
        Action::ExpireManifests(_) => 23,
        Action::AdmitNode(_) => 24,
        Action::RemoveNode(_) => 25,
        Action::RestoreCluster(_) => 26,
        Action::ConfirmVerified(_) => 27,
        Action::CreateRobot(_) => 28,
        Action::RotateRobot(_) => 29,
        Action::RevokeRobot(_) => 30,
        Action::PublishSigningKey(_) => 31,
        Action::OpenCursor(_) => 32,
        Action::AdvanceCursor(_) => 33,
        Action::DeleteCursor(_) => 34,
        Action::TrimEvents(_) => 35,
        Action::RecordAdminCall(_) => 36,
        Action::SetTag(_) => 37,
        Action::SetPolicy(_) => 38,
        Action::RecordPulls(_) => 39,
        Action::ApplyRetention(_) => 40,
        Action::BackfillUsage(_) => 41,
        Action::ChangeAccount(_) => 42,
        Action::AdvanceImport(_) => 43,
        Action::ImportEntries(_) => 44,
        Action::ReleaseImported(_) => 45,
        Action::ForceCondemn(_) => 46,
        Action::ForceExpireManifests(_) => 47,
        Action::EvictEvents(_) => 48,
        Action::RestoreTrash(_) => 49,
        Action::PurgeTrash(_) => 50,
        Action::ExpireTrash(_) => 51,
        Action::ChangeInUse(_) => 52,
        Action::RecordScrub(_) => 53,
        Action::DeleteLastBlob(_) => 54,
        Action::RecordNotice(_) => 55,
        Action::RecordDeliveries(_) => 56,
        Action::LeaseScan(_) => 57,
        Action::RenewScan(_) => 58,
        Action::FinishScan(_) => 59,
        Action::RequestScans(_) => 60,
        Action::RecordUse(_) => 61,
        Action::RecordSighting(_) => 62,
        Action::ChangeMove(_) => 63,
        Action::ChangeResources(_) => 64,
        Action::SetDescription(_) => 65,
        Action::RenewTrash(_) => 66,
        Action::AcceptRestore(_) => 67,
        Action::AdvanceCursors(_) => 68,
        Action::CopyAccounts(_) => 69,
        Action::RecordComparison(_) => 70,
        Action::RecordRefusal(_) => 71,
        Action::ChangePair(_) => 72,
        Action::RecordPush(_) => 73,
        Action::RecordTraffic(_) => 74,
        Action::RecordSizes(_) => 75,
    }
}

const ACTIONS: usize = 76;

pub(super) fn owner() -> Option<Owner> {
    Some(Owner { node: 3, boot: 5 })
}

pub(super) fn text(text: &str) -> String {
    text.to_owned()
}

fn cluster_actions() -> Vec<Action> {
    vec![
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: text("cluster"),
            grace_ms: 86_400_000,
            feature_level: 1,
        }),
        Action::StartNode(rpc::StartNode {
            node: 3,
            instance: text("instance"),
            address: text("host:7000"),
            feature_level_max: 2,
            version: text("0.1.0"),
        }),
        Action::ConfirmMarker(rpc::ConfirmMarker {
            cluster_id: text("cluster"),
            incarnation: 2,
        }),
        Action::ChangeSettings(rpc::ChangeSettings {
            grace_ms: Some(0),
            ..rpc::ChangeSettings::default()
        }),
        Action::RaiseFeatureLevel(rpc::RaiseFeatureLevel { level: 2 }),
    ]
}

fn upload_actions() -> Vec<Action> {
    vec![
        Action::BeginUpload(rpc::BeginUpload {
            upload: text("u"),
            repository: text("a/b"),
            object_key: text("k"),
            algorithm: text("sha256"),
            owner: owner(),
        }),
        Action::CheckpointUpload(rpc::CheckpointUpload {
            upload: text("u"),
            epoch: 2,
            offset: 300,
            hash_state: vec![1, 2].into(),
            checkpoint: vec![3, 4].into(),
        }),
        Action::ReleaseUpload(rpc::ReleaseUpload {
            upload: text("u"),
            epoch: 2,
            offset: 300,
            hash_state: vec![1, 2].into(),
            checkpoint: vec![3, 4].into(),
        }),
        Action::ClaimUpload(rpc::ClaimUpload {
            upload: text("u"),
            epoch_seen: 2,
            owner: owner(),
            fresh_key: text("l"),
        }),
        Action::CommitUpload(rpc::CommitUpload {
            upload: text("u"),
            epoch: 2,
            digest: text("sha256:d"),
            size: 300,
            repository: text("a/b"),
        }),
        Action::CancelUpload(rpc::CancelUpload {
            upload: text("u"),
            epoch: 2,
        }),
    ]
}

fn blob_actions() -> Vec<Action> {
    vec![
        Action::MountBlob(rpc::MountBlob {
            repository: text("a/b"),
            from: text("c"),
            digest: text("sha256:d"),
        }),
        Action::DeleteBlob(rpc::DeleteBlob {
            repository: text("a/b"),
            digest: text("sha256:d"),
        }),
        Action::RenewHold(rpc::RenewHold {
            repository: text("a/b"),
            digests: vec![text("sha256:d"), text("sha256:e")],
        }),
        Action::MarkDamaged(rpc::MarkDamaged {
            digest: text("sha256:d"),
            object_key: text("k"),
            sound: false,
        }),
    ]
}

fn manifest_actions() -> Vec<Action> {
    let content = |digest, is_manifest, is_required| Content {
        digest: text(digest),
        is_manifest,
        is_required,
    };
    vec![
        Action::PutManifest(rpc::PutManifest {
            repository: text("a/b"),
            digest: text("sha256:m"),
            media_type: text("image"),
            body: b"{}".to_vec().into(),
            subject: text("sha256:s"),
            artifact_type: text("signature"),
            annotations: [("y", "2"), ("x", "1")]
                .map(|(name, value)| (text(name), text(value)))
                .into(),
            contents: vec![
                content("sha256:d", false, true),
                content("sha256:c", true, false),
            ],
            tags: vec![text("latest"), text("1")],
            is_cached: false,
            replica_unix_ms: None,
            origin_unix_ms: 0,
            omitted: [].into(),
        }),
        Action::DeleteManifest(rpc::DeleteManifest {
            repository: text("a/b"),
            digest: text("sha256:m"),
            cause: 0,
            forwarded: None,
        }),
        Action::ContinueDeletion(rpc::ContinueDeletion {
            repository: text("a/b"),
            digest: text("sha256:m"),
        }),
        Action::DeleteTag(rpc::DeleteTag {
            repository: text("a/b"),
            tag: text("latest"),
            cause: 0,
            forwarded: None,
        }),
        Action::Condemn(rpc::Condemn {
            links: vec![LinkName {
                repository: text("a/b"),
                digest: text("sha256:d"),
            }],
        }),
        Action::Forget(rpc::Forget {
            object_keys: vec![text("k"), text("l")],
        }),
        Action::DeleteRepository(rpc::DeleteRepository {
            repository: text("a/b"),
            purge: false,
        }),
    ]
}

fn expiry_actions() -> Vec<Action> {
    vec![
        Action::ExpireUploads(rpc::ExpireUploads {
            uploads: vec![UploadName {
                upload: text("u"),
                epoch: 2,
            }],
        }),
        Action::ExpireManifests(rpc::ExpireManifests {
            manifests: vec![ManifestName {
                repository: text("a/b"),
                digest: text("sha256:m"),
            }],
        }),
    ]
}

fn joining_actions() -> Vec<Action> {
    vec![Action::AdmitNode(rpc::AdmitNode {
        instance: text("instance"),
        address: text("host:7400"),
        feature_level_max: 2,
        version: text("0.1.0"),
    })]
}

fn leaving_actions() -> Vec<Action> {
    vec![
        Action::RemoveNode(rpc::RemoveNode { node: 3 }),
        Action::RestoreCluster(rpc::RestoreCluster {
            cluster_id: text("cluster"),
            incarnation: 4,
            node: 5,
            instance: text("instance"),
            address: text("host:7400"),
        }),
        Action::ConfirmVerified(rpc::ConfirmVerified { outruns: 0 }),
    ]
}

fn credential_actions() -> Vec<Action> {
    vec![
        Action::CreateRobot(rpc::CreateRobot {
            name: text("ci"),
            description: text("d"),
            secret_hash: vec![1, 2].into(),
            credential_id: text("c"),
            grants: vec![Grant {
                repository: text("a/*"),
                actions: vec![text("pull"), text("push")],
            }],
            expires_at_unix_ms: 300,
            created_by: String::new(),
        }),
        Action::RotateRobot(rpc::RotateRobot {
            name: text("ci"),
            secret_hash: vec![1, 2].into(),
            credential_id: text("c"),
            expires_at_unix_ms: Some(0),
            rotated_by: String::new(),
        }),
        Action::RevokeRobot(rpc::RevokeRobot { name: text("ci") }),
        Action::PublishSigningKey(rpc::PublishSigningKey {
            node: 3,
            key_id: text("k"),
            algorithm: text("ES256"),
            public_key: vec![1, 2].into(),
        }),
    ]
}

fn event_actions() -> Vec<Action> {
    vec![
        Action::OpenCursor(rpc::OpenCursor { name: text("c") }),
        Action::AdvanceCursor(rpc::AdvanceCursor {
            name: text("c"),
            position: 300,
            error: text("e"),
            reconciliation: None,
            forwarding: None,
        }),
        Action::DeleteCursor(rpc::DeleteCursor { name: text("c") }),
        Action::TrimEvents(rpc::TrimEvents {
            before_ms: 1,
            keep_max: 2,
        }),
        Action::RecordAdminCall(AdminCall {
            method: text("m"),
            arguments: text("a"),
            error: text("e"),
        }),
        Action::SetTag(rpc::SetTag {
            repository: text("a/b"),
            tag: text("t"),
            digest: text("sha256:m"),
        }),
    ]
}

fn forced_actions() -> Vec<Action> {
    vec![
        Action::ForceCondemn(rpc::ForceCondemn {
            links: vec![Default::default()],
            before_ms: 7,
        }),
        Action::ForceExpireManifests(rpc::ForceExpireManifests {
            manifests: vec![Default::default()],
            before_ms: 7,
        }),
    ]
}

fn policy_actions() -> Vec<Action> {
    let mut policy = Policy::default();
    policy.immutability.push(ImmutabilityRule {
        repositories: vec![text("a/*")],
        tags: vec![text("v*")],
        except: vec![text("v0")],
        ..Default::default()
    });
    policy.retention.push(RetentionRule {
        repositories: vec![text("b")],
        keep_last: 1,
        keep_pushed_within_ms: 2,
        keep_pulled_within_ms: 3,
        keep_tags: vec![text("t")],
        keep_nothing: true,
        uses_creation_time: false,
        ..Default::default()
    });
    policy.quotas.push(Quota {
        prefix: text("a"),
        size: 300,
    });
    vec![
        Action::SetPolicy(policy),
        Action::RecordPulls(rpc::RecordPulls {
            manifests: vec![rpc::ManifestName {
                repository: text("a/b"),
                digest: text("sha256:m"),
            }],
            is_incomplete: true,
            ..Default::default()
        }),
        Action::ApplyRetention(rpc::ApplyRetention {
            revision: 1,
            repository: text("a/b"),
            removals: vec![rpc::Removal {
                tag: text("t"),
                digest: text("sha256:m"),
                used_at_ms: 300,
                is_untagged: false,
            }],
            requested: String::new(),
            project_versions: Vec::new(),
            run: 0,
        }),
        Action::BackfillUsage(rpc::BackfillUsage {}),
    ]
}

fn import_actions() -> Vec<Action> {
    let blob = rpc::AdoptedBlob {
        digest: text("b"),
        object_key: text("k"),
        size: 1,
    };
    let entry = rpc::ImportEntry {
        kind: rpc::import_entry::Kind::Tag.into(),
        name: text("t"),
        digest: text("m"),
        previous: text("n"),
        modified_unix_ms: 3,
        blobs: vec![blob],
        manifests: vec![Default::default()],
        origin_unix_ms: None,
    };
    vec![
        Action::AdvanceImport(rpc::AdvanceImport {
            import: Some(Default::default()),
        }),
        Action::ImportEntries(rpc::ImportEntries {
            repository: text("r"),
            entries: vec![entry],
        }),
        Action::ReleaseImported(rpc::ReleaseImported {
            objects: [(text("k"), 1)].into(),
        }),
    ]
}

pub(super) fn samples() -> Vec<Action> {
    [
        cluster_actions(),
        upload_actions(),
        blob_actions(),
        manifest_actions(),
        expiry_actions(),
        joining_actions(),
        leaving_actions(),
        credential_actions(),
        event_actions(),
        policy_actions(),
        vec![Action::ChangeAccount(rpc::ChangeAccount {
            user: text("u"),
            change: None,
        })],
        import_actions(),
        forced_actions(),
        vec![Action::EvictEvents(rpc::EvictEvents {
            sequences: vec![1, 2],
        })],
        crate::golden::trash::actions(),
        vec![Action::RecordScrub(roadstead_proto::rpc::state::Scrub {
            started_unix_ms: 7,
            position: text("d"),
            completed_unix_ms: 5,
        })],
        vec![Action::DeleteLastBlob(rpc::DeleteBlob {
            repository: text("a"),
            digest: text("d"),
        })],
        crate::golden::webhooks::actions(),
        crate::golden::scans::actions(),
        vec![Action::RecordUse(rpc::RecordUse {
            owner: Some(rpc::record_use::Owner::User(text("u"))),
            credential_id: text("c"),
        })],
        vec![crate::golden::gate::sighting("a", 5)],
        vec![crate::golden::store_move::start()],
        vec![crate::golden::resources::action()],
        vec![crate::golden::descriptions::action()],
        vec![
            Action::RenewTrash(rpc::RenewTrash {
                repository: text("a"),
                items: vec![rpc::TrashItem::default()],
            }),
            Action::AcceptRestore(rpc::AcceptRestore {}),
            Action::AdvanceCursors(rpc::AdvanceCursors {
                cursors: vec![rpc::AdvanceCursor {
                    name: text("c"),
                    position: 1,
                    ..Default::default()
                }],
            }),
        ],
        crate::golden::exports::actions(),
        vec![crate::golden::gate::refusal(), crate::golden::pair::join()],
        vec![crate::golden::pushes::record("t", 300)],
        vec![traffic::pull(3, 75), traffic::size(75, 9)],
    ]
    .concat()
}

#[test]
fn every_action_has_a_sample() {
    let indexes: Vec<_> = samples().iter().map(sample_index).collect();
    assert_eq!(indexes, Vec::from_iter(0..ACTIONS));
}
