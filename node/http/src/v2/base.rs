//! The API version check (end-1), and the liveness and readiness probes.

use actix_web::HttpResponse;
use actix_web::http::header::CACHE_CONTROL;
use roadstead_base::error::RegistryError;
use roadstead_base::net::traffic::Route;
use tokio::time::{Instant, timeout};

use crate::Shared;
use crate::limits::READY_TIME;
use crate::response::error;

/// Confirms that this server implements the registry API (end-1).
pub(crate) fn base() -> HttpResponse {
    HttpResponse::Ok().json(serde_json::json!({}))
}

/// Responds to the liveness probe.
pub(crate) fn alive() -> HttpResponse {
    HttpResponse::Ok()
        .insert_header((CACHE_CONTROL, "no-cache"))
        .finish()
}

/// Responds to the readiness probe. A node is ready if its metadata is available, no health check
/// fails, and it is not draining, closed, blocked by an import, or sick beside a healthy member.
pub(crate) async fn ready(shared: &Shared) -> Result<HttpResponse, RegistryError> {
    shared.check_serving()?;
    if shared.traffic.is_withdrawn() {
        return Err(RegistryError::Draining);
    }
    if let Route::Elsewhere(sickness) = shared.traffic.route() {
        return Ok(error::sick(&sickness));
    }
    let began = Instant::now();
    match timeout(READY_TIME, shared.registry.check_metadata()).await {
        Ok(checked) => checked?,
        // Every node would fail at the same time, which helps no client.
        Err(_elapsed) if shared.registry.metadata().is_read_delayed(began) => {}
        Err(_elapsed) => {
            return Err(RegistryError::Unavailable {
                what: "the metadata",
                source: "no quorum".into(),
            });
        }
    }
    Ok(HttpResponse::Ok()
        .insert_header((CACHE_CONTROL, "no-cache"))
        .body("ready\n"))
}
