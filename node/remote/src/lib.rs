//! A client for other OCI registries, shared by the pull-through cache and replication.
//!
//! Credentials go only to the configured origin and its trusted token server. Manifests are
//! checked against their digest here; blobs are checked by whoever stores them.

mod auth;
mod blobs;
mod diagnosis;
pub mod download_spool;
pub mod image;
mod limits;
mod manifests;
pub mod mirror;
pub mod sites;
mod transport;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lru::LruCache;
use reqwest::StatusCode;
use roadstead_base::conditions::Dependency;
use roadstead_base::error::with_causes;
use roadstead_base::net::outbound;
use roadstead_config::{Login, Remote};
use roadstead_proto::{Digest, RepositoryName, Tag};
use tokio::time::Instant;
use url::Url;

use self::auth::Authorizer;
pub use self::diagnosis::Subject;
use self::limits::{INTERRUPTED_UPLOADS_MAX, RESOLVED_TAGS_MAX};
pub use self::manifests::{Blob, Document, Head, declared_sizes};
pub use self::sites::retention::Retention;
pub use self::transport::patiently;
use self::transport::response;
pub use self::transport::response::retry_after;
use self::transport::window::Window;

/// Why a request to another registry failed. The text never contains credentials or signed URLs.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("connection to the remote registry failed: {0}")]
    Network(String),
    #[error("connection to the remote registry failed: timed out")]
    Timeout,
    #[error("the remote registry accepts no requests for {} seconds", .0.as_secs() + 1)]
    Throttled(Duration),
    #[error("cannot authenticate to the remote registry: {0}")]
    Login(String),
    /// `detail` is empty unless the body was a registry's error document, or came from its store or
    /// through a proxy.
    #[error("the remote registry returned {status}{detail}")]
    Status { status: StatusCode, detail: String },
    /// The pull gate of another Roadstead denied the content, or waits for its scan.
    #[error("the remote registry returned {status}: {reason}")]
    Refused { status: StatusCode, reason: String },
    #[error("invalid response from the remote registry: {0}")]
    Invalid(String),
    /// A gateway or web interface responded in place of the endpoint.
    #[error("invalid response from the remote registry: expected a JSON list")]
    NotAList,
}

impl Error {
    fn has_status(&self, codes: &[u16]) -> bool {
        matches!(self, Self::Status { status, .. } | Self::Refused { status, .. }
            if codes.contains(&status.as_u16()))
    }

    pub fn is_not_found(&self) -> bool {
        self.has_status(&[404])
    }

    pub fn is_forbidden(&self) -> bool {
        self.has_status(&[403])
    }

    /// Docker Hub and others also report a repository that does not exist this way.
    pub fn is_denied(&self) -> bool {
        self.has_status(&[401, 403])
    }

    /// Whether requests for other content are likely to fail too.
    pub fn is_outage(&self) -> bool {
        self.is_interruption() || matches!(self, Self::Throttled(_) | Self::Login(_))
    }

    /// Whether the connection or a gateway failed. One large blob can cause that too.
    pub fn is_interruption(&self) -> bool {
        matches!(self, Self::Network(_) | Self::Timeout) || self.has_status(&[502, 503, 504])
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        self.is_outage() || self.has_status(&[408, 500, 507])
    }

    /// Whether a 403 reports expired credentials, as ECR's does.
    fn is_expiry(&self) -> bool {
        matches!(self, Self::Status { status, detail }
            if *status == StatusCode::FORBIDDEN && detail.contains("token has expired"))
    }

    fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(response::printable(&reason.to_string()))
    }
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        Self::Network(outbound::describe(error))
    }
}

/// Shortens a text that ends with an [`Error`], so that it quotes nothing from a response's body.
pub fn without_quotations(text: &str) -> &str {
    const INVALID: &str = "invalid response from the remote registry";
    const STATUS: &str = "the remote registry returned ";
    let status_end = text.find(STATUS).map(|start| {
        let length = text[start..].find(':');
        length.map_or(text.len(), |length| start + length)
    });
    let invalid = text.find(INVALID).map(|start| start + INVALID.len());
    // The connection test describes an unexpected status in its own words.
    let invalid_end = invalid.filter(|end| !text[*end..].starts_with(&format!(": /v2/: {STATUS}")));
    let ends = status_end.into_iter().chain(invalid_end);
    &text[..ends.min().unwrap_or(text.len())]
}

/// Turns a 404 into `None`.
pub fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

/// The client for one registry. Clones share its state.
#[derive(Clone)]
pub struct Client {
    http: outbound::Client,
    base: Url,
    authorizer: Arc<Authorizer>,
    memory: Arc<Memory>,
    /// Whether requests have [`sites::STORED`].
    reads_stored: bool,
    /// Whether its caller limits the bandwidth, which reading ahead would exceed.
    is_limited: bool,
    dependency: Option<Arc<Dependency>>,
}

/// What earlier responses revealed about a registry.
struct Memory {
    /// The end of the last `Retry-After`. Docker Hub limits manifests but keeps serving blobs.
    manifests_resume: Mutex<Instant>,
    others_resume: Mutex<Instant>,
    /// When blobs may be downloaded in parts again, after the request for one has failed.
    parts_resume: Mutex<Instant>,
    /// When it last responded as only a registry does.
    recognized_at: Mutex<Option<Instant>>,
    /// The scope of the last manifest that it served to a cache.
    served_scope: Mutex<Option<String>>,
    /// A tag that resolved to each manifest, for registries that serve manifests by tag only.
    resolved_tags: Mutex<LruCache<(RepositoryName, Digest), Tag>>,
    /// The chunk size for the next attempt at each blob whose upload was interrupted.
    chunk_sizes: Mutex<LruCache<Digest, usize>>,
    has_sync: AtomicBool,
    window: Window,
    /// Held while a tag that lists referrers is read and written back.
    fallback_turn: tokio::sync::Mutex<()>,
}

impl Client {
    /// Creates a client whose user agent starts with `product`. Sends nothing.
    pub fn new(remote: &Remote, product: &str) -> Result<Self, String> {
        Self::with_agent(remote, &format!("{product}/{}", env!("CARGO_PKG_VERSION")))
    }

    /// Returns a client for the same registry that sends no credentials.
    pub fn anonymous(&self) -> Self {
        let remote = Remote {
            login: Login::Anonymous,
            ..self.authorizer.remote().clone()
        };
        self.reconnected(remote, self.authorizer.is_direct())
    }

    /// Returns a client that logs in and uploads at its own URL, even if the registry's `http.host`
    /// names another, such as one that does not lead there yet.
    pub fn direct(&self) -> Self {
        self.reconnected(self.authorizer.remote().clone(), true)
    }

    fn reconnected(&self, remote: Remote, is_direct: bool) -> Self {
        let mut authorizer = Authorizer::new(remote, self.http.clone());
        authorizer.is_direct = is_direct.into();
        Self {
            authorizer: Arc::new(authorizer),
            ..self.clone()
        }
    }

    /// Returns a client to which a Roadstead's pull-through caches show only what they have stored.
    pub fn stored(&self) -> Self {
        Self {
            reads_stored: true,
            ..self.clone()
        }
    }

    /// Returns a client that downloads each blob on one connection, no faster than it is read.
    pub fn limited(&self) -> Self {
        Self {
            is_limited: true,
            ..self.clone()
        }
    }

    /// Like [`Self::new`], for a registry that compares the whole user agent.
    pub fn with_agent(remote: &Remote, agent: &str) -> Result<Self, String> {
        // With HTTP/2, one slow transfer would use up the window that all of them share.
        let ca = remote.ca.as_ref();
        let http = outbound::build(ca, outbound::HTTP_1, |builder| {
            builder.user_agent(agent).http1_only()
        });
        let http = http.map_err(|error| format!("{}: {}", remote.url, with_causes(&error)))?;
        Ok(Self {
            authorizer: Arc::new(Authorizer::new(remote.clone(), http.clone())),
            http,
            base: remote.url.clone(),
            reads_stored: false,
            is_limited: false,
            dependency: None,
            memory: Arc::new(Memory {
                manifests_resume: Mutex::new(Instant::now()),
                others_resume: Mutex::new(Instant::now()),
                parts_resume: Mutex::new(Instant::now()),
                recognized_at: Mutex::default(),
                served_scope: Mutex::default(),
                resolved_tags: Mutex::new(LruCache::sparse(RESOLVED_TAGS_MAX)),
                chunk_sizes: Mutex::new(LruCache::sparse(INTERRUPTED_UPLOADS_MAX)),
                has_sync: AtomicBool::new(false),
                window: Window::new(),
                fallback_turn: tokio::sync::Mutex::new(()),
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_error_has_the_status_and_no_body() {
        let (status, body) = (StatusCode::FORBIDDEN, "the remote registry returned secret");
        let refused = || Error::Status {
            status,
            detail: format!(": DENIED: {body}"),
        };
        let reason = body.to_owned();
        for (error, ending) in [
            (refused(), "returned 403 Forbidden"),
            (Error::Refused { status, reason }, "returned 403 Forbidden"),
            (Error::invalid(body), "from the remote registry"),
            (
                Error::invalid(format!("/v2/: {}", refused())),
                "returned 403 Forbidden",
            ),
            (Error::Timeout, "timed out"),
        ] {
            let text = format!("app:1: {error}");
            let short = without_quotations(&text);
            assert!(short.ends_with(ending), "{short}");
            assert!(!short.contains("secret"), "{short}");
        }
    }
}
