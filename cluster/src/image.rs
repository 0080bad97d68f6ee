//! An image is a manifest with its platform manifests, signatures and other attachments.
//!
//! Retention, untagged expiry, cache eviction, replicated deletes and `image delete` all decide here
//! what a remaining image still needs, so that none of them leaves an image incomplete or unsigned.

mod deletion;
pub(crate) mod graph;
mod protection;

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::state::Activity;

pub use self::deletion::{Deletion, Obstacle, plan_deletion};
use self::graph::Graph;
pub use self::protection::{belongs_to_used, is_protected, owners, users};
pub(crate) use self::protection::{is_protected_from, reachable};
use crate::metadata::{Fault, View};

/// The reasons for which a manifest is still needed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Holds {
    /// A tag points to it.
    pub by_tag: bool,
    /// An index contains it.
    pub by_index: bool,
    /// It is attached to a manifest that exists, as a referrer or under one of cosign's tags.
    pub by_subject: bool,
    /// It is a signed index, and its signature may be the only one of a tagged platform manifest.
    pub by_platform: bool,
    /// It or one of its platform manifests is in use, or it was restored recently.
    pub by_use: bool,
}

impl Holds {
    /// Returns whether anything needs the manifest.
    pub fn any(self) -> bool {
        self != Self::default()
    }
}

/// A manifest with its platform manifests and attachments.
#[derive(Debug, Clone)]
pub struct Image {
    /// Why the manifest is needed.
    pub holds: Holds,
    /// The most recent use of the manifest or one of its platform manifests.
    pub used: Activity,
    /// The most recent use that would fail without this manifest. A platform manifest outlives its
    /// index, so its pulls count only if the index carries a signature.
    pub needed: Activity,
    /// The digests of the manifest, its platform manifests and their referrers, in order.
    pub members: Vec<String>,
    /// The tags, such as `sha256-<hex>.sig`, that are removed with the manifest.
    pub attached_tags: Vec<Removal>,
}

/// Reads the image of a manifest. Returns `None` if the repository does not contain the manifest.
pub fn find(view: &dyn View, repository: &str, digest: &str) -> Result<Option<Image>, Fault> {
    let (graph, root) = Graph::around(view, repository, digest)?;
    Ok(graph.describe(root))
}
