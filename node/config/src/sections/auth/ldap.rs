//! The section `auth.ldap`.

use std::path::PathBuf;
use std::time::Duration;

use ldap3::{ldap_escape, parse_filter};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::sign_in::SecretSource;
use crate::reading::{As, Place, form, text_form};

/// Active Directory's `LDAP_MATCHING_RULE_IN_CHAIN`.
const IN_CHAIN: &str = ":1.2.840.113556.1.4.1941:";

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(extend("need" = "name", "unset" = "blank"))]
pub struct Ldap {
    /// `ldaps://HOST[:PORT]` or `ldap://HOST[:PORT]`, or a list of them for the replicas of one
    /// directory.
    #[serde(rename = "url", with = "As::<Urls>")]
    #[schemars(extend("one_or_many" = true))]
    pub urls: Vec<Url>,
    /// Require StartTLS on an `ldap://` connection.
    #[schemars(extend("default" = true))]
    pub starttls: bool,
    /// PEM file of the only certificates to trust.
    #[schemars(extend("otherwise" = "the system's authorities"))]
    pub ca: Option<PathBuf>,
    #[serde(rename = "..bind", with = "As::<Bind>")]
    pub bind: Option<(String, SecretSource)>,
    /// Subtree that contains the users.
    #[serde(rename = "userbasedn")]
    pub user_base: String,
    /// Filter that a user's entry must match.
    #[serde(rename = "userfilter", with = "As::<UserFilter>")]
    #[schemars(extend("default" = "(objectClass=person)"))]
    user_filter: String,
    /// Attribute that holds the user name.
    #[serde(rename = "usernameattribute", with = "As::<Attribute>")]
    #[schemars(extend("default" = "uid"))]
    pub username_attribute: String,
    /// Subtree that contains the groups.
    #[serde(rename = "groupbasedn")]
    #[schemars(extend("otherwise" = "no groups"))]
    pub group_base: Option<String>,
    /// Filter for a user's groups, with `{dn}` or `{username}`.
    #[serde(rename = "groupfilter", with = "As::<GroupFilter>")]
    #[schemars(extend("otherwise" = "matches `member`, `uniqueMember` and `memberUid`"))]
    group_filter: String,
    /// Attribute that holds the group name.
    #[serde(rename = "groupnameattribute", with = "As::<Attribute>")]
    #[schemars(extend("default" = "cn"))]
    pub group_name_attribute: String,
    /// How long a node caches users, groups and password checks.
    #[serde(rename = "cachettl")]
    #[schemars(extend("default" = "1m"))]
    pub cache_ttl: Duration,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct BindKeys {
    /// Account that searches the directory.
    #[schemars(extend("otherwise" = "anonymous searches"))]
    binddn: Option<String>,
    /// Password of `binddn`.
    bindpassword: Option<String>,
    /// File with the password of `binddn`, reloaded on change.
    bindpasswordfile: Option<PathBuf>,
}

form!(Bind: BindKeys => Option<(String, SecretSource)>, |keys| {
    let password = SecretSource::of("bindpassword", keys.bindpassword, keys.bindpasswordfile)?;
    if keys.binddn.is_some() != password.is_some() {
        return Err("has half a login; binddn and bindpassword (or bindpasswordfile) must be set together".into());
    }
    Ok(keys.binddn.zip(password))
});

form!(
    /// Spaces or commas separate the URLs.
    Urls: String => Vec<Url>, |text| {
        let urls: Option<Vec<_>> = text.split(',').flat_map(str::split_whitespace).map(url).collect();
        let problem = "must be ldaps://HOST[:PORT] or ldap://HOST[:PORT], or a list of them";
        urls.filter(|urls| !urls.is_empty()).ok_or(problem.to_owned())
    }
);

text_form!(UserFilter => String, "an LDAP filter in parentheses without placeholders", |text| {
    filter(text, false)
});

form!(
    /// Without a placeholder, every user would be a member of every group.
    GroupFilter: Option<String> => String, |text| {
        let default = "(|(member={dn})(uniqueMember={dn})(memberUid={username}))";
        let wanted = "expected an LDAP filter in parentheses with {dn} or {username}";
        filter(text.as_deref().unwrap_or(default), true).ok_or(wanted.to_owned())
    }
);

text_form!(Attribute => String, "an attribute name", |text| {
    text.chars().all(|it| it.is_ascii_alphanumeric() || it == '-').then(|| text.to_owned())
});

fn url(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| {
        matches!(url.scheme(), "ldap" | "ldaps")
            && url.has_host()
            && matches!(url.path(), "" | "/")
            && !text.contains(['@', '?', '#'])
    })
}

fn filter(text: &str, is_per_user: bool) -> Option<String> {
    let text = text.trim();
    let has_placeholder = text.contains("{dn}") || text.contains("{username}");
    (text.starts_with('(') && parse_filter(text).is_ok() && has_placeholder == is_per_user)
        .then(|| text.to_owned())
}

impl Ldap {
    pub(crate) fn check(&self, at: &Place<'_>) {
        if !self.starttls && self.urls.iter().any(|url| url.scheme() == "ldap") {
            at.note("starttls", "is false, so passwords are sent unencrypted");
        }
    }

    pub fn filter_for_user(&self, attribute: &str, name: &str) -> String {
        format!("(&{}({attribute}={}))", self.user_filter, ldap_escape(name))
    }

    pub fn filter_for_all_users(&self) -> String {
        format!("(&{}({}=*))", self.user_filter, self.username_attribute)
    }

    pub fn follows_nested_groups(&self) -> bool {
        self.group_filter.contains(IN_CHAIN)
    }

    pub fn filter_for_groups(&self, dn: &str, name: &str) -> String {
        // Split first, so that a placeholder inside a value is not expanded.
        let parts = self.group_filter.split("{dn}");
        let parts: Vec<_> = parts
            .map(|part| part.replace("{username}", &ldap_escape(name)))
            .collect();
        parts.join(&*ldap_escape(dn))
    }
}
