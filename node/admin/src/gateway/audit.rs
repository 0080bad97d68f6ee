//! Records administration calls in the audit log.
//!
//! Every method is recorded unless it is known to be a query, so a new one cannot be forgotten.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use roadstead_base::error::with_causes;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn;
use roadstead_cluster::{Metadata, RequestContext};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::{AdminCall, Caller};
use roadstead_registry::audit::{details, field};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;
use tonic::{Code, Status};

use super::forward::Via;

/// Name prefixes of the methods that are not recorded.
const QUERIES: [&str; 4] = ["Get", "List", "Explain", "Hash"];

/// How long a response waits for its entry. Some calls must work without a quorum.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

tokio::task_local! {
    static ARGUMENTS: Arc<Mutex<String>>;
}

/// Sets the arguments of the current call in its audit entry. They must not contain secrets.
pub(crate) fn arguments(text: String) {
    // Fails only outside an audited call.
    let _ = ARGUMENTS.try_with(|arguments| *lock(arguments) = details(text));
}

/// Returns the method name in a request path.
pub(crate) fn method(path: &str) -> String {
    field(path.rsplit('/').next().unwrap_or_default())
}

/// Returns whether the method at a request path only reads.
pub(crate) fn is_query(path: &str) -> bool {
    let method = method(path);
    QUERIES.iter().any(|prefix| method.starts_with(prefix))
}

/// A gRPC service whose calls are audited.
#[derive(Debug, Clone)]
pub(crate) struct Audited<S> {
    service: S,
    metadata: Metadata,
}

impl<S> Audited<S> {
    pub(crate) fn new(service: S, metadata: &Metadata) -> Self {
        Self {
            service,
            metadata: metadata.clone(),
        }
    }

    fn caller(&self, request: &Request<Body>) -> Caller {
        let mut caller: Caller = request.extensions().get().cloned().unwrap_or_default();
        // The ID ties the entry of a call to the entries of its changes.
        if caller.request_id.is_empty() {
            caller.request_id = uuid::Uuid::new_v4().to_string();
        }
        Caller {
            node_instance: roadstead_base::net::agent::instance_of(&self.metadata),
            ..caller
        }
    }
}

impl<S: NamedService> NamedService for Audited<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Audited<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if is_query(request.uri().path()) {
            return Box::pin(self.service.call(request));
        }
        let method = method(request.uri().path());
        let via = request.extensions().get::<Via>().cloned();
        let caller = Arc::new(self.caller(&request));
        let context = RequestContext {
            caller: Some(Arc::clone(&caller)),
            trace: None,
        };
        let arguments = Arc::<Mutex<String>>::default();
        let handled = ARGUMENTS.scope(Arc::clone(&arguments), self.service.call(request));
        let (finish, finished) = oneshot::channel();
        let metadata = self.metadata.clone();
        // A separate task, so that a client cannot avoid the entry by disconnecting.
        let recorded = spawn(context.clone().scope(async move {
            let error = match finished.await.unwrap_or(Code::Cancelled) {
                Code::Ok => String::new(),
                code => format!("{code:?}"),
            };
            let mut arguments = lock(&arguments).clone();
            if let Some(Via(peer)) = via {
                arguments = format!("{arguments} via={peer}").trim_start().to_owned();
            }
            record(
                &metadata,
                &caller,
                AdminCall {
                    method,
                    arguments,
                    error,
                },
            )
            .await;
            archive(&metadata).await;
        }));
        Box::pin(async move {
            let response = context.scope(handled).await?;
            let status = Status::from_header_map(response.headers());
            let _ = finish.send(status.map_or(Code::Ok, |status| status.code()));
            let _ = timeout(RECORD_TIMEOUT, recorded).await;
            Ok(response)
        })
    }
}

async fn record(metadata: &Metadata, caller: &Caller, call: AdminCall) {
    tracing::info!(
        method = call.method,
        arguments = call.arguments,
        status = if call.error.is_empty() {
            "Ok"
        } else {
            &call.error
        },
        user = caller.user,
        address = caller.address,
        "administration call"
    );
    if let Err(error) = metadata.propose(Action::RecordAdminCall(call)).await {
        tracing::warn!(
            error = with_causes(&error),
            "failed to write an audit entry"
        );
    }
}

/// Makes a call and its entry durable on a synchronous node. Commands that background work also
/// uses, such as cancelling an upload, do not wait for the archive themselves.
async fn archive(metadata: &Metadata) {
    let status = metadata.archive_status();
    if status.is_some_and(|status| status.is_synchronous) {
        // The archiver reports a failure. The calls that free space must work on a full store.
        let _ = metadata.archived().await;
    }
}

#[cfg(test)]
mod tests {
    use roadstead_registry::audit::phrases::phrase;

    use super::super::methods::SERVICES;
    use super::is_query;

    #[test]
    fn every_recorded_method_has_a_phrase() {
        let methods = SERVICES.iter().flat_map(|(_, methods)| *methods);
        let recorded = methods.filter(|(name, need, _)| need.role.is_some() && !is_query(name));
        let mut actions = Vec::from_iter(recorded.map(|(name, ..)| format!("admin.{name}")));
        actions.retain(|action| phrase(action, "").is_none());
        assert_eq!(actions, [""; 0], "add them to content/audit/phrases.rs");
    }
}
