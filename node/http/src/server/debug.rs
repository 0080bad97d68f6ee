//! The debug listener (`http.debug`), which serves metrics and the health report to operators,
//! and the listener for metrics alone (`metrics.addr`).

use actix_web::http::header::CONTENT_TYPE;
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use roadstead_base::error::RegistryError;
use roadstead_base::telemetry::metrics::CONTENT_TYPE as METRICS_TYPE;
use roadstead_registry::limits::QUOTED_PATH_MAX;

use crate::response::error::status_of_health;
use crate::v2::base;
use crate::{Respond, Shared};

/// The configurable paths of the debug listener.
#[derive(Debug, Clone)]
pub(crate) struct Paths {
    /// The metrics path, if metrics are enabled.
    pub(crate) metrics: Option<String>,
    /// Whether the health report and the probes are served.
    pub(crate) has_health: bool,
}

/// Handles a request to the debug listener.
pub(crate) async fn serve(
    request: HttpRequest,
    paths: Data<Paths>,
    shared: Data<Shared>,
) -> HttpResponse {
    let path = request.path();
    if paths.metrics.as_deref() == Some(path) {
        let body = shared.metrics.encode();
        return HttpResponse::Ok()
            .insert_header((CONTENT_TYPE, METRICS_TYPE))
            .body(body);
    }
    match path {
        "/debug/health" if paths.has_health => {
            let status = status_of_health(
                shared.health.is_healthy() && shared.registry.check_owner().is_ok(),
            );
            let mut response = HttpResponse::build(status);
            let report = shared.health.report_json();
            response
                .insert_header((CONTENT_TYPE, "application/json"))
                .body(report)
        }
        "/livez" if paths.has_health => base::alive(),
        "/readyz" if paths.has_health => base::ready(&shared)
            .await
            .unwrap_or_else(|error| error.error_response()),
        // Load balancers poll this path to see that the node has started, so it is not logged.
        "/" => HttpResponse::NotFound().finish(),
        _ => RegistryError::PathUnknown(path.chars().take(QUOTED_PATH_MAX).collect())
            .error_response(),
    }
}
