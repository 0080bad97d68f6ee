//! Robot accounts and their grants.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Datelike, SecondsFormat};
use roadstead_cluster::metadata::limits::ROBOT_GRANTS_MAX;
use roadstead_config::ROBOT_PREFIX;
use roadstead_proto::rpc::resources::Kind;
use serde_json::{Value, json};

use super::{INVALID, Planner, Topic, description};
use crate::claims::mark;
use crate::hashes::robot_name;
use crate::settings::Robot;

/// The robots that are members of each project, because they have too many grants.
pub(super) type Memberships = BTreeMap<String, Vec<Value>>;

const ACTIONS: [&str; 3] = ["pull", "push", "delete"];

impl<'a> Planner<'a> {
    pub(super) fn robots(&mut self) -> Memberships {
        let (source, mut memberships) = (self.source, Memberships::new());
        for robot in &source.robots {
            self.robot(robot, None, &mut memberships);
        }
        for (project, settings) in self.projects.clone() {
            // The robots that can log in come first, in case there are too many.
            let mut robots = Vec::from_iter(&settings.robots);
            robots.sort_by_key(|it| it.disable || self.is_expired(it));
            let mut count = 0;
            for robot in robots {
                if count == self.inputs.project_robots_max {
                    let advice = "These are beyond the limit of robots in a project. Create them outside the project, or let clients share a robot.";
                    self.note(Topic::LeftOut, advice, format!("robot {}", robot.name));
                } else if self.robot(robot, Some(project), &mut memberships).is_some() {
                    count += 1;
                }
            }
        }
        memberships
    }

    /// Warns of the clients that pull public projects only because Harbor ignores their secret.
    pub(super) fn stale_secrets(&mut self) {
        let mut projects = self.projects.values();
        if !projects.any(|it| it.project.switch("public") == Some(true)) {
            return;
        }
        let advice = "Harbor serves public projects to a client whose secret is wrong, expired or disabled. Here it gets 401. Remove such secrets from the clients, or set `access.anonymousfallback: true`.";
        self.note(
            Topic::Action,
            advice,
            "clients of deleted accounts, or with an old secret",
        );
        let source = self.source;
        let of_projects = source.projects.iter().flat_map(|it| &it.robots);
        for robot in source.robots.iter().chain(of_projects) {
            if robot.disable || self.is_expired(robot) {
                let state = if robot.disable { "disabled" } else { "expired" };
                self.note(
                    Topic::Action,
                    advice,
                    format!("robot {}: {state}", robot.name),
                );
            }
        }
    }

    fn is_expired(&self, robot: &Robot) -> bool {
        robot.expires_at != -1 && robot.expires_at <= self.inputs.now_unix
    }

    /// Adds a robot of the system or of a project. Returns `None` if it is left out.
    fn robot(
        &mut self,
        robot: &Robot,
        project: Option<&str>,
        memberships: &mut Memberships,
    ) -> Option<()> {
        let (login, subject) = (robot.name.as_str(), format!("robot {}", robot.name));
        let bare = login.strip_prefix(self.source.text("robot_name_prefix"));
        // Robots from before Harbor 2.2 lack their project in their name, and have no hash.
        let Some(bare) = bare.filter(|it| it.split_once('+').map(|it| it.0) == project) else {
            self.note(
                Topic::LeftOut,
                INVALID,
                format!("{subject}: its name has an older format"),
            );
            return None;
        };
        let mut rights = Vec::from_iter(self.rights(robot, project));
        if rights.is_empty() {
            let advice = "These robots can pull from no imported project. Create those that you need with `roadstead robot create`.";
            self.note(Topic::LeftOut, advice, subject);
            return None;
        }
        let excess = rights.split_off(rights.len().min(ROBOT_GRANTS_MAX));
        let grants = rights.iter().map(|(project, actions)| json!({ "repository": format!("{project}/**"), "actions": actions }));
        let (name, mark) = (
            robot_name(bare),
            mark("robot", robot.id, &robot.creation_time),
        );
        let hash = self.inputs.hashes.robot(bare);
        self.check_hash(hash, &robot.update_time, login);
        // An expiry needs a hash, and a secret from an earlier plan must not outlive Harbor's.
        let is_stored = self.inputs.here.get(Kind::Robot, &name).is_some();
        let is_disabled = robot.disable || hash.is_none() && is_stored && self.is_expired(robot);
        let fields = json!({
            "description": description(&robot.description, &mark, &self.site),
            "grants": Vec::from_iter(grants),
            "login": (!login.starts_with(ROBOT_PREFIX)).then_some(login),
            "disabled": is_disabled.then_some(true),
            "secrethash": hash,
            "expires": hash.map(|_| expiry(robot.expires_at)),
        });
        let document = self.document(Kind::Robot, &name, fields, &subject)?;
        if self.plan.has(Kind::User, login) {
            self.note(
                Topic::LeftOut,
                INVALID,
                format!("{subject}: a user has the same name"),
            );
            return None;
        }
        self.claim(Kind::Robot, &name, login, &mark, hash.is_some())
            .then_some(())?;
        self.plan.add(&document);
        for (project, actions) in excess {
            // A maintainer could delete, but also do more than Harbor allowed.
            if actions.contains(&"delete") {
                let advice = "These robots have more projects than a robot has grants. They are members of the others, where they cannot delete.";
                self.note(Topic::Difference, advice, &subject);
            }
            memberships
                .entry(project.to_owned())
                .or_default()
                .push(json!({
                    "user": format!("{ROBOT_PREFIX}{name}"),
                    "role": if actions.contains(&"push") { "developer" } else { "guest" },
                    "repositories": [format!("{project}/**")],
                }));
        }
        if hash.is_none() && (robot.disable || self.is_expired(robot)) {
            let advice = "These robots are disabled or expired in Harbor, and the plan gives them no secret.";
            self.note(Topic::Difference, advice, subject);
        } else if hash.is_none() {
            let advice = "The plan has no secret for these robots. Any secret and expiry here stay as they are. Plan again with --hashes, or rotate each one and give its clients the new secret.";
            self.note(
                Topic::Action,
                advice,
                format!("{subject}: roadstead robot rotate {name}"),
            );
        }
        Some(())
    }

    /// Returns the robot's actions in each imported project, and reports its other rights.
    fn rights(&mut self, robot: &Robot, own: Option<&str>) -> BTreeMap<&'a str, Vec<&'static str>> {
        let subject = format!("robot {}", robot.name);
        // Each right by project, and whether Harbor allows it. A denial wins.
        let mut stated = BTreeMap::<&'a str, BTreeMap<&str, bool>>::new();
        let mut lost = BTreeSet::new();
        for permission in &robot.permissions {
            let (space, is_project) = (permission.namespace.as_str(), permission.kind == "project");
            let covers = |name: &&'a str| {
                is_project
                    && (space == "*" && own.is_none()
                        || space == *name && own.is_none_or(|it| it == space))
            };
            let covered = Vec::from_iter(self.projects.keys().copied().filter(covers));
            for access in &permission.access {
                let is_allowed = matches!(access.effect.as_str(), "" | "allow");
                let action = access.action.as_str();
                if !is_project || access.resource != "repository" || !ACTIONS.contains(&action) {
                    lost.extend(is_allowed.then(|| format!("{}:{action}", access.resource)));
                    continue;
                }
                for project in &covered {
                    *stated
                        .entry(project)
                        .or_default()
                        .entry(action)
                        .or_insert(true) &= is_allowed;
                }
            }
            if is_project && space == "*" {
                let advice = "These robots cover all of Harbor's projects. Here they cover the imported ones, and no project that is created later. To cover all, replace their grants with one for `**`.";
                self.note(Topic::Difference, advice, &subject);
            } else if is_project && covered.is_empty() {
                let advice = "These robots have no access to a project that is not imported.";
                self.note(
                    Topic::Difference,
                    advice,
                    format!("{subject}: project {space}"),
                );
            }
        }
        let mut rights = BTreeMap::new();
        for (project, stated) in stated {
            let allows = |action: &&str| stated.get(*action) == Some(&true);
            // Here `push` includes `pull`. In Harbor it does so only for a project's own robot.
            let implies_pull = own.is_some() && allows(&"push") && !stated.contains_key("pull");
            let actions = Vec::from_iter(ACTIONS.into_iter().filter(allows));
            if allows(&"pull") || implies_pull {
                rights.insert(project, actions);
            } else {
                lost.extend(
                    actions
                        .iter()
                        .map(|it| format!("repository:{it} without pull")),
                );
            }
        }
        if !lost.is_empty() {
            let advice = "These rights of robots are left out. Most are for Harbor's own API, so check the tools that use them.";
            self.note(
                Topic::LeftOut,
                advice,
                format!("{subject}: {}", Vec::from_iter(lost).join(", ")),
            );
        }
        rights
    }
}

/// Only -1 means never. Any other time that cannot be written becomes an earlier one.
fn expiry(seconds: i64) -> String {
    if seconds == -1 {
        return "never".to_owned();
    }
    match DateTime::from_timestamp(seconds.max(1), 0).filter(|it| it.year() <= 9999) {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::Secs, true),
        None => "9999-12-31T00:00:00Z".to_owned(),
    }
}
