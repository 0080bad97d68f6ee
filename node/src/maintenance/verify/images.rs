//! Finds tags whose image cannot be pulled completely.

use std::collections::HashSet;

use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Error, Metadata, read};
use roadstead_proto::{Manifest, MediaType};

use super::limits::{IMAGE_MANIFESTS_MAX, TAGS_PER_STEP};

/// A tag whose image references content that is missing from its repository.
#[derive(Debug)]
pub(crate) struct Incomplete {
    pub(crate) repository: String,
    pub(crate) tag: String,
    pub(crate) digest: String,
    /// A description of the missing content.
    pub(crate) detail: String,
}

/// A scan of all tags, in steps.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    repository: Option<String>,
    /// Set while `repository` has more tags.
    last_tag: Option<String>,
}

impl Scan {
    /// Checks the next page of tags. Returns `None` after the last one.
    pub(crate) async fn step(
        &mut self,
        metadata: &Metadata,
    ) -> Result<Option<Vec<Incomplete>>, Error> {
        let page = metadata.read(|view| self.next_tags(view)).await?;
        let Some((repository, tags)) = page else {
            return Ok(None);
        };
        let mut found = Vec::new();
        for tag in tags {
            found.extend(metadata.read_local(|view| check(view, &repository, tag))?);
            tokio::task::yield_now().await;
        }
        Ok(Some(found))
    }

    fn next_tags(&mut self, view: &dyn View) -> Result<Option<(String, Vec<String>)>, Fault> {
        if self.last_tag.is_none() {
            let mut next = read::repositories(view, self.repository.as_deref(), 1)?;
            self.repository = next.items.pop();
        }
        let Some(repository) = self.repository.clone() else {
            return Ok(None);
        };
        let last = self.last_tag.take();
        let Some(page) = read::tags(view, &repository, last.as_deref(), TAGS_PER_STEP)? else {
            return Ok(Some((repository, Vec::new())));
        };
        self.last_tag = page.items.last().filter(|_| page.has_more).cloned();
        Ok(Some((repository, page.items)))
    }
}

fn check(view: &dyn View, repository: &str, tag: String) -> Result<Option<Incomplete>, Fault> {
    let Some(row) = read::tag(view, repository, &tag)? else {
        return Ok(None);
    };
    let lacking = lacking(view, repository, &row.digest)?;
    let detail = match &lacking[..] {
        [] => return Ok(None),
        [only] => only.clone(),
        [first, rest @ ..] => format!("{first}, and {} more", rest.len()),
    };
    Ok(Some(Incomplete {
        repository: repository.to_owned(),
        tag,
        digest: row.digest,
        detail,
    }))
}

/// Describes each absent or damaged part of an image.
pub(crate) fn lacking(view: &dyn View, repository: &str, root: &str) -> Result<Vec<String>, Fault> {
    let (mut lacking, mut seen) = (Vec::new(), HashSet::new());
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
        for part in manifest.requirements() {
            let digest = part.digest.to_string();
            if part.is_optional || !seen.insert((digest.clone(), part.is_manifest)) {
                continue;
            }
            if part.is_manifest {
                pending.push(digest);
                continue;
            }
            match read::blob(view, repository, &digest)? {
                None => lacking.push(format!("blob {digest} is absent")),
                Some(found) if found.blob.damaged => {
                    lacking.push(format!("blob {digest} is damaged"));
                }
                Some(_) => {}
            }
        }
    }
    Ok(lacking)
}
