//! Constructors for command responses, both successes and refusals.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Deletion, Done, Refusal, Response};

/// Builds the response to a command that succeeded.
pub(super) fn done() -> Response {
    answer(Outcome::Done(Done {}))
}

/// Builds the response to a deletion step, which reports whether another step is needed.
pub(super) fn deletion(is_finished: bool) -> Response {
    answer(Outcome::Deletion(Deletion { is_finished }))
}

/// Builds a refusal without details.
pub(super) fn refuse(reason: Reason) -> Response {
    refuse_naming(reason, Vec::new())
}

/// Builds a refusal that lists the digests or other values that caused it.
pub(super) fn refuse_naming(reason: Reason, digests: Vec<String>) -> Response {
    answer(Outcome::Refusal(Refusal {
        reason: reason.into(),
        digests,
    }))
}

/// Builds a response with any outcome.
pub(super) fn answer(outcome: Outcome) -> Response {
    Response {
        outcome: Some(outcome),
    }
}
