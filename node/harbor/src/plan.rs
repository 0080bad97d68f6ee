//! Translates Harbor's settings to resource documents and a report.
//!
//! Where a translation is inexact, it grants less and keeps more than Harbor did. What it cannot
//! translate costs a line in the report, and never the rest of the plan.

mod leftovers;
mod members;
mod patterns;
mod policy;
mod remotes;
mod report;
mod retention;
mod robots;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};

use roadstead_cluster::resources::kind_name;
use roadstead_config::policy_document::{block, prune};
use roadstead_config::resources;
use roadstead_config::resources::fields;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource};
use serde_json::{Value, json};
use url::Url;

pub(crate) use self::report::Report;
pub use self::report::Topic;
pub use self::webhooks::Candidate;
use crate::api::printable;
use crate::claims;
use crate::claims::{Claim, Here};
use crate::findings::CHARTS;
use crate::hashes::Hashes;
use crate::limits::{DESCRIPTION_BYTES_MAX, FILE_BYTES};
use crate::settings::{ProjectSettings, Source};

const INVALID: &str =
    "These are not valid here. Create them by hand, under another name if necessary.";

/// What a plan is made from.
pub struct Inputs<'a> {
    pub source: &'a Source,
    pub here: &'a Here,
    pub hashes: &'a Hashes,
    pub now_unix: i64,
    /// A public key whose private key nobody has.
    pub placeholder_key: &'a str,
    pub project_robots_max: usize,
}

/// A document that the parser of `apply` has accepted.
#[derive(Debug, Clone)]
pub struct Document {
    pub(crate) kind: Kind,
    pub resource: Resource,
    yaml: String,
}

impl Document {
    fn new(kind: Kind, name: &str, fields: Value) -> Result<Self, String> {
        let yaml = to_yaml(kind, name, fields);
        let parsed = resources::parse("plan", yaml.as_bytes(), None).map_err(|error| {
            let first = error.problems().first().map_or("", String::as_str);
            first.split_once(": ").map_or(first, |it| it.1).to_owned()
        })?;
        let resource = parsed.documents.into_iter().find_map(|it| it.resource);
        // The reader trims text, which must not turn one name into another.
        match resource.filter(|it| it.name == name) {
            Some(resource) => Ok(Self {
                kind,
                resource,
                yaml,
            }),
            None => Err("the name is invalid".to_owned()),
        }
    }
}

fn to_yaml(kind: Kind, name: &str, mut fields: Value) -> String {
    prune(&mut fields);
    if kind == Kind::Upstream {
        // Harbor selects a cache by its prefix alone, and two may have the same remote.
        fields["namespaces"] = json!([]);
    }
    format!(
        "kind: {}\nname: {}\n{}",
        kind_name(kind),
        json!(name),
        block(&fields, 0)
    )
}

#[derive(Debug, Default)]
pub struct Plan {
    /// The content of each file, by its path in the plan.
    pub files: BTreeMap<String, String>,
    /// The number of documents of each kind. A project counts once.
    pub counts: BTreeMap<Kind, usize>,
    pub report: Report,
    /// Webhooks that the node has yet to accept.
    pub webhooks: Vec<Candidate>,
    /// The accounts that Harbor has changed since their hashes were exported.
    pub stale_hashes: Vec<String>,
    names: BTreeSet<(Kind, String)>,
}

impl Plan {
    /// Adds a document to the stage of its kind.
    pub fn add(&mut self, document: &Document) {
        let stem = match document.kind {
            Kind::Project => "access/projects",
            Kind::Upstream => "access/upstreams",
            Kind::User | Kind::Group => "access/users",
            Kind::Robot => "access/robots",
            Kind::Webhook => "rules/webhooks",
            Kind::ReplicationRule | Kind::Unspecified => "rules/replication",
        };
        self.append(stem, &document.yaml);
        *self.counts.entry(document.kind).or_default() += 1;
        self.names
            .insert((document.kind, document.resource.name.clone()));
    }

    /// Appends to the first file of a series that is not full.
    fn append(&mut self, stem: &str, yaml: &str) {
        let (mut path, mut number) = (format!("{stem}.yaml"), 1);
        while self
            .files
            .get(&path)
            .is_some_and(|it| it.len() >= FILE_BYTES)
        {
            number += 1;
            path = format!("{stem}-{number}.yaml");
        }
        let text = self.files.entry(path).or_default();
        text.push_str(if text.is_empty() { "" } else { "---\n" });
        text.push_str(yaml);
    }

    /// Names the files that must not be shared. Any webhook's URL may be a secret, as Slack's is.
    pub fn report_secrets(&mut self) {
        let advice = "These files contain secrets. Keep them out of Git, and delete them and the export of hashes after the switch.";
        for (path, text) in &self.files {
            let what = if path.starts_with("rules/webhooks") {
                "the URLs of webhooks"
            } else if text.contains("\nsecrethash:") || text.contains("\npasswordhash:") {
                "hashes"
            } else {
                continue;
            };
            self.report
                .add(Topic::Action, advice, format!("{path}: {what}"));
        }
    }

    pub fn has(&self, kind: Kind, name: &str) -> bool {
        self.names.contains(&(kind, name.to_owned()))
    }
}

struct Planner<'a> {
    inputs: &'a Inputs<'a>,
    source: &'a Source,
    /// Ends each description, so that a plan leaves alone what came from another Harbor.
    site: String,
    /// The projects that are imported, by name.
    projects: BTreeMap<&'a str, &'a ProjectSettings>,
    plan: Plan,
}

pub fn make(inputs: &Inputs<'_>) -> Plan {
    let administrator = inputs.source.users.get(&members::ADMINISTRATOR);
    let mut planner = Planner {
        inputs,
        source: inputs.source,
        site: claims::site(administrator.map_or("", |it| it.creation_time.as_str())),
        projects: BTreeMap::new(),
        plan: Plan::default(),
    };
    for settings in &inputs.source.projects {
        if planner.admit(settings) {
            planner.projects.insert(&settings.project.name, settings);
        }
    }
    let users = planner.users();
    let mut robots = planner.robots();
    for (name, settings) in planner.projects.clone() {
        let stored = inputs
            .here
            .get(Kind::Project, name)
            .and_then(|it| it.spec.as_ref());
        if matches!(stored, Some(Spec::Project(it)) if it.is_delegated) {
            let advice = "These projects were delegated after their import, so their teams keep the members and the policy.";
            planner.note(Topic::Conflict, advice, format!("project {name}"));
            continue;
        }
        planner.access(settings, &users, robots.remove(name).unwrap_or_default());
        planner.rules(settings);
        planner.webhooks(settings);
    }
    planner.replications();
    planner.leftovers();
    planner.remarks();
    planner.plan
}

impl Planner<'_> {
    fn note(&mut self, topic: Topic, advice: &'static str, subject: impl AsRef<str>) {
        self.plan.report.add(topic, advice, subject);
    }

    fn check_hash(&mut self, hash: Option<&str>, update_time: &str, login: &str) {
        if hash.is_some() && self.inputs.hashes.predate(update_time) {
            self.plan.stale_hashes.push(printable(login));
        }
    }

    /// Validates a new document, and reports it if it is invalid.
    fn document(
        &mut self,
        kind: Kind,
        name: &str,
        mut fields: Value,
        subject: &str,
    ) -> Option<Document> {
        // Only a plan that has seen the disabled resource enables it, so an earlier one cannot.
        let stored = self.inputs.here.get(kind, name);
        if stored.is_some_and(|stored| resources::fields(stored)["disabled"] == true)
            && fields["disabled"].is_null()
        {
            fields["disabled"] = false.into();
        }
        let document = if self.plan.has(kind, name) {
            Err("the plan has another of this name".to_owned())
        } else {
            Document::new(kind, name, fields)
        };
        let report =
            |reason| self.note(Topic::LeftOut, INVALID, format!("{subject:.128}: {reason}"));
        document.map_err(report).ok()
    }

    /// Decides whether a project is imported, and adds the upstream of a proxy cache.
    fn admit(&mut self, settings: &ProjectSettings) -> bool {
        let name = &settings.project.name;
        let subject = format!("project {name}");
        // The name is also that of a file.
        if name.contains('/') {
            self.note(Topic::LeftOut, INVALID, subject);
            return false;
        }
        if self
            .document(Kind::Project, name, json!({}), &subject)
            .is_none()
        {
            return false;
        }
        if let Claim::InUse(reason) = self.inputs.here.project(&settings.project) {
            let advice = "These projects are left out with their images, robots and rules. Free the name and plan again. To merge one instead, give a project here the description that is shown; the next plan then replaces its members and rules.";
            let mark = claims::project_mark(&settings.project);
            self.note(
                Topic::Conflict,
                advice,
                format!("{subject}: {reason}; description: {mark}"),
            );
            return false;
        }
        !settings.project.is_proxy_cache() || self.upstream(settings)
    }

    /// Returns whether an account's name is free or was imported, and reports it otherwise. A robot
    /// that `has_new_secret` replaces its predecessor in Harbor. A user never does, because it would
    /// inherit tokens that may be another person's.
    fn claim(
        &mut self,
        kind: Kind,
        name: &str,
        login: &str,
        mark: &str,
        has_new_secret: bool,
    ) -> bool {
        let Claim::InUse(reason) = self.inputs.here.account(kind, name, login, mark) else {
            return true;
        };
        let stored = self.inputs.here.get(kind, name);
        let advice = if !stored.is_some_and(|it| claims::is_from(it, &self.site)) {
            "These accounts are left out, and so is their access. If the account here is the same one, grant it that access by hand."
        } else if has_new_secret {
            let advice = "Harbor has deleted these robots and created them again. They get the new secret and rights.";
            self.note(Topic::Difference, advice, format!("robot {login}"));
            return true;
        } else {
            "Harbor has deleted these accounts and created them again, so the ones here are disabled. Delete them here, and plan again with --hashes. Apply each such user once with `disabled: false`."
        };
        let kind = kind_name(kind).to_lowercase();
        self.note(Topic::Conflict, advice, format!("{kind} {login}: {reason}"));
        false
    }

    /// Returns whether no webhook, upstream or rule has this name. One that has is never replaced,
    /// because it may have been given a secret since an earlier plan.
    fn is_new(&mut self, kind: Kind, name: &str, url: &Url, subject: &str) -> bool {
        let Some(stored) = self.inputs.here.get(kind, name).map(fields) else {
            return true;
        };
        if has_destination(&stored, url) {
            let advice = "These exist here with the same destination, and stay as they are. To import one again, delete it first.";
            self.note(Topic::Difference, advice, subject);
        } else {
            let advice = "These names belong to settings with another destination. If the destination has changed in Harbor, delete them here and plan again. Otherwise, create Harbor's under other names.";
            self.note(Topic::Conflict, advice, subject);
        }
        false
    }

    /// Reports a setting from an earlier plan that still lacks the credentials for `url`.
    fn check_credentials(&mut self, kind: Kind, name: &str, url: &Url, subject: &str) {
        let keys = ["username", "exec", "headers"];
        let stored = self.inputs.here.get(kind, name).map(fields);
        let stored = stored.filter(|stored| has_destination(stored, url));
        if stored.is_some_and(|stored| keys.iter().all(|key| stored[*key].is_null())) {
            let advice = "These have credentials in Harbor, and still none here. Export each with `roadstead get KIND NAME --output yaml`, add `username` and `password` (for a webhook, `headers` and `disabled: false`), and apply it.";
            self.note(Topic::Action, advice, subject);
        }
    }

    /// Reports what concerns Harbor or this registry as a whole.
    fn remarks(&mut self) {
        let source = self.source;
        for name in &source.vanished {
            let advice = "These were deleted in Harbor while it was read.";
            self.note(Topic::Difference, advice, format!("project {name}"));
        }
        for chart in source.projects.iter().flat_map(|it| &it.charts) {
            self.note(Topic::Action, CHARTS, chart);
        }
        if self.inputs.hashes.is_undated() {
            let advice = "This file has no `time` row, so a copy of an old export would pass and keep withdrawn secrets. Export the hashes with the query in the guide, and plan again.";
            self.note(Topic::Action, advice, "the export of hashes");
        }
        self.stale_secrets();
        let advice = "These also apply to the imported projects and accounts. Check that they grant and remove no more than you want.";
        self.note(
            Topic::Action,
            advice,
            "the `access` rules of the configuration",
        );
        self.note(
            Topic::Action,
            advice,
            "the global policy, which `roadstead policy show` prints",
        );
        let advice = "These are never imported. Where Roadstead has the feature, set it in the configuration.";
        for subject in [
            "labels, pull counts, scan results and the audit log",
            "scanners, preheating, and the schedules of scans and garbage collection",
            "who may create projects, their default quota, self-registration and the banner",
        ] {
            self.note(Topic::LeftOut, advice, subject);
        }
    }
}

/// Returns whether the fields of a webhook, upstream or rule name the origin of `url`.
fn has_destination(fields: &Value, url: &Url) -> bool {
    let text = fields["url"].as_str().or(fields["remoteurl"].as_str());
    let stored = text.and_then(|text| Url::parse(text).ok());
    stored.is_some_and(|stored| stored.origin() == url.origin())
}

/// Joins Harbor's text and the mark of the import into one line.
fn description(text: &str, mark: &str, site: &str) -> String {
    let is_break = |it: char| {
        it.is_whitespace() || it.is_control() || matches!(it, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
    };
    let mut line = Vec::from_iter(text.split(is_break).filter(|it| !it.is_empty())).join(" ");
    while line.len() > DESCRIPTION_BYTES_MAX {
        line.pop();
    }
    // Harbor's text must not pass for the mark of another account.
    let line = line.replace("Harbor (", "Harbor(");
    if line.is_empty() {
        format!("{mark} {site}")
    } else {
        format!("{line} - {mark} {site}")
    }
}

/// Turns Harbor's free-form name into one of lowercase letters, digits and dashes.
fn slug(text: &str, id: i64) -> String {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"._".contains(it));
    let words = Vec::from_iter(words.filter(|it| !it.is_empty()))
        .join("-")
        .to_lowercase();
    match words.trim_start_matches(['.', '_', '-']) {
        "" => format!("harbor-{id}"),
        words if words == text && words.len() <= 40 => words.to_owned(),
        // The ID keeps apart two names that differ only in what was removed.
        words => format!("{words:.40}-{id}"),
    }
}
