//! Reads a Distribution tree, and distinguishes damage from failures of the store.

use roadstead_cluster::boxed;
use std::sync::OnceLock;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use roadstead_base::error::limits::MANIFEST_BYTES_MAX;
use roadstead_base::error::with_causes;
use roadstead_config::text::decode;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::{Algorithm, Digest, Hasher};
use roadstead_storage::path::distribution::Layout;
use roadstead_storage::{BlobReader, BlobStore, Error as StoreError, ObjectKey};

use super::Error;
use super::limits::LINK_BYTES_MAX;
use super::record::StoredTag;

pub(crate) type Names<'a> = BoxStream<'a, Result<String, Error>>;

/// A link file.
pub(crate) struct Link {
    pub(crate) digest: Digest,
    /// 0 if the store does not report it.
    pub(super) modified_unix_ms: u64,
}

pub struct Tree<'a> {
    store: &'a dyn BlobStore,
    pub(crate) layout: Layout,
    /// The first damage that may pass without a repair.
    pub(crate) unreadable: OnceLock<String>,
}

impl<'a> Tree<'a> {
    pub(crate) fn new(store: &'a dyn BlobStore, layout: Layout) -> Self {
        Self {
            store,
            layout,
            unreadable: OnceLock::new(),
        }
    }

    /// The prefix of the store's tree, if it has one.
    pub(crate) async fn locate(store: &'a dyn BlobStore) -> Result<Option<String>, StoreError> {
        let legacy = (store.name() == "azure").then(Layout::azure_v2);
        for layout in std::iter::once(Layout::default()).chain(legacy) {
            let tree = Self::new(store, layout);
            if tree.has_directory("").await? {
                return Ok(Some(tree.layout.prefix().to_owned()));
            }
        }
        Ok(None)
    }

    /// Whether anything is stored at or below a repository name.
    #[boxed]
    pub async fn has_directory(&self, path: &str) -> Result<bool, StoreError> {
        let directory = self.layout.directory(path)?;
        match self.store.list_directories(&directory).next().await {
            Some(Err(StoreError::InvalidKey { .. })) => Ok(true),
            first => Ok(first.transpose()?.is_some()),
        }
    }

    #[boxed]
    pub async fn has_link(
        &self,
        repository: &str,
        kind: Kind,
        name: &str,
    ) -> Result<bool, StoreError> {
        let key = self.link_key(repository, kind, name)?;
        match self.store.size(&key).await {
            Err(StoreError::NotFound { .. }) => Ok(false),
            size => size.map(|_| true),
        }
    }

    pub(super) fn subdirectories(&self, parent: Result<ObjectKey, StoreError>) -> Names<'_> {
        let names = match parent {
            Ok(parent) => self.store.list_directories(&parent),
            Err(error) => stream::iter([Err(error)]).boxed(),
        };
        names.map_err(|error| self.classify(error)).boxed()
    }

    /// The tags or digests that have a directory in a repository. They are not validated.
    pub(crate) fn names(&self, repository: &str, kind: Kind) -> Names<'_> {
        let directory = match kind {
            Kind::Tag => return self.subdirectories(self.layout.tags(repository)),
            Kind::Manifest => Layout::revisions,
            Kind::Blob => Layout::layers,
        };
        let listings = Algorithm::ALL.map(|algorithm| {
            let names = self.subdirectories(directory(&self.layout, repository, algorithm.name()));
            names.map_ok(move |hex| format!("{}:{hex}", algorithm.name()))
        });
        stream::iter(listings).flatten().boxed()
    }

    fn link_key(&self, repository: &str, kind: Kind, name: &str) -> Result<ObjectKey, StoreError> {
        match kind {
            Kind::Blob => self.layout.layer_link(repository, name),
            Kind::Manifest => self.layout.revision_link(repository, name),
            Kind::Tag => self.layout.tag_link(repository, name),
        }
    }

    pub(crate) async fn link(
        &self,
        repository: &str,
        kind: Kind,
        name: &str,
    ) -> Result<Option<Link>, Error> {
        let key = self.link_key(repository, kind, name);
        let Some((content, modified_unix_ms)) = self.file(key, LINK_BYTES_MAX).await? else {
            return Ok(None);
        };
        let reason = match decode(&content).trim().parse::<Digest>() {
            Ok(digest) if kind == Kind::Tag || digest.as_str() == name => {
                return Ok(Some(Link {
                    digest,
                    modified_unix_ms,
                }));
            }
            Ok(digest) => format!("the link is an alias of {digest}; aliases are not supported"),
            Err(_) if content.is_empty() => "the link file is empty".to_owned(),
            Err(_) => "the link file does not contain a digest".to_owned(),
        };
        Err(Error::Damaged(reason))
    }

    /// A tag with its record. `None` if the link is missing.
    pub(crate) async fn tag(
        &self,
        repository: &str,
        tag: &str,
    ) -> Result<Option<StoredTag>, Error> {
        let Some(link) = self.link(repository, Kind::Tag, tag).await? else {
            return Ok(None);
        };
        let mut stored = StoredTag {
            digest: link.digest,
            modified_unix_ms: link.modified_unix_ms,
            recorded_unix_ms: None,
        };
        let record = self.file(self.layout.tag_record(repository, tag), LINK_BYTES_MAX);
        if let Some((content, written_unix_ms)) = record.await? {
            stored.read_record(&content, written_unix_ms);
        }
        Ok(Some(stored))
    }

    /// When a manifest's data file was written.
    pub(super) async fn manifest_time(&self, digest: &Digest) -> Result<Option<u64>, Error> {
        let file = self.file(self.layout.data(digest.as_str()), MANIFEST_BYTES_MAX as u64);
        Ok(file.await?.map(|(_, written_unix_ms)| written_unix_ms))
    }

    /// The content of a small file, and its modification time or 0.
    async fn file(
        &self,
        key: Result<ObjectKey, StoreError>,
        bytes_max: u64,
    ) -> Result<Option<(Bytes, u64)>, Error> {
        let key = key.map_err(|error| self.classify(error))?;
        let Some(reader) = self.found(self.store.read(&key, None).await)? else {
            return Ok(None);
        };
        let modified_unix_ms = reader.modified_unix_ms().unwrap_or_default();
        let content = reader.collect(bytes_max).await;
        Ok(Some((
            content.map_err(|error| self.classify(error))?,
            modified_unix_ms,
        )))
    }

    pub(crate) async fn size(&self, digest: &Digest) -> Result<Option<u64>, Error> {
        let key = self.layout.data(digest.as_str())?;
        self.found(self.store.size(&key).await)
    }

    /// The verified body of a manifest.
    pub(crate) async fn manifest(&self, digest: &Digest) -> Result<Bytes, Error> {
        let reader = self.open(digest).await?;
        let body = reader.collect(MANIFEST_BYTES_MAX as u64).await;
        let body = body.map_err(|error| self.classify(error))?;
        check_digest(digest, &digest.algorithm().digest(&body))?;
        Ok(body)
    }

    /// Hashes a blob and returns its size.
    pub(crate) async fn verify(&self, digest: &Digest) -> Result<u64, Error> {
        let reader = self.open(digest).await?;
        let (size, mut chunks) = (reader.size(), reader.into_chunks());
        let mut hasher = Hasher::new(digest.algorithm());
        while let Some(chunk) = chunks.next().await {
            hasher.update(&chunk.map_err(|error| self.classify(error))?);
        }
        check_digest(digest, &hasher.finish())?;
        Ok(size)
    }

    async fn open(&self, digest: &Digest) -> Result<BlobReader, Error> {
        let key = self.layout.data(digest.as_str())?;
        self.found(self.store.read(&key, None).await)?
            .ok_or_else(|| missing("data"))
    }

    fn found<T>(&self, result: Result<T, StoreError>) -> Result<Option<T>, Error> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(StoreError::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.classify(error)),
        }
    }

    pub(crate) fn classify(&self, error: StoreError) -> Error {
        let is_damage = match error {
            StoreError::Corrupt { .. } | StoreError::InvalidKey { .. } => true,
            StoreError::Unreadable { .. } => {
                self.unreadable.get_or_init(|| with_causes(&error));
                true
            }
            // On an object store, the credentials may have expired.
            StoreError::PermissionDenied { .. } => self.store.is_local(),
            _ => false,
        };
        if is_damage {
            Error::Damaged(with_causes(&error))
        } else {
            error.into()
        }
    }
}

pub(super) fn missing(file: &str) -> Error {
    Error::Damaged(format!("the {file} file is missing"))
}

fn check_digest(expected: &Digest, actual: &Digest) -> Result<(), Error> {
    if expected == actual {
        return Ok(());
    }
    Err(Error::Damaged(
        "the data file does not match its digest".to_owned(),
    ))
}
