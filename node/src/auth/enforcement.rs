//! Keeps a member that lacks the authentication settings of its cluster from serving.
//!
//! A node decides once, when it starts. Nodes that are already running therefore keep serving while
//! authentication is enabled node by node.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Instant;

use roadstead_cluster::Metadata;
use roadstead_cluster::conditions::Board;
use roadstead_proto::rpc::peer::Authentication;

use super::limits::{MEMBER_SURVEY_RETRY, MEMBER_SURVEY_TIMEOUT};
use crate::base::error::with_causes;
use crate::config::{Auth, NodeConfig};

/// Exists in a member's data directory from when it learns that its cluster requires
/// authentication until it starts with `auth: none`.
const MARKER_FILE: &str = "auth-required";

/// How a configuration authenticates clients.
pub(crate) fn configured(config: &NodeConfig) -> Authentication {
    match &config.auth {
        _ if config.access.is_some() => Authentication::AccessRules,
        Auth::Htpasswd { .. } => Authentication::Htpasswd,
        Auth::Token(_) => Authentication::TokenServer,
        Auth::None if !config.sign_in.is_disabled => Authentication::Unset,
        Auth::None | Auth::Silly { .. } => Authentication::Disabled,
    }
}

fn is_enforced(authentication: Authentication) -> bool {
    use Authentication as A;
    matches!(
        authentication,
        A::Htpasswd | A::AccessRules | A::TokenServer
    )
}

/// Whether this node may serve clients. If not, it logs why and reports it to other members.
pub(crate) async fn may_serve(
    config: &NodeConfig,
    datadir: &Path,
    metadata: &Metadata,
) -> Result<bool, String> {
    if metadata.address().is_empty() {
        return Ok(true);
    }
    let (authentication, marker) = (configured(config), datadir.join(MARKER_FILE));
    let failed = |error: io::Error| format!("cannot update {}: {error}", marker.display());
    let has_marker = marker.try_exists().map_err(failed)?;
    let is_missing = authentication == Authentication::Unset
        && (has_marker || is_enforced_by_a_member(metadata).await?);
    match (has_marker, is_missing || is_enforced(authentication)) {
        (false, true) => File::create(&marker)
            .and_then(|_| File::open(datadir)?.sync_all())
            .map_err(failed)?,
        (true, false) => fs::remove_file(&marker).map_err(failed)?,
        _ => {}
    }
    if is_missing {
        metadata.board().facts().authentication = Authentication::Missing;
        tracing::error!(
            "the cluster requires authentication, but this node has none and serves nothing; \
             give it the `auth` and `access` settings of the other members, or set `auth: none`, \
             and restart it"
        );
    }
    Ok(!is_missing)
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
pub(crate) fn warn_if_open(
    board: &Board,
    config: &NodeConfig,
    address: Option<std::net::SocketAddr>,
) {
    let client_auth = config.http.tls.as_ref().map(|tls| tls.client_auth);
    if let Some(address) = address.filter(|it| !it.ip().to_canonical().is_loopback())
        && board.facts().authentication == Authentication::Unset
        && !client_auth.is_some_and(|it| it.is_required && it.is_verified)
    {
        tracing::warn!(
            %address,
            "listening beyond loopback without authentication, so anyone who can connect can pull \
             and push; configure `auth`, or set `auth: none` if this is intended"
        );
    }
}
