//! Changes to images that the UI and the JSON API both offer.

use roadstead_auth::Principal;
use roadstead_base::error::OperationError;
use roadstead_base::runtime::task::spawn_local;
use roadstead_cluster::RequestContext;
use roadstead_config::Action;
use roadstead_http::Shared;
use roadstead_http::request::Query;
use roadstead_http::v2::importing::Importing;
use roadstead_images::browse::{Page, Parameters, Sort, present};
use roadstead_images::trash;
use roadstead_images::trash::Filter;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::{TrashProgress, TrashedItem};
use roadstead_registry::manifests::image_deletion::{Plan, Target, Version};

use crate::WebError;
use crate::parameters::Options;

/// A client that is not anonymous. Anonymous clients cannot change anything through the UI or the
/// JSON API, even where the registry API allows it.
pub(crate) struct Editor<'a> {
    shared: &'a Shared,
    principal: &'a Principal,
}

impl<'a> Editor<'a> {
    pub(crate) fn new(shared: &'a Shared, principal: &'a Principal) -> Result<Self, WebError> {
        match (principal.name(), &shared.guard.authenticator) {
            (Some(_), _) => Ok(Self { shared, principal }),
            (None, Some(_)) => Err(WebError::SignIn),
            (None, None) => Err(WebError::Forbidden(
                "this requires an authenticated user, and `auth` is not configured".to_owned(),
            )),
        }
    }

    fn check(&self, action: Action, name: &RepositoryName) -> Result<(), WebError> {
        if !self.principal.may(action, name.as_str()) {
            return Err(WebError::Forbidden(format!(
                "this requires an authenticated user with {} access to {name}",
                action.as_str()
            )));
        }
        Ok(())
    }

    /// Checks that deletes are enabled, and that the client has the access that this one needs.
    pub(crate) fn check_delete(
        &self,
        action: Action,
        name: &RepositoryName,
    ) -> Result<(), WebError> {
        self.check(action, name)?;
        Ok(self.shared.registry.policy().check_delete()?)
    }

    pub(crate) fn check_restore(&self, name: &RepositoryName) -> Result<(), WebError> {
        self.check(Action::Delete, name)?;
        self.check(Action::Push, name)
    }

    pub(crate) async fn plan_deletion(
        &self,
        name: &RepositoryName,
        versions: &[Version],
    ) -> Result<Plan, WebError> {
        self.check_delete(Action::Delete, name)?;
        if let Some(importing) = Importing::current(self.shared)? {
            importing.check_complete(name).await?;
        }
        let metadata = self.shared.registry.metadata();
        Ok(Plan::new(metadata, name, versions, self.principal.is_admin()).await?)
    }

    pub(crate) async fn restore(&self, target: Target) -> Result<TrashProgress, WebError> {
        self.check_restore(&target.repository)?;
        let registry = &self.shared.registry;
        let (access, metadata) = (
            registry.policy().write_access()?,
            registry.metadata().clone(),
        );
        // A separate task, so that a proxy's timeout does not stop the restore of a large repository.
        let gate = Some(self.shared.gate.clone());
        let work = async move { trash::restore(access, &metadata, gate, &target, &|_| ()).await };
        let totals = spawn_local(RequestContext::current().scope(work)).await;
        Ok(totals.map_err(OperationError::from)??)
    }

    /// Restores what a retention run or an image deletion removed, where the client may.
    pub(crate) async fn restore_run(&self, run: u64) -> Result<TrashProgress, WebError> {
        let registry = &self.shared.registry;
        let access = registry.policy().write_access()?;
        let metadata = registry.metadata().clone();
        let (gate, principal) = (Some(self.shared.gate.clone()), self.principal.clone());
        let work = async move {
            trash::restore_run(access, &metadata, gate, &principal, run, &|_| ()).await
        };
        let totals = spawn_local(RequestContext::current().scope(work)).await;
        Ok(totals.map_err(OperationError::from)??)
    }
}

/// Returns a page of what a retention run or an image deletion removed.
pub(crate) async fn list_run(
    web: &crate::Web,
    principal: &Principal,
    run: u64,
    paging: &Parameters<'_>,
) -> Result<Page<TrashedItem>, WebError> {
    let filter = Filter {
        repositories: None,
        run: Some(run),
    };
    let listing = paging.listing(Sort::TRASH)?;
    let queries = &web.browser.queries;
    Ok(trash::list(&web.metadata, queries, principal, filter, listing).await?)
}

/// Returns the page of the trash that a query selects.
pub(crate) async fn list_trash(
    web: &crate::Web,
    principal: &Principal,
    query: &Query,
) -> Result<Page<TrashedItem>, WebError> {
    let repositories = present(query.text("repository"))
        .map(str::parse)
        .transpose();
    let filter = Filter {
        repositories: repositories.map_err(|_| {
            WebError::BadRequest("the repository is not a name or pattern".to_owned())
        })?,
        run: None,
    };
    let listing = query.paging().listing(Sort::TRASH)?;
    let queries = &web.browser.queries;
    Ok(trash::list(&web.metadata, queries, principal, filter, listing).await?)
}
