//! This node's identity on the network, and the check that a call is addressed to it.
//!
//! Every call between members names the cluster, the sender and the recipient, in the headers
//! `roadstead-cluster`, `roadstead-from` and `roadstead-to`. A node is identified by its ID and the
//! random instance ID of its data directory. A node whose directory was replaced is therefore a
//! different node, even at the same address.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tonic::Status;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use uuid::Uuid;

use super::tls::Tls;
use crate::consensus::Peer;
use crate::error::Error;
use crate::metadata::FEATURE_LEVEL;
use crate::rollback;
use crate::statistics::Recorder;
use crate::store::state::Damage;
use crate::store::transfers::Transfers;

const CLUSTER: &str = "roadstead-cluster";
const FROM: &str = "roadstead-from";
const TO: &str = "roadstead-to";

/// This node's identity and the state that its peer clients and server share.
#[derive(Debug)]
pub(crate) struct LocalNode {
    /// `cluster.name`. Empty for a standalone node.
    pub(crate) name: String,
    /// The instance ID of the data directory.
    pub(crate) instance: Uuid,
    /// `cluster.advertise`. Empty for a standalone node.
    pub(crate) address: String,
    /// `cluster.members`, sorted.
    pub(crate) members: Vec<String>,
    /// The directory for snapshots that are being sent.
    pub(crate) sending: PathBuf,
    /// Tracks outgoing snapshot transfers.
    pub(crate) transfers: Arc<Transfers>,
    /// Set if an outgoing snapshot was damaged.
    pub(crate) damage: Damage,
    /// `cluster.tls`. `None` uses plaintext.
    pub(crate) tls: Option<Arc<Tls>>,
    /// The highest feature level that this node supports.
    pub(crate) feature_level_max: u64,
    /// Added to the timeouts of calls. A network that needs a longer election timeout needs them
    /// to be longer too.
    pub(crate) slack: Duration,
    /// Measurements for monitoring.
    pub(crate) recorder: Arc<Recorder>,
    /// Detects followers that were rolled back.
    pub(crate) followers: rollback::Followers,
    /// Detects and remembers that this node was rolled back.
    pub(crate) record: rollback::Record,
    // Set when the leader reports that this node was rolled back.
    rolled_back: OnceLock<()>,
    node: OnceLock<u64>,
    cluster_id: OnceLock<String>,
    // The member through which an operator invited this node to join.
    invitation: watch::Sender<Option<String>>,
    // Whether a peer has reported that this node was removed or rolled back.
    is_removed: watch::Sender<bool>,
}

/// The sender or the recipient of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Side {
    pub(crate) node: u64,
    pub(crate) instance: String,
}

impl Side {
    /// Identifies a node of the membership.
    pub(crate) fn of(node: u64, peer: &Peer) -> Self {
        Self {
            node,
            instance: peer.instance.clone(),
        }
    }

    fn encode(&self) -> String {
        format!("{}/{}", self.node, self.instance)
    }

    fn decode(text: &str) -> Option<Self> {
        let (node, instance) = text.split_once('/')?;
        Some(Self {
            node: node.parse().ok()?,
            instance: instance.to_owned(),
        })
    }
}

impl LocalNode {
    pub(crate) fn new(name: String, instance: Uuid, address: String, members: Vec<String>) -> Self {
        Self {
            name,
            instance,
            address,
            members,
            sending: PathBuf::new(),
            transfers: Arc::default(),
            damage: Damage::default(),
            tls: None,
            slack: Duration::ZERO,
            recorder: Arc::default(),
            feature_level_max: FEATURE_LEVEL,
            followers: rollback::Followers::default(),
            record: rollback::Record::default(),
            rolled_back: OnceLock::new(),
            node: OnceLock::new(),
            cluster_id: OnceLock::new(),
            invitation: watch::Sender::new(None),
            is_removed: watch::Sender::new(false),
        }
    }

    /// Sets the directory for outgoing snapshots and the TLS configuration.
    pub(crate) fn with(self, sending: PathBuf, tls: Option<Arc<Tls>>) -> Self {
        Self {
            sending,
            tls,
            ..self
        }
    }

    /// Returns a timeout for this cluster's network, given the one for the default timing.
    pub(crate) fn allow(&self, timeout: Duration) -> Duration {
        timeout + self.slack
    }

    /// Returns the node ID, or `None` until the node is a member.
    pub(crate) fn node(&self) -> Option<u64> {
        self.node.get().copied()
    }

    /// Sets the node ID that the cluster assigned. It never changes.
    pub(crate) fn set_node(&self, node: u64) {
        // A second call passes the same ID, because the data directory stores it.
        let _ = self.node.set(node);
    }

    /// Returns the cluster ID, or `None` until this node learns that the cluster is bootstrapped.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.get().map(String::as_str)
    }

    /// Sets the cluster ID. It never changes.
    pub(crate) fn set_cluster_id(&self, cluster_id: &str) {
        // A second call passes the same ID, because both come from the replicated state.
        let _ = self.cluster_id.set(cluster_id.to_owned());
    }

    /// Accepts an invitation, unless this node is already a member.
    pub(crate) fn invite(&self, join: String) -> Result<(), Status> {
        if let Some(node) = self.node() {
            return Err(refused(format!(
                "this node is already node {node} of a cluster"
            )));
        }
        self.invitation.send_replace(Some(join));
        Ok(())
    }

    /// Returns the address in the latest invitation.
    pub(crate) fn invitation(&self) -> Option<String> {
        self.invitation.borrow().clone()
    }

    /// Checks whether a peer rejected a call because this node was removed or rolled back. It
    /// compares the message and not the status code, which a proxy between the nodes could also
    /// produce.
    pub(crate) fn check_exclusion(&self, refusal: &Status) {
        let is_removed = |node| refusal.message() == removed(node).message();
        if self.node().is_some_and(is_removed) {
            self.is_removed.send_replace(true);
        } else if self
            .node()
            .is_some_and(|node| refusal.message() == rollback::message(node))
        {
            self.rolled_back
                .get_or_init(|| self.record.set_rolled_back());
            self.is_removed.send_replace(true);
        }
    }

    /// Waits until this node is removed, and returns its ID.
    pub(crate) async fn removed(&self) -> u64 {
        let mut is_removed = self.is_removed.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = is_removed.wait_for(|is_removed| *is_removed).await;
        self.node().unwrap_or_default()
    }

    /// Why this node is no longer a member, once [`Self::is_removed`] is true.
    pub(crate) fn exclusion(&self) -> Error {
        let node = self.node().unwrap_or_default();
        match self.rolled_back.get() {
            Some(()) => Error::Stopped(rollback::message(node).into()),
            None => Error::Removed(node),
        }
    }

    pub(crate) fn is_removed(&self) -> bool {
        *self.is_removed.borrow()
    }

    /// Returns this node's entry for the Raft membership.
    pub(crate) fn peer(&self) -> Peer {
        Peer {
            instance: self.instance.to_string(),
            address: self.address.clone(),
        }
    }

    fn own_side(&self) -> Option<Side> {
        Some(Side {
            node: self.node()?,
            instance: self.instance.to_string(),
        })
    }

    /// Builds a request with the headers that address it from this node to `to`.
    pub(crate) fn addressed<T>(&self, message: T, to: &Side) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        let headers = request.metadata_mut();
        let mut put = |name: &'static str, text: String| {
            // IDs are numbers and UUIDs, which are valid header values. No other ID would have been
            // admitted.
            if let Ok(value) = AsciiMetadataValue::try_from(text) {
                headers.insert(name, value);
            }
        };
        put(TO, to.encode());
        if let Some(own) = self.own_side() {
            put(FROM, own.encode());
        }
        if let Some(cluster_id) = self.cluster_id() {
            put(CLUSTER, cluster_id.to_owned());
        }
        request
    }

    /// Checks that a call is addressed to this node, and returns its sender.
    pub(crate) fn check(&self, headers: &MetadataMap) -> Result<Side, Status> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let side = |name| {
            let side = text(name).and_then(Side::decode);
            side.ok_or_else(|| {
                Status::invalid_argument(format!("the request has no {name} header"))
            })
        };
        let (from, to) = (side(FROM)?, side(TO)?);
        let Some(own) = self.own_side() else {
            // The leader often calls a joining node before the node has received its ID.
            return Err(Status::unavailable(
                "this node has not joined a cluster yet",
            ));
        };
        if to != own {
            let (to, own) = (to.encode(), own.encode());
            return Err(refused(format!(
                "the request is addressed to {to}, but this node is {own}"
            )));
        }
        match (text(CLUSTER), self.cluster_id()) {
            (Some(theirs), Some(own)) if theirs != own => Err(refused(format!(
                "the request is from cluster {theirs}, but this node belongs to {own}"
            ))),
            _ => Ok(from),
        }
    }
}

/// Returns the error for a caller that was permanently removed from the cluster. No other error
/// uses this message.
///
/// Peers of every release compare this message, so its wording must not change.
pub(super) fn removed(node: u64) -> Status {
    Status::permission_denied(format!("node {node} was removed from the cluster"))
}

/// Logs and returns the error for a call that is misaddressed or comes from outside the cluster.
pub(super) fn refused(reason: String) -> Status {
    tracing::warn!(reason, "peer request rejected");
    Status::failed_precondition(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(node: u64, instance: u128, cluster_id: &str) -> LocalNode {
        let instance = Uuid::from_u128(instance);
        let local = LocalNode::new("c".to_owned(), instance, "a:1".to_owned(), Vec::new());
        local.set_node(node);
        if !cluster_id.is_empty() {
            local.set_cluster_id(cluster_id);
        }
        local
    }

    #[test]
    fn accepts_only_calls_addressed_to_this_node() {
        let (one, two) = (local(1, 1, "x"), local(2, 2, "x"));
        let to_two = Side::of(2, &two.peer());
        let call = one.addressed((), &to_two);
        let from = two.check(call.metadata()).expect("it is meant");
        assert_eq!(from, Side::of(1, &one.peer()));
        for other in [local(2, 3, "x"), local(3, 2, "x"), local(2, 2, "y")] {
            let refused = other.check(call.metadata()).expect_err("another is meant");
            assert_eq!(refused.code(), tonic::Code::FailedPrecondition, "{refused}");
        }
        // A node that does not know its cluster ID yet must accept calls, because it learns the ID
        // through replication.
        assert!(local(2, 2, "").check(call.metadata()).is_ok());
    }

    #[test]
    fn node_without_an_id_accepts_no_call() {
        let fresh = LocalNode::new("c".to_owned(), Uuid::nil(), String::new(), Vec::new());
        let to = Side::of(0, &fresh.peer());
        let call = local(1, 1, "x").addressed((), &to);
        assert!(fresh.check(call.metadata()).is_err());
        let bare = MetadataMap::new();
        assert_eq!(
            fresh.check(&bare).expect_err("no headers").code(),
            tonic::Code::InvalidArgument
        );
    }
}
