//! The section `auth.ldap`.

use std::path::PathBuf;
use std::time::Duration;

use ldap3::{ldap_escape, parse_filter};
use url::Url;

use super::SecretSource;
use crate::config::parameters::{optional, parsed, report_error, required, warn};
use crate::config::reader::{Section, expected};
use crate::config::schema::Key;
use crate::config::tree::Value;

const USER_FILTER: &str = "(objectClass=person)";
const GROUP_FILTER: &str = "(|(member={dn})(uniqueMember={dn})(memberUid={username}))";
/// Active Directory's `LDAP_MATCHING_RULE_IN_CHAIN`.
const IN_CHAIN: &str = ":1.2.840.113556.1.4.1941:";

pub(in crate::config) const KEYS: &[Key] = &[
    Key::string(
        "url",
        "`ldaps://HOST[:PORT]` or `ldap://HOST[:PORT]`, or a list of them for the replicas of one directory. Required.",
    ),
    Key::boolean("starttls", "Require StartTLS on an `ldap://` connection.").default("true"),
    Key::string("ca", "PEM file of the only certificates to trust.")
        .default("the system's authorities"),
    Key::string("binddn", "Account that searches the directory.").default("anonymous searches"),
    Key::string("bindpassword", "Password of `binddn`."),
    Key::string(
        "bindpasswordfile",
        "File with the password of `binddn`, reloaded on change.",
    ),
    Key::string("userbasedn", "Subtree that contains the users. Required."),
    Key::string("userfilter", "Filter that a user's entry must match.").default(USER_FILTER),
    Key::string("usernameattribute", "Attribute that holds the user name.").default("uid"),
    Key::string("groupbasedn", "Subtree that contains the groups.").default("no groups"),
    Key::string(
        "groupfilter",
        "Filter for a user's groups, with `{dn}` or `{username}`.",
    )
    .default("matches `member`, `uniqueMember` and `memberUid`"),
    Key::string("groupnameattribute", "Attribute that holds the group name.").default("cn"),
    Key::duration(
        "cachettl",
        "How long a node caches users, groups and password checks.",
    )
    .default("1m"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ldap {
    pub(crate) urls: Vec<Url>,
    pub(crate) starttls: bool,
    pub(crate) ca: Option<PathBuf>,
    /// The DN and password for searches.
    pub(crate) bind: Option<(String, SecretSource)>,
    pub(crate) user_base: String,
    user_filter: String,
    pub(crate) username_attribute: String,
    pub(crate) group_base: Option<String>,
    group_filter: String,
    pub(crate) group_name_attribute: String,
    pub(crate) cache_ttl: Duration,
}

impl Ldap {
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        let dn = optional(section, "binddn");
        let password = SecretSource::read(section, "bindpassword", "bindpasswordfile");
        if dn.is_some() != password.is_some() {
            let message =
                "auth.ldap.binddn and bindpassword (or bindpasswordfile) must be set together";
            report_error(section, "binddn", message.to_owned());
        }
        let ldap = Self {
            urls: urls(section),
            starttls: section.boolean("starttls", true),
            ca: optional(section, "ca").map(PathBuf::from),
            bind: dn.zip(password),
            user_base: required(section, "userbasedn"),
            user_filter: filter(section, "userfilter", false),
            username_attribute: attribute(section, "usernameattribute", "uid"),
            group_base: optional(section, "groupbasedn"),
            // Without a placeholder, every user would be a member of every group.
            group_filter: filter(section, "groupfilter", true),
            group_name_attribute: attribute(section, "groupnameattribute", "cn"),
            cache_ttl: section.duration("cachettl", Duration::ZERO, Duration::from_mins(1)),
        };
        if !ldap.starttls && ldap.urls.iter().any(|url| url.scheme() == "ldap") {
            let message = "auth.ldap.starttls is false, so passwords are sent unencrypted";
            warn(section, "starttls", message.to_owned());
        }
        ldap
    }

    pub(crate) fn filter_for_user(&self, attribute: &str, name: &str) -> String {
        format!("(&{}({attribute}={}))", self.user_filter, ldap_escape(name))
    }

    pub(crate) fn filter_for_all_users(&self) -> String {
        format!("(&{}({}=*))", self.user_filter, self.username_attribute)
    }

    pub(crate) fn follows_nested_groups(&self) -> bool {
        self.group_filter.contains(IN_CHAIN)
    }

    pub(crate) fn filter_for_groups(&self, dn: &str, name: &str) -> String {
        // Split first, so that a placeholder inside a value is not expanded.
        let parts = self.group_filter.split("{dn}");
        let parts: Vec<_> = parts
            .map(|part| part.replace("{username}", &ldap_escape(name)))
            .collect();
        parts.join(&*ldap_escape(dn))
    }
}

/// Reads a list, or a text whose URLs are separated by spaces or commas.
fn urls(section: &mut Section<'_>) -> Vec<Url> {
    let text = match section.node("url").map(|node| &node.value) {
        Some(Value::List(items)) if !items.is_empty() => {
            let wanted = expected("an LDAP URL", "ldaps://dc1.example.com");
            section.strings("url", wanted).join(",") + ","
        }
        _ => required(section, "url"),
    };
    let parse = |text: &str| {
        Url::parse(text).ok().filter(|url| {
            matches!(url.scheme(), "ldap" | "ldaps")
                && url.has_host()
                && matches!(url.path(), "" | "/")
                && !text.contains(['@', '?', '#'])
        })
    };
    let words = text.split(',').flat_map(str::split_whitespace);
    let urls = words
        .map(parse)
        .collect::<Option<Vec<_>>>()
        .unwrap_or_default();
    if urls.is_empty() && !text.is_empty() {
        // The value is not quoted, because it may contain a password.
        let message =
            "auth.ldap.url must be ldaps://HOST[:PORT] or ldap://HOST[:PORT], or a list of them";
        report_error(section, "url", message.to_owned());
    }
    urls
}

fn filter(section: &mut Section<'_>, key: &'static str, is_per_user: bool) -> String {
    let wanted = if is_per_user {
        expected(
            "an LDAP filter in parentheses with {dn} or {username}",
            GROUP_FILTER,
        )
    } else {
        expected(
            "an LDAP filter in parentheses without placeholders",
            USER_FILTER,
        )
    };
    let parse = |text: &str| {
        let text = text.trim();
        let has_placeholder = text.contains("{dn}") || text.contains("{username}");
        (text.starts_with('(') && parse_filter(text).is_ok() && has_placeholder == is_per_user)
            .then(|| text.to_owned())
    };
    parsed(section, key, wanted, parse).unwrap_or_else(|| wanted.example.to_owned())
}

fn attribute(section: &mut Section<'_>, key: &'static str, default: &'static str) -> String {
    let parse = |text: &str| {
        text.chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '-')
            .then(|| text.to_owned())
    };
    parsed(section, key, expected("an attribute name", default), parse)
        .unwrap_or_else(|| default.to_owned())
}
