//! Random applies, exports, prunes and edits leave a delegated project as its two parts describe it.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_tests::{Client, Rng};
use serde_json::{Value, json};

use super::fixture::start;
use crate::access::auth::fixture as auth;

const USERS: [&str; 4] = ["dev", "gus", "mia", "sid"];
const ROLES: [&str; 3] = ["guest", "developer", "owner"];
const VISIBILITIES: [&str; 3] = ["private", "internal", "public"];

/// The platform always names this owner, who acts for the team.
const LEAD: &str = "olga";

/// What each party has last set.
#[derive(Debug, Default)]
struct Model {
    quota_gib: usize,
    owners: BTreeSet<&'static str>,
    platform_robots: BTreeSet<String>,
    visibility: &'static str,
    members: BTreeMap<&'static str, &'static str>,
    team_robots: BTreeSet<String>,
}

struct Run {
    name: String,
    rng: Rng,
    model: Model,
    admin: Client,
    lead: Client,
}

fn apply(client: &Client, query: &str, documents: &[Value]) -> Vec<Value> {
    let request = client.request("POST", &format!("/api/v1/apply?{query}"));
    let request = request.header("content-type", "application/json");
    let body = json!({ "resources": documents }).to_string();
    let mut response = request.body(body).send().expect(200).json();
    serde_json::from_value(response["results"].take()).expect("a list")
}

impl Run {
    fn pick(&mut self, from: &[&'static str]) -> &'static str {
        self.rng.pick(from).expect("a choice")
    }

    fn some_users(&mut self) -> Vec<&'static str> {
        Vec::from_iter(USERS.into_iter().filter(|_| self.rng.percent(40)))
    }

    /// Always has one robot, so that `prune` covers their kind.
    fn some_robots(&mut self, party: &str) -> BTreeSet<String> {
        let (first, count) = (self.rng.below(3), 1 + self.rng.below(2));
        BTreeSet::from_iter((first..first + count).map(|it| format!("{}+{party}{it}", self.name)))
    }

    fn with_robots(&self, mut project: Value, robots: &BTreeSet<String>) -> Vec<Value> {
        (project["kind"], project["name"]) = ("Project".into(), self.name.as_str().into());
        let grants = json!([{ "repository": self.name, "actions": ["pull"] }]);
        let robot = |name| json!({ "kind": "Robot", "name": name, "grants": grants });
        robots.iter().map(robot).chain([project]).collect()
    }

    fn apply_platform(&mut self) {
        self.model.quota_gib = 1 + self.rng.below(3);
        self.model.owners = self.some_users().into_iter().chain([LEAD]).collect();
        let owners = self.model.owners.iter();
        let project = json!({
            "delegated": true,
            "quota": format!("{}GiB", self.model.quota_gib),
            "members": Value::from_iter(owners.map(|it| json!({ "user": it, "role": "owner" }))),
        });
        self.model.platform_robots = self.some_robots("platform");
        let documents = self.with_robots(project, &self.model.platform_robots);
        apply(&self.admin, "prune=true", &documents);
    }

    fn apply_team(&mut self) {
        self.model.visibility = self.pick(&VISIBILITIES);
        let users = self.some_users().into_iter();
        self.model.members = users.map(|user| (user, self.pick(&ROLES))).collect();
        if self.rng.percent(30) {
            // Both parts then have the same owners.
            self.model.members.retain(|_, role| *role != "owner");
            let owners = self.model.owners.iter().map(|owner| (*owner, "owner"));
            self.model.members.extend(owners);
        }
        let members = self.model.members.iter();
        let members = members.map(|(user, role)| json!({ "user": user, "role": role }));
        let mut project = json!({
            "visibility": self.model.visibility,
            "members": Value::from_iter(members),
        });
        if self.rng.percent(30) {
            project["quota"] = "2GiB".into();
        }
        self.model.team_robots = self.some_robots("team");
        let documents = self.with_robots(project, &self.model.team_robots);
        if self.rng.percent(50) {
            apply(&self.lead, "prune=true", &documents);
        } else {
            let query = format!("prune=true&as_team={}", self.name);
            apply(&self.admin, &query, &documents);
        }
    }

    fn get(&self, path: &str) -> Value {
        let path = format!("/api/v1/{path}");
        self.admin.get(&path).expect(200).json()
    }

    fn project(&self) -> Value {
        self.get(&format!("projects/{}", self.name))
    }

    fn robots(&self) -> Vec<Value> {
        let mut page = self.get(&format!("robots?project={}", self.name));
        serde_json::from_value(page["items"].take()).expect("a list")
    }

    fn apply_export(&mut self) {
        let mut documents = self.robots();
        documents.push(self.project());
        if self.rng.percent(70) {
            for document in &mut documents {
                document.as_object_mut().expect("a map").remove("version");
            }
        }
        let client = [&self.admin, &self.lead][self.rng.below(2)];
        for result in apply(client, "prune=true", &documents) {
            assert!(
                result["effect"] == "unchanged" && result["is_partial"] == false,
                "{result}"
            );
        }
    }

    /// Deletes the project, and applies its export.
    fn recreate(&mut self) {
        let mut documents = self.robots();
        documents.push(self.project());
        for document in &mut documents {
            document.as_object_mut().expect("a map").remove("version");
        }
        let path = format!("/api/v1/projects/{}", self.name);
        self.admin.request("DELETE", &path).send().expect(200);
        for result in apply(&self.admin, "", &documents) {
            assert!(
                result["effect"] == "created" && result["is_partial"] == false,
                "{result}"
            );
        }
        // An export lists each member once, with the higher role.
        let Model {
            members, owners, ..
        } = &mut self.model;
        members.retain(|user, role| *role == "owner" || !owners.contains(user));
    }

    /// Gives a user another role, or none, as the members page does.
    fn edit(&mut self) {
        let (user, role) = (self.pick(&USERS), self.pick(&["guest", "developer", ""]));
        let mut project = self.project();
        let members = project["members"].as_array_mut().expect("a list");
        members.retain(|member| member["user"] != user);
        self.model.members.remove(user);
        if !role.is_empty() {
            members.push(json!({ "user": user, "role": role }));
            self.model.members.insert(user, role);
        }
        let needs_admin = self.model.owners.remove(user);
        let is_admin = needs_admin || self.rng.percent(50);
        let client = if is_admin { &self.admin } else { &self.lead };
        apply(client, "", &[project]);
    }

    fn check(&self, context: &str) {
        let (model, project) = (&self.model, self.project());
        let mut roles = model.members.clone();
        roles.extend(model.owners.iter().map(|owner| (*owner, "owner")));
        let expected = json!({
            "quota": format!("{}GiB", model.quota_gib),
            "visibility": model.visibility,
            "members": Vec::from_iter(roles),
            "robots": &model.platform_robots | &model.team_robots,
        });
        let members = project["members"].as_array().expect("a list").iter();
        let found = json!({
            "quota": project["quota"],
            "visibility": project["visibility"],
            "members": Value::from_iter(members.map(|it| json!([it["user"], it["role"]]))),
            "robots": Value::from_iter(self.robots().iter().map(|it| it["name"].clone())),
        });
        assert_eq!(found, expected, "{context}: {model:?}");
    }
}

#[test]
fn the_project_depends_only_on_the_latest_two_parts() {
    let registry = start();
    for seed in 1..=5 {
        let mut run = Run {
            name: format!("lab{seed}"),
            rng: Rng::new(seed),
            model: Model {
                visibility: "private",
                ..Model::default()
            },
            admin: auth::user(&registry, "root"),
            lead: auth::user(&registry, LEAD),
        };
        run.apply_platform();
        for step in 0..75 {
            match run.rng.below(5) {
                0 => run.apply_platform(),
                1 => run.apply_team(),
                2 => run.apply_export(),
                3 => run.recreate(),
                _ => run.edit(),
            }
            run.check(&format!("seed {seed}, step {step}"));
        }
    }
}
