//! The signatures that were deleted after a restored state. Deleting one is how it is revoked.

use std::collections::{BTreeSet, HashMap};
use std::io;

use roadstead_cluster::metadata::recovery::{carry, trash};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Replay, events, read};
use roadstead_gate::signatures::signature_tag;
use roadstead_proto::Reference;
use roadstead_proto::digest_tag::{Suffix, subject_of};
use roadstead_registry::manifests::attachments::is_dropped;
use roadstead_remote::image::Signatures;

use crate::removals::{Removals, is_signature};

/// A signature of the restored state that a later state has deleted without its image.
pub(crate) struct Deleted {
    repository: String,
    subject: String,
    reference: Reference,
    digest: String,
    /// Whether the deletion certainly withdrew trust. It need not have if the image was then signed
    /// again, or if a cache evicted the signature.
    pub(crate) is_revoked: bool,
    /// Whether the image is in the trash, from where it would bring the signature back.
    is_image_in_trash: bool,
}

impl Deleted {
    /// Returns the name under which the trash has the signature.
    pub(crate) fn name(&self) -> String {
        trash_name(&self.repository, &self.reference, &self.digest)
    }

    /// Describes the return of the signature, for review.
    pub(crate) fn describe_return(&self) -> String {
        format!(
            "a deleted signature of {}@{} comes back; to withdraw the image, run `roadstead image block`",
            self.repository, self.subject
        )
    }
}

pub(crate) fn trash_name(repository: &str, reference: &Reference, digest: &str) -> String {
    match reference {
        Reference::Tag(tag) => format!("{repository}:{tag}@{digest}"),
        Reference::Digest(digest) => format!("{repository}@{digest}"),
    }
}

/// Removes signatures from `state`, and describes that.
pub(crate) fn revoke(state: &Replay, revoked: &[Deleted]) -> io::Result<BTreeSet<String>> {
    if revoked.is_empty() {
        return Ok(BTreeSet::new());
    }
    let references = revoked
        .iter()
        .map(|signature| (signature.repository.as_str(), &signature.reference));
    let run = state.amend(|amendment| {
        let run = amendment.remove_signatures(&Vec::from_iter(references))?;
        for it in revoked.iter().filter(|it| it.is_image_in_trash) {
            amendment.destroy_signature(&it.repository, &it.reference, &it.digest)?;
        }
        Ok(run)
    })?;
    let (mut lines, mut restorable) = (BTreeSet::new(), BTreeSet::new());
    for signature in revoked {
        let remedy = if run.is_some() && !signature.is_image_in_trash {
            restorable.insert(signature.name());
            format!("run `roadstead trash restore {}`", signature.name())
        } else {
            "sign the image again".to_owned()
        };
        lines.insert(format!(
            "the deletion of a signature of {}@{}; if that was a mistake, {remedy}",
            signature.repository, signature.subject
        ));
    }
    if let (Some(run), count @ 2..) = (run, restorable.len()) {
        lines.insert(format!(
            "the deletion of these {count} signatures; only if none of them was revoked, run \
             `roadstead trash restore --run {run}`"
        ));
    }
    Ok(lines)
}

/// Returns the signatures of `restored` that `later` has deleted without their images.
pub(crate) fn deleted(later: &dyn View, restored: &dyn View) -> Result<Vec<Deleted>, Fault> {
    let (has_events, mut found) = (events::bounds(restored)?.last > 0, Vec::new());
    let fork_unix_ms = carry::fork_unix_ms(restored, later)?;
    let removals = Removals::read(later, restored)?;
    let unsigned_unix_ms = removals.by_image(later, restored)?;
    for key in restored.keys(&keys::repositories(), &[], usize::MAX)? {
        let repository = keys::last_part(&key);
        for subject in signed_images(restored, &repository)? {
            let mut own = Signed::read(restored, &repository, &subject)?;
            // A client that deletes only the image leaves its signatures in place.
            let removed_image = trash::removed_manifest(restored, &repository, &subject)?;
            if let Some((row, _)) = &removed_image {
                own.pushed_at_unix_ms = Some(row.pushed_at_unix_ms);
            }
            let other = Signed::read(later, &repository, &subject)?;
            let is_same_image = own.pushed_at_unix_ms == other.pushed_at_unix_ms
                && other.missing_from(&own).is_empty();
            let withdrawn_unix_ms = unsigned_unix_ms
                .get(&(repository.as_str(), subject.clone()))
                .filter(|_| other.tagged.is_none() && other.referrers.is_empty());
            for signature in own.missing_from(&other) {
                // After an earlier restore, the later state may never have had it. Deleting all that
                // it did have is a revocation of the image.
                let was_known = fork_unix_ms.is_none_or(|fork| signature.stored_unix_ms <= fork)
                    || withdrawn_unix_ms.is_some_and(|time| signature.stored_unix_ms <= *time);
                let removed_ms = removals.time_of(&repository, &signature.reference);
                let holds = removals.holds(later, &repository, (&signature.reference, &subject))?;
                let is_deleted = match (own.pushed_at_unix_ms, other.pushed_at_unix_ms) {
                    (_, None) => holds == Some(true),
                    _ if holds == Some(false) => false,
                    _ if holds.is_none() && is_dropped(later, &repository, &subject)? => false,
                    (None, Some(_)) => removed_ms.is_some(),
                    (Some(_), Some(_)) => was_known || removed_ms.is_some(),
                };
                // A list that has only shrunk may have lost a signature that `restored` lacks too.
                let is_certain = was_known || removed_ms.is_some() && other.tagged.is_none();
                if is_deleted {
                    let invalid = |_| Fault::Corrupt(format!("{repository} has an invalid name"));
                    found.push(Deleted {
                        repository: repository.clone(),
                        subject: subject.clone(),
                        reference: signature.reference.parse().map_err(invalid)?,
                        digest: signature.digest.clone(),
                        // Without events, an earlier restore cannot be recognized.
                        is_revoked: has_events
                            && is_certain
                            && is_same_image
                            && !signature.is_cached,
                        is_image_in_trash: removed_image.is_some(),
                    });
                }
            }
        }
    }
    Ok(found)
}

/// Describes each image of `restored` that has another signature in `latest`.
pub(crate) fn lost(latest: &dyn View, restored: &dyn View) -> Result<Vec<String>, Fault> {
    let mut lines = Vec::new();
    for key in restored.keys(&keys::repositories(), &[], usize::MAX)? {
        let repository = keys::last_part(&key);
        for subject in signed_images(latest, &repository)? {
            let own = Signed::read(restored, &repository, &subject)?;
            let other = Signed::read(latest, &repository, &subject)?;
            let lost = other.missing_from(&own);
            if own.pushed_at_unix_ms.is_some() && lost.iter().any(|it| !it.is_cached) {
                lines.push(format!(
                    "{repository}@{subject} loses a signature. Other sites keep their copies of it, \
                     so to withdraw the image later, block it at each site"
                ));
            }
        }
    }
    Ok(lines)
}

fn signed_images(view: &dyn View, repository: &str) -> Result<BTreeSet<String>, Fault> {
    let mut subjects = BTreeSet::new();
    for (_, row) in view.rows(&keys::manifests(repository), &[], usize::MAX)? {
        if is_signature(&row) {
            subjects.insert(row.subject);
        }
    }
    let tags = keys::tags_beginning(repository, "sha256-");
    for key in view.keys(&tags, &[], usize::MAX)? {
        let subject = subject_of(&keys::last_part(&key), &[Suffix::Signatures]);
        subjects.extend(subject.map(|digest| digest.to_string()));
    }
    Ok(subjects)
}

/// A manifest with signatures: a referrer, or the one under cosign's tag.
struct Signature {
    reference: String,
    digest: String,
    stored_unix_ms: u64,
    is_cached: bool,
}

/// An image and its signatures in one state.
#[derive(Default)]
struct Signed {
    /// `None` if the state lacks the image.
    pushed_at_unix_ms: Option<u64>,
    referrers: HashMap<String, Signature>,
    tagged: Option<Signature>,
    /// The layers of `tagged`.
    list: Signatures,
}

impl Signed {
    fn read(view: &dyn View, repository: &str, subject: &str) -> Result<Self, Fault> {
        let image = read::manifest(view, repository, subject)?;
        let mut signed = Self {
            pushed_at_unix_ms: image.map(|row| row.pushed_at_unix_ms),
            ..Self::default()
        };
        for key in view.keys(&keys::referrers(repository, subject), &[], usize::MAX)? {
            let digest = keys::last_part(&key);
            if let Some(row) = read::manifest(view, repository, &digest)?
                && is_signature(&row)
            {
                let signature = Signature {
                    reference: digest.clone(),
                    digest: digest.clone(),
                    stored_unix_ms: row.pushed_at_unix_ms,
                    is_cached: row.is_cached,
                };
                signed.referrers.insert(digest, signature);
            }
        }
        let reference = signature_tag(subject);
        if let Some(tag) = read::tag(view, repository, &reference)? {
            let row = read::manifest(view, repository, &tag.digest)?.unwrap_or_default();
            signed.list = Signatures::of(&read::manifest_body(view, repository, &tag.digest)?);
            signed.tagged = Some(Signature {
                reference,
                digest: tag.digest,
                stored_unix_ms: tag.updated_at_unix_ms.max(tag.arrived_unix_ms),
                is_cached: row.is_cached,
            });
        }
        Ok(signed)
    }

    /// Returns each manifest with a signature that `other` lacks.
    fn missing_from(&self, other: &Self) -> Vec<&Signature> {
        let referrers = self
            .referrers
            .values()
            .filter(|signature| !other.referrers.contains_key(&signature.digest));
        let tagged = self.tagged.as_ref();
        referrers
            .chain(tagged.filter(|_| !other.list.includes(&self.list)))
            .collect()
    }
}
