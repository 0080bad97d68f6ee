//! The conditions of the members' settings and files.

use roadstead_config::flat_keys::HTPASSWD_HASHES;
use roadstead_proto::rpc::admin::{ClusterStatus, SettingDifference};
use roadstead_proto::rpc::peer::Authentication;

use super::catalog::{RELOAD_FAILED, RESTART_REQUIRED, SECRETS_KEY_DIFFERS, SETTINGS_DIFFER};
use super::members::{name_of, statuses};
use super::{CLUSTER, Found};

const HASHES_REMEDY: &str = "a node may accept an old password, or only the salts differ; copy the \
    htpasswd file with the current passwords to every node, which needs no restart";

pub(super) fn check(cluster: &ClusterStatus, found: &mut Found) {
    for difference in &cluster.differences {
        let condition = found.add(
            &SETTINGS_DIFFER,
            CLUSTER,
            difference_summary(cluster, difference),
        );
        condition.key.clone_from(&difference.setting);
        if difference.setting == HTPASSWD_HASHES {
            HASHES_REMEDY.clone_into(&mut condition.remedy);
        }
    }
    files(cluster, found);
    secrets_keys(cluster, found);
}

/// Returns the `warnings` of the JSON documents: failed reloads, pending restarts and differences
/// in authentication.
pub fn member_warnings(cluster: &ClusterStatus) -> Vec<String> {
    let mut found = Found::default();
    files(cluster, &mut found);
    found.0.into_iter().map(|it| it.cause).collect()
}

fn files(cluster: &ClusterStatus, found: &mut Found) {
    let mut methods = Vec::new();
    for status in statuses(cluster) {
        let node = status.node;
        for reload in status.reloads.iter().filter(|it| !it.error.is_empty()) {
            let used = match reload.is_partial {
                true => "only the valid entries",
                false => "the previous contents",
            };
            let cause = format!(
                "{} failed to reload {} and uses {used}: {}",
                name_of(cluster, node),
                reload.setting,
                reload.error
            );
            let condition = found.add(&RELOAD_FAILED, node, cause);
            condition.key.clone_from(&reload.setting);
            condition.is_error = reload.setting == "cluster.tls";
        }
        if !status.pending_restart.is_empty() {
            let keys = status.pending_restart.join(", ");
            let cause = format!("{} needs a restart to apply {keys}", name_of(cluster, node));
            found.add(&RESTART_REQUIRED, node, cause);
        }
        if status.authentication() == Authentication::Missing {
            let cause = format!(
                "{} serves nothing because it has no authentication or no access rules; restore its \
                 `auth` and `access` settings, or set `auth: none`",
                name_of(cluster, node)
            );
            found.add(&SETTINGS_DIFFER, node, cause);
        } else {
            methods.extend(authentication_name(status.authentication()).map(|name| (node, name)));
        }
    }
    if methods.windows(2).any(|pair| pair[0].1 != pair[1].1) {
        let methods = methods
            .iter()
            .map(|(node, name)| format!("{}: {name}", name_of(cluster, *node)));
        let methods = Vec::from_iter(methods).join(", ");
        let cause = format!("members authenticate differently ({methods})");
        found.add(&SETTINGS_DIFFER, CLUSTER, cause);
    }
}

/// Compares each node's keys with the most common ones. A node without the setting shows among the
/// other differences.
fn secrets_keys(cluster: &ClusterStatus, found: &mut Found) {
    let all = statuses(cluster).filter_map(|it| Some((it.node, &it.report.as_ref()?.secrets_keys)));
    let all = all.filter(|(_, keys)| !keys.is_empty());
    let dissent = |keys: &Vec<String>| all.clone().filter(|it| it.1 != keys).count();
    let Some((other, usual)) = all.clone().min_by_key(|it| dissent(it.1)) else {
        return;
    };
    for (node, keys) in all.filter(|it| it.1 != usual) {
        // The first key encrypts.
        let is_error = !keys.contains(&usual[0]) || !usual.contains(&keys[0]);
        let effect = if is_error {
            ", so one cannot decrypt the secrets that the other stores"
        } else {
            ""
        };
        let cause = format!(
            "the keys in `secrets.keyfile` of {} differ from those of {}{effect}",
            name_of(cluster, node),
            name_of(cluster, other)
        );
        found.add(&SECRETS_KEY_DIFFERS, node, cause).is_error = is_error;
    }
}

fn difference_summary(cluster: &ClusterStatus, difference: &SettingDifference) -> String {
    let values = difference.values.iter().map(|it| {
        let nodes: Vec<_> = it
            .nodes
            .iter()
            .map(|node| name_of(cluster, *node))
            .collect();
        format!("{} on {}", it.value, nodes.join(", "))
    });
    let values = Vec::from_iter(values).join("; ");
    format!("{}: {values}", difference.setting)
}

/// Returns the name of an authentication method, or `None` if the node reports none.
pub fn authentication_name(authentication: Authentication) -> Option<&'static str> {
    Some(match authentication {
        Authentication::Unspecified => return None,
        Authentication::Unset | Authentication::Disabled => "none",
        Authentication::Missing => "missing",
        Authentication::Htpasswd => "htpasswd",
        Authentication::AccessRules => "access",
        Authentication::TokenServer => "token",
    })
}
