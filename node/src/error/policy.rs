//! Messages for requests that a repository policy refuses.

use indicatif::HumanBytes;

use super::RegistryError;

/// Builds the error for `Reason::Immutable` from the refusal's `details`.
pub(super) fn immutable(details: &[String]) -> RegistryError {
    RegistryError::Denied(match details.first() {
        Some(tag) => format!(
            "tag `{tag}` is immutable: the repository policy does not allow moving it or deleting \
             it or its image"
        ),
        None => "this deletion affects too many tags or indexes to check for immutable tags; \
                 delete some of them first, or remove the repository's immutability rule"
            .to_owned(),
    })
}

/// Builds the error for `Reason::QuotaExceeded` from the refusal's `details`.
pub(super) fn quota_exceeded(details: &[String]) -> RegistryError {
    let [prefix, used, limit, added] = details else {
        return RegistryError::internal(format!("malformed quota refusal: {details:?}"));
    };
    let size = |bytes: &str| HumanBytes(bytes.parse().unwrap_or_default());
    RegistryError::Denied(format!(
        "quota exceeded for `{prefix}`: {} of {} used ({used} of {limit} bytes), and this push \
         needs {} more; delete images by digest or ask for a larger quota",
        size(used),
        size(limit),
        size(added),
    ))
}
