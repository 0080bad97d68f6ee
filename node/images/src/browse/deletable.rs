//! Whether a deletion can succeed, so that a page offers no other. `apply` still decides each one.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use roadstead_auth::Principal;
use roadstead_base::conditions::review;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{policy, read};
use roadstead_proto::RepositoryName;

use super::{Browser, Error, Kind, Summary, walk};

impl Browser {
    /// Returns the digests of those images that no rule and no index keeps.
    pub async fn deletable_images(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        images: impl IntoIterator<Item = &Summary>,
    ) -> Result<BTreeSet<String>, Error> {
        let (repository, may_unsign) = (name.to_string(), principal.is_admin());
        let images = images.into_iter().map(|it| (it.digest.clone(), it.kind));
        let images = Vec::from_iter(images.filter(|(digest, _)| {
            review::check_removal(&self.metadata, &repository, Some(digest)).is_ok()
        }));
        self.read(move |view| {
            let mut deletable = BTreeSet::new();
            for (digest, kind) in images {
                let is_kept = view.any(&keys::references(&repository, &digest))?
                    || has_protected_tag(view, &repository, &digest, may_unsign)?
                    || !may_unsign && signs_immutable(view, &repository, &digest, kind)?;
                deletable.extend((!is_kept).then_some(digest));
            }
            Ok(deletable)
        })
        .await
    }

    pub fn is_tag_deletable(&self, name: &RepositoryName, tag: &str) -> Result<bool, Error> {
        let is_protected = self.metadata.read_local(|view| {
            Ok(policy::is_immutable(view, name.as_str(), tag)?
                || policy::check_signature_tag(view, name.as_str(), tag)?.is_some())
        })?;
        Ok(!is_protected && !review::has_tags(&self.metadata, name.as_str())?)
    }

    #[boxed]
    pub async fn is_repository_deletable(&self, name: &RepositoryName) -> Result<bool, Error> {
        let repository = name.to_string();
        let has_immutable_tag = self.read(move |view| {
            let (rules, mut is_found) = (policy::immutability(view, &repository)?, false);
            let tags = keys::tags(&repository);
            walk(view, tags.table(), tags.bytes(), |[_, tag], _| {
                is_found = is_found || rules.covers(tag);
                Ok(())
            })?;
            Ok(is_found)
        });
        Ok(!has_immutable_tag.await? && !review::has_tags(&self.metadata, name.as_str())?)
    }
}

fn has_protected_tag(
    view: &dyn View,
    repository: &str,
    digest: &str,
    may_unsign: bool,
) -> Result<bool, Fault> {
    let (rules, mut is_found) = (policy::immutability(view, repository)?, false);
    let tags = keys::tags_of(repository, digest);
    walk(view, tags.table(), tags.bytes(), |[_, _, tag], _| {
        is_found = is_found
            || rules.covers(tag)
            || !may_unsign && policy::check_signature_tag(view, repository, tag)?.is_some();
        Ok(())
    })?;
    Ok(is_found)
}

/// A signature that is a referrer has the same protection as the signature tag of its subject.
fn signs_immutable(
    view: &dyn View,
    repository: &str,
    digest: &str,
    kind: Kind,
) -> Result<bool, Fault> {
    let row = read::manifest(view, repository, digest)?.unwrap_or_default();
    let is_signed = kind == Kind::Signature || row.artifact_type.contains("sigstore.bundle");
    let tag = format!("{}.sig", row.subject.replace(':', "-"));
    Ok(is_signed && policy::check_signature_tag(view, repository, &tag)?.is_some())
}
