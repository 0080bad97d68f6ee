//! Marks the changes of an action that consists of pushes, so that the log can name the action.
//!
//! The mark follows the HTTP method in each event's caller. Unlike an entry of its own, it is written
//! with the change, and a search by repository or project finds it.

use std::sync::Arc;

use roadstead_cluster::RequestContext;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Caller, Event};

/// Why content was added, if no client pushed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A restore from the trash.
    Restore,
    /// A restore of a tag from its history.
    Rollback,
    Copy,
}

impl Cause {
    pub(crate) const ALL: [Self; 3] = [Self::Restore, Self::Rollback, Self::Copy];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Restore => "restore",
            Self::Rollback => "rollback",
            Self::Copy => "copy",
        }
    }

    pub(crate) fn of(event: &Event) -> Option<Self> {
        let (_, mark) = event.caller.as_ref()?.method.split_once(' ')?;
        let adds_content = matches!(
            event.kind(),
            Kind::ManifestPush | Kind::BlobMount | Kind::BlobPush
        );
        let mut causes = Self::ALL.into_iter();
        causes.find(|cause| adds_content && cause.as_str() == mark)
    }

    /// Runs `work` so that its events have this cause.
    pub async fn scope<F: Future>(self, work: F) -> F::Output {
        let mut context = RequestContext::current();
        if let Some(caller) = context.caller.as_mut().map(Arc::make_mut) {
            caller.method = format!("{} {}", http_method(caller), self.as_str());
        }
        context.scope(work).await
    }
}

/// Returns the HTTP method of a caller, which is empty for the admin API.
pub fn http_method(caller: &Caller) -> &str {
    caller.method.split(' ').next().unwrap_or_default()
}
