//! Reads, validates and renders the documents of replicated resources.
//!
//! Each kind has a [`Format`]. The CLI reads files with it, and the node validates every resource
//! again, because gRPC clients send messages instead of documents.

mod accounts;
pub mod limits;
mod project;
pub mod settings;

use std::path::Path;

use prost::Message;
use roadstead_cluster::metadata::limits::RESOURCE_BYTES_MAX;
use roadstead_cluster::resources::{KINDS, kind_name, kind_of};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Document, Kind, Part, Resource};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

pub use self::accounts::validate_owned_name;
use self::limits::{DESCRIPTION_BYTES_MAX, FILE_BYTES_MAX};
pub use self::project::{
    ONLY_RETENTION, parse_role, parse_visibility, role_name, validate_project_policy,
    visibility_name,
};
pub use crate::reading::json_schema::check_types;
use crate::reading::json_schema::{for_api, for_editors};
use crate::reading::schema::Key;
use crate::reading::tree::{Node, Origin, Value};
use crate::reading::{As, Place, Problem, Report, choice, form, mistakes, schema, typed, yaml};
use crate::values::Digits;
pub use crate::values::size::{bytes as parse_size, quota_warning, show as show_size};
use crate::{ConfigError, policy_document};

/// Begins the description of a project whose members only match with `usernameclaim: sub`.
pub const BY_SUBJECT: &str = "Users are named by their OIDC subject";

pub(crate) type Checked = Result<(), String>;

/// Tells the author of a pipeline which identities can manage a project.
pub const ROBOT_AS_OWNER: &str = "a robot cannot be an owner; in a pipeline, use a `workload:` \
    identity as an owner, an owner's personal token, or an administrator with `apply --as-team`";

/// The document of one kind.
struct Format {
    /// Returns the keys, including those of [`Header`].
    keys: fn() -> &'static Key,
    /// Takes the resource's name, and the directory of the document if it may name other files.
    read: fn(&Place<'_>, &str, Option<&Path>) -> Option<Spec>,
    /// Returns an object without the kind and the name. It may contain empty values.
    render: fn(&Spec) -> Json,
    validate: fn(&str, &Spec) -> Result<(), Problem>,
}

/// The keys that every document has, and those of its kind.
#[derive(Deserialize, JsonSchema)]
#[schemars(description = "")]
struct Header<T> {
    /// The kind of resource.
    #[serde(rename = "kind")]
    _kind: String,
    /// The name, which is unique within the kind.
    name: String,
    /// The version that the resource must have.
    #[serde(with = "As::<Option<Version>>")]
    version: Option<u64>,
    #[serde(rename = "..fields")]
    fields: Option<T>,
}

#[derive(Deserialize, JsonSchema)]
struct NoFields {}

form!(Version: Digits => u64, |digits| digits.0.parse().or(Err("expected a version".to_owned())));

/// One line of text.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("default" = "", "verbatim" = true))]
pub(crate) struct Text(String);

form!(Description: Text => String, |text| Ok(text.0.trim().to_owned()));

choice!(Keeper => Part { "platform" => Part::Platform, "team" => Part::Team });
choice!(Parts => Part { "platform" => Part::Platform, "team" => Part::Team, "both" => Part::Both });

/// Reads a document, and returns the keys of its kind.
fn read_fields<T: DeserializeOwned + JsonSchema + 'static>(at: &Place<'_>) -> Option<T> {
    typed::read::<Header<T>>(at)?.fields
}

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
pub fn parse_kind(text: &str) -> Option<Kind> {
    let text = text.replace('-', "").to_lowercase();
    let singular = text.strip_suffix('s').unwrap_or(&text);
    let mut kinds = KINDS.iter().copied();
    kinds.find(|kind| kind_name(*kind).eq_ignore_ascii_case(singular))
}

/// Lists the kinds, for error messages.
pub fn kind_names() -> String {
    Vec::from_iter(KINDS.iter().map(|kind| kind_name(*kind))).join(", ")
}

/// Returns the schema of a kind's documents in the JSON API.
pub fn json_schema(kind: Kind) -> Json {
    format(kind).map_or(Json::Null, |format| for_api((format.keys)()))
}

/// Returns the schema of a file: a document of any kind, or a list of them.
pub(crate) fn schema_for_editors() -> Json {
    let kinds = KINDS
        .iter()
        .filter_map(|kind| Some((kind_name(*kind), (format(*kind)?.keys)())));
    let kinds = Vec::from_iter(kinds.chain([("Policy", schema::of::<policy_document::File>())]));
    let cases = kinds.iter().map(|(name, keys)| {
        let is_kind = json!({ "required": ["kind"], "properties": { "kind": { "const": name } } });
        json!({ "if": is_kind, "then": for_editors(keys) })
    });
    let names = Vec::from_iter(kinds.iter().map(|(name, _)| name));
    let document = json!({ "$ref": "#/definitions/document" });
    json!({
        "definitions": { "document": {
            "type": ["object", "null"],
            "required": ["kind"],
            "properties": { "kind": { "enum": names } },
            "allOf": Vec::from_iter(cases),
        } },
        "if": { "type": "array" },
        "then": { "items": document },
        "else": document,
    })
}

/// Checks one resource, without regard to others.
pub fn validate(resource: &Resource) -> Checked {
    Ok(check(resource)?)
}

fn check(resource: &Resource) -> Result<(), Problem> {
    let (Some(format), Some(spec)) = (format(kind_of(resource)), &resource.spec) else {
        return Err(format!("the kind must be one of {}", kind_names()).into());
    };
    if resource.encoded_len() > RESOURCE_BYTES_MAX {
        return Err(format!("it is larger than {RESOURCE_BYTES_MAX} bytes").into());
    }
    (format.validate)(&resource.name, spec)
}

/// The contents of files of resources.
#[derive(Debug, Default)]
pub struct Contents {
    pub documents: Vec<Document>,
    /// Each global policy, with where it is.
    pub policies: Vec<(String, Policy)>,
    /// What is valid, but probably a mistake.
    pub warnings: Vec<String>,
}

/// Reads all documents of a file. The error names the line of each invalid one.
///
/// A policy may name key files relative to `directory`.
pub fn parse(file: &str, bytes: &[u8], directory: Option<&Path>) -> Result<Contents, ConfigError> {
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
            let kind = node.get("kind").and_then(Node::text);
            if kind.is_some_and(|kind| kind.eq_ignore_ascii_case("policy")) {
                // A truncated file must not remove every protection.
                if node
                    .entries()
                    .all(|(key, _)| key == "kind" || key == "name")
                {
                    let message =
                        "the policy has no section; write `retention: []` to remove all rules";
                    report.error(&node.origin, message);
                }
                policies
                    .extend(policy_document::read(node, directory, &report).map(|it| (origin, it)));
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

/// Returns whether a file has a document of another kind than `Policy`.
pub fn has_resources(bytes: &[u8]) -> bool {
    let trees = trees(bytes, &Origin::Line, &Report::new(None));
    let mut nodes = trees
        .iter()
        .flat_map(|tree| tree.items().iter().chain([tree]));
    nodes.any(|node| {
        node.get("kind")
            .and_then(Node::text)
            .and_then(parse_kind)
            .is_some()
    })
}

/// Reads one document from a request. It cannot name files.
pub fn from_json(value: &Json) -> Result<Document, ConfigError> {
    let report = Report::new(Some("resource".to_owned()));
    let trees = trees(value.to_string().as_bytes(), &|_| Origin::Whole, &report);
    let document = trees.first().and_then(|tree| read(tree, None, &report));
    report.close().map(|_| document.unwrap_or_default())
}

/// Reads a project's policy from a request, with its warnings. It cannot name files.
pub fn policy_from_text(text: &str) -> Result<(Policy, Vec<String>), ConfigError> {
    let report = Report::new(Some("policy".to_owned()));
    let mut trees = trees(text.as_bytes(), &Origin::Line, &report);
    trees.retain(|tree| !tree.is_null());
    if let Some(second) = trees.get(1) {
        report.error(&second.origin, "a policy is one YAML document");
    }
    let read = |tree| policy_document::read(tree, None, &report);
    let policy = trees.first().map_or(Some(Policy::default()), read);
    report.close_with(policy)
}

fn trees(bytes: &[u8], origin: &dyn Fn(usize) -> Origin, report: &Report) -> Vec<Node> {
    let text = yaml::decode(bytes, FILE_BYTES_MAX as u64, report);
    text.and_then(|text| yaml::parse_all(&text, origin, report))
        .unwrap_or_default()
}

/// Returns `None` only after reporting a problem.
fn read(node: &Node, directory: Option<&Path>, report: &Report) -> Option<Document> {
    let (at, written) = (Place::root(node, report), node.get("kind"));
    let kind = written.and_then(Node::text).and_then(parse_kind);
    let Some((kind, format)) = kind.zip(kind.and_then(format)) else {
        let found = written.map_or("missing".to_owned(), Node::describe);
        let message = format!("kind is {found}; expected one of {}, Policy", kind_names());
        at.at("kind").error(message);
        return None;
    };
    if !at.has("name") {
        // This also reports the key that may be its misspelling.
        typed::to_fields(&at, (format.keys)())?;
    }
    let keys = schema::of::<Header<NoFields>>().keys();
    let header = node.filtered(|key| keys.contains_key(key));
    let Header::<NoFields> { name, version, .. } = typed::read(&Place::root(&header, report))?;
    let spec = Some(report.if_valid(|| (format.read)(&at, &name, directory))??);
    let resource = Resource { name, spec };
    let subject = format!("{} {:.128}: ", kind_name(kind), resource.name);
    at.verify(&subject, check(&resource))?;
    mistakes::warn(node, (format.keys)(), report);
    let declared = (format.keys)().keys().keys();
    Some(Document {
        keys: declared.filter(|key| at.has(key)).cloned().collect(),
        resource: Some(resource),
        version,
        origin: String::new(),
    })
}

/// Returns the fields of a document other than its kind and name, without empty values.
pub fn fields(resource: &Resource) -> Json {
    let rendered = format(kind_of(resource)).zip(resource.spec.as_ref());
    let mut fields = rendered.map_or_else(|| json!({}), |(format, spec)| (format.render)(spec));
    // These are stored without empty values, except where one has a meaning.
    if resource.spec.as_ref().and_then(settings::of).is_none() {
        policy_document::prune(&mut fields);
    }
    fields
}

/// Returns a resource as a document in JSON.
pub fn to_json(resource: &Resource) -> Json {
    json_document(resource, fields(resource))
}

/// Returns a document in JSON that has a resource's kind and name, and these fields.
pub fn json_document(resource: &Resource, mut fields: Json) -> Json {
    fields["kind"] = kind_name(kind_of(resource)).into();
    fields["name"] = resource.name.as_str().into();
    fields
}

/// Like [`json_document`], in YAML.
pub fn yaml_document(resource: &Resource, fields: &Json) -> String {
    let (kind, name) = (kind_name(kind_of(resource)), json!(resource.name));
    let fields = policy_document::block(fields, 0);
    format!("kind: {kind}\nname: {name}\n{fields}")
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
