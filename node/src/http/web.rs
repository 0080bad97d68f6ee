//! Code shared by the web UI and the JSON API.

pub(super) mod audit;
pub(super) mod console;
pub(super) mod content;
mod failure;
mod forwarded;
pub(super) mod overview;
pub(super) mod projects;
pub(super) mod webhooks;

use std::net::SocketAddr;
use std::sync::Arc;

use actix_web::HttpRequest;
use roadstead_cluster::{Metadata, RequestContext};
use roadstead_storage::BlobStore;

pub(super) use self::failure::WebError;
use super::Shared;
use super::request::Query;
use crate::admin::Gateway;
use crate::base::error::RegistryError;
use crate::content::audit::field;
use crate::content::registry::limits::QUOTED_PATH_MAX;
use crate::manage::browse::{Browser, Parameters, present};
use crate::manage::promotion::Promoter;
use crate::manage::resources::Resources;

#[derive(Debug)]
pub(crate) struct Web {
    pub(crate) metadata: Metadata,
    pub(crate) browser: Arc<Browser>,
    pub(crate) promoter: Arc<Promoter>,
    pub(crate) resources: Resources,
    pub(crate) store: Arc<dyn BlobStore>,
    /// The gRPC admin services, which are called in process.
    pub(crate) admin: Gateway,
    /// Set without a login and `ui.enabled`. A proxy may then be the only guard, and cover only `/v2`.
    pub(crate) refuses_proxies: bool,
    /// `None` for a Unix socket.
    pub(crate) listener: Option<SocketAddr>,
}

impl Web {
    /// Returns the web state. Fails if `ui.enabled` does not permit the request.
    pub(super) fn of<'a>(
        shared: &'a Shared,
        request: &HttpRequest,
    ) -> Result<&'a Self, RegistryError> {
        let path = || request.path().chars().take(QUOTED_PATH_MAX).collect();
        let web = shared.web.as_ref();
        let web = web.ok_or_else(|| RegistryError::PathUnknown(path()))?;
        let is_forwarded = |listener| forwarded::is_for_another_address(request, listener);
        if web.refuses_proxies
            && (shared.guard.is_proxied(request) || web.listener.is_some_and(is_forwarded))
        {
            return Err(RegistryError::denied(
                "this registry has no login, so its web UI and JSON API refuse requests through a \
                 proxy or a forwarded port; configure `auth`, or set `ui.enabled: true`",
            ));
        }
        Ok(web)
    }
}

/// Returns the current context with a different user and credential.
pub(super) fn context_of(user: &str, credential: String) -> RequestContext {
    let mut context = RequestContext::current();
    if let Some(caller) = context.caller.as_mut().map(Arc::make_mut) {
        caller.user = field(user);
        caller.credential = credential;
    }
    context
}

impl Query {
    /// Returns the trimmed value of a parameter, or an empty string if it is absent.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default().trim()
    }

    /// Reads an option strictly, so that a misspelled `dry_run=ture` changes nothing.
    pub(super) fn flag(&self, name: &str) -> Result<bool, WebError> {
        match self.get(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(WebError::BadRequest(format!(
                "the parameter `{name}` must be `true` or `false`"
            ))),
        }
    }

    pub(super) fn paging(&self) -> Parameters<'_> {
        Parameters {
            text: self.text("q"),
            sort: self.text("sort"),
            order: self.text("order"),
            cursor: self.text("cursor"),
            // Zero is out of range, so text that is not a number gets the same error.
            limit: present(self.text("limit")).map(|text| text.parse().unwrap_or(0)),
        }
    }
}
