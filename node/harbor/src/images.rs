//! `--images` and `--check`. Both compare each repository at the two registries, and the first then
//! copies what differs. Nothing else is remembered, so the next run continues an interrupted one.

mod caches;
mod causes;
mod copy;
mod exclusions;
mod prune;

use roadstead_cluster::boxed;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, HashSet};

use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use roadstead_base::format::{age, count};
use roadstead_client::error::CliError;
use roadstead_client::node::Node;
use roadstead_projects::descriptions::normalize;
use roadstead_proto::{RepositoryName, Tag};
use roadstead_remote::{Client, optional};
use roadstead_replication::copy::copier::{Conflict, Copier, Error};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::sleep;

use crate::api::{Harbor, Project, Repository};
use crate::claims::{Claim, Here};
use crate::comparison::{Comparison, Contents};
use crate::findings::{Findings, Kind};
use crate::inventory::Inventory;
use crate::limits::{
    BACKOFF, COPIED_PROJECTS_MAX, COPIED_REPOSITORIES_MAX, COPIES_MAX, INTERRUPTED_MAX, PAUSE_MAX,
    RETRIES,
};
use crate::settings::Registry;
use crate::target::Target;
use crate::{api, here, source};

/// Connects to the registry API of the node.
pub trait Connect {
    fn connect(&self) -> LocalBoxFuture<'_, Result<Client, CliError>>;
}

impl<F: AsyncFn() -> Result<Client, CliError>> Connect for F {
    fn connect(&self) -> LocalBoxFuture<'_, Result<Client, CliError>> {
        Box::pin(self())
    }
}

/// What to do, and where to report it.
pub struct Step<'a> {
    pub is_check: bool,
    pub prunes: bool,
    /// The projects and images to leave out.
    pub excluded: &'a [String],
    /// Whether a check may pass although ChartMuseum has charts.
    pub accepts_charts: bool,
    pub registry: &'a dyn Connect,
    pub findings: &'a RefCell<Findings>,
    /// Counts the projects.
    pub bar: &'a ProgressBar,
}

/// What only a copy needs.
struct Writer<'a> {
    client: &'a Client,
    copier: Copier<'a>,
}

struct Run<'a> {
    harbor: &'a Harbor,
    source: &'a Client,
    target: Target<'a>,
    writer: Option<Writer<'a>>,
    /// Connects on demand, for the few requests of a check.
    reader: OnceCell<Client>,
    anonymous: OnceCell<Client>,

    step: &'a Step<'a>,
    here: Here,
    /// The imported projects that are not private here.
    open_projects: HashSet<String>,
    /// The imported projects that Harbor has deleted.
    deleted_projects: HashSet<String>,
    /// The IDs of the remote registries that Harbor cannot reach.
    unreachable: HashSet<i64>,
    findings: &'a RefCell<Findings>,
    /// The projects that were walked, and their repositories.
    seen: RefCell<HashSet<String>>,
    copies: Semaphore,
    /// Images in a row that failed although both registries responded.
    interrupted: Cell<u32>,
}

/// Copies the images, or only compares them. Once that has begun, the findings stay valid, so the
/// error that stops it early is part of the result.
#[boxed(?Send)]
pub async fn run(
    harbor: &Harbor,
    node: &Node,
    step: &Step<'_>,
) -> Result<Option<CliError>, CliError> {
    let target = Target(node);
    let is_check = step.is_check;
    let here = here::read(node).await?;
    let source = source::client(&harbor.account).map_err(CliError::general)?;
    let client = if is_check {
        None
    } else {
        Some(step.registry.connect().await?)
    };
    let writer = client.as_ref().map(|client| Writer {
        client,
        copier: Copier::new(&source, client, Conflict::KeepPushed),
    });
    let projects = harbor.projects().await?;
    for name in BTreeSet::from_iter(step.excluded) {
        exclusions::validate(harbor, &projects, name).await?;
        step.findings.borrow_mut().add(Kind::Excluded, name, "");
    }
    let deleted_projects = here::deleted_projects(&here, harbor, &projects).await?;
    let registries: Vec<Registry> = harbor.walk("registries", &[]).all().await?;
    let unreachable = registries.iter().filter(|it| it.is_unhealthy());
    let run = Run {
        unreachable: unreachable.map(|it| it.id).collect(),
        harbor,
        source: &source,
        target,
        writer,
        reader: OnceCell::new(),
        anonymous: OnceCell::new(),
        step,
        open_projects: here::open_projects(&here),
        deleted_projects,
        here,
        findings: step.findings,
        seen: RefCell::default(),
        copies: Semaphore::new(COPIES_MAX),
        interrupted: Cell::new(0),
    };
    step.bar.set_length(projects.len() as u64);
    Ok(Box::pin(run.all(&projects)).await.err())
}

impl Run<'_> {
    fn note(&self, kind: Kind, name: &str, detail: &str) {
        self.findings.borrow_mut().add(kind, name, detail);
    }

    /// Returns the client of this registry's own API.
    async fn local(&self) -> Result<&Client, CliError> {
        if let Some(writer) = &self.writer {
            return Ok(writer.client);
        }
        let connect = || self.step.registry.connect();
        self.reader.get_or_try_init(connect).await
    }

    async fn all(&self, projects: &[Project]) -> Result<(), CliError> {
        let each = |project| async move {
            self.project(project).await?;
            self.step.bar.inc(1);
            Ok::<_, CliError>(())
        };
        let projects = stream::iter(projects).map(Ok);
        projects
            .try_for_each_concurrent(COPIED_PROJECTS_MAX, each)
            .await?;
        Box::pin(self.unlisted_repositories()).await?;
        let untagged = self.findings.borrow().untagged as u64;
        if untagged > 0
            && let Some(age_ms) = self.target.untagged_age_ms().await?
        {
            let detail = format!(
                "may be deleted {} after the copy or the last pull",
                age(age_ms)
            );
            self.note(Kind::Expiring, &count(untagged, "image"), &detail);
        }
        Ok(())
    }

    async fn project(&self, project: &Project) -> Result<(), CliError> {
        let claim = self.here.project(project);
        if claim == Claim::Imported
            && project.switch("public") != Some(true)
            && self.open_projects.contains(&project.name)
        {
            self.note(Kind::Exposed, &project.name, "");
        }
        if self.is_excluded(&project.name) {
            return Ok(());
        }
        self.charts(project).await;
        if project.is_proxy_cache() {
            return Box::pin(self.cache(project)).await;
        }
        let mut walk = self.harbor.repositories(project);
        loop {
            let page = match walk.next_page().await {
                Ok(Some(page)) => page,
                Ok(None) => break,
                // If the project was deleted just now, the next run does not list it.
                Err(error) if error.is_not_found() => {
                    self.note(Kind::Failed, &project.name, &error.to_string());
                    return Ok(());
                }
                Err(error) => return Err(error.into()),
            };
            // A project without repositories lacks nothing.
            match &claim {
                Claim::Imported => {}
                Claim::Free => self.note(Kind::NoProject, &project.name, ""),
                Claim::InUse(reason) => self.note(Kind::NameInUse, &project.name, reason),
            }
            if claim != Claim::Imported {
                return Ok(());
            }
            let names = page.iter().map(|it| it.name.clone());
            self.seen.borrow_mut().extend(names);
            let each = |repository| Box::pin(self.repository(project, repository));
            let page = stream::iter(&page).map(Ok);
            page.try_for_each_concurrent(COPIED_REPOSITORIES_MAX, each)
                .await?;
        }
        if claim == Claim::Imported {
            self.seen.borrow_mut().insert(project.name.clone());
        }
        Ok(())
    }

    async fn charts(&self, project: &Project) {
        let kind = match self.step.is_check && !self.step.accepts_charts {
            true => Kind::Charts,
            false => Kind::ChartsNotCopied,
        };
        match self.harbor.charts(project).await {
            Ok(charts) => charts.iter().for_each(|it| self.note(kind, it, "")),
            Err(error) => self.note(
                kind,
                &project.name,
                &format!("cannot list its charts: {error}"),
            ),
        }
    }

    async fn repository(&self, project: &Project, repository: &Repository) -> Result<(), CliError> {
        let prefix = format!("{}/", project.name);
        let name = match repository.name.parse::<RepositoryName>() {
            Ok(name) if repository.name.starts_with(&prefix) => name,
            parsed => {
                let reason = parsed.err().map(|it| it.to_string());
                let reason = reason.as_deref().unwrap_or("it is outside its project");
                self.note(Kind::InvalidName, &repository.name, reason);
                return Ok(());
            }
        };
        let mut here = self.target.contents(&name, self.writer.is_none()).await?;
        let Some(mut harbor) = self.inventory(repository, &name, &here).await? else {
            return Ok(());
        };
        self.exclude_attachments(&name, &mut harbor);
        let mut failures = HashMap::new();
        let listed = Comparison {
            harbor: &harbor,
            here: &here,
        };
        let mut differences = self.differences(&name, &listed);
        if let Some(writer) = &self.writer
            && differences.iter().any(|it| !it.work().is_empty())
        {
            if self.is_exposed(project, &name).await? {
                self.note(Kind::Exposed, name.as_str(), "");
                return Ok(());
            }
            let before = listed.present();
            failures = self.copy(writer, &name, &listed, &differences).await?;
            // The report describes what the registry has, not what the copier believes.
            here = self.target.contents(&name, false).await?;
            let after = Comparison {
                harbor: &harbor,
                here: &here,
            }
            .present();
            self.findings.borrow_mut().copied_tags += after.0.saturating_sub(before.0);
            self.findings.borrow_mut().copied_manifests += after.1.saturating_sub(before.1);
            // An image that was deleted in Harbor during the copy is no failure.
            if !failures.is_empty()
                && let Some(again) = self.inventory(repository, &name, &here).await?
            {
                harbor = again;
                self.exclude_attachments(&name, &mut harbor);
            }
            let copied = Comparison {
                harbor: &harbor,
                here: &here,
            };
            differences = self.differences(&name, &copied);
        }
        let listed = Comparison {
            harbor: &harbor,
            here: &here,
        };
        if self.writer.is_some() {
            self.target.set_times(&name, &listed.times()).await?;
        } else {
            if !self.open_projects.contains(&project.name)
                && self.is_exposed(project, &name).await?
            {
                self.note(Kind::Exposed, name.as_str(), "");
            }
            failures = Box::pin(self.obstacles(project, &name, &listed, &differences)).await?;
        }
        self.report(&name, &listed, &differences, &failures).await?;
        Box::pin(self.unlisted_images(&name, &listed)).await?;
        if !repository.description.trim().is_empty() && !here.is_empty() {
            self.description(&name, &source::description(repository))
                .await?;
        }
        Ok(())
    }

    /// Returns `None` after reporting that Harbor cannot list this repository.
    async fn inventory(
        &self,
        repository: &Repository,
        name: &RepositoryName,
        here: &Contents,
    ) -> Result<Option<Inventory>, CliError> {
        let Some(tags) = self.tags(name).await? else {
            return Ok(None);
        };
        let reason = match Inventory::read(self.harbor, repository, &tags, here).await {
            Ok(inventory) if tags.iter().all(|it| inventory.tags.contains_key(it)) => {
                return Ok(Some(inventory));
            }
            // Only a tag that was deleted meanwhile may be absent.
            Ok(inventory) => {
                let Some(now) = self.tags(name).await? else {
                    return Ok(None);
                };
                let is_absent = |tag: &&Tag| !inventory.tags.contains_key(*tag);
                let Some(tag) = tags.intersection(&now).find(is_absent) else {
                    return Ok(Some(inventory));
                };
                format!("Harbor lists the tag {tag}, but not its image")
            }
            Err(error) => return self.unreadable(name.as_str(), error).await.map(|()| None),
        };
        self.note(Kind::Failed, name.as_str(), &reason);
        Ok(None)
    }

    /// The same for the tag list of the registry API.
    async fn tags(&self, name: &RepositoryName) -> Result<Option<BTreeSet<Tag>>, CliError> {
        let tags = self.persist(async || source::tags(self.source, name).await);
        let failed = |error: &Error| {
            let reason = format!("cannot list its tags in Harbor: {error}");
            self.note(Kind::Failed, name.as_str(), &reason);
        };
        Ok(tags.await?.inspect_err(failed).ok())
    }

    /// Reports a list that Harbor cannot return. Fails if other lists would fail too.
    async fn unreadable(&self, name: &str, error: api::Error) -> Result<(), CliError> {
        let reason = match &error {
            api::Error::Status { .. } | api::Error::Invalid { .. } => error.to_string(),
            _ if error.is_internal() => {
                self.harbor.require_administrator().await?;
                "Harbor returned 500 for its content; see the log of Harbor's core".to_owned()
            }
            _ => return Err(error.into()),
        };
        self.note(Kind::Failed, name, &reason);
        Ok(())
    }

    /// Asks as a stranger would, because the access rules of a node's file add to its projects.
    async fn is_exposed(&self, project: &Project, name: &RepositoryName) -> Result<bool, CliError> {
        if project.switch("public") == Some(true) {
            return Ok(false);
        }
        let connect = async || Ok::<_, CliError>(self.local().await?.anonymous().stored());
        let anonymous = self.anonymous.get_or_try_init(connect).await?;
        let probe = async || match optional(anonymous.tags(name).await) {
            Err(roadstead_remote::Error::Login(_)) => Ok(false),
            Err(error) if error.is_denied() => Ok(false),
            result => Ok(result.map(|_| true)?),
        };
        let is_public = self.persist(probe).await?;
        is_public.map_err(|it| CliError::general(format!("cannot tell who may pull {name}: {it}")))
    }

    /// Repeats a step during an outage. The outer error ends the run, and the inner one the step.
    async fn persist<T>(
        &self,
        step: impl AsyncFn() -> Result<T, Error>,
    ) -> Result<Result<T, Error>, CliError> {
        let mut retries = 0;
        let error = loop {
            match step().await {
                // Repeating a wrong password can lock the account.
                Err(Error::Remote(roadstead_remote::Error::Login(reason))) => {
                    return Err(CliError::refused(format!(
                        "cannot log in to the registry API of Harbor or of this registry: {reason}"
                    )));
                }
                Err(error) if error.is_outage() && retries == RETRIES => break error,
                Err(error) if error.is_outage() => {
                    let pause = error.retry_after().unwrap_or_default().min(PAUSE_MAX);
                    sleep(BACKOFF.delay(retries).max(pause)).await;
                    retries += 1;
                }
                result => {
                    self.interrupted.set(0);
                    return Ok(result);
                }
            }
        };
        // One blob that a proxy cuts off must not keep the other images from being copied.
        self.interrupted.set(self.interrupted.get() + 1);
        let what = match &self.writer {
            _ if !self.source.is_reachable().await => "Harbor is unavailable",
            Some(writer) if !writer.client.is_reachable().await => "this registry is unavailable",
            _ if self.interrupted.get() >= INTERRUPTED_MAX => "requests keep failing",
            _ => return Ok(Err(error)),
        };
        Err(CliError::unreachable(format!("{what}: {error}")))
    }

    async fn description(&self, name: &RepositoryName, theirs: &str) -> Result<(), CliError> {
        let ours = self.target.description(name).await?;
        let (kind, detail) = match normalize(theirs) {
            Ok(theirs) if theirs == ours => return Ok(()),
            _ if !ours.is_empty() => (Kind::Description, "the one here was kept".to_owned()),
            Err(error) => (Kind::Description, error.to_string()),
            _ if self.writer.is_none() => (Kind::Description, "there is none here".to_owned()),
            Ok(theirs) => match self.target.describe(name, &theirs).await {
                Ok(()) => return Ok(()),
                Err(error) if error.is_unreachable() => return Err(error),
                Err(error) => (Kind::Failed, error.message().to_owned()),
            },
        };
        self.note(kind, name.as_str(), &detail);
        Ok(())
    }
}
