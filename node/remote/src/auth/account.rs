//! Pauses logins with credentials that a registry has rejected, so that it does not lock the account.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use reqwest::header::HeaderValue;
use roadstead_base::runtime::mutex::lock;
use roadstead_config::{Login, Remote};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout};
use url::Url;

use crate::Error;
use crate::limits::{LOGIN_PAUSE_FACTOR, LOGIN_PAUSE_FIRST, LOGIN_PAUSE_MAX, LOGIN_PROVEN_FOR};

/// The registry counts the failures of an account, whichever upstream or rule causes them.
static ACCOUNTS: Mutex<Vec<Weak<Account>>> = Mutex::new(Vec::new());

/// One login at one registry.
pub(crate) struct Account {
    url: Url,
    login: Login,
    record: Mutex<Record>,
    trial: tokio::sync::Mutex<()>,
}

/// How the registry has responded to the login.
#[derive(Default)]
struct Record {
    accepted_at: Option<Instant>,
    rejection: Option<Rejection>,
}

struct Rejection {
    credentials: HeaderValue,
    reason: String,
    at: Instant,
    pause: Duration,
}

impl Record {
    fn is_proven(&self, now: Instant) -> bool {
        self.accepted_at
            .is_some_and(|at| now < at + LOGIN_PROVEN_FOR)
    }

    fn rejection_of(&self, credentials: &HeaderValue) -> Option<&Rejection> {
        let rejection = self.rejection.as_ref();
        rejection.filter(|rejection| rejection.credentials == credentials)
    }

    fn pause_of(&self, credentials: &HeaderValue, now: Instant) -> Option<&Rejection> {
        let rejection = self.rejection_of(credentials);
        rejection.filter(|rejection| now < rejection.at + rejection.pause)
    }

    /// A response during a pause is to an earlier request, and changes nothing.
    fn accept(&mut self, credentials: &HeaderValue, now: Instant) {
        if self.pause_of(credentials, now).is_none() {
            self.accepted_at = Some(now);
            self.rejection = None;
        }
    }

    fn reject(&mut self, credentials: &HeaderValue, reason: &str, now: Instant) {
        if self.pause_of(credentials, now).is_some() {
            return;
        }
        let pause = match self.rejection_of(credentials) {
            Some(last) => LOGIN_PAUSE_MAX.min(last.pause * LOGIN_PAUSE_FACTOR),
            None => LOGIN_PAUSE_FIRST,
        };
        self.accepted_at = None;
        self.rejection = Some(Rejection {
            credentials: credentials.clone(),
            reason: reason.to_owned(),
            at: now,
            pause,
        });
    }
}

impl Account {
    pub(crate) fn of(remote: &Remote) -> Arc<Self> {
        let mut accounts = lock(&ACCOUNTS);
        accounts.retain(|account| account.strong_count() > 0);
        let is_same =
            |account: &Arc<Self>| account.url == remote.url && account.login == remote.login;
        if let Some(account) = accounts.iter().filter_map(Weak::upgrade).find(is_same) {
            return account;
        }
        let account = Arc::new(Self {
            url: remote.url.clone(),
            login: remote.login.clone(),
            record: Mutex::default(),
            trial: tokio::sync::Mutex::default(),
        });
        accounts.push(Arc::downgrade(&account));
        account
    }

    /// Lets one request of a burst try the credentials first. Hold the result until its outcome is
    /// recorded. A slow request delays the others by at most `limit`, unless the last login failed.
    pub(crate) async fn turn(&self, limit: Duration) -> Option<MutexGuard<'_, ()>> {
        let is_proven = || lock(&self.record).is_proven(Instant::now());
        let has_failed = || lock(&self.record).rejection.is_some();
        if self.login == Login::Anonymous || is_proven() {
            return None;
        }
        let turn = match timeout(limit, self.trial.lock()).await {
            Ok(turn) => turn,
            Err(_) if has_failed() => self.trial.lock().await,
            Err(_) => return None,
        };
        (!is_proven()).then_some(turn)
    }

    /// Fails while these credentials must not be sent.
    pub(crate) fn check(&self, credentials: Option<&HeaderValue>) -> Result<(), Error> {
        let record = lock(&self.record);
        match credentials.and_then(|sent| record.pause_of(sent, Instant::now())) {
            Some(Rejection { reason, .. }) => Err(Error::Login(format!(
                "{reason}; logins with this secret are paused, so that the account is not locked"
            ))),
            None => Ok(()),
        }
    }

    /// Returns whether the last login with these credentials failed.
    pub(crate) fn was_rejected(&self, credentials: Option<&HeaderValue>) -> bool {
        credentials.is_some_and(|sent| lock(&self.record).rejection_of(sent).is_some())
    }

    /// Records a successful login. A credential helper may have supplied no credentials.
    pub(crate) fn accepted(&self, credentials: Option<&HeaderValue>) {
        let none = HeaderValue::from_static("");
        lock(&self.record).accept(credentials.unwrap_or(&none), Instant::now());
    }

    /// Starts a pause, and returns the error for the rejected request.
    pub(crate) fn rejected(&self, credentials: Option<&HeaderValue>, reason: &str) -> Error {
        if let Some(credentials) = credentials {
            lock(&self.record).reject(credentials, reason, Instant::now());
        }
        Error::Login(reason.to_owned())
    }

    pub(crate) fn resume(&self) {
        lock(&self.record).rejection = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_secret_is_retried_less_and_less_often() {
        let secret = HeaderValue::from_static("old");
        let mut record = Record::default();
        let start = Instant::now();
        let mut attempts = Vec::new();
        for second in 0..1_400 {
            let now = start + Duration::from_secs(second);
            if record.pause_of(&secret, now).is_none() {
                attempts.push(second);
            }
            record.reject(&secret, "wrong", now);
        }
        assert_eq!(attempts, [0, 5, 30, 155, 755, 1_355]);
    }

    #[test]
    fn a_pause_spares_other_secrets_and_outlasts_a_late_success() {
        let [old, new] = ["old", "new"].map(HeaderValue::from_static);
        let mut record = Record::default();
        let now = Instant::now();
        record.reject(&old, "wrong", now);
        record.accept(&old, now);
        assert!(record.pause_of(&old, now).is_some());
        assert!(record.pause_of(&new, now).is_none());
        record.accept(&old, now + LOGIN_PAUSE_FIRST);
        assert!(record.rejection.is_none());
    }
}
