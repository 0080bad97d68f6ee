//! Answers Basic and Bearer challenges, and caches tokens by scope.
//!
//! `since` is always the start of a request. A token or a helper's result from before that time is
//! renewed when it is refused; a newer one is not, so concurrent requests share one renewal.

mod account;
mod credentials;
pub(crate) mod tokens;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lru::LruCache;
use reqwest::header::{HeaderMap, HeaderValue};
use roadstead_base::net::outbound;
use roadstead_base::runtime::mutex::lock;
use roadstead_config::{Login, Remote};
use tokio::sync::MutexGuard;
use tokio::time::Instant;
use url::Url;

use self::account::Account;
use self::credentials::Credentials;
use self::tokens::{Token, challenge, endpoint, is_trusted, parameter, untrusted};
use crate::limits::{BASIC_TURN_TIMEOUT, TOKEN_TURN_TIMEOUT, TOKENS_MAX};
use crate::{Client, Error};

#[derive(Clone)]
pub(crate) enum Scheme {
    Unknown,
    /// `/v2/` sent no challenge.
    Open,
    Basic,
    /// The token endpoint, including the `service` parameter.
    Bearer(Url),
}

#[derive(Default)]
struct Slot {
    token: Option<Token>,
    /// The scope in the last challenge. Some registries use their own action names.
    demanded: String,
}

impl Slot {
    /// The demanded scopes come first, because some token servers read only the first.
    fn scopes(&self, standard: &str) -> String {
        let mut scopes: Vec<_> = self.demanded.split_whitespace().collect();
        for scope in standard.split_whitespace() {
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        scopes.join(" ")
    }
}

pub(crate) struct Authorizer {
    /// See [`Client::direct`].
    pub(crate) is_direct: AtomicBool,
    /// See [`Client::direct_to_roadstead`].
    becomes_direct: bool,
    /// See [`Client::with_token_path`].
    token_path: Option<&'static str>,
    remote: Remote,
    http: outbound::Client,
    credentials: Credentials,
    pub(crate) account: Arc<Account>,
    scheme: Mutex<Scheme>,
    slots: Mutex<LruCache<String, Arc<tokio::sync::Mutex<Slot>>>>,
}

impl Client {
    /// Returns a client that becomes [direct](Self::direct) once the registry's challenge shows it to be
    /// Roadstead. Two sites may have the same `http.host`, which leads to only one of them.
    pub fn direct_to_roadstead(mut self) -> Self {
        let mut authorizer = Authorizer::new(self.authorizer.remote.clone(), self.http.clone());
        authorizer.becomes_direct = true;
        self.authorizer = Arc::new(authorizer);
        self
    }

    /// Returns a client that requests tokens at this path of its own URL, whatever a challenge
    /// names. No other origin receives its credentials, even in the same domain.
    pub fn with_token_path(mut self, path: &'static str) -> Self {
        let mut authorizer = Authorizer::new(self.authorizer.remote().clone(), self.http.clone());
        authorizer.token_path = Some(path);
        self.authorizer = Arc::new(authorizer);
        self
    }
}

impl Authorizer {
    pub(crate) fn new(remote: Remote, http: outbound::Client) -> Self {
        Self {
            is_direct: AtomicBool::new(false),
            becomes_direct: false,
            token_path: None,
            credentials: Credentials::new(remote.login.clone()),
            account: Account::of(&remote),
            remote,
            http,
            scheme: Mutex::new(Scheme::Unknown),
            slots: Mutex::new(LruCache::new(TOKENS_MAX)),
        }
    }

    pub(crate) fn remote(&self) -> &Remote {
        &self.remote
    }

    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct.load(Ordering::Relaxed)
    }

    /// Returns where to send a request for a URL of the registry API that the registry has named.
    pub(crate) fn own(&self, url: Url) -> Url {
        let below = url.path().split_once("/v2/").filter(|_| self.is_direct());
        let Some((_, below)) = below else { return url };
        let mut own = self.remote.url.clone();
        own.set_path(&format!("{}v2/{below}", self.remote.url.path()));
        own.set_query(url.query());
        own
    }

    pub(crate) fn has_login(&self) -> bool {
        self.remote.login != Login::Anonymous
    }

    /// Fails if the credentials cannot be decrypted. No request may be sent then, because private
    /// content would seem to have been deleted.
    pub(crate) fn check_unlocked(&self) -> Result<(), Error> {
        match &self.remote.login {
            Login::Locked(reason) => Err(Error::Login(reason.clone())),
            _ => Ok(()),
        }
    }

    pub(crate) fn scheme(&self) -> Scheme {
        lock(&self.scheme).clone()
    }

    fn slot(&self, key: &str) -> Arc<tokio::sync::Mutex<Slot>> {
        Arc::clone(lock(&self.slots).get_or_insert(key.to_owned(), Arc::default))
    }

    /// Returns the credentials for `url`, unless logins with them are paused.
    async fn login(&self, url: &Url, since: Instant) -> Result<Option<HeaderValue>, Error> {
        let mut header = self.credentials.header(url.authority()).await?;
        if self.account.was_rejected(header.as_ref()) {
            // A credential helper may have a new secret by now.
            self.credentials.discard(since).await;
            header = self.credentials.header(url.authority()).await?;
        }
        self.account.check(header.as_ref())?;
        Ok(header)
    }

    /// Whether every request to the registry is a login.
    pub(crate) fn is_basic(&self) -> bool {
        matches!(self.scheme(), Scheme::Basic)
    }

    /// See [`Account::turn`]. A request for a token takes its own turn.
    pub(crate) async fn basic_turn(&self) -> Option<MutexGuard<'_, ()>> {
        if !self.is_basic() {
            return None;
        }
        let turn = self.account.turn(BASIC_TURN_TIMEOUT).await;
        turn.filter(|_| self.is_basic())
    }

    pub(crate) async fn basic(&self, since: Instant) -> Result<Option<HeaderValue>, Error> {
        self.login(&self.remote.url, since).await
    }

    /// As [`Self::basic`], after a refusal.
    pub(crate) async fn renewed_basic(&self, since: Instant) -> Result<Option<HeaderValue>, Error> {
        self.credentials.discard(since).await;
        self.basic(since).await
    }

    /// The `Authorization` header for a request. Concurrent callers share one token request.
    pub(crate) async fn header(
        &self,
        scope: &str,
        since: Instant,
    ) -> Result<Option<HeaderValue>, Error> {
        let endpoint = match self.scheme() {
            Scheme::Unknown | Scheme::Open => return Ok(None),
            Scheme::Basic => return self.basic(since).await,
            Scheme::Bearer(endpoint) => endpoint,
        };
        let mut slot = self.slot(scope).lock_owned().await;
        if !slot.token.as_ref().is_some_and(Token::is_usable) {
            let token = Box::pin(self.negotiate(&endpoint, &slot, scope, since)).await;
            if token.as_ref().is_err_and(Error::is_outage) {
                // The token server may have moved; the next challenge will name it.
                *lock(&self.scheme) = Scheme::Unknown;
            }
            slot.token = token?;
        }
        Ok(slot.token.as_ref().map(|token| token.header.clone()))
    }

    /// Requests a token for the standard scope or, if that is refused, for the demanded one alone.
    /// `None` means that the request must be sent without a token, to obtain a challenge.
    async fn negotiate(
        &self,
        endpoint: &Url,
        slot: &Slot,
        standard: &str,
        since: Instant,
    ) -> Result<Option<Token>, Error> {
        let scopes = slot.scopes(standard);
        let mut result = self.token(endpoint, &scopes, since).await;
        let is_refused = |error: &Error| error.has_status(&[400, 401, 403]);
        if result.as_ref().is_err_and(is_refused) && scopes != slot.demanded {
            result = self.token(endpoint, &slot.demanded, since).await;
        }
        match result {
            Ok(token) => Ok(Some(token)),
            Err(error) if is_refused(&error) && slot.demanded.is_empty() => Ok(None),
            // Some token servers refuse a scope instead of issuing a token without it.
            Err(error) if error.is_denied() => Err(error),
            Err(error) if error.has_status(&[400]) => Err(Error::invalid(format!(
                "the token server refused the scope {}",
                slot.demanded
            ))),
            Err(Error::Status { status, .. }) if !status.is_server_error() => {
                Err(Error::Login(format!("the token server returned {status}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Requests a token. A denial is of the scopes; rejected credentials are [`Error::Login`].
    async fn token(&self, endpoint: &Url, scopes: &str, since: Instant) -> Result<Token, Error> {
        let _turn = self.account.turn(TOKEN_TURN_TIMEOUT).await;
        let mut sent = self.login(endpoint, since).await?;
        if self.account.was_rejected(sent.as_ref()) {
            // A request with scopes proves less: it may get an anonymous token.
            self.check_login(endpoint).await?;
        }
        let mut result = self.request(endpoint, scopes, sent.as_ref()).await;
        let is_denied =
            |result: &Result<Token, Error>| result.as_ref().is_err_and(Error::is_denied);
        if is_denied(&result) {
            self.credentials.discard(since).await;
            let renewed = self.login(endpoint, since).await?;
            if renewed != sent {
                sent = renewed;
                result = self.request(endpoint, scopes, sent.as_ref()).await;
            }
            if is_denied(&result) {
                self.check_login(endpoint).await?;
            }
        }
        if result.is_ok() {
            self.account.accepted(sent.as_ref());
        }
        result
    }

    async fn request(
        &self,
        endpoint: &Url,
        scopes: &str,
        credentials: Option<&HeaderValue>,
    ) -> Result<Token, Error> {
        let (http, remote) = (&self.http, &self.remote);
        let is_pinned = self.token_path.is_some();
        let token = Token::request(
            http,
            remote,
            endpoint.clone(),
            scopes,
            credentials,
            is_pinned,
        );
        Box::pin(token).await
    }

    /// Checks the credentials as `docker login` does, by requesting a token without a scope.
    pub(crate) async fn check_login(&self, endpoint: &Url) -> Result<(), Error> {
        let Some(credentials) = self.credentials.header(endpoint.authority()).await? else {
            return Ok(());
        };
        self.account.check(Some(&credentials))?;
        match self.request(endpoint, "", Some(&credentials)).await {
            Err(Error::Status { status, .. }) if matches!(status.as_u16(), 401 | 403) => {
                let route = outbound::route(endpoint);
                let reason =
                    format!("the token server rejected the credentials with {status}{route}");
                Err(self.account.rejected(Some(&credentials), &reason))
            }
            Err(error) if error.is_transient() => Err(error),
            _ => {
                self.account.accepted(Some(&credentials));
                Ok(())
            }
        }
    }

    /// Records the challenge in a response, if it has one. A Basic challenge does not replace a
    /// token server, because Harbor sends one whenever a token lacks access.
    pub(crate) fn discovered(&self, headers: &HeaderMap) -> Result<(), Error> {
        let mut scheme = lock(&self.scheme);
        if let Some(bearer) = challenge(headers, "bearer") {
            let mut endpoint = endpoint(&self.remote.url, &bearer)?;
            // Only the built-in token service is part of the registry.
            if parameter(&bearer, "service").as_deref() == Some("roadstead") {
                self.is_direct
                    .fetch_or(self.becomes_direct, Ordering::Relaxed);
                endpoint = self.own(endpoint);
            }
            if let Some(path) = self.token_path {
                let named = std::mem::replace(&mut endpoint, self.remote.url.clone());
                endpoint.set_path(path);
                endpoint.set_query(named.query());
            }
            if self.has_login() && !is_trusted(&self.remote, &endpoint) {
                return Err(untrusted(&endpoint));
            }
            *scheme = Scheme::Bearer(endpoint);
        } else if matches!(*scheme, Scheme::Unknown | Scheme::Open) {
            *scheme = challenge(headers, "basic").map_or(Scheme::Open, |_| Scheme::Basic);
        }
        Ok(())
    }

    /// Records a 401 or 403, and discards what may have expired.
    pub(crate) async fn refused(
        &self,
        scope: &str,
        headers: &HeaderMap,
        since: Instant,
    ) -> Result<(), Error> {
        let was_basic = self.is_basic();
        self.discovered(headers)?;
        if was_basic {
            self.credentials.discard(since).await;
        }
        let demanded = challenge(headers, "bearer").and_then(|it| parameter(&it, "scope"));
        let mut slot = self.slot(scope).lock_owned().await;
        let requested = slot.scopes(scope);
        if let Some(demanded) = demanded {
            slot.demanded = demanded;
        }
        let has_new_scope = slot.scopes(scope) != requested;
        slot.token
            .take_if(|token| has_new_scope || token.requested < since);
        Ok(())
    }

    /// An anonymous token for the challenge in a response from `url`, which is another registry.
    pub(crate) async fn foreign_header(
        &self,
        url: &Url,
        headers: &HeaderMap,
        is_rejected: bool,
    ) -> Result<Option<HeaderValue>, Error> {
        let Some(bearer) = challenge(headers, "bearer") else {
            return Ok(None);
        };
        let endpoint = endpoint(url, &bearer)?;
        let scope = parameter(&bearer, "scope").unwrap_or_default();
        let key = format!("{} {endpoint} {scope}", url.origin().ascii_serialization());
        let mut slot = self.slot(&key).lock_owned().await;
        if is_rejected || !slot.token.as_ref().is_some_and(Token::is_usable) {
            slot.token = Some(self.request(&endpoint, &scope, None).await?);
        }
        Ok(slot.token.as_ref().map(|token| token.header.clone()))
    }
}
