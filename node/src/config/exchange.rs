//! The sections about other registries and the receivers of webhooks.

pub(super) mod destinations;
pub(super) mod notifications;
pub(super) mod proxy;
pub(super) mod remote;
pub(super) mod replication;

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

use super::reading::Place;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) struct SecretsConfig {
    /// File of keys, one per line, that encrypt OpenID Connect refresh tokens and the credentials of
    /// `Webhook`, `Upstream` and `ReplicationRule` resources. The first key encrypts, and all
    /// decrypt.
    #[serde(rename = "keyfile")]
    pub(crate) key_file: Option<PathBuf>,
}

/// Finishes the items of a list, each of which may depend on those before it.
fn finish_all<K, T>(
    list: &Place<'_>,
    items: Vec<K>,
    items_max: usize,
    finish: impl Fn(K, &Place<'_>, &[T]) -> Option<T>,
) -> Vec<T> {
    let mut finished = Vec::new();
    for (keys, at) in items.into_iter().zip(list.items("")) {
        finished.extend(finish(keys, &at, &finished));
    }
    if finished.len() > items_max {
        list.refuse("", format!("has more than {items_max} entries"));
    }
    finished
}
