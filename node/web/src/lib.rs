//! The web UI in `ui`, and the JSON API in `api`.
//!
//! The HTTP server reaches both through [`Routes`]. The other modules hold what the two share.

// Proving that a future is `Send` descends through every function that it awaits.
#![recursion_limit = "256"]

mod api;
pub(crate) mod audit;
pub(crate) mod console;
pub(crate) mod content;
mod failure;
mod forwarded;
mod limits;
pub(crate) mod overview;
mod parameters;
pub(crate) mod projects;
mod routes;
mod session;
mod ui;
pub(crate) mod webhooks;

use std::net::SocketAddr;
use std::sync::Arc;

use roadstead_admin::Gateway;
use roadstead_cluster::{Metadata, RequestContext};
use roadstead_images::browse::Browser;
use roadstead_images::promotion::Promoter;
use roadstead_projects::Resources;
use roadstead_registry::audit::field;
use roadstead_storage::BlobStore;

use self::failure::WebError;
pub use self::routes::Routes;

#[derive(Debug)]
pub struct Web {
    pub metadata: Metadata,
    pub browser: Arc<Browser>,
    pub promoter: Arc<Promoter>,
    pub resources: Resources,
    pub store: Arc<dyn BlobStore>,
    /// The gRPC admin services, which are called in process.
    pub admin: Gateway,
    /// Set without a login and `ui.enabled`. A proxy may then be the only guard, and cover only `/v2`.
    pub refuses_proxies: bool,
    /// `None` for a Unix socket.
    pub listener: Option<SocketAddr>,
}

/// Returns the current context with a different user and credential.
pub(crate) fn context_of(user: &str, credential: String) -> RequestContext {
    let mut context = RequestContext::current();
    if let Some(caller) = context.caller.as_mut().map(Arc::make_mut) {
        caller.user = field(user);
        caller.credential = credential;
    }
    context
}
