//! Builds the client-facing URLs for `Location` and `Link` headers.
//!
//! The precedence matches Distribution. `http.host` comes first, and supplies everything before
//! `v2/`. Otherwise, `http.relativeurls` yields only a path. Otherwise, the URL uses a proxy's
//! forwarding headers, and finally the request's `Host`.

use actix_web::HttpRequest;
use actix_web::http::header::{self, HeaderMap, HeaderName};
use roadstead_base::net::tls::Encrypted;
use roadstead_config::Http;
use roadstead_proto::{Digest, RepositoryName, UploadId};
use url::Url;

/// The settings that determine how URLs are built.
#[derive(Debug, Clone)]
pub struct Locations {
    host: Option<Url>,
    is_relative: bool,
    prefix: String,
}

const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

impl Locations {
    pub(crate) fn new(http: &Http) -> Self {
        Self {
            host: http.host.clone(),
            is_relative: http.uses_relative_urls,
            prefix: http.prefix.clone(),
        }
    }

    /// Returns the path prefix: `/` or `/…/`.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the URL of a blob.
    pub(crate) fn blob(
        &self,
        request: &HttpRequest,
        name: &RepositoryName,
        digest: &Digest,
    ) -> String {
        self.absolute(request, &format!("v2/{name}/blobs/{digest}"))
    }

    /// Returns the URL of a manifest.
    pub(crate) fn manifest(
        &self,
        request: &HttpRequest,
        name: &RepositoryName,
        digest: &Digest,
    ) -> String {
        self.absolute(request, &format!("v2/{name}/manifests/{digest}"))
    }

    /// Returns the URL of an upload.
    pub(crate) fn upload(
        &self,
        request: &HttpRequest,
        name: &RepositoryName,
        id: UploadId,
    ) -> String {
        self.absolute(request, &format!("v2/{name}/blobs/uploads/{id}"))
    }

    /// Returns the client-facing form of a path below the prefix, such as that of a next page.
    pub fn path(&self, below: &str) -> String {
        match &self.host {
            Some(host) => format!("{}/{below}", host.path().trim_end_matches('/')),
            None => format!("{}{below}", self.prefix),
        }
    }

    /// Returns the URL of the token endpoint. Clients require an absolute one, even with
    /// `relativeurls`.
    pub(crate) fn token(&self, request: &HttpRequest) -> String {
        self.external(request, "v2/token")
    }

    /// Returns the absolute URL of a path below the prefix, even with `relativeurls`.
    pub fn external(&self, request: &HttpRequest, below: &str) -> String {
        let locations = Self {
            is_relative: false,
            ..self.clone()
        };
        locations.absolute(request, below)
    }

    /// Returns the URL of a path below the prefix.
    pub(crate) fn absolute(&self, request: &HttpRequest, below: &str) -> String {
        if let Some(host) = &self.host {
            return format!("{}/{below}", host.as_str().trim_end_matches('/'));
        }
        let path = self.path(below);
        match origin(request) {
            Some(origin) if !self.is_relative => format!("{origin}{path}"),
            _ => path,
        }
    }
}

/// Returns `scheme://host` as the client sees it, or `None` if the request has no valid host.
fn origin(request: &HttpRequest) -> Option<String> {
    let headers = request.headers();
    let forwarded = first(headers, &header::FORWARDED).unwrap_or_default();
    let host = parameter(forwarded, "host")
        .or_else(|| first(headers, &FORWARDED_HOST))
        .or_else(|| first(headers, &header::HOST))
        .or_else(|| {
            request
                .uri()
                .authority()
                .map(|authority| authority.as_str())
        })?;
    let is_host =
        |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b':' | b'[' | b']');
    if host.is_empty() || !host.bytes().all(is_host) {
        return None;
    }
    let scheme = parameter(forwarded, "proto").or_else(|| first(headers, &FORWARDED_PROTO));
    let scheme = match scheme {
        Some(scheme) if scheme.eq_ignore_ascii_case("https") => "https",
        None if request.conn_data::<Encrypted>().is_some() => "https",
        _ => "http",
    };
    let is_complete =
        parameter(forwarded, "host").is_some() || (host.contains(':') && !host.ends_with(']'));
    // A proxy behind a TLS-terminating load balancer reports port 80 along with `https`.
    Some(
        match first(headers, &FORWARDED_PORT).map(str::parse::<u16>) {
            Some(Ok(port)) if !is_complete && !matches!(port, 0 | 80 | 443) => {
                format!("{scheme}://{host}:{port}")
            }
            _ => format!("{scheme}://{host}"),
        },
    )
}

/// Returns the first element of a header that may list several proxies, outermost first.
fn first<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let value = headers.get(name)?.to_str().ok()?;
    value
        .split(',')
        .next()
        .map(str::trim)
        .filter(|text| !text.is_empty())
}

/// Returns a parameter of a `Forwarded` element (RFC 7239).
fn parameter<'a>(element: &'a str, name: &str) -> Option<&'a str> {
    element.split(';').find_map(|pair| {
        let (key, value) = pair.split_once('=')?;
        let value = value.trim().trim_matches('"');
        (key.trim().eq_ignore_ascii_case(name) && !value.is_empty()).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    #[test]
    fn origin_comes_from_the_outermost_proxy() {
        for (headers, expected) in [
            (vec![("host", "r:5000")], Some("http://r:5000")),
            (
                vec![("host", "r"), ("x-forwarded-proto", "https")],
                Some("https://r"),
            ),
            (
                vec![
                    ("host", "r"),
                    ("x-forwarded-host", "a.b, c"),
                    ("x-forwarded-proto", "https"),
                ],
                Some("https://a.b"),
            ),
            (
                vec![
                    ("host", "r"),
                    ("forwarded", "for=1;proto=https;host=\"x:1\", host=y"),
                ],
                Some("https://x:1"),
            ),
            (
                vec![("host", "r"), ("forwarded", "for=1")],
                Some("http://r"),
            ),
            (vec![("host", "evil/path")], None),
            (vec![("host", "[::1]:5000")], Some("http://[::1]:5000")),
        ] {
            let mut request = TestRequest::default();
            for header in &headers {
                request = request.insert_header(*header);
            }
            let found = origin(&request.to_http_request());
            assert_eq!(found.as_deref(), expected, "{headers:?}");
        }
    }
}
