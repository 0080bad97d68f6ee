//! Members, the leader and lag.

use roadstead_base::conditions::settings::member_warnings;
use roadstead_base::conditions::severity;
use roadstead_images::browse::present;
use roadstead_proto::rpc::admin::GetClusterStatusRequest;
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_proto::rpc::peer;
use serde::Serialize;
use utoipa::ToSchema;

use super::{Console, WebError};

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Cluster {
    pub(crate) has_quorum: bool,
    pub(crate) leader: Option<u64>,
    pub(crate) feature_level: u64,
    /// The highest feature level that all members support.
    pub(crate) feature_level_max: u64,
    /// The age of the oldest change that is not archived. Null if no node writes the archive.
    pub(crate) archive_lag_ms: Option<u64>,
    pub(crate) archive_error: Option<String>,
    pub(crate) members: Vec<Member>,
    /// Failed reloads and differing authentication settings.
    pub(crate) warnings: Vec<String>,
    /// Every known problem, errors first.
    pub(crate) conditions: Vec<Condition>,
}

/// A problem of a node, of a project or, if both are null, of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Condition {
    pub(crate) name: String,
    /// `error` or `warning`.
    pub(crate) severity: &'static str,
    pub(crate) node: Option<u64>,
    pub(crate) project: Option<String>,
    pub(crate) since_unix_ms: u64,
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

impl From<peer::Condition> for Condition {
    fn from(condition: peer::Condition) -> Self {
        Self {
            severity: severity(&condition),
            name: condition.name,
            node: present(condition.node),
            project: present(condition.project),
            since_unix_ms: condition.since_unix_ms,
            cause: condition.cause,
            remedy: condition.remedy,
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Member {
    pub(crate) node: u64,
    pub(crate) address: String,
    pub(crate) status: Option<MemberStatus>,
    /// Why the member is unreachable.
    pub(crate) error: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MemberStatus {
    /// `leader`, `follower`, `learner` or `candidate`.
    pub(crate) role: String,
    pub(crate) version: String,
    /// Log entries that the member has not applied.
    pub(crate) lag: u64,
    pub(crate) disk_free_bytes: u64,
    pub(crate) uptime_ms: u64,
    pub(crate) is_draining: bool,
    /// Whether a condition keeps the member from serving clients properly.
    pub(crate) is_sick: bool,
}

impl Console<'_> {
    pub(crate) async fn cluster(&self) -> Result<Cluster, WebError> {
        let mut client = AdministrationClient::new(self.admin.clone());
        let status = client
            .get_cluster_status(GetClusterStatusRequest {})
            .await?
            .into_inner();
        let warnings = member_warnings(&status);
        let reachable = status.members.iter().filter_map(|it| it.status.as_ref());
        let archive = reachable.clone().find_map(|it| it.archive.clone());
        let last_index = reachable.map(|it| it.last_log_index).max().unwrap_or(0);
        let sick = status.conditions.iter().filter(|it| it.is_sickness);
        let sick = Vec::from_iter(sick.map(|it| it.node));
        let conditions = status.conditions.into_iter().map(Condition::from);
        let members = status.members.into_iter().map(|member| Member {
            node: member.node,
            address: member.address,
            error: present(member.failure),
            status: member.status.map(|status| MemberStatus {
                role: status.role,
                version: status.version,
                lag: last_index.saturating_sub(status.last_applied_index),
                disk_free_bytes: status.disk_free_bytes,
                uptime_ms: status.uptime_ms,
                is_draining: status.is_draining,
                is_sick: sick.contains(&member.node),
            }),
        });
        Ok(Cluster {
            has_quorum: status.has_quorum,
            leader: present(status.leader),
            feature_level: status.feature_level,
            feature_level_max: status.feature_level_max,
            archive_lag_ms: archive.as_ref().map(|it| it.lag_ms),
            archive_error: archive.and_then(|it| present(it.error)),
            members: members.collect(),
            warnings,
            conditions: conditions.collect(),
        })
    }
}
