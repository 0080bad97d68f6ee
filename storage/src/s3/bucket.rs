//! The bucket, and the state that all requests to it share.

use aws_sdk_s3::Client;

use super::checksum::Checksums;
use super::failure::{RequestError, mapped};
use super::options::Options;
use super::presigner::Presigner;
use super::quirks::Quirks;
use super::versions::Versions;
use super::{client, connector};
use crate::error::{Error, Result};
use crate::transport::Transport;

/// A bucket, and the prefix under which all keys are stored.
#[derive(Debug)]
pub(super) struct Bucket {
    pub(super) client: Client,
    pub(super) transport: Transport,
    pub(super) presigner: Presigner,
    pub(super) quirks: Quirks,
    pub(super) checksums: Checksums,
    pub(super) versions: Versions,
    pub(super) options: Options,
    // Ends with a slash unless it is empty.
    root: String,
}

impl Bucket {
    pub(super) async fn new(options: Options) -> Result<Self> {
        let transport = connector::transport(options.skip_verify)?;
        let (client, presigner) = client::connect(&options, &transport).await?;
        let root = match options.root.as_str() {
            "" => String::new(),
            root => format!("{root}/"),
        };
        Ok(Self {
            client,
            transport,
            presigner,
            quirks: Quirks::of(&options),
            checksums: Checksums::default(),
            versions: Versions::default(),
            options,
            root,
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.options.bucket
    }

    /// Returns the full S3 key of `name`, including the root prefix.
    pub(super) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.root)
    }

    /// The reverse of [`Self::key`].
    pub(super) fn name_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        key.strip_prefix(&self.root)
    }

    /// Describes an action on an object, for errors.
    pub(super) fn subject(&self, action: &str, name: &str) -> String {
        format!("{action} s3://{}/{}{name}", self.options.bucket, self.root)
    }

    pub(super) fn failed<E>(&self, action: &str, name: &str, error: RequestError<E>) -> Error
    where
        E: aws_sdk_s3::error::ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        mapped(self.subject(action, name), error)
    }

    /// Returns whether requests use TLS. TLS protects the body's integrity, so payload signing is
    /// then disabled.
    pub(super) fn is_encrypted(&self) -> bool {
        let endpoint = self.options.endpoint.as_ref();
        endpoint.map_or(self.options.is_secure, |url| url.scheme() == "https")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aws_credential_types::credential_fn::provide_credentials_fn;
    use aws_sdk_s3::config::SharedCredentialsProvider;
    use url::Url;

    use super::*;
    use crate::remote::Backend;
    use crate::s3::Credentials;

    fn options(endpoint: &str) -> Options {
        Options {
            bucket: "b".to_owned(),
            region: Some("r".to_owned()),
            endpoint: Some(Url::parse("http://127.0.0.1:1").unwrap()),
            public_endpoint: Some(Url::parse(endpoint).unwrap()),
            force_path_style: true,
            credentials: Some(Credentials {
                access_key: "a".to_owned(),
                secret_key: "s".to_owned(),
                session_token: None,
            }),
            root: "r".to_owned(),
            is_secure: true,
            skip_verify: false,
            encrypt: false,
            key_id: None,
            storage_class: None,
            object_acl: None,
            use_dual_stack: false,
            accelerate: false,
            user_agent: Some("docker/20 build 1".to_owned()),
            log_requests: false,
            chunk_bytes: 10 << 20,
            buffer_bytes: 64 << 20,
        }
    }

    #[tokio::test]
    async fn a_line_break_in_a_signed_value_is_refused() {
        for (region, key, token) in [("r\n", "a", "t"), ("r", "a\n", "t"), ("r", "a", "t\r")] {
            let mut options = options("http://127.0.0.1:1");
            options.region = Some(region.to_owned());
            options.credentials = Some(Credentials {
                access_key: key.to_owned(),
                secret_key: "s".to_owned(),
                session_token: Some(token.to_owned()),
            });
            let error = Bucket::new(options).await.map(drop).unwrap_err();
            assert!(error.to_string().contains("line break"), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn urls_never_outlive_their_credentials() {
        let expiring = |key: &str, seconds| {
            let expiry = std::time::SystemTime::now() + Duration::from_secs(seconds);
            aws_sdk_s3::config::Credentials::new(key, "s", None, Some(expiry), "test")
        };
        let provider = provide_credentials_fn(move || async move { Ok(expiring("new", 3600)) });
        let provider = SharedCredentialsProvider::new(provider);
        let mut bucket = Bucket::new(options("https://cdn.example.com"))
            .await
            .unwrap();
        let wanted = Duration::from_secs(1200);
        bucket.presigner = Presigner::new(provider.clone(), expiring("old", 600));
        let url = bucket.signed_url("x", wanted).await.unwrap().unwrap();
        assert!(url.as_str().contains("X-Amz-Expires=5"), "{url}");
        bucket.presigner = Presigner::new(provider, expiring("old", 20));
        assert_eq!(bucket.signed_url("x", wanted).await.unwrap(), None);
        tokio::time::advance(Duration::from_secs(30)).await;
        let url = bucket.signed_url("x", wanted).await.unwrap().unwrap();
        assert!(url.as_str().contains("Credential=new"), "{url}");
        assert!(url.as_str().contains("X-Amz-Expires=1200"), "{url}");
    }

    #[tokio::test]
    async fn signed_urls_keep_the_path_of_the_endpoint() {
        for (endpoint, expected) in [
            ("https://cdn.example.com", "/b/r/objects/x"),
            ("https://cdn.example.com/", "/b/r/objects/x"),
            ("https://cdn.example.com/s3", "/s3/b/r/objects/x"),
            ("https://cdn.example.com/s3/", "/s3/b/r/objects/x"),
        ] {
            let bucket = Bucket::new(options(endpoint)).await.unwrap();
            let signed = bucket
                .signed_url("objects/x", Duration::from_secs(60))
                .await;
            assert_eq!(signed.unwrap().unwrap().path(), expected, "{endpoint}");
        }
    }
}
