//! Fetches and caches an issuer's endpoints and keys. Nothing is fetched at startup, so the
//! registry starts while an issuer is down.

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use futures::FutureExt;
use reqwest::RequestBuilder;
use roadstead_base::conditions::Dependency;
use roadstead_base::error::{RegistryError, Source, with_causes};
use roadstead_base::net::outbound;
use roadstead_base::net::outbound::Client;
use roadstead_cluster::conditions::Board;
use roadstead_config::sign_in::{Provider, is_protected};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use url::Url;

use super::keys::Keys;
use crate::AuthError;
use crate::limits::{
    DISCOVERY_AGE_MAX, DISCOVERY_REFRESH, DISCOVERY_RETRY, PROVIDER_RESPONSE_BYTES_MAX,
    SOURCE_TIMEOUT,
};
use crate::tokens::token::UNTRUSTED;

/// The discovery document. Issuers of workload tokens publish only the first two fields.
#[derive(Deserialize)]
pub(super) struct Document {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) userinfo_endpoint: Option<String>,
    pub(super) scopes_supported: Option<Vec<String>>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

pub(super) struct Discovered {
    pub(super) document: Document,
    keys: Keys,
    at: Instant,
}

pub(super) struct Discovery {
    pub(super) provider: Provider,
    client: Client,
    latest: ArcSwapOption<Discovered>,
    fetches: Dependency,
    /// When the last fetch ended. Locked during a fetch.
    attempted_at: Mutex<Option<Instant>>,
}

impl Discovery {
    pub(super) fn new(board: &Board, provider: &Provider) -> Result<Self, String> {
        let client = outbound::client(provider.ca.as_deref(), |builder| {
            // A code can be redeemed only once, so a request must not fail on a stale connection.
            builder.timeout(SOURCE_TIMEOUT).pool_max_idle_per_host(0)
        });
        let client = client.map_err(|error| with_causes(&error))?;
        Ok(Self {
            fetches: Dependency::new(
                board,
                format!(
                    "the keys of the issuer {} cannot be fetched",
                    provider.issuer
                ),
                "check the issuer, its `ca` and the route to it; known keys stay in use for a while",
            ),
            provider: provider.clone(),
            client,
            latest: ArcSwapOption::empty(),
            attempted_at: Mutex::default(),
        })
    }

    /// Returns a client that trusts the current contents of the provider's `ca`.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) async fn verify(
        &self,
        token: &str,
        overdue_seconds: u64,
    ) -> Result<Value, AuthError> {
        if let Some(claims) =
            self.current()
                .await?
                .keys
                .verify(&self.provider, token, overdue_seconds)?
        {
            return Ok(claims);
        }
        // The issuer may have rotated its keys.
        self.refresh()
            .await?
            .keys
            .verify(&self.provider, token, overdue_seconds)?
            .ok_or(UNTRUSTED)
    }

    pub(super) async fn current(&self) -> Result<Arc<Discovered>, RegistryError> {
        let is_refreshing = self.attempted_at.try_lock().is_err();
        let age = if is_refreshing {
            DISCOVERY_AGE_MAX
        } else {
            DISCOVERY_REFRESH
        };
        match self.younger_than(age) {
            Some(discovered) => Ok(discovered),
            None => self.refresh().await,
        }
    }

    fn younger_than(&self, age: Duration) -> Option<Arc<Discovered>> {
        self.latest
            .load_full()
            .filter(|latest| latest.at.elapsed() < age)
    }

    async fn refresh(&self) -> Result<Arc<Discovered>, RegistryError> {
        let issuer = &self.provider.issuer;
        let mut attempted_at = self.attempted_at.lock().await;
        if attempted_at.is_none_or(|at| at.elapsed() >= DISCOVERY_RETRY) {
            match self.discover().await {
                Ok(discovered) => {
                    self.latest.store(Some(Arc::new(discovered)));
                    self.fetches.succeeded(0);
                }
                Err(error) => {
                    tracing::warn!(%issuer, %error, "OpenID Connect discovery failed");
                    match self.younger_than(DISCOVERY_AGE_MAX) {
                        Some(_) => self.fetches.failed(0, error),
                        None => self.fetches.refused(0, error),
                    }
                }
            }
            *attempted_at = Some(Instant::now());
        }
        self.younger_than(DISCOVERY_AGE_MAX)
            .ok_or_else(|| unavailable(format!("discovery of {issuer} failed").into()))
    }

    async fn discover(&self) -> Result<Discovered, Source> {
        let base = self.provider.issuer.trim_end_matches('/');
        let request = self
            .client()
            .get(format!("{base}/.well-known/openid-configuration"));
        let document: Document = serde_json::from_value(fetch(request).await?)?;
        if document.issuer != self.provider.issuer {
            return Err(format!(
                "the provider's issuer is {:?}; configure exactly that",
                document.issuer
            )
            .into());
        }
        let set = fetch(self.client().get(endpoint(Some(&document.jwks_uri))?)).await?;
        Ok(Discovered {
            document,
            keys: Keys::parse(&set)?,
            at: Instant::now(),
        })
    }
}

/// Checks a URL of the discovery document.
pub(super) fn endpoint(url: Option<&String>) -> Result<Url, Source> {
    match url {
        Some(url) if is_protected(url) => Ok(Url::parse(url)?),
        Some(url) => Err(format!("the endpoint {url:?} is not an https URL").into()),
        None => Err("the provider does not support the authorization code flow".into()),
    }
}

/// A response with an error status. Its description is dropped, because it can quote a secret.
#[derive(Debug, thiserror::Error)]
#[error("the provider responded with {status} {code:.64}")]
pub(super) struct Rejected {
    pub(super) status: reqwest::StatusCode,
    /// The OAuth error code, if any.
    pub(super) code: String,
}

impl Rejected {
    /// Whether the provider refuses the registry's own credentials (RFC 6749, section 5.2).
    pub(super) fn is_about_client(&self) -> bool {
        matches!(&*self.code, "invalid_client" | "unauthorized_client")
    }

    /// Whether the provider refuses a refresh token, as it does that of a disabled user.
    pub(super) fn is_about_user(&self) -> bool {
        self.status.is_client_error() && matches!(&*self.code, "invalid_grant" | "access_denied")
    }
}

/// Sends a request and reads a JSON response of bounded size.
pub(super) async fn fetch(request: RequestBuilder) -> Result<Value, Source> {
    let mut response = request.send().boxed().await.map_err(outbound::describe)?;
    let body = outbound::read_body(&mut response, PROVIDER_RESPONSE_BYTES_MAX).await?;
    let (status, json) = (response.status(), serde_json::from_slice::<Value>(&body));
    if !status.is_success() {
        let code = json.unwrap_or_default()["error"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        return Err(Rejected { status, code }.into());
    }
    json.map_err(|_| "the response is not JSON".into())
}

pub(super) fn unavailable(source: Source) -> RegistryError {
    RegistryError::Unavailable {
        what: "the OpenID Connect provider",
        source,
    }
}
