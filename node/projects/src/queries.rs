//! Reads resources, without their secrets, together with what the configuration defines.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;

use prost::Message;
use roadstead_auth::Principal;
use roadstead_cluster::resources::{project_of, robot_entry};
use roadstead_cluster::{read, usage};
use roadstead_proto::rpc::resources::{
    Entry, Kind, ListResourcesRequest, Member, Part, Project, ProjectRole, ResourcePage, Visibility,
};
use roadstead_proto::rpc::state::PrefixUsage;

use crate::delegation::ownership;
use crate::limits::{PAGE_BYTES_MAX, PAGE_MAX};
use crate::plan::operation::{Operation, allows, require, require_visible};
use crate::{ResourceError, Resources};

/// What everyone who can see a project may know of it.
#[derive(Debug, Clone)]
pub struct Summary {
    pub name: String,
    pub description: String,
    pub visibility: Visibility,
    /// The caller's highest role, even if it is limited to some repositories.
    pub role: Option<ProjectRole>,
    /// `None` unless the caller may read the whole project.
    pub usage: Option<PrefixUsage>,
    /// Empty unless the caller may read the whole project.
    pub problems: Vec<String>,
}

impl Resources {
    /// Lists the resources of one kind that the principal may read.
    #[boxed]
    pub async fn list(
        &self,
        principal: &Principal,
        request: &ListResourcesRequest,
    ) -> Result<ResourcePage, ResourceError> {
        let (kind, last) = (request.kind(), request.last.as_str());
        let project = Some(request.project.as_str()).filter(|it| !it.is_empty());
        let limit = match request.limit as usize {
            0 => PAGE_MAX,
            limit => limit.min(PAGE_MAX),
        };
        let (principal, snapshot) = self.current(principal).await?;
        let operation = Operation::to_read(kind);
        if let Some(project) = project.filter(|it| snapshot.project(it).is_none()) {
            return Err(ResourceError::not_found(Kind::Project, project));
        } else if project.is_some() {
            require_visible(&principal, operation, project)?;
        } else if project_of(kind, "project+name").is_none() {
            // No membership gives access to this kind, so an empty list would mislead.
            require(&principal, operation, None)?;
        }
        let is_listed = |name: &str| {
            let owner = project_of(kind, name);
            name > last
                && project.is_none_or(|it| owner == Some(it))
                && allows(&principal, operation, owner)
        };
        let stored: Vec<_> = if kind == Kind::Robot {
            let rows = self
                .robot_rows(&principal, project, last, limit + 1)
                .await?;
            rows.iter()
                .map(|(name, row)| robot_entry(name, row))
                .collect()
        } else {
            let entries = snapshot.after(kind, last).filter(|it| is_listed(it.name()));
            entries.take(limit + 1).map(|it| Entry::clone(it)).collect()
        };
        let all = self.present(kind, stored, is_listed)?;
        let (count, mut bytes) = (all.len(), 0);
        let entries = Vec::from_iter(all.into_iter().take(limit).take_while(|entry| {
            let has_space = bytes < PAGE_BYTES_MAX;
            bytes += entry.encoded_len();
            has_space
        }));
        Ok(ResourcePage {
            has_more: entries.len() < count,
            entries,
        })
    }

    #[boxed]
    pub async fn get(
        &self,
        principal: &Principal,
        kind: Kind,
        name: &str,
    ) -> Result<Entry, ResourceError> {
        self.handler(kind)?;
        let (principal, snapshot) = self.current(principal).await?;
        require_visible(&principal, Operation::to_read(kind), project_of(kind, name))?;
        let stored = if kind == Kind::Robot {
            let row = self.metadata.read_local(|view| read::robot(view, name))?;
            row.map(|row| robot_entry(name, &row))
        } else {
            snapshot.get(kind, name).map(|it| Entry::clone(it))
        };
        let found = self.present(kind, stored, |other| other == name)?.pop();
        found.ok_or_else(|| ResourceError::not_found(kind, name))
    }

    /// Fails if the platform keeps a webhook of a delegated project. Its team may not discard events.
    pub fn require_teams_webhook(&self, name: &str) -> Result<(), ResourceError> {
        let snapshot = self.metadata.resources()?;
        let entry = snapshot.get(Kind::Webhook, name);
        match entry.and_then(|entry| entry.resource.as_ref()) {
            Some(webhook) if ownership::part_of(&snapshot, webhook) == Part::Platform => {
                Err(ResourceError::Forbidden(format!(
                    "webhook {name} belongs to the platform, so only an operator can skip its events"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Adds the selected definitions of the configuration, removes secrets and sorts by name.
    fn present(
        &self,
        kind: Kind,
        stored: impl IntoIterator<Item = Entry>,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<Vec<Entry>, ResourceError> {
        let (handler, snapshot) = (self.handler(kind)?, self.metadata.resources()?);
        let mut entries =
            BTreeMap::from_iter(stored.into_iter().map(|it| (it.name().to_owned(), it)));
        for (resource, key) in handler.in_files() {
            if is_selected(&resource.name) {
                let entry = entries.entry(resource.name.clone()).or_default();
                (entry.resource, entry.source) = (Some(resource), key);
            }
        }
        for resource in entries.values_mut().flat_map(|it| &mut it.resource) {
            handler.redact(resource);
            let part = ownership::part_of(&snapshot, resource);
            ownership::set_mark(resource, part);
        }
        for (name, entry) in entries.iter_mut().filter(|_| kind == Kind::Project) {
            entry.problems = crate::project::problems::of_project(&self.metadata, name)?;
            if entry.is_self_created.is_none() {
                let is_teams = ownership::lacks_admin_role(self, &snapshot, &entry.created_by)?;
                entry.is_self_created = is_teams.then_some(true);
            }
        }
        Ok(entries.into_values().collect())
    }

    /// Lists the projects that the principal can see, and returns whether more follow.
    #[boxed]
    pub async fn projects(
        &self,
        principal: &Principal,
        last: &str,
        limit: usize,
    ) -> Result<(Vec<Summary>, bool), ResourceError> {
        let (principal, snapshot) = self.current(principal).await?;
        let names = snapshot.after(Kind::Project, last).map(|it| it.name());
        let mut visible =
            names.filter(|name| allows(&principal, Operation::ViewProject, Some(name)));
        let page = visible.by_ref().take(limit.clamp(1, PAGE_MAX));
        let page =
            page.filter_map(|name| Some(self.summary(&principal, name, snapshot.project(name)?)));
        let page = page.collect::<Result<_, _>>()?;
        Ok((page, visible.next().is_some()))
    }

    #[boxed]
    pub async fn project(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Summary, ResourceError> {
        let (principal, snapshot) = self.current(principal).await?;
        require_visible(&principal, Operation::ViewProject, Some(name))?;
        let project = snapshot.project(name);
        let project = project.ok_or_else(|| ResourceError::not_found(Kind::Project, name))?;
        self.summary(&principal, name, project)
    }

    fn summary(
        &self,
        principal: &Principal,
        name: &str,
        project: &Project,
    ) -> Result<Summary, ResourceError> {
        let usage = allows(principal, Operation::ReadProject, Some(name))
            .then(|| self.metadata.read_rows(|view| usage::prefix(view, name)));
        let memberships = principal
            .standing()
            .into_iter()
            .flat_map(|it| it.memberships(it.resources.project(name).unwrap_or(project)));
        Ok(Summary {
            name: name.to_owned(),
            description: project.description.clone(),
            visibility: project.visibility(),
            role: memberships.map(Member::role).max(),
            problems: match usage {
                Some(_) => crate::project::problems::of_project(&self.metadata, name)?,
                None => Vec::new(),
            },
            usage: usage.transpose()?,
        })
    }
}
