//! Converts the response to a command into the outcome that its proposer expects.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    Admitted, Claimed, Condemned, Deletion, Done, Expired, Refusal, ReportBegun, Response, Started,
    TrashChanged,
};
use roadstead_proto::rpc::policy::RetentionTotals;
use roadstead_proto::rpc::scans::Leased;
use roadstead_proto::rpc::state::Description;

use crate::error::Error;

/// The reason why [`Metadata::execute`](crate::Metadata::execute) did not return an outcome.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The proposal failed. The inner error tells whether the command may have been applied.
    #[error(transparent)]
    Failed(#[from] Error),
    /// The state machine refused the command.
    #[error("the command was refused: {}", .0.reason().as_str_name())]
    Refused(Refusal),
    /// The response has no outcome, or one of another type. The command may have taken effect.
    #[error("the command returned an unexpected outcome")]
    Unexpected,
}

impl CommandError {
    /// Returns the reason if the state machine refused the command.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Self::Refused(refusal) => Some(refusal.reason()),
            Self::Failed(_) | Self::Unexpected => None,
        }
    }
}

/// A result of a successful command: one variant of [`Outcome`], or `()` to accept any of them.
pub trait FromOutcome: Sized {
    /// Returns `None` if the outcome has another type.
    fn from_outcome(outcome: Outcome) -> Option<Self>;
}

impl FromOutcome for () {
    fn from_outcome(_: Outcome) -> Option<Self> {
        Some(())
    }
}

impl FromOutcome for Outcome {
    fn from_outcome(outcome: Outcome) -> Option<Self> {
        Some(outcome)
    }
}

macro_rules! from_outcome {
    ($($variant:ident($message:ty)),* $(,)?) => {$(
        impl FromOutcome for $message {
            fn from_outcome(outcome: Outcome) -> Option<Self> {
                match outcome {
                    Outcome::$variant(message) => Some(message),
                    _ => None,
                }
            }
        }
    )*};
}

from_outcome!(
    Admitted(Admitted),
    Claimed(Claimed),
    Condemned(Condemned),
    Deletion(Deletion),
    Described(Description),
    Done(Done),
    Expired(Expired),
    Leased(Leased),
    Removed(RetentionTotals),
    ReportBegun(ReportBegun),
    Started(Started),
    TrashChanged(TrashChanged),
);

/// Returns the outcome in a response as `T`, like [`Metadata::execute`](crate::Metadata::execute).
///
/// # Errors
/// [`CommandError`] if the response is a refusal or has another outcome.
pub fn expect<T: FromOutcome>(response: Response) -> Result<T, CommandError> {
    match response.outcome {
        Some(Outcome::Refusal(refusal)) => Err(CommandError::Refused(refusal)),
        outcome => outcome
            .and_then(T::from_outcome)
            .ok_or(CommandError::Unexpected),
    }
}
