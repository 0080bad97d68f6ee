//! Maps verified claims to a user.

use std::sync::Arc;

use roadstead_config::sign_in::Provider;
use serde_json::Value;

use crate::{AuthError, User};

/// Claims that vouch for `email`; the first that is present decides. Entra ID sends only the second.
pub(super) const EMAIL_VERIFIED: [&str; 2] = ["email_verified", "xms_edov"];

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
    if is_email {
        check_email(claims)?;
    }
    if are_groups_omitted(claims, &provider.groups_claim) {
        return Err(AuthError::InvalidToken(
            "the provider omitted the groups, as Entra ID does above 200; configure it to send \
             only the groups assigned to the application, or use roles",
        ));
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

fn check_email(claims: &Value) -> Result<(), AuthError> {
    let mut verifications = EMAIL_VERIFIED.iter().map(|name| values(claims, name));
    match verifications.find(|it| !it.is_empty()) {
        Some(verified) if verified == ["true"] => Ok(()),
        Some(_) => Err(AuthError::InvalidToken("the email address is not verified")),
        None => Err(AuthError::InvalidToken(
            "the email address is not verified: the provider sent neither email_verified nor \
             xms_edov; add one of these claims, or choose another usernameclaim",
        )),
    }
}

/// Whether the token only refers to groups that did not fit in it.
fn are_groups_omitted(claims: &Value, groups_claim: &str) -> bool {
    let name = groups_claim.trim_start_matches('/');
    let is_elsewhere = claims["_claim_names"].get(name).is_some()
        || name == "groups" && values(claims, "hasgroups") == ["true"];
    is_elsewhere && claims.get(name).is_none()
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
