//! The use cases for replicated resources: projects, users, groups and robots.
//!
//! Each one takes a [`Principal`] and checks it against the table in `operation`. The gRPC services,
//! the JSON API and the UI only translate requests and errors.

pub mod accounts;
mod delegation;
pub mod descriptions;
mod error;
mod explain;
pub mod export;
pub mod limits;
mod plan;
pub mod project;
mod queries;
pub mod settings;

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use roadstead_auth::{Authenticator, Principal};
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::pair;
use roadstead_cluster::resources::Snapshot;
use roadstead_cluster::{Metadata, Opaque};
use roadstead_policy::Policies;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, ChangeResources, DeleteResourceRequest, Document, Kind, Resource,
    ResourceResults,
};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use self::accounts::robots;
pub use self::delegation::ownership::mark_of;
pub use self::delegation::parts::Parts;
pub use self::delegation::seed::seeded_settings;
pub use self::error::ResourceError;
pub use self::explain::{Explanation, Rights, show_holder, show_status};
use self::limits::{ATTEMPTS_MAX, FIRST_CHANGE_TIMEOUT, RETRY_DELAY};
pub(crate) use self::plan::context::Context;
pub use self::plan::operation::{Operation, allows, require};
use self::plan::{Plan, Request};
pub use self::project::problems::policy_warnings;
pub use self::queries::Summary;
pub use self::settings::SettingsHandler;

/// What one kind of resource adds to the common steps of a change.
pub trait Handler: Send + Sync {
    /// Runs on a blocking thread after the role check. Authorizes what the role alone does not
    /// decide, and turns `wanted` into the resource to store. If nothing changes, that must equal
    /// `current`.
    fn prepare(
        &self,
        _context: &Context<'_>,
        _current: Option<&Resource>,
        _wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        Ok(())
    }

    /// Turns a stored resource into what clients see. Returns the secrets that this removes, so that a
    /// change can be detected.
    fn redact(&self, _resource: &mut Resource) -> Vec<u8> {
        Vec::new()
    }

    /// Returns what this node's configuration defines, each with its key.
    fn in_files(&self) -> Vec<(Resource, String)> {
        Vec::new()
    }

    /// Returns the repository prefixes or patterns that a resource occupies.
    fn prefixes(&self, _resource: &Resource) -> Vec<String> {
        Vec::new()
    }
}

/// Manages the resources of a cluster.
#[derive(Clone)]
pub struct Resources {
    metadata: Metadata,
    authenticator: Option<Opaque<Authenticator>>,
    policies: Policies,
    handlers: BTreeMap<Kind, Arc<dyn Handler>>,
    /// The repositories and patterns that the configuration names outside its resources.
    reserved: Arc<[String]>,
    /// The claim that names the users of OpenID Connect.
    username_claim: Option<Arc<str>>,
    /// Keeps this node's changes from refusing each other.
    changing: Arc<Mutex<()>>,
}

impl fmt::Debug for Resources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Resources").finish_non_exhaustive()
    }
}

impl Resources {
    pub fn new(
        metadata: Metadata,
        authenticator: Option<Arc<Authenticator>>,
        policies: Policies,
    ) -> Self {
        let resources = Self {
            metadata,
            authenticator: authenticator.clone().map(Opaque::from),
            policies,
            handlers: BTreeMap::new(),
            changing: Arc::default(),
            reserved: Arc::default(),
            username_claim: None,
        };
        resources
            .with(Kind::Project, project::Projects)
            .with(Kind::User, accounts::Users(authenticator.clone()))
            .with(Kind::Group, accounts::Groups(authenticator))
            .with(Kind::Robot, robots::Robots)
    }

    /// Keeps creators from claiming these repositories or patterns.
    pub fn reserving(self, names: impl IntoIterator<Item = String>) -> Self {
        Self {
            reserved: names.into_iter().collect(),
            ..self
        }
    }

    pub fn with_username_claim(self, claim: Option<&str>) -> Self {
        Self {
            username_claim: claim.map(Arc::from),
            ..self
        }
    }

    /// Returns whether the configuration has an `access` section.
    pub fn has_access_rules(&self) -> bool {
        let authenticator = self.authenticator.as_ref();
        authenticator.is_some_and(|it| it.rules().is_some())
    }

    /// Sets the handler of a kind.
    pub fn with(mut self, kind: Kind, handler: impl Handler + 'static) -> Self {
        self.handlers.insert(kind, Arc::new(handler));
        self
    }

    fn handler(&self, kind: Kind) -> Result<&dyn Handler, ResourceError> {
        let handler = self.handlers.get(&kind).map(Arc::as_ref);
        handler.ok_or_else(|| ResourceError::Invalid("this kind of resource is unknown".to_owned()))
    }

    /// Creates, replaces and prunes resources. Either every change takes effect, or none does.
    #[boxed]
    pub async fn apply(
        &self,
        principal: &Principal,
        request: ApplyResourcesRequest,
    ) -> Result<ResourceResults, ResourceError> {
        let request = Request {
            prune_kinds: request.prune_kinds().collect(),
            prunes_teams: request.prune_teams,
            prunes: request.prune || request.prune_teams || !request.prune_kinds.is_empty(),
            is_dry_run: request.dry_run,
            documents: request.documents,
            as_team: request.as_team,
            ..Request::default()
        };
        self.change(principal, request).await
    }

    /// Creates or replaces one resource. Unlike [`Self::apply`], it fails if it can make none of
    /// the requested changes.
    #[boxed]
    pub async fn put_document(
        &self,
        principal: &Principal,
        document: Document,
        as_team: Vec<String>,
        is_dry_run: bool,
    ) -> Result<ResourceResults, ResourceError> {
        let request = Request {
            documents: vec![document],
            is_direct: true,
            is_dry_run,
            as_team,
            ..Request::default()
        };
        self.change(principal, request).await
    }

    /// Deletes a resource, with what belongs to it and every membership that names it.
    #[boxed]
    pub async fn delete(
        &self,
        principal: &Principal,
        request: DeleteResourceRequest,
    ) -> Result<ResourceResults, ResourceError> {
        let request = Request {
            is_dry_run: request.dry_run,
            deletion: Some(request),
            ..Request::default()
        };
        self.change(principal, request).await
    }

    /// Returns the latest resources, and the principal with the memberships that they give it.
    async fn current(
        &self,
        principal: &Principal,
    ) -> Result<(Principal, Arc<Snapshot>), ResourceError> {
        Box::pin(self.metadata.read(|_| Ok(()))).await?;
        let snapshot = self.metadata.resources()?;
        Ok((principal.with_resources(&snapshot), snapshot))
    }

    /// Plans a request and commits it. If another change comes first, plans it again.
    async fn change(
        &self,
        principal: &Principal,
        request: Request,
    ) -> Result<ResourceResults, ResourceError> {
        let request = Arc::new(request);
        for attempt in 1..=ATTEMPTS_MAX {
            let turn = self.changing.lock().await;
            let (principal, snapshot) = self.current(principal).await?;
            let (revision, is_first) = (snapshot.revision(), snapshot.count() == 0);
            let (this, planned) = (self.clone(), Arc::clone(&request));
            let planning = move || plan::make(&this, &principal, &snapshot, &planned);
            let Plan {
                changes,
                results,
                resets,
            } = spawn_blocking(planning).await??;
            let is_unchanged = changes.is_empty();
            let command = Action::ChangeResources(ChangeResources { revision, changes });
            Box::pin(self.metadata.require_level_of(&command)).await?;
            check_primary(&self.metadata, &command)?;
            if request.is_dry_run || is_unchanged {
                return Ok(results);
            }
            // The change is not found again by a retry, so the tokens must end before it.
            self.end_credentials(&resets).await?;
            let executed = Box::pin(self.metadata.execute::<()>(command)).await;
            drop(turn);
            if executed.is_ok() {
                // The old password could create a token until now.
                self.end_credentials(&resets).await?;
            }
            match executed {
                Ok(()) if is_first => {
                    let _ = timeout(FIRST_CHANGE_TIMEOUT, Box::pin(self.reach_members())).await;
                    return Ok(results);
                }
                Ok(()) => return Ok(results),
                Err(error) if error.reason() == Some(Reason::RevisionStale) => {
                    sleep(RETRY_DELAY * attempt).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(ResourceError::contended())
    }

    /// Waits until the members that respond have applied what this node has. A node that knows no
    /// resources authenticates without a read barrier, so it would refuse the first users briefly.
    async fn reach_members(&self) -> Result<(), roadstead_cluster::Error> {
        self.metadata.read(|_| Ok(())).await?;
        let index = self.metadata.status().last_applied_index;
        loop {
            let members = self.metadata.members().await?.members;
            if (members.iter().flat_map(|it| &it.status)).all(|it| it.last_applied_index >= index) {
                return Ok(());
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Fails if this site follows another and would refuse a command, so that a dry run says so too.
pub fn check_primary(metadata: &Metadata, command: &Action) -> Result<(), RegistryError> {
    match metadata.read_local(|view| pair::refusal(view, command)) {
        Ok(refusal) => refusal.map_or(Ok(()), |it| Err(it.into())),
        Err(error) => Err(RegistryError::metadata(error)),
    }
}

impl Request {
    fn one(resource: Resource, version: Option<u64>) -> Self {
        let document = Document {
            resource: Some(resource),
            version,
            ..Document::default()
        };
        Self {
            documents: vec![document],
            ..Self::default()
        }
    }
}
