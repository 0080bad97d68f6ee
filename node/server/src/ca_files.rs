//! Raises `reload_failed` for a damaged CA file of another server.
//!
//! Clients keep their last valid certificates, so only a restart would otherwise show the damage.

use std::env;
use std::path::{Path, PathBuf};

use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::Reloading;
use roadstead_config::{Ca, NodeConfig};
use roadstead_tls::ServerVerifier;

/// Checks the files whenever they change, until the result is dropped.
pub(crate) fn watch(board: &Board, config: &NodeConfig) -> Result<Vec<Reloading<()>>, String> {
    let mut watchers = Vec::new();
    for (setting, mut paths) in configured(config) {
        // A pipe can be read only once. An invalid file stops the startup only if a client uses it.
        paths.retain(|path| path.is_file() && check(path).is_ok());
        watchers.push(Reloading::watch(
            board,
            setting,
            paths.clone(),
            move |_| paths.iter().try_for_each(|path| check(path)),
        )?);
    }
    Ok(watchers)
}

/// Loads the file as a restart would.
fn check(path: &Path) -> Result<(), String> {
    ServerVerifier::following(path)
        .map(drop)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn configured(config: &NodeConfig) -> Vec<(&'static str, Vec<PathBuf>)> {
    let sign_in = &config.sign_in;
    let ldap = sign_in.ldap.iter().filter_map(|ldap| ldap.ca.clone());
    let oidc = sign_in
        .oidc
        .iter()
        .filter_map(|oidc| oidc.provider.ca.clone());
    let workloads = sign_in
        .workloads
        .iter()
        .filter_map(|provider| provider.ca.clone());
    let upstreams = files(&config.proxy.upstreams, |upstream| {
        upstream.remote.ca.as_ref()
    });
    let rules = files(&config.replication.rules, |rule| rule.remote.ca.as_ref());
    let webhooks = files(&config.notifications.endpoints, |webhook| {
        webhook.ca.as_ref()
    });
    vec![
        ("auth.ldap.ca", ldap.collect()),
        ("auth.oidc.ca", oidc.collect()),
        ("auth.workloads.ca", workloads.collect()),
        ("proxy.ca", upstreams),
        ("replication.ca", rules),
        ("notifications.ca", webhooks),
        variable("AWS_CA_BUNDLE"),
        variable("OTEL_EXPORTER_OTLP_CERTIFICATE"),
        variable("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE"),
    ]
}

fn files<T>(servers: &[T], ca_of: impl Fn(&T) -> Option<&Ca>) -> Vec<PathBuf> {
    let paths = servers.iter().filter_map(|server| match ca_of(server)? {
        Ca::File(path) => Some(path.clone()),
        Ca::Inline(_) => None,
    });
    paths.collect()
}

fn variable(name: &'static str) -> (&'static str, Vec<PathBuf>) {
    (name, Vec::from_iter(env::var_os(name).map(PathBuf::from)))
}
