//! Finds what an image lacks in order to be pulled.

use std::collections::HashSet;

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{garbage, read};
use roadstead_proto::{Manifest, MediaType};

use super::omitted;
use crate::limits::IMAGE_MANIFESTS_MAX;

/// Describes each absent or damaged part of an image. A platform that its copy omits is no part.
pub fn lacking(view: &dyn View, repository: &str, root: &str) -> Result<Vec<String>, Fault> {
    Ok(examine(view, repository, root)?.0)
}

/// Also returns whether the image's copy omits a platform.
pub fn examine(
    view: &dyn View,
    repository: &str,
    root: &str,
) -> Result<(Vec<String>, bool), Fault> {
    let (mut lacking, mut seen, mut omits) = (Vec::new(), HashSet::new(), false);
    let mut pending = vec![root.to_owned()];
    for _ in 0..IMAGE_MANIFESTS_MAX {
        let Some(digest) = pending.pop() else { break };
        let Some(row) = read::manifest(view, repository, &digest)? else {
            lacking.push(format!("manifest {digest} is absent"));
            continue;
        };
        // A cache fetches the content of a manifest on demand.
        if row.is_cached {
            continue;
        }
        let body = read::manifest_body(view, repository, &digest)?;
        let declared = row.media_type.parse::<MediaType>().ok();
        let Ok(manifest) = Manifest::parse(&body, declared.as_ref()) else {
            continue;
        };
        let omitted = omitted::of_row(view, repository, &row)?;
        omits |= !omitted.is_empty();
        for part in manifest.requirements() {
            let digest = part.digest.to_string();
            if part.is_optional
                || omitted.contains_key(&digest)
                || !seen.insert((digest.clone(), part.is_manifest))
            {
                continue;
            }
            if part.is_manifest {
                pending.push(digest);
                continue;
            }
            if !view.has(&keys::link(repository, &digest))? {
                lacking.push(format!("blob {digest} is absent"));
            } else if garbage::blob(view, &digest)?.is_none_or(|blob| blob.damaged) {
                lacking.push(format!("blob {digest} is damaged"));
            }
        }
    }
    Ok((lacking, omits))
}
