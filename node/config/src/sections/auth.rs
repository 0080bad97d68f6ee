//! The section `auth`: how clients authenticate. Its modules also have the section `access`.

pub(crate) mod access;
mod ldap;
mod oidc;
pub mod pbkdf2;
pub mod projects;
pub(crate) mod roles;
pub mod sign_in;

use std::path::PathBuf;

use jsonwebtoken::Algorithm;
use schemars::JsonSchema;
use serde::Deserialize;

use self::sign_in::SignIn;
use crate::reading::tree::Node;
use crate::reading::{As, Place, form};
use crate::values::Line;

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("has_short_form" = true))]
pub(crate) struct AuthKeys {
    htpasswd: Option<Htpasswd>,
    token: Option<TokenServer>,
    silly: Option<Silly>,
    #[serde(rename = "..sign_in")]
    sign_in: SignIn,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "name"))]
pub(crate) struct Htpasswd {
    /// Realm of the Basic challenge.
    #[serde(with = "As::<Line>")]
    realm: String,
    /// File of bcrypt entries, reloaded on change.
    #[serde(with = "As::<Line>")]
    path: String,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("need" = "name"))]
pub(crate) struct Silly {
    /// Realm of the challenge. This backend accepts any credentials.
    #[serde(with = "As::<Line>")]
    realm: String,
    /// Service of the challenge.
    #[serde(with = "As::<Line>")]
    service: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(extend("need" = "name"))]
pub struct TokenServer {
    /// URL of the token server.
    #[serde(with = "As::<Line>")]
    pub realm: String,
    /// Expected `aud` claim.
    #[serde(with = "As::<Line>")]
    pub service: String,
    /// Expected `iss` claim.
    #[serde(with = "As::<Line>")]
    pub issuer: String,
    /// PEM file of trusted certificates, reloaded on change.
    #[serde(rename = "rootcertbundle")]
    pub root_bundle: Option<PathBuf>,
    /// JSON Web Key Set file, reloaded on change.
    pub jwks: Option<PathBuf>,
    #[serde(rename = "..redirect", with = "As::<RedirectPath>")]
    pub redirect_path: Option<String>,
    /// Accepted JWS algorithms.
    #[serde(rename = "signingalgorithms", with = "As::<KnownAlgorithms>")]
    #[schemars(extend("otherwise" = "all that fit the key"))]
    pub algorithms: Vec<Algorithm>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Redirect {
    /// Build the realm from the request's host.
    autoredirect: bool,
    /// Path of the realm with `autoredirect`.
    #[serde(with = "As::<Line>")]
    #[schemars(extend("default" = "/auth/token"))]
    autoredirectpath: String,
}

form!(RedirectPath: Redirect => Option<String>, |keys| {
    Ok(keys.autoredirect.then(|| format!("/{}", keys.autoredirectpath.trim_start_matches('/'))))
});

form!(
    /// [`TokenServer::check`] reports the others.
    KnownAlgorithms: Vec<String> => Vec<Algorithm>,
    |names| Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
);

/// The authentication backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Auth {
    None,
    /// Passwords from a file.
    Htpasswd {
        realm: String,
        path: PathBuf,
    },
    /// Tokens from an external server.
    Token(TokenServer),
    /// Any `Authorization` header is accepted.
    Silly {
        realm: String,
        service: String,
    },
}

impl AuthKeys {
    pub(crate) fn finish(self, at: &Place<'_>, has_rules: bool) -> (Auth, SignIn) {
        if at.node.is_some_and(Node::is_empty) && !has_rules {
            let advice = "configure a backend or set `auth: none`";
            at.note(
                "",
                format!("is empty, so anyone can pull and push; {advice}"),
            );
        }
        let mut chosen = vec!["htpasswd", "token", "silly", "none"];
        chosen.retain(|name| at.is_written(name));
        if chosen.len() > 1 {
            at.refuse(
                "",
                format!("has several backends ({}); keep one", chosen.join(", ")),
            );
        }
        self.sign_in.check(at, has_rules);
        let backend = match (self.htpasswd, self.token, self.silly) {
            (Some(Htpasswd { realm, path }), ..) => Auth::Htpasswd {
                realm,
                path: path.into(),
            },
            (_, Some(server), _) => {
                server.check(&at.at("token"));
                Auth::Token(server)
            }
            (.., Some(Silly { realm, service })) => {
                at.note(
                    "silly",
                    "accepts any credentials; use it only for development",
                );
                Auth::Silly { realm, service }
            }
            (None, None, None) => Auth::None,
        };
        (backend, self.sign_in)
    }
}

impl TokenServer {
    fn check(&self, at: &Place<'_>) {
        if self.root_bundle.is_none() && self.jwks.is_none() {
            at.refuse("rootcertbundle", "is missing; set it or jwks");
        }
        for item in at.items("signingalgorithms") {
            let name = item.node.and_then(Node::text).unwrap_or_default();
            let message = format!(
                "auth.token.signingalgorithms: {name:?} is not supported; use EdDSA, ES256, ES384, \
                 or RS, PS or HS with 256, 384 or 512"
            );
            match name.parse::<Algorithm>() {
                Ok(_) => {}
                // Distribution's example configuration lists it among all the others.
                Err(_) if name == "ES512" && !self.algorithms.is_empty() => item.warn(message),
                Err(_) => item.error(message),
            }
        }
    }
}

/// Returns whether an unknown variable was probably meant to restrict access, in which case
/// ignoring it could leave the registry open. `segments` follow the `REGISTRY_` prefix.
pub(crate) fn is_misspelled_variable(segments: &[&str]) -> bool {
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
