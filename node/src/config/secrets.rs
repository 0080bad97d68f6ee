//! The `secrets` section: the key that encrypts the credentials in resources.

use std::path::PathBuf;

use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const KEYS: &[Key] = &[Key::string(
    "keyfile",
    "File of keys, one per line, that encrypt OpenID Connect refresh tokens and the credentials of `Webhook`, `Upstream` and \
     `ReplicationRule` resources. The first key encrypts, and all decrypt.",
)];

/// The settings of `secrets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SecretsConfig {
    /// `secrets.keyfile`
    pub(crate) key_file: Option<PathBuf>,
}

impl SecretsConfig {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let wanted = expected("a path", "/etc/roadstead/secrets.key");
        let path = root.section("secrets").string("keyfile", wanted);
        Self {
            key_file: path.map(PathBuf::from),
        }
    }
}
