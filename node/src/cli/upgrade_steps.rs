//! The steps of the upgrade to this release that `config check` names.
//!
//! The data directory tells whether the upgrade is still to come. If it cannot be read, the
//! configuration may be new, so only a step that a setting completes is named.

use roadstead_cluster::Metadata;

use crate::auth::{admin_token, enforcement};
use crate::config::{Auth, DataDirectory, LoadedConfig};

/// What the data directory reveals about the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum History {
    Unknown,
    EarlierRelease,
    ThisRelease,
}

impl History {
    fn of(data: &DataDirectory) -> Self {
        let DataDirectory::At(datadir) = data else {
            return Self::Unknown;
        };
        // Every start writes the token, and no earlier release did.
        match datadir.join(admin_token::FILE).try_exists() {
            Ok(true) => Self::ThisRelease,
            Ok(false) if !Metadata::is_fresh(datadir) => Self::EarlierRelease,
            _ => Self::Unknown,
        }
    }
}

/// Returns the steps that apply to the node with this configuration.
pub(super) fn pending(loaded: &LoadedConfig) -> Vec<&'static str> {
    match History::of(&loaded.config.cluster.data) {
        History::ThisRelease => Vec::new(),
        history => steps(loaded, history == History::EarlierRelease),
    }
}

fn steps(loaded: &LoadedConfig, has_old_data: bool) -> Vec<&'static str> {
    let config = &loaded.config;
    let http = &config.http;
    let is_open = config.auth == Auth::None && config.access.is_none();
    let has_login = enforcement::has_login(config);
    let requires_auth = config.cluster.admin_access.requires_auth;
    let has_proxy = !http.clients.trusted_proxies.is_empty() || http.unix_socket.is_some();
    let has_metrics = config.metrics_address.is_some()
        || (http.debug.as_ref()).is_some_and(|debug| debug.prometheus.is_enabled);
    let mut rules = config.access.iter().flat_map(|access| &access.rules.list);
    let has_rule_for_everyone = rules.any(|rule| {
        let mut patterns = rule.grant.repositories.iter();
        rule.users.iter().any(|user| user == "*") && patterns.any(|it| it.as_str() == "**")
    });
    let has_oidc = config.sign_in.oidc.is_some();
    let has_key = config.secrets.key_file.is_some();
    let steps = [
        (
            has_old_data && loaded.has_default_listener(),
            "without a file, the registry listens only on loopback; to serve other machines, set \
             REGISTRY_HTTP_ADDR=:5000",
        ),
        (
            has_old_data && is_open && !config.sign_in.is_disabled,
            "a registry that has required a login serves nothing without one; if this one has, \
             and is now meant to be open, set `auth: none`",
        ),
        (
            (has_old_data || has_proxy) && is_open && !config.ui.is_explicit,
            "without a login, /ui and /api refuse requests through a proxy; if your proxy guards \
             them, or anyone may see them, set `ui.enabled: true`",
        ),
        (
            has_old_data && has_login && requires_auth.is_none(),
            "the local admin port admits only root and the node's user without a login; other \
             users, sidecars and gRPC clients need credentials (docs/guides/administration.md)",
        ),
        (
            has_login && requires_auth == Some(false),
            "`cluster.admin.requireauth: false` keeps every local user an administrator; remove \
             it, or run `roadstead init --update` if `init` wrote it",
        ),
        (
            has_oidc && !has_key,
            "the personal tokens of OpenID Connect users pause seven days after their last \
             sign-in; to have the provider confirm them instead, set `secrets.keyfile`",
        ),
        (
            has_old_data && has_oidc && has_key,
            "allow the client offline access at the OpenID Connect provider, and raise the feature \
             level; each user must then sign in within seven days, or their personal tokens pause",
        ),
        (
            has_old_data && has_rule_for_everyone,
            "a rule gives every user every repository, also in private projects; if you copied it \
             from node.yml or ha-s3.yaml, remove it",
        ),
        (
            has_old_data && has_metrics,
            "metrics no longer name images, pods or private projects; load the new alerts.yml, and \
             change queries that use those labels",
        ),
        (
            has_old_data,
            "the data directory, the archive and backups become private to the node's user; run \
             jobs that read them as that user or as root",
        ),
    ];
    let applying = steps.into_iter().filter(|(applies, _)| *applies);
    applying.map(|(_, step)| step).collect()
}
