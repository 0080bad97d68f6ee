//! Responses to refused requests: status, challenge, log entry and metric.

use actix_web::http::StatusCode;
use actix_web::http::header::{HOST, RETRY_AFTER, WWW_AUTHENTICATE, X_FORWARDED_PROTO};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use roadstead_auth::{AuthError, Challenge, Credentials, Denied, Principal, Requirement, SERVICE};
use roadstead_base::conditions::review;
use roadstead_base::error::RegistryError;
use roadstead_config::Action;
use roadstead_proto::ErrorCode;
use serde_json::{Value, json};

use crate::{Respond, Shared};

/// A resource's type and name, and the actions needed on it.
type Needed<'a> = (&'static str, &'a str, &'static str);

pub(crate) fn refuse(
    shared: &Shared,
    request: &HttpRequest,
    credentials: &Credentials<'_>,
    requirement: &Requirement<'_>,
    error: AuthError,
) -> Result<HttpResponse, RegistryError> {
    if !matches!(error, AuthError::Registry(_)) {
        record(shared, request, credentials, requirement, &error);
    }
    respond(shared, request, requirement, error)
}

/// Builds the response to a refusal that is already recorded.
pub fn respond(
    shared: &Shared,
    request: &HttpRequest,
    requirement: &Requirement<'_>,
    error: AuthError,
) -> Result<HttpResponse, RegistryError> {
    use AuthError as E;
    if let E::Registry(error) = error {
        return Err(error);
    }
    let (status, code) = classify(&error);
    let needed = needed(requirement);
    let mut response = HttpResponse::build(status);
    if let E::Backoff(delay) | E::RateLimited(delay) = error {
        response.insert_header((RETRY_AFTER, delay.as_secs() + 1));
    }
    if code == ErrorCode::Unauthorized
        && let Some(challenge) = challenge(shared, request, &needed, &error)
    {
        response.insert_header((WWW_AUTHENTICATE, challenge));
    }
    let mut message = error.to_string();
    if matches!(
        error,
        E::Required | E::Forbidden { .. } | E::InvalidToken(_)
    ) {
        let withheld = review::withheld(shared.registry.metadata())?;
        message = review::explain(withheld.as_deref(), message);
    }
    let error = json!({ "code": code.as_str(), "message": message, "detail": detail(&needed) });
    Ok(response.json(json!({ "errors": [error] })))
}

pub fn status(error: &AuthError) -> StatusCode {
    classify(error).0
}

fn classify(error: &AuthError) -> (StatusCode, ErrorCode) {
    use AuthError as E;
    match error {
        E::Registry(error) => (error.status_code(), ErrorCode::Unavailable),
        E::Required
        | E::InvalidCredentials
        | E::RobotExpired
        | E::RobotDisabled
        | E::Withheld
        | E::InvalidToken(_)
        | E::InsufficientScope => (StatusCode::UNAUTHORIZED, ErrorCode::Unauthorized),
        E::Forbidden { .. } | E::RoleRequired(_) => (StatusCode::FORBIDDEN, ErrorCode::Denied),
        E::Backoff(_) | E::RateLimited(_) => {
            (StatusCode::TOO_MANY_REQUESTS, ErrorCode::TooManyRequests)
        }
        E::BadRequest(_) => (StatusCode::BAD_REQUEST, ErrorCode::Unsupported),
    }
}

/// Counts a refusal, and logs it unless it is the challenge that starts every login.
pub fn record(
    shared: &Shared,
    request: &HttpRequest,
    credentials: &Credentials<'_>,
    requirement: &Requirement<'_>,
    error: &AuthError,
) {
    let (_, code) = classify(error);
    shared.guard.refusals.count(error);
    if code == ErrorCode::Denied
        || code == ErrorCode::Unauthorized && *credentials != Credentials::None
    {
        log(shared, request, credentials, requirement, error);
    }
}

fn needed<'a>(requirement: &'a Requirement<'_>) -> Vec<Needed<'a>> {
    match requirement {
        Requirement::Login => Vec::new(),
        Requirement::Catalog => vec![("registry", "catalog", "*")],
        Requirement::Repository(name, Action::Push) => {
            vec![("repository", name.as_str(), "pull,push")]
        }
        Requirement::Repository(name, action) => {
            vec![("repository", name.as_str(), action.as_str())]
        }
        Requirement::Mount { to, from } => vec![
            ("repository", to.as_str(), "pull,push"),
            ("repository", from.as_str(), "pull"),
        ],
    }
}

/// Returns the required access in Distribution's format.
fn detail(needed: &[Needed<'_>]) -> Option<Value> {
    let records = needed.iter().flat_map(|(kind, name, actions)| {
        let record =
            move |action| json!({ "Type": kind, "Class": "", "Name": name, "Action": action });
        actions.split(',').map(record)
    });
    (!needed.is_empty()).then(|| records.collect())
}

fn challenge(
    shared: &Shared,
    request: &HttpRequest,
    needed: &[Needed<'_>],
    error: &AuthError,
) -> Option<String> {
    let (realm, service) = match shared.guard.authenticator.as_ref()?.challenge() {
        Challenge::Basic { realm } => return Some(format!("Basic realm={}", quoted(realm))),
        Challenge::Bearer {
            realm,
            service,
            redirect_path,
        } => {
            let redirect = redirect_path.and_then(|path| redirect(request, path));
            (redirect.unwrap_or_else(|| realm.to_owned()), service)
        }
        Challenge::BuiltIn => (shared.locations.token(request), SERVICE),
    };
    let mut challenge = format!(
        "Bearer realm={},service={}",
        quoted(&realm),
        quoted(service)
    );
    if !needed.is_empty() {
        let scopes: Vec<_> = needed
            .iter()
            .map(|(kind, name, actions)| format!("{kind}:{name}:{actions}"))
            .collect();
        challenge += &format!(",scope={}", quoted(&scopes.join(" ")));
    }
    challenge += match error {
        AuthError::InvalidToken(_) => ",error=\"invalid_token\"",
        AuthError::InsufficientScope => ",error=\"insufficient_scope\"",
        _ => "",
    };
    Some(challenge)
}

/// Returns the realm for `autoredirect`. As in Distribution, it uses HTTPS unless a proxy reports
/// HTTP.
fn redirect(request: &HttpRequest, path: &str) -> Option<String> {
    let header = |name| request.headers().get(name)?.to_str().ok();
    let host = header(HOST).or_else(|| Some(request.uri().authority()?.as_str()))?;
    let scheme = header(X_FORWARDED_PROTO).filter(|scheme| *scheme == "http");
    Some(format!("{}://{host}{path}", scheme.unwrap_or("https")))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn log(
    shared: &Shared,
    request: &HttpRequest,
    credentials: &Credentials<'_>,
    requirement: &Requirement<'_>,
    error: &AuthError,
) {
    let (action, repository) = match requirement {
        Requirement::Login => ("login", None),
        Requirement::Catalog => ("catalog", None),
        Requirement::Repository(name, action) => (action.as_str(), Some(name.to_string())),
        Requirement::Mount { to, .. } => ("push", Some(to.to_string())),
    };
    let client = shared.guard.client(request).0;
    let mut extensions = request.extensions_mut();
    let authenticator = shared.guard.authenticator.as_ref();
    let claimed = credentials
        .user()
        .and_then(|name| authenticator?.recognize(name));
    let user = extensions.get().and_then(Principal::name);
    let denied = Denied {
        user: claimed
            .filter(|_| {
                matches!(
                    error,
                    AuthError::InvalidCredentials
                        | AuthError::RobotExpired
                        | AuthError::RobotDisabled
                )
            })
            .or(user.map(str::to_owned)),
        action,
        repository,
        reason: error.to_string(),
    };
    tracing::warn!(
        user = denied.user,
        %client,
        action = denied.action,
        repository = denied.repository,
        reason = denied.reason,
        "access denied"
    );
    extensions.insert(denied);
}
