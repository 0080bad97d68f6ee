//! The node's listening sockets. They are bound before anything else starts, so that a port
//! conflict is the first error reported.

use roadstead_admin::RemoteListener;
use roadstead_base::error::Stopped;
use roadstead_base::net::tls::Acceptor;
use roadstead_base::net::{Bound, ListenSocket, Listener};
use roadstead_cluster::conditions::Board;
use roadstead_config::{Address, AdminAccess, Administration, Http, NodeConfig};

/// All listeners, bound but not yet serving.
pub(crate) struct Listeners {
    pub(crate) http: Listener,
    pub(crate) debug: Option<Bound>,
    pub(crate) metrics: Option<Bound>,
    pub(crate) administration: Option<Bound>,
    pub(crate) remote_administration: Option<RemoteListener>,
    /// The peer listener, if the node is clustered.
    pub(crate) group: Option<Bound>,
}

impl Listeners {
    pub(crate) fn bind(
        board: &Board,
        config: &NodeConfig,
        inherited: Option<ListenSocket>,
    ) -> Result<Self, Stopped> {
        let debug = config.http.debug.as_ref();
        let group = config.cluster.group.as_ref();
        let http = bind_api(board, &config.http, inherited)?;
        Ok(Self {
            remote_administration: bind_remote(board, &config.cluster.admin_access, &http)?,
            http,
            debug: debug
                .map(|debug| bind("http.debug.addr", &debug.addr))
                .transpose()?,
            metrics: config
                .metrics_address
                .as_ref()
                .map(|it| bind("metrics.addr", it))
                .transpose()?,
            administration: bind_administration(&config.cluster.administration)?,
            group: group
                .map(|group| bind("cluster.listen", &group.listen))
                .transpose()?,
        })
    }
}

/// Returns the URL of the registry API, or an empty string if it has only a Unix socket.
pub(crate) fn registry_url(http: &Http, listener: &Listener) -> String {
    let scheme = listener.tls.as_ref().map_or("http", |_| "https");
    match (&http.host, listener.address()) {
        (Some(host), _) => host.to_string(),
        (None, Some(address)) => format!("{scheme}://{address}{}", http.prefix),
        (None, None) => String::new(),
    }
}

/// Binds the registry API. A socket from the service manager takes precedence over the configured
/// address.
fn bind_api(
    board: &Board,
    http: &Http,
    inherited: Option<ListenSocket>,
) -> Result<Listener, Stopped> {
    let tls = http
        .tls
        .as_ref()
        .map(|tls| Acceptor::open(board, tls))
        .transpose();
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

/// Binds `cluster.admin.listen`, if it is set.
fn bind_remote(
    board: &Board,
    config: &AdminAccess,
    http: &Listener,
) -> Result<Option<RemoteListener>, Stopped> {
    let Some(address) = &config.listen else {
        return Ok(None);
    };
    let names = ["cluster.admin.tls", "cluster.admin.tls (client CAs)"];
    let tls = match &config.tls {
        Some(settings) => Acceptor::open_as(board, names, settings),
        None => http
            .tls
            .clone()
            .ok_or_else(|| "no certificate is configured".to_owned()),
    };
    Ok(Some(RemoteListener {
        tls: tls.map_err(|error| Stopped::Start(format!("cluster.admin.tls: {error}")))?,
        bound: bind("cluster.admin.listen", address)?,
    }))
}

/// Binds the admin API. If the address is the default and cannot be bound, the node logs a warning
/// and runs without the listener.
fn bind_administration(config: &Administration) -> Result<Option<Bound>, Stopped> {
    match bind("cluster.admin.addr", &config.addr) {
        Err(Stopped::Start(message)) if !config.is_given => {
            tracing::warn!(
                "{message}; admin commands such as `roadstead gc` cannot reach this node"
            );
            Ok(None)
        }
        bound => bound.map(Some),
    }
}
