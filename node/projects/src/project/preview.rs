//! What the rules of a policy would do to the images that exist. It changes nothing.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;
use std::path::Path;

use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::policy::Immutability;
use roadstead_cluster::resources::is_within;
use roadstead_cluster::{read, retention};
use roadstead_policy::retention::Pass;
use roadstead_proto::rpc::policy::{DeniedImage, ExpiredTag, KeptTag, Policy};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::problems::rule_warnings;
use crate::limits::{PREVIEW_LISTED_MAX, PREVIEW_TIMEOUT, SCAN_ROWS};
use crate::plan::operation::{Operation, require};
use crate::{ResourceError, Resources};

/// A number of things, with one page of them.
#[derive(Debug)]
pub struct Sample<T> {
    pub total: u64,
    /// The number of things before the page.
    pub offset: u64,
    pub items: Vec<T>,
}

impl<T> Default for Sample<T> {
    fn default() -> Self {
        Self {
            total: 0,
            offset: 0,
            items: Vec::new(),
        }
    }
}

impl<T> Sample<T> {
    fn add(&mut self, item: T) {
        if self.total >= self.offset && self.items.len() < PREVIEW_LISTED_MAX {
            self.items.push(item);
        }
        self.total += 1;
    }

    /// Returns the offset of the previous page.
    pub fn previous(&self) -> Option<u64> {
        let start = self.offset.min(self.total);
        (start > 0).then(|| start.saturating_sub(PREVIEW_LISTED_MAX as u64))
    }

    /// Returns the offset of the next page, which is `total` on the last one.
    pub fn end(&self) -> u64 {
        self.offset.min(self.total) + self.items.len() as u64
    }
}

#[derive(Debug)]
pub struct Removal {
    pub repository: String,
    pub reason: String,
    pub tag: ExpiredTag,
}

#[derive(Debug, Default)]
pub struct Effects {
    /// The tags and untagged images that retention would remove.
    pub removed: Sample<Removal>,
    pub removed_bytes: u64,
    /// The tags that it would keep, each with its repository.
    pub kept: Sample<(String, KeptTag)>,
    /// What would remain in the repositories that have a retention rule.
    pub kept_tags: u64,
    pub kept_bytes: u64,
    /// The tags that `last` keeps because their push time is unknown.
    pub undated_tags: u64,
    /// Tags and untagged images that stay only for one trash period after their restore.
    pub postponed: u64,
    /// Tags and untagged images that stay until an in-use source sends a complete report.
    pub waiting: u64,
    /// Each as `REPOSITORY:TAG`.
    pub immutable: Sample<String>,
    pub denied: Sample<DeniedImage>,
    /// Why rules would not work as intended.
    pub warnings: Vec<String>,
    /// Whether the time ran out, so that there may be more of everything.
    pub is_partial: bool,
}

impl Effects {
    /// A cursor, such as `removed-100`, names a list and the offset of its page.
    fn starting_at(cursor: &str) -> Self {
        let (list, offset) = cursor.split_once('-').unwrap_or_default();
        let (mut effects, offset) = (Self::default(), offset.parse().unwrap_or(0));
        match list {
            "removed" => effects.removed.offset = offset,
            "kept" => effects.kept.offset = offset,
            "immutable" => effects.immutable.offset = offset,
            "denied" => effects.denied.offset = offset,
            _ => {}
        }
        effects
    }
}

/// One preview while it is computed.
struct Preview<'a> {
    resources: &'a Resources,
    /// Empty for the whole registry.
    project: &'a str,
    policy: &'a Policy,
    deadline: Instant,
    effects: Effects,
}

impl Resources {
    /// Returns the file that manages the registry's policy, if one does.
    pub fn policy_file(&self) -> Option<&Path> {
        self.policies.file.as_deref()
    }

    /// Previews `policy` in place of that of a project, or of the registry. Retention includes the
    /// rules of the other policies, because they decide together.
    #[boxed]
    pub async fn preview_policy(
        &self,
        principal: &Principal,
        project: Option<&str>,
        policy: &Policy,
        cursor: &str,
    ) -> Result<Effects, ResourceError> {
        let pass = match project {
            Some(project) => {
                let own = Some(policy.clone());
                self.retention_pass(principal, project, own, None).await?
            }
            None => {
                require(principal, Operation::PreviewRetention, None)?;
                Pass::new(self.policies.clone(), policy.clone(), None)
            }
        };
        let mut preview = Preview {
            resources: self,
            project: project.unwrap_or_default(),
            policy,
            deadline: Instant::now() + PREVIEW_TIMEOUT,
            effects: Effects::starting_at(cursor),
        };
        preview.effects.warnings = rule_warnings(&self.metadata, policy)?;
        let (shrinking, removed_tags) = Box::pin(preview.run_retention(pass)).await?;
        preview.visit_repositories(&shrinking).await?;
        Box::pin(preview.run_gate()).await?;
        let mut effects = preview.effects;
        effects.kept_tags = effects.kept_tags.saturating_sub(removed_tags);
        effects.kept_bytes = effects.kept_bytes.saturating_sub(effects.removed_bytes);
        Ok(effects)
    }
}

impl Preview<'_> {
    fn has_time(&mut self) -> bool {
        self.effects.is_partial |= Instant::now() >= self.deadline;
        !self.effects.is_partial
    }

    /// Returns the repositories that retention reports on, and the number of tags that they would lose.
    async fn run_retention(
        &mut self,
        mut pass: Pass,
    ) -> Result<(BTreeSet<String>, u64), RegistryError> {
        let (mut shrinking, mut tags) = (BTreeSet::new(), 0);
        pass.lists_kept = true;
        while self.has_time()
            && let Some(groups) = pass.preview().await?
        {
            for group in groups {
                self.effects.undated_tags += group.undated_tags;
                self.effects.postponed += group.postponed;
                self.effects.waiting += group.waiting;
                for tag in group.kept {
                    self.effects.kept.add((group.repository.clone(), tag));
                }
                for tag in group.tags {
                    tags += u64::from(!tag.tag.is_empty()) + tag.attached_tags.len() as u64;
                    self.effects.removed_bytes += tag.size;
                    self.effects.removed.add(Removal {
                        repository: group.repository.clone(),
                        reason: group.reason.clone(),
                        tag,
                    });
                }
                shrinking.insert(group.repository);
            }
        }
        Ok((shrinking, tags))
    }

    async fn visit_repositories(
        &mut self,
        shrinking: &BTreeSet<String>,
    ) -> Result<(), ResourceError> {
        let metadata = &self.resources.metadata;
        let (mut names, mut last) = (Vec::new(), Some(String::new()));
        if !self.project.is_empty() {
            (names, last) = (
                vec![self.project.to_owned()],
                Some(format!("{}/", self.project)),
            );
        }
        while let Some(after) = last.take().filter(|_| self.has_time()) {
            let after = Some(after.as_str()).filter(|name| !name.is_empty());
            let page = metadata.read_local(|view| read::repositories(view, after, SCAN_ROWS))?;
            let is_inside =
                |name: &String| self.project.is_empty() || is_within(name, self.project);
            last = page.items.last().cloned().filter(is_inside);
            names.extend(page.items.into_iter().filter(is_inside));
            for name in std::mem::take(&mut names) {
                if shrinking.contains(&name) || retention::rule_for(self.policy, &name).is_some() {
                    let row = metadata.read_local(|view| read::repository(view, &name))?;
                    let row = row.unwrap_or_default();
                    self.effects.kept_tags += row.tags;
                    self.effects.kept_bytes += row.size;
                }
                self.find_immutable(&name).await?;
            }
            yield_now().await;
        }
        Ok(())
    }

    async fn find_immutable(&mut self, repository: &str) -> Result<(), ResourceError> {
        let (metadata, rules) = (&self.resources.metadata, &self.policy.immutability);
        let immutability = Immutability::new(rules.clone(), repository);
        let (mut has_more, mut last) = (!rules.is_empty(), None::<String>);
        while has_more && self.has_time() {
            let after = last.as_deref();
            let page =
                metadata.read_local(|view| read::tags(view, repository, after, SCAN_ROWS))?;
            let Some(page) = page else {
                break;
            };
            for tag in page.items.iter().filter(|tag| immutability.covers(tag)) {
                self.effects.immutable.add(format!("{repository}:{tag}"));
            }
            (has_more, last) = (page.has_more, page.items.last().cloned());
            yield_now().await;
        }
        Ok(())
    }

    async fn run_gate(&mut self) -> Result<(), RegistryError> {
        let Some(registry) = self.resources.policies.registry.clone() else {
            return Ok(());
        };
        let mut pass = roadstead_gate::Preview::new(registry, self.policy, self.project)?;
        while self.has_time()
            && let Some(images) = pass.next().await?
        {
            for image in images {
                self.effects.denied.add(image);
            }
        }
        Ok(())
    }
}
