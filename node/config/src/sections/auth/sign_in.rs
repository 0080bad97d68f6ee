//! The keys of `auth` that add identity sources, and the lifetimes of users' credentials.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;

pub use super::ldap::Ldap;
use super::oidc::Workload;
pub use super::oidc::{Oidc, Provider, is_protected};
use crate::reading::{As, Place, form};

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct SignIn {
    pub ldap: Option<Ldap>,
    pub oidc: Option<Oidc>,
    #[serde(with = "As::<Vec<Workload>>")]
    pub workloads: Vec<Provider>,
    /// Lifetime of a browser session.
    #[serde(rename = "sessionlifetime")]
    #[schemars(extend("default" = "12h", "shortest" = "1s"))]
    pub session_lifetime: Duration,
    /// Longest lifetime of a new personal token.
    #[serde(rename = "personaltokenlifetime")]
    #[schemars(extend("default" = "2160h", "shortest" = "1s"))]
    pub personal_token_lifetime: Duration,
    /// Serve everyone without a login, even if the registry has required one.
    #[serde(rename = "none", with = "As::<IsWritten>")]
    pub is_disabled: bool,
}

form!(IsWritten: serde_json::Value => bool, |is_written| Ok(is_written == true));

impl SignIn {
    pub(crate) fn check(&self, at: &Place<'_>, has_rules: bool) {
        for key in ["ldap", "oidc", "workloads"] {
            if !has_rules && at.is_written(key) {
                at.refuse(
                    key,
                    "requires access.rules, which decide what its users may do",
                );
            }
        }
        if let Some(ldap) = &self.ldap {
            ldap.check(&at.at("ldap"));
        }
        if let Some(oidc) = &self.oidc {
            oidc.check(&at.at("oidc"));
        }
        for (index, workload) in self.workloads.iter().enumerate() {
            if self.workloads[..index]
                .iter()
                .any(|it| it.prefix == workload.prefix)
            {
                at.at("workloads")
                    .item(index)
                    .refuse("name", "must be unique");
            }
        }
    }
}

/// Where a user or group comes from. Each source has its own prefix, so none can assert another's
/// names. Names without a prefix are local: an htpasswd name cannot contain a colon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Namespace {
    Certificate,
    Ldap,
    Oidc,
    Workload,
}

impl Namespace {
    fn prefix(self) -> &'static str {
        match self {
            Self::Certificate => "cert:",
            Self::Ldap => "ldap:",
            Self::Oidc => "oidc:",
            Self::Workload => "workload:",
        }
    }

    pub fn qualify(self, name: &str) -> String {
        [self.prefix(), name].concat()
    }

    /// Returns the canonical form in which user and group names are compared. LDAP names are
    /// case-insensitive.
    pub fn canonical(name: &str) -> String {
        match Self::split(name) {
            Some((Self::Ldap, rest)) => Self::Ldap.qualify(&rest.to_lowercase()),
            _ => name.to_owned(),
        }
    }

    /// Splits a name into its namespace and the remainder. Returns `None` for a local name.
    pub fn split(name: &str) -> Option<(Self, &str)> {
        [Self::Certificate, Self::Ldap, Self::Oidc, Self::Workload]
            .into_iter()
            .find_map(|namespace| Some((namespace, name.strip_prefix(namespace.prefix())?)))
    }
}

/// A secret that is given in the configuration or in a file of its own.
#[derive(Clone, PartialEq, Eq)]
pub enum SecretSource {
    Text(String),
    File(PathBuf),
}

impl SecretSource {
    /// Takes the values of `key` and of the same key with `file` appended.
    pub(crate) fn of(
        key: &str,
        text: Option<String>,
        file: Option<PathBuf>,
    ) -> Result<Option<Self>, String> {
        if text.is_some() && file.is_some() {
            return Err(format!("needs either {key} or {key}file, not both"));
        }
        Ok(text.map(Self::Text).or(file.map(Self::File)))
    }
}

impl fmt::Debug for SecretSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<redacted>")
    }
}
