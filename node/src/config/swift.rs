//! The section `storage.swift`, as in Distribution 2.8.

use roadstead_storage::Secret;
use roadstead_storage::swift::{Keystone, Login, Options, Reference};
use url::Url;

use super::parameters::{
    BUFFER_MEMORY, CHUNK_SIZE, ROOT, buffers, container, flag, optional, parsed, password,
    report_error, required, required_address, root,
};
use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[
    Key::string("authurl", "URL of tempauth or Keystone v3. Required."),
    Key::integer("authversion", "`1` for tempauth, `3` for Keystone.")
        .default("detected from `authurl`"),
    Key::string("username", "User name. Required."),
    Key::string("password", "Password. Required."),
    Key::string(
        "container",
        "Container name. Required; the container must exist.",
    ),
    Key::string("prefix", "Prefix of all object names."),
    Key::string("tenant", "Keystone project name."),
    Key::string("tenantid", "Keystone project ID."),
    Key::string("domain", "Name of the user's domain.").default("the default domain"),
    Key::string("domainid", "ID of the user's domain."),
    Key::string("tenantdomain", "Name of the project's domain.").default("the user's domain"),
    Key::string("tenantdomainid", "ID of the project's domain."),
    Key::string("trustid", "Keystone trust to use instead of a project."),
    Key::string("region", "Region of the endpoint.").default("the first in the catalog"),
    Key::string("endpointtype", "`public`, `internal` or `admin`.").default("public"),
    Key::string(
        "secretkey",
        "Key for temporary URLs. Installed on the container if necessary.",
    )
    .default("the container's or the account's key"),
    Key::boolean("insecureskipverify", "Accept any server certificate.").default("false"),
    CHUNK_SIZE.default("20MiB"),
    BUFFER_MEMORY,
    Key::ignored("accesskey", "only HP Cloud used it"),
    Key::ignored("tempurlcontainerkey", DETECTED),
    Key::ignored("tempurlmethods", DETECTED),
];

const DETECTED: &str = "support for temporary URLs is tested at startup";

/// Reads the driver options. Returns `None` only if an error was reported.
pub(super) fn read(section: &mut Section<'_>) -> Option<Options> {
    let url = required_address(section, "authurl");
    let keystone = keystone(section);
    Some(Options {
        container: container(section, "container"),
        prefix: parsed(section, "prefix", ROOT, root).unwrap_or_default(),
        temp_url_key: optional(section, "secretkey").map(|key| Secret::new(key.trim())),
        skip_verify: flag(section, "insecureskipverify", false),
        buffers: buffers(section, 20 << 20),
        login: Login {
            username: required(section, "username"),
            password: password(section, "password"),
            keystone: uses_keystone(section, url.as_ref()).then_some(keystone),
            // Last, so that every key has been read before an early return.
            url: url?,
        },
    })
}

fn uses_keystone(section: &mut Section<'_>, url: Option<&Url>) -> bool {
    let configured = optional(section, "authversion").filter(|version| version != "0");
    let Some(url) = url else { return false };
    let detected = ["3", "2", "1"]
        .into_iter()
        .find(|version| url.path().contains(&format!("/v{version}")));
    let message = match configured.as_deref().or(detected) {
        Some("1") => return false,
        Some("3") => return true,
        Some("2") => "Keystone v2 is not supported; use the /v3 URL in storage.swift.authurl",
        _ => "set storage.swift.authversion to 1 (tempauth) or 3 (Keystone)",
    };
    report_error(section, "authurl", message.to_owned());
    false
}

fn keystone(section: &mut Section<'_>) -> Keystone {
    let mut reference = |id, name| {
        let (id, name) = (optional(section, id), optional(section, name));
        id.map(Reference::Id).or(name.map(Reference::Name))
    };
    let interface =
        |text: &str| matches!(text, "public" | "internal" | "admin").then(|| text.to_owned());
    Keystone {
        domain: reference("domainid", "domain"),
        project: reference("tenantid", "tenant"),
        project_domain: reference("tenantdomainid", "tenantdomain"),
        trust_id: optional(section, "trustid"),
        region: optional(section, "region"),
        interface: parsed(
            section,
            "endpointtype",
            expected("public, internal or admin", "public"),
            interface,
        ),
    }
}
