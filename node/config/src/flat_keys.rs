//! The configuration as a flat list of keys, to compare it between members and across reloads.
//!
//! A string is shown only if its key is listed here, so a new key cannot reveal a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use roadstead_proto::{Algorithm, Digest};

use crate::distribution::environment;
use crate::limits::SETTING_SHOWN_BYTES_MAX;
use crate::reading::schema::{Key, Shape, Type};
use crate::reading::tree::{Kind, Node, Scalar, Value, join, last_key};
use crate::reading::{Report, yaml};
use crate::values::{duration, size};

/// The keys that follow the file without a signal. Each is compared as a whole.
pub const ACCESS_KEYS: [&str; 4] = [
    "access.rules",
    "access.groups",
    "access.roles",
    "access.projects",
];

/// The keys that SIGHUP applies.
pub const RELOADED: [&str; 7] = [
    "cluster.autoreplace",
    "gc.backupretention",
    "gc.grace",
    "gc.readingdelay",
    "gc.trash",
    "log.level",
    "loglevel",
];

/// The keys that only a node without data uses.
pub const FIRST_START_KEYS: [&str; 2] = ["cluster.join", "cluster.members"];

/// The names in the htpasswd file, which members compare like a setting. It has no default.
pub const HTPASSWD_USERS: &str = "auth.htpasswd (user names)";

/// The same for its hashes, which also differ if one password was hashed with several salts.
pub const HTPASSWD_HASHES: &str = "auth.htpasswd (password hashes)";

/// Begins a reported value that is a fingerprint.
pub const FINGERPRINT: char = '#';

/// The hexadecimal digits of a fingerprint.
const FINGERPRINT_DIGITS: usize = 12;

/// Keys and sections that may differ between members.
const PER_NODE: [&str; 19] = [
    "cluster.admin.addr",
    "cluster.admin.listen",
    "cluster.admin.tls",
    "cluster.advertise",
    "cluster.datadir",
    "cluster.insecure",
    "cluster.join",
    "cluster.listen",
    "cluster.members",
    "cluster.tls",
    "health",
    "http.addr",
    "http.debug.addr",
    "http.net",
    "log.fields",
    "metrics.addr",
    "storage.filesystem",
    "storage.next.filesystem",
    "version",
];

/// The last components of the keys whose strings are shown.
const SHOWN: [&str; 15] = [
    "bucket",
    "clientauth",
    "container",
    "direction",
    "formatter",
    "level",
    "loglevel",
    "minimumtls",
    "mode",
    "name",
    "policy",
    "prefix",
    "region",
    "rootdirectory",
    "stale_tags",
];

/// Parts of the keys whose strings are not even fingerprinted, because a weak secret could be
/// guessed from its fingerprint.
const SECRET: [&str; 7] = [
    "credentials",
    "exec",
    "headers",
    "key",
    "password",
    "secret",
    "sessiontoken",
];

/// The keys that are set to something other than their declared default.
#[derive(Clone, Default)]
pub struct FlatKeys(BTreeMap<String, Setting>);

#[derive(Clone)]
struct Setting {
    digest: Digest,
    /// What other members may see.
    reported: String,
}

impl FlatKeys {
    pub(crate) fn of(root: &Node) -> Self {
        let mut settings = Self::default();
        settings.add("", root, crate::keys());
        settings
    }

    /// Reads a file that is being reloaded, without validating it.
    pub fn of_file(contents: &[u8], variables: &[(String, String)]) -> Self {
        let report = Report::new(None);
        let Some(mut root) = yaml::parse_bytes(contents, &report) else {
            return Self::default();
        };
        environment::overlay(&mut root, variables.iter().cloned(), &report);
        Self::of(&root)
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the value to compare with other members, or `None` if there is nothing to compare.
    pub fn reported(&self, key: &str) -> Option<&str> {
        let is_per_node = PER_NODE.iter().any(|section| {
            let rest = key.strip_prefix(section);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        });
        let setting = self.0.get(key).filter(|_| !is_per_node)?;
        Some(&setting.reported)
    }

    /// Returns the keys whose values differ, including secrets.
    pub fn changed(&self, other: &Self) -> BTreeSet<String> {
        let keys = self.keys().chain(other.keys());
        keys.filter(|key| self.digest(key) != other.digest(key))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the digests of the settings that a running node cannot change.
    pub fn needing_restart(&self) -> BTreeMap<&str, String> {
        let settings = self
            .0
            .iter()
            .map(|(key, setting)| (key.as_str(), setting.digest.to_string()));
        settings
            .filter(|(key, _)| needs_restart(key) && !ACCESS_KEYS.contains(key))
            .collect()
    }

    /// Gives a key the value that it has in `other`.
    pub fn adopt(&mut self, key: &str, other: &Self) {
        match other.0.get(key) {
            Some(setting) => self.0.insert(key.to_owned(), setting.clone()),
            None => self.0.remove(key),
        };
    }

    fn digest(&self, key: &str) -> Option<&Digest> {
        self.0.get(key).map(|setting| &setting.digest)
    }

    fn add(&mut self, path: &str, node: &Node, key: &Key) {
        match (&node.value, &key.shape) {
            (Value::Null, _) => {}
            _ if ACCESS_KEYS.contains(&path) => self.insert(path, &flatten(node), false),
            (Value::Map(map), Shape::Section(_)) => {
                for (name, key) in key.read_keys() {
                    if let Some(node) = map.get(name) {
                        self.add(&join(path, name), node, key);
                    }
                }
            }
            (Value::List(items), Shape::List(item)) if matches!(item.shape, Shape::Section(_)) => {
                for (index, node) in items.iter().enumerate() {
                    self.add(&format!("{path}[{index}]"), node, item);
                }
            }
            (Value::Scalar(scalar), Shape::Value(kind)) => {
                let typed = canonical(*kind, &scalar.text);
                let default = key.fixed_default();
                let default = default.map(|text| canonical(*kind, &text).unwrap_or(text));
                let text = typed.as_ref().unwrap_or(&scalar.text);
                if default.as_ref() != Some(text) {
                    self.insert(
                        path,
                        text,
                        typed.is_some() || SHOWN.contains(&last_key(path)),
                    );
                }
            }
            _ => self.insert(path, &flatten(node), false),
        }
    }

    fn insert(&mut self, path: &str, text: &str, is_shown: bool) {
        let digest = Algorithm::Sha256.digest(text.as_bytes());
        let is_plain = text.len() <= SETTING_SHOWN_BYTES_MAX
            && !text.starts_with(FINGERPRINT)
            && !text.contains(char::is_control);
        let is_local_path = text.starts_with('/');
        let reported = if is_shown && is_plain {
            text.to_owned()
        } else if is_local_path || is_secret(path, text) {
            "(set)".to_owned()
        } else {
            format!("{FINGERPRINT}{}", &digest.hex()[..FINGERPRINT_DIGITS])
        };
        self.0.insert(path.to_owned(), Setting { digest, reported });
    }
}

/// Returns whether a change of this key needs a restart, unless it is one of [`ACCESS_KEYS`].
pub fn needs_restart(key: &str) -> bool {
    !RELOADED.contains(&key) && !FIRST_START_KEYS.contains(&key)
}

fn is_secret(path: &str, text: &str) -> bool {
    let has_userinfo = text.contains("://") && text.contains('@');
    has_userinfo || SECRET.iter().any(|word| path.contains(word))
}

/// Returns one spelling for all equal values, or `None` for a string.
fn canonical(kind: Type, text: &str) -> Option<String> {
    match (kind, Scalar::plain(text)?.kind) {
        (Type::Boolean, Kind::Boolean(value)) => Some(value.to_string()),
        (Type::Integer, Kind::Integer(value)) => Some(value.to_string()),
        (Type::Duration, Kind::Integer(count)) => {
            Some(duration::show(Duration::from_nanos(count.try_into().ok()?)))
        }
        (Type::Duration, _) => duration::parse(text).map(duration::show),
        (Type::Size, _) => size::bytes(text).map(size::show),
        _ => None,
    }
}

/// Renders a value without its layout, so that equal values give equal text.
fn flatten(node: &Node) -> String {
    match &node.value {
        Value::Null => String::new(),
        Value::Scalar(scalar) => scalar.text.clone(),
        Value::List(items) => {
            let items: Vec<_> = items.iter().map(flatten).collect();
            items.join("\0") + "\u{1}"
        }
        Value::Map(map) => {
            let entries = map
                .iter()
                .map(|(key, it)| [key.as_str(), &flatten(it)].join("\0"));
            Vec::from_iter(entries).join("\0") + "\u{2}"
        }
    }
}

/// Two configurations with the same meaning are equal, however their keys were spelled.
impl PartialEq for FlatKeys {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Eq for FlatKeys {}

impl fmt::Debug for FlatKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("FlatKeys").finish_non_exhaustive()
    }
}
