//! The static files, embedded in the binary.

use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use actix_web::{HttpRequest, HttpResponse};
use roadstead_http::response::{NO_CACHE, etag_matches, etag_of};
use roadstead_proto::Algorithm;

pub(crate) fn get(request: &HttpRequest, path: &str) -> Option<HttpResponse> {
    let (media_type, content) = match path {
        _ if !request.method().is_safe() => return None,
        "assets/ui.css" => (
            "text/css; charset=utf-8",
            include_str!("../../../assets/ui.css"),
        ),
        "assets/ui.js" => (
            "text/javascript; charset=utf-8",
            include_str!("../../../assets/ui.js"),
        ),
        "assets/icon.svg" => ("image/svg+xml", include_str!("../../../assets/icon.svg")),
        _ => return None,
    };
    let digest = Algorithm::Sha256.digest(content.as_bytes());
    let mut response = HttpResponse::Ok();
    // Require revalidation, because nodes serve different versions during an upgrade.
    response
        .insert_header((CACHE_CONTROL, NO_CACHE))
        .insert_header((ETAG, etag_of(digest.hex())));
    Some(
        if etag_matches(request.headers().get(IF_NONE_MATCH), digest.hex()) {
            response.status(StatusCode::NOT_MODIFIED).finish()
        } else {
            response.content_type(media_type).body(content)
        },
    )
}
