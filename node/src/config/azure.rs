//! The section `storage.azure`.

use std::time::Duration;

use roadstead_storage::Secret;
use roadstead_storage::azure::{Credentials, Options};
use roadstead_storage::limits::PART_BYTES_DEFAULT;
use url::Url;

use super::parameters::{
    BUFFER_MEMORY, CHUNK_SIZE, ROOT, address, buffers, container, flag, optional, parsed, password,
    report_error, required, root,
};
use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[
    Key::string("accountname", "Storage account. Required."),
    Key::string("accountkey", "Shared key of the account, in base64."),
    Key::string(
        "container",
        "Container name. Required; the container must exist.",
    ),
    Key::section(
        "credentials",
        &[
            Key::string(
                "type",
                "`shared_key`, `client_secret` or `default_credentials`.",
            )
            .default("`shared_key` with `accountkey`, otherwise `default_credentials`"),
            Key::string("tenantid", "Tenant of the service principal."),
            Key::string("clientid", "Client ID of the service principal."),
            Key::string("secret", "Client secret of the service principal."),
        ],
    ),
    Key::string("realm", "Domain suffix of the service.").default("core.windows.net"),
    Key::string("serviceurl", "URL of the account.")
        .default("derived from `accountname` and `realm`"),
    Key::string("rootdirectory", "Prefix of all blob names."),
    Key::boolean("skipverify", "Accept any server certificate.").default("false"),
    Key::integer("max_retries", "Retries of a failed request.").default("5"),
    Key::duration("retry_delay", "Delay before the first retry.").default("100ms"),
    CHUNK_SIZE.default("10MiB"),
    BUFFER_MEMORY,
    Key::ignored(
        "connectionstring",
        "Distribution ignores it too; use accountname and accountkey",
    ),
    Key::ignored("copy_status_poll_max_retry", NO_COPY),
    Key::ignored("copy_status_poll_delay", NO_COPY),
];

const NO_COPY: &str = "nothing is copied when an upload completes";
const RETRIES: u32 = 5;

/// Reads the driver options. Returns `None` only if an error was reported.
pub(super) fn read(section: &mut Section<'_>) -> Option<Options> {
    let account = required(section, "accountname");
    let realm = optional(section, "realm").unwrap_or_else(|| "core.windows.net".to_owned());
    let host = format!("{account}.blob.{realm}").to_lowercase();
    let derived = Url::parse(&format!("https://{host}")).ok();
    let endpoint =
        address(section, "serviceurl", true).or(derived.filter(|url| url.authority() == host));
    if endpoint.is_none() {
        let message = "storage.azure.accountname and realm do not form a valid host name";
        report_error(section, "accountname", message.to_owned());
    }
    let retries = section.integer("max_retries", 0..=100, RETRIES, expected("0 to 100", "5"));
    Some(Options {
        account,
        container: container(section, "container"),
        root: parsed(section, "rootdirectory", ROOT, root).unwrap_or_default(),
        credentials: credentials(section),
        skip_verify: flag(section, "skipverify", false),
        retries: if retries == 0 { RETRIES } else { retries },
        retry_delay: section.duration("retry_delay", Duration::ZERO, Duration::from_millis(100)),
        buffers: buffers(section, PART_BYTES_DEFAULT),
        // Last, so that every key has been read before an early return.
        endpoint: endpoint?,
    })
}

fn credentials(section: &mut Section<'_>) -> Credentials {
    let account_key = optional(section, "accountkey");
    let fields = &mut section.section("credentials");
    let principal = ["tenantid", "clientid", "secret"].map(|key| optional(fields, key));
    let wanted = expected(
        "shared_key, client_secret or default_credentials",
        "shared_key",
    );
    let kinds = [
        "shared_key",
        "client_secret",
        "default_credentials",
        "default",
    ];
    let kind = parsed(fields, "type", wanted, |text| {
        kinds.into_iter().find(|kind| *kind == text)
    });
    match (kind, account_key, principal) {
        (Some("client_secret"), ..) | (None, None, [_, _, Some(_)]) => Credentials::ClientSecret {
            tenant_id: required(fields, "tenantid"),
            client_id: required(fields, "clientid"),
            secret: password(fields, "secret"),
        },
        (Some("shared_key"), ..) | (_, Some(_), _) => {
            Credentials::SharedKey(Secret::new(required(section, "accountkey").trim()))
        }
        _ => Credentials::Default,
    }
}
