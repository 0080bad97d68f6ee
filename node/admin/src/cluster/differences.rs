//! Finds the settings that differ between members.

use std::collections::BTreeSet;

use roadstead_config::flat_keys::{FINGERPRINT, HTPASSWD_HASHES, HTPASSWD_USERS};
use roadstead_proto::rpc::admin::{Member, SettingDifference, SettingValue};

/// Removes the members' settings, so that no fingerprint reaches a client, and returns their
/// differences.
pub(super) fn extract(members: &mut [Member]) -> Vec<SettingDifference> {
    let reported: Vec<_> = members
        .iter_mut()
        .filter_map(|it| {
            Some((
                it.node,
                it.status
                    .as_mut()
                    .or(it.relayed.as_mut())?
                    .settings
                    .take()?
                    .values,
            ))
        })
        .collect();
    let keys: BTreeSet<_> = reported.iter().flat_map(|(_, it)| it.keys()).collect();
    let compare = |key: &String| {
        let mut values: Vec<SettingValue> = Vec::new();
        for (node, settings) in &reported {
            // A node that is starting has not reported its users yet.
            if (key == HTPASSWD_USERS || key == HTPASSWD_HASHES) && !settings.contains_key(key) {
                continue;
            }
            let value = settings.get(key).map_or("(default)", String::as_str);
            match values.iter_mut().find(|known| known.value == value) {
                Some(known) => known.nodes.push(*node),
                None => values.push(SettingValue {
                    value: value.to_owned(),
                    nodes: vec![*node],
                }),
            }
        }
        let hidden = values
            .iter_mut()
            .filter(|it| it.value.starts_with(FINGERPRINT));
        for (index, hidden) in hidden.enumerate() {
            hidden.value = format!("(variant {})", index + 1);
        }
        let setting = key.clone();
        (values.len() > 1).then_some(SettingDifference { setting, values })
    };
    keys.into_iter().filter_map(compare).collect()
}
