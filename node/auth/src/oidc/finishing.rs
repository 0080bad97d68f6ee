//! Lets a workload's expired ID token finish the pushes that it has begun.
//!
//! A client logs in again with the same ID token whenever its registry token expires, and a CI job
//! cannot give it a new one in the middle of a push.

use roadstead_cluster::boxed;
use std::sync::Arc;

use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::get_current_timestamp;
use roadstead_base::error::RegistryError;
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::accounts::pushes;
use roadstead_cluster::metadata::limits::FINISHING_MS;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_config::Grant;
use roadstead_proto::Algorithm;
use roadstead_proto::rpc::metadata::RecordPush;
use roadstead_proto::rpc::metadata::command::Action;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::access::principal::Proof;
use crate::limits::CLOCK_SKEW_SECONDS;
use crate::{AuthError, Principal};

pub(crate) const FINISHING_SECONDS: u64 = FINISHING_MS / 1_000;

const EXPIRED: AuthError = AuthError::InvalidToken("expired");
const REVOKED: AuthError = AuthError::InvalidToken("expired, and its user was revoked");

/// Identifies an ID token, also in the registry tokens that it obtains. Times are in Unix seconds.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct IdToken {
    id: String,
    issued_at: Option<u64>,
    expires_at: u64,
}

impl IdToken {
    /// Describes a token that was already verified.
    pub(crate) fn of(token: &[u8]) -> Option<Self> {
        let token = str::from_utf8(token).ok()?.trim_ascii();
        let claims: Value = insecure_decode_claims(token).ok()?;
        Some(Self {
            id: Algorithm::Sha256.digest(token.as_bytes()).hex().to_owned(),
            issued_at: claims["iat"].as_f64().map(|it| it as u64),
            expires_at: claims["exp"].as_f64()? as u64,
        })
    }

    fn has_expired(&self, now: u64) -> bool {
        now > self.expires_at.saturating_add(CLOCK_SKEW_SECONDS)
    }

    /// Returns for how many seconds it keeps the access that it has now.
    pub(crate) fn seconds_left(&self, now: u64) -> u64 {
        let extension = if self.has_expired(now) {
            FINISHING_SECONDS
        } else {
            0
        };
        self.expires_at
            .saturating_add(extension)
            .saturating_sub(now)
    }

    fn push_to(&self, repository: &str) -> RecordPush {
        RecordPush {
            token_id: self.id.clone(),
            token_expires_at_unix_ms: self.expires_at.saturating_mul(1_000),
            repository: repository.to_owned(),
        }
    }

    /// Returns whether a push that began at this time is unaffected by a revocation.
    fn survives(&self, began_at_ms: u64, revoked_at_ms: Option<u64>) -> bool {
        let issued_at_ms = self
            .issued_at
            .map_or(u64::MAX, |it| it.saturating_mul(1_000));
        revoked_at_ms < Some(began_at_ms.min(issued_at_ms))
    }
}

impl Principal {
    fn id_token(&self) -> Option<&IdToken> {
        match &self.proof {
            Proof::Workload { id_token, .. } => id_token.as_ref(),
            _ => None,
        }
    }

    /// Remembers an upload, if an ID token that is still valid begins it.
    #[boxed]
    pub async fn record_upload(
        &self,
        metadata: &Metadata,
        repository: &str,
    ) -> Result<(), RegistryError> {
        let now = get_current_timestamp();
        let Some(token) = self.id_token().filter(|it| !it.has_expired(now)) else {
            return Ok(());
        };
        let push = token.push_to(repository);
        let began_at = metadata.read_local(|view| pushes::began_at(view, &push));
        if began_at.map_err(RegistryError::metadata)?.is_none() {
            Box::pin(metadata.execute::<()>(Action::RecordPush(push))).await?;
        }
        Ok(())
    }

    /// Returns whether the client's ID token has expired. It then needs [`Self::limit_to_pushes`].
    pub(crate) fn has_expired(&self) -> bool {
        let token = self.id_token();
        token.is_some_and(|it| it.has_expired(get_current_timestamp()))
    }

    /// Limits an expired ID token to those of `repositories` in which it has begun an upload, and
    /// refuses it if there are none.
    pub(crate) async fn limit_to_pushes(
        &mut self,
        metadata: &Metadata,
        repositories: &[&str],
    ) -> Result<(), AuthError> {
        let (Some(token), Some(user)) = (self.id_token(), self.name()) else {
            return Err(EXPIRED);
        };
        if repositories.is_empty() || token.seconds_left(get_current_timestamp()) == 0 {
            return Err(EXPIRED);
        }
        let find = |view: &dyn View| {
            let mut begun = Vec::new();
            for name in repositories {
                let began_at = pushes::began_at(view, &token.push_to(name))?;
                begun.extend(began_at.zip(name.parse().ok()));
            }
            Ok::<_, Fault>((begun, pushes::revoked_at(view, user)?))
        };
        let (mut begun, revoked_at) = metadata.read(find).await?;
        if begun.is_empty() {
            return Err(EXPIRED);
        }
        begun.retain(|(began_at, _)| token.survives(*began_at, revoked_at));
        if begun.is_empty() {
            return Err(REVOKED);
        }
        let grant = Grant {
            repositories: begun.into_iter().map(|(_, name)| name).collect(),
            actions: vec![roadstead_config::Action::Push],
        };
        // A workload has limits only while the review of a restore withholds everything.
        self.limits.get_or_insert_with(|| Arc::new([grant]));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_ends_what_was_issued_or_begun_before_it() {
        for (issued_at, began_at_ms, revoked_at_ms, survives) in [
            (Some(1), 3_000, None, true),
            (Some(1), 3_000, Some(999), true),
            (Some(1), 3_000, Some(2_000), false),
            (Some(9), 3_000, Some(3_000), false),
            (None, 3_000, Some(2_000), true),
            (None, 3_000, Some(4_000), false),
        ] {
            let token = IdToken {
                id: String::new(),
                issued_at,
                expires_at: 10,
            };
            assert_eq!(token.survives(began_at_ms, revoked_at_ms), survives);
        }
    }
}
