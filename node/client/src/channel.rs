//! The channel that sends the caller's credentials with every call.

use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use roadstead_auth::tokens::admin_token::AdminToken;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::Connector;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport::{self, Endpoint};

/// A connection, and the credentials that may be sent over it.
#[derive(Clone)]
struct Link {
    transport: transport::Channel,
    authorization: Option<HeaderValue>,
    /// The token in `authorization`, and its listener.
    local: Option<(AdminToken, Arc<Endpoint>)>,
}

impl Link {
    /// Uses a new connection, because an earlier one may lead to a process that had the port before
    /// the node.
    fn with_token(token: AdminToken, endpoint: Arc<Endpoint>) -> Self {
        let mut authorization = HeaderValue::try_from(format!("Bearer {}", token.secret)).ok();
        if let Some(value) = &mut authorization {
            value.set_sensitive(true);
        }
        Self {
            transport: endpoint.connect_with_connector_lazy(Connector::new(None)),
            authorization,
            local: Some((token, endpoint)),
        }
    }

    /// Follows a restart of the node, which replaces its token.
    fn refresh(&mut self) {
        if let Some((token, endpoint)) = &self.local
            && let Some(latest) = AdminToken::load(&token.directory, &[token.address])
            && latest != *token
        {
            *self = Self::with_token(latest, Arc::clone(endpoint));
        }
    }
}

#[derive(Clone)]
pub struct Channel(Arc<Mutex<Link>>);

impl Channel {
    pub(crate) fn new(transport: transport::Channel, authorization: Option<HeaderValue>) -> Self {
        Self(Arc::new(Mutex::new(Link {
            transport,
            authorization,
            local: None,
        })))
    }

    /// `endpoint` must be the listener that the token names.
    pub(crate) fn with_token(token: AdminToken, endpoint: Endpoint) -> Self {
        let link = Link::with_token(token, Arc::new(endpoint));
        Self(Arc::new(Mutex::new(link)))
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Channel").finish_non_exhaustive()
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        // Each call waits for its own connection.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let mut link = lock(&self.0);
        link.refresh();
        if let Some(value) = &link.authorization {
            request.headers_mut().insert(AUTHORIZATION, value.clone());
        }
        let mut transport = link.transport.clone();
        Box::pin(async move {
            poll_fn(|context| transport.poll_ready(context)).await?;
            transport.call(request).await
        })
    }
}
