//! Runs retention over all repositories, on a schedule or on request.

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use roadstead_base::conditions::review;
use roadstead_base::error::{RegistryError, Source};
use roadstead_base::integrity::ownership;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::content::import;
use roadstead_cluster::metadata::state::step_bytes::next_removals;
use roadstead_cluster::retention::{self, Facts, Now, Plan};
use roadstead_cluster::{milliseconds, policy, read, resources, unix_ms};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::metadata::ApplyRetention;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::{ExpiredTags, Policy, RetentionRule, RetentionTotals};
use roadstead_proto::rpc::state::import::Phase;
use roadstead_registry::WriteAccess;
use roadstead_registry::audit::acting_as;
use roadstead_registry::limits::PULLS_FLUSH_INTERVAL;
use roadstead_registry::manifests::image_deletion;
use tokio::time::{Instant, sleep};

use crate::limits::{COMMAND_PAUSE, POLL_INTERVAL, REPOSITORIES_PER_PAGE};
use crate::{Policies, creation, preview};

/// One pass over the repositories, in name order.
#[derive(Debug)]
pub struct Pass {
    policies: Policies,
    global: Arc<Policy>,
    /// The global document with the rules of the current repository's projects.
    document: Arc<Policy>,
    projects: resources::Policies,
    /// The one project to visit.
    project: Option<String>,
    /// Policies to evaluate in place of those that the projects have.
    pub replacements: BTreeMap<String, Policy>,
    /// Whether a preview also lists the tags that stay.
    pub lists_kept: bool,
    /// Skips repositories whose projects changed their policy more recently.
    settling: Duration,
    filter: Option<RepositoryGlob>,
    page: std::vec::IntoIter<String>,
    last: Option<String>,
}

impl Pass {
    pub fn new(policies: Policies, document: Policy, filter: Option<RepositoryGlob>) -> Self {
        Self {
            policies,
            global: document.into(),
            document: Arc::default(),
            projects: resources::Policies::default(),
            project: None,
            replacements: BTreeMap::new(),
            lists_kept: false,
            settling: Duration::ZERO,
            filter,
            page: Vec::new().into_iter(),
            last: None,
        }
    }

    /// Limits the pass to a project. `policy` takes the place of the project's own.
    pub fn within(self, project: &str, policy: Option<Policy>) -> Self {
        Self {
            page: vec![project.to_owned()].into_iter(),
            last: Some(format!("{project}/")),
            project: Some(project.to_owned()),
            replacements: BTreeMap::from_iter(policy.map(|policy| (project.to_owned(), policy))),
            ..self
        }
    }

    /// Like [`Self::next`], in the form of a preview.
    #[boxed]
    pub async fn preview(&mut self) -> Result<Option<Vec<ExpiredTags>>, RegistryError> {
        let Some((repository, mut plan)) = self.next().await? else {
            return Ok(None);
        };
        if let Some(awaited_source) = self.awaited_source(&repository)?
            && !plan.expired.is_empty()
        {
            return Ok(Some(vec![ExpiredTags {
                repository,
                waiting: plan.expired.len() as u64,
                awaited_source,
                ..ExpiredTags::default()
            }]));
        }
        let postponed = Box::pin(self.postponed(&repository, &plan)).await?;
        let kept = std::mem::take(&mut plan.kept);
        let mut messages = preview::messages(&self.document, &repository, plan);
        messages.extend(preview::kept(
            &self.global,
            &self.projects,
            &repository,
            kept,
        ));
        if postponed > 0 {
            messages.push(ExpiredTags {
                repository,
                postponed,
                ..ExpiredTags::default()
            });
        }
        Ok(Some(messages))
    }

    /// Returns an in-use source without whose report nothing may be removed from a repository.
    fn awaited_source(&self, repository: &str) -> Result<Option<String>, RegistryError> {
        let awaited = (self.policies.metadata).read_local(|view| Awaited::read(view, unix_ms()));
        let awaited = awaited.map_err(RegistryError::metadata)?;
        Ok(awaited.source_of(repository).map(str::to_owned))
    }

    /// Counts the tags and untagged images that `plan` keeps only because of a recent restore.
    async fn postponed(&self, name: &str, plan: &Plan) -> Result<u64, RegistryError> {
        let Some(rule) = retention::rule_for(&self.document, name).filter(|_| plan.has_restores)
        else {
            return Ok(0);
        };
        let facts = Facts {
            ignores_restores: true,
            ..Facts::default()
        };
        let later = self.informed_plan(name, &rule, facts).await?;
        Ok(later.expired.len().saturating_sub(plan.expired.len()) as u64)
    }

    /// Loads the rules of a repository. Returns false if they are too new to act on, or if a
    /// restore may have removed an immutability rule.
    fn enter(&mut self, repository: &str) -> Result<bool, RegistryError> {
        if review::has_tags(&self.policies.metadata, repository)? {
            return Ok(false);
        }
        let found =
            (self.policies.metadata).read_local(|view| resources::policies(view, repository));
        let mut projects = found.map_err(RegistryError::metadata)?;
        for (project, policy) in &self.replacements {
            if resources::is_within(repository, project) {
                projects.replace(repository, project, policy.clone());
            }
        }
        self.document = Arc::clone(&self.global);
        if projects.documents().next().is_some() {
            projects.add_to(Arc::make_mut(&mut self.document));
        }
        let age_ms = unix_ms().saturating_sub(projects.changed_at_unix_ms());
        self.projects = projects;
        Ok(age_ms >= milliseconds(self.settling))
    }

    fn has_rules(&self) -> Result<bool, RegistryError> {
        let resources = self.policies.metadata.resources();
        let resources = resources.map_err(RegistryError::metadata)?;
        let mut documents = resources
            .projects()
            .flat_map(|(_, project)| &project.policy);
        Ok(self.project.is_some()
            || !self.replacements.is_empty()
            || !self.global.retention.is_empty()
            || documents.any(|it| !it.retention.is_empty()))
    }

    /// The next repository whose plan has something to report, and that plan.
    pub(crate) async fn next(&mut self) -> Result<Option<(String, Plan)>, RegistryError> {
        while let Some(name) = self.next_repository().await? {
            if self.filter.as_ref().is_none_or(|glob| glob.matches(&name))
                && self.enter(&name)?
                && let Some(rule) = retention::rule_for(&self.document, &name)
            {
                let facts = Facts {
                    explains: self.lists_kept,
                    ..Facts::default()
                };
                let plan = self.informed_plan(&name, &rule, facts).await?;
                let listed = plan.expired.len() + plan.undated.len() + plan.kept.len();
                if listed > 0 || plan.has_restores {
                    return Ok(Some((name, plan)));
                }
            }
        }
        Ok(None)
    }

    async fn next_repository(&mut self) -> Result<Option<String>, RegistryError> {
        if self.page.len() == 0 && self.has_rules()? {
            tokio::task::yield_now().await;
            let last = self.last.as_deref();
            let page = self
                .policies
                .metadata
                .read(|view| read::repositories(view, last, REPOSITORIES_PER_PAGE));
            let names = page.await.map_err(RegistryError::metadata)?.items;
            self.last = names.last().cloned();
            self.page = names.into_iter();
        }
        let is_inside = |name: &String| {
            let project = self.project.as_ref();
            project.is_none_or(|project| resources::is_within(name, project))
        };
        Ok(self.page.next().filter(is_inside))
    }

    /// Plans again with the facts that the first plan shows to be needed.
    async fn informed_plan(
        &self,
        name: &str,
        rule: &RetentionRule,
        mut facts: Facts,
    ) -> Result<Plan, RegistryError> {
        let Policies {
            registry,
            replicator,
            ..
        } = &self.policies;
        let mut plan = self.plan(name, &facts).await?;
        if let Some(registry) = registry.as_ref().filter(|_| rule.uses_creation_time)
            && !plan.undated.is_empty()
        {
            let repository = name.parse()?;
            for digest in HashSet::<String>::from_iter(plan.undated) {
                let parsed = digest.parse().map_err(RegistryError::DigestInvalid)?;
                // An image whose config cannot be read stays.
                if let Ok(Some(time)) = creation::time(registry, &repository, parsed).await {
                    facts.created_unix_ms.insert(digest, time);
                }
            }
            plan = self.plan(name, &facts).await?;
        }
        if rule.keep_pulled_within_ms > 0 {
            let result: HashSet<_> = plan.expired.iter().map(|it| it.tag.tag.clone()).collect();
            let tagged = plan.expired.partition_point(|it| !it.tag.tag.is_empty());
            facts.used_elsewhere = replicator
                .used_elsewhere(name, &plan.expired[..tagged], rule.keep_pulled_within_ms)
                .await;
            if !facts.used_elsewhere.is_empty() {
                plan = self.plan(name, &facts).await?;
                // Tags that expired in between wait for the next run.
                plan.expired.retain(|it| result.contains(&it.tag.tag));
            }
        }
        Ok(plan)
    }

    async fn plan(&self, repository: &str, facts: &Facts) -> Result<Plan, RegistryError> {
        let (repository, facts) = (repository.to_owned(), facts.clone());
        let metadata = self.policies.metadata.clone();
        let document = Arc::clone(&self.document);
        // Also a read barrier.
        let cluster_ms = metadata
            .cluster_time()
            .await
            .map_err(RegistryError::metadata)?;
        let now = Now {
            cluster_ms,
            unix_ms: unix_ms(),
        };
        let planned = spawn_blocking(move || {
            metadata
                .read_local(|view| retention::plan_with(view, &document, &repository, now, &facts))
        });
        let planned = planned
            .await
            .map_err(|error| RegistryError::Internal(error.into()))?;
        planned.map_err(RegistryError::metadata)
    }
}

impl Policies {
    /// Removes all expired tags, and reports the totals after each command.
    pub async fn run_retention(
        &self,
        access: WriteAccess,
        progress: impl Fn(RetentionTotals),
    ) -> Result<RetentionTotals, RegistryError> {
        self.run_settled(access, Duration::ZERO, progress).await
    }

    /// Leaves out the projects that changed their policy within `settling`.
    async fn run_settled(
        &self,
        _: WriteAccess,
        settling: Duration,
        progress: impl Fn(RetentionTotals),
    ) -> Result<RetentionTotals, RegistryError> {
        let mut totals = RetentionTotals::default();
        let stored = self.current().await?;
        let (revision, document) = (stored.revision, stored.policy.unwrap_or_default());
        self.check_may_remove(revision).await?;
        let resources = self.metadata.resources().map_err(RegistryError::metadata)?;
        let uses_pulls = |it: &Policy| {
            it.retention
                .iter()
                .any(|rule| rule.keep_pulled_within_ms > 0)
        };
        if uses_pulls(&document)
            || resources
                .projects()
                .flat_map(|it| &it.1.policy)
                .any(uses_pulls)
        {
            // Lets every node record the pulls that preceded this run.
            sleep(2 * PULLS_FLUSH_INTERVAL).await;
        }
        totals.run = image_deletion::new_run(&self.metadata)
            .await
            .map_err(RegistryError::metadata)?;
        let mut pass = Pass::new(self.clone(), document, None);
        pass.settling = settling;
        while let Some((repository, plan)) = pass.next().await? {
            let mut expired = plan.expired.into_iter().map(|it| it.removals);
            while expired.len() > 0 {
                if let Some(source) = pass.awaited_source(&repository)? {
                    tracing::info!(repository, source, "retention waits for an in-use report");
                    break;
                }
                let limit = self.metadata.items_per_step();
                let next = |view: &dyn View| next_removals(view, &repository, &mut expired, limit);
                let removals = self
                    .metadata
                    .read_rows(next)
                    .map_err(RegistryError::metadata)?;
                let repository = repository.clone();
                let removed = self
                    .remove(ApplyRetention {
                        revision,
                        repository,
                        removals,
                        run: totals.run,
                        requested: String::new(),
                        project_versions: pass.projects.versions(),
                    })
                    .await?;
                totals.tags += removed.tags;
                totals.manifests += removed.manifests;
                progress(totals);
                sleep(COMMAND_PAUSE).await;
            }
        }
        if totals.tags + totals.manifests > 0 {
            tracing::info!(
                tags = totals.tags,
                manifests = totals.manifests,
                run = totals.run,
                "retention run finished"
            );
        }
        Ok(totals)
    }

    async fn remove(&self, batch: ApplyRetention) -> Result<RetentionTotals, RegistryError> {
        self.check_may_remove(batch.revision).await?;
        let executed = self.metadata.execute(Action::ApplyRetention(batch));
        let removed: RetentionTotals = acting_as(retention::USER).scope(executed).await?;
        self.counts.removed_tags.inc_by(removed.tags);
        Ok(removed)
    }

    async fn check_may_remove(&self, revision: u64) -> Result<(), RegistryError> {
        let state = self.metadata.read(|view| {
            Ok((
                read::settings(view)?.unwrap_or_default(),
                policy::revision(view)?,
                import::state(view)?.phase(),
            ))
        });
        let (settings, current, import) = state.await.map_err(RegistryError::metadata)?;
        let reason = if settings.collection_paused {
            "retention does not run while garbage collection is paused; run `roadstead gc resume`"
        } else if let Err(refusal) = ownership::check(&self.metadata).await {
            &format!("retention does not run: {refusal}")
        } else if (Phase::Images..Phase::Imported).contains(&import) {
            "retention does not run until the first import has finished"
        } else if current != revision {
            "the policy changed during the retention run; run it again"
        } else {
            return Ok(());
        };
        Err(RegistryError::CollectionStopped(reason.to_owned()))
    }
}

/// Runs retention at an interval. A policy change restarts the interval, so that the operator can
/// preview its effect. A project's change postpones only its own repositories.
pub struct Scheduler {
    access: WriteAccess,
    policies: Policies,
    interval: Duration,
    revision: u64,
    since: Instant,
}

impl Scheduler {
    pub fn new(access: WriteAccess, policies: Policies, interval: Duration) -> Self {
        Self {
            access,
            policies,
            interval,
            revision: 0,
            since: Instant::now(),
        }
    }
}

impl LeaderWorker for Scheduler {
    const NAME: &'static str = "retention";
    const HAS_LONG_STEPS: bool = true;

    /// Gives other nodes time to record the pulls that they served without a leader.
    fn elected(&mut self) {
        self.since = Instant::now();
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        let revision = self
            .policies
            .metadata
            .read_local(|view| policy::revision(view))?;
        if revision != self.revision {
            (self.revision, self.since) = (revision, Instant::now());
        } else if (revision > 0 || self.policies.metadata.resources()?.count() > 0)
            && self.since.elapsed() >= self.interval
        {
            match self
                .policies
                .run_settled(self.access, self.interval, |_| ())
                .await
            {
                Ok(_) => {}
                Err(RegistryError::CollectionStopped(reason)) => {
                    tracing::info!(reason, "retention run skipped");
                }
                Err(error) => return Err(error.into()),
            }
            self.since = Instant::now();
        }
        Ok(POLL_INTERVAL)
    }
}
