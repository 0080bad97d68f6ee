//! The section `storage.gcs`.

use std::path::PathBuf;

use roadstead_storage::Secret;
use roadstead_storage::gcs::{Credentials, Options};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use url::Url;

use super::parameters::{BufferMemory, Chunk, Container, Endpoint, Root, UserAgent};
use crate::policy_document::prune;
use crate::reading::{As, Place, form};

const UNUSED: &str = "Accepted so that a whole key can be pasted.";

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "name", "unset" = "blank", "ignored" = {
    "maxconcurrency": "buffermemory limits concurrent uploads",
}))]
pub(super) struct Keys {
    /// Name of a bucket that exists.
    #[serde(with = "As::<Container>")]
    bucket: String,
    /// Path of a service account key.
    #[serde(with = "As::<Option<KeyFile>>")]
    #[schemars(extend("otherwise" = "Application Default Credentials"))]
    keyfile: Option<PathBuf>,
    credentials: InlineKey,
    /// Prefix of all object names.
    #[serde(with = "As::<Root>")]
    rootdirectory: String,
    /// URL of the service.
    #[serde(with = "As::<Endpoint>")]
    #[schemars(extend("default" = "https://storage.googleapis.com"))]
    endpoint: Url,
    /// User-Agent header of storage requests.
    #[serde(with = "As::<Option<UserAgent>>")]
    useragent: Option<String>,
    /// Size of an upload's first parts, up to `1GiB`. Raised to at least `5MiB`.
    #[serde(with = "As::<Chunk>")]
    #[schemars(extend("default" = "16MiB"))]
    chunksize: u64,
    #[serde(rename = "..memory")]
    memory: BufferMemory,
}

#[derive(Deserialize, Serialize, JsonSchema)]
struct InlineKey {
    /// Service account of an inline key.
    client_email: Option<String>,
    /// Its private key, in PEM format.
    private_key: Option<String>,
    /// The ID of that key.
    private_key_id: Option<String>,
    #[schemars(description = UNUSED)]
    r#type: Option<String>,
    #[schemars(description = UNUSED)]
    project_id: Option<String>,
    #[schemars(description = UNUSED)]
    client_id: Option<String>,
    #[schemars(description = UNUSED)]
    auth_uri: Option<String>,
    #[schemars(description = UNUSED)]
    token_uri: Option<String>,
    #[schemars(description = UNUSED)]
    auth_provider_x509_cert_url: Option<String>,
    #[schemars(description = UNUSED)]
    client_x509_cert_url: Option<String>,
    #[schemars(description = UNUSED)]
    universe_domain: Option<String>,
}

form!(KeyFile: String => PathBuf, |text| {
    let problem = "must be a path; put the key itself in credentials";
    (!text.contains("PRIVATE KEY")).then(|| text.into()).ok_or(problem.to_owned())
});

impl Keys {
    pub(super) fn finish(self, at: &Place<'_>) -> Option<Options> {
        let mut key = json!(self.credentials);
        let has_key = prune(&mut key);
        if has_key && self.keyfile.is_some() {
            at.note("credentials", "is ignored: keyfile takes precedence");
        }
        Some(Options {
            bucket: self.bucket,
            root: self.rootdirectory,
            endpoint: at.has("endpoint").then_some(self.endpoint),
            credentials: match self.keyfile {
                Some(path) => Credentials::KeyFile(path),
                None if has_key => Credentials::Key(Secret::new(key.to_string())),
                None => Credentials::Default,
            },
            user_agent: self.useragent,
            buffers: self.memory.buffers(at, self.chunksize)?,
        })
    }
}
