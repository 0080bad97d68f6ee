//! Blocks and unblocks an image with its platforms, in every repository.

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};

use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::metadata::content::digests;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, in_use};
use roadstead_config::policy_document;
use roadstead_policy::{Policies, blocks};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::{BlockImageResponse, BlockedUse, UnblockImageResponse};
use roadstead_proto::rpc::policy::Policy;
use roadstead_registry::WriteAccess;
use roadstead_registry::manifests::attachments;
use roadstead_registry::manifests::image_deletion::{ShortDigest, Target, Version};
use roadstead_remote::Document;

/// The characters of a reason, which leaves room for the name of the image.
const REASON_CHARS_MAX: usize = 200;

#[derive(Debug)]
pub struct Blocker {
    metadata: Metadata,
    policies: Policies,
}

impl Blocker {
    pub fn new(metadata: Metadata, policies: Policies) -> Self {
        Self { metadata, policies }
    }

    /// A digest need not be stored, so that an image can be blocked before it arrives or returns.
    async fn resolve(
        &self,
        image: &str,
        policy: &Policy,
    ) -> Result<(RepositoryName, String), OperationError> {
        let (name, version) = Target::image(image)?;
        let digest = match &version {
            Version::Tag(_) => version.resolve(&self.metadata, &name).await?,
            Version::Digest(short) => {
                let search = |view: &dyn View, start: &str| {
                    let mut found =
                        BTreeSet::from_iter(digests::in_repository(view, name.as_str(), start, 2)?);
                    found.extend(
                        blocks::images(policy)
                            .filter(|it| it.starts_with(start))
                            .cloned(),
                    );
                    Ok(Vec::from_iter(found))
                };
                short.expand(&self.metadata, search, name.as_str()).await?
            }
        };
        Ok((name, digest))
    }

    /// Without `access`, only reports what it would block.
    #[boxed]
    pub async fn block(
        &self,
        access: Option<WriteAccess>,
        image: &str,
        reason: &str,
    ) -> Result<BlockImageResponse, OperationError> {
        let reason = reason.trim();
        let is_valid = (1..=REASON_CHARS_MAX).contains(&reason.chars().count())
            && !reason.contains(char::is_control);
        if !is_valid {
            return Err(OperationError::Invalid(format!(
                "give a reason of 1 to {REASON_CHARS_MAX} characters, on one line"
            )));
        }
        let _turn = self.policies.turn.lock().await;
        let mut policy = self.policies.current().await?.policy.unwrap_or_default();
        let (name, digest) = self.resolve(image, &policy).await?;
        let mut response = self
            .metadata
            .read(|view| describe(view, name.as_str(), &digest))
            .await?;
        let former = blocks::take(&mut policy, &digest);
        // The platforms of an image that has left the trash are known only from its entries.
        for entry in &former {
            if !response.digests.contains(&entry.digest) {
                response.digests.push(entry.digest.clone());
            }
        }
        let entries = blocks::entries(&response.digests, reason);
        response.is_changed = entries != former;
        policy.blocklist.extend(entries);
        policy_document::validate(&policy).map_err(OperationError::Conflict)?;
        if access.is_some() && response.is_changed {
            self.policies.replace(policy).await?;
        }
        Ok(response)
    }

    #[boxed]
    pub async fn unblock(
        &self,
        _: WriteAccess,
        image: &str,
    ) -> Result<UnblockImageResponse, OperationError> {
        let _turn = self.policies.turn.lock().await;
        let mut policy = self.policies.current().await?.policy.unwrap_or_default();
        // A block covers every repository, so its digest is enough to name it.
        let (name, digest) = if let Ok(short) = image.trim_start_matches('@').parse::<ShortDigest>()
        {
            let search = |_: &dyn View, start: &str| {
                let blocked = blocks::images(&policy).filter(|it| it.starts_with(start));
                Ok(blocked.cloned().collect())
            };
            (
                None,
                short
                    .expand(&self.metadata, search, "the block list")
                    .await?,
            )
        } else {
            let (name, digest) = self.resolve(image, &policy).await?;
            (Some(name), digest)
        };
        let removed = Vec::from_iter(
            blocks::take(&mut policy, &digest)
                .into_iter()
                .map(|it| it.digest),
        );
        if removed.is_empty() {
            return Err(OperationError::NotFound(format!(
                "`roadstead image block` has not blocked {digest}; unblock a platform with its \
                 index, and remove other entries from the policy that has them"
            )));
        }
        let listed = BTreeSet::from_iter(policy.blocklist.iter().map(|it| it.digest.clone()));
        self.policies.replace(policy).await?;
        let mut still_blocked = Vec::new();
        for (registry, digest) in self
            .policies
            .registry
            .iter()
            .flat_map(|it| removed.iter().map(move |digest| (it, digest)))
        {
            let parsed = digest.parse().map_err(RegistryError::from)?;
            let is_blocked = match &name {
                Some(name) => registry.pull_rules().is_blocked(name, &parsed)?,
                None => listed.contains(digest),
            };
            if is_blocked {
                still_blocked.push(digest.clone());
            }
        }
        Ok(UnblockImageResponse {
            digests: removed,
            still_blocked,
        })
    }
}

/// Finds the platforms of an image, also in the trash, and the workloads that run any of them.
pub fn describe(
    view: &dyn View,
    repository: &str,
    digest: &str,
) -> Result<BlockImageResponse, Fault> {
    let mut response = BlockImageResponse {
        digests: vec![digest.to_owned()],
        ..BlockImageResponse::default()
    };
    let (mut next, mut users) = (0, BTreeMap::<_, BTreeSet<_>>::new());
    while let Some(digest) = response.digests.get(next).cloned() {
        next += 1;
        for (source, image) in in_use::users_anywhere(view, &digest)? {
            users.entry(source).or_default().extend(image.workloads);
        }
        let Some((row, body)) = attachments::stored(view, repository, &digest)? else {
            continue;
        };
        response.is_stored = true;
        let media_type = row.media_type.parse().ok();
        let document = Document::parse(
            body,
            roadstead_proto::Algorithm::Sha256,
            media_type.as_ref(),
        );
        for child in document
            .iter()
            .flat_map(Document::children)
            .map(ToString::to_string)
        {
            if !response.digests.contains(&child) {
                response.digests.push(child);
            }
        }
    }
    response.used_by = Vec::from_iter(users.into_iter().map(|(source, workloads)| BlockedUse {
        source,
        workloads: Vec::from_iter(workloads),
    }));
    Ok(response)
}
