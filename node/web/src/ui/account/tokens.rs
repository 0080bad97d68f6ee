//! The page where users manage their personal tokens.

use std::time::Duration;

use actix_web::HttpResponse;
use askama::Template;
use roadstead_auth::accounts::robots::show_grant;
use roadstead_auth::accounts::{Accounts, Holder, is_expired};
use roadstead_auth::limits::TOKEN_DESCRIPTION_CHARS_MAX;
use roadstead_base::format::duration;
use roadstead_cluster::unix_ms;
use roadstead_images::browse::present;
use roadstead_projects::accounts::expiry::is_expiring;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Credential, Grant};

use super::sign_in::current_session;
use crate::session;
use crate::ui::access::robots::{USUAL_DAYS, renewal_days};
use crate::ui::{Layout, Visit, WebError, render};

const DAY_SECONDS: u64 = 24 * 60 * 60;

#[derive(Template)]
#[template(path = "account/tokens.html")]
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

impl Page {
    /// Returns the lifetime that the form selects: that of a refused form, or else the second.
    fn chosen_lifetime(&self) -> String {
        let usual = self.lifetimes.get(1).map(|it| it.0.to_string());
        let usual = usual.unwrap_or_default();
        self.layout.entered("lifetime", &usual).to_owned()
    }
}

struct Row {
    is_expired: bool,
    is_expiring: bool,
    last_used: Option<u64>,
    limits: Vec<String>,
    /// The lifetime that a renewal gives it.
    renewal: String,
    token: Credential,
}

/// Requires a browser session, so that a token cannot create its own successor.
pub(crate) async fn serve(visit: &Visit<'_>, page: &str) -> Result<HttpResponse, WebError> {
    let accounts = session::accounts(visit.shared).ok_or(WebError::NotFound)?;
    let session = current_session(visit).ok_or(WebError::SignIn)?;
    let (id, longest) = (
        visit.field("id"),
        accounts.users.personal_token_lifetime.as_secs(),
    );
    let secret = match (page, visit.is_post()) {
        ("", false) => None,
        ("", true) => match Box::pin(create(visit, accounts, &session)).await? {
            None => return Ok(visit.redirect("tokens?done=superseded")),
            secret => secret,
        },
        ("renew", true) => {
            let tokens = accounts.tokens(&session).await?;
            let token = tokens.iter().find(|token| token.id == id);
            let lifetime = token.map(|token| Duration::from_secs(renewal(token, longest)));
            let work = async {
                Ok(accounts
                    .renew_token(&session.user.name, id, lifetime)
                    .await?)
            };
            visit.once(work).await?;
            return Ok(visit.redirect("tokens?done=renewed"));
        }
        ("revoke", true) => {
            let work = async { Ok(accounts.revoke_token(&session, id).await?) };
            visit.once(work).await?;
            return Ok(visit.redirect("tokens?done=revoked"));
        }
        _ => return Err(WebError::NotFound),
    };
    let tokens = accounts.tokens(&session).await?;
    let rows = tokens.into_iter().map(|token| Row {
        is_expired: is_expired(&token),
        is_expiring: is_expiring(token.expires_at_unix_ms, token.last_used_unix_ms),
        last_used: present(token.last_used_unix_ms),
        limits: token.limits.iter().map(show_grant).collect(),
        renewal: duration(renewal(&token, longest).saturating_mul(1_000)),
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
        lifetimes: lifetimes(longest),
        description_max: TOKEN_DESCRIPTION_CHARS_MAX,
    })
}

/// Creates a token once. Returns its secret, unless it has been revoked since.
async fn create(
    visit: &Visit<'_>,
    accounts: &Accounts,
    session: &Holder,
) -> Result<Option<String>, WebError> {
    let lifetime = Duration::from_secs(visit.field("lifetime").parse().unwrap_or(0));
    let token = accounts.create_token(session, visit.field("description"), lifetime, limits(visit));
    let created = visit.once(async { Ok(token.await?) }).await?;
    Ok(accounts.recall_token(session).await?.or(created))
}

/// Returns the lifetime that a renewal gives a token, in seconds.
fn renewal(token: &Credential, longest: u64) -> u64 {
    let days = renewal_days(
        token.created_at_unix_ms,
        token.expires_at_unix_ms,
        unix_ms(),
    );
    days.saturating_mul(DAY_SECONDS).min(longest)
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
    let usual = USUAL_DAYS.map(|days| days * DAY_SECONDS);
    usual
        .into_iter()
        .filter(|seconds| *seconds < longest)
        .chain([longest])
        .map(|seconds| (seconds, duration(seconds.saturating_mul(1_000))))
        .collect()
}
