//! The section `storage.azure`.

use std::time::Duration;

use roadstead_storage::Secret;
use roadstead_storage::azure::{Credentials, Options};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::parameters::{BufferMemory, Chunk, Container, Endpoint, NO_COPY, Password, Root};
use crate::reading::{As, Place};

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "name", "unset" = "blank", "ignored" = {
    "connectionstring": "Distribution ignores it too; use accountname and accountkey",
    "copy_status_poll_max_retry": NO_COPY,
    "copy_status_poll_delay": NO_COPY,
}))]
pub(super) struct Keys {
    /// Storage account.
    accountname: String,
    /// Shared key of the account, in base64.
    accountkey: Option<String>,
    /// Name of a container that exists.
    #[serde(with = "As::<Container>")]
    container: String,
    credentials: Principal,
    /// Domain suffix of the service.
    #[schemars(extend("default" = "core.windows.net"))]
    realm: String,
    /// URL of the account.
    #[serde(with = "As::<Option<Endpoint>>")]
    #[schemars(extend("otherwise" = "derived from `accountname` and `realm`"))]
    serviceurl: Option<Url>,
    /// Prefix of all blob names.
    #[serde(with = "As::<Root>")]
    rootdirectory: String,
    /// Accept any server certificate.
    skipverify: bool,
    /// Retries of a failed request.
    #[schemars(range(max = 100), extend("default" = 5, "unset" = "zero"))]
    max_retries: u32,
    /// Delay before the first retry.
    #[schemars(extend("default" = "100ms"))]
    retry_delay: Duration,
    /// Size of an upload's first parts, up to `1GiB`. Raised to at least `5MiB`.
    #[serde(with = "As::<Chunk>")]
    #[schemars(extend("default" = "10MiB"))]
    chunksize: u64,
    #[serde(rename = "..memory")]
    memory: BufferMemory,
}

#[derive(Deserialize, JsonSchema)]
struct Principal {
    /// `shared_key`, `client_secret` or `default_credentials`.
    #[schemars(extend(
        "enum" = ["shared_key", "client_secret", "default_credentials", "default"],
        "otherwise" = "`shared_key` with `accountkey`, otherwise `default_credentials`",
    ))]
    r#type: Option<String>,
    /// Tenant of the service principal.
    tenantid: Option<String>,
    /// Client ID of the service principal.
    clientid: Option<String>,
    /// Client secret of the service principal.
    #[serde(with = "As::<Option<Password>>")]
    secret: Option<Secret>,
}

impl Keys {
    pub(super) fn finish(self, at: &Place<'_>) -> Option<Options> {
        let host = format!("{}.blob.{}", self.accountname, self.realm).to_lowercase();
        let derived = Url::parse(&format!("https://{host}")).ok();
        let endpoint = self
            .serviceurl
            .or(derived.filter(|url| url.authority() == host));
        let endpoint = endpoint.ok_or("and realm do not form a valid host name".to_owned());
        let principal = self.credentials;
        let credentials = match (
            principal.r#type.as_deref(),
            self.accountkey,
            &principal.secret,
        ) {
            (Some("client_secret"), ..) | (None, None, Some(_)) => Credentials::ClientSecret {
                tenant_id: at.require("credentials.tenantid", principal.tenantid)?,
                client_id: at.require("credentials.clientid", principal.clientid)?,
                secret: at.require("credentials.secret", principal.secret)?,
            },
            (Some("shared_key"), key, _) | (_, key @ Some(_), _) => {
                Credentials::SharedKey(Secret::new(at.require("accountkey", key)?.trim()))
            }
            _ => Credentials::Default,
        };
        Some(Options {
            account: self.accountname,
            container: self.container,
            root: self.rootdirectory,
            credentials,
            skip_verify: self.skipverify,
            retries: self.max_retries,
            retry_delay: self.retry_delay,
            buffers: self.memory.buffers(at, self.chunksize)?,
            endpoint: at.check("accountname", endpoint)?,
        })
    }
}
