//! Answers Basic and Bearer challenges, and caches tokens by scope.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_auth::{ChallengeParser, ChallengeRef};
use lru::LruCache;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use serde_json::Value;
use tokio::time::Instant;
use url::Url;

use super::Error;
use super::credentials::{Credentials, secret_header};
use super::limits::{SMALL_BYTES_MAX, TOKENS_MAX};
use super::response::{body, printable, successful};
use crate::config::Remote;
use crate::runtime::lock;

/// The token specification's default for `expires_in`.
const TOKEN_SECONDS: u64 = 60;

#[derive(Clone)]
enum Scheme {
    Basic,
    /// The token endpoint, including the `service` parameter.
    Bearer(Url),
}

struct Token {
    header: HeaderValue,
    requested: Instant,
    usable_for: Duration,
}

#[derive(Default)]
struct Slot {
    token: Option<Token>,
    /// The scope in the last challenge. Some registries use their own action names.
    demanded: String,
}

pub(super) struct Authorizer {
    remote: Remote,
    http: reqwest::Client,
    credentials: Credentials,
    /// `None` until the registry sends a challenge.
    scheme: Mutex<Option<Scheme>>,
    slots: Mutex<LruCache<String, Arc<tokio::sync::Mutex<Slot>>>>,
}

impl Authorizer {
    pub(super) fn new(remote: Remote, http: reqwest::Client) -> Self {
        Self {
            credentials: Credentials::new(remote.login.clone()),
            remote,
            http,
            scheme: Mutex::new(None),
            slots: Mutex::new(LruCache::new(TOKENS_MAX)),
        }
    }

    pub(super) fn uses_tokens(&self) -> bool {
        matches!(*lock(&self.scheme), Some(Scheme::Bearer(_)))
    }

    fn slot(&self, scope: &str) -> Arc<tokio::sync::Mutex<Slot>> {
        Arc::clone(lock(&self.slots).get_or_insert(scope.to_owned(), Arc::default))
    }

    /// The `Authorization` header for a request. Concurrent callers share one token request.
    pub(super) async fn header(&self, scope: &str) -> Result<Option<HeaderValue>, Error> {
        let scheme = lock(&self.scheme).clone();
        let mut endpoint = match scheme {
            None => return Ok(None),
            Some(Scheme::Basic) => {
                return self.credentials.header(self.remote.url.authority()).await;
            }
            Some(Scheme::Bearer(endpoint)) => endpoint,
        };
        let mut slot = self.slot(scope).lock_owned().await;
        if slot
            .token
            .as_ref()
            .is_none_or(|it| it.requested.elapsed() >= it.usable_for)
        {
            for scope in
                BTreeSet::from_iter(scope.split(' ').chain(slot.demanded.split_whitespace()))
            {
                endpoint.query_pairs_mut().append_pair("scope", scope);
            }
            let token = self.request_token(endpoint).await;
            if token.as_ref().is_err_and(Error::is_outage) {
                // The token server may have moved; the next challenge will name it.
                *lock(&self.scheme) = None;
            }
            slot.token = Some(token?);
        }
        Ok(slot.token.as_ref().map(|token| token.header.clone()))
    }

    /// Records a challenge, and discards the header that was rejected.
    pub(super) async fn challenged(
        &self,
        scope: &str,
        sent: Option<&HeaderValue>,
        headers: &HeaderMap,
    ) -> Result<(), Error> {
        let scheme = if let Some(bearer) = challenge(headers, "bearer") {
            let endpoint = self.token_endpoint(&bearer)?;
            let mut slot = self.slot(scope).lock_owned().await;
            slot.demanded = parameter(&bearer, "scope").unwrap_or_default();
            slot.token.take_if(|token| Some(&token.header) == sent);
            Scheme::Bearer(endpoint)
        } else if challenge(headers, "basic").is_some() {
            if sent.is_some() {
                self.credentials.rejected().await;
            }
            Scheme::Basic
        } else {
            return Ok(());
        };
        *lock(&self.scheme) = Some(scheme);
        Ok(())
    }

    fn token_endpoint(&self, bearer: &ChallengeRef<'_>) -> Result<Url, Error> {
        let realm = parameter(bearer, "realm").and_then(|realm| self.remote.url.join(&realm).ok());
        let mut realm =
            realm.ok_or_else(|| Error::Login("the challenge has no valid realm".to_owned()))?;
        if !is_trusted(&self.remote, &realm) {
            let origin = printable(&realm.origin().ascii_serialization());
            return Err(Error::Login(format!(
                "token server {origin} is not trusted; add it to `trustedrealms`"
            )));
        }
        if let Some(service) = parameter(bearer, "service") {
            realm.query_pairs_mut().append_pair("service", &service);
        }
        Ok(realm)
    }

    async fn request_token(&self, endpoint: Url) -> Result<Token, Error> {
        let credentials = self.credentials.header(endpoint.authority()).await?;
        let has_credentials = credentials.is_some();
        let headers = HeaderMap::from_iter(credentials.map(|value| (AUTHORIZATION, value)));
        let requested = Instant::now();
        let response =
            match successful(self.http.get(endpoint).headers(headers).send().await?).await {
                // Some token servers refuse a scope instead of issuing a token without it.
                Err(error) if error.is_forbidden() || error.is_denied() && !has_credentials => {
                    return Err(error);
                }
                Err(Error::Status { status, .. }) if !status.is_server_error() => {
                    self.credentials.rejected().await;
                    return Err(Error::Login(format!("the token server returned {status}")));
                }
                response => response?,
            };
        let document: Value =
            serde_json::from_slice(&body(response, SMALL_BYTES_MAX).await?).unwrap_or_default();
        let field = |name: &str| document[name].as_str().filter(|token| !token.is_empty());
        let token = field("token").or_else(|| field("access_token"));
        let token =
            token.ok_or_else(|| Error::Login("the token server returned no token".to_owned()))?;
        let seconds = document["expires_in"]
            .as_u64()
            .filter(|seconds| *seconds > 0);
        Ok(Token {
            header: secret_header(format!("Bearer {token}"))?,
            requested,
            // Renewed early, because an upload cannot be replayed after a 401.
            usable_for: Duration::from_secs(seconds.unwrap_or(TOKEN_SECONDS)) / 4 * 3,
        })
    }
}

fn challenge<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<ChallengeRef<'a>> {
    let values = headers
        .get_all(WWW_AUTHENTICATE)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| ChallengeParser::new(value).map_while(Result::ok))
        .find(|challenge| challenge.scheme.eq_ignore_ascii_case(scheme))
}

fn parameter(challenge: &ChallengeRef<'_>, name: &str) -> Option<String> {
    let found = challenge
        .params
        .iter()
        .find(|(key, _)| key.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.to_unescaped())
}

/// A token server is trusted if it is configured, or in the registry's registrable domain.
fn is_trusted(remote: &Remote, realm: &Url) -> bool {
    if realm.origin() == remote.url.origin() || remote.trusted_realms.contains(&realm.origin()) {
        return true;
    }
    let own = if remote.is_docker_hub() {
        Some("docker.io")
    } else {
        remote.url.domain().and_then(psl::domain_str)
    };
    let keeps_tls = realm.scheme() == "https" || realm.scheme() == remote.url.scheme();
    keeps_tls && own.is_some() && own == realm.domain().and_then(psl::domain_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Login;

    #[test]
    fn only_realms_of_the_same_owner_are_trusted() {
        for (registry, realm, expected) in [
            (
                "https://registry-1.docker.io",
                "https://auth.docker.io/token",
                true,
            ),
            (
                "https://registry.hub.docker.com",
                "https://auth.docker.io/token",
                true,
            ),
            (
                "https://r.example.com:5050",
                "https://example.com/jwt/auth",
                true,
            ),
            ("https://r.example.com", "https://listed.test/token", true),
            ("http://127.0.0.1:1", "http://127.0.0.1:1/token", true),
            ("https://r.example.com", "http://r.example.com/token", false),
            ("https://r.example.com", "http://listed.test/token", false),
            (
                "https://r.example.com",
                "https://r.example.com.other.test",
                false,
            ),
            (
                "https://r.example.com",
                "https://r.example.com@other.test",
                false,
            ),
            ("https://one.co.uk", "https://two.co.uk", false),
            ("https://one.github.io", "https://two.github.io", false),
            ("http://127.0.0.1:1", "http://127.0.0.1:2", false),
            ("http://127.0.0.1", "http://127.1.0.1", false),
            ("http://registry", "http://auth", false),
        ] {
            let remote = Remote {
                url: registry.parse().unwrap(),
                login: Login::Anonymous,
                ca: None,
                trusted_realms: vec![Url::parse("https://listed.test").unwrap().origin()],
            };
            assert_eq!(
                is_trusted(&remote, &realm.parse().unwrap()),
                expected,
                "{registry} {realm}"
            );
        }
    }
}
