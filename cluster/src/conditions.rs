//! Facts about this process that peers see or depend on.
//!
//! They are process-wide because files are loaded before the metadata is opened, and peers may
//! request them as soon as it is.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use roadstead_proto::rpc::peer::{
    Authentication, CertificateExpiry, NodeHealth, NodeReport, NodeSettings, ReloadStatus,
};
use rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;

use crate::limits::{RELOAD_ERROR_BYTES_MAX, SETTINGS_REPORTED_MAX};
use crate::mutex::lock;

static AUTHENTICATION: Mutex<Authentication> = Mutex::new(Authentication::Unspecified);
static HEALTH: Mutex<Option<NodeHealth>> = Mutex::new(None);
static REPORT: Mutex<Option<NodeReport>> = Mutex::new(None);
static RELOADS: Mutex<Vec<Weak<Mutex<ReloadStatus>>>> = Mutex::new(Vec::new());
static SETTINGS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
static PENDING_RESTART: Mutex<Vec<String>> = Mutex::new(Vec::new());
static AUTOREPLACE: Mutex<Option<Duration>> = Mutex::new(None);

/// Reports a setting that should be the same on every member. `None` stands for its default.
/// `value` must not contain secrets.
pub fn set_setting(key: &str, value: Option<&str>) {
    match value {
        Some(value) => lock(&SETTINGS).insert(key.to_owned(), value.to_owned()),
        None => lock(&SETTINGS).remove(key),
    };
}

pub(crate) fn settings() -> NodeSettings {
    let values = lock(&SETTINGS).clone().into_iter();
    NodeSettings {
        values: values.take(SETTINGS_REPORTED_MAX).collect(),
    }
}

/// Reports the keys whose changes take effect only after a restart.
pub fn set_pending_restart(mut keys: Vec<String>) {
    keys.truncate(SETTINGS_REPORTED_MAX);
    *lock(&PENDING_RESTART) = keys;
}

pub(crate) fn pending_restart() -> Vec<String> {
    lock(&PENDING_RESTART).clone()
}

/// Sets how long a member must be silent before an empty node at its address replaces it, while
/// this node is the leader. `None` disables automatic replacement.
pub fn set_autoreplace(silence: Option<Duration>) {
    *lock(&AUTOREPLACE) = silence;
}

pub(crate) fn autoreplace() -> Option<Duration> {
    *lock(&AUTOREPLACE)
}

/// Reports how this node authenticates registry clients.
pub fn set_authentication(authentication: Authentication) {
    *lock(&AUTHENTICATION) = authentication;
}

/// Returns the value last passed to [`set_authentication`].
pub fn authentication() -> Authentication {
    *lock(&AUTHENTICATION)
}

/// Changes what this node reports to `roadstead doctor`. The texts must not contain secrets.
pub fn update_health(update: impl FnOnce(&mut NodeHealth)) {
    let mut health = lock(&HEALTH);
    let health = health.get_or_insert_default();
    update(health);
    for error in [&mut health.store_error, &mut health.space_error] {
        error.truncate(error.floor_char_boundary(RELOAD_ERROR_BYTES_MAX));
    }
}

pub(crate) fn health() -> NodeHealth {
    lock(&HEALTH).clone().unwrap_or_default()
}

/// Changes what this node reports to its peers. The texts must not contain secrets.
pub fn update_report(update: impl FnOnce(&mut NodeReport)) {
    update(lock(&REPORT).get_or_insert_default());
}

pub(crate) fn report() -> NodeReport {
    lock(&REPORT).clone().unwrap_or_default()
}

/// Reports the next expiry among certificates that this node presents or trusts. Bundles often keep
/// expired certificates, so those count only if no other is left.
pub fn set_certificates(name: &str, is_presented: bool, certificates: &[CertificateDer<'_>]) {
    let parsed = certificates
        .iter()
        .flat_map(|it| parse_x509_certificate(it));
    let ends = Vec::from_iter(parsed.map(|(_, it)| it.validity().not_after.timestamp()));
    let now = (crate::unix_ms() / 1_000).cast_signed();
    let next = ends.iter().filter(|end| **end > now).min();
    let expiry = next.or(ends.iter().max()).map(|expires| CertificateExpiry {
        name: name.to_owned(),
        expires: *expires,
        is_presented,
    });
    update_report(|report| {
        report.certificates.retain(|it| it.name != name);
        report.certificates.extend(expiry);
    });
}

/// Reports the result of reloading a setting's files, until it is dropped.
#[derive(Debug)]
pub struct Reload(Arc<Mutex<ReloadStatus>>);

impl Reload {
    /// Registers a setting whose files are in effect.
    pub fn new(setting: &str) -> Self {
        let status = Arc::new(Mutex::new(ReloadStatus {
            setting: setting.to_owned(),
            error: String::new(),
        }));
        let mut all = lock(&RELOADS);
        all.retain(|status| status.strong_count() > 0);
        all.push(Arc::downgrade(&status));
        Self(status)
    }

    /// Records that the files' current contents are in effect.
    pub fn succeeded(&self) {
        lock(&self.0).error.clear();
    }

    /// Records a failed reload, after which the previous contents stay in effect. Returns whether
    /// the error is new. `error` must not contain secrets.
    pub fn failed(&self, error: &str) -> bool {
        let error = &error[..error.floor_char_boundary(RELOAD_ERROR_BYTES_MAX)];
        std::mem::replace(&mut lock(&self.0).error, error.to_owned()) != error
    }
}

/// Returns one status for each setting. A setting that has several files reports the first failure.
pub(crate) fn reloads() -> Vec<ReloadStatus> {
    let mut by_setting = BTreeMap::<String, String>::new();
    for status in lock(&RELOADS).iter().filter_map(Weak::upgrade) {
        let status = lock(&status);
        let error = by_setting.entry(status.setting.clone()).or_default();
        if error.is_empty() {
            error.clone_from(&status.error);
        }
    }
    let all = by_setting.into_iter();
    all.map(|(setting, error)| ReloadStatus { setting, error })
        .collect()
}
