//! The page where users manage their personal tokens.

use std::time::Duration;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Credential, Grant};

use super::sign_in::current_session;
use super::{Layout, Visit, WebError, render};
use crate::auth::accounts::is_expired;
use crate::auth::limits::TOKEN_DESCRIPTION_CHARS_MAX;
use crate::auth::robots::show_grant;
use crate::base::format::duration;
use crate::http::session;
use crate::manage::browse::present;
use crate::manage::resources::expiry::is_expiring;

const DAY_SECONDS: u64 = 24 * 60 * 60;

#[derive(Template)]
#[template(path = "tokens.html")]
struct Page {
    layout: Layout,
    groups: Vec<String>,
    rows: Vec<Row>,
    /// The token that this request created.
    secret: Option<String>,
    login_command: String,
    lifetimes: Vec<(u64, String)>,
    description_max: usize,
    has_password: bool,
}

struct Row {
    is_expired: bool,
    is_expiring: bool,
    last_used: Option<u64>,
    limits: Vec<String>,
    token: Credential,
}

/// Requires a browser session, so that a token cannot create its own successor.
pub(super) async fn serve(visit: &Visit<'_>, page: &str) -> Result<HttpResponse, WebError> {
    let accounts = session::accounts(visit.shared).ok_or(WebError::NotFound)?;
    let session = current_session(visit).ok_or(WebError::SignIn)?;
    let secret = match (page, visit.is_post()) {
        ("", false) => None,
        ("", true) => {
            let lifetime = Duration::from_secs(visit.field("lifetime").parse().unwrap_or(0));
            Some(
                accounts
                    .create_token(
                        &session,
                        visit.field("description").trim(),
                        lifetime,
                        limits(visit),
                    )
                    .await?,
            )
        }
        ("renew", true) => {
            accounts
                .renew_token(&session.user.name, visit.field("id"), None)
                .await?;
            return Ok(visit.redirect("tokens"));
        }
        ("revoke", true) => {
            accounts.revoke_token(&session, visit.field("id")).await?;
            return Ok(visit.redirect("tokens"));
        }
        _ => return Err(WebError::NotFound),
    };
    let tokens = accounts.tokens(&session).await?;
    let rows = tokens.into_iter().map(|token| Row {
        is_expired: is_expired(&token),
        is_expiring: is_expiring(token.expires_at_unix_ms, token.last_used_unix_ms),
        last_used: present(token.last_used_unix_ms),
        limits: token.limits.iter().map(show_grant).collect(),
        token,
    });
    let layout = visit.layout("Personal tokens");
    render(&Page {
        login_command: format!("docker login {} --username token", layout.host),
        layout,
        groups: session.user.groups.clone(),
        rows: rows.collect(),
        has_password: visit
            .web
            .metadata
            .resources()?
            .get(Kind::User, &session.user.name)
            .is_some(),
        secret,
        lifetimes: lifetimes(accounts.users.personal_token_lifetime.as_secs()),
        description_max: TOKEN_DESCRIPTION_CHARS_MAX,
    })
}

/// Returns the limits that the form asks for. Either field alone limits the token.
fn limits(visit: &Visit<'_>) -> Vec<Grant> {
    let patterns = visit.field("repositories").split([',', ' ']);
    let mut patterns = Vec::from_iter(patterns.filter(|it| !it.is_empty()));
    let actions = match visit.field("actions") {
        "" => "pull,push,delete",
        actions => {
            patterns.extend(patterns.is_empty().then_some("**"));
            actions
        }
    };
    let limit = |pattern: &str| Grant {
        repository: pattern.to_owned(),
        actions: actions.split(',').map(str::to_owned).collect(),
    };
    patterns.into_iter().map(limit).collect()
}

/// Returns the selectable token lifetimes in seconds, with their labels.
fn lifetimes(longest: u64) -> Vec<(u64, String)> {
    let usual = [7, 30, 90, 365].map(|days| days * DAY_SECONDS);
    usual
        .into_iter()
        .filter(|seconds| *seconds < longest)
        .chain([longest])
        .map(|seconds| (seconds, duration(seconds.saturating_mul(1_000))))
        .collect()
}
