//! Admits or refuses each request before any lookup or body read.

mod caching;
mod refusal;
pub(crate) mod token;

use roadstead_cluster::boxed;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use actix_web::http::header::{
    ACCEPT_LANGUAGE, AUTHORIZATION, HOST, HeaderMap, HeaderValue, ORIGIN, X_FORWARDED_FOR,
};
use actix_web::http::{Method, Version};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use roadstead_auth::metrics::Refusals;
use roadstead_auth::{
    AuthError, Authenticator, ClientAddress, Clients, Credentials, Intent, Principal, Purpose,
    Requirement,
};
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::Product;
use roadstead_base::net::outbound::is_loopback;
use roadstead_base::net::tls::PeerIdentity;
use roadstead_base::telemetry::Metrics;
use roadstead_config::{Action, Http};
use url::Url;

use self::caching::Public;
pub(crate) use self::caching::restrict_caching;
pub(crate) use self::refusal::refuse;
pub use self::refusal::{record, respond, status};
use crate::Shared;
use crate::limits::QUOTED_METHOD_MAX;
use crate::request::Query;
use crate::request::routes::Endpoint;
use crate::v2::ollama;

/// Authentication and rate limits. The default has neither.
#[derive(Default)]
pub struct Guard {
    pub authenticator: Option<Arc<Authenticator>>,
    clients: Clients,
    pub refusals: Refusals,
    is_closed: bool,
    /// The listener's port, if being on loopback is all that protects it.
    private_port: Option<u16>,
}

/// Returns whether a request's host is this machine. Browsers never look up a name below `localhost`.
pub fn names_loopback(url: &Url) -> bool {
    is_loopback(url) || url.domain().is_some_and(|it| it.ends_with(".localhost"))
}

impl fmt::Debug for Guard {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Guard").finish_non_exhaustive()
    }
}

impl Guard {
    pub fn new(
        authenticator: Option<Authenticator>,
        http: &Http,
        listener: Option<SocketAddr>,
        metrics: &Metrics,
    ) -> Self {
        let refusals = Refusals::default();
        if authenticator.is_some() || http.clients.rate_limit.is_some() {
            refusals.register(metrics);
        }
        let private = listener.filter(|it| authenticator.is_none() && it.ip().is_loopback());
        Self {
            private_port: private.map(|it| it.port()),
            authenticator: authenticator.map(Arc::new),
            clients: Clients::new(&http.clients),
            refusals,
            is_closed: false,
        }
    }

    /// Refuses every request, for a node that lacks its registry's authentication settings.
    pub fn closed() -> Self {
        Self {
            is_closed: true,
            ..Self::default()
        }
    }

    /// Returns whether an access rule in effect lets anonymous clients change a repository.
    pub fn allows_anonymous_writes(&self) -> bool {
        let authenticator = self.authenticator.as_deref();
        authenticator.is_some_and(Authenticator::allows_anonymous_writes)
    }

    pub fn check_open(&self) -> Result<(), RegistryError> {
        if self.is_closed {
            return Err(RegistryError::Unavailable {
                what: "this node, which lacks the authentication settings of its registry,",
                source: "configure `auth`, or set `auth: none`".into(),
            });
        }
        Ok(())
    }

    /// The client's address. The peer of a Unix socket counts as 127.0.0.1.
    pub fn client(&self, request: &HttpRequest) -> ClientAddress {
        let peer = request
            .peer_addr()
            .map_or(Ipv4Addr::LOCALHOST.into(), |peer| peer.ip());
        self.clients.resolve(
            peer,
            request
                .headers()
                .get_all(X_FORWARDED_FOR)
                .map(HeaderValue::as_bytes),
        )
    }

    /// Returns whether anything shows that a request came through a proxy.
    pub fn is_proxied(&self, request: &HttpRequest) -> bool {
        let has_header = request.headers().keys().any(|name| {
            matches!(name.as_str(), "forwarded" | "via" | "x-real-ip")
                || name.as_str().starts_with("x-forwarded-")
        });
        // No browser can connect to a Unix socket.
        let peer = request.peer_addr();
        let is_from_proxy = peer.is_none_or(|peer| self.clients.is_proxy(peer.ip()));
        // nginx adds no header by default, but uses this version.
        has_header || is_from_proxy || request.version() == Version::HTTP_10
    }

    /// Refuses the scripts of a website that has pointed its own name at loopback (DNS rebinding).
    /// They can add any sign of a proxy, but can neither remove these headers nor hide the port.
    fn check_host(&self, headers: &HeaderMap) -> Result<(), RegistryError> {
        let is_foreign = |host: &HeaderValue| {
            let url = Url::parse(&format!("http://{}", host.to_str().unwrap_or_default()));
            url.is_ok_and(|it| {
                it.port_or_known_default() == self.private_port && !names_loopback(&it)
            })
        };
        if self.private_port.is_some()
            && (headers.contains_key(ORIGIN) || headers.contains_key(ACCEPT_LANGUAGE))
            && headers.get(HOST).is_some_and(is_foreign)
        {
            let reason = "this registry has no login, so a browser must call it as localhost";
            return Err(RegistryError::denied(reason));
        }
        Ok(())
    }

    /// Authenticates and rate-limits a request, and records its client in the extensions.
    #[boxed(?Send)]
    pub async fn identify<'a>(
        &'a self,
        request: &HttpRequest,
        credentials: &Credentials<'_>,
        certificate: Option<&PeerIdentity>,
        purpose: Purpose<'a>,
    ) -> Result<Principal, AuthError> {
        let client = self.client(request);
        let principal = match &self.authenticator {
            Some(authenticator) => {
                authenticator
                    .authenticate(credentials, certificate, client, purpose)
                    .await
            }
            None => Ok(Principal::UNRESTRICTED),
        };
        self.admit(request, client, principal)
    }

    /// Like [`Self::identify`], for a request that may do nothing but pull.
    /// See [`Authenticator::fallback`].
    pub(crate) async fn identify_puller(
        &self,
        request: &HttpRequest,
        credentials: &Credentials<'_>,
        certificate: Option<&PeerIdentity>,
        purpose: Purpose<'_>,
    ) -> Result<Principal, AuthError> {
        let identified = self
            .identify(request, credentials, certificate, purpose)
            .await;
        let (Err(error), Credentials::Basic { user, .. }, Some(authenticator)) =
            (&identified, credentials, &self.authenticator)
        else {
            return identified;
        };
        let Some(anonymous) = Box::pin(authenticator.fallback(error, purpose.pulled)).await? else {
            return identified;
        };
        self.refusals.count(error);
        let (user, client) = (authenticator.recognize(user), self.client(request).0);
        tracing::warn!(user, %client, reason = %error, "credentials refused; pulling anonymously");
        request.extensions_mut().insert(anonymous.clone());
        Ok(anonymous)
    }

    /// Rate-limits an authenticated request, and records its client in the extensions.
    pub fn admit(
        &self,
        request: &HttpRequest,
        client: ClientAddress,
        principal: Result<Principal, AuthError>,
    ) -> Result<Principal, AuthError> {
        request.extensions_mut().insert(client);
        if let Ok(principal) = &principal {
            request.extensions_mut().insert(principal.clone());
        }
        self.clients
            .limit(principal.as_ref().ok().and_then(Principal::name), client)?;
        principal
    }
}

/// Returns the access that a route requires, or `None` if it is public. A route that is missing
/// here is refused, so it cannot be served unchecked.
fn requirement<'a>(
    shared: &Shared,
    endpoint: &'a Endpoint,
    request: &HttpRequest,
) -> Result<Option<Requirement<'a>>, RegistryError> {
    use Endpoint as E;
    use Requirement::Repository;
    Ok(Some(match (endpoint, request.method().as_str()) {
        // Browsers send CORS preflights without credentials. The token endpoint checks its own.
        (_, "OPTIONS")
        | (E::Alive | E::Live | E::Ready, "GET" | "HEAD")
        | (E::Token, "GET" | "POST") => return Ok(None),
        // The UI and JSON API also accept a session, and apply the access rules to each row that
        // they show.
        (E::Ui(_), "GET" | "HEAD" | "POST") => return Ok(None),
        (E::Api(_), method)
            if endpoint
                .allowed(shared)
                .split(", ")
                .any(|allowed| allowed == method) =>
        {
            return Ok(None);
        }
        (E::Base, "GET" | "HEAD") | (E::InUse(_), "PUT") => Requirement::Login,
        // Scanners and the other site have a secret of their own, which the handler checks.
        (E::Scanner(_), "GET" | "POST" | "PUT") | (E::Pair, "POST") => return Ok(None),
        (E::Catalog, "GET" | "HEAD") | (E::Changes, "GET") => Requirement::Catalog,
        (E::Sync(name, _), "GET") => Repository(name, Action::Pull),
        (
            E::Blob(name, _) | E::Manifest(name, _) | E::Tags(name) | E::Referrers(name, _),
            "GET" | "HEAD",
        ) => Repository(name, Action::Pull),
        (E::Blob(name, _) | E::Manifest(name, _), "DELETE") => Repository(name, Action::Delete),
        (E::Manifest(name, _), "PUT")
        | (E::Upload(name, _), "GET" | "HEAD" | "PATCH" | "PUT" | "DELETE") => {
            Repository(name, Action::Push)
        }
        (E::Uploads(to), "POST") => match Query::of(request).get("from").map(str::parse) {
            Some(Ok(from)) => Requirement::Mount { to, from },
            _ => Repository(to, Action::Push),
        },
        (_, method) => {
            return Err(RegistryError::MethodUnknown {
                method: method.chars().take(QUOTED_METHOD_MAX).collect(),
                allowed: endpoint.allowed(shared),
            });
        }
    }))
}

/// Returns the response that refuses the request, or `None` if it may proceed.
pub(crate) async fn check(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
) -> Result<Option<HttpResponse>, RegistryError> {
    // Restarting a closed node would not help, so it still passes the Kubernetes liveness probes.
    if !matches!(endpoint, Endpoint::Alive | Endpoint::Live) {
        shared.guard.check_open()?;
        if let Some(sites) = shared
            .sites
            .as_ref()
            .filter(|_| *endpoint != Endpoint::Pair)
        {
            sites.started().await;
        }
    }
    shared.guard.check_host(request.headers())?;
    let Some(requirement) = requirement(shared, endpoint, request)? else {
        if matches!(endpoint, Endpoint::Alive | Endpoint::Live | Endpoint::Ready) {
            request.extensions_mut().insert(Public);
        }
        return Ok(None);
    };
    let credentials = match (
        credentials(request),
        ollama::token_in_url(request, endpoint),
    ) {
        (Credentials::None, Some(token)) => Credentials::Bearer(token),
        (credentials, _) => credentials,
    };
    let pulled = match requirement {
        Requirement::Repository(name, Action::Pull) => Some(name.as_str()),
        _ => None,
    };
    let pushed = match requirement {
        Requirement::Repository(name, Action::Push) | Requirement::Mount { to: name, .. } => {
            Some(name.as_str())
        }
        // A pushing client asks whether the registry already has a blob or a manifest.
        _ => pulled.filter(|_| {
            request.method() == Method::HEAD
                && matches!(endpoint, Endpoint::Blob(..) | Endpoint::Manifest(..))
        }),
    };
    let purpose = Purpose {
        intent: intent(request),
        pulled: pulled.as_slice(),
        pushed: pushed.as_slice(),
    };
    let principal = shared
        .guard
        .identify_puller(request, &credentials, request.conn_data(), purpose)
        .await;
    match principal.and_then(|it| it.check(&requirement).map(|()| it)) {
        Ok(principal) => {
            if let Requirement::Repository(name, Action::Pull) = requirement
                && principal.is_public(name.as_str())
            {
                request.extensions_mut().insert(Public);
            }
            Ok(None)
        }
        Err(error) => refuse(shared, request, &credentials, &requirement, error).map(Some),
    }
}

/// Challenges a pull that a policy denied, if it had no credentials. notation and ORAS send theirs
/// only after a challenge, so they could otherwise never sign or scan in a public repository. A
/// cache needs no challenge, and would take one for an outage.
pub(crate) fn challenge_or_deny(
    shared: &Shared,
    request: &HttpRequest,
    endpoint: &Endpoint,
    denial: RegistryError,
) -> Result<HttpResponse, RegistryError> {
    if let Some(pull @ Requirement::Repository(_, Action::Pull)) =
        requirement(shared, endpoint, request)?
        && crate::request::agent::of(request).product != Product::Cache
        && let Err(error) = principal(request)?.check(&Requirement::Login)
    {
        return refuse(shared, request, &credentials(request), &pull, error);
    }
    Err(denial)
}

/// Returns the principal of a request that passed [`check`] on a route that is not public.
pub fn principal(request: &HttpRequest) -> Result<Principal, RegistryError> {
    let principal = request.extensions().get::<Principal>().cloned();
    principal.ok_or_else(|| RegistryError::Internal("the request was not authenticated".into()))
}

pub fn intent(request: &HttpRequest) -> Intent {
    if request.method().is_safe() {
        Intent::Read
    } else {
        Intent::Write
    }
}

pub fn credentials(request: &HttpRequest) -> Credentials<'_> {
    let mut headers = request.headers().get_all(AUTHORIZATION);
    match (headers.next(), headers.next()) {
        (None, _) => Credentials::None,
        (Some(header), None) => Credentials::parse(header.as_bytes()),
        (Some(_), Some(_)) => Credentials::Malformed,
    }
}
