//! Keeps a node without authentication settings from serving a registry that has required a login, and
//! one without access rules from serving a registry that has had them.
//!
//! A node decides once, when it starts. Nodes that are already running therefore keep serving while
//! authentication is enabled node by node.

use roadstead_cluster::boxed;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Instant;

use roadstead_base::error::with_causes;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::Metadata;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::events::{self, RECORD_ACCESS};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_config::{Auth, NodeConfig};
use roadstead_proto::rpc::peer::Authentication;
use roadstead_proto::rpc::state::Event;

use crate::limits::{LOGIN_SEARCH_EVENTS, MEMBER_SURVEY_RETRY, MEMBER_SURVEY_TIMEOUT};
use crate::tokens::issuer::KEY_FILE;

/// Exists in a node's data directory from when it learns that its registry requires a login until
/// it starts with `auth: none`.
const MARKER_FILE: &str = "auth-required";

/// The audit log's record of a node that admits everyone.
pub const NO_SETTINGS: &str = "{}";

/// Its record of a login that has neither an `access` section nor an htpasswd file to show.
pub const LOGIN_REQUIRED: &str = r#"{"login":true}"#;

const MISSING_LOGIN: &str = "the cluster requires authentication, but this node has none and serves \
    nothing; restore its `auth` and `access` settings, or set `auth: none` to admit everyone, and \
    restart it";

pub const MISSING_RULES: &str = "the registry has had access rules, and a node without them \
    serves nothing, because every user could change every repository; restore the `access` section, \
    or write one with a rule for `users: [\"*\"]`";

/// How a configuration authenticates clients.
pub fn configured(config: &NodeConfig) -> Authentication {
    match &config.auth {
        _ if config.access.is_some() => Authentication::AccessRules,
        Auth::Htpasswd { .. } => Authentication::Htpasswd,
        Auth::Token(_) => Authentication::TokenServer,
        Auth::None if !config.sign_in.is_disabled => Authentication::Unset,
        Auth::None | Auth::Silly { .. } => Authentication::Disabled,
    }
}

pub fn is_enforced(authentication: Authentication) -> bool {
    use Authentication as A;
    matches!(
        authentication,
        A::Htpasswd | A::AccessRules | A::TokenServer
    )
}

/// Whether a configuration admits only clients with credentials or a certificate.
pub fn has_login(config: &NodeConfig) -> bool {
    is_enforced(configured(config)) || requires_certificates(config)
}

pub fn requires_certificates(config: &NodeConfig) -> bool {
    let client_auth = config.http.tls.as_ref().map(|tls| tls.client_auth);
    client_auth.is_some_and(|it| it.is_required && it.is_verified)
}

/// Whether this node may serve clients. If not, it logs why and reports it to other members.
#[boxed]
pub async fn may_serve(
    config: &NodeConfig,
    datadir: &Path,
    metadata: &Metadata,
) -> Result<bool, String> {
    if config.is_maintenance {
        return Ok(true);
    }
    let authentication = configured(config);
    let (is_missing, problem) = match authentication {
        Authentication::Unset => (has_required_login(datadir, metadata).await?, MISSING_LOGIN),
        Authentication::Htpasswd => {
            let resources = metadata.resources().map_err(|error| with_causes(&error))?;
            let has_projects = resources.projects().next().is_some();
            (
                has_projects || has_lost_rules(config, datadir),
                MISSING_RULES,
            )
        }
        _ => (false, ""),
    };
    remember(datadir, is_missing || is_enforced(authentication));
    if is_missing {
        metadata.board().facts().authentication = Authentication::Missing;
        tracing::error!("{problem}");
    }
    Ok(!is_missing)
}

/// Whether a node that has used access rules, which leave a signing key, now has only passwords.
pub fn has_lost_rules(config: &NodeConfig, datadir: &Path) -> bool {
    configured(config) == Authentication::Htpasswd && datadir.join(KEY_FILE).exists()
}

/// The marker outlasts the entries of the audit log, which in turn reach a restored node and one
/// without a data directory.
async fn has_required_login(datadir: &Path, metadata: &Metadata) -> Result<bool, String> {
    let exists = |name: &str| {
        let path = datadir.join(name);
        (path.try_exists()).map_err(|error| format!("cannot read {}: {error}", path.display()))
    };
    if exists(MARKER_FILE)? {
        return Ok(true);
    }
    // A single node of an earlier release wrote no marker, but access rules left a signing key.
    let has_signing_key = exists(KEY_FILE)?;
    if search_log(metadata).await?.unwrap_or(has_signing_key) {
        return Ok(true);
    }
    Ok(!metadata.address().is_empty() && is_enforced_by_a_member(metadata).await?)
}

/// A failure is only logged, because a node must start on a full disk.
fn remember(datadir: &Path, requires_login: bool) {
    let marker = datadir.join(MARKER_FILE);
    let remove = |path: &Path| match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    };
    let updated = match (requires_login, marker.exists()) {
        (true, true) => Ok(()),
        (true, false) => File::create(&marker).and_then(|_| File::open(datadir)?.sync_all()),
        (false, _) => remove(&datadir.join(KEY_FILE)).and_then(|()| remove(&marker)),
    };
    if let Err(error) = updated {
        tracing::warn!(path = %marker.display(), %error, "cannot update the login marker");
    }
}

/// Runs [`logged_requirement`] on this node's state.
#[boxed]
pub async fn search_log(metadata: &Metadata) -> Result<Option<bool>, String> {
    let metadata = metadata.clone();
    let found = spawn_blocking(move || metadata.read_local(logged_requirement)).await;
    let found = found.map_err(|error| with_causes(&error))?;
    found.map_err(|error| with_causes(&error))
}

/// Returns whether a login was required at the newest entry of the audit log that tells.
pub fn logged_requirement(view: &dyn View) -> Result<Option<bool>, Fault> {
    let log = events::bounds(view)?;
    let mut end = log.last;
    while end > log.trimmed {
        let start = end.saturating_sub(LOGIN_SEARCH_EVENTS).max(log.trimmed);
        let window = events::between(view, start, end)?;
        if let Some(is_required) = window.iter().rev().find_map(requirement) {
            return Ok(Some(is_required));
        }
        end = start;
    }
    Ok(None)
}

/// A record of the access settings tells, and so does any change by a client that has logged in.
fn requirement(event: &Event) -> Option<bool> {
    const LOGINS: [&str; 7] = [
        "certificate",
        "external-token",
        "password",
        "secret",
        "session",
        "token",
        "workload-token",
    ];
    if let Some(call) = &event.admin_call
        && call.method == RECORD_ACCESS
    {
        let (_, settings) = call.arguments.split_once(" settings=")?;
        return Some(settings != NO_SETTINGS);
    }
    let kind = event.caller.as_ref()?.credential.split(':').next()?;
    LOGINS.contains(&kind).then_some(true)
}

/// The node has reached a quorum, so a majority responds. A new member also waits for the others,
/// which may be starting with it.
async fn is_enforced_by_a_member(metadata: &Metadata) -> Result<bool, String> {
    let started = Instant::now();
    loop {
        let members = metadata.members().await;
        let members = members.map_err(|fault| with_causes(&fault))?.members;
        let mut statuses = members.iter().filter_map(|it| it.status.as_ref().ok());
        if statuses.any(|status| is_enforced(status.authentication())) {
            return Ok(true);
        }
        if members.iter().all(|member| member.status.is_ok())
            || metadata.boot() > 1
            || started.elapsed() > MEMBER_SURVEY_TIMEOUT
        {
            return Ok(false);
        }
        tokio::time::sleep(MEMBER_SURVEY_RETRY).await;
    }
}

/// Warns if other machines can reach a registry that admits everyone.
pub fn warn_if_open(board: &Board, config: &NodeConfig, address: Option<std::net::SocketAddr>) {
    if let Some(address) = address.filter(|it| !it.ip().to_canonical().is_loopback())
        && board.facts().authentication == Authentication::Unset
        && !requires_certificates(config)
    {
        tracing::warn!(
            %address,
            "listening beyond loopback without authentication, so anyone who can connect can pull \
             and push; configure `auth`, or set `auth: none` if this is intended"
        );
    }
}
