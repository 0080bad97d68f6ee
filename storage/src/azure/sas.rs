//! Shared access signatures that allow reading one blob.
//!
//! `object_store` starts a signature at the current second, which Azure rejects whenever its own
//! clock is slightly behind. These signatures start in the past.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, SecondsFormat, Utc};
use http::Method;
use serde::Deserialize;
use tokio::sync::Mutex;
use url::Url;

use super::Options;
use crate::error::{Error, Result};
use crate::rest::{Client, Request, join};

/// Determines which fields are signed.
const VERSION: &str = "2023-11-03";
const CLOCK_SKEW: Duration = Duration::from_secs(5 * 60);
/// How long a user delegation key is reused.
const KEY_REUSE_TIME: Duration = Duration::from_secs(60 * 60);

pub(super) struct Signer {
    account: String,
    container: String,
    endpoint: Url,
    /// The account key, or the latest user delegation key.
    key: Mutex<Option<Arc<Key>>>,
}

struct Key {
    base64: String,
    expiry: DateTime<Utc>,
    /// The signed fields that identify a user delegation key.
    fields: Vec<(&'static str, String)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UserDelegationKey {
    signed_oid: String,
    signed_tid: String,
    signed_start: String,
    signed_expiry: String,
    signed_service: String,
    signed_version: String,
    value: String,
}

impl Signer {
    pub(super) fn new(options: &Options, account_key: Option<String>) -> Self {
        let key = account_key.map(|base64| Key {
            base64,
            expiry: DateTime::<Utc>::MAX_UTC,
            fields: Vec::new(),
        });
        Self {
            account: options.account.clone(),
            container: options.container.clone(),
            endpoint: options.endpoint.clone(),
            key: Mutex::new(key.map(Arc::new)),
        }
    }

    pub(super) async fn url(
        &self,
        client: &Client,
        path: &str,
        valid_for: Duration,
    ) -> Result<Url> {
        let (start, expiry) = (Utc::now() - CLOCK_SKEW, Utc::now() + valid_for);
        let cached = self.key.lock().await.clone();
        let key = if let Some(key) = cached.filter(|key| key.expiry >= expiry) {
            key
        } else {
            let key = Arc::new(
                self.delegation_key(client, start, expiry + KEY_REUSE_TIME)
                    .await?,
            );
            *self.key.lock().await = Some(Arc::clone(&key));
            key
        };
        self.sign(&key, path, &timestamp(start), &timestamp(expiry))
    }

    async fn delegation_key(
        &self,
        client: &Client,
        start: DateTime<Utc>,
        expiry: DateTime<Utc>,
    ) -> Result<Key> {
        let period = format!(
            "<Start>{}</Start><Expiry>{}</Expiry>",
            timestamp(start),
            timestamp(expiry)
        );
        let request = Request::new(Method::POST, join(&self.endpoint, ""))
            .query("restype", "service")
            .query("comp", "userdelegationkey")
            .body(format!(
                r#"<?xml version="1.0" encoding="utf-8"?><KeyInfo>{period}</KeyInfo>"#
            ))
            .header("content-type", "application/xml");
        let response = client.call(request).await?;
        Key::delegated(&response.body, expiry).map_err(|error| response.malformed(error))
    }

    fn sign(&self, key: &Key, path: &str, start: &str, expiry: &str) -> Result<Url> {
        let path = format!("{}/{path}", self.container);
        let resource = format!("/blob/{}/{path}", self.account);
        // Fields without a name are signed, but are not part of the URL.
        let mut fields = vec![
            ("sp", "r"),
            ("st", start),
            ("se", expiry),
            ("", resource.as_str()),
        ];
        fields.extend(
            key.fields
                .iter()
                .map(|(name, value)| (*name, value.as_str())),
        );
        let unset: &[&str] = if key.fields.is_empty() {
            &["si", "sip", "spr"]
        } else {
            &["saoid", "suoid", "scid", "sip", "spr"]
        };
        fields.extend(unset.iter().map(|name| (*name, "")));
        fields.extend([("sv", VERSION), ("sr", "b")]);
        fields.extend(
            ["snapshot", "ses", "rscc", "rscd", "rsce", "rscl", "rsct"].map(|name| (name, "")),
        );
        let values: Vec<_> = fields.iter().map(|(_, value)| *value).collect();
        let secret = BASE64_STANDARD
            .decode(&key.base64)
            .map_err(|_| Error::unavailable("sign URL", "the key is not valid base64"))?;
        let signature = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, &secret),
            values.join("\n").as_bytes(),
        );
        fields.retain(|(name, value)| !name.is_empty() && !value.is_empty());
        let mut url = join(&self.endpoint, &path);
        url.query_pairs_mut()
            .extend_pairs(fields)
            .append_pair("sig", &BASE64_STANDARD.encode(signature));
        Ok(url)
    }
}

impl Key {
    fn delegated(xml: &[u8], expiry: DateTime<Utc>) -> Result<Self, quick_xml::DeError> {
        let key: UserDelegationKey = super::xml::parse(xml)?;
        Ok(Self {
            base64: key.value,
            expiry,
            fields: vec![
                ("skoid", key.signed_oid),
                ("sktid", key.signed_tid),
                ("skt", key.signed_start),
                ("ske", key.signed_expiry),
                ("sks", key.signed_service),
                ("skv", key.signed_version),
            ],
        })
    }
}

fn timestamp(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use object_store::azure::MicrosoftAzureBuilder;

    use super::*;
    use crate::rest::{Anonymous, Retry, tokens};
    use crate::transport::Transport;

    /// Issues the same user delegation key twice, then stops.
    fn key_service() -> Url {
        let response = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n\u{feff}<UserDelegationKey>\
            <SignedOid>o</SignedOid><SignedTid>t</SignedTid>\
            <SignedStart>2020-01-01T00:00:00Z</SignedStart>\
            <SignedExpiry>2099-01-01T00:00:00Z</SignedExpiry><SignedService>b</SignedService>\
            <SignedVersion>2023-11-03</SignedVersion><Value>a2V5</Value></UserDelegationKey>";
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/account", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for stream in listener.incoming().take(2) {
                let (mut stream, mut request, mut byte) = (stream.unwrap(), Vec::new(), [0_u8]);
                while !request.ends_with(b"</KeyInfo>") {
                    stream.read_exact(&mut byte).unwrap();
                    request.push(byte[0]);
                }
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        url.parse().unwrap()
    }

    fn query(url: &Url) -> BTreeMap<String, String> {
        url.query_pairs().into_owned().collect()
    }

    #[tokio::test]
    async fn signature_starts_in_the_past_and_otherwise_matches_object_store() {
        let (transport, valid_for) = (Transport::new(true, None).unwrap(), Duration::from_secs(60));
        let signer = Signer {
            account: "account".to_owned(),
            container: "container".to_owned(),
            endpoint: key_service(),
            key: Mutex::default(),
        };
        let reference = MicrosoftAzureBuilder::new()
            .with_account("account")
            .with_container_name("container")
            .with_endpoint(signer.endpoint.to_string())
            .with_bearer_token_authorization("token")
            .with_http_connector(transport.clone())
            .build()
            .unwrap();
        let expected = query(
            &tokens::signed_url(&reference, "a/b", valid_for)
                .await
                .unwrap(),
        );
        let client = Client::new(transport, Arc::new(Anonymous), Retry::default());
        // The second URL must use the cached key.
        for _ in 0..2 {
            let url = signer.url(&client, "a/b", valid_for).await.unwrap();
            assert!(query(&url)["st"] < timestamp(Utc::now() - Duration::from_secs(60)));
        }
        let key = signer.key.lock().await.clone().unwrap();
        let url = signer.sign(&key, "a/b", &expected["st"], &expected["se"]);
        assert_eq!(query(&url.unwrap()), expected);
    }
}
