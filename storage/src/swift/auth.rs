//! Swift tokens, from tempauth or Keystone v3. A token is renewed before it expires, and whenever
//! Swift rejects it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chrono::{DateTime, Utc};
use http::{HeaderMap, Method};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;
use url::Url;

use crate::error::{Error, Result};
use crate::rest::{Anonymous, Authorizer, Client, Request, Retry, join, tokens};
use crate::secret::Secret;
use crate::transport::Transport;

const TOKEN_HEADER: &str = "x-auth-token";
/// The longest that a token is used, and its lifetime if the server states none.
const LIFETIME_MAX: Duration = Duration::from_secs(60 * 60);
/// How long to keep the current token after a failed renewal.
const RENEWAL_DELAY: Duration = Duration::from_secs(30);

/// Where and as whom to authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// `authurl`.
    pub url: Url,
    /// `username`.
    pub username: String,
    /// `password`.
    pub password: Secret,
    /// Keystone v3 settings; `None` selects tempauth.
    pub keystone: Option<Keystone>,
}

/// The scope of a Keystone token, and the catalog entry to use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keystone {
    /// `domain` or `domainid`: the user's domain; by default Keystone's default domain.
    pub domain: Option<Reference>,
    /// `tenant` or `tenantid`.
    pub project: Option<Reference>,
    /// `tenantdomain` or `tenantdomainid`; by default the user's domain.
    pub project_domain: Option<Reference>,
    /// `trustid`, which takes the place of a project.
    pub trust_id: Option<String>,
    /// `region`; by default the first in the catalog.
    pub region: Option<String>,
    /// `endpointtype`; by default `public`.
    pub interface: Option<String>,
}

/// A Keystone domain or project.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Reference {
    /// By ID.
    Id(String),
    /// By name.
    Name(String),
}

pub(super) struct Session {
    client: Client,
    login: Login,
    token: Mutex<Option<Token>>,
}

struct Token {
    value: String,
    renew_at: Instant,
}

impl Token {
    fn new(value: &str, lifetime: Option<Duration>) -> Self {
        let lifetime = lifetime.unwrap_or(LIFETIME_MAX).min(LIFETIME_MAX);
        Self {
            value: value.to_owned(),
            renew_at: Instant::now() + lifetime * 3 / 4,
        }
    }
}

impl Session {
    /// Authenticates, and returns the URL of the Swift account.
    pub(super) async fn start(transport: Transport, login: &Login) -> Result<(Self, Url)> {
        let mut session = Self {
            client: Client::new(transport, Arc::new(Anonymous), Retry::default()),
            login: login.clone(),
            token: Mutex::default(),
        };
        let (token, account) = session.authenticate().await?;
        *session.token.get_mut() = Some(token);
        Ok((session, account))
    }

    async fn authenticate(&self) -> Result<(Token, Url)> {
        let result = match &self.login.keystone {
            Some(keystone) => self.keystone(keystone).await,
            None => self.tempauth().await,
        };
        result.map_err(|error| match error {
            // A status from the identity service does not refer to any object.
            Error::NotFound { subject, .. } | Error::AlreadyExists { subject, .. } => {
                Error::unavailable(subject, "no authentication service at this URL")
            }
            other => other,
        })
    }

    async fn tempauth(&self) -> Result<(Token, Url)> {
        let request = Request::new(Method::GET, self.login.url.clone())
            .header("x-auth-user", &self.login.username)
            .header("x-auth-key", self.login.password.expose());
        let response = self.client.call(request).await?;
        let seconds = response.header("x-auth-token-expires");
        let lifetime = seconds.and_then(|text| text.parse().ok().map(Duration::from_secs));
        let token = Token::new(response.required_header(TOKEN_HEADER)?, lifetime);
        let account = Url::parse(response.required_header("x-storage-url")?);
        Ok((token, account.map_err(|error| response.malformed(error))?))
    }

    async fn keystone(&self, keystone: &Keystone) -> Result<(Token, Url)> {
        let request = Request::new(Method::POST, join(&self.login.url, "auth/tokens"));
        let mut response = self
            .client
            .send(request.json(&keystone.request(&self.login)))
            .await?;
        if response.status == 400 {
            // Validation errors may quote the request, password included.
            response.body.clear();
        }
        let response = response.success()?;
        let body: Value = response.json()?;
        let expiry = body["token"]["expires_at"].as_str();
        let expiry = expiry.and_then(|text| text.parse::<DateTime<Utc>>().ok());
        let lifetime = expiry.and_then(|expiry| (expiry - Utc::now()).to_std().ok());
        let token = Token::new(response.required_header("x-subject-token")?, lifetime);
        let account = keystone
            .endpoint(&body["token"]["catalog"])
            .ok_or_else(|| {
                let reason = "the Keystone catalog has no matching object-store endpoint; check \
                          storage.swift.region, endpointtype and tenant";
                Error::misconfigured("storage.swift", reason, None)
            })?;
        Ok((token, account))
    }
}

impl Keystone {
    fn request(&self, login: &Login) -> Value {
        let default = Reference::Id("default".to_owned());
        let domain = self.domain.as_ref().unwrap_or(&default);
        let password = login.password.expose();
        let user = json!({ "name": login.username, "password": password, "domain": domain });
        let identity = json!({ "methods": ["password"], "password": { "user": user } });
        let scope = match (&self.trust_id, &self.project) {
            (Some(id), _) => json!({ "OS-TRUST:trust": { "id": id } }),
            (None, Some(Reference::Id(id))) => json!({ "project": { "id": id } }),
            (None, Some(Reference::Name(name))) => {
                let domain = self.project_domain.as_ref().unwrap_or(domain);
                json!({ "project": { "name": name, "domain": domain } })
            }
            (None, None) => return json!({ "auth": { "identity": identity } }),
        };
        json!({ "auth": { "identity": identity, "scope": scope } })
    }

    fn endpoint(&self, catalog: &Value) -> Option<Url> {
        let interface = self.interface.as_deref().unwrap_or("public");
        let region = self.region.as_deref();
        catalog
            .as_array()?
            .iter()
            .filter(|service| service["type"] == "object-store")
            .filter_map(|service| service["endpoints"].as_array())
            .flatten()
            .filter(|endpoint| endpoint["interface"] == interface)
            .filter(|endpoint| region.is_none_or(|region| endpoint["region"] == region))
            .find_map(|endpoint| endpoint["url"].as_str()?.parse().ok())
    }
}

#[async_trait]
impl Authorizer for Session {
    async fn authorize(&self, request: &mut reqwest::Request) -> Result<()> {
        let mut slot = self.token.lock().await;
        let token = match &mut *slot {
            Some(token) => token,
            None => slot.insert(self.authenticate().await?.0),
        };
        if Instant::now() >= token.renew_at {
            token.renew_at = Instant::now() + RENEWAL_DELAY;
            match self.authenticate().await {
                Ok((renewed, _)) => *token = renewed,
                Err(error) => tracing::warn!(%error, "failed to renew the Swift token"),
            }
        }
        tokens::set_header(request, TOKEN_HEADER, &token.value)
    }

    async fn discard(&self, sent: &HeaderMap) -> bool {
        let rejected = sent.get(TOKEN_HEADER);
        let mut slot = self.token.lock().await;
        // A concurrent request may already have replaced it.
        slot.take_if(|token| rejected.is_some_and(|rejected| *rejected == token.value));
        true
    }
}
