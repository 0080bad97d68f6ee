//! Faults that can be injected into a request or its response, and seeded plans that select them.

use std::time::Duration;

use super::RecordedRequest;
use super::head::Kind;
use crate::Rng;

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
    ResponseLost,
    /// The store executes the request, but the proxy returns 500.
    ResponseError,
    /// The proxy forwards half of the response body, then hangs.
    ResponseHangs,
    /// The proxy forwards half of the response body, then closes the connection cleanly.
    ResponseTruncated,
    /// The proxy forwards half of the response body, with a `Content-Length` to match.
    ResponseShort,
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
    pub(super) fn applies_to(self, request: &RecordedRequest) -> bool {
        let has_response_body = !matches!(request.method.as_str(), "HEAD" | "DELETE");
        match self {
            Self::ResetInBody => request.length.is_some_and(|length| length > 1),
            Self::ResponseHangs | Self::ResponseTruncated | Self::ResponseShort => {
                has_response_body && !matches!(request.kind, Kind::Put | Kind::UploadPart)
            }
            Self::DoneIn200 | Self::InvalidPart => request.kind == Kind::Complete,
            Self::ErrorIn200 => {
                matches!(request.kind, Kind::Complete | Kind::Copy | Kind::CopyPart)
            }
            Self::Full => matches!(request.kind, Kind::Put | Kind::Create | Kind::UploadPart),
            Self::Error
            | Self::SlowDown
            | Self::Conflict
            | Self::Reset
            | Self::Stall(_)
            | Self::Hang
            | Self::NotFound
            | Self::MaintenancePage
            | Self::ResponseLost
            | Self::ResponseError => true,
        }
    }
}

/// A seeded plan that injects one of its faults into a percentage of requests.
#[derive(Debug, Clone)]
pub struct FaultPlan {
    rng: Rng,
    percent: usize,
    faults: Vec<Fault>,
}

impl FaultPlan {
    /// Creates a plan with a mix of transient faults. `stall` must be shorter than every timeout.
    pub fn transient(rng: Rng, percent: usize, stall: Duration) -> Self {
        let faults = vec![
            Fault::Error,
            Fault::SlowDown,
            Fault::Conflict,
            Fault::Reset,
            Fault::ResetInBody,
            Fault::Stall(stall),
            Fault::ResponseLost,
            Fault::ResponseError,
            Fault::ResponseTruncated,
            Fault::ResponseShort,
            Fault::ErrorIn200,
        ];
        Self::of(rng, percent, faults)
    }

    /// Creates a plan with the given faults.
    pub fn of(rng: Rng, percent: usize, faults: Vec<Fault>) -> Self {
        Self {
            rng,
            percent,
            faults,
        }
    }

    /// Selects the fault for a request, if any, among those that apply to it.
    pub fn choose(&mut self, request: &RecordedRequest) -> Option<Fault> {
        if !self.rng.percent(self.percent) {
            return None;
        }
        let applicable: Vec<_> = self
            .faults
            .iter()
            .filter(|fault| fault.applies_to(request))
            .collect();
        self.rng.pick(&applicable).map(|fault| **fault)
    }
}
