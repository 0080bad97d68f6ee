//! Makes a form that is submitted twice do its work once, on whichever nodes its requests arrive.
//!
//! Nothing is stored for this. A change marks its audit entries with the submission, so a later
//! request finds them. Of two requests that overlap, the state machine refuses one, which then finds
//! the entries of the other. A new secret is derived from the submission, so it can be shown again.

use std::sync::Arc;

use actix_web::http::StatusCode;
use futures::future::LocalBoxFuture;
use roadstead_auth::accounts::secret::{derive, random};
use roadstead_cluster::{RequestContext, events, unix_ms};
use roadstead_proto::rpc::state::Event;
use tokio::time::{Instant, sleep};

use crate::limits::{
    FORM_CLOCK_SKEW_MS, FORM_ENTRY_POLL, FORM_ENTRY_TIMEOUT, FORM_EVENTS_MAX, FORM_EVENTS_STEP,
};
use crate::session;
use crate::ui::{Visit, WebError};

/// One page's form with one set of values.
pub(crate) struct Submission {
    /// Only the browser's session can compute it.
    pub(crate) seed: String,
    /// Ends the request ID of each audit entry of this submission.
    mark: String,
    /// The same for the entries of this request alone.
    own_mark: String,
    /// No entry of this submission is older, in Unix milliseconds.
    since_ms: u64,
}

impl Submission {
    /// Returns `None` for a form without a nonce, such as a script sends.
    pub(crate) fn of(visit: &Visit<'_>) -> Option<Self> {
        let (rendered_ms, _) = visit.field("nonce").split_once('.')?;
        let token = visit.field("csrf").as_bytes();
        let secret = session::csrf_source(visit.shared, visit.request, token)?;
        let query = visit.query.encode();
        let content = format!("form {}?{query} {}", visit.path, visit.form.encode());
        let seed = derive(&secret, &content);
        let mark = format!("/{:.16}", derive(&seed, "mark"));
        Some(Self {
            own_mark: format!("/{}{mark}", random::<4>().ok()?),
            since_ms: (rendered_ms.parse::<u64>().ok()?).saturating_sub(FORM_CLOCK_SKEW_MS),
            mark,
            seed,
        })
    }

    /// Returns whether an event records that another request has done the work.
    fn is_done_by(&self, event: &Event) -> bool {
        let id = event.caller.as_ref().map_or("", |it| &it.request_id);
        let has_failed = event.admin_call.iter().any(|call| !call.error.is_empty());
        id.ends_with(&self.mark) && !id.ends_with(&self.own_mark) && !has_failed
    }

    fn context(&self) -> RequestContext {
        let mut context = RequestContext::current();
        if let Some(caller) = context.caller.as_mut().map(Arc::make_mut) {
            caller.request_id += &self.own_mark;
        }
        context
    }
}

/// Returns whether a failure may be due to an admin call, whose audit entry follows its change.
fn may_precede_entry(failure: &WebError) -> bool {
    matches!(failure, WebError::Admin(_) | WebError::Stale(_))
        && failure.status() != StatusCode::BAD_REQUEST
}

impl Visit<'_> {
    /// Returns the value of `nonce` for the forms of a page. Signing in needs none.
    pub(crate) fn new_nonce(&self) -> Option<String> {
        self.user()?;
        Some(format!("{}.{}", unix_ms(), random::<16>().ok()?))
    }

    /// Does the work of a form. Returns `None` if another request has done it. `work` must include
    /// every check that the finished work would fail.
    pub(crate) fn once<'w, T: 'w>(
        &'w self,
        work: impl Future<Output = Result<T, WebError>> + 'w,
    ) -> LocalBoxFuture<'w, Result<Option<T>, WebError>> {
        Box::pin(self.run_once(Box::pin(work)))
    }

    async fn run_once<T>(
        &self,
        work: LocalBoxFuture<'_, Result<T, WebError>>,
    ) -> Result<Option<T>, WebError> {
        let Some(submission) = &self.submission else {
            return work.await.map(Some);
        };
        if self.earlier_entry().await?.is_some() {
            return Ok(None);
        }
        match submission.context().scope(work).await {
            Ok(result) => Ok(Some(result)),
            Err(failure) => self.unless_done(failure).await.map(|()| None),
        }
    }

    async fn unless_done(&self, failure: WebError) -> Result<(), WebError> {
        let deadline = Instant::now() + FORM_ENTRY_TIMEOUT;
        loop {
            match self.earlier_entry().await {
                Ok(Some(_)) => return Ok(()),
                Ok(None) if may_precede_entry(&failure) && Instant::now() < deadline => {
                    sleep(FORM_ENTRY_POLL).await;
                }
                _ => return Err(failure),
            }
        }
    }

    /// Returns the first audit entry that another request with this submission has caused.
    pub(crate) async fn earlier_entry(&self) -> Result<Option<Event>, WebError> {
        let (Some(submission), metadata) = (&self.submission, &self.web.metadata) else {
            return Ok(None);
        };
        let bounds = Box::pin(metadata.read(|view| events::bounds(view))).await?;
        let oldest = bounds.last.saturating_sub(FORM_EVENTS_MAX);
        let (mut end, mut first) = (bounds.last, None);
        while end > oldest.max(bounds.trimmed) {
            let start = end.saturating_sub(FORM_EVENTS_STEP);
            let found = metadata.read_local(|view| events::between(view, start, end))?;
            let is_last = found.iter().any(|it| it.at_unix_ms < submission.since_ms);
            let mut found = found.into_iter();
            first = found.find(|it| submission.is_done_by(it)).or(first);
            if is_last {
                break;
            }
            end = start;
            tokio::task::yield_now().await;
        }
        Ok(first)
    }
}
