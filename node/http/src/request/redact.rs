//! Removes secrets from URLs before they are logged.

use std::borrow::Cow;

use actix_web::HttpRequest;

/// The query parameters that are logged. Any other can hold a secret, even in its name: Docker
/// sends whatever was typed as the user name in `account`, and OpenID Connect sends a `code`.
const LOGGED: &[&str] = &[
    "artifactType",
    "cursor",
    "digest",
    "digest-algorithm",
    "from",
    "last",
    "limit",
    "mount",
    "n",
    "ns",
    "order",
    "repository",
    "scope",
    "service",
    "sort",
    "tab",
    "tag",
];

/// Returns the path and redacted query of a request, for logs.
pub(crate) fn target(request: &HttpRequest) -> Cow<'_, str> {
    url(request.uri().path_and_query().map_or("-", |it| it.as_str()))
}

pub(crate) fn url(url: &str) -> Cow<'_, str> {
    let Some((path, query)) = url.split_once('?') else {
        return url.into();
    };
    let pairs = query.split('&').map(|pair| match pair.split_once('=') {
        // A second `=` indicates another parameter that follows a wrong separator.
        Some((name, value)) if LOGGED.contains(&name) && !value.contains('=') => pair,
        _ => "REDACTED",
    });
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&")).into()
}
