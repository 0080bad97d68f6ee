//! Keeps shared caches from serving one client's response to another, or one that is no longer public.

use actix_web::http::header::{CACHE_CONTROL, HeaderMap, HeaderValue};
use actix_web::{HttpMessage, HttpRequest};
use roadstead_base::net::tls::PeerIdentity;

use crate::Shared;

/// Marks a request whose response an anonymous client would also get.
pub(super) struct Public;

/// How long a shared cache may serve a public response before it asks again. This equals the default
/// lifetime of a registry token.
const REVALIDATION: &str = "s-maxage=300";

/// Adds `private` to a response unless it is known to need no credentials, so that a new route
/// cannot be forgotten. It overrides `public` and `s-maxage` in `http.headers`.
pub(crate) fn restrict_caching(shared: &Shared, request: &HttpRequest, headers: &mut HeaderMap) {
    let is_private = request.conn_data::<PeerIdentity>().is_some()
        || shared.guard.authenticator.is_some() && !request.extensions().contains::<Public>();
    if !is_private {
        if shared.guard.authenticator.is_some() {
            limit_shared_age(headers);
        }
        return;
    }
    let values = headers
        .get_all(CACHE_CONTROL)
        .filter_map(|it| it.to_str().ok());
    let mut directives = vec!["private"];
    for directive in values.flat_map(|value| value.split(',')).map(str::trim) {
        let name = directive.split('=').next().unwrap_or_default();
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        if is("no-store") {
            return;
        }
        if !["private", "public", "s-maxage"].into_iter().any(is) {
            directives.push(directive);
        }
    }
    let value = HeaderValue::try_from(directives.join(", "));
    headers.insert(
        CACHE_CONTROL,
        value.unwrap_or(HeaderValue::from_static("private")),
    );
}

/// A public repository can become private, so its content must not stay in a shared cache for the
/// year that a client may keep it. An `s-maxage` in `http.headers` takes precedence.
fn limit_shared_age(headers: &mut HeaderMap) {
    let has = |directive: &str| {
        let mut values = headers
            .get_all(CACHE_CONTROL)
            .filter_map(|value| value.to_str().ok());
        values.any(|value| value.to_ascii_lowercase().contains(directive))
    };
    if has("immutable") && !has("s-maxage") {
        let values = headers.get_all(CACHE_CONTROL).map(HeaderValue::as_bytes);
        // Some caches stop at the first lifetime that they find.
        let directives = Vec::from_iter([REVALIDATION.as_bytes()].into_iter().chain(values));
        let value = HeaderValue::from_bytes(&directives.join(&b", "[..]));
        headers.insert(
            CACHE_CONTROL,
            value.unwrap_or(HeaderValue::from_static(REVALIDATION)),
        );
    }
}
