//! Compares the successive values of cosign's tag, to find the last change of each signature.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use roadstead_cluster::metadata::{Fault, View, trash};
use roadstead_cluster::{events, read};
use roadstead_proto::digest_tag::{Suffix, cosign_subject, lists_signatures, subject_of};
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;

use super::{Removal, unless_with_image};
use crate::base::agent::{Agent, Product};
use crate::base::image::Signatures;
use crate::base::remote_registry::signature_history::{SignatureChange, SignatureHistory};
use crate::content::registry::limits::{
    COMPARED_LIST_BYTES_MAX, COMPARED_LISTS_MAX, SIGNING_RACE_MS,
};

/// The fingerprints that one change of the tag has added and removed.
struct Difference {
    event: Event,
    added: BTreeSet<String>,
    removed: BTreeSet<String>,
}

impl Difference {
    fn is_by_signer(&self) -> bool {
        let caller = self.event.caller.as_ref();
        caller.is_some_and(|caller| Agent::parse(&caller.user_agent).product == Product::Signer)
    }

    /// Returns whether this change has probably not seen an earlier one. `cosign sign` reads the tag
    /// and appends one signature, so it removes another only by accident.
    fn has_missed(&self, earlier: &Self) -> bool {
        // `cosign attest --replace` removes an attestation that cosign has just made.
        let may_replace =
            earlier.is_by_signer() && subject_of(&self.event.tag, &[Suffix::Signatures]).is_none();
        self.is_by_signer()
            && self.added.len() == 1
            && self.event.at_ms.saturating_sub(earlier.event.at_ms) <= SIGNING_RACE_MS
            && !may_replace
    }
}

/// Returns the last change of each signature, as far as the former lists are stored or in the trash.
pub(crate) fn signature_history(
    view: &dyn View,
    repository: &str,
    tag: &str,
) -> Result<SignatureHistory, Fault> {
    let mut history = SignatureHistory::default();
    let Some(subject) = cosign_subject(tag).filter(|_| lists_signatures(tag)) else {
        return Ok(history);
    };
    let differences = differences(view, repository, tag)?;
    for (position, difference) in differences.iter().enumerate() {
        let event = &difference.event;
        for fingerprint in &difference.added {
            let change = SignatureChange::Added(event.at_unix_ms);
            history.0.entry(fingerprint.clone()).or_insert(change);
        }
        let mut removed = difference.removed.clone();
        removed.retain(|fingerprint| !history.0.contains_key(fingerprint));
        if removed.is_empty() {
            continue;
        }
        let removal = Removal::from(event);
        let revocation = match event.kind() {
            Kind::TagDelete => unless_with_image(view, repository, subject.as_str(), &removal)?,
            _ => removal.origin,
        };
        for fingerprint in removed {
            let mut earlier = differences.iter().skip(position + 1);
            let change = match earlier.find(|earlier| earlier.added.contains(&fingerprint)) {
                Some(arrival) if difference.has_missed(arrival) => SignatureChange::Overwritten,
                _ => revocation.map_or(SignatureChange::Removed, SignatureChange::Revoked),
            };
            history.0.insert(fingerprint, change);
        }
    }
    Ok(history)
}

/// Returns whether cosign has overwritten a signature of this former list, which a copy may repair.
pub(super) fn was_overwritten(
    view: &dyn View,
    repository: &str,
    tag: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let history = signature_history(view, repository, tag)?;
    let list = Signatures::of(&body(view, repository, digest)?);
    let overwritten = list.select(|fingerprint| history.is_overwritten(fingerprint));
    Ok(!overwritten.is_empty())
}

/// Returns the recent changes of the tag, newest first.
fn differences(view: &dyn View, repository: &str, tag: &str) -> Result<Vec<Difference>, Fault> {
    let mut lists = HashMap::from([(String::new(), BTreeSet::new())]);
    let mut differences = Vec::new();
    let mut bytes = 0;
    for event in events::tag_history(view, repository, tag, u64::MAX, COMPARED_LISTS_MAX)? {
        let before = event.previous_digest.as_str();
        let after = match event.kind() {
            Kind::TagDelete => "",
            _ => event.digest.as_str(),
        };
        for digest in [before, after] {
            if !lists.contains_key(digest) {
                let body = body(view, repository, digest)?;
                bytes += body.len();
                lists.insert(digest.to_owned(), Signatures::of(&body).fingerprints());
            }
        }
        differences.push(Difference {
            added: &lists[after] - &lists[before],
            removed: &lists[before] - &lists[after],
            event,
        });
        if bytes > COMPARED_LIST_BYTES_MAX {
            break;
        }
    }
    Ok(differences)
}

/// The body of a manifest that has left the trash is empty.
fn body(view: &dyn View, repository: &str, digest: &str) -> Result<Bytes, Fault> {
    if read::manifest(view, repository, digest)?.is_some() {
        return read::manifest_body(view, repository, digest);
    }
    let removed = trash::removed_manifest(view, repository, digest)?;
    Ok(removed.map(|(_, row)| row.body).unwrap_or_default())
}
