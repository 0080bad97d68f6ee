//! Referrers: through the API, the OCI fallback tag, or cosign's tags.

use roadstead_cluster::boxed;
use std::collections::HashSet;

use reqwest::Method;
use roadstead_cluster::scans;
use roadstead_proto::digest_tag::{referrers_subject, referrers_tag};
use roadstead_proto::{Descriptor, Digest, Reference, RepositoryName, Tag};
use serde_json::{Value, json};

use crate::{Client, Document, Error, Head, optional};

fn fallback_tag(subject: &Digest) -> Result<Reference, Error> {
    referrers_tag(subject.as_str())
        .parse()
        .map_err(Error::invalid)
}

impl Head {
    /// Whether `tag` lists referrers. Some tools use the same form to tag an image by its digest.
    pub fn is_fallback_index(&self, tag: &Tag) -> bool {
        !self.is_image
            && referrers_subject(tag.as_str()).is_some_and(|subject| subject != self.digest)
    }
}

impl Document {
    /// Returns its entry in a list of referrers.
    pub fn descriptor(&self) -> Descriptor {
        Descriptor {
            media_type: self.manifest.media_type.clone(),
            digest: self.digest.clone(),
            size: self.body.len() as u64,
            urls: Vec::new(),
            annotations: self.manifest.annotations.clone(),
            platform: None,
            artifact_type: self.manifest.artifact_type.clone(),
        }
    }
}

impl Client {
    /// Returns the artifact type of a referrer, if the registry lists it.
    #[boxed]
    pub async fn referrer_type(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        referrer: &Digest,
    ) -> Option<String> {
        let listed = self.referrers_api(name, subject).await.ok()??;
        let found = listed.into_iter().find(|it| it.digest == *referrer);
        found?.artifact_type
    }

    #[boxed]
    pub async fn referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, Error> {
        if let Some(descriptors) = self.referrers_api(name, subject).await? {
            // Each site has its own scans, which a copy would only repeat as unverified reports.
            let descriptors = descriptors.into_iter();
            let shared = descriptors.filter(|it| !it.annotations.contains_key(scans::ANNOTATION));
            return Ok(shared.map(|it| it.digest).collect());
        }
        let entries = self
            .fallback_entries(name, subject)
            .await?
            .unwrap_or_default();
        Ok(entries
            .iter()
            .filter_map(|it| it["digest"].as_str()?.parse().ok())
            .collect())
    }

    /// `None` if the registry has no referrers API, or refuses it.
    pub(crate) async fn referrers_api(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Option<Vec<Descriptor>>, Error> {
        let call = self.call(Method::GET, name, &format!("referrers/{subject}"));
        match self.list(call, |page| page.manifests).await {
            Err(error) if error.has_status(&[400, 401, 403, 404, 405, 406, 501]) => Ok(None),
            Err(Error::NotAList) => Ok(None),
            result => result.map(Some),
        }
    }

    /// The descriptors under the fallback tag, or `None` if the tag has another use.
    async fn fallback_entries(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Option<Vec<Value>>, Error> {
        let document = match self.manifest(name, &fallback_tag(subject)?).await {
            Ok(document) => document,
            Err(error) if error.is_not_found() => return Ok(Some(Vec::new())),
            // Artifactory denies a missing tag. That means absence only if the repository is readable.
            Err(error) if error.is_denied() => {
                let subject = Reference::Digest(subject.clone());
                optional(Box::pin(self.resolve(name, &subject)).await)?;
                return Ok(Some(Vec::new()));
            }
            Err(error) => return Err(error),
        };
        let index: Value = serde_json::from_slice(&document.body).map_err(Error::invalid)?;
        Ok(index["manifests"]
            .as_array()
            .filter(|_| document.digest != *subject)
            .cloned())
    }

    async fn put_fallback(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        entries: Vec<Value>,
    ) -> Result<(), Error> {
        let index = Document::index(json!({ "manifests": entries }))?;
        self.put_manifest(name, &fallback_tag(subject)?, &index, u64::MAX)
            .await
    }

    /// Makes stored referrers discoverable on a registry that has no referrers API.
    #[boxed]
    pub async fn list_referrers(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        mut referrers: Vec<Descriptor>,
    ) -> Result<(), Error> {
        if self.referrers_api(name, subject).await?.is_some() {
            return Ok(());
        }
        let _turn = self.memory.fallback_turn.lock().await;
        let entries = self.fallback_entries(name, subject).await?;
        let mut entries = entries.ok_or_else(|| {
            Error::invalid(format!("the referrers tag of {subject} names an image"))
        })?;
        let listed =
            HashSet::<&str>::from_iter(entries.iter().flat_map(|it| it["digest"].as_str()));
        referrers.retain(|it| !listed.contains(it.digest.as_str()));
        if referrers.is_empty() {
            return Ok(());
        }
        entries.extend(referrers.into_iter().map(|it| json!(it)));
        self.put_fallback(name, subject, entries).await
    }

    pub(crate) async fn unlist_referrer(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        referrer: &Digest,
    ) -> Result<(), Error> {
        let _turn = self.memory.fallback_turn.lock().await;
        let mut entries = self
            .fallback_entries(name, subject)
            .await?
            .unwrap_or_default();
        let listed = entries.len();
        entries.retain(|it| it["digest"] != referrer.as_str());
        if entries.len() == listed {
            return Ok(());
        }
        self.put_fallback(name, subject, entries).await
    }
}
