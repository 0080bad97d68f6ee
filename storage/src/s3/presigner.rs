//! Presigned download URLs.
//!
//! A URL stops working when the credentials that signed it expire, and the SDK uses credentials
//! until their last seconds. This module therefore keeps its own copy and renews it early.

use std::time::{Duration, SystemTime};

use aws_credential_types::provider::ProvideCredentials;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::interceptors::BeforeTransmitInterceptorContextMut;
use aws_sdk_s3::config::{
    ConfigBag, Credentials, Intercept, RuntimeComponents, SharedCredentialsProvider,
};
use aws_sdk_s3::presigning::PresigningConfig;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use url::{Position, Url};

use super::bucket::Bucket;
use super::client::endpoint_text;
use crate::error::Cause;
use crate::limits::STORE_CONNECT_TIME;

/// Blobs are streamed while the credentials expire sooner than this.
const VALIDITY_MIN: Duration = Duration::from_secs(5 * 60);
/// Time between renewals: providers return the same credentials until they rotate.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Presigner {
    provider: SharedCredentialsProvider,
    /// Whether `redirectendpoint` replaces the whole host instead of following the bucket name.
    replaces_host: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    credentials: Credentials,
    fetched: Instant,
    client: Option<Client>,
}

impl State {
    /// Returns how long a URL signed now would be valid, up to `wanted`.
    fn validity(&self, wanted: Duration) -> Duration {
        self.credentials.expiry().map_or(wanted, |expiry| {
            wanted.min(expiry.duration_since(SystemTime::now()).unwrap_or_default())
        })
    }
}

impl Presigner {
    pub(super) fn new(provider: SharedCredentialsProvider, credentials: Credentials) -> Self {
        let state = State {
            credentials,
            fetched: Instant::now(),
            client: None,
        };
        Self {
            provider,
            replaces_host: false,
            state: Mutex::new(state),
        }
    }

    /// Returns a presigned URL, or `None` if it would expire too soon.
    pub(super) async fn url(
        &self,
        bucket: &Bucket,
        name: &str,
        wanted: Duration,
    ) -> Result<Option<Url>, Cause> {
        let mut state = self.state.lock().await;
        // Credentials without an expiry may still be rotated in a profile file.
        let is_due = state.credentials.expiry().is_none() || state.validity(wanted) < wanted;
        if is_due && state.fetched.elapsed() >= RENEWAL_INTERVAL {
            state.fetched = Instant::now();
            state.credentials =
                timeout(STORE_CONNECT_TIME, self.provider.provide_credentials()).await??;
            state.client = None;
        }
        let validity = state.validity(wanted);
        if validity < wanted.min(VALIDITY_MIN) {
            return Ok(None);
        }
        let credentials = state.credentials.clone();
        let client = state
            .client
            .get_or_insert_with(|| self.client(bucket, credentials));
        let get = client
            .get_object()
            .bucket(bucket.name())
            .key(bucket.key(name));
        drop(state);
        let signed = get
            .presigned(PresigningConfig::expires_in(validity)?)
            .await?;
        Ok(Some(Url::parse(signed.uri())?))
    }

    fn client(&self, bucket: &Bucket, credentials: Credentials) -> Client {
        let config = bucket
            .client
            .config()
            .to_builder()
            .credentials_provider(credentials);
        let config = match &bucket.options.public_endpoint {
            Some(public) if self.replaces_host => config.interceptor(ReplaceHost(public.clone())),
            Some(public) => config.endpoint_url(endpoint_text(public)),
            None => config,
        };
        Client::from_conf(config.build())
    }

    fn set_replaces_host(&mut self, replaces_host: bool) {
        self.replaces_host = replaces_host;
        self.state.get_mut().client = None;
    }
}

/// Decides what `redirectendpoint` means without path style, by downloading a test object.
///
/// It may name the service, with buckets as subdomains, or one bucket, as in Distribution.
pub(super) async fn detect_host_style(bucket: &mut Bucket, name: &str, content: &[u8]) {
    let public = bucket.options.public_endpoint.as_ref();
    let Some(public) = public.filter(|_| !bucket.options.force_path_style) else {
        return;
    };
    let names_bucket = public
        .authority()
        .starts_with(&format!("{}.", bucket.name()));
    for replaces_host in [names_bucket, !names_bucket] {
        bucket.presigner.set_replaces_host(replaces_host);
        if let Ok(Some(url)) = bucket
            .presigner
            .url(bucket, name, Duration::from_secs(60))
            .await
            && bucket.transport.serves(&url, content).await
        {
            return;
        }
    }
    bucket.presigner.set_replaces_host(names_bucket);
    tracing::warn!(
        bucket_as_subdomain = !names_bucket,
        "cannot verify storage.s3.redirectendpoint from this node; check that clients can pull"
    );
}

#[derive(Debug)]
struct ReplaceHost(Url);

impl Intercept for ReplaceHost {
    fn name(&self) -> &'static str {
        "replace host"
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), Cause> {
        let url = Url::parse(context.request().uri())?;
        let base = self.0.as_str().trim_end_matches('/');
        let replaced = format!("{base}{}", &url[Position::BeforePath..]);
        Ok(context.request_mut().set_uri(replaced)?)
    }
}
