//! Manifests and tags.

mod fallbacks;
mod referrers;

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use bytes::Bytes;
use reqwest::{Method, Response};
use roadstead_base::error::limits::MANIFEST_BYTES_MAX;
use roadstead_proto::manifest::Content;
use roadstead_proto::media_type::{
    DOCKER_MANIFEST, MANIFESTS, OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST,
};
use roadstead_proto::platform::{self, Names};
use roadstead_proto::rpc::state::Forwarded;
use roadstead_proto::{Algorithm, Digest, Manifest, MediaType, Reference, RepositoryName, Tag};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::sites::{
    DELETED, EXPIRED, GATE, OFFER, OMITTED, Offer, PULLED, PUSH_TIME, Question, REPLACED, STATE,
    State, TAG_TIME, TagTimes,
};
use crate::transport::Call;
use crate::transport::response::{body, header};
use crate::{Client, Error, optional};

/// What a reference resolves to.
#[derive(Debug, Clone)]
pub struct Head {
    pub digest: Digest,
    /// False for an index or an unknown type.
    pub is_image: bool,
    /// See [`TAG_TIME`].
    pub tag_time: Option<u64>,
    /// Absent unless the registry is Roadstead and the client is replication.
    pub state: Option<Box<State>>,
    /// Whether a Roadstead site warns that it could not confirm the tag.
    pub is_stale: bool,
}

impl Head {
    pub fn new(digest: Digest, media_type: &str, tag_time: Option<u64>) -> Self {
        Self {
            digest,
            is_image: matches!(media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST),
            tag_time,
            state: None,
            is_stale: false,
        }
    }

    /// Whether the site reports that replication wrote it.
    pub fn is_replica(&self) -> bool {
        self.state
            .as_ref()
            .is_some_and(|it| it.is_replica == Some(true))
    }

    /// Whether the site knows that it has lost a blob of the image.
    pub fn is_damaged(&self) -> bool {
        self.state.as_ref().is_some_and(|it| it.damaged > 0)
    }
}

/// What a manifest declares about a blob.
#[derive(Debug, Clone, Copy)]
pub struct Blob {
    /// 0 may also mean unknown.
    pub size: u64,
    pub is_optional: bool,
}

/// A valid manifest and its exact bytes.
#[derive(Debug, Clone)]
pub struct Document {
    pub digest: Digest,
    pub body: Bytes,
    pub manifest: Box<Manifest>,
    /// The platforms that this copy of an index may lack, because its source or a filter omits them.
    pub omitted: Names,
}

impl Document {
    pub fn parse(
        body: Bytes,
        algorithm: Algorithm,
        media_type: Option<&MediaType>,
    ) -> Result<Self, Error> {
        let manifest = Box::new(Manifest::parse(&body, media_type).map_err(Error::invalid)?);
        Ok(Self {
            digest: algorithm.digest(&body),
            body,
            manifest,
            omitted: Names::new(),
        })
    }

    /// Returns the manifests that an index lists.
    pub fn children(&self) -> impl Iterator<Item = &Digest> {
        let contents = self.manifest.requirements().into_iter();
        contents.filter_map(|content| content.is_manifest.then_some(content.digest))
    }

    /// Omits the platforms that `filter` does not select. Returns their manifests.
    pub fn omit_unselected(&mut self, filter: &[String]) -> BTreeSet<Digest> {
        if filter.is_empty() {
            return BTreeSet::new();
        }
        let entries = platform::unwanted_entries(&self.body, |it| platform::selects(filter, it));
        self.omitted.extend(entries.values().flatten().cloned());
        entries.into_keys().collect()
    }

    /// Returns the manifests of the omitted platforms.
    pub fn omitted_children(&self) -> BTreeSet<Digest> {
        if self.omitted.is_empty() {
            return BTreeSet::new();
        }
        let entries = platform::unwanted_entries(&self.body, |it| !self.omitted.contains(it));
        entries.into_keys().collect()
    }

    /// Returns whether this is an index of which no platform is left.
    pub fn omits_everything(&self) -> bool {
        let omitted = self.omitted_children();
        !omitted.is_empty() && self.children().all(|child| omitted.contains(child))
    }

    /// Returns the config and the layers.
    pub fn blobs(&self) -> impl Iterator<Item = (&Digest, Blob)> {
        let contents = self.manifest.requirements().into_iter();
        let sized = contents.zip(declared_sizes(&self.manifest));
        sized.filter_map(|(content, (digest, size))| {
            let is_optional = content.is_optional;
            (!content.is_manifest).then_some((digest, Blob { size, is_optional }))
        })
    }

    /// An OCI index with the given fields.
    pub(crate) fn index(mut fields: Value) -> Result<Self, Error> {
        fields["schemaVersion"] = 2.into();
        fields["mediaType"] = OCI_IMAGE_INDEX.into();
        Self::parse(fields.to_string().into(), Algorithm::Sha256, None)
    }
}

/// The digest and size of each blob or child that a manifest names.
pub fn declared_sizes(manifest: &Manifest) -> impl Iterator<Item = (&Digest, u64)> {
    let (config, others) = match &manifest.content {
        Content::Image { config, layers } => (Some(config), layers),
        Content::Index { manifests } => (None, manifests),
    };
    let descriptors = config.into_iter().chain(others);
    descriptors.map(|it| (&it.digest, it.size))
}

fn digest_of(reference: &Reference, response: &Response) -> Option<Digest> {
    match reference {
        Reference::Digest(digest) => Some(digest.clone()),
        Reference::Tag(_) => header(response, "docker-content-digest")?.parse().ok(),
    }
}

/// Adds the likely cause if a registry misses the content of an index that omits platforms.
fn explain_omission(error: Error, index: &Document) -> Error {
    match error {
        Error::Status { status, detail }
            if !index.omitted.is_empty() && detail.contains("BLOB_UNKNOWN") =>
        {
            let detail = format!(
                "{detail}; the copy omits {}, so the registry must be Roadstead 0.7 or later, or be \
                 configured to accept sparse indexes",
                platform::join(&index.omitted)
            );
            Error::Status { status, detail }
        }
        error => error,
    }
}

impl Client {
    pub(crate) fn manifest_call(
        &self,
        method: Method,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Call {
        let mut call = self.call(method, name, &format!("manifests/{reference}"));
        call.headers.push(("accept", MANIFESTS.join(", ")));
        call
    }

    /// Uses `HEAD`, which does not count against Docker Hub's pull limit.
    #[boxed]
    pub async fn resolve(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Head, Error> {
        let call = self.manifest_call(Method::HEAD, name, reference);
        self.resolve_by(call, name, reference).await
    }

    /// A `HEAD` with a token for pushing, which is how a registry without access rules knows a pusher.
    fn pusher_call(&self, name: &RepositoryName, reference: &Reference) -> Call {
        let put = self.manifest_call(Method::PUT, name, reference);
        let mut call = put.with_method(Method::HEAD);
        call.headers = put.headers;
        call
    }

    /// Resolves a reference that the client is about to push.
    #[boxed]
    pub async fn resolve_target(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Head, Error> {
        let call = self.pusher_call(name, reference);
        self.resolve_by(call, name, reference).await
    }

    /// Returns `None` for no, and if the registry does not answer such questions.
    #[boxed]
    pub async fn ask_gate(
        &self,
        question: Question,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<String>, Error> {
        let mut call = self.pusher_call(name, &Reference::Digest(digest.clone()));
        call.headers.push((GATE, question.as_str().to_owned()));
        self.answer_to(&call).await
    }

    /// Whether a Roadstead site has itself moved a tag away from this digest.
    #[boxed]
    pub async fn has_replaced(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<bool, Error> {
        let mut call = self.pusher_call(name, &Reference::Tag(tag.clone()));
        call.headers.push((REPLACED, digest.to_string()));
        Ok(self.answer_to(&call).await?.is_some())
    }

    async fn answer_to(&self, call: &Call) -> Result<Option<String>, Error> {
        let response = self.ask(call).await?;
        Ok(response.and_then(|it| header(&it, GATE).map(str::to_owned)))
    }

    /// Sends a question. Returns `None` if the registry refuses it, as one does that does not know it.
    pub(crate) async fn ask(&self, call: &Call) -> Result<Option<Response>, Error> {
        match self.send(call).await {
            Err(error) if error.is_transient() || error.is_outage() => Err(error),
            response => Ok(response.ok()),
        }
    }

    /// Like [`Self::ask_gate`] with [`Question::Stopped`], for an image that has yet to be pushed.
    #[boxed]
    pub async fn offer(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        offer: &Offer,
    ) -> Result<Option<String>, Error> {
        let mut call = self.call(Method::PUT, name, &format!("manifests/{digest}"));
        call.headers.push((OFFER, "true".to_owned()));
        call.body = serde_json::to_vec(offer).map_err(Error::invalid)?.into();
        let response = self.send(&call).await?;
        Ok(header(&response, GATE).map(str::to_owned))
    }

    async fn resolve_by(
        &self,
        mut call: Call,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Head, Error> {
        call.headers.push((TAG_TIME, "0".to_owned()));
        let response = self.head_or_get(&call).await?;
        let digest = match digest_of(reference, &response) {
            Some(digest) => digest,
            None => self.manifest(name, reference).await?.digest,
        };
        self.remember_tag(name, reference, &digest);
        let tag_time = header(&response, TAG_TIME).and_then(|text| text.parse().ok());
        let media_type = header(&response, "content-type").unwrap_or_default();
        Ok(Head {
            state: header(&response, STATE).and_then(|text| serde_json::from_str(text).ok()),
            is_stale: header(&response, "warning").is_some_and(|text| text.contains("be stale")),
            ..Head::new(digest, media_type, tag_time)
        })
    }

    /// Makes a Roadstead site count a tag as pulled.
    #[boxed]
    pub async fn report_pull(&self, name: &RepositoryName, tag: &Tag) -> Result<(), Error> {
        let mut call = self.manifest_call(Method::HEAD, name, &Reference::Tag(tag.clone()));
        call.headers.push((PULLED, "true".to_owned()));
        optional(self.send(&call).await).map(drop)
    }

    /// Whether the retention of a Roadstead site removed this push of a tag.
    #[boxed]
    pub async fn has_expired(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
        push_time: Option<u64>,
    ) -> Result<bool, Error> {
        let mut call = self.manifest_call(Method::HEAD, name, &Reference::Tag(tag.clone()));
        call.headers.push((EXPIRED, digest.to_string()));
        call.headers
            .push((PUSH_TIME, push_time.unwrap_or(0).to_string()));
        match self.send(&call).await {
            Ok(response) => Ok(header(&response, EXPIRED).is_some()),
            Err(error) if error.is_outage() => Err(error),
            Err(_) => Ok(false),
        }
    }

    #[boxed]
    pub async fn manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Document, Error> {
        let call = self.manifest_call(Method::GET, name, reference);
        let response = self.get_or_by_tag(call, name, reference).await?;
        let expected = digest_of(reference, &response);
        // A CDN may serve a manifest with a generic type.
        let media_type =
            header(&response, "content-type").and_then(|text| text.parse::<MediaType>().ok());
        let media_type = media_type.filter(|it| MANIFESTS.contains(&it.as_str()));
        let algorithm = expected
            .as_ref()
            .map_or(Algorithm::Sha256, Digest::algorithm);
        let omitted = header(&response, OMITTED).map(platform::split);
        let mut document = Document::parse(
            body(response, MANIFEST_BYTES_MAX).await?,
            algorithm,
            media_type.as_ref(),
        )?;
        document.omitted = omitted.unwrap_or_default();
        match expected {
            Some(expected) if expected != document.digest => Err(Error::invalid(format!(
                "manifest {expected} does not match its digest"
            ))),
            _ => Ok(document),
        }
    }

    /// Whether the registry itself reports a manifest as unknown. A bare 404 is not enough to
    /// delete a copy: a gateway returns that when it has lost its backend. Roadstead does so unless
    /// it has a record of a deletion after `copy_unix_ms`.
    #[boxed]
    pub async fn confirms_absence(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        copy_unix_ms: Option<u64>,
    ) -> Result<bool, Error> {
        let mut call = self.manifest_call(Method::GET, name, reference);
        let time = copy_unix_ms.map(|time| (PUSH_TIME, time.to_string()));
        call.headers.extend(time);
        match self.send(&call).await {
            Err(Error::Status { status, detail }) if status == 404 => Ok(!detail.is_empty()),
            result => result.map(|_| false),
        }
    }

    pub(crate) async fn put_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        document: &Document,
        tag_time: u64,
    ) -> Result<(), Error> {
        let times = TagTimes {
            tag: tag_time,
            push: None,
        };
        self.put_copy(name, reference, document, Some(times)).await
    }

    /// Without `times`, a Roadstead site treats the manifest as a client's push.
    #[boxed]
    pub async fn put_copy(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Error> {
        let mut call = match reference {
            // A push by tag would store the manifest under its SHA-256 digest.
            Reference::Tag(tag) if document.digest.algorithm() != Algorithm::Sha256 => {
                let mut call = self.manifest_call(
                    Method::PUT,
                    name,
                    &Reference::Digest(document.digest.clone()),
                );
                call.url.query_pairs_mut().append_pair("tag", tag.as_str());
                call
            }
            _ => self.manifest_call(Method::PUT, name, reference),
        };
        call.headers
            .push(("content-type", document.manifest.media_type.to_string()));
        if let Some(TagTimes { tag, push }) = times {
            call.headers.push((TAG_TIME, tag.to_string()));
            call.headers
                .push((PUSH_TIME, push.unwrap_or(0).to_string()));
        }
        if !document.omitted.is_empty() {
            call.headers
                .push((OMITTED, platform::join(&document.omitted)));
        }
        call.body = document.body.clone();
        let response = self.send(&call).await;
        let response = response.map_err(|error| explain_omission(error, document))?;
        if call.url.query().is_some() && header(&response, "oci-tag").is_none() {
            return Err(Error::invalid(
                "it cannot tag manifests with this digest algorithm",
            ));
        }
        Ok(())
    }

    /// Fails if the reference does not exist.
    #[boxed]
    pub async fn delete_existing(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<(), Error> {
        let call = self.manifest_call(Method::DELETE, name, reference);
        self.send(&call).await.map(drop)
    }

    async fn delete(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        forwarded: Option<&Forwarded>,
    ) -> Result<(), Error> {
        let mut call = self.manifest_call(Method::DELETE, name, reference);
        let value = |it: &Forwarded| (DELETED, format!("{} {}", it.dated_unix_ms, it.origin));
        call.headers.extend(forwarded.map(value));
        optional(self.send(&call).await).map(drop)
    }

    /// Deletes a manifest, or a tag without its manifest.
    #[boxed]
    pub async fn delete_copy(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        forwarded: Option<&Forwarded>,
    ) -> Result<(), Error> {
        let Reference::Digest(digest) = reference else {
            return match self.delete(name, reference, forwarded).await {
                Err(error) if error.has_status(&[400, 405]) => self.displace(name, reference).await,
                result => result,
            };
        };
        if !self.has_sync() {
            let subject = match self.manifest(name, reference).await {
                Ok(document) => document.manifest.subject.map(|subject| subject.digest),
                Err(error) if error.is_not_found() || error.is_denied() => None,
                Err(error) => return Err(error),
            };
            if let Some(subject) = subject {
                self.unlist_referrer(name, &subject, digest).await?;
            }
        }
        self.delete(name, reference, forwarded).await
    }

    /// Distribution 2 deletes only by digest, so this moves a tag to a unique placeholder.
    async fn displace(&self, name: &RepositoryName, tag: &Reference) -> Result<(), Error> {
        let annotations = json!({ "roadstead.deleted-tag": Uuid::new_v4().to_string() });
        let placeholder = Document::index(json!({ "manifests": [], "annotations": annotations }))?;
        let digest = Reference::Digest(placeholder.digest.clone());
        // If deletion is disabled, this fails before the tag is moved.
        self.delete(name, &digest, None).await?;
        self.put_manifest(name, tag, &placeholder, u64::MAX).await?;
        self.delete(name, &digest, None).await
    }
}
