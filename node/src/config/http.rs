//! The section `http`: where and how the registry is served.

use std::path::PathBuf;
use std::time::Duration;

use url::Url;

use super::Defaults;
use super::address::Address;
use super::clients::{self, Clients};
use super::headers::{self, Header};
use super::reader::{Section, expected};
use super::schema::Key;
use super::tls::{self, HttpTls, optional};

/// The keys of `http`.
pub(super) const KEYS: &[Key] = &[
    Key::string("addr", "Listen address of the registry API.")
        .default("`:5000`; `127.0.0.1:5000` without a file"),
    Key::string("net", "`tcp`, or `unix` with a socket path in `http.addr`.").default("tcp"),
    Key::string("prefix", "Path prefix of the registry API.").default("/"),
    Key::string("host", "External URL, used in `Location` headers.").default("from the request"),
    Key::boolean("relativeurls", "Send relative `Location` headers.").default("false"),
    Key::duration("draintimeout", "Time for requests to finish at shutdown.").default("60s"),
    Key::headers("headers", "Headers added to every response."),
    Key::section("tls", tls::KEYS),
    Key::section(
        "http2",
        &[Key::boolean("disabled", "Disable HTTP/2.").default("false")],
    ),
    Key::section(
        "h2c",
        &[Key::boolean("enabled", "Accept HTTP/2 without TLS.")
            .default("`false`; `true` without a file")],
    ),
    clients::TRUSTED_PROXIES,
    clients::RATE_LIMIT,
    Key::section("debug", DEBUG),
    Key::ignored("secret", "upload state is replicated, not signed"),
];

/// The keys of `http.debug`.
const DEBUG: &[Key] = &[
    Key::string(
        "addr",
        "Listen address for health details and metrics. Do not expose it publicly.",
    ),
    Key::section(
        "prometheus",
        &[
            Key::boolean("enabled", "Serve Prometheus metrics.").default("false"),
            Key::string("path", "Path of the metrics endpoint.").default("/metrics"),
        ],
    ),
];

/// The default port of the registry API.
pub(super) const PORT: u16 = 5000;

const ADDRESS: super::reader::Expected = expected(
    "host:port (IPv6 addresses in brackets)",
    "localhost:5000 or :5000",
);

/// Where and how the registry is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Http {
    /// `http.addr`: the listen address. Default `:5000`, as in Distribution's examples, or
    /// loopback without a file.
    pub(crate) addr: Address,
    /// `http.prefix`: the path below which everything is served. It begins and ends with `/`.
    /// Default `/`, as in Distribution.
    pub(crate) prefix: String,
    /// `http.host`: the external URL, used in `Location` headers. It is `http` or `https` and has
    /// no user, query or fragment. By default it is derived from each request, as in Distribution.
    pub(crate) host: Option<Url>,
    /// `http.relativeurls`: whether `Location` holds a path only. Default false, as in
    /// Distribution.
    pub(crate) uses_relative_urls: bool,
    /// `http.draintimeout`: how long requests may take to finish after a stop signal. Default 60 s.
    /// Distribution's default is zero, which in both registries means no wait.
    pub(crate) drain_timeout: Duration,
    /// `http.headers`: headers for every response. Default none, as in Distribution.
    pub(crate) headers: Vec<Header>,
    /// `http.http2.disabled`: whether only HTTP/1.1 is served. Default false, as in Distribution.
    pub(crate) is_http2_disabled: bool,
    /// `http.h2c.enabled`: whether HTTP/2 is accepted without TLS. Defaults to false with a
    /// configuration file, as in Distribution. Without one, it defaults to true unless HTTP/2 is
    /// disabled.
    pub(crate) is_h2c_enabled: bool,
    /// `http.debug`: a second port, for operators. Default none, as in Distribution.
    pub(crate) debug: Option<Debug>,
    /// `http.trustedproxies` and `http.ratelimit`.
    pub(crate) clients: Clients,
    /// `http.tls`: TLS for the registry API. Default none.
    pub(crate) tls: Option<HttpTls>,
    /// `http.addr` when `http.net` is `unix`. It replaces `addr`.
    pub(crate) unix_socket: Option<PathBuf>,
}

/// The debug listener for operators, which must not be publicly reachable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Debug {
    /// `http.debug.addr`: the listen address. Without it, there is no debug listener.
    pub(crate) addr: Address,
    /// `http.debug.prometheus`: metrics.
    pub(crate) prometheus: Prometheus,
}

/// Metrics for Prometheus on the debug port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Prometheus {
    /// `http.debug.prometheus.enabled`: whether metrics are served. Default false, as in
    /// Distribution.
    pub(crate) is_enabled: bool,
    /// `http.debug.prometheus.path`: the path of the metrics endpoint, which begins with `/`.
    /// Default `/metrics`, as in Distribution.
    pub(crate) path: String,
}

impl Http {
    /// Reads `http` from the root section.
    pub(super) fn read(root: &mut Section<'_>, defaults: Defaults) -> Self {
        const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
        let mut section = root.section("http");
        let unix_socket = unix_socket(&mut section);
        let addr = match unix_socket {
            Some(_) => None,
            None => section.parsed("addr", ADDRESS, Address::parse),
        };
        let is_http2_disabled = section.section("http2").boolean("disabled", false);
        let h2c_default = defaults == Defaults::WithoutFile && !is_http2_disabled;
        let prefix_wanted = expected("a path of letters, digits and -._~", "/registry/");
        Self {
            addr: addr.unwrap_or_else(|| match defaults {
                Defaults::OfDistribution => Address::wildcard(PORT),
                Defaults::WithoutFile => Address::loopback(PORT),
            }),
            prefix: section
                .parsed("prefix", prefix_wanted, prefix)
                .unwrap_or_else(|| "/".to_owned()),
            host: host(&mut section),
            uses_relative_urls: section.boolean("relativeurls", false),
            drain_timeout: section.duration("draintimeout", Duration::ZERO, DRAIN_TIMEOUT),
            headers: headers::read(&mut section, "headers"),
            is_http2_disabled,
            is_h2c_enabled: section.section("h2c").boolean("enabled", h2c_default),
            clients: Clients::read(&mut section),
            debug: debug(&mut section.section("debug")),
            tls: HttpTls::read(&mut section.section("tls")),
            unix_socket,
        }
    }
}

fn host(section: &mut Section<'_>) -> Option<Url> {
    let wanted = expected(
        "an http or https URL without credentials or a query",
        "https://registry.example.com",
    );
    if !section.string("host", wanted)?.contains("://") {
        let message = "http.host is ignored, as in Distribution, because it has no scheme";
        super::parameters::warn(section, "host", message.to_owned());
        return None;
    }
    section.parsed("host", wanted, public_address)
}

fn unix_socket(section: &mut Section<'_>) -> Option<PathBuf> {
    let is_unix = optional(section, "net", expected("tcp or unix", "tcp"), |text| {
        matches!(text, "tcp" | "unix").then_some(text == "unix")
    });
    if !is_unix? {
        return None;
    }
    let wanted = expected("a socket path", "/run/roadstead/registry.sock");
    if section.node("addr").is_none() {
        section.missing("addr", wanted);
    }
    Some(section.string("addr", wanted).unwrap_or_default().into())
}

fn debug(section: &mut Section<'_>) -> Option<Debug> {
    let addr = section.parsed("addr", ADDRESS, Address::parse);
    let has_address = section.node("addr").is_some();
    let mut prometheus = section.section("prometheus");
    let is_enabled = prometheus.boolean("enabled", false);
    if is_enabled && !has_address {
        let message = "http.debug.prometheus has no effect without http.debug.addr";
        prometheus.report().warn(prometheus.origin(), message);
    }
    let path = prometheus
        .parsed("path", expected("a path", "/metrics"), metrics_path)
        .unwrap_or_else(|| "/metrics".to_owned());
    Some(Debug {
        addr: addr?,
        prometheus: Prometheus { is_enabled, path },
    })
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

fn metrics_path(text: &str) -> Option<String> {
    let allowed = |byte: u8| unreserved(byte) || byte == b'/';
    (text.starts_with('/') && text.bytes().all(allowed)).then(|| text.to_owned())
}

fn public_address(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_plain = matches!(url.scheme(), "http" | "https")
        && url.has_host()
        && url.username().is_empty()
        && url.password().is_none()
        && url.query().is_none()
        && url.fragment().is_none();
    is_plain.then_some(url)
}
