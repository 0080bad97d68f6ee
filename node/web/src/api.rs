//! The JSON API at `/api/v1/`.
//!
//! Every request passes through [`serve`], which identifies the client and refuses anonymous and
//! cross-site writes before it reads their body.

mod content;
mod description;
pub(crate) mod in_use;
mod operations;
mod projects;
mod reply;
mod resources;
mod route;
pub(crate) mod scanner;

use actix_web::body::{BodyStream, to_bytes_limited};
use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderValue, ORIGIN};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use roadstead_auth::{AuthError, Requirement};
use roadstead_base::error::RegistryError;
use roadstead_http::body::drain;
use roadstead_http::request::Query;
use roadstead_http::{Shared, guard};
use serde_json::Value;
use tokio::time::timeout;

use self::description::{Problem, Problems};
use self::operations::Call;
use self::reply::Reply;
pub(crate) use self::route::Route;
use crate::content::Editor;
use crate::limits::{API_BODY_BYTES_MAX, API_BODY_TIMEOUT};
use crate::{Web, WebError, context_of, session};

const CSRF_HEADER: &str = "x-csrf-token";

pub(crate) async fn serve(
    shared: &Shared,
    web: &Web,
    request: &HttpRequest,
    payload: &mut Payload,
    path: &str,
) -> Result<HttpResponse, RegistryError> {
    let result = match session::identify(shared, request).await {
        Ok(_) | Err(AuthError::Required) if path == "openapi.json" => {
            Reply::json(&description::document(&shared.locations.path("api/v1")))
        }
        Ok(principal) => {
            let call = Call {
                shared,
                web,
                request,
                principal,
                query: Query::of(request),
            };
            handle(&call, payload, path).await
        }
        Err(error) => Err(error.into()),
    };
    drain(payload).await;
    let refuse = |error| guard::respond(shared, request, &Requirement::Login, error);
    match result {
        Ok(reply) => Ok(reply.into()),
        Err(WebError::SignIn) => refuse(AuthError::Required),
        Err(WebError::Auth(error)) => refuse(error),
        Err(failure) => problem(failure),
    }
}

async fn handle(call: &Call<'_>, payload: &mut Payload, path: &str) -> Result<Reply, WebError> {
    let (route, principal) = (Route::of(path), &call.principal);
    if call.request.method().is_safe() {
        return match Box::pin(route.read(call)).await {
            Err(WebError::Forbidden(_))
                if principal.name().is_none() && call.shared.guard.authenticator.is_some() =>
            {
                Err(WebError::SignIn)
            }
            result => result,
        };
    }
    let editor = Editor::new(call.shared, principal)?;
    check_origin(call.shared, call.request)?;
    let body = read_body(payload).await?;
    let context = context_of(principal.name().unwrap_or_default(), principal.credential());
    context
        .scope(Box::pin(route.write(call, &editor, &body)))
        .await
}

/// Requires the CSRF token of any write from a browser, which attaches cookies, remembered passwords
/// and client certificates by itself. Browsers send `Origin` with every write.
fn check_origin(shared: &Shared, request: &HttpRequest) -> Result<(), WebError> {
    let headers = request.headers();
    let token = headers.get(CSRF_HEADER).map(HeaderValue::as_bytes);
    if (session::is_signed_in(request) || headers.contains_key(ORIGIN))
        && !session::is_from_own_page(shared, request, token.unwrap_or_default())
    {
        return Err(WebError::Forbidden(
            "a write from a browser must come from this registry's pages, with the `X-CSRF-Token` \
             header"
                .to_owned(),
        ));
    }
    Ok(())
}

async fn read_body(payload: &mut Payload) -> Result<Bytes, WebError> {
    let body = to_bytes_limited(BodyStream::new(payload), API_BODY_BYTES_MAX);
    match timeout(API_BODY_TIMEOUT, body).await {
        Ok(Ok(Ok(body))) => Ok(body),
        Ok(Err(_exceeded)) => Err(WebError::TooLarge(API_BODY_BYTES_MAX)),
        _ => Err(WebError::BadRequest(
            "the request body is incomplete or timed out".to_owned(),
        )),
    }
}

/// Returns the response for a failure, in the format of the registry API.
pub(crate) fn problem(failure: WebError) -> Result<HttpResponse, RegistryError> {
    let code = match (failure.status(), &failure) {
        (_, WebError::Unknown(_)) => "NOT_FOUND",
        (_, WebError::Conflict(_)) => "CONFLICT",
        (_, WebError::Stale(_)) => "VERSION_MISMATCH",
        (_, WebError::TooLarge(_)) => "SIZE_INVALID",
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
