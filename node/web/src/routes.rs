//! Passes the requests below `/ui` and `/api/v1` to their handlers.

use actix_web::dev::Payload;
use actix_web::{HttpRequest, HttpResponse};
use futures::future::LocalBoxFuture;
use roadstead_base::error::RegistryError;
use roadstead_http::request::routes::Endpoint;
use roadstead_http::{Frontend, Shared};
use roadstead_registry::limits::QUOTED_PATH_MAX;

use crate::api::{Route, in_use, scanner};
use crate::{Web, api, forwarded, ui};

/// The handlers of this crate.
#[derive(Debug)]
pub struct Routes {
    /// `None` if `ui.enabled` is false. In-use sources and scanners are served regardless.
    pub web: Option<Web>,
}

fn unknown(request: &HttpRequest) -> RegistryError {
    RegistryError::PathUnknown(request.path().chars().take(QUOTED_PATH_MAX).collect())
}

impl Routes {
    /// Returns the web state. Fails if `ui.enabled` does not permit the request.
    fn web(&self, shared: &Shared, request: &HttpRequest) -> Result<&Web, RegistryError> {
        let web = self.web.as_ref().ok_or_else(|| unknown(request))?;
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

impl Frontend for Routes {
    fn serve<'a>(
        &'a self,
        shared: &'a Shared,
        request: &'a HttpRequest,
        payload: &'a mut Payload,
        endpoint: &'a Endpoint,
    ) -> LocalBoxFuture<'a, Result<HttpResponse, RegistryError>> {
        match endpoint {
            Endpoint::Ui(path) => Box::pin(async move {
                ui::serve(shared, self.web(shared, request)?, request, payload, path).await
            }),
            Endpoint::Api(path) => Box::pin(async move {
                api::serve(shared, self.web(shared, request)?, request, payload, path).await
            }),
            Endpoint::InUse(source) => Box::pin(in_use::report(shared, request, payload, source)),
            Endpoint::Scanner(operation) => {
                Box::pin(scanner::serve(shared, request, payload, operation))
            }
            _ => Box::pin(async { Err(unknown(request)) }),
        }
    }

    fn allowed(&self, path: &str) -> &'static str {
        Route::of(path).allowed()
    }

    fn refer(&self, shared: &Shared, request: &HttpRequest, root: HttpResponse) -> HttpResponse {
        match self.web(shared, request) {
            Ok(_) => ui::refer(shared, request, root),
            Err(_) => root,
        }
    }
}
