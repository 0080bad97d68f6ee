//! The section `storage.gcs`.

use roadstead_storage::Secret;
use roadstead_storage::gcs::{Credentials, Options};

use super::parameters::{
    BUFFER_MEMORY, CHUNK_SIZE, ROOT, address, buffers, container, optional, parsed, printable,
    report_error, root, warn,
};
use super::reader::{Section, expected};
use super::schema::Key;
use super::tree::Value;

pub(super) const KEYS: &[Key] = &[
    Key::string("bucket", "Bucket name. Required; the bucket must exist."),
    Key::string("keyfile", "Path of a service account key.")
        .default("Application Default Credentials"),
    Key::section("credentials", KEY_FIELDS),
    Key::string("rootdirectory", "Prefix of all object names."),
    Key::string("endpoint", "URL of the service.").default("https://storage.googleapis.com"),
    Key::string("useragent", "User-Agent header of storage requests."),
    CHUNK_SIZE.default("16MiB"),
    BUFFER_MEMORY,
    Key::ignored("maxconcurrency", "buffermemory limits concurrent uploads"),
];

const UNUSED: &str = "Accepted so that a whole key can be pasted.";
const KEY_FIELDS: &[Key] = &[
    Key::string("client_email", "Service account of an inline key."),
    Key::string("private_key", "Its private key, in PEM format."),
    Key::string("private_key_id", "The ID of that key."),
    Key::string("type", UNUSED),
    Key::string("project_id", UNUSED),
    Key::string("client_id", UNUSED),
    Key::string("auth_uri", UNUSED),
    Key::string("token_uri", UNUSED),
    Key::string("auth_provider_x509_cert_url", UNUSED),
    Key::string("client_x509_cert_url", UNUSED),
    Key::string("universe_domain", UNUSED),
];

pub(super) fn read(section: &mut Section<'_>) -> Options {
    let credentials = match (optional(section, "keyfile"), inline_key(section)) {
        (Some(path), inline) => {
            if inline.is_some() {
                let message = "storage.gcs.credentials is ignored: keyfile takes precedence";
                warn(section, "credentials", message.to_owned());
            }
            Credentials::KeyFile(path.into())
        }
        (None, Some(key)) => Credentials::Key(key),
        (None, None) => Credentials::Default,
    };
    if optional(section, "keyfile").is_some_and(|text| text.contains("PRIVATE KEY")) {
        let message = "storage.gcs.keyfile must be a path; put the key itself in credentials";
        report_error(section, "keyfile", message.to_owned());
    }
    Options {
        bucket: container(section, "bucket"),
        root: parsed(section, "rootdirectory", ROOT, root).unwrap_or_default(),
        endpoint: address(section, "endpoint", true),
        credentials,
        user_agent: parsed(
            section,
            "useragent",
            expected("printable ASCII", "a/1"),
            printable,
        ),
        buffers: buffers(section, 16 << 20),
    }
}

fn inline_key(section: &mut Section<'_>) -> Option<Secret> {
    // The usual error for a wrong type would quote the value.
    if let Value::Scalar(scalar) = &section.node("credentials")?.value {
        if !scalar.text.is_empty() {
            let message = "storage.gcs.credentials must be a map; remove the quotes around the key";
            report_error(section, "credentials", message.to_owned());
        }
        return None;
    }
    let mut fields = section.section("credentials");
    let key: serde_json::Map<_, _> = KEY_FIELDS
        .iter()
        .filter_map(|key| Some((key.name.to_owned(), optional(&mut fields, key.name)?.into())))
        .collect();
    (!key.is_empty()).then(|| Secret::new(serde_json::Value::Object(key).to_string()))
}
