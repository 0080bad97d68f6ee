//! The section `auth`: how clients authenticate.

use std::path::PathBuf;

use jsonwebtoken::Algorithm;

use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::sign_in::{SignIn, ldap, oidc};

/// The keys of `auth`.
pub(super) const KEYS: &[Key] = &[
    Key::section("htpasswd", HTPASSWD),
    Key::section("token", TOKEN),
    Key::section("silly", SILLY),
    Key::new(
        "none",
        Shape::Any,
        "Serve everyone without a login, even if the registry has required one.",
    ),
    Key::section("ldap", ldap::KEYS),
    Key::section("oidc", oidc::KEYS),
    Key::list("workloads", &Shape::Section(oidc::WORKLOAD_KEYS)),
    Key::duration("sessionlifetime", "Lifetime of a browser session.").default("12h"),
    Key::duration(
        "personaltokenlifetime",
        "Longest lifetime of a new personal token.",
    )
    .default("2160h"),
];

const HTPASSWD: &[Key] = &[
    Key::string("realm", "Realm of the Basic challenge. Required."),
    Key::string(
        "path",
        "File of bcrypt entries, reloaded on change. Required.",
    ),
];

const TOKEN: &[Key] = &[
    Key::string("realm", "URL of the token server. Required."),
    Key::string("service", "Expected `aud` claim. Required."),
    Key::string("issuer", "Expected `iss` claim. Required."),
    Key::string(
        "rootcertbundle",
        "PEM file of trusted certificates, reloaded on change.",
    ),
    Key::string("jwks", "JSON Web Key Set file, reloaded on change."),
    Key::boolean("autoredirect", "Build the realm from the request's host.").default("false"),
    Key::string("autoredirectpath", "Path of the realm with `autoredirect`.")
        .default("/auth/token"),
    Key::strings("signingalgorithms", "Accepted JWS algorithms.").default("all that fit the key"),
];

const SILLY: &[Key] = &[
    Key::string(
        "realm",
        "Realm of the challenge. Required. This backend accepts any credentials.",
    ),
    Key::string("service", "Service of the challenge. Required."),
];

/// The authentication backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Auth {
    /// No backend.
    None,
    /// `auth.htpasswd`: passwords from a file.
    Htpasswd {
        /// The realm of the challenge.
        realm: String,
        /// The file.
        path: PathBuf,
    },
    /// `auth.token`: tokens from an external server.
    Token(TokenServer),
    /// `auth.silly`: any `Authorization` header is accepted.
    Silly {
        /// The realm of the challenge.
        realm: String,
        /// The service of the challenge.
        service: String,
    },
}

/// The settings of `auth.token`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TokenServer {
    pub(crate) realm: String,
    pub(crate) service: String,
    pub(crate) issuer: String,
    pub(crate) root_bundle: Option<PathBuf>,
    pub(crate) jwks: Option<PathBuf>,
    /// Set if `autoredirect` is enabled.
    pub(crate) redirect_path: Option<String>,
    /// Empty allows all.
    pub(crate) algorithms: Vec<Algorithm>,
}

impl Auth {
    pub(super) fn read(root: &mut Section<'_>) -> (Self, SignIn) {
        let is_empty = root
            .entry("auth")
            .is_some_and(|entry| is_empty(&entry.node));
        let has_rules = root.entry("access").is_some();
        let mut auth = root.section("auth");
        let names = ["htpasswd", "token", "silly", "none"].into_iter();
        let chosen: Vec<_> = names.filter(|name| auth.entry(name).is_some()).collect();
        let (report, origin) = (auth.report(), auth.origin().clone());
        if is_empty && !has_rules {
            report.warn(&origin, "auth is empty, so anyone can pull and push; configure a backend or set `auth: none`");
        }
        let backend = match chosen[..] {
            [] | ["none"] => Self::None,
            ["htpasswd"] => {
                let mut section = auth.section("htpasswd");
                Self::Htpasswd {
                    realm: required(&mut section, "realm", "registry"),
                    path: required(&mut section, "path", "/etc/roadstead/htpasswd").into(),
                }
            }
            ["token"] => Self::Token(token_server(&mut auth.section("token"))),
            ["silly"] => {
                report.warn(
                    &origin,
                    "auth.silly accepts any credentials; use it only for development",
                );
                let mut section = auth.section("silly");
                Self::Silly {
                    realm: required(&mut section, "realm", "registry"),
                    service: required(&mut section, "service", "registry"),
                }
            }
            _ => {
                report.error(
                    &origin,
                    format!(
                        "auth has several backends ({}); keep one",
                        chosen.join(", ")
                    ),
                );
                Self::None
            }
        };
        (backend, SignIn::read(&mut auth, has_rules))
    }
}

fn is_empty(node: &super::Node) -> bool {
    node.is_null() || matches!(&node.value, super::Value::Map(map) if map.iter().next().is_none())
}

fn required(section: &mut Section<'_>, key: &'static str, example: &'static str) -> String {
    let wanted = expected("one line of text", example);
    if section.node(key).is_none() {
        section.missing(key, wanted);
    }
    section.parsed(key, wanted, line).unwrap_or_default()
}

fn line(text: &str) -> Option<String> {
    (!text.contains(char::is_control)).then(|| text.to_owned())
}

fn token_server(section: &mut Section<'_>) -> TokenServer {
    let wanted = expected(
        "a path in rootcertbundle or jwks",
        "/etc/roadstead/token.pem",
    );
    let root_bundle = section.string("rootcertbundle", wanted).map(PathBuf::from);
    let jwks = section.string("jwks", wanted).map(PathBuf::from);
    if root_bundle.is_none() && jwks.is_none() {
        section.missing("rootcertbundle", wanted);
    }
    let path = section.parsed("autoredirectpath", expected("a path", "/auth/token"), line);
    let path = path
        .as_deref()
        .unwrap_or("/auth/token")
        .trim_start_matches('/');
    TokenServer {
        realm: required(section, "realm", "https://auth.example.com/token"),
        service: required(section, "service", "registry.example.com"),
        issuer: required(section, "issuer", "auth.example.com"),
        root_bundle,
        jwks,
        redirect_path: section
            .boolean("autoredirect", false)
            .then(|| format!("/{path}")),
        algorithms: algorithms(section),
    }
}

fn algorithms(section: &mut Section<'_>) -> Vec<Algorithm> {
    let names = section.strings(
        "signingalgorithms",
        expected("a list of JWS algorithms", "[RS256]"),
    );
    let algorithms: Vec<_> = names.iter().filter_map(|name| name.parse().ok()).collect();
    for name in names
        .iter()
        .filter(|name| name.parse::<Algorithm>().is_err())
    {
        let message = format!(
            "auth.token.signingalgorithms: {name:?} is not supported; use EdDSA, ES256, ES384, or \
             RS, PS or HS with 256, 384 or 512"
        );
        // Distribution's example configuration lists it among all the others.
        if name == "ES512" && !algorithms.is_empty() {
            section.report().warn(section.origin(), message);
        } else {
            section.report().error(section.origin(), message);
        }
    }
    algorithms
}

/// Returns whether an unknown variable was probably meant to restrict access, in which case
/// ignoring it could leave the registry open. `segments` follow the `REGISTRY_` prefix.
pub(super) fn is_misspelled_variable(segments: &[&str]) -> bool {
    let name = segments.join("_").to_uppercase();
    let segments: Vec<_> = name.split('_').filter(|part| !part.is_empty()).collect();
    let resembles = |found: &str, meant| strsim::damerau_levenshtein(found, meant) <= 1;
    match segments[..] {
        // Kubernetes sets these for a service named, for example, `registry-auth`.
        _ if segments.contains(&"PORT") || name.ends_with("_SERVICE_HOST") => false,
        // Registry clients and CI systems use these.
        [] | ["AUTH", "FILE" | "PREFERENCE"] | ["ACCESS", "TOKEN" | "KEY" | "LOG", ..] => false,
        // Client certificates can be the only access control.
        ["HTTP", "TLS", key, ..] => key.starts_with("CL") || key.starts_with("CA"),
        ["CLUSTER", "ADMIN", key, ..] => key.starts_with("REQ") || key.starts_with("AUTH"),
        [first, ..] => {
            let meant = ["AUTH", "AUTHENTICATION", "ACCESS", "HTPASSWD"];
            meant.into_iter().any(|meant| resembles(first, meant))
        }
    }
}

#[cfg(test)]
mod tests;
