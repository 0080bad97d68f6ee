//! Robot accounts: their secrets, and their lookup in replicated state.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use bytes::Bytes;
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::accounts::imported;
use roadstead_cluster::metadata::pair;
use roadstead_cluster::{Metadata, read, unix_ms};
use roadstead_config::{Grant, ROBOT_PREFIX};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::metadata::record_use::Owner;
use roadstead_proto::rpc::sites::Pair;
use roadstead_proto::rpc::state;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::last_use::Recorder;
use super::replicated::{self, Intent};
use super::secret::{from_seed, random};
use crate::authenticator::cache::Cache;
use crate::users::Users;
use crate::{AuthError, ClientAddress};

/// Lets secret scanners recognize a robot secret.
const SECRET_PREFIX: &str = "rsr_";

/// A new secret. It has 256 random bits, so a fast hash protects it.
pub struct Secret {
    pub text: String,
    pub hash: Bytes,
    pub id: String,
}

impl Secret {
    pub fn generate() -> Result<Self, RegistryError> {
        Self::with_id(Uuid::new_v4().to_string())
    }

    /// Returns the successor of a robot's secret. All requests of one form choose the same, before
    /// and after one of them has stored it, so only one can rotate.
    pub fn replacing(row: &state::Robot) -> Result<Self, RegistryError> {
        if let Some(secret) = Self::recall(row) {
            return Ok(secret);
        }
        match from_seed(&format!("after {}", row.credential_id)) {
            Some(id) => Self::with_id(format!("{id:.32}")),
            None => Self::generate(),
        }
    }

    /// Returns a robot's secret, if the current form has issued it.
    pub fn recall(row: &state::Robot) -> Option<Self> {
        let secret = Self::new(row.credential_id.clone(), &from_seed(&row.credential_id)?);
        (secret.hash == row.secret_hash).then_some(secret)
    }

    fn with_id(id: String) -> Result<Self, RegistryError> {
        let digits = from_seed(&id).map_or_else(random::<32>, Ok)?;
        Ok(Self::new(id, &digits))
    }

    fn new(id: String, digits: &str) -> Self {
        let text = format!("{SECRET_PREFIX}{digits}");
        Self {
            hash: Bytes::copy_from_slice(&Sha256::digest(&text)),
            id,
            text,
        }
    }
}

pub fn parse_grant(repository: &str, actions: &[String]) -> Result<Grant, String> {
    if actions.is_empty() {
        return Err("a grant needs at least one action".to_owned());
    }
    Ok(Grant {
        repositories: vec![
            repository
                .parse::<RepositoryGlob>()
                .map_err(|error| error.to_string())?,
        ],
        actions: actions
            .iter()
            .map(|action| action.parse())
            .collect::<Result<_, _>>()?,
    })
}

/// Formats a grant as `PATTERN:ACTIONS`.
pub fn show_grant(grant: &state::Grant) -> String {
    format!("{}:{}", grant.repository, grant.actions.join(","))
}

pub fn is_expired(robot: &state::Robot) -> bool {
    (1..=unix_ms()).contains(&robot.expires_at_unix_ms)
}

/// Returns whether a restore has brought a robot back without its secret.
pub fn lacks_secret(row: &state::Robot) -> bool {
    row.secret_hash.len() != Sha256::output_size() && !imported::is_hash(&row.secret_hash)
}

/// Returns a robot as its previous secret presents it, while that is valid.
fn with_previous_secret(mut row: state::Robot) -> Option<state::Robot> {
    let previous = row
        .previous
        .take()
        .filter(|it| it.expires_at_unix_ms > unix_ms())?;
    Some(state::Robot {
        secret_hash: previous.secret_hash,
        credential_id: previous.id,
        last_used_unix_ms: previous.last_used_unix_ms,
        ..row
    })
}

/// Returns a robot as the first of its valid secrets that matches presents it.
fn matching(row: state::Robot, matches: impl Fn(&state::Robot) -> bool) -> Option<state::Robot> {
    match matches(&row) {
        true => Some(row),
        false => with_previous_secret(row).filter(matches),
    }
}

/// Returns the user name with which the other site of a pair copies images.
pub fn site_username() -> String {
    format!("{ROBOT_PREFIX}{}", pair::ROBOT)
}

/// Returns whether a user name is that of [`site_username`].
pub fn is_other_site(username: &str) -> bool {
    username.strip_prefix(ROBOT_PREFIX) == Some(pair::ROBOT)
}

/// Presents the other site of a pair as a robot.
pub fn other_site(pair: Pair) -> state::Robot {
    let grant = state::Grant {
        repository: "**".to_owned(),
        actions: ["pull", "push", "delete"].map(str::to_owned).into(),
    };
    state::Robot {
        secret_hash: pair.secret_hash,
        credential_id: pair.credential_id,
        grants: vec![grant],
        // No row could record its use.
        last_used_unix_ms: unix_ms(),
        ..state::Robot::default()
    }
}

/// An authenticated robot.
#[derive(Debug)]
pub(crate) struct Robot {
    pub(crate) username: String,
    pub(crate) credential_id: String,
    pub(crate) grants: Vec<Grant>,
    pub(crate) created_at_unix_ms: u64,
    /// Changes with the grants.
    version: u64,
}

impl Robot {
    pub(crate) fn new(username: String, row: &roadstead_proto::rpc::state::Robot) -> Arc<Self> {
        // A grant that only a newer version understands allows nothing.
        let grants = row.grants.iter();
        let grants = grants.filter_map(|grant| parse_grant(&grant.repository, &grant.actions).ok());
        Arc::new(Self {
            username,
            credential_id: row.credential_id.clone(),
            grants: grants.collect(),
            created_at_unix_ms: row.created_at_unix_ms,
            version: row.version,
        })
    }
}

pub(crate) struct Robots {
    metadata: Metadata,
    local_after: Duration,
    /// Compiled grants by credential ID.
    compiled: Cache<String, Arc<Robot>>,
    uses: Recorder,
}

impl Robots {
    pub(crate) fn new(metadata: Metadata, local_after: Duration) -> Self {
        Self {
            uses: Recorder::new(metadata.clone()),
            metadata,
            local_after,
            compiled: Cache::default(),
        }
    }

    pub(crate) async fn by_secret(
        &self,
        name: &str,
        secret: &[u8],
        users: &Users,
        client: ClientAddress,
        intent: Intent,
    ) -> Result<Arc<Robot>, AuthError> {
        let hash = Sha256::digest(secret);
        let is_issued =
            |row: &state::Robot| verify_slices_are_equal(&row.secret_hash, &hash).is_ok();
        // An import keeps no previous secret, so an imported one is never ahead of a valid one.
        let matches = |row: &state::Robot| is_issued(row) || imported::is_hash(&row.secret_hash);
        let mut found = self.row(name, intent, matches).await?;
        if let Some(row) = found.take_if(|row| !is_issued(row)) {
            let username = format!("{ROBOT_PREFIX}{name}");
            let hash = String::from_utf8_lossy(&row.secret_hash);
            Box::pin(users.check_imported(&username, &hash, secret, client)).await?;
            // The check may have waited, and the secret may have been revoked meanwhile.
            let latest = self.metadata.read_local(|view| read::robot(view, name))?;
            found = latest.and_then(|it| matching(it, |it| it.credential_id == row.credential_id));
        }
        match found {
            Some(row) if row.is_disabled => Err(AuthError::RobotDisabled),
            Some(row) if is_expired(&row) => Err(AuthError::RobotExpired),
            Some(row) => self.admit(name, row),
            None => Err(AuthError::InvalidCredentials),
        }
    }

    /// The robot that has a login name in this node's state.
    pub(crate) fn by_login(&self, login: &str) -> Result<Option<String>, AuthError> {
        Ok(self
            .metadata
            .read_local(|view| imported::robot_of(view, login))?)
    }

    pub(crate) async fn by_token(
        &self,
        name: &str,
        credential_id: Option<&str>,
        intent: Intent,
    ) -> Result<Arc<Robot>, AuthError> {
        let matches = |row: &state::Robot| credential_id == Some(&row.credential_id);
        match self.row(name, intent, matches).await? {
            Some(row) if !is_expired(&row) && !row.is_disabled => self.admit(name, row),
            Some(row) if row.is_disabled => {
                Err(AuthError::InvalidToken("the robot account is disabled"))
            }
            _ => Err(AuthError::InvalidToken(
                "the robot account was revoked or rotated, or has expired",
            )),
        }
    }

    /// Whether this node knows the account. Not for access decisions.
    pub(crate) fn is_known(&self, name: &str) -> bool {
        self.metadata
            .read_local(|view| read::robot(view, name))
            .is_ok_and(|row| row.is_some())
    }

    async fn row(
        &self,
        name: &str,
        intent: Intent,
        matches: impl Fn(&state::Robot) -> bool,
    ) -> Result<Option<state::Robot>, AuthError> {
        let row = replicated::find(&self.metadata, self.local_after, intent, |view| {
            let row = match name {
                pair::ROBOT => pair::get(view)?.map(other_site),
                name => read::robot(view, name)?,
            };
            Ok(row.and_then(|row| matching(row, &matches)))
        });
        Ok(Box::pin(row).await?)
    }

    /// Records the use of a valid secret.
    fn admit(&self, name: &str, mut row: state::Robot) -> Result<Arc<Robot>, AuthError> {
        let owner = || Owner::Robot(name.to_owned());
        self.uses
            .record(row.last_used_unix_ms, &row.credential_id, owner);
        let withheld = self.metadata.withheld()?;
        Ok(
            match withheld.is_some_and(|withheld| withheld.narrow_robot(name, &mut row)) {
                true => Robot::new(format!("{ROBOT_PREFIX}{name}"), &row),
                false => self.compile(name, row),
            },
        )
    }

    fn compile(&self, name: &str, row: state::Robot) -> Arc<Robot> {
        if let Some(robot) = self.compiled.lock().get(&row.credential_id)
            && robot.version == row.version
        {
            return Arc::clone(robot);
        }
        let robot = Robot::new(format!("{ROBOT_PREFIX}{name}"), &row);
        self.compiled
            .lock()
            .put(row.credential_id, Arc::clone(&robot));
        robot
    }
}
