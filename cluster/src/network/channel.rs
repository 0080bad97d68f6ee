//! Channels to other nodes. They connect on first use and reconnect after a failure, and each
//! attempt resolves the name again.

use std::sync::Arc;
use std::time::Duration;

use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Code, Status};

use super::local::LocalNode;
use super::tls::Connector;
use crate::limits::{BULK_KEEPALIVE_TIMEOUT, CONNECT_TIME, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT};

/// Creates a channel whose calls fail soon after the other node has stopped responding.
pub(crate) fn connection(address: &str, local: &LocalNode) -> Result<Channel, Error> {
    open(address, local, local.allow(KEEPALIVE_TIMEOUT))
}

/// Creates a channel that survives a long queue of data on a narrow link.
pub(super) fn bulk_connection(address: &str, local: &LocalNode) -> Result<Channel, Error> {
    open(address, local, BULK_KEEPALIVE_TIMEOUT)
}

fn open(address: &str, local: &LocalNode, ping_timeout: Duration) -> Result<Channel, Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true);
    let connector = Connector::new(local.tls.as_ref().map(Arc::clone));
    let connector = connector.with_timeout(local.allow(CONNECT_TIME));
    Ok(endpoint.connect_with_connector_lazy(connector))
}

/// Returns whether a call may have reached another node than its recipient, as after the reuse of an
/// IP address. Such a connection is healthy, so only replacing it resolves the name again.
pub(super) fn may_be_misdirected(status: &Status) -> bool {
    matches!(status.code(), Code::FailedPrecondition | Code::Unavailable)
}
