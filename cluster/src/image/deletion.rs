//! Plans the deletion of images that an operator names.

use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Refusal, Removal};

use super::graph::Graph;
use crate::metadata::policies::immutability;
use crate::metadata::state::keys;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, View};

/// What the deletion of one image removes.
#[derive(Debug, Clone, Default)]
pub struct Deletion {
    /// The image's digest.
    pub digest: String,
    /// The removals of its own tags, which may be split over several commands.
    pub tags: Vec<Removal>,
    /// The removals of the manifest and of all that only it keeps, for one command.
    pub parts: Vec<Removal>,
    /// The number of manifests among the parts.
    pub manifests: u64,
    /// Bytes by which the repository shrinks.
    pub size: u64,
}

/// Why an image cannot be deleted.
#[derive(Debug, Clone)]
pub enum Obstacle {
    /// It has an immutable tag, or belongs to an image that has one.
    Immutable(Refusal),
    /// An index that stays contains it.
    Contained {
        /// The digest of the image.
        digest: String,
        /// The digest of the index.
        index: String,
    },
}

/// Plans the deletion of images, in order. Reads the whole repository, so it must not run on an async
/// worker thread. `may_unsign` allows deleting a signature of an immutable image.
pub fn plan_deletion(
    view: &dyn View,
    repository: &str,
    digests: &[String],
    may_unsign: bool,
) -> Result<Result<Vec<Deletion>, Obstacle>, Fault> {
    let mut indexes_first = Vec::new();
    for digest in digests {
        let refused = if may_unsign {
            immutability::check_image_deletion(view, repository, digest)?
        } else {
            immutability::check_manifest_deletion(view, repository, digest)?
        };
        if let Some(Outcome::Refusal(refusal)) = refused.and_then(|it| it.outcome) {
            return Ok(Err(Obstacle::Immutable(refusal)));
        }
        let indexes = view.keys(
            &keys::references(repository, digest),
            &[],
            digests.len() + 1,
        )?;
        let mut names = indexes.iter().map(|key| keys::last_part(key));
        if let Some(index) = names.find(|it| !digests.contains(it)) {
            let digest = digest.clone();
            return Ok(Err(Obstacle::Contained { digest, index }));
        }
        indexes_first.push((!indexes.is_empty(), digest));
    }
    indexes_first.sort_by_key(|(is_child, _)| *is_child);

    let rules = immutability::immutability(view, repository)?;
    let (mut graph, _) = Graph::load(view, repository, |tag| rules.covers(tag))?;
    graph.forget_restores();
    let plans = indexes_first
        .into_iter()
        .map(|(_, digest)| graph.delete(view, repository, digest));
    let plans: Vec<_> = plans.collect::<Result<_, _>>()?;
    Ok(Ok(plans.into_iter().flatten().collect()))
}
