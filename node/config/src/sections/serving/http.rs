//! The section `http`: where and how the registry is served.

use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::clients::Clients;
use super::tls::{HttpTls, TlsKeys};
use crate::reading::{As, Place, form, text_form};
use crate::values::address::LISTEN;
use crate::values::{Address, Header, Headers, HostAndPort, http_url, is_plain};

/// The default port of the registry API.
pub(crate) const PORT: u16 = 5000;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Http {
    #[serde(skip)]
    pub addr: Address,
    /// Path prefix of the registry API.
    #[serde(with = "As::<Prefix>")]
    #[schemars(extend("default" = "/"))]
    pub prefix: String,
    /// External URL, used in `Location` headers.
    #[serde(with = "As::<ExternalUrl>")]
    #[schemars(extend("otherwise" = "from the request"))]
    pub host: Option<Url>,
    /// Send relative `Location` headers.
    #[serde(rename = "relativeurls")]
    pub uses_relative_urls: bool,
    /// Time for requests to finish at shutdown.
    #[serde(rename = "draintimeout")]
    #[schemars(extend("default" = "60s"))]
    pub drain_timeout: Duration,
    /// Headers added to every response.
    #[serde(with = "As::<Headers>")]
    pub headers: Vec<Header>,
    /// Disable HTTP/2.
    #[serde(rename = "http2.disabled")]
    pub is_http2_disabled: bool,
    /// Accept HTTP/2 without TLS.
    #[serde(rename = "h2c.enabled")]
    #[schemars(extend("otherwise" = "`true` without a file"))]
    pub is_h2c_enabled: bool,
    #[serde(skip)]
    pub debug: Option<Debug>,
    #[serde(rename = "..clients")]
    pub clients: Clients,
    #[serde(skip)]
    pub tls: Option<HttpTls>,
    /// `http.addr` when `http.net` is `unix`. It replaces `addr`.
    #[serde(skip)]
    pub unix_socket: Option<PathBuf>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("ignored" = {"secret": "upload state is replicated, not signed"}))]
pub(crate) struct HttpKeys {
    #[serde(rename = "..http")]
    http: Http,
    /// Listen address of the registry API.
    #[schemars(extend("otherwise" = "`:5000`; `127.0.0.1:5000` without a file"))]
    addr: Option<String>,
    /// `tcp`, or `unix` with a socket path in `http.addr`.
    #[schemars(extend("default" = "tcp", "enum" = ["tcp", "unix"]))]
    net: String,
    tls: TlsKeys,
    /// Listen address for health details and metrics. Do not expose it publicly.
    #[serde(rename = "debug.addr", with = "As::<Option<HostAndPort>>")]
    debug: Option<Address>,
    #[serde(rename = "debug.prometheus")]
    prometheus: Prometheus,
}

/// The debug listener for operators, which must not be publicly reachable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Debug {
    pub addr: Address,
    pub prometheus: Prometheus,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Prometheus {
    /// Serve Prometheus metrics.
    #[serde(rename = "enabled")]
    pub is_enabled: bool,
    /// Path of the metrics endpoint.
    #[serde(with = "As::<MetricsPath>")]
    #[schemars(extend("default" = "/metrics"))]
    pub path: String,
}

text_form!(Prefix => String, "a path of letters, digits and -._~, for example /registry/", prefix);

text_form!(MetricsPath => String, "a path, for example /metrics", |text| {
    let is_allowed = |byte: u8| unreserved(byte) || byte == b'/';
    (text.starts_with('/') && text.bytes().all(is_allowed)).then(|| text.to_owned())
});

form!(ExternalUrl: Option<String> => Option<Url>, |text| {
    let wanted = "expected an http or https URL without credentials or a query";
    let parse = |text: String| http_url(&text).filter(is_plain).ok_or(wanted.to_owned());
    text.filter(|text| text.contains("://")).map(parse).transpose()
});

impl HttpKeys {
    pub(crate) fn finish(self, at: &Place<'_>, has_file: bool) -> Http {
        let (mut http, prometheus) = (self.http, self.prometheus);
        http.addr = if has_file {
            Address::wildcard(PORT)
        } else {
            Address::loopback(PORT)
        };
        if self.net == "unix" {
            http.unix_socket = at.require("addr", self.addr).map(PathBuf::from);
        } else if let Some(text) = self.addr {
            let addr = Address::parse(&text).ok_or(format!("expected {LISTEN}"));
            http.addr = at.check("addr", addr).unwrap_or_default();
        }
        if at.has("host") && http.host.is_none() {
            at.note(
                "host",
                "is ignored, as in Distribution, because it has no scheme",
            );
        }
        http.is_h2c_enabled |= !has_file && !http.is_http2_disabled && !at.has("h2c.enabled");
        if prometheus.is_enabled && self.debug.is_none() {
            at.note("debug.prometheus", "has no effect without http.debug.addr");
        }
        http.debug = self.debug.map(|addr| Debug { addr, prometheus });
        http.tls = self.tls.finish(&at.at("tls"));
        http
    }
}

/// Normalizes a prefix to begin and end with `/`.
fn prefix(text: &str) -> Option<String> {
    let path = text.trim_matches('/');
    if path.is_empty() {
        return Some("/".to_owned());
    }
    // Clients and proxies would normalize a dot segment away.
    let fits = |segment: &str| {
        !segment.is_empty() && segment != "." && segment != ".." && segment.bytes().all(unreserved)
    };
    path.split('/').all(fits).then(|| format!("/{path}/"))
}

fn unreserved(byte: u8) -> bool {
    // RFC 3986, 2.3.
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}
