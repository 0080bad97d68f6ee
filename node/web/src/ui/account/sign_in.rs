//! Signing in with a password or OpenID Connect, and signing out.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::http::header::LOCATION;
use actix_web::{HttpMessage, HttpResponse};
use askama::Template;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roadstead_auth::accounts::{AccountError, Accounts, Agent, Holder, Login};
use roadstead_auth::limits::{OIDC_FLOW_LIFETIME, RETURN_PATH_BYTES_MAX};
use roadstead_auth::oidc::{Oidc, asks_for_offline_access, may_be_about_offline_access};
use roadstead_auth::{AuthError, Credentials, Requirement, User};
use roadstead_http::guard;
use roadstead_registry::audit::field;

use crate::session::SESSION_COOKIE;
use crate::ui::page::format;
use crate::ui::{Layout, Visit, WebError, render, with_status};
use crate::{context_of, session};

/// Holds `SEED.NEXT` while the browser is at the OpenID Connect provider.
const FLOW_COOKIE: &str = "roadstead_oidc";

#[derive(Template)]
#[template(path = "account/login.html")]
struct Page {
    layout: Layout,
    has_passwords: bool,
    provider: Option<String>,
    next: String,
    username: String,
    error: String,
}

/// One request of a sign-in.
struct Attempt<'a> {
    visit: &'a Visit<'a>,
    accounts: &'a Accounts,
    /// The page to return to, relative to the UI's root.
    next: String,
}

pub(crate) async fn serve(visit: &Visit<'_>, page: &str) -> Result<HttpResponse, WebError> {
    let accounts = session::accounts(visit.shared).ok_or(WebError::NotFound)?;
    let next = visit.form.get("next").or(visit.query.get("next"));
    let next = next
        .filter(|next| next.len() <= RETURN_PATH_BYTES_MAX)
        .unwrap_or_default()
        .to_owned();
    let attempt = Attempt {
        visit,
        accounts,
        next,
    };
    match (page, visit.is_post(), &accounts.users.oidc) {
        ("", false, _) => attempt.show(StatusCode::OK, ""),
        ("", true, _) => attempt.check_password().await,
        ("oidc", false, Some(oidc)) => {
            attempt
                .start(oidc, accounts.can_keep_refresh_tokens())
                .await
        }
        ("callback", false, Some(oidc)) => attempt.finish(oidc).await,
        _ => Err(WebError::NotFound),
    }
}

pub(crate) async fn sign_out(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let accounts = session::accounts(visit.shared).ok_or(WebError::NotFound)?;
    for secret in session::take_secrets(visit.shared, visit.request) {
        accounts.sign_out(secret.as_bytes()).await?;
    }
    Ok(visit.redirect("login"))
}

pub(crate) fn current_session(visit: &Visit<'_>) -> Option<Holder> {
    visit.request.extensions().get().cloned()
}

fn set_cookie(visit: &Visit<'_>, name: &str, value: &str, lifetime: Duration) {
    session::set_cookie(visit.shared, visit.request, name, value, Some(lifetime));
}

impl Attempt<'_> {
    /// Signs in with a password. Tokens are not accepted here, because a session could create
    /// further tokens that outlive them.
    async fn check_password(self) -> Result<HttpResponse, WebError> {
        let visit = self.visit;
        let credentials = Credentials::basic(
            visit.field("username"),
            visit.form.get("password").unwrap_or_default().as_bytes(),
        );
        let Credentials::Basic { user, password } = &credentials else {
            return self.refuse(&credentials, AuthError::InvalidCredentials);
        };
        let client = visit.shared.guard.client(visit.request);
        let login = Login::Password(self.accounts.password_stamp(user));
        let authenticator = visit.shared.guard.authenticator.as_ref();
        let authenticator = authenticator.ok_or(WebError::NotFound)?;
        let user = self.accounts.users.by_password(user, password, client);
        match user
            .await
            .and_then(|user| authenticator.admit_password(user))
        {
            Ok(user) => self.admit(&user, login).await,
            Err(error) => self.refuse(&credentials, error),
        }
    }

    async fn start(self, oidc: &Oidc, wants_offline: bool) -> Result<HttpResponse, WebError> {
        let seed = oidc.new_seed(wants_offline).await?;
        let url = oidc.start(&seed, &self.redirect_uri()).await?;
        let flow = format!("{seed}.{}", URL_SAFE_NO_PAD.encode(&self.next));
        set_cookie(self.visit, FLOW_COOKIE, &flow, OIDC_FLOW_LIFETIME);
        Ok(HttpResponse::SeeOther()
            .insert_header((LOCATION, url.as_str()))
            .finish())
    }

    async fn finish(mut self, oidc: &Oidc) -> Result<HttpResponse, WebError> {
        let visit = self.visit;
        let flow = session::cookie(visit.shared, visit.request, FLOW_COOKIE).unwrap_or_default();
        let flow = flow
            .split_once('.')
            .filter(|(seed, _)| Oidc::is_state_of(seed, visit.query.text("state")));
        let Some((seed, next)) = flow else {
            let message = "This sign-in has expired or was started in another window. Try again.";
            return self.show(StatusCode::BAD_REQUEST, message);
        };
        let next = URL_SAFE_NO_PAD.decode(next).unwrap_or_default();
        self.next = String::from_utf8(next).unwrap_or_default();
        let Some(code) = visit.query.get("code") else {
            let error = visit.query.text("error");
            if asks_for_offline_access(seed) && may_be_about_offline_access(error) {
                return self.start_without_offline_access(oidc).await;
            }
            set_cookie(visit, FLOW_COOKIE, "", Duration::ZERO);
            let message = format!("The provider refused the sign-in ({}).", field(error));
            return self.show(StatusCode::FORBIDDEN, &message);
        };
        let redirect_uri = self.redirect_uri();
        let Some(finished) = Box::pin(oidc.finish(seed, &redirect_uri, code))
            .await
            .transpose()
        else {
            return self.start_without_offline_access(oidc).await;
        };
        set_cookie(visit, FLOW_COOKIE, "", Duration::ZERO);
        match finished {
            Ok((user, proven)) => self.admit(&user, Login::Oidc(proven)).await,
            Err(error) => self.refuse(&Credentials::Malformed, error),
        }
    }

    async fn start_without_offline_access(self, oidc: &Oidc) -> Result<HttpResponse, WebError> {
        tracing::warn!("sign-in with offline access failed; retrying without it");
        self.start(oidc, false).await
    }

    fn redirect_uri(&self) -> String {
        self.visit
            .shared
            .locations
            .external(self.visit.request, "ui/login/callback")
    }

    async fn admit(&self, user: &User, login: Login) -> Result<HttpResponse, WebError> {
        let visit = self.visit;
        let client = visit.shared.guard.client(visit.request).0;
        let credential = match login {
            Login::Password(_) => "password",
            Login::Oidc(_) => "oidc",
        };
        let context = context_of(&user.name, credential.to_owned());
        let secret = context
            .scope(self.accounts.sign_in(user, login, Agent::Browser))
            .await;
        let secret = secret.inspect_err(
            |error| tracing::warn!(user = user.name, %client, %error, "sign-in failed"),
        )?;
        set_cookie(
            visit,
            SESSION_COOKIE,
            &secret,
            self.accounts.users.session_lifetime,
        );
        tracing::info!(user = user.name, %client, "user signed in");
        Ok(visit.redirect(&self.next))
    }

    fn refuse(
        &self,
        credentials: &Credentials<'_>,
        error: AuthError,
    ) -> Result<HttpResponse, WebError> {
        if let AuthError::Registry(error) = error {
            return Err(error.into());
        }
        guard::record(
            self.visit.shared,
            self.visit.request,
            credentials,
            &Requirement::Login,
            &error,
        );
        self.show(guard::status(&error), &format::sentence(&error.to_string()))
    }

    fn show(&self, status: StatusCode, error: &str) -> Result<HttpResponse, WebError> {
        let users = &self.accounts.users;
        let page = Page {
            layout: self.visit.layout("Sign in"),
            has_passwords: users.has_passwords(),
            provider: users.oidc.as_ref().map(|oidc| oidc.display_name.clone()),
            next: self.next.clone(),
            username: self.visit.field("username").to_owned(),
            error: error.to_owned(),
        };
        Ok(with_status(status, render(&page)?))
    }
}

impl From<AccountError> for WebError {
    fn from(error: AccountError) -> Self {
        use AccountError as E;
        match error {
            E::Registry(error) => error.into(),
            E::Description | E::Lifetime | E::Limits(_) | E::TooManyTokens | E::Unknown => {
                Self::BadRequest(error.to_string())
            }
            E::NameTaken | E::TooManyUsers | E::TooManyGroups => Self::Forbidden(error.to_string()),
        }
    }
}
