//! Loads the blobs of an image into this node's blob cache.

mod limits;

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_base::error::OperationError;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::rpc::admin::WarmedNode;
use roadstead_proto::rpc::state::Blob;
use roadstead_proto::{Digest, RepositoryName};
use serde_json::Value;

use self::limits::{CONCURRENT_BLOBS, MANIFESTS_MAX};
use crate::Registry;
use crate::manifests::image_deletion::Target;
use crate::manifests::omitted;

/// An image whose tag is resolved, so that all nodes load the same one.
pub struct Image {
    pub repository: RepositoryName,
    pub digest: String,
    blobs: BTreeMap<String, Blob>,
}

#[derive(Clone, Debug)]
pub struct Warmer(pub Registry);

impl Warmer {
    /// Finds the blobs of an image. `platforms` selects among the manifests of an index.
    #[boxed]
    pub async fn find(&self, image: &str, platforms: &[String]) -> Result<Image, OperationError> {
        let is_malformed = |platform: &&String| {
            !(2..=3).contains(&platform.split('/').count())
                || platform.split('/').any(str::is_empty)
        };
        if let Some(platform) = platforms.iter().find(is_malformed) {
            return Err(OperationError::Invalid(format!(
                "invalid platform {platform:?}; expected OS/ARCHITECTURE[/VARIANT], such as linux/amd64"
            )));
        }
        let (repository, version) = Target::image(image)?;
        let metadata = self.0.metadata().clone();
        let digest = version.resolve(&metadata, &repository).await?;
        let (name, root, wanted) = (repository.to_string(), digest.clone(), platforms.to_vec());
        let query = move |view: &dyn View| blobs_of(view, &name, &root, &wanted);
        let blobs = spawn_blocking(move || metadata.read_local(query)).await???;
        Ok(Image {
            repository,
            digest,
            blobs,
        })
    }

    /// Loads an image. Returns its totals, or the reason that it is not completely cached.
    #[boxed]
    pub async fn warm(&self, image: &Image) -> Result<WarmedNode, String> {
        let (cache, size) = (
            self.0.blob_cache(),
            image.blobs.values().map(|blob| blob.size).sum::<u64>(),
        );
        let status = cache.status();
        if !status.is_enabled {
            return Err("the blob cache is disabled; see `storage.blobcache.enabled`".to_owned());
        }
        if !status.failure.is_empty() {
            return Err(status.failure);
        }
        if size > status.capacity {
            return Err(format!(
                "the image has {size} bytes, but the cache holds {}; raise \
                 `storage.blobcache.size`, free disk space or pass `--platform`",
                status.capacity
            ));
        }
        let (mut objects, mut loads) = (Vec::new(), Vec::new());
        for (digest, blob) in &image.blobs {
            let digest: Digest = digest
                .parse()
                .map_err(|_| format!("invalid digest {digest}"))?;
            objects.push(self.0.cacheable(blob, &digest));
            let (loading, size) = (cache.load(self.0.cacheable(blob, &digest)), blob.size);
            loads.push(async move {
                let is_new = loading
                    .await
                    .map_err(|reason| format!("{digest}: {reason}"))?;
                Ok::<_, String>(if is_new { size } else { 0 })
            });
        }
        let loads = stream::iter(loads).buffer_unordered(CONCURRENT_BLOBS);
        let downloaded: Vec<u64> = loads.try_collect().await?;
        if !objects.iter().all(|object| cache.contains(object)) {
            return Err("other blobs displaced part of the image; try again".to_owned());
        }
        Ok(WarmedNode {
            blobs: objects.len() as u64,
            size,
            downloaded: downloaded.iter().sum(),
            ..WarmedNode::default()
        })
    }
}

/// Returns the blobs of a manifest and its descendants, by digest.
fn blobs_of(
    view: &dyn View,
    repository: &str,
    root: &str,
    platforms: &[String],
) -> Result<Result<BTreeMap<String, Blob>, OperationError>, Fault> {
    let (mut blobs, mut seen) = (BTreeMap::new(), BTreeSet::new());
    let (mut pending, mut offered) = (vec![root.to_owned()], Vec::new());
    while let Some(digest) = pending.pop() {
        if !seen.insert(digest.clone()) {
            continue;
        }
        if read::manifest(view, repository, &digest)?.is_none() {
            return Ok(Err(OperationError::Conflict(format!(
                "manifest {digest} of the index is not stored; select platforms with `--platform`, \
                 and pull each once if the image comes from an upstream"
            ))));
        }
        if seen.len() > MANIFESTS_MAX {
            let message = format!("the image has more than {MANIFESTS_MAX} manifests; specify one");
            return Ok(Err(OperationError::Invalid(message)));
        }
        let body = read::manifest_body(view, repository, &digest)?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if let Some(children) = body["manifests"].as_array() {
            offered.extend(
                children
                    .iter()
                    .map(|it| it["platform"].clone())
                    .filter(|it| !it.is_null()),
            );
            let selected = children
                .iter()
                .filter(|child| is_selected(&child["platform"], platforms));
            let omitted = omitted::of(view, repository, &digest)?;
            let selected = selected.filter_map(|child| Some(child["digest"].as_str()?.to_owned()));
            pending
                .extend(selected.filter(|it| !platforms.is_empty() || !omitted.contains_key(it)));
            continue;
        }
        let contents = view.row(&keys::contents(repository, &digest))?;
        for digest in contents.unwrap_or_default().digests {
            let Some(linked) = read::blob(view, repository, &digest)?.filter(|it| !it.blob.damaged)
            else {
                return Ok(Err(OperationError::Conflict(format!(
                    "blob {digest} is missing or damaged; push the image again, or pull it once if \
                     it comes from an upstream"
                ))));
            };
            blobs.insert(digest, linked.blob);
        }
    }
    // A single manifest does not state its platform.
    let is_absent =
        |wanted: &&String| !offered.is_empty() && !offered.iter().any(|it| matches(it, wanted));
    Ok(match platforms.iter().find(is_absent) {
        Some(wanted) => Err(OperationError::NotFound(format!(
            "the image has no platform {wanted}"
        ))),
        None => Ok(blobs),
    })
}

/// Returns whether a descriptor's platform is wanted. A nested index usually has none.
fn is_selected(platform: &Value, wanted: &[String]) -> bool {
    wanted.is_empty() || platform.is_null() || wanted.iter().any(|it| matches(platform, it))
}

fn matches(platform: &Value, wanted: &str) -> bool {
    // Runtimes treat an arm64 image without a variant as v8.
    let wanted = wanted
        .strip_suffix("/v8")
        .filter(|it| it.ends_with("/arm64") && platform["variant"].is_null())
        .unwrap_or(wanted);
    let mut parts = wanted.split('/').zip(["os", "architecture", "variant"]);
    parts.all(|(part, field)| platform[field] == part)
}
