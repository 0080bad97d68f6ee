//! Reads, validates and renders the documents of replicated resources.
//!
//! Each kind has a [`Format`]. The CLI reads files with it, and the node validates every resource
//! again, because gRPC clients send messages instead of documents.

mod accounts;
mod json_schema;
pub(crate) mod limits;
mod project;
pub(crate) mod settings;

use std::path::Path;

use prost::Message;
use roadstead_cluster::metadata::limits::RESOURCE_BYTES_MAX;
use roadstead_cluster::resources::{KINDS, kind_name, kind_of};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Document, Kind, Part, Resource};
use serde_json::{Value as Json, json};

pub(crate) use self::accounts::validate_owned_name;
pub(crate) use self::json_schema::{check_types, json_schema};
use self::limits::{DESCRIPTION_BYTES_MAX, FILE_BYTES_MAX};
pub(crate) use self::project::{
    ONLY_RETENTION, parse_role, parse_visibility, role_name,
    validate_policy as validate_project_policy, visibility_name,
};
use super::error::{ConfigError, Report};
use super::reader::{Section, expected};
use super::schema::Key;
pub(crate) use super::size::{bytes as parse_size, quota_warning, show as show_size};
use super::tree::{Node, Origin, Value};
use super::{mistakes, policy_document, text, yaml};

/// Begins the description of a project whose members only match with `usernameclaim: sub`.
pub(crate) const BY_SUBJECT: &str = "Users are named by their OIDC subject";

type Checked = Result<(), String>;

/// Tells the author of a pipeline which identities can manage a project.
pub(crate) const ROBOT_AS_OWNER: &str = "a robot cannot be an owner; in a pipeline, use a `workload:` \
    identity as an owner, an owner's personal token, or an administrator with `apply --as-team`";

/// The document of one kind.
struct Format {
    /// Includes [`KIND`], [`NAME`] and [`VERSION`].
    keys: &'static [Key],
    /// Takes the resource's name, and the directory of the document if it may name other files.
    read: fn(&mut Section<'_>, &str, Option<&Path>) -> Spec,
    /// Returns an object without the kind and the name. It may contain empty values.
    render: fn(&Spec) -> Json,
    validate: fn(&str, &Spec) -> Checked,
}

const KIND: Key = Key::string("kind", "The kind of resource.");
const NAME: Key = Key::string("name", "The name, which is unique within the kind.");
const VERSION: Key = Key::integer("version", "The version that the resource must have.");
const DESCRIPTION: Key = Key::string("description", "One line of text.");
const PART: Key = Key::string(
    "part",
    "Who keeps it in a delegated project: `platform` or `team`.",
);

fn format(kind: Kind) -> Option<&'static Format> {
    Some(match kind {
        Kind::Unspecified => return None,
        Kind::Project => &project::FORMAT,
        Kind::User => &accounts::USER,
        Kind::Group => &accounts::GROUP,
        Kind::Robot => &accounts::ROBOT,
        Kind::Webhook => &settings::WEBHOOK,
        Kind::Upstream => &settings::UPSTREAM,
        Kind::ReplicationRule => &settings::REPLICATION_RULE,
    })
}

/// Parses the name of a kind in any case, singular or plural.
pub(crate) fn parse_kind(text: &str) -> Option<Kind> {
    let text = text.replace('-', "").to_lowercase();
    let singular = text.strip_suffix('s').unwrap_or(&text);
    let mut kinds = KINDS.iter().copied();
    kinds.find(|kind| kind_name(*kind).eq_ignore_ascii_case(singular))
}

/// Lists the kinds, for error messages.
pub(crate) fn kind_names() -> String {
    Vec::from_iter(KINDS.iter().map(|kind| kind_name(*kind))).join(", ")
}

/// Checks one resource, without regard to others.
pub(crate) fn validate(resource: &Resource) -> Checked {
    let (Some(format), Some(spec)) = (format(kind_of(resource)), &resource.spec) else {
        return Err(format!("the kind must be one of {}", kind_names()));
    };
    if resource.encoded_len() > RESOURCE_BYTES_MAX {
        return Err(format!("it is larger than {RESOURCE_BYTES_MAX} bytes"));
    }
    (format.validate)(&resource.name, spec)
}

/// The contents of files of resources.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) documents: Vec<Document>,
    /// Each global policy, with where it is.
    pub(crate) policies: Vec<(String, Policy)>,
    /// What is valid, but probably a mistake.
    pub(crate) warnings: Vec<String>,
}

/// Reads all documents of a file. The error lists every problem with its line.
///
/// A policy may name key files relative to `directory`.
pub(crate) fn parse(
    file: &str,
    bytes: &[u8],
    directory: Option<&Path>,
) -> Result<Contents, ConfigError> {
    let report = Report::new(Some(file.to_owned()));
    let (mut documents, mut policies) = (Vec::new(), Vec::new());
    for tree in trees(bytes, &Origin::Line, &report) {
        let nodes = match &tree.value {
            Value::Null => &[],
            Value::List(items) => items.as_slice(),
            Value::Map(_) | Value::Scalar(_) => std::slice::from_ref(&tree),
        };
        for node in nodes {
            let origin = match node.origin {
                Origin::Line(line) => format!("{file}:{line}"),
                Origin::Whole | Origin::Variable(_) => file.to_owned(),
            };
            if let Some(sections) = policy_document::without_kind(node) {
                // A truncated file must not remove every protection.
                if sections.value == Node::empty_map(Origin::Whole).value {
                    report.error(
                        &node.origin,
                        "the policy has no section; write `retention: []` to remove all rules",
                    );
                }
                policies.push((
                    origin,
                    policy_document::read_global(&sections, directory, &report),
                ));
                continue;
            }
            let document = read(node, directory, &report);
            documents.extend(document.map(|it| Document { origin, ..it }));
        }
    }
    report.close().map(|warnings| Contents {
        documents,
        policies,
        warnings,
    })
}

/// Reads one document from a request. It cannot name files.
pub(crate) fn from_json(value: &Json) -> Result<Document, ConfigError> {
    let report = Report::new(Some("resource".to_owned()));
    let trees = trees(value.to_string().as_bytes(), &|_| Origin::Whole, &report);
    let document = trees.first().and_then(|tree| read(tree, None, &report));
    report.close().map(|_| document.unwrap_or_default())
}

/// Reads a project's policy from a request, with its warnings. It cannot name files.
pub(crate) fn policy_from_text(text: &str) -> Result<(Policy, Vec<String>), ConfigError> {
    let report = Report::new(Some("policy".to_owned()));
    let mut trees = trees(text.as_bytes(), &Origin::Line, &report);
    trees.retain(|tree| !tree.is_null());
    if let Some(second) = trees.get(1) {
        report.error(&second.origin, "a policy is one YAML document");
    }
    let policy = trees.first().map(|tree| {
        let mut root = Section::root(tree, policy_document::KEYS, &report);
        let policy = policy_document::read(&mut root, None);
        drop(root);
        mistakes::warn(tree, policy_document::KEYS, &report);
        policy
    });
    report
        .close()
        .map(|warnings| (policy.unwrap_or_default(), warnings))
}

fn trees(bytes: &[u8], origin: &dyn Fn(usize) -> Origin, report: &Report) -> Vec<Node> {
    if bytes.len() > FILE_BYTES_MAX {
        let message = format!("is larger than {FILE_BYTES_MAX} bytes");
        report.error(&Origin::Whole, message);
        return Vec::new();
    }
    let text = text::decode(bytes);
    let is_damaged = |line: &str| line.contains(char::REPLACEMENT_CHARACTER);
    if let Some(index) = text
        .lines()
        .position(is_damaged)
        .filter(|_| str::from_utf8(bytes).is_err())
    {
        let message = "contains invalid UTF-8; save the file as UTF-8";
        report.error(&origin(index + 1), message);
        return Vec::new();
    }
    yaml::parse_all(&without_surrogates(text), origin, report).unwrap_or_default()
}

/// JSON can escape a character as a surrogate pair, which YAML does not accept. Writes the strings of
/// a JSON text without such escapes, and keeps its lines.
fn without_surrogates(text: String) -> String {
    if !text.contains("\\u") || serde_json::from_str::<serde::de::IgnoredAny>(&text).is_err() {
        return text;
    }
    let (mut written, mut rest) = (String::new(), text.as_str());
    while let Some(start) = rest.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&rest[start..]).into_iter::<Json>();
        let Some(Ok(string)) = strings.next() else {
            break;
        };
        written += &rest[..start];
        written += &string.to_string();
        rest = &rest[start + strings.byte_offset()..];
    }
    written + rest
}

/// Returns `None` only after reporting a problem.
fn read(node: &Node, directory: Option<&Path>, report: &Report) -> Option<Document> {
    let written = match &node.value {
        Value::Map(map) => map.get("kind").map(|entry| &entry.node),
        _ => None,
    };
    let kind = written.and_then(|node| match &node.value {
        Value::Scalar(scalar) => parse_kind(&scalar.text),
        _ => None,
    });
    let Some(format) = kind.and_then(format) else {
        let found = written.map_or("missing".to_owned(), Node::describe);
        let message = format!("kind is {found}; expected one of {}, Policy", kind_names());
        report.error(&written.unwrap_or(node).origin, message);
        return None;
    };
    let problems = report.problem_count();
    let mut section = Section::document(node, format.keys, report);
    section.entry("kind");
    policy_document::require(&mut section, "name", "shop");
    let name = section.string("name", expected("a name", "shop"));
    let name = name.unwrap_or_default();
    let version = section.parsed("version", expected("a version", "7"), |it| it.parse().ok());
    let spec = Some((format.read)(&mut section, &name, directory));
    drop(section);
    let resource = Resource { name, spec };
    if report.problem_count() == problems
        && let Err(reason) = validate(&resource)
    {
        let kind = kind_name(kind_of(&resource));
        report.error(
            &node.origin,
            format!("{kind} {:.128}: {reason}", resource.name),
        );
    }
    let declared = format.keys.iter().chain(settings::keys(kind_of(&resource)));
    mistakes::warn(node, declared.clone(), report);
    let has_value = |key: &&Key| match &node.value {
        Value::Map(map) => map.get(key.name).is_some_and(|entry| !entry.node.is_null()),
        _ => false,
    };
    Some(Document {
        keys: Vec::from_iter(declared.filter(has_value).map(|key| key.name.to_owned())),
        resource: Some(resource),
        version,
        origin: String::new(),
    })
}

/// Returns the fields of a document other than its kind and name, without empty values.
pub(crate) fn fields(resource: &Resource) -> Json {
    let rendered = format(kind_of(resource)).zip(resource.spec.as_ref());
    let mut fields = rendered.map_or_else(|| json!({}), |(format, spec)| (format.render)(spec));
    // These are stored without empty values, except where one has a meaning.
    if resource.spec.as_ref().and_then(settings::of).is_none() {
        policy_document::prune(&mut fields);
    }
    fields
}

/// Returns a resource as a document in JSON.
pub(crate) fn to_json(resource: &Resource) -> Json {
    json_document(resource, fields(resource))
}

/// Returns a document in JSON that has a resource's kind and name, and these fields.
pub(crate) fn json_document(resource: &Resource, mut fields: Json) -> Json {
    fields["kind"] = kind_name(kind_of(resource)).into();
    fields["name"] = resource.name.as_str().into();
    fields
}

/// Like [`json_document`], in YAML.
pub(crate) fn yaml_document(resource: &Resource, fields: &Json) -> String {
    let (kind, name) = (kind_name(kind_of(resource)), json!(resource.name));
    let fields = policy_document::block(fields, 0);
    format!("kind: {kind}\nname: {name}\n{fields}")
}

fn part_name(part: Part) -> Option<&'static str> {
    match part {
        Part::Unspecified => None,
        Part::Platform => Some("platform"),
        Part::Team => Some("team"),
        Part::Both => Some("both"),
    }
}

/// Reads [`PART`].
fn part(section: &mut Section<'_>) -> Part {
    let parse = |text: &str| {
        let mut parts = [Part::Platform, Part::Team].into_iter();
        parts.find(|part| part_name(*part) == Some(text))
    };
    let part = section.parsed("part", expected("platform or team", "team"), parse);
    part.unwrap_or_default()
}

/// Reads the description, which may be empty.
fn description(section: &mut Section<'_>) -> String {
    match section.node("description").map(|node| &node.value) {
        Some(Value::Scalar(scalar)) => scalar.text.trim().to_owned(),
        _ => section
            .string("description", expected("one line of text", "Web shop"))
            .unwrap_or_default(),
    }
}

/// Omits an empty string from a document.
fn present(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Whether text would not survive in a line of YAML.
fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{feff}' | '\u{2028}' | '\u{2029}')
}

pub(crate) fn validate_description(text: &str) -> Checked {
    if text.len() > DESCRIPTION_BYTES_MAX || text.contains(is_unprintable) {
        return Err(format!(
            "the description must be one line of at most {DESCRIPTION_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

/// Reports the problem of a list item at its own line, unless reading it has already found one.
fn checked<T>(
    section: &mut Section<'_>,
    read: impl FnOnce(&mut Section<'_>) -> T,
    check: impl FnOnce(&T) -> Checked,
) -> T {
    let problems = section.report().problem_count();
    let item = read(section);
    if section.report().problem_count() == problems
        && let Err(reason) = check(&item)
    {
        let message = format!("{}: {reason}", section.name("").trim_end_matches('.'));
        section.report().error(section.origin(), message);
    }
    item
}
