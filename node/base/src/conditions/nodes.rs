//! The conditions in the status of one node: its disk, store, certificates and listeners.

use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::peer::{Authentication, Condition, NodeHealth, NodeStatus};

use super::Found;
use super::catalog::{
    ANONYMOUS_WRITES, AUTH_MISSING, CERTIFICATE_EXPIRED, CERTIFICATE_EXPIRING, DISK_FULL, DISK_LOW,
    NODE_NOT_READY, PEER_PORT_OPEN, PLAINTEXT_CREDENTIALS, REGISTRY_OPEN, STORE_UNAVAILABLE,
};
use super::limits::{CERTIFICATE_NOTICE, DISK_FULL_PERCENT, DISK_LOW_PERCENT};
use crate::format::{duration, size};

/// `member` is the name of the node.
pub(super) fn check(status: &NodeStatus, member: &str, found: &mut Found) {
    let node = status.node;
    disk(status, member, found);
    let Some(health) = &status.health else {
        return;
    };
    for (kind, state, error) in [
        (NODE_NOT_READY, "is not ready", &health.not_ready_reason),
        (DISK_FULL, "refuses pushes", &health.space_error),
        (
            STORE_UNAVAILABLE,
            "cannot use the store",
            &health.store_error,
        ),
    ] {
        if !error.is_empty() {
            found.add(&kind, node, format!("{member} {state}: {error}"));
        }
    }
    certificates(status, member, health, found);
    access(status, member, health, found);
}

fn disk(status: &NodeStatus, member: &str, found: &mut Found) {
    let (node, free) = (status.node, status.disk_free_bytes);
    let percent = free.saturating_mul(100).checked_div(status.disk_bytes);
    if let Some(percent @ ..DISK_LOW_PERCENT) = percent {
        let (free, total) = (size(free), size(status.disk_bytes));
        let cause = format!("the metadata disk of {member} has {free} of {total} free");
        found.add(&DISK_LOW, node, cause).is_error = percent < DISK_FULL_PERCENT;
    }
}

fn certificates(status: &NodeStatus, member: &str, health: &NodeHealth, found: &mut Found) {
    let expires = health.peer_certificate_expires;
    if let Some(condition) = expiry(status, member, "the peer certificate", expires, found) {
        condition.remedy = "issue a new one with `roadstead cluster certs --ca FILE`, and replace \
                            the files of `cluster.tls`; the node reloads them"
            .to_owned();
    }
    let expires = health.http_certificate_expires;
    if let Some(condition) = expiry(status, member, "the HTTPS certificate", expires, found) {
        condition.is_sickness = condition.is_error;
        condition.remedy = "replace the files of `http.tls`, which the node reloads; with ACME, \
                            see the node's log. Check the load balancer's certificate too"
            .to_owned();
    }
    for other in status.report.iter().flat_map(|it| &it.certificates) {
        if let Some(condition) = expiry(status, member, &other.name, Some(other.expires), found) {
            condition.is_error &= other.is_presented;
        }
    }
}

fn expiry<'a>(
    status: &NodeStatus,
    member: &str,
    name: &str,
    expires: Option<i64>,
    found: &'a mut Found,
) -> Option<&'a mut Condition> {
    let expires_ms = u64::try_from(expires?).unwrap_or(0).saturating_mul(1_000);
    let (kind, state) = match expires_ms.checked_sub(status.health.as_ref()?.unix_ms) {
        None if expires == Some(0) => (CERTIFICATE_EXPIRED, "has not been issued".to_owned()),
        None => (CERTIFICATE_EXPIRED, "has expired".to_owned()),
        Some(left) if left < milliseconds(CERTIFICATE_NOTICE) => (
            CERTIFICATE_EXPIRING,
            format!("expires in {}", duration(left)),
        ),
        Some(_) => return None,
    };
    let node = status.node;
    let condition = found.add(&kind, node, format!("{name} of {member} {state}"));
    condition.key = name.to_owned();
    Some(condition)
}

fn access(status: &NodeStatus, member: &str, health: &NodeHealth, found: &mut Found) {
    let node = status.node;
    if status.authentication() == Authentication::Missing {
        let cause = format!("{member} lacks the cluster's authentication and serves nothing");
        found.add(&AUTH_MISSING, node, cause);
    } else if health.is_open {
        let cause = format!("anyone who can reach {member} can pull and push");
        found.add(&REGISTRY_OPEN, node, cause).is_error =
            status.authentication() != Authentication::Disabled;
    }
    if health.allows_anonymous_writes {
        let cause = format!("an access rule of {member} lets anonymous clients push or delete");
        found.add(&ANONYMOUS_WRITES, node, cause);
    }
    if health.is_plaintext {
        let cause = format!("{member} accepts credentials over plain HTTP");
        found.add(&PLAINTEXT_CREDENTIALS, node, cause);
    }
    if health.is_peer_port_open {
        let cause = format!("anyone who can reach the peer port of {member} controls the cluster");
        found.add(&PEER_PORT_OPEN, node, cause);
    }
}
