//! What a site remembers of one attachment, and how another site asks for that.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;

use reqwest::Method;
use roadstead_proto::digest_tag::{cosign_subject, lists_signatures};
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use serde::{Deserialize, Serialize};

use super::HISTORY;
use crate::limits::LIST_BYTES_MAX;
use crate::transport::response::{body, header};
use crate::{Client, Error};

/// A referrer, or one of cosign's tags.
#[derive(Debug, Clone)]
pub struct Attachment {
    pub reference: Reference,
    pub subject: Digest,
}

impl Attachment {
    /// Returns `None` for any other tag.
    pub fn tag(tag: &Tag) -> Option<Self> {
        Some(Self {
            reference: Reference::Tag(tag.clone()),
            subject: cosign_subject(tag.as_str())?,
        })
    }

    /// The history of an image as its own referrer describes only that image.
    pub fn referrer(digest: &Digest, subject: &Digest) -> Self {
        Self {
            reference: Reference::Digest(digest.clone()),
            subject: subject.clone(),
        }
    }

    /// Returns whether each of its layers is a signature or an attestation of its own.
    pub fn is_list(&self) -> bool {
        matches!(&self.reference, Reference::Tag(tag) if lists_signatures(tag.as_str()))
    }
}

/// The last change of a signature in a list, or of any other attachment. Times are Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trace {
    Present {
        /// When it was attached, or brought back after a deletion. It is 0 for any other copy, which
        /// may come from an old bundle. Other products do not report it.
        since: Option<u64>,
        is_copy: bool,
    },
    /// It was deleted, and its image has not been dropped since. Copies must not put it back.
    Deleted {
        at: u64,
        by_rule: bool,
        /// Whether a push has omitted it from a list, which rules copy like a moved tag.
        is_replaced: bool,
        /// That of the deleted copy, as in [`Self::Present`].
        since: Option<u64>,
    },
    /// It was removed with its image, or by the registry itself.
    Removed {
        at: u64,
        /// Whether it was deleted first, so that a rule may have passed that on.
        is_clean_up: bool,
    },
    /// A push omitted it from a list, but a copy had brought it.
    Omitted,
}

impl Trace {
    /// Adds to a deletion what was known of the attachment before.
    pub fn after(mut self, earlier: Self) -> Self {
        if let (Self::Deleted { since, .. }, Self::Present { since: known, .. }) =
            (&mut self, earlier)
        {
            *since = known;
        }
        self
    }
}

/// What has become of an image at a site.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    #[default]
    Absent,
    /// The manifest is stored, but a deletion has removed its last tag and nothing runs it.
    Dropped,
    Kept,
}

/// What a site remembers of an attachment.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// By the fingerprint of a signature in a list, and otherwise by the digest of the manifest.
    pub traces: BTreeMap<String, Trace>,
    /// The deletion of a list whose signatures are no longer known.
    pub unread: Option<Trace>,
    /// Reported only if there are traces, or if the image itself was asked for.
    pub image: Standing,
    /// When it was dropped, even if it is in use; 0 if that time is unknown.
    pub dropped_at: Option<u64>,
    pub is_dropped_by_client: bool,
    /// False for other products.
    pub is_complete: bool,
}

impl Client {
    #[boxed]
    pub async fn history(
        &self,
        name: &RepositoryName,
        attachment: &Attachment,
    ) -> Result<History, Error> {
        let mut call = self.manifest_call(Method::GET, name, &attachment.reference);
        call.headers.push((HISTORY, attachment.subject.to_string()));
        match self.ask(&call).await? {
            Some(response) if header(&response, HISTORY) == Some(attachment.subject.as_str()) => {
                let document = body(response, LIST_BYTES_MAX).await?;
                serde_json::from_slice(&document).map_err(Error::invalid)
            }
            _ => Ok(History::default()),
        }
    }
}
