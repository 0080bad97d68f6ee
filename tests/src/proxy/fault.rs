//! What can be done to a request or its answer, and plans that choose by a seed.

use std::time::Duration;

use super::Seen;
use super::head::Kind;
use crate::Chance;

/// What is done to one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Answered with 500 by the proxy; the store does not hear of it.
    Error,
    /// Answered with 503 `SlowDown` by the proxy; the store does not hear of it.
    SlowDown,
    /// Answered with 409 by the proxy, as versitygw does while it removes the folder that an object
    /// is written to; the store does not hear of it.
    Conflict,
    /// The connection is reset when the head has come; the store does not hear of it.
    Reset,
    /// The connection is reset in the middle of the request's body, to the store as well.
    ResetInBody,
    /// Nothing happens for so long, and then all goes on.
    Stall(Duration),
    /// Nothing ever happens: until the client gives up, or the proxy ends.
    Hang,
    /// The store has done what was asked, and the connection is reset before the answer.
    AnswerLost,
    /// The store has done what was asked, and the answer is 500.
    AnswerError,
    /// Half of the answer's body comes, and nothing more.
    AnswerHangs,
    /// Half of the answer's body comes, and then an orderly end.
    AnswerTruncated,
    /// The answer says half of its length, and has that half.
    AnswerShort,
    /// A 200 whose body is an error, as S3 gives it where the work is long; it was not done.
    ErrorIn200,
    /// A 200 as if parts had been put together, which they were not: versitygw says so to whoever
    /// asks again while it is still at it.
    DoneIn200,
    /// 400 `InvalidPart`, as Ceph RGW and Cloudflare R2 return for part lists that S3 accepts.
    InvalidPart,
    /// 404 from the proxy, like a gateway that has lost its backend.
    NotFound,
    /// 200 from the proxy, like a gateway that serves a maintenance page.
    MaintenancePage,
    /// 507 from the proxy for requests that store data, as from a full MinIO.
    Full,
}

impl Fault {
    /// Whether it can be done to this request, and is something that stores do.
    pub(super) fn fits(self, seen: &Seen) -> bool {
        let has_answer = !matches!(seen.method.as_str(), "HEAD" | "DELETE");
        match self {
            Self::ResetInBody => seen.length.is_some_and(|length| length > 1),
            Self::AnswerHangs | Self::AnswerTruncated | Self::AnswerShort => {
                has_answer && !matches!(seen.kind, Kind::Put | Kind::UploadPart)
            }
            Self::DoneIn200 | Self::InvalidPart => seen.kind == Kind::Complete,
            Self::ErrorIn200 => matches!(seen.kind, Kind::Complete | Kind::Copy | Kind::CopyPart),
            Self::Full => matches!(seen.kind, Kind::Put | Kind::Create | Kind::UploadPart),
            Self::Error
            | Self::SlowDown
            | Self::Conflict
            | Self::Reset
            | Self::Stall(_)
            | Self::Hang
            | Self::NotFound
            | Self::MaintenancePage
            | Self::AnswerLost
            | Self::AnswerError => true,
        }
    }
}

/// A plan: so many of a hundred requests get one of these, chosen by a seed.
#[derive(Debug, Clone)]
pub struct Planned {
    chance: Chance,
    percent: usize,
    faults: Vec<Fault>,
}

impl Planned {
    /// Every kind of fault that ends by itself. A stall is shorter than any time-out.
    pub fn anything(chance: Chance, percent: usize, stall: Duration) -> Self {
        let faults = vec![
            Fault::Error,
            Fault::SlowDown,
            Fault::Conflict,
            Fault::Reset,
            Fault::ResetInBody,
            Fault::Stall(stall),
            Fault::AnswerLost,
            Fault::AnswerError,
            Fault::AnswerTruncated,
            Fault::AnswerShort,
            Fault::ErrorIn200,
        ];
        Self::of(chance, percent, faults)
    }

    /// These.
    pub fn of(chance: Chance, percent: usize, faults: Vec<Fault>) -> Self {
        Self {
            chance,
            percent,
            faults,
        }
    }

    /// What this request gets. One that the choice does not fit gets nothing.
    pub fn choose(&mut self, seen: &Seen) -> Option<Fault> {
        if !self.chance.percent(self.percent) {
            return None;
        }
        let fitting: Vec<_> = self
            .faults
            .iter()
            .filter(|fault| fault.fits(seen))
            .collect();
        self.chance.pick(&fitting).map(|fault| **fault)
    }
}
