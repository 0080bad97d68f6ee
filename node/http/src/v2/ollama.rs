//! What `ollama pull` needs beyond the specification.
//!
//! Ollama sends a `GET` for a blob only to read `Location`, even from a 200. It then requests ranges
//! from that URL, without credentials and with another user agent.

use actix_web::http::header::{AUTHORIZATION, CACHE_CONTROL, HeaderValue, LOCATION};
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use roadstead_auth::limits::CREDENTIAL_BYTES_MAX;
use roadstead_auth::{Credentials, Principal};
use roadstead_base::net::agent::Product;
use url::Url;

use crate::request::agent;
use crate::request::routes::Endpoint;
use crate::{Shared, guard};

/// The query that carries a bearer token, as in RFC 6750, section 2.3.
const TOKEN_QUERY: &str = "access_token=";

/// The start of an Ed25519 public key in SSH's encoding.
const KEY_PREFIX: &[u8] = b"AAAAC3NzaC1lZDI1NTE5";

pub(super) fn is_client(request: &HttpRequest) -> bool {
    agent::of(request).product == Product::Ollama
}

/// Returns whether a token request presents Ollama's own key, which identifies no account here.
pub(crate) fn presents_key(request: &HttpRequest) -> bool {
    let header = request.headers().get(AUTHORIZATION);
    is_client(request) && header.is_some_and(|it| it.as_bytes().starts_with(KEY_PREFIX))
}

/// Returns whether Ollama would follow a redirect to `url`, and then find no `Location`. It does
/// that within one host name, whatever the port.
pub(super) fn would_follow(shared: &Shared, request: &HttpRequest, url: &Url) -> bool {
    is_client(request)
        && Url::parse(&shared.locations.external(request, ""))
            .is_ok_and(|own| own.host() == url.host())
}

/// Adds `Location` to a blob. The URL is relative, so that it is right behind any proxy.
pub(crate) fn locate(request: &HttpRequest, endpoint: &Endpoint, response: &mut HttpResponse) {
    let Endpoint::Blob(name, digest) = endpoint else {
        return;
    };
    if request.method() != Method::GET || response.status() != StatusCode::OK || !is_client(request)
    {
        return;
    }
    // Proxies log URLs, so a token that grants anything else is never put into one.
    let needs_token = request
        .extensions()
        .get::<Principal>()
        .is_some_and(|it| !it.is_public(name.as_str()) && it.has_token_only_to_pull(name.as_str()));
    let location = match guard::credentials(request) {
        Credentials::Bearer(token) if needs_token => {
            let no_store = HeaderValue::from_static("no-store");
            response.headers_mut().insert(CACHE_CONTROL, no_store);
            format!("./{digest}?{TOKEN_QUERY}{token}")
        }
        _ => format!("./{digest}"),
    };
    if let Ok(location) = HeaderValue::try_from(location) {
        response.headers_mut().insert(LOCATION, location);
    }
}

/// Returns the token of a URL from [`locate`].
pub(crate) fn token_in_url<'a>(request: &'a HttpRequest, endpoint: &Endpoint) -> Option<&'a str> {
    let is_download = matches!(endpoint, Endpoint::Blob(..)) && request.method() == Method::GET;
    let token = request.query_string().strip_prefix(TOKEN_QUERY);
    token.filter(|it| is_download && it.len() <= CREDENTIAL_BYTES_MAX)
}
