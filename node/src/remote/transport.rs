//! Sends requests, with authentication, redirects, retries and `Retry-After`.

use bytes::Bytes;
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use roadstead_proto::RepositoryName;
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use super::limits::{PAUSE_AWAITED, REDIRECTS_MAX, RESPONSE_TIMEOUT, RETRIES, RETRY_DELAY};
use super::response::{location, successful};
use super::{Client, Error};
use crate::runtime::lock;

/// A request that can be sent repeatedly.
pub(super) struct Call {
    method: Method,
    pub(super) url: Url,
    /// The token scopes, separated by spaces.
    pub(super) scope: String,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Bytes,
}

impl Client {
    /// A request for `/v2/<path>`.
    pub(super) fn call_with_scope(&self, method: Method, path: &str, scope: String) -> Call {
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
    pub(super) fn call(&self, method: Method, name: &RepositoryName, path: &str) -> Call {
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
    pub(super) async fn send(&self, call: &Call) -> Result<Response, Error> {
        let mut retries = 0;
        loop {
            let pause = lock(self.resume(call)).saturating_duration_since(Instant::now());
            if pause > PAUSE_AWAITED {
                return Err(Error::Throttled(pause));
            } else if !pause.is_zero() {
                sleep(pause).await;
            }
            let attempt = timeout(RESPONSE_TIMEOUT, Box::pin(self.authenticated(call)));
            let error = match attempt.await.map_err(|_| Error::timeout())? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            self.note_pause(call, &error);
            // Repeating a wrong password can lock the account.
            if retries == RETRIES || !error.is_transient() || matches!(error, Error::Login(_)) {
                return Err(error);
            }
            sleep(RETRY_DELAY * retries).await;
            retries += 1;
        }
    }

    /// Whether the registry responds to `/v2/`. Sends no credentials.
    pub(crate) async fn is_reachable(&self) -> bool {
        let call = self.call_with_scope(Method::GET, "", String::new());
        let response = timeout(RESPONSE_TIMEOUT, Box::pin(self.redirected(&call, None))).await;
        matches!(response, Ok(Ok(it)) if matches!(it.status().as_u16(), 200 | 401))
    }

    fn resume(&self, call: &Call) -> &std::sync::Mutex<Instant> {
        match call.url.path().rsplit('/').nth(1) {
            Some("manifests") => &self.manifests_resume,
            _ => &self.others_resume,
        }
    }

    pub(super) fn note_pause(&self, call: &Call, error: &Error) {
        if let Error::Throttled(pause) = error {
            let mut resume = lock(self.resume(call));
            *resume = (Instant::now() + *pause).max(*resume);
        }
    }

    async fn authenticated(&self, call: &Call) -> Result<Response, Error> {
        // A challenge from a redirect target is never answered.
        let is_challenge = |response: &Response| {
            response.status() == StatusCode::UNAUTHORIZED
                && response.url().origin() == self.base.origin()
        };
        let sent = self.authorizer.header(&call.scope).await?;
        let mut response = self.redirected(call, sent.as_ref()).await?;
        if is_challenge(&response) {
            self.authorizer
                .challenged(&call.scope, sent.as_ref(), response.headers())
                .await?;
            let renewed = self.authorizer.header(&call.scope).await?;
            if renewed != sent {
                response = self.redirected(call, renewed.as_ref()).await?;
            }
            if is_challenge(&response) && !self.authorizer.uses_tokens() {
                return Err(Error::Login(
                    "the credentials are missing or wrong".to_owned(),
                ));
            }
        }
        let is_redirected = response.url().origin() != self.base.origin();
        match successful(response).await {
            // A CDN that refuses a signed URL says nothing about access to the repository.
            Err(error) if is_redirected && error.is_denied() => {
                Err(Error::invalid("the redirect target denied access"))
            }
            result => result,
        }
    }

    async fn redirected(
        &self,
        call: &Call,
        mut authorization: Option<&HeaderValue>,
    ) -> Result<Response, Error> {
        let mut url = call.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            // Another host must not be able to direct an authenticated request back here.
            authorization = authorization.filter(|_| url.origin() == self.base.origin());
            let mut request = self.request(call, url, authorization)?;
            if !call.method.is_safe() {
                request = request
                    .header(CONTENT_LENGTH, call.body.len())
                    .body(call.body.clone());
            }
            let response = request.send().await?;
            url = match response.status().as_u16() {
                307 | 308 => location(&response)?,
                301..=303 if call.method.is_safe() => location(&response)?,
                _ => return Ok(response),
            };
        }
        Err(Error::invalid("too many redirects"))
    }

    /// Builds one request. `url` may have been chosen by the registry.
    pub(super) fn request(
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
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        Ok(request)
    }
}
