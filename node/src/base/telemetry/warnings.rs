//! Configuration problems of members, for `cluster status` and the web UI.

use roadstead_proto::rpc::admin::ClusterStatus;
use roadstead_proto::rpc::peer::Authentication;

/// Returns one line for each failed reload, pending restart and difference in authentication.
pub(crate) fn member_warnings(cluster: &ClusterStatus) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut methods = Vec::new();
    for status in cluster.members.iter().filter_map(|it| it.status.as_ref()) {
        let node = status.node;
        for reload in status.reloads.iter().filter(|it| !it.error.is_empty()) {
            warnings.push(format!(
                "node {node} failed to reload {} and uses the previous contents: {}",
                reload.setting, reload.error
            ));
        }
        if !status.pending_restart.is_empty() {
            let keys = status.pending_restart.join(", ");
            warnings.push(format!("node {node} needs a restart to apply {keys}"));
        }
        match status.authentication() {
            Authentication::Missing => warnings.push(format!(
                "node {node} serves nothing because it has no authentication; configure it like \
                 the other members, or set `auth: none`"
            )),
            other => methods.extend(authentication_name(other).map(|name| (node, name))),
        }
    }
    if methods.windows(2).any(|pair| pair[0].1 != pair[1].1) {
        let methods = methods
            .iter()
            .map(|(node, name)| format!("node {node}: {name}"));
        let methods = Vec::from_iter(methods).join(", ");
        warnings.push(format!("members authenticate differently ({methods})"));
    }
    warnings
}

/// Returns the name of an authentication method, or `None` for a release that does not report it.
pub(crate) fn authentication_name(authentication: Authentication) -> Option<&'static str> {
    Some(match authentication {
        Authentication::Unspecified => return None,
        Authentication::Unset | Authentication::Disabled => "none",
        Authentication::Missing => "missing",
        Authentication::Htpasswd => "htpasswd",
        Authentication::AccessRules => "access",
        Authentication::TokenServer => "token",
    })
}
