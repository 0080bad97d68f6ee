//! Robot accounts.

use roadstead_images::browse::{Batch, Parameters, present};
use roadstead_projects::accounts::expiry::is_expiring;
use roadstead_proto::rpc::admin::robots_client::RobotsClient;
use roadstead_proto::rpc::admin::{
    CreateRobotRequest, ListRobotsRequest, RevokeRobotRequest, RobotCredential, RobotGrant,
    RobotPage, RotateRobotRequest,
};
use serde::Serialize;
use tonic::service::Routes;
use utoipa::ToSchema;

use super::{Console, WebError};

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Robot {
    pub(crate) name: String,
    pub(crate) description: String,
    /// Such as `team/**:pull,push`.
    pub(crate) grants: Vec<String>,
    pub(crate) expires_at_unix_ms: Option<u64>,
    pub(crate) is_expired: bool,
    pub(crate) is_disabled: bool,
    /// Whether the secret came from another registry.
    pub(crate) is_imported: bool,
    /// A second user name.
    pub(crate) login: Option<String>,
    /// Accurate to an hour.
    pub(crate) last_used_unix_ms: Option<u64>,
    pub(crate) created_by: Option<String>,
    /// The user who received the current secret, if it was rotated.
    pub(crate) rotated_by: Option<String>,
    /// Whether it is in use, and expires within 14 days or has just expired.
    pub(crate) is_expiring: bool,
    /// Set while the previous secret is valid.
    pub(crate) previous_expires_at_unix_ms: Option<u64>,
    /// The last use of that secret since the rotation.
    pub(crate) previous_last_used_unix_ms: Option<u64>,
}

impl Console<'_> {
    fn accounts(&self) -> RobotsClient<Routes> {
        RobotsClient::new(self.admin.clone())
    }

    pub(crate) async fn robots(
        &self,
        parameters: &Parameters<'_>,
    ) -> Result<Batch<Robot>, WebError> {
        let request = ListRobotsRequest {
            last: parameters.cursor.to_owned(),
            limit: parameters.limit()? as u32,
        };
        let page = self.accounts().list_robots(request).await?;
        Ok(batch(page.into_inner()))
    }

    pub(crate) async fn create_robot(
        &self,
        request: CreateRobotRequest,
    ) -> Result<RobotCredential, WebError> {
        Ok(self.accounts().create_robot(request).await?.into_inner())
    }

    pub(crate) async fn rotate_robot(&self, name: &str) -> Result<RobotCredential, WebError> {
        let request = RotateRobotRequest {
            name: name.to_owned(),
            lifetime_ms: None,
        };
        Ok(self.accounts().rotate_robot(request).await?.into_inner())
    }

    pub(crate) async fn revoke_robot(&self, name: &str) -> Result<(), WebError> {
        let request = RevokeRobotRequest {
            name: name.to_owned(),
        };
        self.accounts().revoke_robot(request).await?;
        Ok(())
    }
}

pub(crate) fn batch(page: RobotPage) -> Batch<Robot> {
    let grant = |it: &RobotGrant| format!("{}:{}", it.repository, it.actions.join(","));
    let items = page.robots.into_iter().map(|robot| Robot {
        name: robot.name,
        description: robot.description,
        grants: robot.grants.iter().map(grant).collect(),
        expires_at_unix_ms: present(robot.expires_at_unix_ms),
        is_expired: robot.is_expired,
        is_disabled: robot.is_disabled,
        is_imported: robot.is_imported,
        login: present(robot.login),
        is_expiring: !robot.is_disabled
            && is_expiring(robot.expires_at_unix_ms, robot.last_used_unix_ms),
        previous_expires_at_unix_ms: present(robot.previous_expires_at_unix_ms),
        previous_last_used_unix_ms: present(robot.previous_last_used_unix_ms),
        last_used_unix_ms: present(robot.last_used_unix_ms),
        created_by: present(robot.created_by),
        rotated_by: present(robot.rotated_by),
    });
    Batch::by_name(items.collect(), page.has_more, |it| &it.name)
}
