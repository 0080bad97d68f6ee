//! Robots as resources, and their secrets.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;

use roadstead_auth::Principal;
use roadstead_auth::accounts::robots::{Secret, is_expired, lacks_secret};
use roadstead_auth::limits::ROBOT_LIFETIME;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::metadata::accounts::imported::is_hash;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::resources::{project_of, robot_entry, robots_in};
use roadstead_cluster::{milliseconds, read, unix_ms};
use roadstead_config::ROBOT_PREFIX;
use roadstead_proto::rpc::admin::{
    self, CreateRobotRequest, RobotCredential, RobotGrant, RobotPage, RotateRobotRequest,
};
use roadstead_proto::rpc::peer::Authentication;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    Change, DeleteResourceRequest, Kind, Resource, Robot, RobotSecret,
};
use roadstead_proto::rpc::state;

use super::expiry::overlap_warning;
use super::{imported, refuse_token};
use crate::limits::{PROJECT_ROBOTS_MAX, ROBOT_PAGE_MAX};
use crate::plan::operation::{Operation, allows, require_visible};
use crate::plan::{Plan, Request};
use crate::project::prefixes::is_specific;
use crate::{Context, Handler, ResourceError, Resources};

pub(crate) struct Robots;

impl Handler for Robots {
    fn prepare(
        &self,
        context: &Context<'_>,
        current: Option<&Resource>,
        wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        match &mut wanted.spec {
            Some(Spec::Robot(robot)) => imported::prepare_robot(context, current, robot),
            _ => Ok(()),
        }
    }

    fn prefixes(&self, resource: &Resource) -> Vec<String> {
        let Some(Spec::Robot(robot)) = &resource.spec else {
            return Vec::new();
        };
        let patterns = robot.grants.iter().map(|grant| grant.repository.clone());
        patterns.filter(|it| is_specific(it)).collect()
    }
}

impl Resources {
    /// Creates a robot and returns its secret.
    #[boxed]
    pub async fn create_robot(
        &self,
        principal: &Principal,
        request: CreateRobotRequest,
    ) -> Result<RobotCredential, ResourceError> {
        let resource = resource(&request);
        let lifetime_ms = request.lifetime_ms.unwrap_or(milliseconds(ROBOT_LIFETIME));
        let secret = Secret::generate()?;
        self.issue(principal, resource, 0, secret, expiry(lifetime_ms), 0)
            .await
    }

    /// Returns a robot that the principal manages.
    #[boxed]
    pub async fn managed(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<state::Robot, ResourceError> {
        let (principal, _) = self.current(principal).await?;
        require_visible(
            &principal,
            Operation::ManageRobots,
            project_of(Kind::Robot, name),
        )?;
        let row = self.metadata.read_local(|view| read::robot(view, name))?;
        row.ok_or_else(|| ResourceError::not_found(Kind::Robot, name))
    }

    /// Gives a robot a new lifetime from now, and returns its end. The secret stays the same.
    #[boxed]
    pub async fn renew_robot(
        &self,
        principal: &Principal,
        name: &str,
        lifetime_ms: Option<u64>,
    ) -> Result<u64, ResourceError> {
        refuse_token(principal)?;
        let name = account_name(name);
        let row = self.managed(principal, name).await?;
        if lacks_secret(&row) {
            return Err(ResourceError::Conflict(format!(
                "robot account {name} has no secret to renew; rotate it with a new lifetime"
            )));
        }
        let entry = robot_entry(name, &row);
        // Only an explicit lifetime can bring the expiry forward.
        let expires_at_unix_ms = match (lifetime_ms, row.expires_at_unix_ms) {
            (Some(lifetime_ms), _) => expiry(lifetime_ms),
            (None, 0) => 0,
            (None, current) => current.max(expiry(milliseconds(ROBOT_LIFETIME))),
        };
        let request = Request {
            secret: Some(RobotSecret {
                secret_hash: row.secret_hash,
                credential_id: row.credential_id,
                expires_at_unix_ms,
                overlap_until_unix_ms: 0,
            }),
            is_renewal: true,
            ..Request::one(entry.resource.unwrap_or_default(), Some(entry.version))
        };
        self.change(principal, request).await?;
        Ok(expires_at_unix_ms)
    }

    /// Returns what else a rotation would end, for a robot that the principal manages.
    #[boxed]
    pub async fn rotation_warning(&self, principal: &Principal, name: &str) -> Option<String> {
        let name = account_name(name);
        let row = self.managed(principal, name).await.ok()?;
        overlap_warning(&describe((name.to_owned(), row)))
    }

    /// Replaces a robot's secret, and returns the new one. The previous one works for `overlap_ms`.
    #[boxed]
    pub async fn rotate_robot(
        &self,
        principal: &Principal,
        request: RotateRobotRequest,
        overlap_ms: u64,
    ) -> Result<RobotCredential, ResourceError> {
        let name = account_name(&request.name);
        let row = self.managed(principal, name).await?;
        let expires_at_unix_ms = rotated_expiry(name, &row, request.lifetime_ms)?;
        let entry = robot_entry(name, &row);
        let resource = entry.resource.unwrap_or_default();
        let mut issued = self
            .issue(
                principal,
                resource,
                entry.version,
                Secret::replacing(&row)?,
                expires_at_unix_ms,
                expiry(overlap_ms),
            )
            .await?;
        if (1..expiry(overlap_ms)).contains(&row.expires_at_unix_ms) && issued.warning.is_empty() {
            issued.warning +=
                "the previous secret expires before the overlap ends; see `robot list`";
        }
        if row.is_disabled {
            issued.warning = "the robot is disabled; apply it with `disabled: false`".to_owned();
        }
        Ok(issued)
    }

    #[boxed]
    pub async fn revoke_robot(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<(), ResourceError> {
        let request = DeleteResourceRequest {
            kind: Kind::Robot.into(),
            name: account_name(name).to_owned(),
            ..DeleteResourceRequest::default()
        };
        self.delete(principal, request).await.map(drop)
    }

    /// Lists the robots that the principal manages, in one project or everywhere.
    #[boxed]
    pub async fn robots(
        &self,
        principal: &Principal,
        project: Option<&str>,
        last: &str,
        limit: usize,
    ) -> Result<RobotPage, ResourceError> {
        let limit = limit.clamp(1, ROBOT_PAGE_MAX);
        let rows = self.robot_rows(principal, project, last, limit + 1).await?;
        Ok(RobotPage {
            has_more: rows.len() > limit,
            robots: rows.into_iter().take(limit).map(describe).collect(),
        })
    }

    pub(crate) async fn robot_rows(
        &self,
        principal: &Principal,
        project: Option<&str>,
        last: &str,
        limit: usize,
    ) -> Result<Vec<(String, state::Robot)>, ResourceError> {
        let (principal, _) = self.current(principal).await?;
        if project.is_some() {
            require_visible(&principal, Operation::ManageRobots, project)?;
        }
        let sees_all = allows(&principal, Operation::ManageRobots, None);
        let scanned = if sees_all { limit } else { ROBOTS_MAX as usize };
        let (metadata, project, last) = (
            self.metadata.clone(),
            project.map(str::to_owned),
            last.to_owned(),
        );
        let listing = move || {
            let rows = metadata.read_local(|view| match &project {
                Some(project) => robots_in(view, project),
                None => Ok(read::robots(view, Some(&last), scanned)?.items),
            })?;
            let visible = rows.into_iter().filter(|(name, _)| {
                *name > last
                    && allows(
                        &principal,
                        Operation::ManageRobots,
                        project_of(Kind::Robot, name),
                    )
            });
            Ok(visible.take(limit).collect())
        };
        spawn_blocking(listing).await?
    }

    async fn issue(
        &self,
        principal: &Principal,
        resource: Resource,
        version: u64,
        Secret { text, hash, id }: Secret,
        expires_at_unix_ms: u64,
        overlap_until_unix_ms: u64,
    ) -> Result<RobotCredential, ResourceError> {
        refuse_token(principal)?;
        let name = resource.name.clone();
        let request = Request {
            secret: Some(RobotSecret {
                secret_hash: hash,
                credential_id: id,
                expires_at_unix_ms,
                overlap_until_unix_ms,
            }),
            ..Request::one(resource, Some(version))
        };
        self.change(principal, request).await?;
        Ok(credential(
            self.metadata.board(),
            &name,
            text,
            expires_at_unix_ms,
        ))
    }
}

/// Adds the secret of the request or the document to a change. A new robot without either gets one
/// that nobody knows, so that `apply` never prints a secret.
pub(crate) fn add_secret(
    context: &Context<'_>,
    effect: Effect,
    change: &mut Change,
) -> Result<(), ResourceError> {
    let imported = imported::secret(context, &change.name)?;
    if let Some(secret) = context.request.secret.as_ref().or(imported.as_ref()) {
        let expiry = match secret.expires_at_unix_ms {
            0 => "never".to_owned(),
            at if imported.is_some() => roadstead_base::format::time(at),
            at => format!("in {}s", at.saturating_sub(unix_ms()).div_ceil(1_000)),
        };
        // A renewal must find its secret in place, and a rotation must not.
        let is_current = secret.credential_id == change.previous_credential_id;
        if context.request.secret.is_some() && context.request.is_renewal != is_current {
            return Err(ResourceError::Stale(
                "its secret has just been replaced; try again".to_owned(),
            ));
        }
        let verb = if context.request.is_renewal {
            "renewed"
        } else if imported.is_some() {
            "imported"
        } else {
            "issued"
        };
        let mut summary = format!("{}; secret: {verb}, expires {expiry}", change.summary);
        if secret.overlap_until_unix_ms > 0 {
            summary += &format!(
                "; previous secret: valid until {}",
                roadstead_base::format::time(secret.overlap_until_unix_ms)
            );
        }
        change.summary = summary.trim_start_matches("; ").to_owned();
        change.secret = Some(secret.clone());
    } else if effect == Effect::Created {
        let Secret { hash, id, .. } = Secret::generate()?;
        change.secret = Some(RobotSecret {
            secret_hash: hash,
            credential_id: id,
            expires_at_unix_ms: expiry(milliseconds(ROBOT_LIFETIME)),
            overlap_until_unix_ms: 0,
        });
        let name = &change.name;
        context.warn(format!(
            "robot {name} has no secret yet; get one with `roadstead robot rotate {name}`"
        ));
    }
    Ok(())
}

/// Keeps one project from using up the cluster's robot accounts.
pub(crate) fn check_counts(context: &Context<'_>, plan: &Plan) -> Result<(), ResourceError> {
    let changed = |effect| {
        let results = plan.results.results.iter();
        let robots = results.filter(move |it| it.kind() == Kind::Robot && it.effect() == effect);
        robots.filter_map(|it| project_of(Kind::Robot, &it.name))
    };
    if changed(Effect::Created).next().is_none() {
        return Ok(());
    }
    let mut counts = BTreeMap::<_, usize>::new();
    let stored = context.all_stored(Kind::Robot)?.into_iter();
    for project in stored
        .filter_map(|it| project_of(Kind::Robot, it.name()))
        .chain(changed(Effect::Created))
    {
        *counts.entry(project).or_default() += 1;
    }
    for project in changed(Effect::Deleted) {
        counts.entry(project).and_modify(|count| *count -= 1);
    }
    match changed(Effect::Created).find(|project| counts[project] > PROJECT_ROBOTS_MAX) {
        Some(project) => Err(ResourceError::Conflict(format!(
            "project {project} would have more than {PROJECT_ROBOTS_MAX} robots; revoke unused ones"
        ))),
        None => Ok(()),
    }
}

/// Accepts the name with or without the prefix of the user name.
pub fn account_name(text: &str) -> &str {
    text.strip_prefix(ROBOT_PREFIX).unwrap_or(text)
}

pub fn grants(request: &CreateRobotRequest) -> Vec<state::Grant> {
    let grants = request.grants.iter().map(|grant| state::Grant {
        repository: grant.repository.clone(),
        actions: grant.actions.clone(),
    });
    grants.collect()
}

/// Returns the robot that a request describes.
pub fn resource(request: &CreateRobotRequest) -> Resource {
    Resource {
        name: account_name(&request.name).to_owned(),
        spec: Some(Spec::Robot(Robot {
            description: request.description.clone(),
            grants: grants(request),
            ..Robot::default()
        })),
    }
}

pub fn expiry(lifetime_ms: u64) -> u64 {
    match lifetime_ms {
        0 => 0,
        _ => unix_ms().saturating_add(lifetime_ms),
    }
}

/// Returns when a robot expires after a rotation.
pub fn rotated_expiry(
    name: &str,
    row: &state::Robot,
    lifetime_ms: Option<u64>,
) -> Result<u64, ResourceError> {
    match lifetime_ms {
        Some(lifetime_ms) => Ok(expiry(lifetime_ms)),
        None if is_expired(row) => Err(ResourceError::Conflict(format!(
            "robot account {name} has expired; set a new lifetime with --expires"
        ))),
        None => Ok(row.expires_at_unix_ms),
    }
}

fn describe((name, row): (String, state::Robot)) -> admin::Robot {
    let grant = |grant: state::Grant| RobotGrant {
        repository: grant.repository,
        actions: grant.actions,
    };
    let previous = row
        .previous
        .clone()
        .filter(|it| it.expires_at_unix_ms > unix_ms())
        .unwrap_or_default();
    admin::Robot {
        name,
        previous_expires_at_unix_ms: previous.expires_at_unix_ms,
        previous_last_used_unix_ms: previous.last_used_unix_ms,
        is_expired: is_expired(&row),
        is_disabled: row.is_disabled,
        is_imported: is_hash(&row.secret_hash),
        login: row.login,
        last_used_unix_ms: row.last_used_unix_ms,
        description: row.description,
        grants: row.grants.into_iter().map(grant).collect(),
        created_at_unix_ms: row.created_at_unix_ms,
        expires_at_unix_ms: row.expires_at_unix_ms,
        created_by: row.created_by,
        rotated_by: row.rotated_by,
    }
}

pub fn credential(
    board: &Board,
    name: &str,
    secret: String,
    expires_at_unix_ms: u64,
) -> RobotCredential {
    let warning = match board.facts().authentication {
        Authentication::Htpasswd | Authentication::AccessRules => "",
        Authentication::TokenServer => {
            "robot accounts have no effect on this node, because `auth.token` decides all access"
        }
        _ => {
            "robot accounts have no effect on this node, because it has no authentication; \
             configure `auth.htpasswd` or `access`"
        }
    };
    RobotCredential {
        warning: warning.to_owned(),
        username: format!("{ROBOT_PREFIX}{name}"),
        secret,
        expires_at_unix_ms,
    }
}
