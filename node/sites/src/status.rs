//! Describes a pair from the reports of both sites. It does no I/O.

#[cfg(test)]
mod tests;

use roadstead_base::format::{duration, time};
use roadstead_cluster::metadata::pair;
use roadstead_proto::rpc::sites::{Pair, Position, Report, Role, Site};

use crate::exchange::Failure;
use crate::levels;
use crate::limits::{ACCOUNT_LAG_MS, IMAGE_LAG_MS, OVERWRITTEN_MS};
use crate::report::{ACCESS, HTPASSWD};

/// A reason why a failover would lose something.
#[derive(Debug)]
pub(crate) struct Problem {
    /// Tells it from the others. It is absent if the problem has a condition of its own.
    pub(crate) key: Option<&'static str>,
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

#[derive(Debug, Default)]
pub(crate) struct Assessment {
    pub(crate) sites: Vec<Site>,
    pub(crate) problems: Vec<Problem>,
    pub(crate) notes: Vec<String>,
}

/// One site, as it was at a time.
struct Side<'a> {
    name: &'a str,
    position: Position,
    report: &'a Report,
    at_unix_ms: u64,
}

impl Side<'_> {
    fn is_follower(&self) -> bool {
        self.position.role() == Role::Follower
    }

    fn site(&self, other: &Self) -> Site {
        let (own, theirs) = (&self.position, &other.position);
        let follows = self.is_follower() && !other.is_follower() && own.term == theirs.term;
        Site {
            name: self.name.to_owned(),
            role: match own.role() {
                _ if own.term < theirs.term => "unknown",
                Role::Primary => "primary",
                Role::Follower | Role::Yielding => "follower",
            }
            .to_owned(),
            term: own.term,
            images_as_of_unix_ms: (other.report.image_lag_ms)
                .map_or(0, |lag| other.at_unix_ms.saturating_sub(lag)),
            accounts_as_of_unix_ms: match own.applied {
                applied if !follows || applied == 0 => 0,
                applied if applied >= theirs.version => self.at_unix_ms.min(other.at_unix_ms),
                applied => applied.max(theirs.unconfirmed_since_unix_ms),
            },
        }
    }
}

/// `pair` has the other site's latest report. `failure` is that of the last exchange.
pub(crate) fn assess(
    pair: &Pair,
    own: &Report,
    failure: Option<&Failure>,
    now_unix_ms: u64,
) -> Assessment {
    let report = pair.other.clone().unwrap_or_default();
    let here = Side {
        name: &pair.name,
        position: pair::own(pair),
        report: own,
        at_unix_ms: now_unix_ms,
    };
    let there = Side {
        name: &pair.other_name,
        position: pair::other(pair),
        report: &report,
        at_unix_ms: pair.heard_at_unix_ms,
    };
    let mut found = Assessment {
        sites: vec![here.site(&there), there.site(&here)],
        ..Assessment::default()
    };
    match failure {
        Some(failure) => found.failure(failure, &here, &there),
        None => {
            found.roles(&here, &there);
            found.levels(&here, &there);
        }
    }
    if pair.other.is_some() {
        found.settings(&here, &there);
        found.side(&there, &here);
    }
    found.side(&here, &there);
    if now_unix_ms.saturating_sub(pair.overwritten_at_unix_ms) < OVERWRITTEN_MS {
        found.notes.push(format!(
            "at {}, {} took the accounts of {}, which may have lacked its last changes; \
             `roadstead audit list --user {}` there shows what that undid",
            time(pair.overwritten_at_unix_ms),
            here.name,
            there.name,
            pair::USER
        ));
    }
    found
}

impl Assessment {
    fn add(&mut self, key: impl Into<Option<&'static str>>, cause: String, remedy: impl ToString) {
        self.problems.push(Problem {
            key: key.into(),
            cause,
            remedy: remedy.to_string(),
        });
    }

    fn failure(&mut self, failure: &Failure, here: &Side<'_>, there: &Side<'_>) {
        let (own, other) = (here.name, there.name);
        let promote = format!("run `roadstead site promote --force --context {own}`");
        let pair = format!("run `roadstead site pair --context {own} --with {other}`");
        let remedy = match (failure, here.position.role() == Role::Primary) {
            (Failure::Silent { .. }, true) => {
                format!("start {other} or repair the link, because revocations do not reach it")
            }
            (Failure::Silent { .. }, false) => format!("if {other} is lost, {promote}"),
            (Failure::Unknown(_), true) => format!("{pair}, or `roadstead site unpair`"),
            (Failure::Unknown(_), false) => {
                format!(
                    "if it was rebuilt or restored, {promote}, and then {pair}; if it was unpaired, run \
                 `roadstead site unpair` here too"
                )
            }
            (Failure::Blocked(_) | Failure::Local(_), _) => {
                format!("until that is resolved, {own} cannot update its pair")
            }
        };
        self.add("contact", failure.to_string(), remedy);
    }

    fn roles(&mut self, here: &Side<'_>, there: &Side<'_>) {
        let decide =
            "run `roadstead site promote --force` at the site whose accounts you want to keep";
        let (primary, follower, index) = match (here.position.role(), there.position.role()) {
            (Role::Primary, Role::Follower) => (here, there, 1),
            (Role::Follower, Role::Primary) => (there, here, 0),
            (Role::Primary, _) | (_, Role::Primary) => {
                let cause = "both sites are the primary, so their accounts drift apart";
                return self.add("roles", cause.to_owned(), decide);
            }
            (Role::Follower, Role::Follower) => {
                let cause = "no site is the primary, because it was restored to an earlier state";
                return self.add("roles", cause.to_owned(), decide);
            }
            (Role::Yielding, _) | (_, Role::Yielding) => {
                let cause = "no site is the primary, because a promotion has not finished";
                return self.add(
                    "roles",
                    cause.to_owned(),
                    "run `roadstead site promote` again",
                );
            }
        };
        let (name, as_of) = (follower.name, self.sites[index].accounts_as_of_unix_ms);
        let is_behind = follower.position.applied < primary.position.version;
        let since = as_of.max(primary.position.unconfirmed_since_unix_ms);
        if primary.report.obstacle.is_empty()
            && is_behind
            && here.at_unix_ms.saturating_sub(since) > ACCOUNT_LAG_MS
        {
            let cause = format!("{name} lacks the changes of accounts since {}", time(since));
            let remedy = format!("`roadstead site status --context {name}` shows why");
            self.add("accounts", cause, remedy);
        }
        if !follower.position.warnings.is_empty() {
            let cause = format!("the accounts or the policy at {name} differ");
            self.add("warnings", cause, follower.position.warnings.join("; "));
        }
    }

    /// Only a report that has just arrived has the other site's level.
    fn levels(&mut self, here: &Side<'_>, there: &Side<'_>) {
        let (here, there) = ((here.name, here.report), (there.name, there.report));
        if let Some(gap) = levels::gap(here, there).or_else(|| levels::gap(there, here)) {
            self.add("levels", gap.cause, gap.remedy);
        }
    }

    /// The sites may use other servers for logins, caches and events, but must admit the same people.
    fn settings(&mut self, here: &Side<'_>, there: &Side<'_>) {
        let mut others = Vec::new();
        for (subject, own) in &here.report.settings {
            if there
                .report
                .settings
                .get(subject)
                .is_none_or(|it| it == own)
            {
                continue;
            }
            match [ACCESS, HTPASSWD].into_iter().find(|it| it == subject) {
                Some(key) => {
                    let remedy = "it does not travel, so copy it to the other site";
                    self.add(key, format!("{subject} differs between the sites"), remedy);
                }
                None => others.push(subject.as_str()),
            }
        }
        if !others.is_empty() {
            let subjects = others.join(", ");
            (self.notes).push(format!(
                "these do not travel, and differ between the sites: {subjects}"
            ));
        }
    }

    fn side(&mut self, from: &Side<'_>, to: &Side<'_>) {
        let (source, target) = (from.name, to.name);
        let remedy = format!("see `roadstead replication status --context {source}`");
        let Report {
            rule_error,
            obstacle,
            ..
        } = from.report;
        if !obstacle.is_empty() {
            let cause = format!("{source} can neither send its accounts nor take over");
            self.add(None, cause, obstacle);
        }
        if !rule_error.is_empty() {
            self.add(
                None,
                format!("the rule from {source} to {target} fails: {rule_error}"),
                remedy,
            );
        } else if let Some(lag) = from.report.image_lag_ms.filter(|lag| *lag > IMAGE_LAG_MS) {
            let cause = format!("the images at {target} are {} behind", duration(lag));
            self.add(None, cause, remedy);
        }
        if from.report.is_filtered && rule_error.is_empty() {
            (self.notes).push(format!(
                "the rule from {source} to {target} selects only some images"
            ));
        }
    }
}
