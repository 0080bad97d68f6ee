//! Temporary URLs: Swift's signed downloads.

use std::time::Duration;

use aws_lc_rs::hmac;
use chrono::Utc;
use http::Method;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;

use super::Options;
use crate::error::Result;
use crate::rest::{Client, Request, join};
use crate::secret::Secret;

const CONTAINER_KEYS: [&str; 2] = [
    "x-container-meta-temp-url-key",
    "x-container-meta-temp-url-key-2",
];
const ACCOUNT_KEYS: [&str; 2] = [
    "x-account-meta-temp-url-key",
    "x-account-meta-temp-url-key-2",
];

pub(super) struct Signer(hmac::Key);

impl Signer {
    /// Uses the configured key, installing it on the container if necessary, or else an existing
    /// one. No key is generated: nodes that start together would overwrite each other's.
    pub(super) async fn discover(
        client: &Client,
        account: &Url,
        options: &Options,
        info: &Value,
    ) -> Result<Option<Self>> {
        let url = join(account, &options.container);
        let container = client.call(Request::new(Method::HEAD, url.clone())).await?;
        // A user with access to one container may lack permission to read the account.
        let account = client
            .send(Request::new(Method::HEAD, account.clone()))
            .await?;
        let installed = [
            CONTAINER_KEYS.map(|name| container.header(name)),
            ACCOUNT_KEYS.map(|name| account.header(name)),
        ];
        let installed: Vec<_> = installed.into_iter().flatten().flatten().collect();
        let configured = options.temp_url_key.as_ref().map(Secret::expose);
        let Some(key) = configured.or(installed.first().copied()) else {
            return Ok(None);
        };
        if !installed.contains(&key) {
            let request = Request::new(Method::POST, url).header(CONTAINER_KEYS[0], key);
            // If this is forbidden, the startup check reports that signed URLs do not work.
            client.send(request).await?;
        }
        // Servers that predate SHA-256 announce temporary URLs without a list of digests.
        let digests = info["tempurl"]["allowed_digests"].as_array();
        let allows = |name: &str| digests.is_some_and(|all| all.iter().any(|one| one == name));
        let algorithm = if allows("sha256") || info["tempurl"].is_null() {
            hmac::HMAC_SHA256
        } else if allows("sha512") {
            hmac::HMAC_SHA512
        } else {
            hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY
        };
        Ok(Some(Self(hmac::Key::new(algorithm, key.as_bytes()))))
    }

    pub(super) fn sign(&self, mut url: Url, valid_for: Duration) -> Url {
        let expires = (Utc::now() + valid_for).timestamp();
        let path = percent_decode_str(url.path()).decode_utf8_lossy();
        // A reverse proxy may add a path prefix that Swift never sees.
        let path = &path[path.find("/v1/").unwrap_or(0)..];
        let signature = hmac::sign(&self.0, format!("GET\n{expires}\n{path}").as_bytes());
        let hex: String = signature
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        url.set_query(Some(&format!(
            "temp_url_sig={hex}&temp_url_expires={expires}"
        )));
        url
    }
}
