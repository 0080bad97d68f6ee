//! Faults that can be injected into a request or its response, and seeded plans that select them.

use std::time::Duration;

use super::Seen;
use super::head::Kind;
use crate::Chance;

/// A fault injected into one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The proxy returns 500 without forwarding the request.
    Error,
    /// The proxy returns 503 `SlowDown` without forwarding the request.
    SlowDown,
    /// The proxy returns 409 without forwarding the request, as versitygw does while it removes the
    /// directory that an object is being written to.
    Conflict,
    /// The proxy resets the connection after the request head, without forwarding the request.
    Reset,
    /// The proxy resets the connections to the client and the store halfway through the request
    /// body.
    ResetInBody,
    /// The proxy delays the request for this long, then forwards it normally.
    Stall(Duration),
    /// The proxy never responds, until the client disconnects or the proxy is dropped.
    Hang,
    /// The store executes the request, but the proxy resets the connection instead of responding.
    AnswerLost,
    /// The store executes the request, but the proxy returns 500.
    AnswerError,
    /// The proxy forwards half of the response body, then hangs.
    AnswerHangs,
    /// The proxy forwards half of the response body, then closes the connection cleanly.
    AnswerTruncated,
    /// The proxy forwards half of the response body, with a `Content-Length` to match.
    AnswerShort,
    /// The proxy returns 200 with an error body, as S3 does when a long operation fails. The
    /// request is not executed.
    ErrorIn200,
    /// The proxy reports a multipart upload as completed although it is not, as versitygw does for
    /// a retry while the first request is still running.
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
    /// Returns whether the fault is possible and realistic for this request.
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

/// A seeded plan that injects one of its faults into a percentage of requests.
#[derive(Debug, Clone)]
pub struct Planned {
    chance: Chance,
    percent: usize,
    faults: Vec<Fault>,
}

impl Planned {
    /// Creates a plan with a mix of transient faults. `stall` must be shorter than every timeout.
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

    /// Creates a plan with the given faults.
    pub fn of(chance: Chance, percent: usize, faults: Vec<Fault>) -> Self {
        Self {
            chance,
            percent,
            faults,
        }
    }

    /// Selects the fault for a request, if any, among those that apply to it.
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
