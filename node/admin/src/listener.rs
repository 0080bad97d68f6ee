//! Serves the admin API on its own ports, also while the node waits for its cluster.

pub(crate) mod connections;
pub(crate) mod reflection;

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::net::TcpListener;
use std::task::{Context, Poll};

use futures::future::{BoxFuture, join_all};
use roadstead_base::net::Bound;
use roadstead_base::net::admin_api::STARTING;
use roadstead_base::net::tls::Acceptor;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::conditions::Board;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataValue;
use tonic::service::{AxumBody, Routes};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::limits::{ADMINISTRATION_CALLS, ADMINISTRATION_IDLE_TIMEOUT, ADMINISTRATION_STOP};

/// The listener of `cluster.admin.listen`.
#[derive(Debug)]
pub struct RemoteListener {
    pub bound: Bound,
    pub tls: Acceptor,
}

/// Returns a future that serves `routes` until `stopped` becomes true or its sender is dropped.
pub(crate) fn serve(
    listener: TcpListener,
    tls: Option<Acceptor>,
    routes: Routes,
    mut stopped: watch::Receiver<bool>,
    runtime: &Handle,
) -> io::Result<BoxFuture<'static, ()>> {
    listener.set_nonblocking(true)?;
    // A Tokio listener is registered with the runtime in which it is created.
    let _entered = runtime.enter();
    let incoming = TcpIncoming::from(tokio::net::TcpListener::from_std(listener)?);
    let incoming = connections::bounded(incoming.with_nodelay(Some(true)), tls);
    Ok(Box::pin(async move {
        let served = Server::builder()
            .max_concurrent_streams(ADMINISTRATION_CALLS)
            .http2_keepalive_interval(Some(ADMINISTRATION_IDLE_TIMEOUT / 3))
            .add_routes(routes)
            .serve_with_incoming_shutdown(incoming, async move {
                let _ = stopped.wait_for(|is_stopping| *is_stopping).await;
            });
        if let Err(error) = served.await {
            tracing::error!(%error, "admin server failed");
        }
    }))
}

/// Tells every client that the node is still starting. It stops when it is dropped.
#[derive(Debug)]
pub struct Waiting {
    stopping: watch::Sender<bool>,
    task: JoinHandle<Vec<()>>,
}

impl Waiting {
    /// Serves on copies of the sockets, which stay open for the admin API.
    pub fn start(
        board: &Board,
        local: Option<&Bound>,
        remote: Option<&RemoteListener>,
        runtime: &Handle,
    ) -> io::Result<Self> {
        let (stopping, stopped) = watch::channel(false);
        let local = local.map(|bound| (bound, None));
        let remote = remote.map(|remote| (&remote.bound, Some(remote.tls.clone())));
        let mut servers = Vec::new();
        for (bound, tls) in local.into_iter().chain(remote) {
            let listener = bound.clone_listener()?;
            // Remote callers cannot be authenticated yet, so they learn nothing about the peers.
            let board = tls.is_none().then(|| board.clone());
            let router = Routes::default().into_axum_router();
            let routes = Routes::from(router.fallback_service(NotStarted { board }));
            servers.push(serve(listener, tls, routes, stopped.clone(), runtime)?);
        }
        let task = runtime.spawn_boxed(join_all(servers));
        Ok(Self { stopping, task })
    }

    /// Stops accepting connections, and tells connected clients to reconnect.
    pub async fn stop(mut self) {
        self.stopping.send_replace(true);
        if timeout(ADMINISTRATION_STOP, &mut self.task).await.is_err() {
            self.task.abort();
        }
    }
}

#[derive(Debug, Clone)]
struct NotStarted {
    board: Option<Board>,
}

impl NotStarted {
    fn message(&self) -> String {
        let board = self.board.as_ref();
        match board.and_then(|board| board.facts().wait_reason.clone()) {
            Some(reason) => format!("the node is starting, and is waiting for its peers: {reason}"),
            None => "the node is starting, and is waiting for its peers, a quorum or its store; \
                its log says which"
                .to_owned(),
        }
    }
}

impl Service<Request<AxumBody>> for NotStarted {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _request: Request<AxumBody>) -> Self::Future {
        let mut status = Status::unavailable(self.message());
        let mark = MetadataValue::from_static("true");
        status.metadata_mut().insert(STARTING, mark);
        ready(Ok(status.into_http()))
    }
}
