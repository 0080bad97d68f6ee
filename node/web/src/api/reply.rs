//! Request bodies, successful responses, and the versions that guard against lost updates.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::{
    CACHE_CONTROL, ETAG, HeaderMap, IF_MATCH, IF_NONE_MATCH, X_CONTENT_TYPE_OPTIONS,
};
use roadstead_config::text::unmarked_bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::operations::json;
use crate::WebError;

pub(super) struct Reply {
    status: StatusCode,
    version: Option<u64>,
    content_type: &'static str,
    body: Vec<u8>,
}

impl Reply {
    pub(super) fn encoded(body: Vec<u8>) -> Self {
        Self {
            status: StatusCode::OK,
            version: None,
            content_type: "application/json",
            body,
        }
    }

    pub(super) fn csv(text: String) -> Self {
        Self {
            content_type: "text/csv; charset=utf-8",
            ..Self::encoded(text.into())
        }
    }

    pub(super) fn json(value: &impl Serialize) -> Result<Self, WebError> {
        json(value).map(Self::encoded)
    }

    pub(super) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Adds the version as the `ETag`.
    pub(super) fn with_version(self, version: u64) -> Self {
        let version = Some(version);
        Self { version, ..self }
    }
}

impl From<Reply> for HttpResponse {
    fn from(reply: Reply) -> Self {
        let mut response = Self::build(reply.status);
        if let Some(version) = reply.version {
            response.insert_header((ETAG, format!("\"{version}\"")));
        }
        response
            .content_type(reply.content_type)
            .insert_header((CACHE_CONTROL, "no-store"))
            .insert_header((X_CONTENT_TYPE_OPTIONS, "nosniff"))
            .body(reply.body)
    }
}

/// Parses a request body, which may start with a byte order mark.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, WebError> {
    let body = unmarked_bytes(body);
    let invalid = |reason: &str| WebError::BadRequest(format!("invalid JSON body: {reason:.512}"));
    // Serde would also read a struct from an array.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(invalid("expected an object"));
    }
    serde_json::from_slice(body).map_err(|error| invalid(&error.to_string()))
}

/// Parses a body that may be absent. Generated Go clients then send `null`.
pub(super) fn parse_optional<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, WebError> {
    if body.is_empty() || body.trim_ascii() == b"null" {
        return Ok(T::default());
    }
    parse(body)
}

/// Returns the version that a write requires, from its headers or its body. 0 means that nothing may
/// exist yet.
pub(super) fn expected_version(
    headers: &HeaderMap,
    in_body: Option<u64>,
) -> Result<Option<u64>, WebError> {
    let invalid = |message: &str| WebError::BadRequest(message.to_owned());
    let mut versions = Vec::from_iter(in_body);
    for value in headers.get_all(IF_MATCH) {
        // A proxy that compresses responses marks their `ETag` as weak.
        let text = value.to_str().unwrap_or_default().trim_start_matches("W/");
        let digits = text.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        let version = digits.and_then(|it| it.parse().ok());
        versions.push(
            version
                .ok_or_else(|| invalid("`If-Match` must be one quoted `ETag`, such as \"7\""))?,
        );
    }
    match headers.get(IF_NONE_MATCH) {
        Some(value) if value == "*" => versions.push(0),
        Some(_) => return Err(invalid("`If-None-Match` must be `*`")),
        None => {}
    }
    versions.dedup();
    match versions[..] {
        [] => Ok(None),
        [version] => Ok(Some(version)),
        _ => Err(invalid(
            "`If-Match`, `If-None-Match` and `version` name different versions",
        )),
    }
}
