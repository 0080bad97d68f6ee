//! The section `storage.swift`, as in Distribution 2.8.

use roadstead_storage::Secret;
use roadstead_storage::swift::{Keystone, Login, Options, Reference};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::parameters::{BufferMemory, Chunk, Container, Endpoint, Password, Root};
use crate::reading::{As, Place};
use crate::values::Digits;

const DETECTED: &str = "support for temporary URLs is tested at startup";

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "name", "unset" = "blank", "ignored" = {
    "accesskey": "only HP Cloud used it",
    "tempurlcontainerkey": DETECTED,
    "tempurlmethods": DETECTED,
}))]
pub(super) struct Keys {
    /// URL of tempauth or Keystone v3.
    #[serde(with = "As::<Endpoint>")]
    authurl: Url,
    /// `1` for tempauth, `3` for Keystone.
    #[schemars(extend("otherwise" = "detected from `authurl`", "unset" = "zero"))]
    authversion: Option<Digits>,
    /// User name.
    username: String,
    /// Password.
    #[serde(with = "As::<Password>")]
    password: Secret,
    /// Name of a container that exists.
    #[serde(with = "As::<Container>")]
    container: String,
    /// Prefix of all object names.
    #[serde(with = "As::<Root>")]
    prefix: String,
    /// Keystone project name.
    tenant: Option<String>,
    /// Keystone project ID.
    tenantid: Option<String>,
    /// Name of the user's domain.
    #[schemars(extend("otherwise" = "the default domain"))]
    domain: Option<String>,
    /// ID of the user's domain.
    domainid: Option<String>,
    /// Name of the project's domain.
    #[schemars(extend("otherwise" = "the user's domain"))]
    tenantdomain: Option<String>,
    /// ID of the project's domain.
    tenantdomainid: Option<String>,
    /// Keystone trust to use instead of a project.
    trustid: Option<String>,
    /// Region of the endpoint.
    #[schemars(extend("otherwise" = "the first in the catalog"))]
    region: Option<String>,
    /// `public`, `internal` or `admin`.
    #[schemars(extend("default" = "public", "enum" = ["public", "internal", "admin"]))]
    endpointtype: String,
    /// Key for temporary URLs. Installed on the container if necessary.
    #[schemars(extend("otherwise" = "the container's or the account's key"))]
    secretkey: Option<String>,
    /// Accept any server certificate.
    insecureskipverify: bool,
    /// Size of an upload's first parts, up to `1GiB`. Raised to at least `5MiB`.
    #[serde(with = "As::<Chunk>")]
    #[schemars(extend("default" = "20MiB"))]
    chunksize: u64,
    #[serde(rename = "..memory")]
    memory: BufferMemory,
}

impl Keys {
    pub(super) fn finish(self, at: &Place<'_>) -> Option<Options> {
        let is_in_url = |version: &&str| self.authurl.path().contains(&format!("/v{version}"));
        let configured = self.authversion.as_ref().map(|it| it.0.as_str());
        let uses_keystone = match configured.or(["3", "2", "1"].into_iter().find(is_in_url)) {
            Some("1") => Ok(false),
            Some("3") => Ok(true),
            Some("2") => Err("must be the /v3 URL; Keystone v2 is not supported".to_owned()),
            _ => Err(format!(
                "has no version; set {at}.authversion to 1 (tempauth) or 3 (Keystone)"
            )),
        };
        let reference = |id: Option<String>, name: Option<String>| {
            id.map(Reference::Id).or(name.map(Reference::Name))
        };
        let keystone = Keystone {
            domain: reference(self.domainid, self.domain),
            project: reference(self.tenantid, self.tenant),
            project_domain: reference(self.tenantdomainid, self.tenantdomain),
            trust_id: self.trustid,
            region: self.region,
            interface: at.has("endpointtype").then_some(self.endpointtype),
        };
        Some(Options {
            container: self.container,
            prefix: self.prefix,
            temp_url_key: self.secretkey.map(|key| Secret::new(key.trim())),
            skip_verify: self.insecureskipverify,
            buffers: self.memory.buffers(at, self.chunksize)?,
            login: Login {
                username: self.username,
                password: self.password,
                keystone: at.check("authurl", uses_keystone)?.then_some(keystone),
                url: self.authurl,
            },
        })
    }
}
