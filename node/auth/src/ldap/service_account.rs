//! Binds as `binddn`, without locking that account for the other nodes.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ldap3::{LdapError, LdapResult};
use roadstead_base::error::Source;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::reload::Reloading;
use tokio::sync::MutexGuard;

use super::connection::Connection;
use super::refusal;
use crate::authenticator::cache::{Fingerprint, fingerprint};
use crate::limits::{LDAP_PAUSE_FIRST, LDAP_PAUSE_MAX, LDAP_WRONG_PASSWORD_TTL};

const WRONG_PASSWORD_ADVICE: &str =
    "; correct it, or restart the node to retry the same password before 4 hours have passed";

/// The directory has refused the service account.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refused(String);

pub(super) struct ServiceAccount {
    dn: String,
    password: Reloading<String>,
    wrong: Mutex<Option<WrongPassword>>,
    /// The password with which the last bind succeeded, and its server.
    proven: Mutex<Option<(Arc<String>, SocketAddr)>>,
    /// Lets one connection at a time try any other.
    trial: tokio::sync::Mutex<()>,
}

/// Each bind with it counts toward the directory's lockout.
struct WrongPassword {
    fingerprint: Fingerprint,
    error: Refused,
    sent_at: Instant,
    pause: Duration,
    /// The servers that have recently called it wrong, and when.
    confirmed: Vec<(SocketAddr, Instant)>,
    /// The server that last accepted it. Another one may not have received a change yet.
    accepted_by: Option<SocketAddr>,
}

impl WrongPassword {
    /// Fails if `server` must not get the password yet.
    fn check(&mut self, server: SocketAddr) -> Result<(), Refused> {
        self.confirmed
            .retain(|(_, time)| time.elapsed() < LDAP_WRONG_PASSWORD_TTL);
        let is_repeated = self.confirmed.iter().any(|(other, _)| *other == server);
        let may_accept = self.confirmed.is_empty() || self.accepted_by == Some(server);
        if is_repeated || !may_accept {
            return Err(self.error.clone());
        }
        Ok(())
    }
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
        let password = self.password.get();
        let current = fingerprint(&self.dn, password.as_bytes());
        let is_proven = || {
            lock(&self.proven)
                .as_ref()
                .is_some_and(|(proven, _)| *proven == password)
        };
        let mut turn = None;
        if !is_proven() {
            let trial = self.trial.lock().await;
            turn = (!is_proven()).then_some(trial);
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

    /// Sends the last password that worked until the directory refuses it, because the file may
    /// change first. Returns the password that was sent last, and the response.
    async fn send(
        &self,
        connection: &mut Connection,
    ) -> Result<(Arc<String>, LdapResult), LdapError> {
        let current = self.password.get();
        let proven = lock(&self.proven).clone();
        if let Some((previous, _)) = proven.filter(|(password, _)| *password != current) {
            let result = connection.bind(&self.dn, &previous).await?;
            if refusal::of_bind(&result).is_none() || refusal::concerns_account(&result) {
                return Ok((previous, result));
            }
            lock(&self.proven).take_if(|(password, _)| *password == previous);
        }
        let result = connection.bind(&self.dn, &current).await?;
        Ok((current, result))
    }

    pub(super) async fn bind(
        &self,
        connection: &mut Connection,
        server: SocketAddr,
    ) -> Result<(), Source> {
        if let Some(wrong) = lock(&self.wrong).as_mut() {
            wrong.check(server)?;
        }
        let dn = &self.dn;
        let failed = |error| format!("cannot bind as {dn}: {error}");
        let (sent, result) = self.send(connection).await.map_err(failed)?;
        let Some(reason) = refusal::of_bind(&result) else {
            result.success().map_err(failed)?;
            *lock(&self.wrong) = None;
            *lock(&self.proven) = Some((sent, server));
            return Ok(());
        };
        let is_wrong = refusal::is_wrong_password(&result);
        let advice = if is_wrong { WRONG_PASSWORD_ADVICE } else { "" };
        let error = Refused(format!("cannot bind as {dn}: {reason}{advice}"));
        if refusal::may_be_wrong_password(&result) {
            let proven = lock(&self.proven).take();
            let mut known = lock(&self.wrong);
            let wrong = known.get_or_insert_with(|| WrongPassword {
                fingerprint: fingerprint(dn, sent.as_bytes()),
                error: error.clone(),
                sent_at: Instant::now(),
                pause: LDAP_PAUSE_FIRST,
                confirmed: Vec::new(),
                accepted_by: proven.and_then(|(accepted, by)| (accepted == sent).then_some(by)),
            });
            if is_wrong {
                wrong.confirmed.push((server, Instant::now()));
            }
        }
        Err(error.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_password_is_repeated_only_where_it_has_worked() {
        let [first, second, third] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut wrong = WrongPassword {
            fingerprint: Fingerprint::default(),
            error: Refused(String::new()),
            sent_at: Instant::now(),
            pause: Duration::ZERO,
            confirmed: vec![(first, Instant::now())],
            accepted_by: Some(second),
        };
        assert!(wrong.check(first).is_err());
        assert!(wrong.check(third).is_err());
        assert!(wrong.check(second).is_ok());
        wrong.confirmed.push((second, Instant::now()));
        assert!(wrong.check(second).is_err());
    }
}
