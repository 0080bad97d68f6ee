//! Cookies, browser sessions and CSRF protection. The registry API never reads a cookie.
//!
//! A browser shares cookies between the ports of a host, so a sign-in at another registry there
//! replaces the session cookie. Each registry therefore keeps a copy under a name of its own.

use std::time::Duration;

use actix_web::body::{BodyStream, to_bytes_limited};
use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{COOKIE, HeaderValue, SET_COOKIE};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use cookie::{Cookie, SameSite};
use roadstead_auth::accounts::secret::derive;
use roadstead_auth::accounts::{Accounts, Holder, Kind, unless_paused};
use roadstead_auth::limits::{CREDENTIAL_BYTES_MAX, TOKEN_REQUEST_TIMEOUT};
use roadstead_auth::{AuthError, Credentials, Principal, Requirement};
use roadstead_cluster::read;
use roadstead_http::request::Query;
use roadstead_http::{Shared, guard};
use tokio::time::timeout;
use url::form_urlencoded::byte_serialize;
use uuid::Uuid;

use crate::limits::FORM_BYTES_MAX;

pub(crate) const SESSION_COOKIE: &str = "roadstead_session";

/// Protects the forms of a visitor who has no session, such as the sign-in form.
const CSRF_COOKIE: &str = "roadstead_csrf";

/// The secret with which [`identify`] found a session.
struct Accepted(String);

/// The cookies that the response will set.
#[derive(Default)]
struct Pending(Vec<Cookie<'static>>);

/// Authenticates and rate-limits a request to the UI or its API. An `Authorization` header takes
/// precedence over the session cookie, and an invalid cookie counts as none.
pub(crate) async fn identify(
    shared: &Shared,
    request: &HttpRequest,
) -> Result<Principal, AuthError> {
    let (credentials, intent) = (guard::credentials(request), guard::intent(request));
    let principal = if credentials == Credentials::None
        && let Some(authenticator) = &shared.guard.authenticator
        && let Some(accounts) = authenticator.accounts()
        && let Some(session) = find_session(shared, request, accounts).await?
    {
        let principal = authenticator.by_session(&session);
        request.extensions_mut().insert(session);
        shared
            .guard
            .admit(request, shared.guard.client(request), Ok(principal))
    } else {
        shared
            .guard
            .identify(request, &credentials, request.conn_data(), intent.into())
            .await
    };
    principal.inspect_err(|error| {
        guard::record(shared, request, &credentials, &Requirement::Login, error)
    })
}

/// Returns the name of the cookie with this registry's copy of the secret. All nodes agree on it.
fn own_cookie(shared: &Shared) -> String {
    let settings = shared
        .registry
        .metadata()
        .read_rows(|view| read::settings(view));
    let settings = settings.ok().flatten().unwrap_or_default();
    // A rehearsal of a restore has the ID of its original.
    let identity = format!("{} {}", settings.cluster_id, settings.incarnation);
    format!("{SESSION_COOKIE}_{:.12}", derive(&identity, "cookie"))
}

/// Returns the secrets that may be of this registry's session, with the latest sign-in first.
fn secrets(shared: &Shared, request: &HttpRequest) -> Vec<String> {
    let names = [SESSION_COOKIE, &own_cookie(shared)];
    let mut secrets = Vec::from_iter(
        names
            .iter()
            .filter_map(|name| cookie(shared, request, name)),
    );
    secrets.dedup();
    secrets
}

async fn find_session(
    shared: &Shared,
    request: &HttpRequest,
    accounts: &Accounts,
) -> Result<Option<Holder>, AuthError> {
    for secret in secrets(shared, request) {
        let found = accounts.by_secret(Kind::Session, secret.as_bytes(), guard::intent(request));
        if let Some(session) = unless_paused(found.await)? {
            let own = own_cookie(shared);
            if cookie(shared, request, &own).as_ref() != Some(&secret) {
                let lifetime = accounts.users.session_lifetime;
                set_cookie(shared, request, &own, &secret, Some(lifetime));
            }
            request.extensions_mut().insert(Accepted(secret));
            return Ok(Some(session));
        }
    }
    Ok(None)
}

/// Deletes the session's cookies, and returns their secrets.
pub(crate) fn take_secrets(shared: &Shared, request: &HttpRequest) -> Vec<String> {
    let secrets = secrets(shared, request);
    for name in [SESSION_COOKIE, &own_cookie(shared)] {
        set_cookie(shared, request, name, "", Some(Duration::ZERO));
    }
    secrets
}

/// Returns the secret of the session that [`identify`] found.
pub(crate) fn accepted_secret(request: &HttpRequest) -> Option<String> {
    let extensions = request.extensions();
    extensions.get().map(|Accepted(secret)| secret.clone())
}

/// Returns whether [`identify`] found a session.
pub(crate) fn is_signed_in(request: &HttpRequest) -> bool {
    request.extensions().contains::<Holder>()
}

pub(crate) fn can_sign_in(shared: &Shared) -> bool {
    accounts(shared).is_some()
}

/// Returns the user accounts, if there is a way to sign in.
pub(crate) fn accounts(shared: &Shared) -> Option<&Accounts> {
    let accounts = shared.guard.authenticator.as_ref()?.accounts()?;
    (accounts.users.has_passwords() || accounts.users.oidc.is_some()).then_some(accounts)
}

/// Returns the URL of the sign-in page, which afterwards redirects to the requested page.
pub(crate) fn login_url(shared: &Shared, request: &HttpRequest) -> String {
    let target = request.uri().path_and_query().map_or("", |it| it.as_str());
    let page = target.strip_prefix(&format!("{}ui/", shared.locations.prefix()));
    let login = shared.locations.path("ui/login");
    match page {
        Some(page)
            if request.method().is_safe() && !page.is_empty() && !page.starts_with("login") =>
        {
            format!(
                "{login}?next={}",
                byte_serialize(page.as_bytes()).collect::<String>()
            )
        }
        _ => login,
    }
}

/// Returns the value of every form's `csrf` field. It is derived from a cookie that no other site
/// can read.
pub(crate) fn csrf_token(shared: &Shared, request: &HttpRequest) -> String {
    let existing = csrf_secrets(shared, request).into_iter().next();
    let secret = existing.unwrap_or_else(|| {
        let secret = Uuid::new_v4().to_string();
        set_cookie(shared, request, CSRF_COOKIE, &secret, None);
        secret
    });
    derive(&secret, "csrf")
}

/// Returns the secrets from which a form's token may be derived. Without a session, there can be
/// several, because another registry may have set the session cookie since the page was opened.
fn csrf_secrets(shared: &Shared, request: &HttpRequest) -> Vec<String> {
    if let Some(secret) = accepted_secret(request) {
        return vec![secret];
    }
    let mut secrets = secrets(shared, request);
    secrets.extend(cookie(shared, request, CSRF_COOKIE));
    secrets
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FormError {
    #[error("The form is incomplete or too large.")]
    Unreadable,
    #[error(
        "The form has expired or came from another site. Go back, reload that page and try again."
    )]
    Forged,
}

impl FormError {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::Unreadable => StatusCode::BAD_REQUEST,
            Self::Forged => StatusCode::FORBIDDEN,
        }
    }
}

/// Reads a posted form, provided that it came from one of this registry's pages.
pub(crate) async fn read_form(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    is_authenticated: bool,
) -> Result<Query, FormError> {
    let limit = if is_authenticated {
        FORM_BYTES_MAX
    } else {
        CREDENTIAL_BYTES_MAX
    };
    let body = to_bytes_limited(BodyStream::new(payload), limit);
    let Ok(Ok(Ok(body))) = timeout(TOKEN_REQUEST_TIMEOUT, body).await else {
        return Err(FormError::Unreadable);
    };
    let form = Query::parse(&body);
    let token = form.get("csrf").unwrap_or_default();
    if !is_from_own_page(shared, request, token.as_bytes()) {
        return Err(FormError::Forged);
    }
    Ok(form)
}

/// Returns whether a request with this CSRF token came from one of this registry's pages.
pub(crate) fn is_from_own_page(shared: &Shared, request: &HttpRequest, token: &[u8]) -> bool {
    let site = request.headers().get("sec-fetch-site");
    site.is_none_or(|site| site == "same-origin") && csrf_source(shared, request, token).is_some()
}

/// Returns the secret from which a CSRF token is derived.
pub(crate) fn csrf_source(shared: &Shared, request: &HttpRequest, token: &[u8]) -> Option<String> {
    let is_source =
        |secret: &String| verify_slices_are_equal(token, derive(secret, "csrf").as_bytes()).is_ok();
    csrf_secrets(shared, request).into_iter().find(is_source)
}

/// Returns the value of a cookie, including one that the response will set.
pub(crate) fn cookie(shared: &Shared, request: &HttpRequest, name: &str) -> Option<String> {
    let (name, _) = scoped(shared, request, name);
    let value = |cookie: &Cookie<'_>| (cookie.name() == name).then(|| cookie.value().to_owned());
    let pending = request
        .extensions()
        .get::<Pending>()
        .and_then(|it| it.0.iter().find_map(value));
    let mut received = request
        .headers()
        .get_all(COOKIE)
        // Other applications' cookies need not be ASCII.
        .flat_map(|header| Cookie::split_parse(String::from_utf8_lossy(header.as_bytes())))
        .flatten();
    pending
        .or_else(|| received.find_map(|it| value(&it)))
        .filter(|value| !value.is_empty())
}

/// Sets a cookie in the response. A lifetime of zero deletes it.
pub(crate) fn set_cookie(
    shared: &Shared,
    request: &HttpRequest,
    name: &str,
    value: &str,
    lifetime: Option<Duration>,
) {
    let (name, is_secure) = scoped(shared, request, name);
    // `Strict` would withhold the cookie on the way back from an identity provider.
    let mut cookie = Cookie::build((name, value.to_owned()))
        .path("/")
        .http_only(true)
        .secure(is_secure)
        .same_site(SameSite::Lax)
        .build();
    cookie.set_max_age(lifetime.and_then(|it| cookie::time::Duration::try_from(it).ok()));
    let mut extensions = request.extensions_mut();
    extensions
        .get_or_insert_with(Pending::default)
        .0
        .push(cookie);
}

/// Adds the cookies that were set while the request was handled.
pub(crate) fn set_cookies(request: &HttpRequest, response: &mut HttpResponse) {
    let pending = request.extensions_mut().remove::<Pending>();
    for cookie in pending.unwrap_or_default().0 {
        if let Ok(value) = HeaderValue::try_from(cookie.to_string()) {
            response.headers_mut().append(SET_COOKIE, value);
        }
    }
}

/// Returns a cookie's full name, and whether the browser uses HTTPS. The `__Host-` prefix prevents
/// a sibling domain from planting the cookie.
fn scoped(shared: &Shared, request: &HttpRequest, name: &str) -> (String, bool) {
    let is_secure = shared.locations.external(request, "").starts_with("https:");
    let prefix = if is_secure { "__Host-" } else { "" };
    ([prefix, name].concat(), is_secure)
}
