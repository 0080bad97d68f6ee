//! Shows a refused form or search on the page that has it, with what the user typed.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use roadstead_http::request::Query;

use super::origin;
use crate::ui::{Visit, WebError, dispatch, error_page};

pub(crate) struct Mistake {
    pub(crate) message: String,
    /// The fields of the refused form.
    pub(crate) input: Query,
}

/// Returns the pages that may have the form, the likeliest first.
fn pages(visit: &Visit<'_>, status: StatusCode) -> Vec<String> {
    let query = visit.query.encode();
    if !visit.is_post() {
        let tab = visit.query.get("tab").unwrap_or_default();
        let is_search = status == StatusCode::BAD_REQUEST && !query.is_empty();
        return Vec::from_iter(is_search.then(|| format!("{}?tab={tab}", visit.path)));
    }
    // The form is empty unless it has passed the CSRF check.
    if visit.form.get("csrf").is_none()
        || !status.is_client_error()
        || status == StatusCode::UNAUTHORIZED
    {
        return Vec::new();
    }
    let own = format!("{}?{query}", visit.path);
    [own].into_iter().chain(visit.origin()).collect()
}

/// Answers a request that has failed. Without a page that has its form, that is an error page.
pub(crate) async fn respond(visit: &Visit<'_>, failure: WebError) -> HttpResponse {
    let pages = pages(visit, failure.status());
    let (response, message) = error_page(visit, failure);
    for address in pages {
        let (path, query) = origin::split(&address);
        let mut again = visit.at(path, query);
        again.mistake = Some(Mistake {
            message: message.clone(),
            input: visit.form.clone(),
        });
        let page = visit.context().scope(Box::pin(dispatch(&again))).await;
        if let Ok(page) = page
            && page.status() == StatusCode::OK
            && page.headers().get("content-type") == response.headers().get("content-type")
        {
            return response.set_body(page.into_body());
        }
    }
    response
}
