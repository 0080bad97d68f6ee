//! What a node knows about itself, and shows to its peers.
//!
//! The server creates the [`Board`] before anything else, because files are loaded before the
//! metadata is opened, and peers may request the status as soon as it is.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use roadstead_proto::rpc::peer::{
    Authentication, CertificateExpiry, Condition, NodeHealth, NodeReport, NodeSettings, NodeStatus,
    ReloadStatus,
};
use rustls::pki_types::CertificateDer;
use tokio::time::Instant;
use x509_parser::parse_x509_certificate;

use crate::limits::{RELOAD_ERROR_BYTES_MAX, SETTINGS_REPORTED_MAX};
use crate::mutex::lock;

/// Names a member for people. Its ID alone would mislead, because IDs follow the order of joining
/// and not the numbers in host names. A standalone node has no address.
pub fn node_name(node: u64, address: &str) -> String {
    match address {
        "" => format!("node {node}"),
        _ => format!("node {node} at {address}"),
    }
}

/// The status of one node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Board(Arc<Mutex<Facts>>);

/// The contents of a [`Board`]. No text may contain a secret.
#[derive(Debug, Default)]
pub struct Facts {
    /// How the node authenticates registry clients.
    pub authentication: Authentication,
    /// The state of its store, disks and listeners.
    pub health: NodeHealth,
    /// What it can serve.
    pub report: NodeReport,
    /// The keys whose changes take effect only after a restart.
    pub pending_restart: Vec<String>,
    /// How long a member must be silent before an empty node at its address replaces it, while this
    /// node is the leader. `None` disables automatic replacement.
    pub autoreplace: Option<Duration>,
    /// The conditions that the node has raised, by their source.
    pub raised: BTreeMap<String, Vec<Condition>>,
    /// When the conditions of a source end, unless it raises them again.
    pub raised_until: BTreeMap<String, Instant>,
    /// The conditions of the whole cluster, as the node last evaluated them.
    pub current: Vec<Condition>,
    /// The background jobs that are running or failing, by name.
    pub jobs: BTreeMap<&'static str, JobState>,
    /// Why a starting member has not caught up with its cluster.
    pub wait_reason: Option<String>,
    settings: BTreeMap<String, String>,
    reloads: Vec<Weak<Mutex<ReloadStatus>>>,
}

/// The attempts of a background job since its last success.
#[derive(Debug, Default)]
pub struct JobState {
    /// Whether its failures end with the leadership.
    pub is_leader_only: bool,
    /// The time of the first failure, and the latest error.
    pub failure: Option<(Instant, String)>,
    /// The start of the current attempt.
    pub running_since: Option<Instant>,
}

impl Board {
    /// Locks the facts. Call nothing that may use the board while you hold them.
    pub fn facts(&self) -> MutexGuard<'_, Facts> {
        lock(&self.0)
    }

    /// Reports a setting that should be the same on every member. `None` stands for its default.
    pub fn set_setting(&self, key: &str, value: Option<&str>) {
        let settings = &mut self.facts().settings;
        match value {
            Some(value) => settings.insert(key.to_owned(), value.to_owned()),
            None => settings.remove(key),
        };
    }

    /// Returns the settings that members compare.
    pub fn settings(&self) -> BTreeMap<String, String> {
        self.facts().settings.clone()
    }

    /// Reports the next expiry among certificates that the node presents or trusts. Bundles often
    /// keep expired certificates, so those count only if no other is left.
    pub fn set_certificates(
        &self,
        name: &str,
        is_presented: bool,
        certificates: &[CertificateDer<'_>],
    ) {
        let parsed = certificates
            .iter()
            .flat_map(|der| parse_x509_certificate(der));
        let ends =
            Vec::from_iter(parsed.map(|(_, parsed)| parsed.validity().not_after.timestamp()));
        let now = (crate::unix_ms() / 1_000).cast_signed();
        let next = ends.iter().filter(|end| **end > now).min();
        let expiry = next.or(ends.iter().max()).map(|expires| CertificateExpiry {
            name: name.to_owned(),
            expires: *expires,
            is_presented,
        });
        let reported = &mut self.facts().report.certificates;
        reported.retain(|known| known.name != name);
        reported.extend(expiry);
    }

    /// Registers a setting whose files are in effect.
    pub fn reload(&self, setting: &str) -> Reload {
        let status = Arc::new(Mutex::new(ReloadStatus {
            setting: setting.to_owned(),
            ..ReloadStatus::default()
        }));
        let reloads = &mut self.facts().reloads;
        reloads.retain(|status| status.strong_count() > 0);
        reloads.push(Arc::downgrade(&status));
        Reload(status)
    }

    /// Returns the part of the node's status that does not come from Raft, within its bounds.
    pub(crate) fn status(&self) -> NodeStatus {
        let facts = self.facts();
        let mut health = facts.health.clone();
        for error in [&mut health.store_error, &mut health.space_error] {
            error.truncate(error.floor_char_boundary(RELOAD_ERROR_BYTES_MAX));
        }
        let mut report = facts.report.clone();
        let raised = facts.raised.values().flatten();
        report.conditions.extend(raised.cloned());
        let settings = facts.settings.clone().into_iter();
        let values = settings.take(SETTINGS_REPORTED_MAX).collect();
        let pending_restart = facts.pending_restart.iter().take(SETTINGS_REPORTED_MAX);
        NodeStatus {
            health: Some(health),
            report: Some(Box::new(report)),
            authentication: facts.authentication.into(),
            reloads: first_failures(&facts.reloads),
            settings: Some(NodeSettings { values }),
            pending_restart: pending_restart.cloned().collect(),
            ..NodeStatus::default()
        }
    }
}

/// Reports the result of reloading a setting's files, until it is dropped.
#[derive(Debug)]
pub struct Reload(Arc<Mutex<ReloadStatus>>);

impl Reload {
    /// Records that the files' current contents are in effect.
    pub fn succeeded(&self) {
        lock(&self.0).error.clear();
    }

    /// Records a failed reload, after which the previous contents stay in effect. Returns whether
    /// the error is new. `error` must not contain secrets.
    pub fn failed(&self, error: &str) -> bool {
        self.record(error, false)
    }

    /// Records a reload after which only the valid entries of the files are in effect.
    pub(crate) fn failed_in_part(&self, error: &str) {
        self.record(error, true);
    }

    fn record(&self, error: &str, is_partial: bool) -> bool {
        let error = &error[..error.floor_char_boundary(RELOAD_ERROR_BYTES_MAX)];
        let mut status = lock(&self.0);
        status.is_partial = is_partial;
        std::mem::replace(&mut status.error, error.to_owned()) != error
    }
}

/// Returns one status for each setting. A setting that has several files reports the first failure.
fn first_failures(reloads: &[Weak<Mutex<ReloadStatus>>]) -> Vec<ReloadStatus> {
    let mut by_setting = BTreeMap::<String, ReloadStatus>::new();
    for status in reloads.iter().filter_map(Weak::upgrade) {
        let status = lock(&status);
        let first = by_setting.entry(status.setting.clone()).or_default();
        if first.error.is_empty() {
            first.clone_from(&status);
        }
    }
    by_setting.into_values().collect()
}
