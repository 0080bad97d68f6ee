//! Finds the signatures that one site has lost from cosign's tag, while the other site still has them.

use roadstead_proto::Tag;

use super::ImageCopy;
use crate::base::image::Signatures;
use crate::base::remote_registry::signature_history::{SignatureChange, SignatureHistory};
use crate::base::remote_registry::{Document, Head};
use crate::exchange::replication::Error;
use crate::exchange::replication::site::absent_if_denied;

/// The signatures for which the source's list must not simply replace the target's.
#[derive(Default)]
pub(super) struct Losses {
    /// The target has removed these on purpose, so they stay out.
    pub(super) revoked: Signatures,
    /// Either site has lost these by accident, so the target gets or keeps them.
    pub(super) overwritten: Signatures,
}

impl Losses {
    pub(super) fn is_empty(&self) -> bool {
        self.revoked.is_empty() && self.overwritten.is_empty()
    }
}

fn signatures(list: Option<Document>) -> Signatures {
    list.map_or_else(Signatures::default, |list| Signatures::of(&list.body))
}

fn has_losses(history: &SignatureHistory) -> bool {
    let mut changes = history.0.values();
    changes.any(|change| {
        matches!(
            change,
            SignatureChange::Revoked(_) | SignatureChange::Overwritten
        )
    })
}

impl ImageCopy<'_> {
    pub(super) async fn losses(
        &self,
        tag: &Tag,
        source: &Head,
        target: Option<&Head>,
    ) -> Result<Losses, Error> {
        let (Some(rule), pair) = (self.copier.rule, self.pair) else {
            return Ok(Losses::default());
        };
        // Other products report no state, and would count the request as a pull.
        let at_target = match target.is_none_or(|head| head.state.is_some()) {
            true => rule.target().signature_history(&pair.target, tag).await?,
            false => SignatureHistory::default(),
        };
        let at_source = match source.state.is_some() && (target.is_some() || has_losses(&at_target))
        {
            true => rule.source().signature_history(&pair.source, tag).await?,
            false => SignatureHistory::default(),
        };
        if !has_losses(&at_target) && !has_losses(&at_source) {
            return Ok(Losses::default());
        }
        let offered = signatures(self.document(&source.digest).await?);
        let known = signatures(absent_if_denied(self.list_at_target(target).await)?);
        let missing = offered.without(&known);
        let revoked = missing.select(|fingerprint| {
            let added_unix_ms = at_source.added_unix_ms(fingerprint).or(source.tag_time);
            let revocation = at_target.revocation(fingerprint);
            revocation.is_some_and(|revocation| revocation.excludes(added_unix_ms))
        });
        let mut overwritten = missing.select(|fingerprint| at_target.is_overwritten(fingerprint));
        overwritten.add(known.select(|fingerprint| at_source.is_overwritten(fingerprint)));
        Ok(Losses {
            revoked,
            overwritten,
        })
    }

    pub(super) async fn list_at_target(
        &self,
        head: Option<&Head>,
    ) -> Result<Option<Document>, Error> {
        match head {
            Some(head) => {
                self.copier
                    .target
                    .manifest(&self.pair.target, &head.digest)
                    .await
            }
            None => Ok(None),
        }
    }
}
