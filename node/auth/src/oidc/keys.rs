//! An issuer's public keys, and the verification of its ID tokens.

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, get_current_timestamp};
use roadstead_config::sign_in::Provider;
use serde::Deserialize;
use serde_json::Value;

use crate::AuthError;
use crate::tokens::token::validation;

/// Keys with their IDs.
#[derive(Default)]
pub(super) struct Keys(Vec<(Option<String>, DecodingKey)>);

impl Keys {
    /// Skips keys of unknown types, as RFC 7517 recommends. Also skips symmetric keys, which would
    /// let any reader of the set sign tokens.
    pub(super) fn parse(set: &Value) -> Result<Self, &'static str> {
        let usable = |jwk: &Value| {
            let jwk = Jwk::deserialize(jwk).ok()?;
            let key = DecodingKey::from_jwk(&jwk).ok()?;
            (key.family() != AlgorithmFamily::Hmac
                && jwk.common.public_key_use != Some(PublicKeyUse::Encryption))
            .then_some((jwk.common.key_id, key))
        };
        let keys: Vec<_> = set["keys"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(usable)
            .collect();
        if keys.is_empty() {
            return Err("expected a JSON Web Key Set with a public signing key");
        }
        Ok(Self(keys))
    }

    /// The claims of a valid token, or `None` if none of the keys signed it. The token may have
    /// expired up to `overdue_seconds` ago.
    pub(super) fn verify(
        &self,
        provider: &Provider,
        token: &str,
        overdue_seconds: u64,
    ) -> Result<Option<Value>, AuthError> {
        let header = jsonwebtoken::decode_header(token)?;
        let mut validation = validation(&provider.issuer, &provider.audience);
        validation.algorithms = vec![header.alg];
        // The library's leeway would also apply to `nbf`.
        validation.validate_exp = overdue_seconds == 0;
        let is_in_time = |claims: &Value| {
            let earliest = get_current_timestamp().saturating_sub(overdue_seconds);
            validation.validate_exp || claims["exp"].as_f64() >= Some(earliest as f64)
        };
        for (id, key) in &self.0 {
            if (header.kid.is_none() || header.kid == *id)
                && key.family().algorithms().contains(&header.alg)
            {
                match jsonwebtoken::decode::<Value>(token, key, &validation) {
                    Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                    Ok(decoded) if !is_in_time(&decoded.claims) => {
                        return Err(Error::from(ErrorKind::ExpiredSignature).into());
                    }
                    decoded => return Ok(Some(decoded?.claims)),
                }
            }
        }
        Ok(None)
    }
}
