//! Messages for requests that a repository policy refuses.

use indicatif::HumanBytes;
use roadstead_proto::rpc::metadata::QuotaExcess;

use super::{Denial, RegistryError};

/// Builds the error for `Reason::Immutable` from the refusal's `details`.
pub fn immutable(details: &[String]) -> RegistryError {
    RegistryError::denied(match details.first() {
        Some(tag) => format!(
            "tag `{tag}` is immutable: the repository policy does not allow moving it or deleting \
             it or its image"
        ),
        None => "this deletion affects too many tags or indexes to check for immutable tags; \
                 delete some of them first, or remove the repository's immutability rule"
            .to_owned(),
    })
}

/// Builds the error for `Reason::ImmutableSignature`.
pub(super) fn immutable_signature(details: &[String]) -> RegistryError {
    match details.first() {
        Some(tag) => RegistryError::denied(format!(
            "this would remove a signature of `{tag}`, which is immutable; an operator can \
             withdraw the image with `roadstead image block`, or if none of these signatures is \
             valid, remove them with `roadstead image delete`"
        )),
        None => immutable(details),
    }
}

/// Builds the error for `Reason::QuotaExceeded`.
pub fn quota_exceeded(excess: &QuotaExcess) -> RegistryError {
    let (prefix, used, limit) = (&excess.prefix, excess.used_bytes, excess.limit_bytes);
    let (what, remedy) = match excess.pending_for_ms {
        Some(ms) => (
            " by layers of unfinished or refused pushes",
            format!(
                "they are freed in about {}, or when an administrator runs `roadstead gc run --older-than 1h`",
                crate::format::duration(ms)
            ),
        ),
        None if excess.is_for_manifests => (
            " by manifests",
            "deleted images count until they leave the trash".to_owned(),
        ),
        None => ("", "delete images or ask for a larger quota".to_owned()),
    };
    let figures = format!(
        "{} of {} used{what} ({used} of {limit} bytes), and this push needs {} more",
        HumanBytes(used),
        HumanBytes(limit),
        HumanBytes(excess.added_bytes)
    );
    RegistryError::Denied(Denial::of_quota(prefix, what, &figures, &remedy))
}

/// Removes the figures from the error of an exceeded quota, unless the client may see those of its
/// prefix.
pub fn conceal_quota(error: &mut RegistryError, may_see: impl FnOnce(&str) -> bool) {
    if let RegistryError::Denied(denial) = error {
        denial.conceal_quota(may_see);
    }
}
