//! Facts about this process's configuration that `cluster status` shows for each member.
//!
//! They are process-wide because files are loaded before the metadata is opened, and peers may
//! request them as soon as it is.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use roadstead_proto::rpc::peer::{Authentication, ReloadStatus};

use crate::limits::RELOAD_ERROR_BYTES_MAX;

static AUTHENTICATION: Mutex<Authentication> = Mutex::new(Authentication::Unspecified);
static RELOADS: Mutex<Vec<Weak<Mutex<ReloadStatus>>>> = Mutex::new(Vec::new());

/// Reports how this node authenticates registry clients.
pub fn set_authentication(authentication: Authentication) {
    *lock(&AUTHENTICATION) = authentication;
}

/// Returns the value last passed to [`set_authentication`].
pub fn authentication() -> Authentication {
    *lock(&AUTHENTICATION)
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
