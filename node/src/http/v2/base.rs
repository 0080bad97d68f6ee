//! The API version check (end-1), and the liveness and readiness probes.

use actix_web::HttpResponse;
use actix_web::http::header::CACHE_CONTROL;
use tokio::time::timeout;

use crate::base::error::RegistryError;
use crate::http::Shared;
use crate::http::limits::READY_TIME;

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
/// fails, and it is not draining, closed or blocked by an import.
pub(crate) async fn ready(shared: &Shared) -> Result<HttpResponse, RegistryError> {
    if shared.is_draining() {
        return Err(RegistryError::Draining);
    }
    shared.guard.check_open()?;
    shared.check_in_service()?;
    let checked = timeout(READY_TIME, shared.registry.check_metadata()).await;
    checked.map_err(|_elapsed| RegistryError::Unavailable {
        what: "the metadata",
        source: "no quorum".into(),
    })??;
    Ok(HttpResponse::Ok()
        .insert_header((CACHE_CONTROL, "no-cache"))
        .body("ready\n"))
}
