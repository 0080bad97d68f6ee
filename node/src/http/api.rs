//! The read-only JSON API at `/api/v1/`.

mod description;
mod operations;

use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS};
use actix_web::{HttpRequest, HttpResponse};
use serde_json::Value;

use self::description::{Problem, Problems};
use self::operations::Call;
use super::request::Query;
use super::web::{Web, WebError};
use super::{Shared, guard, session};
use crate::auth::{AuthError, Requirement};
use crate::error::RegistryError;

pub(super) async fn serve(
    shared: &Shared,
    request: &HttpRequest,
    path: &str,
) -> Result<HttpResponse, RegistryError> {
    let web = Web::of(shared, request)?;
    let refuse = |error| guard::respond(shared, request, &Requirement::Login, error);
    let result = match session::identify(shared, request).await {
        Ok(_) | Err(AuthError::Required) if path == "openapi.json" => {
            operations::json(&description::document(&shared.locations.path("api/v1")))
        }
        Ok(principal) => {
            Call {
                shared,
                web,
                principal,
                query: Query::of(request),
            }
            .dispatch(path)
            .await
        }
        Err(error) => return refuse(error),
    };
    match result {
        Ok(body) => Ok(HttpResponse::Ok()
            .content_type("application/json")
            .insert_header((CACHE_CONTROL, "no-store"))
            .insert_header((X_CONTENT_TYPE_OPTIONS, "nosniff"))
            .body(body)),
        Err(WebError::SignIn) => refuse(AuthError::Required),
        Err(failure) => problem(failure),
    }
}

/// Returns the response for a failure, in the format of the registry API.
pub(super) fn problem(failure: WebError) -> Result<HttpResponse, RegistryError> {
    let code = match (failure.status(), &failure) {
        (_, WebError::Unknown(_)) => "NOT_FOUND",
        (StatusCode::BAD_REQUEST, _) => "PARAMETER_INVALID",
        (StatusCode::FORBIDDEN, _) => "DENIED",
        (StatusCode::NOT_FOUND | StatusCode::CONFLICT, _) => "UNSUPPORTED",
        (StatusCode::SERVICE_UNAVAILABLE, _) => "UNAVAILABLE",
        _ => "UNKNOWN",
    };
    if let WebError::Registry(error) = failure {
        return Err(error);
    }
    let errors = vec![Problem {
        code,
        message: failure.to_string(),
        detail: Value::Null,
    }];
    Ok(HttpResponse::build(failure.status()).json(Problems { errors }))
}
