//! Registry responses, and the invariants that every response must satisfy.
//!
//! Failed assertions print the request, so that a failure can be understood without reading the
//! test.

use std::fmt;

use bytes::Bytes;
use reqwest::Version;
use reqwest::header::HeaderMap;
use roadstead_proto::Digest;
use serde_json::Value;

/// The maximum number of body bytes shown in a failure message.
const SHOWN_BYTES_MAX: usize = 2000;

/// A complete HTTP response.
#[derive(Debug, Clone)]
pub struct Response {
    /// A description of the request, for failure messages.
    pub request: String,
    /// The status code.
    pub status: u16,
    /// The HTTP version of the response.
    pub version: Version,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// The first error of an OCI error body.
#[derive(Debug, Clone)]
pub struct OciError {
    /// A description of the rejected request.
    pub request: String,
    /// The OCI error code.
    pub code: String,
    /// The human-readable message.
    pub message: String,
    /// The machine-readable detail.
    pub detail: Value,
}

impl Response {
    /// Asserts that the response has this status.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self}");
        self
    }

    /// Asserts that the response has this status and an OCI error body with this code.
    #[track_caller]
    pub fn expect_error(self, status: u16, code: &str) -> OciError {
        let refusal = self.expect_any_error(status);
        assert_eq!(refusal.code, code, "{refusal}");
        refusal
    }

    /// Asserts that the response has this status and an OCI error body with any code.
    #[track_caller]
    pub fn expect_any_error(self, status: u16) -> OciError {
        let response = self.expect(status);
        assert!(
            response
                .header("content-type")
                .starts_with("application/json"),
            "{response}"
        );
        let errors = &response.json()["errors"];
        let error = errors
            .get(0)
            .unwrap_or_else(|| panic!("no error in {response}"));
        let text = |key: &str| error[key].as_str().unwrap_or_default().to_owned();
        let (code, message) = (text("code"), text("message"));
        let is_code = !code.is_empty() && code.bytes().all(|b| b.is_ascii_uppercase() || b == b'_');
        assert!(is_code, "the code is not one: {response}");
        assert!(!message.is_empty(), "no message in {response}");
        OciError {
            request: response.request,
            code,
            message,
            detail: error["detail"].clone(),
        }
    }

    /// Returns the value of a header that must occur exactly once.
    #[track_caller]
    pub fn header(&self, name: &str) -> &str {
        let values: Vec<_> = self.headers.get_all(name).iter().collect();
        let [value] = values.as_slice() else {
            panic!("{} times the header {name} in {self}", values.len());
        };
        match value.to_str() {
            Ok(text) => text,
            Err(_) => panic!("the header {name} is not text in {self}"),
        }
    }

    /// Returns the values of a header that may be repeated or comma-separated.
    pub fn list(&self, name: &str) -> Vec<String> {
        let values = self.headers.get_all(name).iter();
        values
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','))
            .map(|item| item.trim().to_owned())
            .filter(|item| !item.is_empty())
            .collect()
    }

    /// Returns whether the header is present.
    pub fn has(&self, name: &str) -> bool {
        self.headers.contains_key(name)
    }

    /// Parses the body as JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_slice(&self.body) {
            Ok(value) => value,
            Err(error) => panic!("not JSON ({error}): {self}"),
        }
    }

    /// Returns the target of the `Link` header with `rel="next"`, if there is one.
    #[track_caller]
    pub fn next_page(&self) -> Option<String> {
        if !self.has("link") {
            return None;
        }
        let link = self.header("link");
        let target = link.strip_prefix('<').and_then(|rest| rest.split_once('>'));
        match target {
            Some((target, parameters)) if parameters.contains("rel=\"next\"") => {
                Some(target.to_owned())
            }
            _ => panic!("the Link cannot be read: {self}"),
        }
    }

    /// Asserts the invariants of every registry response:
    ///
    /// - It has the API version header and a request ID, and its status is not 500.
    /// - An error response has an OCI error body, unless the request was a `HEAD`.
    /// - A 405 has `Allow`, and a 429 or 503 has a numeric `Retry-After`.
    /// - `Docker-Content-Digest` is a valid digest.
    /// - Warnings have the format that the specification requires.
    #[track_caller]
    pub(crate) fn check_invariants(&self) {
        assert_eq!(
            self.header("docker-distribution-api-version"),
            "registry/2.0",
            "{self}"
        );
        assert!(!self.header("x-request-id").is_empty(), "{self}");
        if self.has("docker-content-digest") {
            let digest = self.header("docker-content-digest");
            assert!(digest.parse::<Digest>().is_ok(), "{digest} in {self}");
        }
        if self.status == 405 {
            assert!(self.has("allow"), "a 405 without Allow: {self}");
        }
        if matches!(self.status, 429 | 503) {
            let seconds = self.header("retry-after").parse::<u32>();
            assert!(seconds.is_ok(), "Retry-After is no number: {self}");
        }
        assert_ne!(self.status, 500, "a defect of the registry: {self}");
        if self.status >= 400 && !self.request.starts_with("HEAD ") {
            self.clone().expect_any_error(self.status);
        }
        for warning in self.headers.get_all("warning") {
            let text = warning.to_str().unwrap_or_default();
            assert!(text.starts_with("299 - \""), "{text} in {self}");
        }
    }
}

impl OciError {
    /// Asserts that the message or the detail contains `what`.
    #[track_caller]
    pub fn mentions(&self, what: &str) -> &Self {
        let is_named = self.message.contains(what) || self.detail.to_string().contains(what);
        assert!(is_named, "{what} is not named: {self}");
        self
    }
}

impl fmt::Display for OciError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            request,
            code,
            message,
            detail,
        } = self;
        write!(f, "{request}\n  {code}: {message}\n  detail {detail}")
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n  {}", self.request, self.status)?;
        for (name, value) in &self.headers {
            writeln!(f, "  {name}: {}", String::from_utf8_lossy(value.as_bytes()))?;
        }
        let shown = &self.body[..self.body.len().min(SHOWN_BYTES_MAX)];
        write!(f, "  {} bytes: ", self.body.len())?;
        match std::str::from_utf8(shown) {
            Ok(text) => f.write_str(text),
            Err(_) => f.write_str("(not text)"),
        }
    }
}
