//! Compares the successive values of cosign's tag, to find the last change of each signature.

use std::collections::HashMap;

use bytes::Bytes;
use roadstead_cluster::metadata::{Fault, View, trash};
use roadstead_cluster::{events, read};
use roadstead_proto::digest_tag::{Suffix, cosign_subject, lists_signatures, subject_of};
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;

use super::{Removal, unless_with_image};
use crate::base::agent::{Agent, Product};
use crate::base::image::{Fingerprints, Signatures};
use crate::base::remote_registry::signature_history::{SignatureChange, SignatureHistory};
use crate::content::registry::limits::{
    COMPARED_LIST_BYTES_MAX, COMPARED_LISTS_MAX, SIGNING_RACE_MS,
};

/// The fingerprints that one change of the tag has added and removed.
struct Difference {
    event: Event,
    added: Fingerprints,
    removed: Fingerprints,
}

impl Difference {
    fn agent(&self) -> Agent {
        Agent::parse(
            self.event
                .caller
                .as_ref()
                .map_or("", |caller| &caller.user_agent),
        )
    }

    /// Returns whether this change has probably not seen a signature that came with `arrival`. Cosign
    /// reads the tag and appends one signature, so it removes another only by accident.
    fn has_missed(&self, arrival: &Self, predicate_type: Option<&String>) -> bool {
        // `cosign attest --replace` removes the attestations of the same type on purpose.
        let may_replace = subject_of(&self.event.tag, &[Suffix::Signatures]).is_none()
            && (predicate_type.is_none()
                || self
                    .added
                    .values()
                    .any(|added| added.as_ref() == predicate_type));
        self.agent().product == Product::Signer
            && self.added.len() == 1
            && self.event.at_ms.saturating_sub(arrival.event.at_ms) <= SIGNING_RACE_MS
            && !may_replace
    }
}

fn without(list: &Fingerprints, other: &Fingerprints) -> Fingerprints {
    let mut rest = list.clone();
    rest.retain(|fingerprint, _| !other.contains_key(fingerprint));
    rest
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
        for fingerprint in difference.added.keys() {
            let change = SignatureChange::Added {
                unix_ms: event.at_unix_ms,
                is_copy: difference.agent().is_copier(),
            };
            history.0.entry(fingerprint.clone()).or_insert(change);
        }
        let mut removed = difference.removed.clone();
        removed.retain(|fingerprint, _| !history.0.contains_key(fingerprint));
        if removed.is_empty() {
            continue;
        }
        let removal = Removal::from(event);
        let revocation = match event.kind() {
            Kind::TagDelete => unless_with_image(view, repository, subject.as_str(), &removal)?,
            _ => removal.origin,
        };
        for (fingerprint, predicate_type) in removed {
            let mut earlier = differences.iter().skip(position + 1);
            let change = match earlier.find(|earlier| earlier.added.contains_key(&fingerprint)) {
                Some(arrival) if difference.has_missed(arrival, predicate_type.as_ref()) => {
                    SignatureChange::Overwritten
                }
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
    let mut lists = HashMap::from([(String::new(), Fingerprints::new())]);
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
        // Without the list that was deleted last, its signatures would seem to be new.
        if differences.is_empty() && after.is_empty() && lists[before].is_empty() {
            break;
        }
        differences.push(Difference {
            added: without(&lists[after], &lists[before]),
            removed: without(&lists[before], &lists[after]),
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
