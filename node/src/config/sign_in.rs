//! The keys of `auth` that add identity sources, and the lifetimes of users' credentials.

pub(super) mod ldap;
pub(super) mod oidc;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use self::ldap::Ldap;
pub(crate) use self::oidc::{Oidc, Provider, is_protected};
use super::parameters::{optional, report_error};
use super::reader::Section;

/// Identity sources other than htpasswd, and the lifetimes of sessions and personal tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SignIn {
    pub(crate) ldap: Option<Ldap>,
    pub(crate) oidc: Option<Oidc>,
    pub(crate) workloads: Vec<Provider>,
    pub(crate) session_lifetime: Duration,
    pub(crate) personal_token_lifetime: Duration,
    /// Whether `auth: none` is explicit.
    pub(crate) is_disabled: bool,
}

impl SignIn {
    pub(super) fn read(auth: &mut Section<'_>, has_rules: bool) -> Self {
        for key in ["ldap", "oidc", "workloads"] {
            if !has_rules && auth.entry(key).is_some() {
                report_error(
                    auth,
                    key,
                    format!("auth.{key} requires access.rules, which decide what its users may do"),
                );
            }
        }
        let minimum = Duration::from_secs(1);
        Self {
            ldap: auth
                .entry("ldap")
                .map(|_| Ldap::read(&mut auth.section("ldap"))),
            oidc: auth
                .entry("oidc")
                .map(|_| Oidc::read(&mut auth.section("oidc"))),
            workloads: oidc::workloads(auth),
            is_disabled: auth.entry("none").is_some(),
            session_lifetime: auth.duration("sessionlifetime", minimum, Duration::from_hours(12)),
            personal_token_lifetime: auth.duration(
                "personaltokenlifetime",
                minimum,
                Duration::from_hours(90 * 24),
            ),
        }
    }
}

/// Where a user or group comes from. Each source has its own prefix, so none can assert another's
/// names. Names without a prefix are local: an htpasswd name cannot contain a colon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Namespace {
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

    pub(crate) fn qualify(self, name: &str) -> String {
        [self.prefix(), name].concat()
    }

    /// Returns the canonical form in which user and group names are compared. LDAP names are
    /// case-insensitive.
    pub(crate) fn canonical(name: &str) -> String {
        match Self::split(name) {
            Some((Self::Ldap, rest)) => Self::Ldap.qualify(&rest.to_lowercase()),
            _ => name.to_owned(),
        }
    }

    /// Splits a name into its namespace and the remainder. Returns `None` for a local name.
    pub(crate) fn split(name: &str) -> Option<(Self, &str)> {
        [Self::Certificate, Self::Ldap, Self::Oidc, Self::Workload]
            .into_iter()
            .find_map(|namespace| Some((namespace, name.strip_prefix(namespace.prefix())?)))
    }
}

/// A secret that is given in the configuration or in a file of its own.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum SecretSource {
    Text(String),
    File(PathBuf),
}

impl SecretSource {
    fn read(section: &mut Section<'_>, key: &'static str, file_key: &'static str) -> Option<Self> {
        let (text, file) = (optional(section, key), optional(section, file_key));
        if text.is_some() && file.is_some() {
            report_error(
                section,
                key,
                format!("set either {} or {file_key}, not both", section.name(key)),
            );
        }
        text.map(Self::Text)
            .or(file.map(PathBuf::from).map(Self::File))
    }
}

impl fmt::Debug for SecretSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<redacted>")
    }
}
