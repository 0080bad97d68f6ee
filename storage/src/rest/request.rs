//! Repeatable requests, their responses, and what a status code means.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use url::{Position, Url};

use crate::error::{Cause, Error, Result};
use crate::limits::{STORE_ASSEMBLY_TIME, STORE_BYTES_PER_SECOND_MIN, STORE_COPIED_PER_SECOND_MIN};
use crate::transport::ROUTE;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// How much of an error response is quoted.
const DETAIL_BYTES_MAX: usize = 400;

/// Percent-encodes a path, keeping its slashes.
pub(crate) fn encode_path(path: &str) -> String {
    utf8_percent_encode(path, ESCAPED)
        .to_string()
        .replace("%2F", "/")
}

/// Appends an unencoded path to a URL.
pub(crate) fn join(base: &Url, path: &str) -> Url {
    let mut url = base.clone();
    let parent = base.path().trim_end_matches('/');
    url.set_path(&format!("{parent}/{}", encode_path(path)));
    url
}

/// A request that is safe to send more than once.
pub(crate) struct Request {
    method: Method,
    url: Url,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// Added to the usual timeouts.
    pub(super) extra_time: Duration,
}

impl Request {
    pub(crate) fn new(method: Method, url: Url) -> Self {
        Self {
            method,
            url,
            headers: Vec::new(),
            body: Bytes::new(),
            extra_time: Duration::ZERO,
        }
    }

    /// Adds a query parameter, unless its value is `None`.
    pub(crate) fn query<'a>(mut self, name: &str, value: impl Into<Option<&'a str>>) -> Self {
        if let Some(value) = value.into() {
            // Not form encoding: servers disagree on whether `+` is a space.
            let pair = format!("{name}={}", utf8_percent_encode(value, ESCAPED));
            let query: Vec<_> = self.url.query().into_iter().chain([&*pair]).collect();
            self.url.set_query(Some(&query.join("&")));
        }
        self
    }

    pub(crate) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(crate) fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        let length = self.body.len() as u64;
        self.transferring(length)
            .header("content-length", length.to_string())
            .header("content-type", "application/octet-stream")
    }

    pub(crate) fn json(self, value: &serde_json::Value) -> Self {
        self.body(value.to_string())
            .header("content-type", "application/json")
    }

    /// Allows time to send or receive this many bytes.
    pub(crate) fn transferring(mut self, bytes: u64) -> Self {
        self.extra_time += Duration::from_secs(bytes / STORE_BYTES_PER_SECOND_MIN);
        self
    }

    /// Allows time for the service to assemble an object, copying this many bytes.
    pub(crate) fn assembling(mut self, bytes: u64) -> Self {
        self.extra_time +=
            STORE_ASSEMBLY_TIME + Duration::from_secs(bytes / STORE_COPIED_PER_SECOND_MIN);
        self
    }

    /// Describes the request without its query, which may hold a signature.
    pub(super) fn subject(&self) -> String {
        format!("{} {}", self.method, &self.url[..Position::AfterPath])
    }

    pub(super) fn build(&self) -> Result<reqwest::Request> {
        let mut request = reqwest::Request::new(self.method.clone(), self.url.clone());
        for (name, value) in &self.headers {
            super::tokens::set_header(&mut request, name, value)?;
        }
        *request.body_mut() = Some(self.body.clone().into());
        Ok(request)
    }
}

/// A response of any status.
pub(crate) struct Response {
    pub(super) subject: String,
    pub(crate) status: u16,
    pub(super) headers: HeaderMap,
    /// Empty if the body is streamed.
    pub(crate) body: Bytes,
    pub(super) stream: Option<reqwest::Response>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    pub(crate) fn required_header(&self, name: &str) -> Result<&str> {
        self.header(name)
            .ok_or_else(|| self.malformed(format!("missing {name} header")))
    }

    /// The size of the whole object, even if this is a range of it.
    pub(crate) fn object_size(&self) -> Result<u64> {
        let size = match self.header("content-range") {
            Some(range) => range.rsplit('/').next().unwrap_or_default(),
            None => self.required_header("content-length")?,
        };
        size.parse().map_err(|error| self.malformed(error))
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|error| self.malformed(error))
    }

    pub(crate) fn malformed(&self, cause: impl Into<Cause>) -> Error {
        Error::unavailable(&self.subject, format!("invalid response: {}", cause.into()))
    }

    /// Expects the status with which Azure and Swift confirm a write. A 200 comes from something
    /// else, such as a gateway's maintenance page.
    pub(crate) fn created(self) -> Result<()> {
        let response = self.success()?;
        match response.status {
            // Swift returns 202 if it already has a newer version.
            201 | 202 => Ok(()),
            status => Err(response.malformed(format!("status {status} does not confirm a write"))),
        }
    }

    /// Maps a status other than 2xx to an error. Anything uncertain is an outage.
    pub(crate) fn success(self) -> Result<Self> {
        if (200..300).contains(&self.status) {
            return Ok(self);
        }
        // Azure's error bodies may quote signatures, and its error code is sufficient.
        let detail = self
            .header("x-ms-error-code")
            .map_or(&*self.body, str::as_bytes);
        let detail = String::from_utf8_lossy(&detail[..detail.len().min(DETAIL_BYTES_MAX)]);
        let words = detail.split(|c: char| c.is_whitespace() || c.is_control());
        let words = words.filter(|word| !word.is_empty());
        let words: Vec<_> = words.chain(self.header(ROUTE)).collect();
        let source: Cause = format!("status {} {}", self.status, words.join(" "))
            .trim_end()
            .into();
        let is_azure_busy = self.header("x-ms-error-code") == Some("OperationTimedOut");
        let subject = self.subject;
        Err(match self.status {
            401 | 403 => Error::PermissionDenied { subject, source },
            404 => Error::NotFound {
                subject,
                source: Some(source),
            },
            412 => Error::already_exists(subject),
            413 | 507 => Error::NoSpace { subject, source },
            // 498 is Swift's rate limit.
            429 | 498 | 503 => Error::Throttled { subject, source },
            500 if is_azure_busy => Error::Throttled { subject, source },
            _ => Error::Unavailable { subject, source },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_the_throttling_of_each_service() {
        for (status, azure_code, is_throttled) in [
            (429, "", true),
            (498, "", true),
            (503, "", true),
            (503, "ServerBusy", true),
            (500, "OperationTimedOut", true),
            (500, "InternalError", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-ms-error-code", azure_code.parse().unwrap());
            let response = Response {
                subject: String::new(),
                status,
                headers,
                body: Bytes::new(),
                stream: None,
            };
            let error = response.success().map(drop).unwrap_err();
            assert_eq!(matches!(error, Error::Throttled { .. }), is_throttled);
            assert!(error.is_transient() && !error.is_damage(), "{status}");
        }
    }
}
