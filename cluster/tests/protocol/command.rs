//! The model's commands, which are small enough to be part of a hash key, and their conversion to
//! real commands. Their semantics are defined only by `apply`, and for seeded bugs by `mistake.rs`.

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{
    BeginUpload, CancelUpload, CheckpointUpload, ClaimUpload, CommitUpload, Condemn, Content,
    DeleteManifest, ForceCondemn, Forget, LinkName, MountBlob, PutManifest, ReleaseUpload,
    RenewHold,
};
use roadstead_proto::rpc::state::Owner;

use super::universe::{DIGEST, KEYS, MANIFESTS, NOW_MS, REPOSITORIES, Set, UPLOADS};

/// A command of the model. Numbers are indexes into the lists in `universe.rs`, and an owner is the
/// number of its session.
#[rustfmt::skip]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Command {
    BeginUpload { upload: u8, repository: u8, key: u8, owner: u8 },
    CheckpointUpload { upload: u8, epoch: u8 },
    ReleaseUpload { upload: u8, epoch: u8 },
    ClaimUpload { upload: u8, epoch_seen: u8, owner: u8, fresh_key: u8 },
    CommitUpload { upload: u8, epoch: u8, repository: u8 },
    CancelUpload { upload: u8, epoch: u8 },
    MountBlob,
    RenewHold { repository: u8 },
    PutManifest { manifest: u8 },
    DeleteManifest { manifest: u8 },
    Condemn { links: Set },
    /// With `--older-than 0s`, which removes the most.
    ForceCondemn { links: Set },
    Forget { keys: Set },
    /// A command that is stamped one tick later and changes nothing else.
    Advance,
    /// Seeded bug: like `Condemn`, but without rechecking the links.
    CondemnUnchecked { links: Set },
    /// Seeded bug: like `ClaimUpload`, but keeps the key even if the upload was not released.
    ClaimKeepingKey { upload: u8, epoch_seen: u8, owner: u8 },
    /// Seeded bug: like `CommitUpload`, but a recorded commit succeeds without checking its link.
    CommitUnchecked { upload: u8, epoch: u8, repository: u8 },
}

fn name(names: &[&str], number: u8) -> String {
    names[usize::from(number)].to_owned()
}

fn owner(session: u8) -> Option<Owner> {
    let (node, boot) = (u64::from(session) + 1, 1);
    Some(Owner { node, boot })
}

impl Command {
    /// Returns the real command. For a seeded bug, this is the command that the bug executes
    /// incorrectly.
    pub(super) fn action(self) -> Action {
        match self {
            Self::BeginUpload {
                upload,
                repository,
                key,
                owner: session,
            } => Action::BeginUpload(BeginUpload {
                upload: name(&UPLOADS, upload),
                repository: name(&REPOSITORIES, repository),
                object_key: name(&KEYS, key),
                algorithm: "sha256".to_owned(),
                owner: owner(session),
            }),
            Self::CheckpointUpload { upload, epoch } => {
                Action::CheckpointUpload(CheckpointUpload {
                    upload: name(&UPLOADS, upload),
                    epoch: epoch.into(),
                    offset: 1,
                    hash_state: b"state".as_slice().into(),
                    checkpoint: b"checkpoint".as_slice().into(),
                })
            }
            Self::ReleaseUpload { upload, epoch } => Action::ReleaseUpload(ReleaseUpload {
                upload: name(&UPLOADS, upload),
                epoch: epoch.into(),
                offset: 1,
                hash_state: b"state".as_slice().into(),
                checkpoint: b"checkpoint".as_slice().into(),
            }),
            Self::ClaimUpload {
                upload,
                epoch_seen,
                owner,
                fresh_key,
            } => claim(upload, epoch_seen, owner, name(&KEYS, fresh_key)),
            Self::ClaimKeepingKey {
                upload,
                epoch_seen,
                owner,
            } => claim(upload, epoch_seen, owner, String::new()),
            Self::CommitUpload {
                upload,
                epoch,
                repository,
            }
            | Self::CommitUnchecked {
                upload,
                epoch,
                repository,
            } => Action::CommitUpload(CommitUpload {
                upload: name(&UPLOADS, upload),
                epoch: epoch.into(),
                digest: DIGEST.to_owned(),
                size: 1,
                repository: name(&REPOSITORIES, repository),
            }),
            Self::CancelUpload { upload, epoch } => Action::CancelUpload(CancelUpload {
                upload: name(&UPLOADS, upload),
                epoch: epoch.into(),
            }),
            Self::MountBlob => Action::MountBlob(MountBlob {
                repository: name(&REPOSITORIES, 1),
                from: name(&REPOSITORIES, 0),
                digest: DIGEST.to_owned(),
            }),
            Self::RenewHold { repository } => Action::RenewHold(RenewHold {
                repository: name(&REPOSITORIES, repository),
                digests: vec![DIGEST.to_owned()],
            }),
            Self::PutManifest { manifest } => put(manifest),
            Self::DeleteManifest { manifest } => {
                let (repository, digest) = MANIFESTS[usize::from(manifest)];
                Action::DeleteManifest(DeleteManifest {
                    repository: name(&REPOSITORIES, repository),
                    digest: digest.to_owned(),
                    cause: 0,
                    forwarded: None,
                })
            }
            Self::Condemn { links } | Self::CondemnUnchecked { links } => {
                Action::Condemn(Condemn {
                    links: link_names(links),
                })
            }
            Self::ForceCondemn { links } => Action::ForceCondemn(ForceCondemn {
                links: link_names(links),
                before_ms: NOW_MS,
            }),
            Self::Forget { keys } => forget(keys),
            Self::Advance => forget(Set::default()),
        }
    }
}

fn claim(upload: u8, epoch_seen: u8, session: u8, fresh_key: String) -> Action {
    Action::ClaimUpload(ClaimUpload {
        upload: name(&UPLOADS, upload),
        epoch_seen: epoch_seen.into(),
        owner: owner(session),
        fresh_key,
    })
}

fn put(manifest: u8) -> Action {
    let (repository, digest) = MANIFESTS[usize::from(manifest)];
    let content = Content {
        digest: DIGEST.to_owned(),
        is_manifest: false,
        is_required: true,
    };
    Action::PutManifest(PutManifest {
        repository: name(&REPOSITORIES, repository),
        digest: digest.to_owned(),
        media_type: "image".to_owned(),
        body: b"body".as_slice().into(),
        contents: vec![content],
        ..PutManifest::default()
    })
}

fn link_names(links: Set) -> Vec<LinkName> {
    let link = |repository| LinkName {
        repository: name(&REPOSITORIES, repository),
        digest: DIGEST.to_owned(),
    };
    links.iter().map(link).collect()
}

fn forget(keys: Set) -> Action {
    Action::Forget(Forget {
        object_keys: keys.iter().map(|key| name(&KEYS, key)).collect(),
    })
}
