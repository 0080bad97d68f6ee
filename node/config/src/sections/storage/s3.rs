//! The `storage.s3` and `storage.s3aws` sections: the bucket and how to reach it.
//!
//! Names and defaults are Distribution's, with the addition of `buffermemory`. Checks that need the
//! store, such as whether the bucket exists, are not done here.
//!
//! Invariant: no error or warning contains a secret.

use roadstead_storage::limits::PART_BYTES_MIN;
use roadstead_storage::s3::{Credentials, Options};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::parameters::{BufferMemory, NO_COPY, Root, UserAgent, endpoint};
use crate::limits::S3_CHUNK_BYTES_MAX;
use crate::reading::typed::unsupported;
use crate::reading::{As, Place, form, text_form};
use crate::values::{SizeText, size};

/// The signing region for a custom endpoint with no configured region. S3-compatible stores accept
/// it.
const REGION_OF_ENDPOINTS: &str = "us-east-1";

/// Archive storage classes, whose objects must be restored before they can be read.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "name", "unset" = "blank", "ignored" = {
    "multipartcopychunksize": NO_COPY,
    "multipartcopymaxconcurrency": NO_COPY,
    "multipartcopythresholdsize": NO_COPY,
}))]
pub(super) struct Keys {
    /// Bucket name or access point ARN.
    #[serde(with = "As::<Bucket>")]
    bucket: String,
    /// Region of the bucket.
    #[serde(with = "As::<Option<Name>>")]
    #[schemars(extend("otherwise" = "from the AWS environment; `us-east-1` with `regionendpoint`"))]
    region: Option<String>,
    /// URL of an S3-compatible service.
    regionendpoint: Option<String>,
    /// URL that clients are redirected to, if they cannot reach `regionendpoint`.
    redirectendpoint: Option<String>,
    /// Use path-style bucket addressing.
    forcepathstyle: bool,
    /// Prefix of all object keys, up to 512 bytes.
    #[serde(with = "As::<Root>")]
    rootdirectory: String,
    /// Access key ID.
    #[serde(with = "As::<Option<Secret>>")]
    #[schemars(extend("otherwise" = "the AWS credential chain"))]
    accesskey: Option<String>,
    /// Secret access key.
    #[serde(with = "As::<Option<Secret>>")]
    secretkey: Option<String>,
    /// Session token for temporary credentials.
    #[serde(with = "As::<Option<Secret>>")]
    sessiontoken: Option<String>,
    /// Use HTTPS for endpoints without a scheme.
    #[schemars(extend("default" = true))]
    secure: bool,
    /// Skip TLS certificate verification.
    skipverify: bool,
    /// Request server-side encryption.
    encrypt: bool,
    /// KMS key ID. Requires `encrypt`.
    #[serde(with = "As::<Option<Name>>")]
    keyid: Option<String>,
    /// Storage class of new objects, or `NONE`. Archive classes are refused.
    #[serde(with = "As::<Option<Class>>")]
    storageclass: Option<String>,
    /// Canned ACL of new objects.
    #[schemars(extend("default" = "private", "enum" = [
        "private", "public-read", "public-read-write", "authenticated-read", "aws-exec-read",
        "bucket-owner-read", "bucket-owner-full-control",
    ]))]
    objectacl: String,
    /// Initial multipart part size, `5MiB` to `5GiB`.
    #[serde(with = "As::<Chunk>")]
    #[schemars(extend("default" = "10MiB"))]
    chunksize: u64,
    #[serde(rename = "..memory")]
    memory: BufferMemory,
    /// Use S3 Transfer Acceleration.
    accelerate: bool,
    /// Use AWS dual-stack endpoints.
    usedualstack: bool,
    /// Only `false` is supported.
    usefipsendpoint: bool,
    /// `false` is ignored with a warning.
    #[schemars(extend("default" = true))]
    v4auth: bool,
    /// User agent for S3 requests.
    #[serde(with = "As::<Option<UserAgent>>")]
    useragent: Option<String>,
    /// `debug` logs S3 requests.
    #[serde(with = "As::<LogsRequests>")]
    #[schemars(extend("default" = "off"))]
    loglevel: bool,
}

text_form!(Bucket => String, "the name of a bucket", |text| {
    let is_arn = text.starts_with("arn:");
    (is_graphic(text) && (is_arn || !text.contains(['/', ':']))).then(|| text.to_owned())
});

text_form!(Name => String, "a name without spaces", |text| is_graphic(text).then(|| text.to_owned()));

form!(Secret: String => String, |text| {
    let problem = "contains white space or non-printable characters";
    is_graphic(&text).then_some(text).ok_or(problem.to_owned())
});

text_form!(
    /// Stores define their own classes, so unknown names are accepted.
    Class => String, "a non-archive storage class, or NONE", |text| {
        let class = text.to_ascii_uppercase();
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
        (!ARCHIVES.contains(&class.as_str()) && class.bytes().all(fits)).then_some(class)
    }
);

form!(Chunk: SizeText => u64, |text| {
    let bytes = size::bytes(&text.0).filter(|it| (PART_BYTES_MIN..=S3_CHUNK_BYTES_MAX).contains(it));
    bytes.ok_or("expected a size from 5MiB to 5GiB, for example 10MiB".to_owned())
});

text_form!(LogsRequests => bool, "off or debug", |text| match text.to_ascii_lowercase().as_str() {
    // YAML reads `off` as a boolean, so other spellings of false are accepted too.
    "off" | "false" | "no" => Some(false),
    "debug" | "debugwithsigning" | "debugwithhttpbody" | "debugwithrequestretries"
    | "debugwithrequesterrors" | "debugwitheventstreambody" => Some(true),
    _ => None,
});

fn is_graphic(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

impl Keys {
    pub(super) fn finish(self, at: &Place<'_>) -> Option<Options> {
        let url = |key, text: &Option<String>| at.check(key, endpoint(text.as_ref()?, self.secure));
        let endpoint = url("regionendpoint", &self.regionendpoint);
        let public_endpoint = url("redirectendpoint", &self.redirectendpoint);
        self.check(at, endpoint.as_ref());
        let region_of_endpoint = endpoint.as_ref().map(|_| REGION_OF_ENDPOINTS.to_owned());
        Some(Options {
            credentials: self.credentials(at),
            bucket: self.bucket,
            region: self.region.or(region_of_endpoint),
            endpoint,
            public_endpoint,
            force_path_style: self.forcepathstyle,
            root: self.rootdirectory,
            is_secure: self.secure,
            skip_verify: self.skipverify,
            encrypt: self.encrypt,
            key_id: self.keyid,
            storage_class: self.storageclass.filter(|class| class != "NONE"),
            // It is the default anyway, and stores without ACLs reject any.
            object_acl: Some(self.objectacl).filter(|acl| acl != "private"),
            use_dual_stack: self.usedualstack,
            accelerate: self.accelerate,
            user_agent: self.useragent,
            log_requests: self.loglevel,
            chunk_bytes: self.chunksize,
            buffer_bytes: self.memory.bytes(at, self.chunksize)?,
        })
    }

    /// Reports settings that are not implemented, conflict, or have no effect in combination.
    fn check(&self, at: &Place<'_>, endpoint: Option<&Url>) {
        if !self.v4auth {
            at.note(
                "v4auth",
                "is ignored: requests always use AWS signature version 4",
            );
        }
        if self.usefipsendpoint {
            at.refuse(
                "usefipsendpoint",
                unsupported("requests would use non-FIPS endpoints"),
            );
        }
        for (is_set, key) in [
            (self.accelerate, "accelerate"),
            (self.usedualstack, "usedualstack"),
        ] {
            if is_set && endpoint.is_some() {
                let problem = "applies only to AWS and cannot be combined with";
                at.refuse(key, format!("{problem} {at}.regionendpoint"));
            }
        }
        if self.accelerate && self.forcepathstyle {
            at.refuse(
                "accelerate",
                format!("cannot be combined with {at}.forcepathstyle"),
            );
        }
        if self.keyid.is_some() && !self.encrypt {
            at.note("keyid", format!("has no effect without {at}.encrypt: true"));
        }
        if endpoint.map(Url::scheme) == Some("http") && self.secure && at.has("secure") {
            let problem = format!("has no effect because {at}.regionendpoint specifies http");
            at.note("secure", problem);
        }
    }

    /// Setting only one key is an error, because the driver would silently use another identity.
    fn credentials(&self, at: &Place<'_>) -> Option<Credentials> {
        let keys = [
            ("accesskey", &self.accesskey),
            ("secretkey", &self.secretkey),
            ("sessiontoken", &self.sessiontoken),
        ];
        let (found, _) = keys.iter().find(|(_, value)| value.is_some())?;
        if let Some((absent, _)) = keys[..2].iter().find(|(_, value)| value.is_none()) {
            let problem = format!(
                "is set without {at}.{absent}; set both, or neither to use the AWS credential chain \
                 (environment, profile, role)"
            );
            at.refuse(found, problem);
        }
        Some(Credentials {
            access_key: self.accesskey.clone()?,
            secret_key: self.secretkey.clone()?,
            session_token: self.sessiontoken.clone(),
        })
    }
}
