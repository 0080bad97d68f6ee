//! `auth.workloads`: ID tokens of CI jobs and Kubernetes service accounts, used as a password.

use std::sync::Arc;

use jsonwebtoken::dangerous::insecure_decode_claims;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::reload::{Partial, Reloading};
use roadstead_config::sign_in::Provider;
use roadstead_config::text::decode;
use serde_json::Value;

use super::claims;
use super::discovery::Discovery;
use super::keys::Keys;
use crate::limits::WORKLOAD_GROUP_BYTES_MAX;
use crate::oidc::finishing::FINISHING_SECONDS;
use crate::tokens::token::UNTRUSTED;
use crate::{AuthError, User};

pub(crate) struct Workloads(Vec<(Provider, KeySource)>);

enum KeySource {
    File(Reloading<Keys>),
    Discovery(Box<Discovery>),
}

impl Workloads {
    pub(crate) fn load(board: &Board, providers: &[Provider]) -> Result<Self, String> {
        let mut issuers = Vec::new();
        for provider in providers {
            let keys = KeySource::load(board, provider)
                .map_err(|error| format!("auth.workloads: {error}"))?;
            issuers.push((provider.clone(), keys));
        }
        Ok(Self(issuers))
    }

    /// Whether the issuer that named this user is still configured.
    pub(crate) fn includes(&self, user: &str) -> bool {
        self.0
            .iter()
            .any(|(provider, _)| user.starts_with(&provider.prefix))
    }

    /// `None` if the password is not a workload token. It may have expired, and still finish a push.
    pub(crate) async fn verify(&self, password: &[u8]) -> Option<Result<Arc<User>, AuthError>> {
        if self.0.is_empty() {
            return None;
        }
        let token = str::from_utf8(password).ok()?.trim_ascii();
        // The unverified claim only selects among the configured issuers.
        let unverified: Value = insecure_decode_claims(token).ok()?;
        let issuer = unverified["iss"].as_str()?;
        let mut refusal: Option<AuthError> = None;
        // Kubernetes clusters share a default issuer, and then differ only in their keys.
        for (provider, keys) in &self.0 {
            if provider.issuer == issuer {
                match Box::pin(keys.authenticate(provider, token)).await {
                    Ok(Some(user)) => return Some(Ok(user)),
                    Ok(None) => refusal = refusal.or(Some(UNTRUSTED)),
                    Err(error) => refusal = Some(error),
                }
            }
        }
        Some(Err(
            refusal.unwrap_or(AuthError::InvalidToken("wrong issuer"))
        ))
    }
}

impl KeySource {
    fn load(board: &Board, provider: &Provider) -> Result<Self, String> {
        let Some(path) = provider.jwks.clone() else {
            let discovery = Discovery::new(board, provider)?;
            return Ok(Self::Discovery(Box::new(discovery)));
        };
        let paths = vec![path.clone()];
        let keys = Reloading::watch_grants(board, "auth.workloads", paths, move |files| {
            let keys = serde_json::from_str::<Value>(&decode(&files[0]))
                .map_err(|error| format!("invalid JSON: {error}"))
                .and_then(|set| Keys::parse(&set).map_err(str::to_owned));
            let error = keys.as_ref().err();
            Ok(Partial {
                problem: error.map(|error| format!("{}: {error}", path.display())),
                value: keys.unwrap_or_default(),
            })
        });
        keys.map(Self::File)
    }

    /// `None` if no key of the file signed the token.
    async fn authenticate(
        &self,
        provider: &Provider,
        token: &str,
    ) -> Result<Option<Arc<User>>, AuthError> {
        let claims = match self {
            Self::File(keys) => keys.get().verify(provider, token, FINISHING_SECONDS)?,
            Self::Discovery(discovery) => Some(discovery.verify(token, FINISHING_SECONDS).await?),
        };
        let Some(claims) = claims else {
            return Ok(None);
        };
        let user = claims::user(provider, &claims)?;
        if user.groups.iter().map(String::len).sum::<usize>() > WORKLOAD_GROUP_BYTES_MAX {
            return Err(AuthError::InvalidToken("the groups claim is too large"));
        }
        Ok(Some(user))
    }
}
