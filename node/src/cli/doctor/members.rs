//! The checks of the members and their settings.

use std::collections::BTreeSet;

use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::peer::{Authentication, NodeHealth, NodeStatus};

use super::Level::{Error, Warning};
use super::{Facts, Findings};
use crate::base::telemetry::warnings::member_warnings;
use crate::cli::cluster::status::difference_summary;
use crate::cli::format::{age, size};
use crate::cli::limits::{CERTIFICATE_NOTICE, CLOCK_SKEW_MAX, DISK_FULL_PERCENT, DISK_LOW_PERCENT};

impl Facts {
    /// The members that responded.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeStatus> + Clone {
        self.cluster
            .members
            .iter()
            .filter_map(|it| it.status.as_ref())
    }

    /// The health of the members that report it, with their IDs.
    pub(super) fn health(&self) -> impl Iterator<Item = (u64, &NodeHealth)> + Clone {
        self.nodes()
            .filter_map(|it| Some((it.node, it.health.as_ref()?)))
    }
}

pub(super) fn quorum(facts: &Facts, findings: &mut Findings) {
    let members = &facts.cluster.members;
    let voters = members.iter().filter(|it| it.is_voter);
    let reachable = voters.clone().filter(|it| it.status.is_some()).count();
    let voters = voters.count();
    if !facts.cluster.has_quorum {
        findings.add(
            Error,
            format!("there is no quorum; {reachable} of {voters} voters are reachable"),
            "start the missing nodes; if they are lost, restore the cluster (docs/guides/backup.md)",
        );
    }
    for member in members {
        let (node, address) = (member.node, &member.address);
        match &member.status {
            None => findings.add(
                Error,
                format!(
                    "node {node} at {address} is unreachable: {}",
                    member.failure
                ),
                "start it and check the network, or replace it (docs/guides/operations.md)",
            ),
            Some(status) if status.is_draining => findings.add(
                Warning,
                format!("node {node} is draining"),
                "start it again after it has stopped",
            ),
            Some(_) if !member.is_voter => findings.add(
                Warning,
                format!("node {node} is a learner"),
                "wait for it to catch up, or run `roadstead cluster promote`",
            ),
            Some(_) => {}
        }
    }
    for (node, health) in facts.health() {
        if !health.not_ready_reason.is_empty() {
            findings.add(
                Warning,
                format!("node {node} is not ready: {}", health.not_ready_reason),
                "if this lasts, read the node's log",
            );
        }
    }
    if voters.is_multiple_of(2) {
        findings.add(
            Warning,
            format!("{voters} voters tolerate no more failures than one voter fewer"),
            "add a node, or remove one with `roadstead cluster remove`",
        );
    }
}

pub(super) fn versions(facts: &Facts, findings: &mut Findings) {
    if BTreeSet::from_iter(facts.nodes().map(|it| &it.version)).len() > 1 {
        let versions = facts
            .nodes()
            .map(|it| format!("node {}: {}", it.node, it.version));
        let versions = Vec::from_iter(versions).join(", ");
        findings.add(
            Warning,
            format!("the members run different versions ({versions})"),
            "finish the upgrade, one node at a time (docs/guides/upgrades.md)",
        );
    }
    for status in facts.nodes().filter(|it| it.health.is_none()) {
        findings.add(
            Warning,
            format!(
                "node {} is too old to report its certificates, clock, store and listeners",
                status.node
            ),
            "upgrade it (docs/guides/upgrades.md)",
        );
    }
    let (level, max) = (facts.cluster.feature_level, facts.cluster.feature_level_max);
    if level < max {
        findings.add(
            Warning,
            format!("the feature level is {level}, but all members support {max}"),
            "once you no longer need to roll back, run `roadstead cluster raise-feature-level`",
        );
    }
}

pub(super) fn drift(facts: &Facts, findings: &mut Findings) {
    let differences = facts.cluster.differences.iter().map(difference_summary);
    for warning in differences.chain(member_warnings(&facts.cluster)) {
        let remedy = "give every member the same valid settings and files, and restart those \
                      that change";
        findings.add(Warning, warning, remedy);
    }
}

pub(super) fn certificates(facts: &Facts, findings: &mut Findings) {
    for (node, health) in facts.health() {
        let peer = "issue a new one with `roadstead cluster certs --ca FILE`, and replace the \
                    files of `cluster.tls`; the node reloads them";
        let https = "replace the files of `http.tls`, which the node reloads; with ACME, see the \
                     node's log";
        for (kind, expires, remedy) in [
            ("peer", health.peer_certificate_expires, peer),
            ("HTTPS", health.http_certificate_expires, https),
        ] {
            let Some(expires) = expires else { continue };
            let expires_ms = u64::try_from(expires).unwrap_or(0).saturating_mul(1_000);
            let (level, state) = match expires_ms.checked_sub(*facts.asked_unix_ms.end()) {
                None if expires == 0 => (Error, "has not been issued".to_owned()),
                None => (Error, "has expired".to_owned()),
                Some(left) if left < milliseconds(CERTIFICATE_NOTICE) => {
                    (Warning, format!("expires in {}", age(left)))
                }
                Some(_) => continue,
            };
            let message = format!("the {kind} certificate of node {node} {state}");
            findings.add(level, message, remedy);
        }
    }
}

pub(super) fn clocks(facts: &Facts, findings: &mut Findings) {
    let clocks = facts.health().map(|(node, it)| (it.unix_ms, node));
    let (Some((earliest, slow)), Some((latest, fast))) = (clocks.clone().min(), clocks.max())
    else {
        return;
    };
    let (asked, tolerated) = (&facts.asked_unix_ms, milliseconds(CLOCK_SKEW_MAX));
    let ahead = earliest.saturating_sub(*asked.end());
    let offset = ahead.max(asked.start().saturating_sub(latest));
    let message = if latest - earliest > tolerated {
        let skew = age(latest - earliest);
        format!("the clock of node {fast} is {skew} ahead of the clock of node {slow}")
    } else if offset > tolerated {
        format!(
            "the registry's clock differs from this machine's by {}",
            age(offset)
        )
    } else {
        return;
    };
    let remedy = "synchronize the clocks with NTP; tokens, certificates and S3 depend on them";
    findings.add(Warning, message, remedy);
}

pub(super) fn disks(facts: &Facts, findings: &mut Findings) {
    let remedy = "enlarge the disk, or free space (docs/guides/garbage-collection.md)";
    for (node, health) in facts.health().filter(|(_, it)| !it.space_error.is_empty()) {
        let message = format!("node {node} refuses pushes: {}", health.space_error);
        findings.add(Error, message, remedy);
    }
    for status in facts.nodes() {
        let (node, free) = (status.node, status.disk_free_bytes);
        let level = match free.saturating_mul(100).checked_div(status.disk_bytes) {
            Some(..DISK_FULL_PERCENT) => Error,
            Some(DISK_FULL_PERCENT..DISK_LOW_PERCENT) => Warning,
            _ => continue,
        };
        let (free, total) = (size(free), size(status.disk_bytes));
        let message = format!("the metadata disk of node {node} has {free} of {total} free");
        findings.add(level, message, remedy);
    }
}

pub(super) fn access(facts: &Facts, findings: &mut Findings) {
    for status in facts.nodes() {
        let (node, health) = (status.node, status.health.clone().unwrap_or_default());
        let is_intended = status.authentication() == Authentication::Disabled;
        if status.authentication() == Authentication::Missing {
            findings.add(
                Error,
                format!("node {node} lacks the cluster's authentication and serves nothing"),
                "give it the `auth` and `access` sections of the other members",
            );
        } else if health.is_open {
            findings.add(
                if is_intended { Warning } else { Error },
                format!("anyone who can reach node {node} can pull and push"),
                "configure `auth` and `access` (docs/guides/security.md), or bind `http.addr` to loopback",
            );
        }
        if health.allows_anonymous_writes {
            findings.add(
                Warning,
                format!("an access rule of node {node} lets anonymous clients push or delete"),
                "limit the rules that have `anonymous: true` to `actions: [pull]`",
            );
        }
        if health.is_plaintext {
            findings.add(
                Warning,
                format!("node {node} accepts credentials over plain HTTP"),
                "set `http.tls`, or list the proxy that terminates TLS in `http.trustedproxies`",
            );
        }
        if health.is_peer_port_open {
            findings.add(
                Error,
                format!("anyone who can reach the peer port of node {node} controls the cluster"),
                "replace `cluster.insecure` with `cluster.tls` (docs/guides/cluster.md)",
            );
        }
    }
}
