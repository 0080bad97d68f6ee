//! Hand-made Distribution trees. The layout is spelled out here, independently of the registry.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use roadstead_proto::Digest;

use crate::Repository;
use crate::client::Image;
use crate::fixture::{self, CONFIG, Document, LAYER};

/// Returns the image that [`Repository::push_image`] pushes for a seed.
pub fn image(seed: u64) -> Image {
    let config = format!(r#"{{"architecture":"amd64","os":"linux","seed":{seed}}}"#).into_bytes();
    let layer = fixture::random(seed, 2000);
    let manifest = fixture::image(
        &fixture::descriptor(CONFIG, &config),
        &[fixture::descriptor(LAYER, &layer)],
    );
    Image {
        manifest,
        config,
        layers: vec![layer],
    }
}

/// Asserts that a pull returns exactly this image.
#[track_caller]
pub fn assert_serves(repository: &Repository, reference: &str, image: &Image) {
    let response = repository.get_manifest(reference).expect(200);
    assert_eq!(response.body, image.manifest.bytes());
    assert_eq!(response.header("content-type"), image.manifest.media_type);
    for blob in image.layers.iter().chain([&image.config]) {
        assert!(repository.get_blob(&fixture::digest(blob)).expect(200).body == *blob);
    }
}

/// Writes a file and its parent directories.
pub fn write(path: PathBuf, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().expect("a parent")).expect("a writable directory");
    fs::write(path, content).expect("a writable file");
}

/// A `docker/registry/v2` directory.
#[derive(Debug)]
pub struct Tree(pub PathBuf);

impl Tree {
    /// Returns the tree under a `rootdirectory`.
    pub fn under(root: &Path) -> Self {
        Self(root.join("docker/registry/v2"))
    }

    /// Returns the path of the file with the content of a blob or manifest.
    pub fn data(&self, digest: &Digest) -> PathBuf {
        let hex = digest.hex();
        self.0
            .join(format!("blobs/sha256/{}/{hex}/data", &hex[..2]))
    }

    /// Returns the path of a blob's link file.
    pub fn layer_link(&self, repository: &str, digest: &Digest) -> PathBuf {
        self.0.join(format!(
            "repositories/{repository}/_layers/sha256/{}/link",
            digest.hex()
        ))
    }

    /// Returns the path of a manifest's link file.
    pub fn revision_link(&self, repository: &str, digest: &Digest) -> PathBuf {
        let hex = digest.hex();
        self.0.join(format!(
            "repositories/{repository}/_manifests/revisions/sha256/{hex}/link"
        ))
    }

    /// Returns the path of a tag's link file.
    pub fn tag_link(&self, repository: &str, tag: &str) -> PathBuf {
        self.0.join(format!(
            "repositories/{repository}/_manifests/tags/{tag}/current/link"
        ))
    }

    /// Stores and links a blob.
    pub fn blob(&self, repository: &str, content: &[u8]) -> Digest {
        let digest = fixture::digest(content);
        write(self.data(&digest), content);
        write(self.layer_link(repository, &digest), digest.as_str());
        digest
    }

    /// Stores and links a manifest, and tags it unless `tag` is empty.
    pub fn manifest(&self, repository: &str, tag: &str, manifest: &Document) {
        let digest = manifest.digest();
        write(self.data(&digest), manifest.bytes());
        write(self.revision_link(repository, &digest), digest.as_str());
        if !tag.is_empty() {
            write(self.tag_link(repository, tag), digest.as_str());
        }
    }

    /// Stores the image of a seed.
    pub fn image(&self, repository: &str, tag: &str, seed: u64) -> Image {
        let image = image(seed);
        self.blob(repository, &image.config);
        self.blob(repository, &image.layers[0]);
        self.manifest(repository, tag, &image.manifest);
        image
    }

    /// Removes a tag.
    pub fn untag(&self, repository: &str, tag: &str) {
        let link = self.tag_link(repository, tag);
        fs::remove_dir_all(link.ancestors().nth(2).expect("the tag's directory"))
            .expect("the tag exists");
    }

    /// Returns the content of every file, by its path in the tree.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let (mut files, mut pending) = (BTreeMap::new(), vec![self.0.clone()]);
        while let Some(path) = pending.pop() {
            if let Ok(entries) = fs::read_dir(&path) {
                pending.extend(entries.flatten().map(|entry| entry.path()));
            } else if let (Ok(name), Ok(content)) = (path.strip_prefix(&self.0), fs::read(&path)) {
                files.insert(name.display().to_string(), content);
            }
        }
        files
    }
}
