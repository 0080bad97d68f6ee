//! Sends requests, with authentication, redirects, retries and `Retry-After`.

mod lists;
pub(crate) mod response;
pub(crate) mod window;

use roadstead_cluster::boxed;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use roadstead_base::conditions::Dependency;
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::RepositoryName;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use self::response::{is_denial, location, successful};
use crate::auth::Scheme;
use crate::auth::tokens::challenge;
use crate::limits::{
    PAUSE_AWAITED, RECOGNIZED_FOR, REDIRECTS_MAX, RENEWALS_MAX, RESPONSE_TIMEOUT, RETRIES,
    STORE_RETRY_DELAY, retry_delay,
};
use crate::{Client, Error};

/// The detail of an error that comes from the target of a blob's redirect.
const FROM_STORE: &str = ": the store to which it redirects does not serve this blob; if that \
    registry is Roadstead, run `roadstead verify --hash` there";

/// A request that can be sent repeatedly.
pub(crate) struct Call {
    method: Method,
    pub(crate) url: Url,
    /// The token scopes, separated by spaces.
    pub(crate) scope: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Bytes,
}

impl Call {
    /// A request with the same URL and scope.
    pub(crate) fn with_method(&self, method: Method) -> Self {
        Self {
            method,
            url: self.url.clone(),
            scope: self.scope.clone(),
            headers: Vec::new(),
            body: Bytes::new(),
        }
    }
}

tokio::task_local! {
    static LIMITS: watch::Sender<String>;
}

/// Lets the requests of `work` wait for the end of each rate limit, and describes it in `limits`.
pub async fn patiently<T>(limits: watch::Sender<String>, work: impl Future<Output = T>) -> T {
    LIMITS.scope(limits, work).await
}

impl Client {
    /// A request for `/v2/<path>`.
    pub(crate) fn call_with_scope(&self, method: Method, path: &str, scope: String) -> Call {
        let mut url = self.base.clone();
        url.set_path(&format!("{}v2/{path}", self.base.path()));
        Call {
            method,
            url,
            scope,
            headers: Vec::new(),
            body: Bytes::new(),
        }
    }

    /// A request for `/v2/<name>/<path>`.
    pub(crate) fn call(&self, method: Method, name: &RepositoryName, path: &str) -> Call {
        let actions = match method.as_str() {
            "GET" | "HEAD" => "pull",
            "DELETE" => "delete",
            _ => "pull,push",
        };
        self.call_with_scope(
            method,
            &format!("{name}/{path}"),
            format!("repository:{name}:{actions}"),
        )
    }

    /// Returns a successful response.
    pub(crate) async fn send(&self, call: &Call) -> Result<Response, Error> {
        let mut retries = 0;
        loop {
            let error = match self.send_once(call, RESPONSE_TIMEOUT).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let is_final = match &error {
                // Repeating a wrong password can lock the account.
                Error::Login(_) => true,
                Error::Throttled(pause) => *pause > PAUSE_AWAITED,
                Error::Timeout | Error::Refused { .. } => true,
                error => !error.is_transient(),
            };
            if is_final || retries == RETRIES {
                if let Error::Throttled(pause) = error
                    && LIMITS
                        .try_with(|it| it.send_replace(error.to_string()))
                        .is_ok()
                {
                    sleep(pause.max(PAUSE_AWAITED)).await;
                    continue;
                }
                return Err(error);
            }
            let delay = match &error {
                Error::Status { detail, .. } if detail == FROM_STORE => STORE_RETRY_DELAY,
                _ => retry_delay(retries),
            };
            sleep(delay).await;
            retries += 1;
        }
    }

    /// As [`Self::send`], but repeats the request only to authenticate.
    pub(crate) async fn send_once(&self, call: &Call, limit: Duration) -> Result<Response, Error> {
        let attempt = Box::pin(self.attempt(call, limit));
        self.memory.window.admit(attempt).await
    }

    async fn attempt(&self, call: &Call, limit: Duration) -> Result<Response, Error> {
        let pause = lock(self.resume(call)).saturating_duration_since(Instant::now());
        if pause > PAUSE_AWAITED {
            return Err(Error::Throttled(pause));
        } else if !pause.is_zero() {
            sleep(pause).await;
        }
        let attempt = timeout(limit, self.authenticated(call).boxed()).await;
        let result = attempt.unwrap_or(Err(Error::Timeout));
        self.report(call, result.as_ref().err()).await;
        result.inspect_err(|error| self.note_pause(call, error))
    }

    /// Returns a client that reports the outcome of its requests.
    pub fn reporting_to(&self, dependency: Dependency) -> Self {
        Self {
            dependency: Some(Arc::new(dependency)),
            ..self.clone()
        }
    }

    async fn report(&self, call: &Call, error: Option<&Error>) {
        let Some(dependency) = &self.dependency else {
            return;
        };
        // A rate limit may spare `HEAD`, and blobs may come from another host.
        let kind = call.url.path().rsplit('/').nth(1);
        let demand = match (call.method.as_str(), kind) {
            ("GET", Some("blobs")) => 2,
            ("GET", Some("manifests")) => 1,
            _ => 0,
        };
        let is_manifest = kind == Some("manifests");
        let Some(error) = error else {
            if is_manifest {
                *lock(&self.memory.served_scope) = Some(call.scope.clone());
            }
            *lock(&self.memory.recognized_at) = Some(Instant::now());
            return dependency.succeeded(demand);
        };
        let has_failed = match error {
            // Another Roadstead waits for the scan of this image.
            Error::Refused { .. } => false,
            Error::Throttled(pause) if *pause > PAUSE_AWAITED => {
                return dependency.refused(demand, error);
            }
            Error::Login(_) => return dependency.refused(demand, error),
            Error::Invalid(_) => demand == 2,
            _ if error.has_status(&[401, 404]) && Box::pin(self.is_gateway(error)).await => true,
            _ if error.is_not_found() => return dependency.succeeded(0),
            // Docker Hub also sends 401 for a mistyped name. It is a failure only if the registry has
            // served nothing, or has served this repository last.
            _ if is_manifest && error.has_status(&[401]) => {
                let served = lock(&self.memory.served_scope);
                served.as_ref().is_none_or(|scope| *scope == call.scope)
            }
            // A registry forbids a repository, and a firewall every path.
            _ if error.is_forbidden() => {
                matches!(Box::pin(self.ping(None)).await, Ok(ping) if ping.status() == 403)
            }
            _ => error.is_transient() || error.has_status(&[407]),
        };
        if has_failed {
            dependency.failed(demand, error);
        }
    }

    /// Whether a proxy without a route gave this response, as it does for every path.
    async fn is_gateway(&self, error: &Error) -> bool {
        let is_bare = matches!(error, Error::Status { detail, .. } if detail.is_empty());
        let recognized_at = *lock(&self.memory.recognized_at);
        if !is_bare || recognized_at.is_some_and(|at| at.elapsed() < RECOGNIZED_FOR) {
            return false;
        }
        let Ok(ping) = self.ping(None).await else {
            return false;
        };
        let has_challenge = ping.headers().contains_key(WWW_AUTHENTICATE);
        let is_gateway = ping.status() == 404 || ping.status() == 401 && !has_challenge;
        if !is_gateway {
            *lock(&self.memory.recognized_at) = Some(Instant::now());
        }
        is_gateway
    }

    /// The response to `GET /v2/`, whatever its status.
    pub(crate) async fn ping(
        &self,
        authorization: Option<&HeaderValue>,
    ) -> Result<Response, Error> {
        let call = self.call_with_scope(Method::GET, "", String::new());
        let response = Box::pin(self.redirected(&call, authorization));
        let response = timeout(RESPONSE_TIMEOUT, response).await;
        response.map_err(|_| Error::Timeout)?
    }

    /// Whether the registry responds to `/v2/`. Sends no credentials.
    #[boxed]
    pub async fn is_reachable(&self) -> bool {
        matches!(self.ping(None).await, Ok(it) if matches!(it.status().as_u16(), 200 | 401))
    }

    /// Whether the registry challenges a client without credentials.
    #[boxed]
    pub async fn has_sign_in(&self) -> Result<bool, Error> {
        let response = self.ping(None).await?;
        if self.is_refusal(&response) {
            return Ok(true);
        }
        successful(response).await.map(|_| false)
    }

    fn resume(&self, call: &Call) -> &std::sync::Mutex<Instant> {
        match call.url.path().rsplit('/').nth(1) {
            Some("manifests") => &self.memory.manifests_resume,
            _ => &self.memory.others_resume,
        }
    }

    pub(crate) fn note_pause(&self, call: &Call, error: &Error) {
        if let Error::Throttled(pause) = error {
            let mut resume = lock(self.resume(call));
            *resume = (Instant::now() + *pause).max(*resume);
        }
    }

    /// Whether the registry itself, and not a redirect target, denied a request.
    fn is_refusal(&self, response: &Response) -> bool {
        is_denial(response) && response.url().origin() == self.base.origin()
    }

    /// Learns the authentication scheme from `/v2/`, so that credentials are used from the first
    /// request. Some registries show less to anonymous clients instead of challenging them.
    async fn discover_scheme(&self) -> Result<(), Error> {
        let response = self.ping(None).await?;
        if self.is_refusal(&response) {
            return self.authorizer.discovered(response.headers());
        }
        match successful(response).await {
            Err(error) if error.is_outage() => Err(error),
            _ => self.authorizer.discovered(&HeaderMap::new()),
        }
    }

    pub(crate) async fn authenticated(&self, call: &Call) -> Result<Response, Error> {
        let (authorizer, started) = (&self.authorizer, Instant::now());
        if authorizer.has_login() && matches!(authorizer.scheme(), Scheme::Unknown) {
            let discovered = self.discover_scheme().await;
            // Other requests get a challenge of their own, but an anonymous catalog may be empty.
            if call.url.path().ends_with("/_catalog") {
                discovered?;
            }
        }
        let mut turn = authorizer.basic_turn().await;
        let mut sent = authorizer.header(&call.scope, started).await?;
        let mut response = self.redirected(call, sent.as_ref()).await?;
        for _ in 0..RENEWALS_MAX {
            if !self.is_refusal(&response) {
                break;
            }
            authorizer
                .refused(&call.scope, response.headers(), started)
                .await?;
            turn = turn.filter(|_| authorizer.is_basic());
            let renewed = authorizer.header(&call.scope, started).await?;
            if renewed == sent {
                break;
            }
            sent = renewed;
            response = self.redirected(call, sent.as_ref()).await?;
        }
        if self.is_refusal(&response) {
            return Box::pin(self.classify_refusal(call, response, sent, started)).await;
        }
        let status = response.status();
        if authorizer.is_basic() && (status.is_success() || status == StatusCode::NOT_FOUND) {
            authorizer.account.accepted(sent.as_ref());
        }
        drop(turn);
        let is_from_store = call.url.path().rsplit('/').nth(1) == Some("blobs")
            && response.url().origin() != self.base.origin();
        if is_from_store && matches!(status.as_u16(), 500 | 503) {
            // One bad object gets the same `Retry-After` as an overload, but must not pause the others.
            let detail = FROM_STORE.to_owned();
            return Err(Error::Status { status, detail });
        }
        successful(response).await
    }

    /// Distinguishes rejected credentials, which fail every request, from a denial of this one.
    async fn classify_refusal(
        &self,
        call: &Call,
        response: Response,
        sent: Option<HeaderValue>,
        started: Instant,
    ) -> Result<Response, Error> {
        let wants_basic = challenge(response.headers(), "basic").is_some()
            && challenge(response.headers(), "bearer").is_none();
        let denial = match successful(response).await {
            Err(error) if error.is_expiry() => return Err(Error::Login(error.to_string())),
            denial => denial,
        };
        match self.authorizer.scheme() {
            Scheme::Basic => {
                let account = &self.authorizer.account;
                account.check(sent.as_ref())?;
                let ping = self.ping(sent.as_ref()).await?;
                if self.is_refusal(&ping) {
                    // Only this endpoint requires Basic authentication.
                    if challenge(ping.headers(), "bearer").is_some() {
                        return self.authorizer.discovered(ping.headers()).and(denial);
                    }
                    return Err(
                        account.rejected(sent.as_ref(), "the credentials are missing or wrong")
                    );
                }
                // An open `/v2/` proves nothing, and a wrong password must not look like absence.
                if wants_basic && sent.is_some() && !self.is_refusal(&self.ping(None).await?) {
                    return Err(Error::invalid(
                        "it rejected the credentials for this repository",
                    ));
                }
            }
            // Harbor sends this challenge for its catalog, and for any token that lacks access.
            Scheme::Bearer(endpoint) if wants_basic => {
                if let Some(basic) = self.authorizer.renewed_basic(started).await? {
                    let response = self.redirected(call, Some(&basic)).await?;
                    if !self.is_refusal(&response) {
                        return successful(response).await;
                    }
                    self.authorizer.check_login(&endpoint).await?;
                }
            }
            Scheme::Unknown | Scheme::Open | Scheme::Bearer(_) => {}
        }
        denial
    }

    pub(crate) async fn redirected(
        &self,
        call: &Call,
        mut authorization: Option<&HeaderValue>,
    ) -> Result<Response, Error> {
        self.authorizer.check_unlocked()?;
        let mut url = call.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let is_foreign = url.origin() != self.base.origin();
            // Another host must not be able to direct an authenticated request back here.
            authorization = authorization.filter(|_| !is_foreign);
            let mut request = self.request(call, url, authorization)?;
            if !call.method.is_safe() {
                request = request
                    .header(CONTENT_LENGTH, call.body.len())
                    .body(call.body.clone());
            }
            let mut response = request.send().boxed().await?;
            if is_foreign && is_denial(&response) {
                response = Box::pin(self.answer_foreign(call, response)).await?;
            }
            url = match response.status().as_u16() {
                307 | 308 => location(&response)?,
                301..=303 if call.method.is_safe() => location(&response)?,
                _ => return Ok(response),
            };
        }
        Err(Error::invalid("too many redirects"))
    }

    /// Answers the challenge of a redirect target with an anonymous token of its own.
    async fn answer_foreign(&self, call: &Call, mut response: Response) -> Result<Response, Error> {
        // A CDN that refuses a signed URL says nothing about access to the repository.
        let denied = || Error::invalid("the redirect target denied access");
        if !call.method.is_safe() || response.status() != StatusCode::UNAUTHORIZED {
            return Err(denied());
        }
        let url = response.url().clone();
        for is_rejected in [false, true] {
            let token = self
                .authorizer
                .foreign_header(&url, response.headers(), is_rejected)
                .await;
            let token = match token {
                Ok(Some(token)) => token,
                Err(error) if error.is_transient() => return Err(error),
                Ok(None) | Err(_) => return Err(denied()),
            };
            let request = self.request(call, url.clone(), None)?;
            response = request.header(AUTHORIZATION, token).send().boxed().await?;
            if response.status() != StatusCode::UNAUTHORIZED {
                break;
            }
        }
        Ok(response)
    }

    /// Builds one request. `url` may have been chosen by the registry.
    pub(crate) fn request(
        &self,
        call: &Call,
        url: Url,
        authorization: Option<&HeaderValue>,
    ) -> Result<RequestBuilder, Error> {
        if url.scheme() != "https" && url.scheme() != self.base.scheme() {
            return Err(Error::invalid("it refers to a URL without TLS"));
        }
        let authorization = authorization.filter(|_| url.origin() == self.base.origin());
        let mut request = self.http.request(call.method.clone(), url);
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if self.reads_stored {
            request = request.header(crate::sites::STORED, "true");
        }
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        Ok(request)
    }
}
