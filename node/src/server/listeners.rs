//! The places where a node listens. They are taken before anything else is begun, so that a port in
//! use is the first thing that is complained of.

use super::Stopped;
use crate::config::{Address, Administration, Config, Http};
use crate::net::tls::Acceptor;
use crate::net::{Bound, ListenSocket, Listener};

/// All of them, bound and not yet served.
pub(super) struct Listeners {
    pub(super) http: Listener,
    pub(super) debug: Option<Bound>,
    pub(super) administration: Option<Bound>,
    /// For other nodes, where there may be some.
    pub(super) group: Option<Bound>,
}

impl Listeners {
    pub(super) fn bind(config: &Config, inherited: Option<ListenSocket>) -> Result<Self, Stopped> {
        let debug = config.http.debug.as_ref();
        let group = config.cluster.group.as_ref();
        Ok(Self {
            http: bind_api(&config.http, inherited)?,
            debug: debug
                .map(|debug| bind("http.debug.addr", &debug.addr))
                .transpose()?,
            administration: bind_administration(&config.cluster.administration)?,
            group: group
                .map(|group| bind("cluster.listen", &group.listen))
                .transpose()?,
        })
    }
}

/// A socket from the service manager takes precedence over the configured address.
fn bind_api(http: &Http, inherited: Option<ListenSocket>) -> Result<Listener, Stopped> {
    let tls = http.tls.as_ref().map(Acceptor::open).transpose();
    let tls = tls.map_err(|error| Stopped::Start(format!("http.tls: {error}")))?;
    let socket = match (inherited, &http.unix_socket) {
        (Some(socket), _) => {
            tracing::info!("using socket activation instead of http.addr");
            socket
        }
        (None, Some(path)) => ListenSocket::bind_unix(path).map_err(|error| {
            let path = path.display();
            Stopped::Start(format!(
                "cannot listen on {path}: {error}; check `http.addr`"
            ))
        })?,
        (None, None) => ListenSocket::Tcp(bind("http.addr", &http.addr)?),
    };
    Ok(Listener { socket, tls })
}

fn bind(key: &str, address: &Address) -> Result<Bound, Stopped> {
    Bound::bind(address).map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::AddrInUse => "stop the process that uses the port, or choose",
            std::io::ErrorKind::PermissionDenied => {
                "this user is not permitted to bind the port; choose"
            }
            _ => "choose",
        };
        Stopped::Start(format!(
            "cannot listen on {address}: {error}; {hint} another `{key}`"
        ))
    })
}

/// Nobody has asked for the default address: where it is taken, the node serves without being
/// administered.
fn bind_administration(written: &Administration) -> Result<Option<Bound>, Stopped> {
    match bind("cluster.admin.addr", &written.addr) {
        Err(Stopped::Start(message)) if !written.is_given => {
            tracing::warn!(
                "{message}; admin commands such as `roadstead gc` cannot reach this node"
            );
            Ok(None)
        }
        bound => bound.map(Some),
    }
}
