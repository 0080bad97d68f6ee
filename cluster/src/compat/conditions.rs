//! The released functions that take no [`Board`]. They share one for the whole process.

use std::path::PathBuf;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use roadstead_proto::rpc::peer::{Authentication, NodeHealth, NodeReport};
use rustls::pki_types::CertificateDer;

use crate::conditions::{Board, Reload};
use crate::mutex::lock;
use crate::reload::Reloading;
use crate::{Metadata, OpenError, Options, Tls, TlsError, TlsFiles};

/// The board of the functions that take none.
pub static PROCESS: LazyLock<Board> = LazyLock::new(Board::default);

/// Calls [`Board::set_setting`] on [`PROCESS`].
pub fn set_setting(key: &str, value: Option<&str>) {
    PROCESS.set_setting(key, value);
}

/// Calls [`Board::set_certificates`] on [`PROCESS`].
pub fn set_certificates(name: &str, is_presented: bool, certificates: &[CertificateDer<'_>]) {
    PROCESS.set_certificates(name, is_presented, certificates);
}

/// Sets `pending_restart` of [`PROCESS`].
pub fn set_pending_restart(keys: Vec<String>) {
    PROCESS.facts().pending_restart = keys;
}

/// Sets `autoreplace` of [`PROCESS`].
pub fn set_autoreplace(silence: Option<Duration>) {
    PROCESS.facts().autoreplace = silence;
}

/// Sets `authentication` of [`PROCESS`].
pub fn set_authentication(authentication: Authentication) {
    PROCESS.facts().authentication = authentication;
}

/// Returns `authentication` of [`PROCESS`].
pub fn authentication() -> Authentication {
    PROCESS.facts().authentication
}

/// Changes `health` of [`PROCESS`]. `update` may call the other functions of this module.
pub fn update_health(update: impl FnOnce(&mut NodeHealth)) {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = lock(&TURN);
    let mut health = PROCESS.facts().health.clone();
    update(&mut health);
    PROCESS.facts().health = health;
}

/// Changes `report` of [`PROCESS`]. `update` may call the other functions of this module.
pub fn update_report(update: impl FnOnce(&mut NodeReport)) {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = lock(&TURN);
    let mut report = PROCESS.facts().report.clone();
    update(&mut report);
    PROCESS.facts().report = report;
}

impl Reload {
    /// Calls [`Board::reload`] on [`PROCESS`].
    pub fn new(setting: &str) -> Self {
        PROCESS.reload(setting)
    }
}

impl<T: Send + Sync + 'static> Reloading<T> {
    /// Calls [`Self::watch_on`] with [`PROCESS`].
    pub fn watch(
        setting: &'static str,
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + 'static,
    ) -> Result<Self, String> {
        Self::watch_on(&PROCESS, setting, paths, parse)
    }
}

impl Tls {
    /// Calls [`Self::open_on`] with [`PROCESS`].
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        Self::open_on(&PROCESS, files)
    }
}

impl Metadata {
    /// Calls [`Self::open_on`] with [`PROCESS`].
    pub async fn open(options: &Options) -> Result<Self, OpenError> {
        Self::open_on(&PROCESS, options).await
    }
}
