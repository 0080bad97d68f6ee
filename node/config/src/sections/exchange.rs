//! The sections about other registries and the receivers of webhooks.

pub(crate) mod destinations;
pub(crate) mod notifications;
pub(crate) mod proxy;
pub(crate) mod remote;
pub(crate) mod replication;

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::Place;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct SecretsConfig {
    /// File of keys, one per line, that encrypt OpenID Connect refresh tokens and the credentials of
    /// `Webhook`, `Upstream` and `ReplicationRule` resources. The first key encrypts, and all
    /// decrypt.
    #[serde(rename = "keyfile")]
    pub key_file: Option<PathBuf>,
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
