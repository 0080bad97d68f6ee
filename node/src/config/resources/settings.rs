//! The kinds that have the keys of a file setting: `Webhook`, `Upstream` and `ReplicationRule`.
//!
//! Their keys are stored as JSON. The readers of the file validate it, and turn it into the same
//! types as the file's settings.

mod declared;
mod json;
pub(crate) mod secrets;

use std::time::Duration;

use roadstead_cluster::resources::{is_within, project_of};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Settings};

pub(crate) use self::declared::Declared;
use super::{Format, KIND, NAME, PART, VERSION, part, part_name, validate_owned_name};
use crate::config::error::Report;
use crate::config::reader::Section;
use crate::config::remote::{invalid, is_set};
use crate::config::schema::Key;
use crate::config::tree::{self, Entry, Node, Origin, Scalar, Value};
use crate::config::{
    Direction, Proxy, ReplicationRule, Upstream, Webhook, ca, notifications, proxy, replication,
    yaml,
};

/// Bytes of the keys of one resource, including its secrets.
const JSON_BYTES_MAX: usize = 16 << 10;

/// Bounds of a project's webhook, so that it cannot flood a destination.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// Headers that select the server or delimit the request.
const RESERVED_HEADERS: [&str; 6] = [
    "connection",
    "content-length",
    "host",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The file setting that a kind corresponds to.
struct Setting {
    keys: &'static [Key],
    /// The key of the setting that holds the resource's name.
    name_key: &'static str,
}

const ENDPOINT: Setting = Setting {
    keys: notifications::ENDPOINT,
    name_key: "name",
};

const PREFIXED: Setting = Setting {
    keys: proxy::UPSTREAM,
    name_key: "prefix",
};

const RULE: Setting = Setting {
    keys: replication::RULE,
    name_key: "name",
};

pub(super) const WEBHOOK: Format = Format {
    keys: &[KIND, NAME, VERSION, PART],
    read: |section, name, _| {
        let part = part(section).into();
        let (json, _) = ENDPOINT.read(section, name, |it| read_webhook(it, name));
        Spec::Webhook(Settings {
            part,
            ..settings(json)
        })
    },
    render,
    validate: |name, spec| webhook(name, json_of(spec)).map(drop),
};

pub(super) const UPSTREAM: Format = Format {
    keys: &[KIND, NAME, VERSION],
    read: |section, name, _| {
        let (json, _) = PREFIXED.read(section, name, |it| read_upstream(it, name, None, &[]));
        Spec::Upstream(settings(json))
    },
    render,
    validate: |name, spec| {
        let read = |it: &mut Section<'_>| read_upstream(it, name, None, &[]);
        PREFIXED.parse(name, json_of(spec), read).map(drop)
    },
};

pub(super) const REPLICATION_RULE: Format = Format {
    keys: &[KIND, NAME, VERSION],
    read: |section, name, _| Spec::ReplicationRule(settings(RULE.read(section, name, read_rule).0)),
    render,
    validate: |name, spec| rule(name, json_of(spec)).map(drop),
};

/// The key that names a command on the node, which a resource cannot have.
const EXEC: &str = "exec";

/// Returns the keys that a kind's documents have besides those of its `Format`.
pub(super) fn keys(kind: Kind) -> Vec<&'static Key> {
    let setting = match kind {
        Kind::Webhook => &ENDPOINT,
        Kind::Upstream => &PREFIXED,
        Kind::ReplicationRule => &RULE,
        _ => return Vec::new(),
    };
    let keys = setting.keys.iter();
    keys.filter(|key| key.name != setting.name_key && key.name != EXEC)
        .collect()
}

fn settings(json: String) -> Settings {
    Settings {
        json,
        ..Settings::default()
    }
}

/// Returns the keys of a resource of one of these kinds.
pub(crate) fn of(spec: &Spec) -> Option<&Settings> {
    match spec {
        Spec::Webhook(it) | Spec::Upstream(it) | Spec::ReplicationRule(it) => Some(it),
        _ => None,
    }
}

/// Like [`of`], for a change.
pub(crate) fn of_mut(spec: &mut Spec) -> Option<&mut Settings> {
    match spec {
        Spec::Webhook(it) | Spec::Upstream(it) | Spec::ReplicationRule(it) => Some(it),
        _ => None,
    }
}

fn json_of(spec: &Spec) -> &str {
    of(spec).map_or("", |it| &it.json)
}

fn render(spec: &Spec) -> serde_json::Value {
    let mut keys: serde_json::Map<_, _> = serde_json::from_str(json_of(spec)).unwrap_or_default();
    if let Some(part) = of(spec).and_then(|settings| part_name(settings.part())) {
        keys.insert(PART.name.to_owned(), part.into());
    }
    keys.into()
}

/// Returns the keys of a request in the form that is stored, with their secrets still in place.
pub(crate) fn normalize(name: &str, spec: &Spec) -> Result<Settings, String> {
    let json = json_of(spec);
    Ok(match spec {
        Spec::Webhook(_) => settings(ENDPOINT.parse(name, json, |it| read_webhook(it, name))?.0),
        Spec::Upstream(_) => {
            let read = |it: &mut Section<'_>| read_upstream(it, name, None, &[]);
            settings(PREFIXED.parse(name, json, read)?.0)
        }
        _ => {
            let (json, rule) = RULE.parse(name, json, read_rule)?;
            Settings {
                is_push: rule.direction == Direction::Push,
                follows_events: rule.follows_events(),
                ..settings(json)
            }
        }
    })
}

/// Reads the keys of a webhook. Returns `None` if it is disabled.
pub(crate) fn webhook(name: &str, json: &str) -> Result<Option<Webhook>, String> {
    Ok(ENDPOINT.parse(name, json, |it| read_webhook(it, name))?.1)
}

/// Reads the keys of an upstream, and checks that it does not overlap the `others`.
pub(crate) fn upstream(
    name: &str,
    json: &str,
    defaults: &Proxy,
    others: &[Upstream],
) -> Result<Upstream, String> {
    let read = |it: &mut Section<'_>| read_upstream(it, name, Some(defaults), others);
    Ok(PREFIXED.parse(name, json, read)?.1)
}

/// Reads the keys of a replication rule.
pub(crate) fn rule(name: &str, json: &str) -> Result<ReplicationRule, String> {
    Ok(RULE.parse(name, json, read_rule)?.1)
}

impl Setting {
    /// Reads the rest of a document with `read`, and returns it as JSON too.
    fn read<T>(
        &self,
        document: &mut Section<'_>,
        name: &str,
        read: impl FnOnce(&mut Section<'_>) -> Option<T>,
    ) -> (String, Option<T>) {
        let (mut node, report) = (document.take_rest(), document.report());
        let origin = node.origin.clone();
        let keys = json::of(&node, self.keys, self.name_key);
        let names_file = keys["ca"].as_str().is_some_and(|text| !ca::is_inline(text));
        let json = keys.to_string();
        if json.len() > JSON_BYTES_MAX {
            let message = format!("the keys have more than {JSON_BYTES_MAX} bytes");
            report.error(&origin, message);
        }
        if let Value::Map(map) = &mut node.value {
            if let Some(entry) = map.remove(EXEC) {
                let message = "exec names a command, which only the configuration file may do";
                report.error(&entry.origin, message);
            }
            if names_file && let Some(entry) = map.remove("ca") {
                let message = "ca must be PEM text; only the configuration file may name a file";
                report.error(&entry.origin, message);
            }
            let value = Value::Scalar(Scalar::string(name));
            if let Some(entry) = map.remove(self.name_key)
                && !matches!(&entry.node.value, Value::Scalar(it) if it.text == name)
            {
                let message = format!("{} differs from the name; remove it", self.name_key);
                report.error(&entry.origin, message);
            }
            let node = Node {
                value,
                origin: origin.clone(),
            };
            map.put(self.name_key.to_owned(), Entry { origin, node });
        }
        let mut section = Section::document(&node, self.keys, report);
        section.hide(EXEC);
        (json, read(&mut section))
    }

    /// Like [`Self::read`], for keys that are stored or came in a request.
    fn parse<T>(
        &self,
        name: &str,
        json: &str,
        read: impl FnOnce(&mut Section<'_>) -> Option<T>,
    ) -> Result<(String, T), String> {
        let report = Report::new(Some(String::new()));
        let node = yaml::parse(json, &|_| Origin::Whole, &report);
        let found = node.as_ref().and_then(|node| {
            let (json, read) = self.read(&mut Section::root(node, &[], &report), name, read);
            Some((json, read?))
        });
        let error = report.into_error();
        let problems = error.problems().iter();
        let problems = Vec::from_iter(problems.map(|it| it.trim_start_matches(": ")));
        found
            .filter(|_| problems.is_empty())
            .ok_or_else(|| problems.join("; "))
    }
}

/// The inner value is `None` for a disabled webhook, whose keys must still be valid.
fn read_webhook(section: &mut Section<'_>, name: &str) -> Option<Option<Webhook>> {
    if let Err(reason) = validate_owned_name("webhook", name) {
        section.report().error(section.origin(), reason);
    }
    let is_disabled = section.boolean("disabled", false);
    let webhook = notifications::endpoint(section, &notifications::all_actions())?;
    if webhook.url.authority().contains('@') || webhook.url.fragment().is_some() {
        let problem = "must not contain credentials or a fragment; put credentials in `headers`";
        invalid(section, "url", problem);
    }
    if let Some(project) = project_of(Kind::Webhook, name) {
        check_project_webhook(section, project, &webhook);
    }
    Some((!is_disabled).then_some(webhook))
}

fn check_project_webhook(section: &mut Section<'_>, project: &str, webhook: &Webhook) {
    for (key, is_invalid, bound) in [
        ("timeout", webhook.timeout > TIMEOUT_MAX, "at most 30s"),
        ("backoff", webhook.backoff < BACKOFF_MIN, "at least 1s"),
        (
            "threshold",
            webhook.threshold > notifications::THRESHOLD,
            "at most 10",
        ),
    ] {
        if is_invalid {
            invalid(section, key, &format!("must be {bound} in a project"));
        }
    }
    for header in &webhook.headers {
        if RESERVED_HEADERS.contains(&header.name.to_lowercase().as_str()) {
            let problem = format!("must not set {} in a project", header.name);
            invalid(section, "headers", &problem);
        }
    }
    let mut globs = webhook.repositories.iter().map(|it| it.as_str());
    if let Some(glob) = globs.find(|it| !is_within(it, project)) {
        let problem = format!(
            "has {glob}, which is outside the project; use full names, such as {project}/{glob}"
        );
        invalid(section, "repositories", &problem);
    }
}

fn read_upstream(
    section: &mut Section<'_>,
    name: &str,
    defaults: Option<&Proxy>,
    others: &[Upstream],
) -> Option<Upstream> {
    if name.parse::<RepositoryName>().is_err() {
        let message = "name must be a repository prefix without a final slash, such as docker.io";
        section.report().error(section.origin(), message);
    }
    require_whole_login(section);
    let ttls = defaults.map_or(proxy::TTLS, |it| it.ttls);
    proxy::upstream(section, ttls, others)
}

fn read_rule(section: &mut Section<'_>) -> Option<ReplicationRule> {
    require_whole_login(section);
    replication::rule(section)
}

/// The file only warns of half a login, as Distribution's templates contain such.
fn require_whole_login(section: &mut Section<'_>) {
    for (key, other) in [("username", "password"), ("password", "username")] {
        if is_set(section, key) && !is_set(section, other) {
            invalid(section, key, &format!("needs {other}"));
        }
        // The file's reader takes `no` and `off` for an unset value.
        if section.node(key).is_some_and(
            |it| matches!(&it.value, Value::Scalar(it) if it.kind == tree::Kind::Boolean(false)),
        ) {
            invalid(section, key, "is a boolean; put it in quotes");
        }
    }
}
