//! The sections `auth.oidc` and `auth.workloads`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use url::{Host, Url};

use super::sign_in::{Namespace, SecretSource};
use crate::reading::{As, Place, form, text_form};

/// Providers at which anyone can create an account. The last has Microsoft's personal accounts.
const PUBLIC_ISSUERS: [&str; 4] = [
    "https://accounts.google.com",
    "https://appleid.apple.com",
    "https://gitlab.com",
    "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0",
];

/// An issuer of ID tokens, and how its claims map to users.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Provider {
    /// The prefix of this provider's user and group names.
    #[serde(skip)]
    pub prefix: String,
    /// URL of the issuer, exactly as in the `iss` claim.
    #[serde(with = "As::<Issuer>")]
    pub issuer: String,
    #[serde(skip)]
    pub audience: String,
    #[serde(skip)]
    pub jwks: Option<PathBuf>,
    /// PEM file of additional certificates to trust.
    pub ca: Option<PathBuf>,
    /// Name or JSON pointer of the claim with the user name.
    #[serde(rename = "usernameclaim")]
    #[schemars(extend("default" = "sub"))]
    pub username_claim: String,
    /// Name or JSON pointer of the claim with the groups.
    #[serde(rename = "groupsclaim")]
    #[schemars(extend("default" = "groups"))]
    pub groups_claim: String,
    /// Accepted values by claim. A token must match one value of each claim.
    #[serde(rename = "requiredclaims", with = "As::<Claims>")]
    pub required_claims: Vec<(String, Vec<String>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(extend("need" = "name", "unset" = "blank"))]
pub struct Oidc {
    #[serde(rename = "..client", with = "As::<Client>")]
    pub provider: Provider,
    #[serde(rename = "..secret", with = "As::<ClientSecret>")]
    pub client_secret: Option<SecretSource>,
    /// Name of the provider on the sign-in page.
    #[serde(rename = "displayname")]
    #[schemars(extend("default" = "SSO"))]
    pub display_name: String,
    /// Scopes to request in addition to `openid`.
    #[serde(rename = "scopes", with = "As::<Scope>")]
    #[schemars(extend("otherwise" = "`profile` and `email`"))]
    pub scope: String,
    /// Query the UserInfo endpoint if the ID token lacks the name, groups or required claims.
    #[serde(rename = "userinfo")]
    #[schemars(extend("default" = true))]
    pub uses_user_info: bool,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ClientKeys {
    #[serde(rename = "..provider")]
    provider: Provider,
    /// Client ID.
    clientid: String,
}

form!(Client: ClientKeys => Provider, |keys| {
    Ok(Provider { prefix: Namespace::Oidc.qualify(""), audience: keys.clientid, ..keys.provider })
});

#[derive(Deserialize, JsonSchema)]
pub(crate) struct SecretKeys {
    /// Client secret. Omit it for a public client.
    clientsecret: Option<String>,
    /// File with the client secret, reloaded on change.
    clientsecretfile: Option<PathBuf>,
}

form!(ClientSecret: SecretKeys => Option<SecretSource>, |keys| {
    SecretSource::of("clientsecret", keys.clientsecret, keys.clientsecretfile)
});

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("unset" = "blank"))]
pub(crate) struct WorkloadKeys {
    #[serde(rename = "..provider")]
    provider: Provider,
    /// Its users and groups start with `workload:NAME:`.
    #[serde(with = "As::<Prefix>")]
    name: String,
    /// Expected `aud` claim.
    audience: String,
    /// JSON Web Key Set file, reloaded on change.
    #[schemars(extend("otherwise" = "from discovery"))]
    jwks: Option<PathBuf>,
}

form!(Workload: WorkloadKeys => Provider, |keys| {
    Ok(Provider { prefix: keys.name, audience: keys.audience, jwks: keys.jwks, ..keys.provider })
});

text_form!(Prefix => String, "only letters, digits and `._-`", |name| {
    let is_valid = name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    is_valid.then(|| Namespace::Workload.qualify(name) + ":")
});

form!(Issuer: String => String, |url| {
    let is_valid = is_protected(&url) && !url.contains(['@', '?', '#', ' ']);
    is_valid.then_some(url).ok_or("must be an https URL without credentials or a query".into())
});

form!(
    /// The value of the `scope` parameter.
    Scope: Option<Vec<String>> => String, |scopes| {
        let scopes = scopes.unwrap_or(vec!["profile".into(), "email".into()]);
        let others = scopes.iter().filter(|scope| *scope != "openid");
        Ok(others.fold("openid".to_owned(), |all, scope| all + " " + scope))
    }
);

/// The accepted values of a claim.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "required", "one_or_many" = true))]
pub(crate) struct Accepted(Vec<String>);

form!(Claims: BTreeMap<String, Accepted> => Vec<(String, Vec<String>)>, |claims| {
    Ok(claims.into_iter().map(|(name, accepted)| (name, accepted.0)).collect())
});

impl Oidc {
    pub(crate) fn check(&self, at: &Place<'_>) {
        let issuer = &self.provider.issuer;
        if PUBLIC_ISSUERS.contains(&issuer.trim_end_matches('/')) && !at.has("requiredclaims") {
            at.at("issuer").error(format!(
                "anyone can create an account at {issuer}, and would be a user here; name yours in \
                 {at}.requiredclaims, or set it to `{{}}` to admit everyone"
            ));
        }
    }
}

/// Returns whether requests to a URL are encrypted or stay on this machine.
pub fn is_protected(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| match (url.scheme(), url.host()) {
        ("https", _) | ("http", Some(Host::Domain("localhost"))) => true,
        ("http", Some(Host::Ipv4(address))) => address.is_loopback(),
        ("http", Some(Host::Ipv6(address))) => address.is_loopback(),
        _ => false,
    })
}
