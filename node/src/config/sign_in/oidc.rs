//! The sections `auth.oidc` and `auth.workloads`.

use std::path::PathBuf;

use url::{Host, Url};

use super::{Namespace, SecretSource};
use crate::config::parameters::{optional, report_error, required};
use crate::config::reader::{Section, expected};
use crate::config::schema::{Key, Shape};
use crate::config::tree::{Node, Value};

const ISSUER: Key = Key::string(
    "issuer",
    "URL of the issuer, exactly as in the `iss` claim. Required.",
);
const CA: Key = Key::string("ca", "PEM file of additional certificates to trust.");
const USERNAME_CLAIM: Key = Key::string(
    "usernameclaim",
    "Name or JSON pointer of the claim with the user name.",
)
.default("sub");
const GROUPS_CLAIM: Key = Key::string(
    "groupsclaim",
    "Name or JSON pointer of the claim with the groups.",
)
.default("groups");
const REQUIRED_CLAIMS: Key = Key::new(
    "requiredclaims",
    Shape::Names(&Shape::List(&Shape::Value("string"))),
    "Accepted values by claim. A token must match one value of each claim.",
);

pub(in crate::config) const KEYS: &[Key] = &[
    ISSUER,
    Key::string("clientid", "Client ID. Required."),
    Key::string(
        "clientsecret",
        "Client secret. Omit it for a public client.",
    ),
    Key::string(
        "clientsecretfile",
        "File with the client secret, reloaded on change.",
    ),
    Key::string("displayname", "Name of the provider on the sign-in page.").default("SSO"),
    Key::strings("scopes", "Scopes to request in addition to `openid`.")
        .default("`profile` and `email`"),
    Key::boolean(
        "userinfo",
        "Query the UserInfo endpoint if the ID token lacks the name, groups or required claims.",
    )
    .default("true"),
    USERNAME_CLAIM,
    GROUPS_CLAIM,
    REQUIRED_CLAIMS,
    CA,
];

pub(in crate::config) const WORKLOAD_KEYS: &[Key] = &[
    Key::string(
        "name",
        "Its users and groups start with `workload:NAME:`. Required.",
    ),
    ISSUER,
    Key::string("audience", "Expected `aud` claim. Required."),
    Key::string("jwks", "JSON Web Key Set file, reloaded on change.").default("from discovery"),
    USERNAME_CLAIM,
    GROUPS_CLAIM,
    REQUIRED_CLAIMS,
    CA,
];

/// Providers at which anyone can create an account. The last has Microsoft's personal accounts.
const PUBLIC_ISSUERS: [&str; 4] = [
    "https://accounts.google.com",
    "https://appleid.apple.com",
    "https://gitlab.com",
    "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0",
];

/// An issuer of ID tokens, and how its claims map to users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Provider {
    /// The prefix of this provider's user and group names.
    pub(crate) prefix: String,
    pub(crate) issuer: String,
    pub(crate) audience: String,
    pub(crate) jwks: Option<PathBuf>,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) username_claim: String,
    pub(crate) groups_claim: String,
    pub(crate) required_claims: Vec<(String, Vec<String>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Oidc {
    /// The provider, whose audience is the client ID.
    pub(crate) provider: Provider,
    pub(crate) client_secret: Option<SecretSource>,
    pub(crate) display_name: String,
    /// The value of the `scope` parameter.
    pub(crate) scope: String,
    pub(crate) uses_user_info: bool,
}

impl Oidc {
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        let mut scopes = match section.node("scopes") {
            Some(_) => section.strings("scopes", expected("a list of scopes", "[email, groups]")),
            None => vec!["profile".to_owned(), "email".to_owned()],
        };
        scopes.retain(|scope| scope != "openid");
        scopes.insert(0, "openid".to_owned());
        let provider = provider(section, Namespace::Oidc.qualify(""), "clientid");
        if PUBLIC_ISSUERS.contains(&provider.issuer.trim_end_matches('/'))
            && section.node("requiredclaims").is_none()
        {
            let message = format!(
                "anyone can create an account at {}, and would be a user here; name yours in {}, or \
                 set it to `{{}}` to admit everyone",
                provider.issuer,
                section.name("requiredclaims")
            );
            report_error(section, "issuer", message);
        }
        Self {
            provider,
            client_secret: SecretSource::read(section, "clientsecret", "clientsecretfile"),
            display_name: optional(section, "displayname").unwrap_or_else(|| "SSO".to_owned()),
            scope: scopes.join(" "),
            uses_user_info: section.boolean("userinfo", true),
        }
    }
}

pub(super) fn workloads(auth: &mut Section<'_>) -> Vec<Provider> {
    let mut workloads: Vec<Provider> = Vec::new();
    for section in &mut auth.sections("workloads") {
        let name = required(section, "name");
        let prefix = Namespace::Workload.qualify(&name) + ":";
        if !name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
            || workloads.iter().any(|other| other.prefix == prefix)
        {
            let message = format!(
                "{} must be unique and contain only letters, digits and `._-`",
                section.name("name")
            );
            report_error(section, "name", message);
        }
        workloads.push(Provider {
            jwks: optional(section, "jwks").map(PathBuf::from),
            ..provider(section, prefix, "audience")
        });
    }
    workloads
}

/// Returns whether requests to a URL are encrypted or stay on this machine.
pub(crate) fn is_protected(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| match (url.scheme(), url.host()) {
        ("https", _) | ("http", Some(Host::Domain("localhost"))) => true,
        ("http", Some(Host::Ipv4(address))) => address.is_loopback(),
        ("http", Some(Host::Ipv6(address))) => address.is_loopback(),
        _ => false,
    })
}

fn provider(section: &mut Section<'_>, prefix: String, audience_key: &'static str) -> Provider {
    let issuer = required(section, "issuer");
    if !issuer.is_empty() && (!is_protected(&issuer) || issuer.contains(['@', '?', '#', ' '])) {
        let message = format!(
            "{} must be an https URL without credentials or a query",
            section.name("issuer")
        );
        report_error(section, "issuer", message);
    }
    Provider {
        prefix,
        issuer,
        audience: required(section, audience_key),
        jwks: None,
        ca: optional(section, "ca").map(PathBuf::from),
        username_claim: optional(section, "usernameclaim").unwrap_or_else(|| "sub".to_owned()),
        groups_claim: optional(section, "groupsclaim").unwrap_or_else(|| "groups".to_owned()),
        required_claims: required_claims(section),
    }
}

fn required_claims(section: &mut Section<'_>) -> Vec<(String, Vec<String>)> {
    let text = |node: &Node| match &node.value {
        Value::Scalar(scalar) => Some(scalar.text.clone()),
        _ => None,
    };
    let mut claims = Vec::new();
    for (name, entry) in section.names("requiredclaims") {
        let values: Option<Vec<_>> = match &entry.node.value {
            Value::List(items) => items.iter().map(text).collect(),
            _ => text(&entry.node).map(|value| vec![value]),
        };
        let values = values.unwrap_or_default();
        if values.is_empty() {
            let wanted = expected("a list of accepted values", "[example.com]");
            section.refuse(&entry.node, &format!("requiredclaims.{name}"), wanted);
        }
        claims.push((name.to_owned(), values));
    }
    claims
}
