//! What has happened to each signature in one of cosign's tags, which a copy needs to merge that tag.

use std::collections::BTreeMap;

use reqwest::Method;
use roadstead_proto::{Reference, RepositoryName, Tag};
use serde::{Deserialize, Serialize};

use super::limits::LIST_BYTES_MAX;
use super::response::{body, header};
use super::sites::{Revocation, SIGNATURE_HISTORY};
use super::{Client, Error};

/// The last change of one signature at a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SignatureChange {
    Added {
        unix_ms: u64,
        /// Whether a rule or a bundle brought it.
        is_copy: bool,
    },
    Revoked(Revocation),
    /// Cosign replaced the tag with a list that it had read before this signature arrived.
    Overwritten,
    /// It was removed with its image, or by the registry itself.
    Removed,
}

/// The changes that a site remembers, by the fingerprint of the signature.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SignatureHistory(pub(crate) BTreeMap<String, SignatureChange>);

impl SignatureHistory {
    pub(crate) fn added_unix_ms(&self, fingerprint: &str) -> Option<u64> {
        match self.0.get(fingerprint)? {
            SignatureChange::Added { unix_ms, .. } => Some(*unix_ms),
            _ => None,
        }
    }

    pub(crate) fn is_copy(&self, fingerprint: &str) -> Option<bool> {
        match self.0.get(fingerprint)? {
            SignatureChange::Added { is_copy, .. } => Some(*is_copy),
            _ => None,
        }
    }

    pub(crate) fn revocation(&self, fingerprint: &str) -> Option<Revocation> {
        match self.0.get(fingerprint)? {
            SignatureChange::Revoked(revocation) => Some(*revocation),
            _ => None,
        }
    }

    pub(crate) fn is_overwritten(&self, fingerprint: &str) -> bool {
        self.0.get(fingerprint) == Some(&SignatureChange::Overwritten)
    }
}

impl Client {
    /// The history is empty for other products, and for releases before 0.5.0.
    pub(crate) async fn signature_history(
        &self,
        name: &RepositoryName,
        tag: &Tag,
    ) -> Result<SignatureHistory, Error> {
        let mut call = self.manifest_call(Method::GET, name, &Reference::Tag(tag.clone()));
        call.headers.push((SIGNATURE_HISTORY, "true".to_owned()));
        match self.send(&call).await {
            Ok(response) if header(&response, SIGNATURE_HISTORY).is_some() => {
                let document = body(response, LIST_BYTES_MAX).await?;
                serde_json::from_slice(&document).map_err(Error::invalid)
            }
            Err(error) if error.is_transient() => Err(error),
            _ => Ok(SignatureHistory::default()),
        }
    }
}
