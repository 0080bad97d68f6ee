//! The token endpoint: `GET` with Basic credentials, or `POST` with an OAuth 2 password grant.

use actix_web::body::{BodyStream, to_bytes_limited};
use actix_web::dev::Payload;
use actix_web::http::Method;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse};
use chrono::{SecondsFormat, Utc};
use roadstead_auth::limits::{CREDENTIAL_BYTES_MAX, SCOPES_MAX, TOKEN_REQUEST_TIMEOUT};
use roadstead_auth::{AuthError, Authenticator, Credentials, Intent, Purpose, Requirement, Scope};
use roadstead_base::error::RegistryError;
use serde_json::json;
use tokio::time::timeout;

use crate::Shared;
use crate::request::Query;
use crate::v2::ollama;

pub(crate) async fn issue(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
) -> Result<HttpResponse, RegistryError> {
    let issuer = shared
        .guard
        .authenticator
        .as_deref()
        .and_then(Authenticator::issuer);
    let issuer = issuer.ok_or_else(|| RegistryError::PathUnknown(request.path().to_owned()))?;
    let refuse = |credentials: &Credentials<'_>, error| {
        super::refuse(shared, request, credentials, &Requirement::Login, error)
    };
    let (credentials, scopes) = match parse(request, payload).await {
        Ok(parsed) => parsed,
        Err(error) => return refuse(&Credentials::None, error),
    };
    // A client certificate stays bound to its connection and is never exchanged for a token.
    // The credential is checked again whenever the token is used.
    let pulled: Option<Vec<_>> = scopes.iter().map(Scope::only_pulled).collect();
    let pushed = Vec::from_iter(scopes.iter().filter_map(Scope::repository));
    let purpose = Purpose {
        intent: Intent::Read,
        pulled: pulled.as_deref().unwrap_or_default(),
        pushed: &pushed,
    };
    let identified = (shared.guard).identify_puller(request, &credentials, None, purpose);
    let principal = match identified.await {
        Ok(principal) => principal,
        Err(error) => return refuse(&credentials, error),
    };
    let (token, lifetime) = issuer.issue(&principal, &scopes)?;
    Ok(HttpResponse::Ok()
        .insert_header((CACHE_CONTROL, "no-store"))
        .json(json!({
            "token": token,
            "access_token": token,
            "token_type": "Bearer",
            "expires_in": lifetime,
            "issued_at": Utc::now().to_rfc3339_opts(SecondsFormat::Secs, true),
        })))
}

async fn parse<'a>(
    request: &'a HttpRequest,
    payload: &mut Payload,
) -> Result<(Credentials<'a>, Vec<Scope>), AuthError> {
    if request.method() == Method::GET {
        return match super::credentials(request) {
            // Otherwise a stolen token could be widened and renewed forever.
            Credentials::Bearer(_) => Err(AuthError::InvalidToken(
                "it cannot be exchanged for another",
            )),
            // With an anonymous token, Ollama can show why the pull gate denies a public model.
            Credentials::Malformed if ollama::presents_key(request) => {
                Ok((Credentials::None, scopes(&Query::of(request))?))
            }
            credentials => Ok((credentials, scopes(&Query::of(request))?)),
        };
    }
    let body = to_bytes_limited(BodyStream::new(payload), CREDENTIAL_BYTES_MAX);
    let Ok(Ok(Ok(body))) = timeout(TOKEN_REQUEST_TIMEOUT, body).await else {
        return Err(AuthError::BadRequest(
            "the body is incomplete or larger than 32 KiB",
        ));
    };
    let form = Query::parse(&body);
    let field = |name| form.get(name).unwrap_or_default();
    if field("grant_type") != "password" {
        return Err(AuthError::BadRequest("grant_type must be `password`"));
    }
    Ok((
        Credentials::basic(field("username"), field("password").as_bytes()),
        scopes(&form)?,
    ))
}

fn scopes(parameters: &Query) -> Result<Vec<Scope>, AuthError> {
    let requested = parameters
        .all("scope")
        .flat_map(str::split_ascii_whitespace);
    let mut scopes = Vec::new();
    for scope in requested.filter_map(Scope::parse) {
        if !scopes.contains(&scope) {
            scopes.push(scope);
        }
        if scopes.len() > SCOPES_MAX {
            return Err(AuthError::BadRequest("more than 64 scopes"));
        }
    }
    Ok(scopes)
}
