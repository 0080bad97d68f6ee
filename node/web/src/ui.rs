//! The web UI at `/ui/`. Templates are in `node/web/templates`, static files in `node/web/assets`.
//!
//! Every page passes through [`serve`], which identifies the client, checks the CSRF token of any
//! POST before routing it, and adds the security headers.

pub(crate) mod access;
mod account;
pub(crate) mod admin;
mod audit;
mod images;
pub(crate) mod page;
mod policy;
mod project;
mod vulnerabilities;

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{self, HeaderName, HeaderValue};
use actix_web::{HttpRequest, HttpResponse};
use askama::Template;
use roadstead_auth::Requirement;
use roadstead_auth::accounts::secret::SEED;
use roadstead_base::error::RegistryError;
use roadstead_config::Action;
use roadstead_http::{Respond, Shared, guard};
use roadstead_proto::{Reference, RepositoryName};

use self::account::{cli_login, password, sign_in, tokens};
use self::images::{artifact, block, copy, delete, description, lists, rollback, trash, usage};
use self::page::layout::Layout;
use self::page::visit::Visit;
use self::page::{assets, format, mistake};
use self::project::projects;
use self::vulnerabilities::exception;
use crate::{Web, WebError, session};

const SECURITY_HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// Sends a browser from `/` to the UI. It is not a redirect, because health checks expect 200.
pub(crate) fn refer(
    shared: &Shared,
    request: &HttpRequest,
    mut root: HttpResponse,
) -> HttpResponse {
    let accept = request.headers().get(header::ACCEPT);
    if accept.is_some_and(|it| it.as_bytes().starts_with(b"text/html"))
        && let Ok(refresh) = format!("0; url={}", shared.locations.path("ui/")).try_into()
    {
        let headers = root.headers_mut();
        headers.insert(header::REFRESH, refresh);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html"));
        // A browser requests `/favicon.ico` for a page that names no icon.
        let page = r#"<!doctype html><link rel="icon" href="data:,">"#;
        return root.set_body(page).map_into_boxed_body();
    }
    root
}

/// Handles a request for the UI. `path` is the part after `/ui`.
pub(crate) async fn serve(
    shared: &Shared,
    web: &Web,
    request: &HttpRequest,
    payload: &mut Payload,
    path: &str,
) -> Result<HttpResponse, RegistryError> {
    let mut visit = Visit::new(shared, web, request, path.strip_prefix('/').unwrap_or(path));
    let mut response = if path.is_empty() {
        visit.redirect("")
    } else if let Some(asset) = assets::get(request, visit.path) {
        asset
    } else {
        let result = match visit.admit(payload).await {
            Ok(()) => {
                let seed = visit.submission.as_ref().map(|it| it.seed.clone());
                let page = SEED.scope(seed, Box::pin(dispatch(&visit)));
                visit.context().scope(page).await
            }
            Err(failure) => Err(failure),
        };
        let mut response = match result {
            Ok(response) => response,
            Err(failure) => Box::pin(mistake::respond(&visit, failure)).await,
        };
        session::set_cookies(request, &mut response);
        response
    };
    for (name, value) in SECURITY_HEADERS {
        if !response.headers().contains_key(&name) {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
    }
    Ok(response)
}

async fn dispatch(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    match visit.path.split_once('/').unwrap_or((visit.path, "")) {
        ("login", page) => Box::pin(sign_in::serve(visit, page)).await,
        ("logout", "") if visit.is_post() => sign_in::sign_out(visit).await,
        ("cli-login", "") => Box::pin(cli_login::serve(visit)).await,
        ("password", "") => Box::pin(password::serve(visit)).await,
        ("tokens", page) => tokens::serve(visit, page).await,
        ("admin", page) => admin::serve(visit, page).await,
        ("projects", "") => Box::pin(projects::serve(visit)).await,
        ("p", name) => Box::pin(project::serve(visit, name.trim_end_matches('/'))).await,
        ("block", image) => Box::pin(block::block(visit, image)).await,
        ("unblock", image) => Box::pin(block::unblock(visit, image)).await,
        ("exception", image) => match parse_target(image)? {
            (name, Some(reference)) => Box::pin(exception::serve(visit, &name, &reference)).await,
            (_, None) => Err(WebError::NotFound),
        },
        ("rescan", image) if visit.is_post() => vulnerabilities::rescan(visit, image).await,
        ("copy", source) => Box::pin(copy::serve(visit, source)).await,
        ("describe", name) => Box::pin(description::edit(visit, &name.parse()?)).await,
        ("delete", target) => match parse_target(target)? {
            (name, None) => delete::repository(visit, name).await,
            (name, Some(tag @ Reference::Tag(_))) => delete::tag(visit, &name, &tag).await,
            (name, Some(Reference::Digest(digest))) => {
                delete::images(visit, &name, [digest.as_str()]).await
            }
        },
        ("delete-images", name) => {
            delete::images(visit, &name.parse()?, visit.query.all("digest")).await
        }
        ("rollback", tag) => Box::pin(rollback::serve(visit, tag)).await,
        ("trash", page) => Box::pin(trash::serve(visit, page)).await,
        _ if visit.is_post() => Err(WebError::NotFound),
        ("", "") => lists::repositories(visit).await,
        ("search", "") => lists::search(visit).await,
        ("vulnerabilities", "") => vulnerabilities::search(visit).await,
        (kind @ ("sbom" | "report"), target) => match parse_target(target)? {
            (name, Some(file)) => {
                Box::pin(vulnerabilities::download(
                    visit,
                    kind == "sbom",
                    name,
                    &file,
                ))
                .await
            }
            (_, None) => Err(WebError::NotFound),
        },
        ("r", target) => match parse_target(target)? {
            // Only the access rules decide this, so it does not reveal whether the repository
            // exists.
            (name, _)
                if visit.offers_sign_in()
                    && !visit.principal()?.may(Action::Pull, name.as_str()) =>
            {
                Err(WebError::SignIn)
            }
            (name, None) if visit.query.text("tab") == "description" => {
                description::show(visit, &name).await
            }
            (name, None) if visit.query.text("tab") == "usage" => {
                Box::pin(usage::show(visit, &name)).await
            }
            (name, None) => lists::tags(visit, &name).await,
            (name, Some(Reference::Digest(digest))) if visit.query.text("tab") == "tags" => {
                lists::image_tags(visit, &name, &digest).await
            }
            (name, Some(reference)) => artifact::show(visit, &name, &reference).await,
        },
        _ => Err(WebError::NotFound),
    }
}

/// Parses `name`, `name:tag` or `name@digest`.
fn parse_target(target: &str) -> Result<(RepositoryName, Option<Reference>), RegistryError> {
    Ok(match target.split_once([':', '@']) {
        Some((name, reference)) => (
            name.parse()?,
            Some(reference.parse().map_err(RegistryError::reference)?),
        ),
        None => (target.trim_end_matches('/').parse()?, None),
    })
}

fn render(page: &impl Template) -> Result<HttpResponse, WebError> {
    let html = page
        .render()
        .map_err(|error| RegistryError::internal(error.to_string()))?;
    Ok(HttpResponse::Ok()
        .insert_header(header::ContentType::html())
        .body(html))
}

fn with_status(status: StatusCode, mut response: HttpResponse) -> HttpResponse {
    *response.status_mut() = status;
    response
}

#[derive(Template)]
#[template(path = "page/error.html")]
struct ErrorPage {
    layout: Layout,
    message: String,
}

/// Returns the page for a failure, and its message.
fn error_page(visit: &Visit<'_>, failure: WebError) -> (HttpResponse, String) {
    let Visit {
        shared, request, ..
    } = *visit;
    let status = failure.status();
    let mut message = format::sentence(&failure.to_string());
    // The registry API's responses log the failure and set headers such as `Retry-After`.
    let mut response = match failure {
        WebError::SignIn if session::can_sign_in(shared) => {
            let login = session::login_url(shared, request);
            let redirect = HttpResponse::SeeOther()
                .insert_header((header::LOCATION, login))
                .finish();
            return (redirect, message);
        }
        WebError::SignIn => {
            message += " This registry has no sign-in method for browsers.";
            HttpResponse::new(status)
        }
        WebError::Registry(RegistryError::NameUnknown(name)) => {
            message =
                format!("The repository {name} does not exist, or you do not have access to it.");
            HttpResponse::new(status)
        }
        WebError::Registry(error) => error.error_response(),
        WebError::Auth(error) => guard::respond(shared, request, &Requirement::Login, error)
            .unwrap_or_else(|error| error.error_response()),
        _ => HttpResponse::new(status),
    };
    let layout = visit.layout(status.canonical_reason().unwrap_or("Error"));
    let html = HeaderValue::from_static("text/html; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, html);
    let page = ErrorPage { layout, message };
    let response = response.set_body(page.render().unwrap_or_default());
    (response.map_into_boxed_body(), page.message)
}
