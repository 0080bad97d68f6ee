//! The `storage.s3` and `storage.s3aws` sections: the bucket and how to reach it.
//!
//! Names and defaults are Distribution's, with the addition of `buffermemory`. Checks that need the
//! store, such as whether the bucket exists, are not done here.
//!
//! Invariant: no error or warning contains a secret.

use roadstead_storage::limits::{BUFFER_BYTES_DEFAULT, PART_BYTES_DEFAULT, PART_BYTES_MIN};
use roadstead_storage::s3::{Credentials, Options};
use url::Url;

use super::limits::S3_CHUNK_BYTES_MAX;
use super::parameters::{
    ROOT, address, flag, name, parsed, printable, report_error, root, text, warn,
};
use super::reader::{Expected, Section, expected};
use super::schema::Key;
use super::size;
use super::unsupported;

/// The keys of `storage.s3`.
pub(super) const KEYS: &[Key] = &[
    Key::string("bucket", "Bucket name or access point ARN. Required."),
    Key::string("region", "Region of the bucket.")
        .default("from the AWS environment; `us-east-1` with `regionendpoint`"),
    Key::string("regionendpoint", "URL of an S3-compatible service."),
    Key::string(
        "redirectendpoint",
        "URL that clients are redirected to, if they cannot reach `regionendpoint`.",
    ),
    Key::boolean("forcepathstyle", "Use path-style bucket addressing.").default("false"),
    Key::string(
        "rootdirectory",
        "Prefix of all object keys, up to 512 bytes.",
    ),
    Key::string("accesskey", "Access key ID.").default("the AWS credential chain"),
    Key::string("secretkey", "Secret access key."),
    Key::string("sessiontoken", "Session token for temporary credentials."),
    Key::boolean("secure", "Use HTTPS for endpoints without a scheme.").default("true"),
    Key::boolean("skipverify", "Skip TLS certificate verification.").default("false"),
    Key::boolean("encrypt", "Request server-side encryption.").default("false"),
    Key::string("keyid", "KMS key ID. Requires `encrypt`."),
    Key::string(
        "storageclass",
        "Storage class of new objects, or `NONE`. Archive classes are refused.",
    ),
    Key::string("objectacl", "Canned ACL of new objects.").default("private"),
    Key::size(
        "chunksize",
        "Initial multipart part size, `5MiB` to `5GiB`.",
    )
    .default("10MiB"),
    Key::size(
        "buffermemory",
        "Memory for upload buffers; at least twice `chunksize`.",
    )
    .default("256MiB"),
    Key::boolean("accelerate", "Use S3 Transfer Acceleration.").default("false"),
    Key::boolean("usedualstack", "Use AWS dual-stack endpoints.").default("false"),
    Key::boolean("usefipsendpoint", "Only `false` is supported.").default("false"),
    Key::boolean("v4auth", "`false` is ignored with a warning.").default("true"),
    Key::string("useragent", "User agent for S3 requests."),
    Key::string("loglevel", "`debug` logs S3 requests.").default("off"),
    Key::ignored("multipartcopychunksize", NO_COPY),
    Key::ignored("multipartcopymaxconcurrency", NO_COPY),
    Key::ignored("multipartcopythresholdsize", NO_COPY),
];

const BUCKET: Expected = expected("the name of a bucket", "registry");
const CHUNK: Expected = expected("a size from 5MiB to 5GiB", "10MiB");
const BUFFER: Expected = expected("a size of at least twice the chunksize", "256MiB");
const CLASS: Expected = expected("a non-archive storage class, or NONE", "STANDARD");
const ACL: Expected = expected("one of S3's canned ACLs", "private");

/// The signing region for a custom endpoint with no configured region. S3-compatible stores accept
/// it.
const REGION_OF_ENDPOINTS: &str = "us-east-1";

const NO_COPY: &str = "nothing is copied when an upload completes";

/// Archive storage classes, whose objects must be restored before they can be read.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

const ACLS: [&str; 7] = [
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
];

const LOG_LEVELS: [&str; 7] = [
    "off",
    "debug",
    "debugwithsigning",
    "debugwithhttpbody",
    "debugwithrequestretries",
    "debugwithrequesterrors",
    "debugwitheventstreambody",
];

/// Reads either of the two sections. Errors go to the report, in which case the result is not used.
pub(super) fn read(section: &mut Section<'_>) -> Options {
    check_unsupported_options(section);
    if section.node("bucket").is_none() {
        section.missing("bucket", BUCKET);
    }
    let bucket = section.parsed("bucket", BUCKET, bucket);
    let is_secure = flag(section, "secure", true);
    let endpoint = address(section, "regionendpoint", is_secure);
    let public_endpoint = address(section, "redirectendpoint", is_secure);
    let region = parsed(
        section,
        "region",
        expected("a region", "eu-central-1"),
        name,
    );
    let region_of_endpoint = endpoint.as_ref().map(|_| REGION_OF_ENDPOINTS.to_owned());
    let log_level = parsed(
        section,
        "loglevel",
        expected("off or debug", "off"),
        log_level,
    );
    let chunk_bytes = chunk_bytes(section);
    let options = Options {
        bucket: bucket.unwrap_or_default(),
        region: region.or(region_of_endpoint),
        endpoint,
        public_endpoint,
        force_path_style: flag(section, "forcepathstyle", false),
        credentials: credentials(section),
        root: parsed(section, "rootdirectory", ROOT, root).unwrap_or_default(),
        is_secure,
        skip_verify: flag(section, "skipverify", false),
        encrypt: flag(section, "encrypt", false),
        key_id: parsed(
            section,
            "keyid",
            expected("the id of a KMS key", "alias/a"),
            name,
        ),
        storage_class: parsed(section, "storageclass", CLASS, storage_class).flatten(),
        object_acl: parsed(section, "objectacl", ACL, object_acl).flatten(),
        use_dual_stack: flag(section, "usedualstack", false),
        accelerate: flag(section, "accelerate", false),
        user_agent: parsed(
            section,
            "useragent",
            expected("printable ASCII", "a/1"),
            printable,
        ),
        log_requests: log_level.unwrap_or(false),
        chunk_bytes,
        buffer_bytes: buffer_bytes(section, chunk_bytes),
    };
    check_combinations(section, &options);
    options
}

/// Reports the Distribution options that Roadstead does not implement: disabling signature version
/// 4, and FIPS endpoints.
fn check_unsupported_options(section: &mut Section<'_>) {
    if !flag(section, "v4auth", true) {
        let path = section.name("v4auth");
        let message = format!("{path} is ignored: requests always use AWS signature version 4");
        warn(section, "v4auth", message);
    }
    if flag(section, "usefipsendpoint", false) {
        let reason = "requests would use non-FIPS endpoints";
        let message = unsupported::refusal(&section.name("usefipsendpoint"), reason);
        report_error(section, "usefipsendpoint", message);
    }
}

/// Reports settings that conflict or have no effect in combination.
fn check_combinations(section: &mut Section<'_>, options: &Options) {
    let pairs = [
        (options.accelerate, "accelerate", "regionendpoint"),
        (options.use_dual_stack, "usedualstack", "regionendpoint"),
    ];
    for (is_set, key, other) in pairs {
        if is_set && options.endpoint.is_some() {
            let (path, other) = (section.name(key), section.name(other));
            let message = format!("{path} applies only to AWS and cannot be combined with {other}");
            report_error(section, key, message);
        }
    }
    if options.accelerate && options.force_path_style {
        let (path, other) = (section.name("accelerate"), section.name("forcepathstyle"));
        let message = format!("{path} cannot be combined with {other}");
        report_error(section, "accelerate", message);
    }
    if options.key_id.is_some() && !options.encrypt {
        let (path, other) = (section.name("keyid"), section.name("encrypt"));
        warn(
            section,
            "keyid",
            format!("{path} has no effect without {other}: true"),
        );
    }
    let scheme = options.endpoint.as_ref().map(Url::scheme);
    if scheme == Some("http") && options.is_secure && section.node("secure").is_some() {
        let (path, other) = (section.name("secure"), section.name("regionendpoint"));
        let message = format!("{path} has no effect because {other} specifies http");
        warn(section, "secure", message);
    }
}

/// Reads the access key and its secret. Setting only one is an error, because the driver would
/// silently use a different identity.
fn credentials(section: &mut Section<'_>) -> Option<Credentials> {
    let access_key = secret(section, "accesskey");
    let secret_key = secret(section, "secretkey");
    let session_token = secret(section, "sessiontoken");
    let keys = [
        ("accesskey", access_key.is_some()),
        ("secretkey", secret_key.is_some()),
        ("sessiontoken", session_token.is_some()),
    ];
    let found = keys.iter().find(|(_, is_set)| *is_set);
    let absent = keys.iter().take(2).find(|(_, is_set)| !is_set);
    if let (Some((found, _)), Some((absent, _))) = (found, absent) {
        let message = format!(
            "{} is set without {}; set both, or neither to use the AWS credential chain \
             (environment, profile, role)",
            section.name(found),
            section.name(absent),
        );
        report_error(section, found, message);
    }
    Some(Credentials {
        access_key: access_key?.0,
        secret_key: secret_key?.0,
        session_token: session_token.map(|Secret(text)| text),
    })
}

/// A value that must not appear in errors or logs.
struct Secret(String);

fn secret(section: &mut Section<'_>, key: &'static str) -> Option<Secret> {
    let text = text(section, key, expected("a string", "'value'"))?;
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        let path = section.name(key);
        let message = format!("{path} contains white space or non-printable characters");
        report_error(section, key, message);
    }
    Some(Secret(text))
}

fn chunk_bytes(section: &mut Section<'_>) -> u64 {
    let parse = |text: &str| {
        let bounds = PART_BYTES_MIN..=S3_CHUNK_BYTES_MAX;
        size::bytes(text).filter(|bytes| bounds.contains(bytes))
    };
    parsed(section, "chunksize", CHUNK, parse).unwrap_or(PART_BYTES_DEFAULT)
}

/// Reads `buffermemory`. One part is sent while the next is received, so room for fewer than two
/// parts would stall every upload.
fn buffer_bytes(section: &mut Section<'_>, chunk_bytes: u64) -> u64 {
    let minimum = 2 * chunk_bytes;
    let parse = |text: &str| size::bytes(text).filter(|bytes| *bytes >= minimum);
    let default = BUFFER_BYTES_DEFAULT.max(minimum);
    parsed(section, "buffermemory", BUFFER, parse).unwrap_or(default)
}

/// Parses a bucket name or an access point ARN.
fn bucket(text: &str) -> Option<String> {
    let is_arn = text.starts_with("arn:");
    let fits = |byte: u8| byte.is_ascii_graphic() && (is_arn || !matches!(byte, b'/' | b':'));
    text.bytes().all(fits).then(|| text.to_owned())
}

/// Parses a storage class; `Some(None)` means that none is sent. Stores define their own classes,
/// so unknown names are accepted.
fn storage_class(text: &str) -> Option<Option<String>> {
    let class = text.to_ascii_uppercase();
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    if ARCHIVES.contains(&class.as_str()) || !class.bytes().all(fits) {
        return None;
    }
    Some(Some(class).filter(|class| class != "NONE"))
}

/// Parses a canned ACL. `private` yields `Some(None)`, so no ACL is sent: it is the default anyway,
/// and stores without ACL support reject any ACL.
fn object_acl(text: &str) -> Option<Option<String>> {
    let is_known = ACLS.contains(&text);
    is_known.then(|| Some(text.to_owned()).filter(|acl| acl != "private"))
}

fn log_level(text: &str) -> Option<bool> {
    let level = text.to_ascii_lowercase();
    // YAML reads `off` as a boolean, so other spellings of false are accepted too.
    if matches!(level.as_str(), "false" | "no") {
        return Some(false);
    }
    LOG_LEVELS.contains(&level.as_str()).then(|| level != "off")
}
