//! CloudFront signed URLs, with a canned policy and RSA with SHA-256.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::Utc;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use url::Url;

use super::aws_ranges::{AwsRanges, IpFilter};
use crate::error::{Cause, Error, Result};
use crate::path::ObjectKey;
use crate::rest::{encode_path, join};

/// The options of the `cloudfront` middleware.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloudFront {
    /// `baseurl`: the distribution, whose origin is the root of the bucket.
    pub base_url: Url,
    /// The S3 driver's `rootdirectory`.
    pub root: String,
    /// `privatekey`: the path of an RSA key in PEM format.
    pub private_key: PathBuf,
    /// `keypairid`.
    pub key_pair_id: String,
    /// `duration`: the longest that a URL is valid.
    pub duration: Duration,
    /// `ipfilteredby`: which clients go directly to S3.
    pub ip_filter: Option<IpFilter>,
}

#[derive(Debug)]
pub(super) struct Signer {
    options: Box<CloudFront>,
    key: RsaKeyPair,
    direct: Option<AwsRanges>,
}

impl Signer {
    pub(super) fn new(options: Box<CloudFront>) -> Result<Self> {
        let key = load_key(&options.private_key).map_err(|source| {
            let reason = format!("cannot load privatekey {}", options.private_key.display());
            Error::misconfigured("cloudfront middleware", reason, Some(source))
        })?;
        let direct = options
            .ip_filter
            .clone()
            .map(AwsRanges::watch)
            .transpose()?;
        Ok(Self {
            options,
            key,
            direct,
        })
    }

    pub(super) fn is_bypassed_by(&self, client: Option<IpAddr>) -> bool {
        let both = self.direct.as_ref().zip(client);
        both.is_some_and(|(ranges, client)| ranges.contains(client))
    }

    pub(super) fn sign(&self, key: &ObjectKey, valid_for: Duration) -> Result<Url> {
        let options = &self.options;
        let mut url = join(&join(&options.base_url, &options.root), key.as_str());
        let expires = (Utc::now() + valid_for.min(options.duration)).timestamp();
        // CloudFront rebuilds this exact text from the URL.
        let condition = format!(r#"{{"DateLessThan":{{"AWS:EpochTime":{expires}}}}}"#);
        let policy = format!(r#"{{"Statement":[{{"Resource":"{url}","Condition":{condition}}}]}}"#);
        let mut signature = vec![0; self.key.public_modulus_len()];
        self.key
            .sign(
                &RSA_PKCS1_SHA256,
                &SystemRandom::new(),
                policy.as_bytes(),
                &mut signature,
            )
            .map_err(|error| Error::unavailable("sign CloudFront URL", error))?;
        let signature = BASE64_STANDARD
            .encode(signature)
            .replace('+', "-")
            .replace('=', "_")
            .replace('/', "~");
        let id = encode_path(&options.key_pair_id);
        url.set_query(Some(&format!(
            "Expires={expires}&Signature={signature}&Key-Pair-Id={id}&Hash-Algorithm=SHA256"
        )));
        Ok(url)
    }
}

fn load_key(path: &Path) -> Result<RsaKeyPair, Cause> {
    let pem = roadstead_tls::normalize(&fs::read(path)?);
    let key = match PrivateKeyDer::from_pem_slice(pem.as_bytes()) {
        Ok(PrivateKeyDer::Pkcs1(key)) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok(),
        Ok(PrivateKeyDer::Pkcs8(key)) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok(),
        _ => None,
    };
    key.ok_or_else(|| "expected an unencrypted RSA private key in PEM format".into())
}
