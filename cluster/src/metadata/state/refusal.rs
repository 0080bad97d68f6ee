//! Constructors for command responses, both successes and refusals.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Deletion, Done, QuotaExcess, Refusal, Response};

use crate::metadata::level;

/// Builds the response to a command that succeeded.
pub(in crate::metadata) fn done() -> Response {
    respond(Outcome::Done(Done {}))
}

/// Builds the response to a deletion step, which reports whether another step is needed.
pub(in crate::metadata) fn deletion(is_finished: bool) -> Response {
    respond(Outcome::Deletion(Deletion { is_finished }))
}

/// Builds a refusal without details.
pub(in crate::metadata) fn refuse(reason: Reason) -> Response {
    refuse_with_details(reason, Vec::new())
}

/// Builds a refusal that lists the digests or other values that caused it.
pub(in crate::metadata) fn refuse_with_details(reason: Reason, digests: Vec<String>) -> Response {
    respond(Outcome::Refusal(Refusal {
        reason: reason.into(),
        digests,
        quota: None,
    }))
}

/// Returns the refusal of a command that would exceed a quota. Responses are stored for retries,
/// so below `level::QUOTA_DETAILS` they keep the form that older releases produce.
pub(in crate::metadata) fn refuse_quota(excess: QuotaExcess, level: u64) -> Response {
    if level < level::QUOTA_DETAILS {
        let numbers = [excess.used_bytes, excess.limit_bytes, excess.added_bytes];
        let mut details = vec![excess.prefix];
        details.extend(numbers.map(|bytes| bytes.to_string()));
        return refuse_with_details(Reason::QuotaExceeded, details);
    }
    respond(Outcome::Refusal(Refusal {
        reason: Reason::QuotaExceeded.into(),
        digests: Vec::new(),
        quota: Some(excess),
    }))
}

/// Builds a response with any outcome.
pub(in crate::metadata) fn respond(outcome: Outcome) -> Response {
    Response {
        outcome: Some(outcome),
    }
}
