//! The single entrance to the admin services. It identifies the caller, checks the role in
//! [`methods`], and sends calls that another node must run to that node.

pub(crate) mod audit;
pub(crate) mod forward;
pub(crate) mod local;
pub(crate) mod members;
pub(crate) mod methods;
mod relay;

use std::convert::Infallible;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use roadstead_auth::accounts::Kind;
use roadstead_auth::metrics::Refusals;
use roadstead_auth::{
    AuthError, Authenticator, ClientAddress, Clients, Credentials, Intent, Principal,
};
use roadstead_base::error::status;
use roadstead_base::net::traffic::Traffic;
use roadstead_cluster::{Metadata, RequestContext};
use roadstead_config::Role;
use roadstead_proto::rpc::state::Caller;
use roadstead_registry::audit::field;
use roadstead_sites::Sites;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::{AUTHORIZATION, USER_AGENT};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::service::{AxumBody, Routes};

use self::local::LocalAdmins;
use self::members::Member;
use self::methods::{Need, Node};
use crate::listener::connections::Peer;

/// The registry's identities, as the admin API uses them. The default has none.
#[derive(Default)]
pub struct Identities {
    pub authenticator: Option<Arc<Authenticator>>,
    pub clients: Clients,
    pub refusals: Refusals,
    /// The pair, whose other site may have revoked credentials.
    pub sites: Option<Sites>,
    /// `storage.delete.enabled`
    pub is_delete_enabled: bool,
}

/// How calls that arrive one way get their role.
#[derive(Clone)]
pub(crate) enum Entrance {
    /// From the caller's credentials.
    Authenticated,
    /// The same, for calls that may have come through a load balancer. A sick node passes them on.
    Remote,
    /// From the caller's credentials, unless it is one of these administrators.
    Local(LocalAdmins),
    /// The peer port has verified a node or operator certificate, so the caller is an administrator.
    Cluster,
    /// The HTTP server has authenticated the caller.
    Console(Role),
}

/// The admin services behind their access check.
#[derive(Clone)]
pub struct Gateway {
    services: Routes,
    metadata: Metadata,
    identities: Arc<Identities>,
    traffic: Traffic,
    entrance: Entrance,
}

impl fmt::Debug for Gateway {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Gateway").finish_non_exhaustive()
    }
}

impl Gateway {
    pub(crate) fn new(
        services: Routes,
        metadata: Metadata,
        identities: Identities,
        traffic: Traffic,
    ) -> Self {
        Self {
            services,
            metadata,
            identities: Arc::new(identities),
            traffic,
            entrance: Entrance::Authenticated,
        }
    }

    /// Returns the services for calls that arrive through `entrance`.
    pub(crate) fn routes(&self, entrance: Entrance) -> Routes {
        let gateway = Self {
            entrance,
            ..self.clone()
        };
        let router = Routes::default().into_axum_router();
        router.fallback_service(gateway).into()
    }

    /// Returns the services for in-process calls on behalf of the current HTTP client.
    pub fn for_role(&self, role: Role) -> Routes {
        self.routes(Entrance::Console(role))
    }

    async fn serve(mut self, request: Request<AxumBody>) -> Result<Response<Body>, Status> {
        let (mut head, body) = request.into_parts();
        if matches!(self.entrance, Entrance::Cluster) && relay::receive(&mut head)? {
            self.entrance = Entrance::Authenticated;
        }
        let (need, node) = methods::find(head.uri.path());
        if matches!(self.entrance, Entrance::Remote)
            && node != Node::This
            && let Some(member) = relay::target(&self.traffic)
        {
            return relay::send(&self.metadata, &member, head, body).await;
        }
        let forwarded = forward::take_caller(&mut head.headers);
        let forwarded = forwarded.filter(|_| matches!(self.entrance, Entrance::Cluster));
        let mut caller = self.describe(&head);
        self.admit(&mut head, &mut caller, need).await?;
        if let Some(original) = forwarded {
            head.extensions.insert(forward::Via::of(&caller));
            caller = original;
        } else if node == Node::Leader {
            let leader = self.metadata.connect_to_leader().await;
            if let Some(leader) = leader.map_err(status::of_metadata)? {
                return forward::call(leader, head, body, &caller).await;
            }
        }
        head.extensions.insert(caller);
        let Ok(response) = self.services.call(Request::from_parts(head, body)).await;
        Ok(response)
    }

    /// Returns what is known about the caller before its credentials are checked.
    fn describe(&self, head: &Parts) -> Caller {
        if let Entrance::Console(_) = self.entrance {
            let caller = RequestContext::current().caller;
            return caller.as_deref().cloned().unwrap_or_default();
        }
        let mut caller: Caller = head.extensions.get().cloned().unwrap_or_default();
        if let Some(address) = head.extensions.get().and_then(|peer: &Peer| peer.address) {
            caller.address =
                std::net::SocketAddr::new(address.ip().to_canonical(), address.port()).to_string();
        }
        caller.user_agent = head.headers.get(USER_AGENT).map(field).unwrap_or_default();
        caller
    }

    fn client(&self, head: &Parts) -> ClientAddress {
        let address = head.extensions.get().and_then(|peer: &Peer| peer.address);
        let address = address.map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip());
        // A load balancer passes this port's TLS through, so it cannot vouch for `X-Forwarded-For`.
        self.identities.clients.resolve(address, std::iter::empty())
    }

    /// Checks the caller's role. Names the user in `caller`, and adds the [`Role`] and any
    /// [`Principal`] to the request.
    async fn admit(&self, head: &mut Parts, caller: &mut Caller, need: Need) -> Result<(), Status> {
        let Some(required) = need.role else {
            return Ok(());
        };
        let has_authenticator = self.identities.authenticator.is_some();
        let role = match &self.entrance {
            Entrance::Console(role) => Some(*role),
            Entrance::Cluster => Some(Role::Admin),
            Entrance::Local(admins)
                if admins.admit(&credentials(&head.headers), has_authenticator)? =>
            {
                Some(Role::Admin)
            }
            Entrance::Local(_) | Entrance::Authenticated | Entrance::Remote => {
                let authenticated = Box::pin(self.authenticate(head)).await;
                let principal = authenticated.map_err(|error| self.refuse(head, caller, error))?;
                caller.user = field(principal.name().unwrap_or_default());
                caller.credential = principal.credential();
                if need.is_rate_limited {
                    let clients = &self.identities.clients;
                    let counted = clients.limit(principal.name(), self.client(head));
                    counted.map_err(|error| self.refuse(head, caller, error))?;
                }
                let role = principal.role();
                if role >= Some(required) && principal.uses_token() && !need.accepts_tokens {
                    return Err(Status::permission_denied(
                        "a token cannot create credentials; log in with a password or with \
                         `roadstead login --web`, or use the web UI",
                    ));
                }
                head.extensions.insert(principal.clone());
                head.extensions.insert(self.client(head));
                if role < Some(required)
                    && need.admits_members
                    && principal.takes_part_in_projects()
                {
                    let may_delete = self.identities.is_delete_enabled;
                    head.extensions.insert(Member {
                        principal,
                        may_delete,
                    });
                    return Ok(());
                }
                role
            }
        };
        match role.filter(|role| *role >= required) {
            Some(role) => {
                head.extensions.insert(role);
                Ok(())
            }
            None => {
                let refusal = self.refuse(head, caller, AuthError::RoleRequired(required));
                if !need.admits_members {
                    return Err(refusal);
                }
                let message = format!("{}, or ask for a role in a project", refusal.message());
                Err(Status::new(refusal.code(), message))
            }
        }
    }

    async fn authenticate(&self, head: &Parts) -> Result<Principal, AuthError> {
        let authenticator = self.identities.authenticator.as_ref();
        let authenticator = authenticator.ok_or(AuthError::Required)?;
        if let Some(sites) = &self.identities.sites {
            sites.started().await;
        }
        let intent = if audit::is_query(head.uri.path()) {
            Intent::Read
        } else {
            Intent::Write
        };
        let credentials = match credentials(&head.headers) {
            Credentials::Bearer(secret) if Kind::Session.owner(secret.as_bytes()).is_some() => {
                let ended = || AuthError::InvalidToken("the session has expired or was ended");
                let accounts = authenticator.accounts().ok_or_else(ended)?;
                let found = accounts.by_secret(Kind::Session, secret.as_bytes(), intent);
                return Ok(authenticator.by_session(&found.await?.ok_or_else(ended)?));
            }
            Credentials::Bearer(secret)
                if Kind::PersonalToken.owner(secret.as_bytes()).is_some() =>
            {
                Credentials::basic("token", secret.as_bytes())
            }
            credentials => credentials,
        };
        let peer = head.extensions.get::<Peer>();
        let certificate = peer.and_then(|peer| peer.certificate.as_ref());
        let principal = authenticator
            .authenticate(&credentials, certificate, self.client(head), intent.into())
            .await?;
        match principal.name() {
            Some(_) => Ok(principal),
            None => Err(AuthError::Required),
        }
    }

    /// Logs and counts a refusal. It is not audited, so that strangers cannot fill the audit log.
    fn refuse(&self, head: &Parts, caller: &Caller, error: AuthError) -> Status {
        use AuthError as E;
        self.identities.refusals.count(&error);
        let method = audit::method(head.uri.path());
        if !matches!(error, E::Required | E::Registry(_)) {
            let claimed = || {
                let authenticator = self.identities.authenticator.as_ref()?;
                authenticator.recognize(credentials(&head.headers).user()?)
            };
            let user = Some(caller.user.clone()).filter(|user| !user.is_empty());
            tracing::warn!(
                user = user.or_else(claimed),
                client = caller.address,
                action = format!("admin.{method}"),
                reason = error.to_string(),
                "access denied"
            );
        }
        match error {
            E::Registry(error) => status::of_authentication(&error),
            E::RoleRequired(role) => Status::permission_denied(format!(
                "{method} requires the {role} role, which {} does not have; see `access.roles`",
                caller.user
            )),
            E::Backoff(_) | E::RateLimited(_) => Status::resource_exhausted(error.to_string()),
            error => Status::unauthenticated(error.to_string()),
        }
    }
}

pub(crate) fn credentials(headers: &HeaderMap) -> Credentials<'_> {
    let mut values = headers.get_all(AUTHORIZATION).into_iter();
    match (values.next(), values.next()) {
        (None, _) => Credentials::None,
        (Some(value), None) => Credentials::parse(value.as_bytes()),
        (Some(_), Some(_)) => Credentials::Malformed,
    }
}

impl Service<Request<AxumBody>> for Gateway {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Routes are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<AxumBody>) -> Self::Future {
        let served = self.clone().serve(request);
        Box::pin(async move { Ok(served.await.unwrap_or_else(Status::into_http)) })
    }
}
