//! One request for a page.

use actix_web::dev::Payload;
use actix_web::http::header::LOCATION;
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use roadstead_auth::{AuthError, Principal};
use roadstead_cluster::RequestContext;
use roadstead_http::Shared;
use roadstead_http::request::Query;
use url::{Position, Url};

use super::mistake::Mistake;
use super::submission::Submission;
use crate::content::Editor;
use crate::{Web, WebError, context_of, session};

pub(crate) struct Visit<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) web: &'a Web,
    pub(crate) request: &'a HttpRequest,
    /// The path relative to the UI's root.
    pub(crate) path: &'a str,
    /// `None` if the client must sign in to see anything.
    pub(crate) principal: Option<Principal>,
    pub(crate) query: Query,
    /// The fields of a POST that passed the CSRF check.
    pub(crate) form: Query,
    pub(crate) submission: Option<Submission>,
    /// Why the request was refused, if this page is shown in its place.
    pub(crate) mistake: Option<Mistake>,
    is_post: bool,
}

impl<'a> Visit<'a> {
    pub(crate) fn new(
        shared: &'a Shared,
        web: &'a Web,
        request: &'a HttpRequest,
        path: &'a str,
    ) -> Self {
        Self {
            shared,
            web,
            request,
            path,
            principal: None,
            query: Query::of(request),
            form: Query::parse(&[]),
            submission: None,
            mistake: None,
            is_post: request.method() == Method::POST,
        }
    }

    /// Returns a visit in which the same client only views another page.
    pub(crate) fn at<'b>(&'b self, path: &'b str, query: Query) -> Visit<'b> {
        Visit {
            principal: self.principal.clone(),
            query,
            is_post: false,
            ..Visit::new(self.shared, self.web, self.request, path)
        }
    }

    /// Identifies the client and reads its form.
    pub(crate) async fn admit(&mut self, payload: &mut Payload) -> Result<(), WebError> {
        let is_login = self.path.starts_with("login");
        self.principal = match session::identify(self.shared, self.request).await {
            Err(AuthError::Required) => None,
            // A session that cannot be checked, as in an LDAP outage, can still be replaced or ended.
            Err(AuthError::Registry(_)) if is_login || self.path == "logout" => None,
            identified => Some(identified?),
        };
        if self.is_post() {
            // A token could otherwise create a credential that outlives it.
            if self.principal.as_ref().is_some_and(Principal::uses_token) {
                let message = "tokens cannot submit forms; sign in with a browser";
                return Err(WebError::Forbidden(message.to_owned()));
            }
            let is_user = self.user().is_some();
            let form = session::read_form(self.shared, self.request, payload, is_user).await;
            self.form = form.map_err(|error| match error.status() {
                // The form's token expired with the session.
                StatusCode::FORBIDDEN if self.offers_sign_in() && !is_login => WebError::SignIn,
                StatusCode::FORBIDDEN => WebError::Forbidden(error.to_string()),
                _ => WebError::BadRequest(error.to_string()),
            })?;
            self.submission = Submission::of(self);
        }
        Ok(())
    }

    /// Returns the request's context, with the user added for the audit log.
    pub(crate) fn context(&self) -> RequestContext {
        let credential = self.principal.as_ref().map(Principal::credential);
        context_of(
            self.user().unwrap_or_default(),
            credential.unwrap_or_default(),
        )
    }

    pub(crate) fn principal(&self) -> Result<&Principal, WebError> {
        self.principal.as_ref().ok_or(WebError::SignIn)
    }

    pub(crate) fn editor(&self) -> Result<Editor<'_>, WebError> {
        Editor::new(self.shared, self.principal()?)
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.principal.as_ref()?.name()
    }

    /// Returns whether the client is anonymous and could sign in.
    pub(crate) fn offers_sign_in(&self) -> bool {
        self.user().is_none() && session::can_sign_in(self.shared)
    }

    pub(crate) fn is_post(&self) -> bool {
        self.is_post
    }

    pub(crate) fn field(&self, name: &str) -> &str {
        self.form.text(name)
    }

    /// Removes the registry's host from an image reference that someone has pasted.
    pub(crate) fn without_host<'t>(&self, reference: &'t str) -> &'t str {
        // It may be part of a command, such as `docker pull`.
        let mut words = reference.split_whitespace();
        let reference = words.find(|word| word.contains('/')).unwrap_or(reference);
        let reference = reference.split_once("://").map_or(reference, |it| it.1);
        match reference.split_once('/') {
            // A name with dots, such as `docker.io`, can begin a repository's name. A port cannot.
            Some((host, rest)) if host.contains(':') || host == self.layout("").host => rest,
            _ => reference,
        }
    }

    /// Redirects to a path relative to the UI's root. Untrusted text cannot lead outside it.
    pub(crate) fn redirect(&self, path: &str) -> HttpResponse {
        // Resolves dot segments and escapes as a browser would.
        let url = Url::parse(&format!("http://localhost/{path}"));
        let path = url.as_ref().map_or("/", |url| &url[Position::BeforePath..]);
        let location = self.shared.locations.path(&format!("ui{path}"));
        HttpResponse::SeeOther()
            .insert_header((LOCATION, location))
            .finish()
    }
}
