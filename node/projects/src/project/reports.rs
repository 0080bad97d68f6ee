//! One project's share of the audit log, the usage report and the retention preview.

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_cluster::events::is_repository_call;
use roadstead_cluster::resources::is_within;
use roadstead_config::policy_document::validate_prefix;
use roadstead_config::resources::validate_project_policy;
use roadstead_policy::retention::Pass;
use roadstead_policy::usage;
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::policy::{ExpiredTags, Policy, UsagePage};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::Event;
use roadstead_registry::audit;
use roadstead_registry::audit::Page;

use crate::limits::{AUDIT_SEARCHES_MAX, PAGE_MAX, PREVIEW_TAGS_MAX};
use crate::plan::operation::{Operation, allows, require_visible};
use crate::{ResourceError, Resources};

impl Resources {
    /// Returns the nearest project around a member's filter in which the operation is allowed. Also
    /// returns whether the filter selects only a part of that project.
    #[boxed]
    pub async fn enclosing(
        &self,
        principal: &Principal,
        operation: Operation,
        filter: &str,
    ) -> Result<(String, bool), ResourceError> {
        let filter = filter.trim_end_matches("/**").trim_end_matches('/');
        let literal = filter.split('/').take_while(|it| !it.contains(['*', '?']));
        let prefix = Vec::from_iter(literal).join("/");
        if prefix.is_empty() {
            let own = crate::plan::operation::own_project(principal, operation).unwrap_or("NAME");
            let argument = match operation {
                Operation::ReadProject => own.to_owned(),
                _ => format!("--project {own}"),
            };
            return Err(ResourceError::Forbidden(format!(
                "without an administrative role, name one of your projects, as in `{argument}`"
            )));
        }
        let (principal, snapshot) = self.current(principal).await?;
        let nearest = |operation| {
            let mut names = snapshot.projects_of(&prefix).map(|it| it.0.name());
            names.find(|it| allows(&principal, operation, Some(it)))
        };
        // If there is none, the operation's own check explains what is missing.
        let project = nearest(operation).or_else(|| nearest(Operation::ViewProject));
        let project = project.unwrap_or(&prefix);
        Ok((project.to_owned(), project != filter))
    }

    /// Fails unless the principal may preview the rules of a project.
    #[boxed]
    pub async fn check_preview(
        &self,
        principal: &Principal,
        project: &str,
    ) -> Result<(), ResourceError> {
        let (principal, _) = self.current(principal).await?;
        let project = Some(project).filter(|name| !name.is_empty());
        crate::plan::operation::require(&principal, Operation::PreviewRetention, project)
    }

    /// Checks an operation in a project, and returns the last event before the project was created.
    async fn open(
        &self,
        principal: &Principal,
        operation: Operation,
        project: &str,
    ) -> Result<u64, ResourceError> {
        let (principal, snapshot) = self.current(principal).await?;
        require_visible(&principal, operation, Some(project))?;
        let entry = snapshot.get(Kind::Project, project);
        let entry = entry.ok_or_else(|| ResourceError::not_found(Kind::Project, project))?;
        Ok(entry.created_after_event)
    }

    /// Returns what happened in a project since it was created, newest first. A page may be short
    /// without being the last.
    #[boxed]
    pub async fn audit(
        &self,
        principal: &Principal,
        project: &str,
        filter: &audit::Filter,
        mut before: Option<u64>,
        limit: usize,
    ) -> Result<Page, ResourceError> {
        let start = self.open(principal, Operation::ReadAudit, project).await?;
        let matches = |event: &Event| {
            event.sequence > start
                && filter.matches(event)
                && match &event.admin_call {
                    // The members and robots of a nested project are its own affair.
                    Some(call) if !is_repository_call(call) => event.repository == project,
                    _ => is_within(&event.repository, project),
                }
        };
        let mut events = Vec::new();
        for _ in 0..AUDIT_SEARCHES_MAX {
            let limit = limit.clamp(1, PAGE_MAX);
            let search = audit::search_by(&self.metadata, Some(project), matches, before, limit);
            let page = Box::pin(search).await?;
            (events, before) = (page.events, page.next.filter(|next| *next > start + 1));
            if !events.is_empty() || before.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }
        for event in &mut events {
            if !is_within(&event.from_repository, project) {
                event.from_repository.clear();
            }
        }
        Ok(Page {
            events,
            next: before,
        })
    }

    /// Returns one page of the sizes of the repositories under a prefix in a project.
    #[boxed]
    pub async fn usage(
        &self,
        principal: &Principal,
        prefix: &str,
        last: &str,
    ) -> Result<UsagePage, ResourceError> {
        let operation = Operation::ReadProject;
        let (project, _) = self.enclosing(principal, operation, prefix).await?;
        self.open(principal, operation, &project).await?;
        let prefix = prefix.trim_end_matches("/**").trim_end_matches('/');
        validate_prefix(prefix).map_err(ResourceError::Invalid)?;
        let mut page = self
            .metadata
            .read_local(|view| usage::page(view, prefix, last))?;
        page.prefixes.retain(|it| is_within(&it.prefix, &project));
        Ok(page)
    }

    /// Starts a retention preview of a project, under its policy or under `policy` in place of it.
    #[boxed]
    pub async fn retention_pass(
        &self,
        principal: &Principal,
        project: &str,
        policy: Option<Policy>,
        filter: Option<RepositoryGlob>,
    ) -> Result<Pass, ResourceError> {
        self.open(principal, Operation::PreviewRetention, project)
            .await?;
        if let Some(policy) = &policy {
            validate_project_policy(project, policy).map_err(ResourceError::Invalid)?;
        }
        let global = Box::pin(self.policies.current())
            .await?
            .policy
            .unwrap_or_default();
        Ok(Pass::new(self.policies.clone(), global, filter).within(project, policy))
    }

    /// Returns the first tags that retention would remove, and whether more would follow.
    #[boxed]
    pub async fn preview_retention(
        &self,
        principal: &Principal,
        project: &str,
        policy: Option<Policy>,
    ) -> Result<(Vec<ExpiredTags>, bool), ResourceError> {
        let mut pass = self
            .retention_pass(principal, project, policy, None)
            .await?;
        let (mut messages, mut left) = (Vec::new(), PREVIEW_TAGS_MAX);
        while let Some(found) = Box::pin(pass.preview()).await? {
            for mut message in found {
                let is_truncated = message.tags.len() > left || messages.len() >= PREVIEW_TAGS_MAX;
                message.tags.truncate(left);
                left -= message.tags.len();
                messages.push(message);
                if is_truncated {
                    return Ok((messages, true));
                }
            }
        }
        Ok((messages, false))
    }
}
