//! JWT verification, shared by the built-in token service and external token servers.

use std::sync::Arc;

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, get_current_timestamp};
use serde::{Deserialize, Deserializer};
use sha2::{Digest, Sha256};

use crate::authenticator::cache::{Cache, Fingerprint};
use crate::limits::{CACHED_SCOPES_MAX, CLOCK_SKEW_SECONDS};
use crate::oidc::finishing::IdToken;
use crate::{AuthError, Scope};

pub(crate) const UNTRUSTED: AuthError = AuthError::InvalidToken("the signing key is not trusted");

/// The claims of a verified token.
#[derive(Debug, Deserialize)]
pub(crate) struct Claims {
    /// Empty for an anonymous client.
    #[serde(default, deserialize_with = "null_as_default")]
    pub(crate) sub: String,
    exp: f64,
    #[serde(default, deserialize_with = "null_as_default")]
    pub(crate) access: Vec<Scope>,
    /// The ID of the robot secret or personal token that obtained the token.
    #[serde(rename = "roadstead_credential")]
    pub(crate) credential: Option<String>,
    /// The groups of a workload, which cannot be looked up again.
    #[serde(default, rename = "roadstead_groups")]
    pub(crate) groups: Vec<String>,
    /// The version of the password or of the workload settings that obtained the token.
    #[serde(rename = "roadstead_stamp")]
    pub(crate) stamp: Option<String>,
    /// The ID token of a workload that obtained the token.
    #[serde(rename = "roadstead_id_token")]
    pub(crate) id_token: Option<IdToken>,
    /// The `kid` header.
    #[serde(skip)]
    pub(crate) key_id: String,
}

/// Go servers encode an empty list as `null`.
pub(crate) fn null_as_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

pub(crate) fn validation(issuer: &str, audience: &str) -> Validation {
    let mut validation = Validation::default();
    validation.set_required_spec_claims(&["exp", "iss", "aud"]);
    validation.set_issuer(&[issuer]);
    validation.set_audience(&[audience]);
    validation.validate_nbf = true;
    validation.leeway = CLOCK_SKEW_SECONDS;
    validation
}

/// Verifies the tokens of one issuer, and caches the results until they expire.
pub(crate) struct Verifier {
    validation: Validation,
    verified: Cache<Fingerprint, Arc<Claims>>,
}

impl Verifier {
    pub(crate) fn new(issuer: &str, audience: &str) -> Self {
        Self {
            validation: validation(issuer, audience),
            verified: Cache::default(),
        }
    }

    pub(crate) fn cached(&self, token: &str) -> Option<Arc<Claims>> {
        let fingerprint: Fingerprint = Sha256::digest(token).into();
        let claims = self.verified.lock().get(&fingerprint).cloned()?;
        (get_current_timestamp() < claims.exp as u64).then_some(claims)
    }

    pub(crate) fn verify(
        &self,
        token: &str,
        key: &DecodingKey,
        algorithm: Algorithm,
    ) -> Result<Arc<Claims>, AuthError> {
        // A public key must never be used as an HMAC secret.
        if !key.family().algorithms().contains(&algorithm) {
            return Err(Error::from(ErrorKind::InvalidAlgorithm).into());
        }
        let mut validation = self.validation.clone();
        validation.algorithms = vec![algorithm];
        let decoded = jsonwebtoken::decode::<Claims>(token, key, &validation)?;
        let claims = Arc::new(Claims {
            key_id: decoded.header.kid.unwrap_or_default(),
            ..decoded.claims
        });
        if claims.access.len() <= CACHED_SCOPES_MAX {
            let fingerprint = Sha256::digest(token).into();
            self.verified.lock().put(fingerprint, Arc::clone(&claims));
        }
        Ok(claims)
    }
}

impl From<Error> for AuthError {
    // The library's messages can quote the token.
    fn from(error: Error) -> Self {
        Self::InvalidToken(match error.kind() {
            ErrorKind::ExpiredSignature => "expired",
            ErrorKind::ImmatureSignature => "not valid yet",
            ErrorKind::InvalidIssuer => "wrong issuer",
            ErrorKind::InvalidAudience => "wrong audience",
            ErrorKind::InvalidAlgorithm => "wrong signing algorithm",
            ErrorKind::InvalidSignature => "wrong signature",
            _ => "malformed, or signed with an unsupported algorithm",
        })
    }
}
