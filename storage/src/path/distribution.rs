//! The storage layout of CNCF Distribution.
//!
//! ```text
//! blobs/<algorithm>/<2 hex digits>/<hex>/data          layers, configurations and manifests
//! repositories/<name>/
//!   _layers/<algorithm>/<hex>/link                     each link file contains a digest
//!   _manifests/revisions/<algorithm>/<hex>/link
//!   _manifests/tags/<tag>/current/link
//!   _manifests/tags/<tag>/current/roadstead.json       written by an export; Distribution ignores it
//!   _manifests/tags/<tag>/index/<algorithm>/<hex>/link
//! ```

use super::{DISTRIBUTION_PREFIX, ObjectKey};
use crate::error::Result;

/// Distribution 2.x starts Azure blob names with a slash, which a key cannot. The Azure driver
/// stores the key `azure-v2/x` as `/x`.
pub(crate) const AZURE_V2_ROOT: &str = "azure-v2/";

/// The keys of one Distribution tree. Methods fail if an argument does not form a valid key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    prefix: String,
}

impl Default for Layout {
    fn default() -> Self {
        Self::at(DISTRIBUTION_PREFIX)
    }
}

impl Layout {
    /// The tree under a prefix that ends with a slash.
    pub fn at(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
        }
    }

    /// The tree of Distribution 2.x on Azure.
    pub fn azure_v2() -> Self {
        Self::at(&format!("{AZURE_V2_ROOT}{DISTRIBUTION_PREFIX}"))
    }

    /// The prefix of all keys.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The file that Distribution writes beside the tree if it is a pull-through cache.
    pub fn scheduler_state(&self) -> Result<ObjectKey> {
        let root = self.prefix.trim_end_matches(DISTRIBUTION_PREFIX);
        format!("{root}scheduler-state.json").parse()
    }

    /// The prefix of all content.
    pub fn blobs(&self) -> String {
        format!("{}blobs/", self.prefix)
    }

    /// The content of a blob or manifest.
    pub fn data(&self, digest: &str) -> Result<ObjectKey> {
        let (algorithm, hex) = digest.split_once(':').unwrap_or_default();
        let shard = hex.get(..2).unwrap_or_default();
        format!("{}{algorithm}/{shard}/{hex}/data", self.blobs()).parse()
    }

    /// A directory below `repositories`, or that directory itself if `path` is empty.
    pub fn directory(&self, path: &str) -> Result<ObjectKey> {
        format!("{}repositories/{path}", self.prefix)
            .trim_end_matches('/')
            .parse()
    }

    /// Whether a directory with this subdirectory is a repository.
    pub fn marks_repository(subdirectory: &str) -> bool {
        matches!(subdirectory, "_layers" | "_manifests")
    }

    /// The directory of a repository's blob links, named by their hex digits.
    pub fn layers(&self, repository: &str, algorithm: &str) -> Result<ObjectKey> {
        self.directory(&format!("{repository}/_layers/{algorithm}"))
    }

    /// The directory of a repository's manifest links, named by their hex digits.
    pub fn revisions(&self, repository: &str, algorithm: &str) -> Result<ObjectKey> {
        self.directory(&format!("{repository}/_manifests/revisions/{algorithm}"))
    }

    /// The directory of a repository's tags.
    pub fn tags(&self, repository: &str) -> Result<ObjectKey> {
        self.directory(&format!("{repository}/_manifests/tags"))
    }

    /// The link that makes a blob part of a repository.
    pub fn layer_link(&self, repository: &str, digest: &str) -> Result<ObjectKey> {
        self.layers(repository, &link(digest))
    }

    /// The link that makes a manifest part of a repository.
    pub fn revision_link(&self, repository: &str, digest: &str) -> Result<ObjectKey> {
        self.revisions(repository, &link(digest))
    }

    /// The link from a tag to its manifest.
    pub fn tag_link(&self, repository: &str, tag: &str) -> Result<ObjectKey> {
        format!("{}/{tag}/current/link", self.tags(repository)?).parse()
    }

    /// The file in which an export records the push time of a tag. Distribution deletes it with
    /// the tag.
    pub fn tag_record(&self, repository: &str, tag: &str) -> Result<ObjectKey> {
        format!("{}/{tag}/current/roadstead.json", self.tags(repository)?).parse()
    }

    /// The link that records a current or former value of a tag.
    pub fn tag_index_link(&self, repository: &str, tag: &str, digest: &str) -> Result<ObjectKey> {
        format!("{}/{tag}/index/{}", self.tags(repository)?, link(digest)).parse()
    }
}

fn link(digest: &str) -> String {
    format!("{}/link", digest.replace(':', "/"))
}
