//! Revoked signatures that a restored state does not serve. Its trash or another site may have them.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use roadstead_base::format::count;
use roadstead_cluster::metadata::recovery::trash;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Replay, read};
use roadstead_proto::Reference;
use roadstead_proto::digest_tag::{Suffix, subject_of};
use roadstead_proto::rpc::state::Manifest;
use roadstead_registry::manifests::attachments;
use roadstead_remote::image::Signatures;

use crate::removals::{Removal, Removals, is_signature};
use crate::signatures::trash_name;

/// A referrer or a value of cosign's tag, with a signature that was deleted without its image.
pub(crate) struct Absent {
    repository: String,
    reference: Reference,
    digest: String,
    /// Whether the restored state has it in the trash, from where it would return with its image.
    is_in_trash: bool,
    /// Whether the later state still has the image, so that this was no clean-up.
    is_revoked: bool,
    /// Whether nothing has its name in either state, so that its deletion can be repeated.
    is_repeatable: bool,
    /// Whether the restored state has the image. Replication ignores the signatures of others.
    has_image: bool,
}

impl Absent {
    fn name(&self) -> String {
        trash_name(&self.repository, &self.reference, &self.digest)
    }

    /// Describes what the restore leaves to an administrator.
    pub(crate) fn review(&self, rewinds_all: bool) -> Option<String> {
        if self.is_in_trash && (rewinds_all || !self.is_revoked) {
            return Some(format!(
                "the deleted signature {} comes back with its image from the trash; if it was \
                 revoked, purge it",
                self.name()
            ));
        }
        let is_forwarded = self.is_repeatable && self.has_image && !rewinds_all;
        (self.is_revoked && !is_forwarded).then(|| {
            // Another site may have merged its own signatures into the tag.
            let name = match &self.reference {
                Reference::Tag(tag) => format!("{}:{tag}", self.repository),
                Reference::Digest(_) => self.name(),
            };
            format!(
                "other sites may still have a deleted signature in {name}; to withdraw its image, \
                 run `roadstead image block` there"
            )
        })
    }
}

/// Takes signatures out of the trash of `state`, repeats their deletions, and describes that.
pub(crate) fn revoke(state: &Replay, absent: &[Absent]) -> io::Result<BTreeSet<String>> {
    state.amend(|amendment| {
        let (mut lines, mut repeated) = (BTreeSet::new(), BTreeSet::new());
        for signature in absent {
            let (repository, reference) = (&signature.repository, &signature.reference);
            if signature.is_in_trash && signature.is_revoked {
                amendment.destroy_signature(repository, reference, &signature.digest)?;
                lines.insert(format!(
                    "the deletion of {}, the signature of an image in the trash; if that was a \
                     mistake, sign the image again",
                    signature.name()
                ));
            }
            if signature.is_repeatable && repeated.insert(signature.name()) {
                amendment.repeat_deletion(repository, reference, &signature.digest)?;
            }
        }
        if !repeated.is_empty() {
            lines.insert(format!(
                "the deletion of {} that this state lacks, so that replication forwards it",
                count(repeated.len() as u64, "signature")
            ));
        }
        Ok(lines)
    })
}

/// The states that are compared.
#[derive(Clone, Copy)]
pub(crate) struct States<'a> {
    pub(crate) restored: &'a dyn View,
    /// The state whose audit log is searched.
    pub(crate) later: &'a dyn View,
    /// It may have undone a deletion of `later`.
    pub(crate) latest: &'a dyn View,
}

impl States<'_> {
    /// `revoked` has the trash names of the signatures that the restore is about to remove.
    pub(crate) fn find(self, revoked: &BTreeSet<String>) -> Result<Vec<Absent>, Fault> {
        let (removals, mut found) = (Removals::read(self.later, self.restored)?, Vec::new());
        for (repository, name, removal) in removals.iter() {
            let Ok(reference) = name.parse::<Reference>() else {
                continue;
            };
            let subject = match self.subject(repository, &reference)? {
                Some(subject) => subject,
                None if removal.is_from_restore => String::new(),
                None => continue,
            };
            if removals.holds(self.later, repository, (name, &subject))? != Some(true) {
                continue;
            }
            let is_revoked = read::manifest(self.later, repository, &subject)?.is_some();
            let [own, later, latest] = self.values(repository, &reference)?;
            let is_kept =
                own.is_some_and(|it| !revoked.contains(&trash_name(repository, &reference, &it)));
            // A restore removes cosign's whole tag, so this is no news to a state that has a later list.
            if is_kept && removal.is_from_restore {
                continue;
            }
            let is_repeatable = !is_kept && later.or(latest).is_none();
            for digest in self.withdrawn(repository, &reference, removal, is_repeatable)? {
                let attachment = (&reference, digest.as_str());
                found.push(Absent {
                    repository: repository.to_owned(),
                    reference: reference.clone(),
                    is_in_trash: trash::returns_with(
                        self.restored,
                        repository,
                        &subject,
                        attachment,
                    )?,
                    digest,
                    is_revoked,
                    is_repeatable,
                    has_image: read::manifest(self.restored, repository, &subject)?.is_some(),
                });
            }
        }
        found.sort_by_key(Absent::name);
        Ok(found)
    }

    fn all(&self) -> [&dyn View; 3] {
        [self.restored, self.later, self.latest]
    }

    /// Returns the image that a name signs, if it is known to be a signature.
    fn subject(self, repository: &str, reference: &Reference) -> Result<Option<String>, Fault> {
        Ok(match reference {
            Reference::Tag(tag) => {
                subject_of(tag.as_str(), &[Suffix::Signatures]).map(|digest| digest.to_string())
            }
            Reference::Digest(digest) => self
                .manifest(repository, digest.as_str())?
                .filter(|(row, _)| is_signature(row))
                .map(|(row, _)| row.subject),
        })
    }

    /// Returns the digest that a name has in each state.
    fn values(self, repository: &str, name: &Reference) -> Result<[Option<String>; 3], Fault> {
        let [own, later, latest] = self.all().map(|view| -> Result<_, Fault> {
            Ok(match name {
                Reference::Tag(tag) => {
                    read::tag(view, repository, tag.as_str())?.map(|it| it.digest)
                }
                Reference::Digest(digest) => {
                    read::manifest(view, repository, digest.as_str())?.map(|_| digest.to_string())
                }
            })
        });
        Ok([own?, later?, latest?])
    }

    /// Returns the former values of a name that have a signature which no state has now.
    fn withdrawn(
        self,
        repository: &str,
        reference: &Reference,
        removal: &Removal,
        is_gone: bool,
    ) -> Result<Vec<String>, Fault> {
        let present =
            BTreeSet::from_iter(self.values(repository, reference)?.into_iter().flatten());
        let mut remaining = Signatures::default();
        for digest in &present {
            remaining.add(self.list(repository, digest)?);
        }
        let mut withdrawn = Vec::new();
        for digest in removal.digests.difference(&present) {
            if is_gone || !remaining.includes(&self.list(repository, digest)?) {
                withdrawn.push(digest.clone());
            }
        }
        Ok(withdrawn)
    }

    fn list(self, repository: &str, digest: &str) -> Result<Signatures, Fault> {
        let (_, body) = self.manifest(repository, digest)?.unwrap_or_default();
        Ok(Signatures::of(&body))
    }

    /// Reads a manifest from any of the states, or from its trash.
    fn manifest(self, repository: &str, digest: &str) -> Result<Option<(Manifest, Bytes)>, Fault> {
        for view in self.all() {
            if let Some(found) = attachments::stored(view, repository, digest)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}
