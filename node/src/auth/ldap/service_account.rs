//! Binds as `binddn`, without locking that account for the other nodes.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use ldap3::Ldap;
use roadstead_cluster::reload::Reloading;
use tokio::sync::MutexGuard;

use super::refusal;
use crate::auth::cache::{Fingerprint, fingerprint};
use crate::auth::limits::{LDAP_PAUSE_FIRST, LDAP_PAUSE_MAX};
use crate::base::error::Source;
use crate::base::mutex::lock;

/// The directory has refused the service account.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refused(String);

pub(super) struct ServiceAccount {
    dn: String,
    password: Reloading<String>,
    wrong: Mutex<Option<WrongPassword>>,
    /// The password with which the last bind succeeded.
    proven: Mutex<Option<Fingerprint>>,
    /// Lets one connection at a time try any other.
    trial: tokio::sync::Mutex<()>,
}

/// Each bind with it counts toward the directory's lockout.
struct WrongPassword {
    fingerprint: Fingerprint,
    error: Refused,
    sent_at: Instant,
    pause: Duration,
}

impl ServiceAccount {
    pub(super) fn new(dn: String, password: Reloading<String>) -> Self {
        Self {
            dn,
            password,
            wrong: Mutex::default(),
            proven: Mutex::default(),
            trial: tokio::sync::Mutex::default(),
        }
    }

    /// Fails unless the password has changed, or it is time to try a wrong one again. Until a password
    /// has worked, callers take turns, and must keep the result until they have bound.
    pub(super) async fn admit(&self) -> Result<Option<MutexGuard<'_, ()>>, Refused> {
        let current = fingerprint(&self.dn, self.password.get().as_bytes());
        let is_proven = || lock(&self.proven).as_ref() == Some(&current);
        let mut turn = None;
        if !is_proven() {
            turn = Some(self.trial.lock().await).filter(|_| !is_proven());
        }
        let mut wrong = lock(&self.wrong);
        wrong.take_if(|wrong| wrong.fingerprint != current);
        if let Some(wrong) = &mut *wrong {
            if wrong.sent_at.elapsed() < wrong.pause {
                return Err(wrong.error.clone());
            }
            wrong.sent_at = Instant::now();
            wrong.pause = LDAP_PAUSE_MAX.min(wrong.pause * 5);
        }
        Ok(turn)
    }

    pub(super) async fn bind(&self, connection: &mut Ldap) -> Result<(), Source> {
        let (dn, password) = (&self.dn, self.password.get());
        let failed = |error| format!("cannot bind as {dn}: {error}");
        let result = connection
            .simple_bind(dn, &password)
            .await
            .map_err(failed)?;
        let Some(reason) = refusal::of_bind(&result) else {
            result.success().map_err(failed)?;
            *lock(&self.wrong) = None;
            *lock(&self.proven) = Some(fingerprint(dn, password.as_bytes()));
            return Ok(());
        };
        let error = Refused(format!("cannot bind as {dn}: {reason}"));
        if refusal::may_be_wrong_password(&result) {
            *lock(&self.proven) = None;
            lock(&self.wrong).get_or_insert_with(|| WrongPassword {
                fingerprint: fingerprint(dn, password.as_bytes()),
                error: error.clone(),
                sent_at: Instant::now(),
                pause: LDAP_PAUSE_FIRST,
            });
        }
        Err(error.into())
    }
}
