//! Builds the SDK client from the settings.

use aws_credential_types::provider::ProvideCredentials;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::{ClassifyRetry, ReconnectMode, RetryAction, RetryConfig};
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{
    AppName, BehaviorVersion, Builder, Credentials, Region, RequestChecksumCalculation,
    ResponseChecksumValidation, SharedCredentialsProvider, SharedHttpClient,
    StalledStreamProtectionConfig,
};
use aws_smithy_runtime_api::client::interceptors::context::InterceptorContext;
use tokio::time::timeout;
use url::Url;

use super::connector::http_client;
use super::options::Options;
use super::presigner::Presigner;
use crate::error::{Cause, Error, Result};
use crate::limits::{
    STORE_ATTEMPT_TIME, STORE_ATTEMPTS_MAX, STORE_BACKOFF_MAX, STORE_OPERATION_TIME,
};
use crate::transport::Transport;

/// The region used if an endpoint is configured without one. AWS requires this value; other servers
/// accept any.
const REGION_OF_ENDPOINTS: &str = "us-east-1";

/// Retries requests that conflict with another request, which the SDK does not do by default.
///
/// S3 returns 409 for concurrent writes, and versitygw returns it when it deletes the last object
/// in a directory to which another object is being written. No other client uses the registry's
/// keys, so the conflict is transient.
#[derive(Debug)]
struct Conflicts;

impl ClassifyRetry for Conflicts {
    fn classify_retry(&self, context: &InterceptorContext) -> RetryAction {
        match context.response() {
            Some(response) if response.status().as_u16() == 409 => RetryAction::transient_error(),
            _ => RetryAction::NoActionIndicated,
        }
    }

    fn name(&self) -> &'static str {
        "conflicts"
    }
}

/// Builds the client, after checking that credentials can be obtained.
pub(super) async fn connect(
    options: &Options,
    transport: &Transport,
) -> Result<(Client, Presigner)> {
    let http = http_client(transport.clone(), options.log_requests);
    let (region, provider) = region_and_credentials(options, &http).await?;
    let credentials = timeout(STORE_OPERATION_TIME, provider.provide_credentials()).await;
    let credentials = credentials
        .map_err(|elapsed| no_credentials(Some(elapsed.into())))?
        .map_err(|error| no_credentials(Some(error.into())))?;
    check_header_values(&region, &credentials)?;
    let builder = builder(options, &region)?
        .http_client(http)
        .region(Region::new(region))
        .credentials_provider(provider.clone());
    let presigner = Presigner::new(provider, credentials);
    Ok((Client::from_conf(builder.build()), presigner))
}

/// Refuses values that do not fit into a header, because the SDK panics when it signs with them.
fn check_header_values(region: &str, credentials: &Credentials) -> Result<()> {
    let token = credentials.session_token().unwrap_or_default();
    for (name, variable, value) in [
        ("region", "AWS_REGION", region),
        (
            "access key",
            "AWS_ACCESS_KEY_ID",
            credentials.access_key_id(),
        ),
        ("session token", "AWS_SESSION_TOKEN", token),
    ] {
        if value.contains(char::is_control) {
            return Err(unsuitable(format!(
                "the {name} contains a line break or another control character; remove it from \
                 its source, such as {variable}"
            )));
        }
    }
    Ok(())
}

fn no_credentials(source: Option<Cause>) -> Error {
    let reason = "no credentials found; set storage.s3.accesskey and storage.s3.secretkey, select \
                  a profile with AWS_PROFILE, or attach an IAM role";
    Error::misconfigured("storage.s3", reason, source)
}

fn unsuitable(reason: impl Into<String>) -> Error {
    Error::Unsuitable {
        subject: "storage.s3".to_owned(),
        reason: reason.into(),
        source: None,
    }
}

/// Formats an endpoint for the SDK, which appends the bucket name directly. A non-empty path
/// therefore gets a trailing slash.
pub(super) fn endpoint_text(endpoint: &Url) -> String {
    match endpoint.as_str().trim_end_matches('/') {
        text if endpoint.path().trim_end_matches('/').is_empty() => text.to_owned(),
        text => format!("{text}/"),
    }
}

/// Converts `useragent` to an app name that the SDK accepts. Distribution allows any text there.
fn app_name(text: &str) -> String {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
    let replaced = text.chars().map(|c| if allowed(c) { c } else { '-' });
    replaced.collect()
}

/// Returns the configured region and credentials, falling back to the default AWS provider chains.
async fn region_and_credentials(
    options: &Options,
    http: &SharedHttpClient,
) -> Result<(String, SharedCredentialsProvider)> {
    let given = options.credentials.as_ref().map(|given| {
        SharedCredentialsProvider::new(Credentials::new(
            &given.access_key,
            &given.secret_key,
            given.session_token.clone(),
            None,
            "configuration",
        ))
    });
    let of_endpoint = options
        .endpoint
        .as_ref()
        .map(|_| REGION_OF_ENDPOINTS.to_owned());
    let region = options.region.clone().or(of_endpoint);
    let (region, credentials) = match (region, given) {
        (Some(region), Some(credentials)) => return Ok((region, credentials)),
        missing => missing,
    };
    let mut loader = aws_config::defaults(behavior()).http_client(http.clone());
    if let Some(region) = &region {
        loader = loader.region(Region::new(region.clone()));
    }
    let found = loader.load().await;
    let region = region.or_else(|| found.region().map(ToString::to_string));
    let region = region.ok_or_else(|| {
        unsuitable("no region configured; set storage.s3.region, for example eu-central-1")
    })?;
    let credentials = credentials.or_else(|| found.credentials_provider());
    let credentials = credentials.ok_or_else(|| no_credentials(None))?;
    Ok((region, credentials))
}

#[expect(
    deprecated,
    reason = "later versions give up sooner on a failing store, and add a read timeout to ours"
)]
fn behavior() -> BehaviorVersion {
    BehaviorVersion::v2026_01_12()
}

pub(super) fn retries(attempts: u32) -> RetryConfig {
    RetryConfig::standard()
        .with_max_attempts(attempts)
        .with_max_backoff(STORE_BACKOFF_MAX)
        // The SDK cannot close the transport's connections, and logs an error whenever it tries.
        .with_reconnect_mode(ReconnectMode::ReuseAllConnections)
}

fn builder(options: &Options, region: &str) -> Result<Builder> {
    let timeouts = TimeoutConfig::builder()
        .operation_attempt_timeout(STORE_ATTEMPT_TIME)
        .operation_timeout(STORE_OPERATION_TIME);
    let mut builder = Builder::new()
        .behavior_version(behavior())
        .force_path_style(options.force_path_style)
        .use_dual_stack(options.use_dual_stack)
        .accelerate(options.accelerate)
        .disable_s3_express_session_auth(true)
        // Several servers reject the body framing that AWS's newer checksums use.
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        // Presigned URLs cannot be corrected for clock skew, so a wrong clock must cause an error.
        .disable_clock_skew_correction(true)
        // A slow client would look like a stalled store. The reader has its own timeout.
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        .timeout_config(timeouts.build())
        .retry_config(retries(STORE_ATTEMPTS_MAX))
        .retry_classifier(Conflicts);
    if let Some(endpoint) = &options.endpoint {
        builder = builder.endpoint_url(endpoint_text(endpoint));
    } else if !options.is_secure {
        builder = builder.endpoint_url(format!("http://s3.{region}.amazonaws.com"));
    }
    if let Some(name) = &options.user_agent {
        let name = AppName::new(app_name(name));
        let name = name.map_err(|_| unsuitable("useragent is empty".to_owned()))?;
        builder = builder.app_name(name);
    }
    Ok(builder)
}
