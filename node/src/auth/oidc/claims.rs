//! Maps verified claims to a user.

use std::sync::Arc;

use serde_json::Value;

use crate::auth::{AuthError, User};
use crate::config::sign_in::Provider;

pub(super) fn user(provider: &Provider, claims: &Value) -> Result<Arc<User>, AuthError> {
    for (name, accepted) in &provider.required_claims {
        if !values(claims, name)
            .iter()
            .any(|value| accepted.contains(value))
        {
            return Err(AuthError::InvalidToken(
                "the claims do not match requiredclaims",
            ));
        }
    }
    let is_email = matches!(provider.username_claim.as_str(), "email" | "/email");
    if is_email && values(claims, "email_verified") != ["true"] {
        return Err(AuthError::InvalidToken("the email address is not verified"));
    }
    let groups = values(claims, &provider.groups_claim);
    let user = match &values(claims, &provider.username_claim)[..] {
        [name] => User::qualified(&provider.prefix, name, &groups),
        _ => None,
    };
    user.ok_or(AuthError::InvalidToken(
        "the user name claim is missing or invalid",
    ))
}

/// The value of a claim, or the items of a list, as text. `name` may be a JSON pointer.
fn values(claims: &Value, name: &str) -> Vec<String> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    };
    let claim = if name.starts_with('/') {
        claims.pointer(name)
    } else {
        claims.get(name)
    };
    match claim {
        Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
        claim => claim.and_then(text).into_iter().collect(),
    }
}
