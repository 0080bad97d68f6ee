//! Binds as `binddn`, without locking that account for the other nodes.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use ldap3::Ldap;
use roadstead_cluster::reload::Reloading;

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
        }
    }

    /// Fails unless the password has changed, or it is time to try a wrong one again.
    pub(super) fn admit(&self) -> Result<(), Refused> {
        let current = fingerprint(&self.dn, self.password.get().as_bytes());
        let mut wrong = lock(&self.wrong);
        wrong.take_if(|wrong| wrong.fingerprint != current);
        if let Some(wrong) = &mut *wrong {
            if wrong.sent_at.elapsed() < wrong.pause {
                return Err(wrong.error.clone());
            }
            wrong.sent_at = Instant::now();
            wrong.pause = LDAP_PAUSE_MAX.min(wrong.pause * 5);
        }
        Ok(())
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
            return Ok(());
        };
        let error = Refused(format!("cannot bind as {dn}: {reason}"));
        if refusal::may_be_wrong_password(&result) {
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
