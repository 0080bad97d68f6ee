//! The admin API of a node, and the meaning of its errors.

use roadstead_cluster::boxed;
use std::error::Error;
use std::ffi::OsStr;
use std::net::ToSocketAddrs;
use std::os::unix::ffi::OsStrExt;

use roadstead_auth::tokens::admin_token::{AdminToken, DIRECTORY_TRAILER};
use roadstead_base::net::admin_api::{REQUEST_BYTES_MAX, STARTING};
use roadstead_config::{ADMINISTRATION_PORT, Address, REMOTE_ADMIN_PORT};
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_proto::rpc::admin::sessions_client::SessionsClient;
use roadstead_proto::rpc::admin::{
    CallerIdentity, ClusterStatus, CollectionStatus, GetClusterStatusRequest,
    GetCollectionStatusRequest, GetIdentityRequest,
};
use roadstead_proto::rpc::resources::resources_client::ResourcesClient;
use roadstead_proto::rpc::resources::{Entry, Kind, ListResourcesRequest};
use tonic::{Code, Response, Status, TimeoutExpired};

use crate::connection::{Channel, Target, endpoint};
use crate::error::CliError;

/// A connection to a node.
#[derive(Debug)]
pub struct Node {
    pub client: AdministrationClient<Channel>,
    pub channel: Channel,
    address: String,
    /// Advice for a broken connection. A TLS port drops a plaintext or untrusted client only after
    /// the connection has opened.
    hint: &'static str,
    url: String,
}

impl Node {
    /// Connects with the target's credentials, or else with the local node's admin token.
    #[boxed]
    pub async fn open(target: &Target) -> Result<Self, CliError> {
        let node = Self::over(target.authorize(target.connect().await?)?, target);
        let is_anonymous = !target.tls && target.authorization.is_none();
        let Some(address) = target.loopback().filter(|_| is_anonymous) else {
            return Ok(node);
        };
        let Some(token) = Box::pin(node.find_token(&address)).await? else {
            return Ok(node);
        };
        let endpoint = endpoint(token.address);
        let endpoint = endpoint.map_err(|error| CliError::general(error.to_string()))?;
        Ok(Self::over(Channel::with_token(token, endpoint), target))
    }

    /// Returns the node's token, if the node asks for one and this process can read it.
    async fn find_token(&self, address: &Address) -> Result<Option<AdminToken>, CliError> {
        let mut client = SessionsClient::new(self.channel.clone());
        let Err(status) = client.get_identity(GetIdentityRequest {}).await else {
            return Ok(None);
        };
        // The command's own call would wait as long again.
        let error = self.failed(&status);
        if error.is_unreachable() {
            return Err(error);
        }
        let addresses = Vec::from_iter(address.to_socket_addrs().into_iter().flatten());
        let directories = status.metadata().get_all_bin(DIRECTORY_TRAILER);
        Ok(directories.iter().find_map(|directory| {
            let bytes = directory.to_bytes().ok()?;
            AdminToken::load(OsStr::from_bytes(&bytes).as_ref(), &addresses)
        }))
    }

    fn over(channel: Channel, target: &Target) -> Self {
        let hint = match (target.tls, &target.certificate) {
            (true, Some(_)) => {
                "check that the node is running and that --certificate is valid for the cluster's CA"
            }
            (true, None) => {
                "check that the node is running and that the port is its `cluster.admin.listen`; \
                 a port that requires a client certificate also needs --certificate and --key"
            }
            (false, _) => {
                "if this is a TLS peer address, pass --ca, --certificate and --key; if it is \
                 `cluster.admin.listen`, run `roadstead login`; otherwise check that the node has \
                 started and --address is its `cluster.admin.addr`"
            }
        };
        Self {
            client: AdministrationClient::new(channel.clone()),
            channel,
            address: target.address.clone(),
            hint,
            url: target.url(),
        }
    }

    /// Converts the status of a failed call to an error message and exit code.
    pub fn failed(&self, status: &Status) -> CliError {
        let reason = status.message();
        // Only transport errors have a source; a status sent by the node has none.
        let is_broken = status.source().is_some();
        // The registry API responds with JSON, which is no valid frame.
        let is_foreign = reason.starts_with("grpc-status header missing")
            || reason.contains("invalid compression flag");
        // A connection that closes early also cancels its calls.
        let is_timeout = status.code() == Code::DeadlineExceeded
            || status.code() == Code::Cancelled && reason == TimeoutExpired(()).to_string();
        let (code, message) = match status.code() {
            Code::InvalidArgument => (2, reason.to_owned()),
            Code::NotFound => (5, reason.to_owned()),
            Code::FailedPrecondition | Code::PermissionDenied if !is_foreign => {
                (7, reason.to_owned())
            }
            Code::Unauthenticated if !is_foreign => {
                (7, format!("{reason}; run `roadstead login {}`", self.url))
            }
            Code::Unavailable if status.metadata().contains_key(STARTING) => {
                (6, format!("{} is not ready: {reason}", self.address))
            }
            _ if is_timeout => (
                6,
                format!("the request to {} timed out; try again", self.address),
            ),
            Code::Unimplemented if reason.is_empty() => (
                1,
                format!(
                    "the node at {} does not support this command; upgrade it",
                    self.address
                ),
            ),
            code if is_broken || code == Code::Cancelled => (
                6,
                format!(
                    "the connection to {} failed ({reason}); {}",
                    self.address, self.hint
                ),
            ),
            _ if is_foreign => (
                6,
                format!(
                    "{} is not an admin API endpoint; use the port of `cluster.admin.addr` or \
                     `cluster.admin.listen`, which is usually {ADMINISTRATION_PORT} on the node and \
                     {REMOTE_ADMIN_PORT} from other machines",
                    self.address
                ),
            ),
            _ => (1, reason.to_owned()),
        };
        CliError { message, code }
    }

    /// Returns the message of a call's response, or its failure.
    pub fn reply<T>(&self, response: Result<Response<T>, Status>) -> Result<T, CliError> {
        Ok(response.map_err(|it| self.failed(&it))?.into_inner())
    }

    /// Like [`Self::failed`], for a call about documents.
    pub fn rejected(&self, status: &Status) -> CliError {
        match status.code() {
            Code::Aborted | Code::AlreadyExists => CliError::refused(status.message()),
            Code::InvalidArgument => CliError::config(status.message()),
            _ => self.failed(status),
        }
    }

    /// Returns the user and the role with which the node sees this client.
    #[boxed]
    pub async fn identity(&self) -> Result<CallerIdentity, CliError> {
        let mut client = SessionsClient::new(self.channel.clone());
        self.reply(client.get_identity(GetIdentityRequest {}).await)
    }

    #[boxed]
    pub async fn cluster_status(&self) -> Result<ClusterStatus, CliError> {
        let mut client = self.client.clone();
        self.reply(client.get_cluster_status(GetClusterStatusRequest {}).await)
    }

    #[boxed]
    pub async fn collection_status(&self) -> Result<CollectionStatus, CliError> {
        let (mut client, request) = (self.client.clone(), GetCollectionStatusRequest {});
        self.reply(client.get_collection_status(request).await)
    }

    pub fn resources(&self) -> ResourcesClient<Channel> {
        // A response repeats the summaries of the command, and adds the unchanged names.
        ResourcesClient::new(self.channel.clone()).max_decoding_message_size(2 * REQUEST_BYTES_MAX)
    }

    /// Returns every resource of a kind, or only those of a project unless its name is empty.
    #[boxed]
    pub async fn list_resources(&self, kind: Kind, project: &str) -> Result<Vec<Entry>, CliError> {
        let mut client = self.resources();
        let mut entries = Vec::<Entry>::new();
        loop {
            let request = ListResourcesRequest {
                kind: kind.into(),
                project: project.to_owned(),
                last: entries.last().map_or("", Entry::name).to_owned(),
                limit: 0,
            };
            let page = client.list_resources(request).await;
            let page = page.map_err(|status| self.rejected(&status))?.into_inner();
            entries.extend(page.entries);
            if !page.has_more {
                return Ok(entries);
            }
        }
    }
}
