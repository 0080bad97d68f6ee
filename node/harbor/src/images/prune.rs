//! What is here and no longer in Harbor: its report, and `--prune`.

use std::collections::HashSet;

use roadstead_base::format::count;
use roadstead_client::error::CliError;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{Reference, RepositoryName, Tag};
use roadstead_remote::{Client, optional};
use roadstead_replication::copy::copier::Error;

use super::Run;
use crate::comparison::Comparison;
use crate::findings::Kind;
use crate::inventory::Inventory;
use crate::{api, inventory};

/// What became of a tag or manifest that Harbor has deleted.
enum Fate {
    Trashed,
    /// It is in use, or belongs to something that is still here.
    Needed,
    /// A client has pushed or deleted it here.
    Changed,
}

impl Run<'_> {
    /// Reports the repositories that Harbor's lists lack, after pruning them if that was asked for.
    pub(super) async fn unlisted_repositories(&self) -> Result<(), CliError> {
        let (seen, mut unlisted) = (self.seen.take(), Vec::<RepositoryName>::new());
        let visit = |name: &str| {
            let project = name.split('/').next().unwrap_or_default();
            let is_known = seen.contains(project) || self.deleted_projects.contains(project);
            if is_known && !seen.contains(name) {
                unlisted.extend(name.parse::<RepositoryName>().ok());
            }
        };
        self.target.repositories(visit).await?;
        let nothing = Inventory::default();
        for name in unlisted {
            let project = name.as_str().split('/').next().unwrap_or_default();
            let is_deleted = self.deleted_projects.contains(project);
            if self.step.prunes {
                let here = self.target.contents(&name, false).await?;
                let listed = Comparison {
                    harbor: &nothing,
                    here: &here,
                };
                self.prune(&name, &listed, !is_deleted).await?;
                if self.target.contents(&name, false).await?.is_empty() {
                    continue;
                }
            }
            let detail = if is_deleted {
                "Harbor has deleted its project"
            } else {
                ""
            };
            self.note(Kind::OnlyHere, name.as_str(), detail);
        }
        Ok(())
    }

    /// The same for the tags and images of a repository that Harbor has listed completely.
    pub(super) async fn unlisted_images(
        &self,
        name: &RepositoryName,
        listed: &Comparison<'_>,
    ) -> Result<(), CliError> {
        let mut trashed = HashSet::new();
        if self.step.prunes {
            trashed = self.prune(name, listed, true).await?;
        }
        for (tag, is_imported) in listed.deleted_tags() {
            // Retention does not count cosign's tags.
            let is_counted = is_imported && cosign_subject(tag.as_str()).is_none();
            let kind = if self.step.is_check && is_counted && !self.is_in_use(name, &tag).await? {
                Kind::Stale
            } else {
                Kind::OnlyHere
            };
            if !trashed.contains(tag.as_str()) {
                self.note(kind, &format!("{name}:{tag}"), "");
            }
        }
        Ok(())
    }

    /// Returns whether a tag is known to be in use, so that nothing can remove it.
    async fn is_in_use(&self, name: &RepositoryName, tag: &Tag) -> Result<bool, CliError> {
        let client = self.local().await?;
        let reference = Reference::Tag(tag.clone());
        let head = Box::pin(client.resolve(name, &reference)).await;
        let state = head.ok().and_then(|head| head.state);
        Ok(state.is_some_and(|state| state.is_protected))
    }

    /// Moves the copies of what Harbor has deleted to the trash, and returns their tags.
    async fn prune(
        &self,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        has_project: bool,
    ) -> Result<HashSet<String>, CliError> {
        let (mut tags, mut manifests, mut pending) = (HashSet::new(), 0, Vec::new());
        for reference in listed.deleted_copies() {
            match inventory::confirms_absence(self.harbor, name, &reference).await {
                Ok(true) => pending.push(reference),
                Ok(false) => {}
                // Some releases refuse a project that does not exist, even to an administrator.
                Err(api::Error::Status { status, .. }) if status == 403 && !has_project => {
                    pending.push(reference);
                }
                Err(error @ (api::Error::Status { .. } | api::Error::Invalid { .. })) => {
                    self.note(Kind::Failed, name.as_str(), &format!("not pruned: {error}"));
                    return Ok(tags);
                }
                Err(error) => return Err(error.into()),
            }
        }
        let client = self.local().await?;
        // Each pass releases the platforms and attachments of what it removes.
        let mut before = usize::MAX;
        while pending.len() < before {
            before = pending.len();
            for reference in std::mem::take(&mut pending) {
                let step = async || Box::pin(remove(client, name, &reference, listed.harbor)).await;
                match (self.persist(step).await?, &reference) {
                    (Ok(Fate::Trashed), Reference::Tag(tag)) => {
                        self.note(Kind::Pruned, &format!("{name}:{tag}"), "");
                        tags.insert(tag.to_string());
                    }
                    (Ok(Fate::Trashed), Reference::Digest(_)) => manifests += 1,
                    (Ok(Fate::Needed), _) => pending.push(reference.clone()),
                    (Ok(Fate::Changed), _) => {}
                    (Err(error), _) => {
                        let detail = format!("cannot prune {reference}: {error}");
                        self.note(Kind::Failed, name.as_str(), &detail);
                    }
                }
            }
        }
        if manifests > 0 {
            self.note(Kind::Pruned, name.as_str(), &count(manifests, "manifest"));
        }
        Ok(tags)
    }
}

/// Reads the present state first, because a client may have pushed since the listing.
async fn remove(
    client: &Client,
    name: &RepositoryName,
    reference: &Reference,
    harbor: &Inventory,
) -> Result<Fate, Error> {
    let Some(head) = optional(client.resolve(name, reference).await)? else {
        return Ok(Fate::Changed);
    };
    let Some(state) = head.state.filter(|it| it.is_replica == Some(true)) else {
        return Ok(Fate::Changed);
    };
    let subject = match reference {
        _ if state.is_protected => return Ok(Fate::Needed),
        Reference::Tag(tag) => cosign_subject(tag.as_str()),
        Reference::Digest(_) if state.is_needed => return Ok(Fate::Needed),
        Reference::Digest(_) => {
            let document = client.manifest(name, reference).await?;
            document.manifest.subject.map(|it| it.digest)
        }
    };
    // An image that stays although Harbor has deleted it keeps its signatures.
    if let Some(subject) = subject.filter(|it| !harbor.manifests.contains_key(it)) {
        let subject = Reference::Digest(subject);
        if optional(client.resolve(name, &subject).await)?.is_some() {
            return Ok(Fate::Needed);
        }
    }
    client.delete_copy(name, reference, None).await?;
    Ok(Fate::Trashed)
}
