//! Decides how to ask a provider for a refresh token that outlasts the user's session there.

use serde_json::Value;

use crate::limits::{REFRESH_TOKEN_BYTES_MAX, REFRESH_TOKEN_LIFETIME_MIN};

const SCOPE: &str = "offline_access";

/// Google has parameters instead of the scope.
const GOOGLE: &str = "https://accounts.google.com";

/// Starts the seed of a sign-in that asks for offline access.
pub(super) const SEED_PREFIX: &str = "offline-";

pub fn asks_for_offline_access(seed: &str) -> bool {
    seed.starts_with(SEED_PREFIX)
}

/// Whether a sign-in may succeed without offline access after this error. Providers refuse the scope
/// with many codes, so only a refusal of the person is final.
pub fn may_be_about_offline_access(error: &str) -> bool {
    !matches!(error, "access_denied" | "invalid_grant")
}

/// Whether to ask for offline access. A provider need not publish its scopes.
pub(super) fn is_offered(issuer: &str, published: Option<&[String]>, configured: &str) -> bool {
    issuer == GOOGLE
        || has_scope(configured)
        || published.is_none_or(|scopes| scopes.iter().any(|scope| scope == SCOPE))
}

fn has_scope(scopes: &str) -> bool {
    scopes.split(' ').any(|scope| scope == SCOPE)
}

/// Returns the `scope` of an authorization request, and the other parameters of offline access.
///
/// Only Google gets `prompt=consent`, without which it issues a refresh token just once. With it,
/// Entra ID would refuse every user who may not consent.
pub(super) fn parameters(issuer: &str, configured: &str) -> Vec<(&'static str, String)> {
    if issuer == GOOGLE {
        return vec![
            ("scope", configured.to_owned()),
            ("access_type", "offline".to_owned()),
            ("prompt", "consent".to_owned()),
        ];
    }
    match has_scope(configured) {
        true => vec![("scope", configured.to_owned())],
        false => vec![("scope", format!("{configured} {SCOPE}"))],
    }
}

/// Returns the refresh token of a response.
pub(super) fn refresh_token(tokens: &Value) -> Option<String> {
    let token = tokens["refresh_token"].as_str()?;
    let fits = (1..=REFRESH_TOKEN_BYTES_MAX).contains(&token.len());
    fits.then(|| token.to_owned())
}

/// Whether the refresh token ends so soon that its expiry would look like a refusal of the user.
/// Keycloak reports 0 for no limit. The granted scopes do not tell, because Entra ID omits this one.
pub(super) fn is_short_lived(tokens: &Value) -> bool {
    let seconds = tokens["refresh_expires_in"].as_u64().unwrap_or_default();
    (1..REFRESH_TOKEN_LIFETIME_MIN.as_secs()).contains(&seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_provider_is_asked_in_its_own_way() {
        let (other, listed) = ("https://login.example.com", ["openid".to_owned()]);
        assert!(is_offered(other, None, "openid"));
        assert!(!is_offered(other, Some(&listed), "openid"));
        assert!(is_offered(other, Some(&listed), "openid offline_access"));
        assert!(is_offered(GOOGLE, Some(&listed), "openid"));
        let query = |issuer, configured| {
            let pairs = parameters(issuer, configured).into_iter();
            Vec::from_iter(pairs.map(|(name, value)| format!("{name}={value}"))).join("&")
        };
        for configured in ["openid", "openid offline_access"] {
            assert_eq!(query(other, configured), "scope=openid offline_access");
        }
        assert_eq!(
            query(GOOGLE, "openid"),
            "scope=openid&access_type=offline&prompt=consent"
        );
    }
}
