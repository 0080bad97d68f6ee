//! The details of an image, index, chart or other artifact.

pub(super) mod attachments;
pub(super) mod chart;
mod config;
pub(super) mod document;
pub(super) mod kind;
pub(super) mod platforms;
pub(super) mod sboms;

use futures::future::join_all;
use roadstead_auth::Principal;
use roadstead_base::conditions::review;
use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::content::sightings;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{read, unix_ms};
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use serde::Serialize;
use serde_json::Value;
use tokio::time::timeout;
use utoipa::ToSchema;

use self::attachments::{Attachment, Attachments};
use self::document::{Document, Entry};
use self::platforms::Source;
use super::limits::{DOCUMENT_BYTES_MAX, ENTRIES_MAX, STORE_TIMEOUT, UPSTREAM_CHECKS_MAX};
use super::text::{Notices, short_name};
use super::{Browser, Error, Kind, Pair, Summary, authorize, present};

#[derive(Debug, Serialize, ToSchema)]
pub struct Artifact {
    pub summary: Summary,
    pub tags: Vec<String>,
    /// The digests of the indexes that list this manifest.
    pub indexes: Vec<String>,
    /// The digest of the manifest that this one is attached to.
    pub subject: Option<String>,
    /// What an attestation states, such as `https://slsa.dev/provenance/v1`.
    pub predicate_types: Vec<String>,
    /// The entries of an index, except attestations.
    pub manifests: Vec<Child>,
    pub layers: Vec<Layer>,
    /// Selected fields of the config of an image, a chart or a model, for display.
    pub config: Vec<Pair>,
    pub environment: Vec<Pair>,
    pub labels: Vec<Pair>,
    pub annotations: Vec<Pair>,
    /// The tree of signatures, SBOMs and other attachments, in depth-first order.
    pub attachments: Vec<Attachment>,
    /// What was left out because it is malformed, too large or unavailable.
    pub notices: Vec<String>,
    #[serde(skip)]
    attested: Option<Source>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Child {
    pub digest: String,
    pub media_type: String,
    pub platform: Option<String>,
    pub size: Option<u64>,
    /// Whether the repository has a manifest with this digest.
    pub is_stored: bool,
}

/// A layer, a file of an artifact, or a build step that created no layer.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Layer {
    pub digest: Option<String>,
    pub(crate) media_type: Option<String>,
    pub size: u64,
    /// The file name.
    pub(crate) title: Option<String>,
    /// The build instruction.
    pub(crate) created_by: Option<String>,
}

impl Browser {
    #[boxed]
    pub async fn artifact(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Artifact, Error> {
        let (mut artifact, config, mut notices) =
            self.read_manifest(principal, name, reference, load).await?;
        self.complete(name, std::slice::from_mut(&mut artifact.summary))
            .await;
        let attested = Box::pin(self.resolve_platforms(artifact.attested.as_slice())).await;
        let attested = attested.into_iter().flatten();
        artifact.summary.platforms.extend(attested);
        if let Some(digest) = config {
            match timeout(STORE_TIMEOUT, self.read_config(name, &digest)).await {
                Ok(Ok(Some(config @ Value::Object(_)))) => {
                    config::describe(&mut artifact, &config, &mut notices)
                }
                Ok(Ok(_)) => notices.add(format!(
                    "The config is not shown because it is malformed or larger than {} MiB.",
                    DOCUMENT_BYTES_MAX >> 20
                )),
                Ok(Err(error)) => notices.add(format!("The config cannot be read: {error}.")),
                Err(_) => notices.add("The config cannot be read: the object store timed out."),
            }
        }
        for tag in self.kept_tags(name, &artifact).await {
            notices.add(format!(
                "The tag {tag} is gone from the upstream. The cache keeps it until it is evicted."
            ));
        }
        artifact.notices = notices.0.into_iter().collect();
        Ok(artifact)
    }

    /// Returns the tags of a cached image that its upstream has deleted.
    async fn kept_tags(&self, name: &RepositoryName, artifact: &Artifact) -> Vec<Tag> {
        let cache = self.pull_through.as_ref();
        let Some(cached) = &cache.and_then(|cache| cache.repository(name)) else {
            return Vec::new();
        };
        let shown = match &artifact.summary.tag {
            Some(tag) => std::slice::from_ref(tag),
            None => artifact.tags.as_slice(),
        };
        let shown = shown.iter().take(UPSTREAM_CHECKS_MAX);
        let tags: Vec<Tag> = shown.filter_map(|tag| tag.parse().ok()).collect();
        let check = |tag: Tag| async move { cached.is_kept(&tag).await.then_some(tag) };
        let kept = join_all(tags.into_iter().map(check)).await;
        kept.into_iter().flatten().collect()
    }

    /// Checks access, resolves a reference and runs a query about its manifest.
    pub(super) async fn read_manifest<T: Send + 'static>(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
        query: fn(&dyn View, &str, Summary) -> Result<T, Fault>,
    ) -> Result<T, Error> {
        let (repository, wanted) = (
            self.repository(principal, name).await?.name,
            reference.clone(),
        );
        let found = self.read(move |view| {
            let summary = Summary::of(view, &repository, &wanted)?;
            summary
                .map(|summary| Ok((summary.digest.clone(), query(view, &repository, summary)?)))
                .transpose()
        });
        let (digest, found) = found
            .await?
            .ok_or_else(|| RegistryError::ManifestUnknown(reference.to_string()))?;
        review::check_content(&self.metadata, name.as_str(), &digest)?;
        Ok(found)
    }

    /// The manifest as indented JSON, or `None` if that is too large to show.
    #[boxed]
    pub async fn source(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<String>, Error> {
        authorize(principal, name)?;
        let stored = self
            .registry
            .manifest(name, reference, DOCUMENT_BYTES_MAX)
            .await?;
        review::check_content(&self.metadata, name.as_str(), &stored.digest)?;
        let indent = move || {
            let value: Value = serde_json::from_slice(&stored.body).ok()?;
            // Indentation can multiply the size of deeply nested JSON.
            let mut buffer = vec![0; DOCUMENT_BYTES_MAX as usize];
            let mut free = buffer.as_mut_slice();
            serde_json::to_writer_pretty(&mut free, &value).ok()?;
            let unused = free.len();
            buffer.truncate(buffer.len() - unused);
            String::from_utf8(buffer).ok()
        };
        Ok(self.queries.run(indent).await?)
    }
}

/// Everything that the metadata holds, and the config blob that completes it.
fn load(
    view: &dyn View,
    repository: &str,
    summary: Summary,
) -> Result<(Artifact, Option<Digest>, Notices), Fault> {
    let mut notices = Notices::default();
    let digest = summary.digest.as_str();
    let row = read::manifest(view, repository, digest)?.unwrap_or_default();
    let mut budget = row.size;
    let document = Document::read(view, repository, digest, &mut budget)?.unwrap_or_else(|| {
        notices.add("The manifest has malformed descriptors, which are not shown.");
        Document::default()
    });
    let mut names = |what, prefix| {
        let found = view.keys(&prefix, &[], ENTRIES_MAX + 1)?;
        Ok::<_, Fault>(notices.list(what, found.iter().map(|key| keys::last_part(key))))
    };
    let tags = names("tags", keys::tags_of(repository, digest))?;
    let indexes = names("indexes", keys::references(repository, digest))?;
    if row.is_cached && sightings::is_kept(view, repository, digest, unix_ms())? {
        notices.add(
            "The upstream has moved a tag of this image to a newer one, which the pull gate does not \
             admit yet. The cache serves this image for that tag until it does.",
        );
    }
    let children = document
        .manifests()
        .iter()
        .filter(|it| it.attested().is_none());
    let children = notices.list("manifests", children).into_iter();
    let has_config = matches!(summary.kind, Kind::Image | Kind::Chart | Kind::Model);
    let predicate_types = document.predicate_types();
    let is_attestation = summary.kind == Kind::Attestation || !predicate_types.is_empty();
    let tagged = tags.iter().find_map(|tag| cosign_subject(tag));
    // BuildKit's attestations may name no subject, but their index does.
    let subject = present(row.subject.as_str()).or(tagged.as_ref().map(Digest::as_str));
    let attested = is_attestation.then(|| Source::of(view, repository, subject.unwrap_or(digest)));
    let artifact = Artifact {
        manifests: children
            .map(|entry| child(view, repository, entry))
            .collect::<Result<_, _>>()?,
        layers: notices.list("layers", document.layers().iter().map(layer)),
        annotations: notices.pairs("annotations", &row.annotations),
        attachments: Attachments::new(view, repository).tree(digest, &indexes, &mut notices)?,
        attested: attested.transpose()?,
        subject: present(row.subject),
        predicate_types,
        summary,
        tags,
        indexes,
        config: Vec::new(),
        environment: Vec::new(),
        labels: Vec::new(),
        notices: Vec::new(),
    };
    let config = document.config.filter(|_| has_config).map(|it| it.digest);
    Ok((artifact, config, notices))
}

fn child(view: &dyn View, repository: &str, entry: &Entry) -> Result<Child, Fault> {
    let digest = entry.digest.as_str();
    Ok(Child {
        digest: digest.to_owned(),
        media_type: short_name(entry.media_type()),
        platform: entry.platform(),
        size: document::size(view, repository, digest)?.and_then(present),
        is_stored: read::manifest(view, repository, digest)?.is_some(),
    })
}

fn layer(entry: &Entry) -> Layer {
    Layer {
        digest: Some(entry.digest.to_string()),
        media_type: Some(short_name(entry.media_type())),
        size: entry.size,
        title: entry
            .annotation("org.cncf.model.filepath")
            .or(entry.annotation("org.opencontainers.image.title"))
            .map(short_name),
        created_by: None,
    }
}

impl Artifact {
    pub fn description(&self) -> Option<&str> {
        let mut pairs = self.annotations.iter().chain(&self.labels);
        Some(
            &pairs
                .find(|it| it.name == "org.opencontainers.image.description")?
                .value,
        )
    }

    pub fn largest_layer(&self) -> u64 {
        self.layers.iter().map(|layer| layer.size).fold(1, u64::max)
    }
}

impl Layer {
    /// Returns the Dockerfile keyword, if there is one, and the rest of the layer's label.
    pub fn instruction(&self) -> (&str, &str) {
        let Some(text) = &self.created_by else {
            return (
                "",
                self.title
                    .as_deref()
                    .or(self.media_type.as_deref())
                    .unwrap_or("(no instruction)"),
            );
        };
        let keyword = text
            .find(' ')
            .filter(|end| text[..*end].bytes().all(|b| b.is_ascii_uppercase()));
        text.split_at(keyword.unwrap_or(0))
    }
}
