//! Warns of robots and personal tokens that are in use and about to expire.

use roadstead_auth::accounts::robots::lacks_secret;
use roadstead_base::conditions;
use roadstead_base::conditions::catalog::CREDENTIAL_EXPIRING;
use roadstead_base::conditions::reminders::{Reminders, expiry_window};
use roadstead_base::conditions::{CLUSTER, Found, Job};
use roadstead_base::format::time;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::accounts;
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::resources::{project_of, robots_in};
use roadstead_cluster::{Error, Metadata, milliseconds, read, unix_ms};
use roadstead_proto::rpc::admin;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::state::{Account, Credential, Notice, Robot};

use crate::limits::{
    COUNTED_ROWS, EXPIRY_INTERVAL, EXPIRY_INTERVAL_EACH, IN_USE_FOR, PREVIOUS_IN_USE_FOR,
};

const NAME: &str = "search for expiring credentials";

/// Returns whether a credential is in use, and expires soon or has just expired.
pub fn is_expiring(expires_at_unix_ms: u64, last_used_unix_ms: u64) -> bool {
    let now = unix_ms();
    expiry_window(now).contains(&expires_at_unix_ms)
        && now.saturating_sub(last_used_unix_ms) < milliseconds(IN_USE_FOR)
}

/// Returns whether clients still use the secret that a rotation replaced, and its overlap ends soon.
fn is_overlap_ending(previous: &Credential) -> bool {
    let now = unix_ms();
    (now..expiry_window(now).end).contains(&previous.expires_at_unix_ms)
        && now.saturating_sub(previous.last_used_unix_ms) < milliseconds(PREVIOUS_IN_USE_FOR)
}

/// Returns a warning if another rotation would cut short the overlap of the last one.
pub fn overlap_warning(robot: &admin::Robot) -> Option<String> {
    let used = match robot.previous_last_used_unix_ms {
        0 => "has not been used since the last rotation".to_owned(),
        at => format!("was last used at about {}", time(at)),
    };
    (robot.previous_expires_at_unix_ms > 0).then(|| {
        format!(
            "another rotation immediately ends the previous secret of {}, which is valid until {} and {used}",
            robot.name,
            time(robot.previous_expires_at_unix_ms)
        )
    })
}

#[derive(Debug, Clone)]
struct Expiring {
    /// The robot, or the user who has the token.
    name: String,
    token: Option<String>,
    at_unix_ms: u64,
    lacks_secret: bool,
    /// Whether it is the secret that a rotation has replaced.
    is_previous: bool,
}

impl Expiring {
    fn secrets((name, row): (String, Robot)) -> impl Iterator<Item = Self> {
        let current = Self {
            name,
            token: None,
            at_unix_ms: row.expires_at_unix_ms,
            lacks_secret: lacks_secret(&row),
            is_previous: false,
        };
        let previous = row.previous.filter(is_overlap_ending).map(|previous| Self {
            at_unix_ms: previous.expires_at_unix_ms,
            is_previous: true,
            ..current.clone()
        });
        let current = is_expiring(row.expires_at_unix_ms, row.last_used_unix_ms).then_some(current);
        let is_enabled = !row.is_disabled;
        current
            .into_iter()
            .chain(previous)
            .filter(move |_| is_enabled)
    }

    fn tokens((name, account): (String, Account)) -> impl Iterator<Item = Self> {
        let tokens = account
            .tokens
            .into_iter()
            .filter(|it| is_expiring(it.expires_at_unix_ms, it.last_used_unix_ms));
        tokens.map(move |it| Self {
            name: name.clone(),
            token: Some(it.id),
            at_unix_ms: it.expires_at_unix_ms,
            lacks_secret: false,
            is_previous: false,
        })
    }

    fn project(&self) -> &str {
        project_of(Kind::Robot, &self.name)
            .filter(|_| self.token.is_none())
            .unwrap_or_default()
    }

    fn add_to(&self, found: &mut Found) {
        let name = &self.name;
        // A user's token, like a team's robot, fails no cluster-wide check.
        let (what, owner, remedy) = match &self.token {
            Some(id) => (
                format!("personal token {id} of {name}"),
                format!("user:{name}"),
                format!(
                    "{name} renews or revokes it on the Tokens page, or runs `roadstead user renew {id}`"
                ),
            ),
            None if self.is_previous => (
                format!("the previous secret of robot {name}"),
                self.project().to_owned(),
                "give its clients the current secret; `roadstead robot list` shows the last use"
                    .to_owned(),
            ),
            None if self.lacks_secret => (
                format!("robot {name}"),
                self.project().to_owned(),
                format!(
                    "a restore left it without a secret; run `roadstead robot rotate {name} --expires 90d`"
                ),
            ),
            None => (
                format!("robot {name}"),
                self.project().to_owned(),
                format!(
                    "renew or revoke it on the Robots page, or run `roadstead robot renew {name}`"
                ),
            ),
        };
        let state = if self.at_unix_ms > unix_ms() {
            "is in use and expires"
        } else {
            "was in use and expired"
        };
        let condition = found.add(
            &CREDENTIAL_EXPIRING,
            CLUSTER,
            format!("{what} {state} at {}", time(self.at_unix_ms)),
        );
        (condition.key, condition.project, condition.remedy) = (what, owner, remedy);
    }

    fn notice(&self) -> Notice {
        let name = self.name.as_str();
        let texts = match &self.token {
            Some(id) => vec![("user", name), ("token", id.as_str())],
            None if self.is_previous => vec![("robot", name), ("secret", "previous")],
            None => vec![("robot", name)],
        };
        Notice {
            action: notices::CREDENTIAL_EXPIRING.to_owned(),
            repository: self.project().to_owned(),
            scope: self.project().to_owned(),
            texts: texts
                .into_iter()
                .map(|(key, text)| (key.to_owned(), text.to_owned()))
                .collect(),
            numbers: [("expires_at_unix_ms".to_owned(), self.at_unix_ms)].into(),
            ..Notice::default()
        }
    }
}

/// Replaces the expiring credentials among the conditions of a project. The cluster's list is
/// bounded, and lags behind a renewal.
pub(crate) fn refresh(metadata: &Metadata, project: &str, found: &mut Found) -> Result<(), Error> {
    found.0.retain(|it| it.name != CREDENTIAL_EXPIRING.name);
    let robots = metadata.read_local(|view| robots_in(view, project))?;
    robots
        .into_iter()
        .flat_map(Expiring::secrets)
        .for_each(|it| it.add_to(found));
    Ok(())
}

/// Raises the conditions and records the webhook events while this node is the leader.
#[boxed]
pub async fn watch(metadata: Metadata) {
    let mut reminders = Reminders::default();
    while metadata.leading().await.is_ok() {
        let examined = Box::pin(report(&metadata, &mut reminders)).await;
        Job::of_leader(metadata.board(), NAME).record(&examined);
        tokio::time::sleep(EXPIRY_INTERVAL + EXPIRY_INTERVAL_EACH * examined.unwrap_or(0)).await;
        if !metadata.status().is_leader {
            conditions::raise(metadata.board(), NAME, Found::default());
        }
    }
}

/// Returns the number of robots and users that it examined.
async fn report(metadata: &Metadata, reminders: &mut Reminders) -> Result<u32, Error> {
    let robots = metadata
        .read_local(|view| read::robots(view, None, ROBOTS_MAX as usize))?
        .items;
    let (mut examined, mut next) = (robots.len(), Some(String::new()));
    let mut all = Vec::from_iter(robots.into_iter().flat_map(Expiring::secrets));
    while let Some(last) = next {
        tokio::task::yield_now().await;
        let page = metadata
            .read_local(|view| accounts::list(view, &last, COUNTED_ROWS))?
            .items;
        (examined, next) = (examined + page.len(), page.last().map(|it| it.0.clone()));
        all.extend(page.into_iter().flat_map(Expiring::tokens));
    }
    let mut found = Found::default();
    all.iter().for_each(|it| it.add_to(&mut found));
    conditions::raise(metadata.board(), NAME, found);

    let notices = all.iter().map(|it| (format!("{it:?}"), it.notice()));
    reminders.send(metadata, Vec::from_iter(notices)).await?;
    Ok(examined as u32)
}
