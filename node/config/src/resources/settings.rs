//! The kinds that have the keys of a file setting: `Webhook`, `Upstream` and `ReplicationRule`.
//!
//! Their keys are stored as JSON. The readers of the file validate it, and turn it into the same
//! types as the file's settings.

mod declared;
mod json;
pub mod secrets;

use std::sync::LazyLock;
use std::time::Duration;

use roadstead_cluster::resources::{is_within, project_of};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Part, Settings};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub use self::declared::Declared;
use super::{Format, Header, Keeper, NoFields, Parts, read_fields, validate_owned_name};
use crate::reading::schema::Key;
use crate::reading::tree::{Node, Origin, Value};
use crate::reading::{As, Place, Report, schema, tree, typed, yaml};
use crate::sections::exchange::notifications;
use crate::sections::exchange::notifications::Endpoint;
use crate::sections::exchange::proxy::UpstreamKeys;
use crate::sections::exchange::remote::is_set;
use crate::values::ca;
use crate::{Direction, Proxy, ReplicationRule, Upstream, Webhook};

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

/// The key that names a command on the node, which a resource cannot have.
const EXEC: &str = "exec";

/// The file setting that a kind corresponds to.
struct Setting {
    /// The keys in the configuration file.
    in_file: &'static Key,
    /// The key there that holds the resource's name.
    name_key: &'static str,
    /// The keys that are stored.
    stored: Key,
    /// The keys of a document that are not.
    header: &'static Key,
    document: Key,
}

#[derive(Deserialize, JsonSchema)]
struct Kept {
    /// Who keeps it in a delegated project: `platform` or `team`.
    #[serde(with = "As::<Option<Keeper>>")]
    part: Option<Part>,
}

static ENDPOINT: LazyLock<Setting> = LazyLock::new(|| Setting::new::<Endpoint, Kept>("name"));
static PREFIXED: LazyLock<Setting> =
    LazyLock::new(|| Setting::new::<UpstreamKeys, NoFields>("prefix"));
static RULE: LazyLock<Setting> =
    LazyLock::new(|| Setting::new::<ReplicationRule, NoFields>("name"));

pub(super) const WEBHOOK: Format = Format {
    keys: || &ENDPOINT.document,
    read: |at, name, _| {
        let header = at
            .node?
            .filtered(|key| ENDPOINT.header.keys().contains_key(key));
        let Kept { part } = read_fields(&Place::root(&header, at.report))?;
        let stored = ENDPOINT.read_document(at, name, read_webhook)?;
        Some(Spec::Webhook(Settings {
            part: part.unwrap_or_default().into(),
            ..stored
        }))
    },
    render,
    validate: |name, spec| Ok(webhook(name, json_of(spec)).map(drop)?),
};

pub(super) const UPSTREAM: Format = Format {
    keys: || &PREFIXED.document,
    read: |at, name, _| {
        PREFIXED
            .read_document(at, name, check_upstream)
            .map(Spec::Upstream)
    },
    render,
    validate: |name, spec| {
        Ok(PREFIXED
            .parse(name, json_of(spec), check_upstream)
            .map(drop)?)
    },
};

pub(super) const REPLICATION_RULE: Format = Format {
    keys: || &RULE.document,
    read: |at, name, _| {
        RULE.read_document(at, name, read_rule)
            .map(Spec::ReplicationRule)
    },
    render,
    validate: |name, spec| Ok(rule(name, json_of(spec)).map(drop)?),
};

fn settings(json: String) -> Settings {
    Settings {
        json,
        ..Settings::default()
    }
}

/// Returns the keys of a resource of one of these kinds.
pub fn of(spec: &Spec) -> Option<&Settings> {
    match spec {
        Spec::Webhook(it) | Spec::Upstream(it) | Spec::ReplicationRule(it) => Some(it),
        _ => None,
    }
}

/// Like [`of`], for a change.
pub fn of_mut(spec: &mut Spec) -> Option<&mut Settings> {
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
    if let Some(part) = of(spec).and_then(|settings| Parts::name(&settings.part())) {
        keys.insert("part".to_owned(), part.into());
    }
    keys.into()
}

/// Returns the keys of a request in the form that is stored, with their secrets still in place.
pub fn normalize(name: &str, spec: &Spec) -> Result<Settings, String> {
    let json = json_of(spec);
    Ok(match spec {
        Spec::Webhook(_) => settings(ENDPOINT.parse(name, json, read_webhook)?.0),
        Spec::Upstream(_) => settings(PREFIXED.parse(name, json, check_upstream)?.0),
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
pub fn webhook(name: &str, json: &str) -> Result<Option<Webhook>, String> {
    Ok(ENDPOINT.parse(name, json, read_webhook)?.1)
}

/// Reads the keys of an upstream, and checks that it does not overlap the `others`.
pub fn upstream(
    name: &str,
    json: &str,
    defaults: &Proxy,
    others: &[Upstream],
) -> Result<Upstream, String> {
    let read = |at: &Place<'_>, name: &str| {
        Some(read_upstream(at, name)?.finish(at, Some(defaults), others))
    };
    Ok(PREFIXED.parse(name, json, read)?.1)
}

/// Reads the keys of a replication rule.
pub fn rule(name: &str, json: &str) -> Result<ReplicationRule, String> {
    Ok(RULE.parse(name, json, read_rule)?.1)
}

impl Setting {
    fn new<T: JsonSchema + 'static, H: JsonSchema + 'static>(name_key: &'static str) -> Self {
        let (in_file, header) = (schema::of::<T>(), schema::of::<Header<H>>());
        let mut keys = in_file.keys().clone();
        keys.retain(|name, _| name != name_key && name != EXEC);
        let stored = Key::section(keys.clone());
        keys.extend(header.keys().clone());
        Self {
            in_file,
            name_key,
            stored,
            header,
            document: Key::section(keys),
        }
    }

    /// Checks a document with `read`, and returns the keys that are stored.
    fn read_document<T>(
        &self,
        at: &Place<'_>,
        name: &str,
        read: impl FnOnce(&Place<'_>, &str) -> Option<T>,
    ) -> Option<Settings> {
        let rest = at
            .node?
            .filtered(|key| !self.header.keys().contains_key(key));
        Some(settings(self.read(&rest, name, at.report, read)?.0))
    }

    /// Like [`Self::read`], for keys that are stored or came in a request.
    fn parse<T>(
        &self,
        name: &str,
        json: &str,
        read: impl FnOnce(&Place<'_>, &str) -> Option<T>,
    ) -> Result<(String, T), String> {
        let report = Report::new(Some(String::new()));
        let node = yaml::parse(json, &|_| Origin::Whole, &report);
        let found = node.and_then(|node| self.read(&node, name, &report, read));
        let (found, _) = report.close_with(found).map_err(|error| {
            let problems = error.problems().iter();
            Vec::from_iter(problems.map(|it| it.trim_start_matches(": "))).join("; ")
        })?;
        Ok(found)
    }

    /// Reads the keys with `read`, and returns them as JSON too.
    fn read<T>(
        &self,
        node: &Node,
        name: &str,
        report: &Report,
        read: impl FnOnce(&Place<'_>, &str) -> Option<T>,
    ) -> Option<(String, T)> {
        let (at, keys) = (Place::root(node, report), json::of(node, &self.stored));
        let json = keys.to_string();
        if json.len() > JSON_BYTES_MAX {
            at.error(format!("the keys have more than {JSON_BYTES_MAX} bytes"));
        }
        if at.is_written(EXEC) {
            at.refuse(
                EXEC,
                "names a command, which only the configuration file may do",
            );
        }
        if keys["ca"].as_str().is_some_and(|text| !ca::is_inline(text)) {
            at.refuse(
                "ca",
                "must be PEM text; only the configuration file may name a file",
            );
        }
        if node
            .get(self.name_key)
            .is_some_and(|it| it.text() != Some(name))
        {
            at.refuse(self.name_key, "differs from the name; remove it");
        }
        Some((json, read(&at, name)?))
    }

    /// Reads the keys into the type of the file's setting.
    fn decode<T: DeserializeOwned>(&self, at: &Place<'_>, name: &str) -> Option<T> {
        let stored = at.node?.filtered(|key| key != self.name_key && key != EXEC);
        let mut fields = typed::to_fields(&Place::root(&stored, at.report), &self.stored)?;
        *typed::field(&mut fields, &self.in_file.keys()[self.name_key]) = name.into();
        typed::decode(at, &fields)
    }
}

/// The inner value is `None` for a disabled webhook, whose keys must still be valid.
fn read_webhook(at: &Place<'_>, name: &str) -> Option<Option<Webhook>> {
    validate_owned_name("webhook", name)
        .map_err(|reason| at.error(reason))
        .ok()?;
    let keys: Endpoint = ENDPOINT.decode(at, name)?;
    let is_disabled = keys.disabled;
    let webhook = keys.finish(at, &notifications::all_actions());
    if webhook.url.authority().contains('@') || webhook.url.fragment().is_some() {
        let problem = "must not contain credentials or a fragment; put credentials in `headers`";
        at.refuse("url", problem);
    }
    if let Some(project) = project_of(Kind::Webhook, name) {
        check_project_webhook(at, project, &webhook);
    }
    Some((!is_disabled).then_some(webhook))
}

fn check_project_webhook(at: &Place<'_>, project: &str, webhook: &Webhook) {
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
            at.refuse(key, format!("must be {bound} in a project"));
        }
    }
    for header in &webhook.headers {
        if RESERVED_HEADERS.contains(&header.name.to_lowercase().as_str()) {
            let problem = format!("must not set {} in a project", header.name);
            at.refuse("headers", problem);
        }
    }
    let mut globs = webhook.repositories.iter().map(|it| it.as_str());
    if let Some(glob) = globs.find(|it| !is_within(it, project)) {
        let problem = format!(
            "has {glob}, which is outside the project; use full names, such as {project}/{glob}"
        );
        at.refuse("repositories", problem);
    }
}

fn read_upstream(at: &Place<'_>, name: &str) -> Option<UpstreamKeys> {
    if name.parse::<RepositoryName>().is_err() {
        at.error("name must be a repository prefix without a final slash, such as docker.io");
        return None;
    }
    require_whole_login(at);
    PREFIXED.decode(at, name)
}

fn check_upstream(at: &Place<'_>, name: &str) -> Option<Upstream> {
    Some(read_upstream(at, name)?.finish(at, None, &[]))
}

fn read_rule(at: &Place<'_>, name: &str) -> Option<ReplicationRule> {
    require_whole_login(at);
    RULE.decode(at, name)
        .inspect(|rule: &ReplicationRule| rule.check(at))
}

/// The file only warns of half a login, as Distribution's templates contain such.
fn require_whole_login(at: &Place<'_>) {
    for (key, other) in [("username", "password"), ("password", "username")] {
        if is_set(at, key) && !is_set(at, other) {
            at.refuse(key, format!("needs {other}"));
        }
        // The file takes `no` and `off` for an unset value.
        let value = at.at(key).node.map(|node| &node.value);
        if matches!(value, Some(Value::Scalar(it)) if it.kind == tree::Kind::Boolean(false)) {
            at.refuse(key, "is a boolean; put it in quotes");
        }
    }
}
