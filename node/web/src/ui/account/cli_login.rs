//! The page on which a user confirms `roadstead login --web`.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_auth::accounts::web_login::{WebLogin, is_challenge};
use roadstead_auth::limits::LOGIN_CODE_LIFETIME;

use super::sign_in::current_session;
use crate::session;
use crate::ui::{Layout, Visit, WebError, render};

#[derive(Template)]
#[template(path = "account/cli_login.html")]
struct Page<'a> {
    layout: Layout,
    user: &'a str,
    /// Present once the user has confirmed.
    code: Option<String>,
    minutes: u64,
}

pub(crate) async fn serve(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let authenticator = visit.shared.guard.authenticator.as_deref();
    let login = authenticator.and_then(WebLogin::of);
    let login = login.ok_or(WebError::NotFound)?;
    let challenge = visit.query.text("challenge");
    if !is_challenge(challenge) {
        let message = "the address is incomplete; copy all of it from the terminal";
        return Err(WebError::BadRequest(message.to_owned()));
    }
    let holder = current_session(visit).ok_or(WebError::SignIn)?;
    let code = if visit.is_post() {
        let secret = session::accepted_secret(visit.request).unwrap_or_default();
        let code = login.confirm(secret.as_bytes(), challenge).await?;
        Some(code.ok_or(WebError::SignIn)?)
    } else {
        None
    };
    render(&Page {
        layout: visit.layout("Log in to the CLI"),
        user: &holder.user.name,
        code,
        minutes: LOGIN_CODE_LIFETIME.as_secs() / 60,
    })
}
