//! `roadstead get`, and the verbs `list` and `show`: print resources as a table, or as documents that `apply` reads.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use roadstead_cluster::resources::{kind_name, kind_of, project_of};
use roadstead_config::resources::{fields, json_document, yaml_document};
use roadstead_projects::{Parts, mark_of, seeded_settings};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Entry, GetResourceRequest, Kind, Part, Project, Resource, Visibility,
};
use serde_json::Value;

use super::kind;
use crate::connection::remote::{
    CliError, Connection, EXIT_CODES, Node, Output, print, print_either, print_json,
};
use crate::print_warning;
use crate::terminal::table::{Table, left, right};

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Get {
    #[command(flatten)]
    connection: Connection,
    /// Kind of resource, such as projects, users, groups or robots.
    #[arg(value_parser = kind)]
    kind: Kind,
    /// Name of one resource.
    name: Option<String>,
    /// List only what belongs to this project.
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    project: Option<String>,
    /// Show only what one party keeps in its files, where projects are delegated.
    #[arg(long, value_enum)]
    part: Option<Party>,
    /// Output format. `apply` reads yaml and json.
    #[arg(short = 'o', long = "output", value_name = "OUTPUT", value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Yaml,
    Json,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Party {
    Platform,
    Team,
}

/// A resource, and the fields of it that are printed.
struct Item<'a> {
    entry: &'a Entry,
    resource: &'a Resource,
    fields: Value,
}

impl<'a> Item<'a> {
    /// Returns `None` if the resource is only the other party's. Outside delegated projects
    /// and `teams_projects`, everything is the platform's.
    fn new(
        entry: &'a Entry,
        party: Option<Party>,
        teams_projects: &BTreeSet<String>,
    ) -> Option<Self> {
        let resource = entry.resource.as_ref()?;
        let project = project_of(kind_of(resource), &resource.name);
        let is_teams = match mark_of(resource) {
            Part::Unspecified => project.is_some_and(|name| teams_projects.contains(name)),
            mark => mark == Part::Team,
        };
        let fields = match (party, &resource.spec) {
            (None, _) => fields(resource),
            (Some(party), Some(Spec::Project(project))) if project.is_delegated => {
                project_part(project, party)
            }
            (Some(party), _) if (party == Party::Team) == is_teams => {
                let own = without(fields(resource), "part");
                // The team's file must stay valid when an administrator changes the quota.
                if is_teams { without(own, "quota") } else { own }
            }
            (Some(_), _) => return None,
        };
        Some(Self {
            entry,
            resource,
            fields,
        })
    }

    fn whole(entry: &'a Entry) -> Option<Self> {
        Self::new(entry, None, &BTreeSet::new())
    }

    /// Returns the document, with the key of the configuration if that defines the resource.
    fn with_source(&self) -> Value {
        let mut document = json_document(self.resource, self.fields.clone());
        if !self.entry.source.is_empty() {
            document["source"] = self.entry.source.as_str().into();
        }
        document
    }
}

fn without(mut fields: Value, key: &str) -> Value {
    if let Some(object) = fields.as_object_mut() {
        object.retain(|other, _| other != key);
    }
    fields
}

/// Returns the fields of one party's document for a delegated project.
fn project_part(project: &Project, party: Party) -> Value {
    let parts = Parts::of(project);
    let render = |project| {
        fields(&Resource {
            name: String::new(),
            spec: Some(Spec::Project(project)),
        })
    };
    match party {
        Party::Platform => {
            let seeded = seeded_settings(project);
            let has_visibility = seeded.visibility() != Visibility::Private;
            let part = render(Project {
                is_delegated: true,
                quota: project.quota,
                members: [parts.platform, seeded.members].concat(),
                ..seeded
            });
            if has_visibility {
                part
            } else {
                without(part, "visibility")
            }
        }
        Party::Team => render(Project {
            is_delegated: false,
            quota: None,
            members: parts.team,
            ..project.clone()
        }),
    }
}

pub(crate) async fn get(arguments: Get) -> Result<(), CliError> {
    let node = Node::open(&arguments.connection.target()?).await?;
    let entries = fetch(&node, &arguments).await?;
    let teams_projects = match arguments.part {
        Some(_) => self_created_projects(&node).await?,
        None => BTreeSet::new(),
    };
    let kind = kind_name(arguments.kind);
    warn(arguments.kind, &entries);
    let items = Vec::from_iter(
        entries
            .iter()
            .filter_map(|entry| Item::new(entry, arguments.part, &teams_projects)),
    );
    if let (Some(name), []) = (&arguments.name, items.as_slice()) {
        return Err(CliError::general(format!(
            "{kind} {name} is not in that part; omit --part"
        )));
    }
    match arguments.format {
        Format::Table => print(&table(&items).to_string()),
        Format::Yaml => print(&Vec::from_iter(items.iter().map(yaml)).join("---\n")),
        Format::Json => {
            let stored = items
                .into_iter()
                .filter(|item| item.entry.source.is_empty() || arguments.name.is_some());
            let mut documents = stored.map(|item| json_document(item.resource, item.fields));
            match arguments.name {
                Some(_) => print_json(&documents.next().unwrap_or_default()),
                None => print_json(&documents.collect()),
            }
        }
    }
}

/// Returns the names of the projects that creators made.
async fn self_created_projects(node: &Node) -> Result<BTreeSet<String>, CliError> {
    let mut projects = node.list_resources(Kind::Project, "").await?;
    projects.retain(|entry| entry.is_self_created == Some(true));
    Ok(projects
        .iter()
        .map(|entry| entry.name().to_owned())
        .collect())
}

async fn fetch(node: &Node, arguments: &Get) -> Result<Vec<Entry>, CliError> {
    if let Some(name) = &arguments.name {
        return Ok(vec![entry(node, arguments.kind, name).await?]);
    }
    let project = arguments.project.as_deref().unwrap_or_default();
    node.list_resources(arguments.kind, project).await
}

pub(super) async fn entry(node: &Node, kind: Kind, name: &str) -> Result<Entry, CliError> {
    let request = GetResourceRequest {
        kind: kind.into(),
        name: name.to_owned(),
    };
    let entry = node.resources().get_resource(request).await;
    Ok(entry.map_err(|status| node.rejected(&status))?.into_inner())
}

fn warn(kind: Kind, entries: &[Entry]) {
    for entry in entries {
        if entry.version > 0 && !entry.source.is_empty() {
            print_warning(&format!(
                "{} {} is both a resource and in `{}` of the node's configuration, which applies; remove one of the two",
                kind_name(kind),
                entry.name(),
                entry.source
            ));
        }
    }
    for problem in entries.iter().flat_map(|it| &it.problems) {
        print_warning(problem);
    }
}

/// The verb `list`. Unlike `get`, it includes what the configuration defines in JSON too.
pub(super) async fn list(node: &Node, output: Output, kind: Kind) -> Result<(), CliError> {
    let entries = node.list_resources(kind, "").await?;
    warn(kind, &entries);
    let items = Vec::from_iter(entries.iter().filter_map(Item::whole));
    let documents: Value = items.iter().map(Item::with_source).collect();
    print_either(output, &documents, &table(&items).to_string())
}

/// The verb `show`.
pub(super) async fn show(
    node: &Node,
    output: Output,
    kind: Kind,
    name: &str,
) -> Result<(), CliError> {
    let entry = entry(node, kind, name).await?;
    warn(kind, std::slice::from_ref(&entry));
    let item = Item::whole(&entry);
    let item = item.ok_or_else(|| CliError::general("the node's response has no resource"))?;
    let mut document = item.with_source();
    let mut facts = Table::of_fields();
    facts.field("name", entry.name());
    if entry.source.is_empty() {
        document["version"] = entry.version.into();
        facts.field("version", entry.version.to_string());
    } else {
        facts.field("source", format!("{} (read-only)", entry.source));
    }
    add_facts(&mut facts, "", &item.fields);
    print_either(output, &document, &facts.to_string())
}

/// Adds a row for each value below `key`, and for each item of a list.
fn add_facts(facts: &mut Table, key: &str, value: &Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let key = format!("{key}.{name}");
                add_facts(facts, key.trim_start_matches('.'), field);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                facts.field(if index == 0 { key } else { "" }, inline(item));
            }
        }
        value => facts.field(key, inline(value)),
    }
}

/// Writes a value on one line. The name of a member comes before its other fields.
fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(inline)).join(","),
        Value::Object(fields) => {
            let mut fields = Vec::from_iter(fields);
            fields.sort_by_key(|(key, _)| !matches!(key.as_str(), "user" | "group"));
            let pairs = fields.into_iter().map(|(key, field)| match field {
                Value::Object(_) => format!("{key}=({})", inline(field)),
                _ => format!("{key}={}", inline(field)),
            });
            Vec::from_iter(pairs).join(" ")
        }
        value => value.to_string(),
    }
}

/// What the configuration defines becomes a comment, because applying it would be an error.
fn yaml(item: &Item<'_>) -> String {
    let (entry, document) = (item.entry, yaml_document(item.resource, &item.fields));
    if entry.source.is_empty() {
        return document;
    }
    let text = format!(
        "Read-only: defined by `{}` in the configuration.\n{document}",
        entry.source
    );
    text.lines().flat_map(|line| ["# ", line, "\n"]).collect()
}

fn table(items: &[Item<'_>]) -> Table {
    let mut table = Table::new(&[
        left("NAME"),
        right("VERSION"),
        left("SOURCE"),
        left("DETAILS"),
    ]);
    for Item { entry, fields, .. } in items {
        let details = fields
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| match value {
                Value::Array(items) => format!("{key}={}", items.len()),
                Value::Object(sections) => format!(
                    "{key}={}",
                    Vec::from_iter(sections.keys().map(String::as_str)).join(",")
                ),
                Value::String(text) if !text.contains(' ') => format!("{key}={text}"),
                value => format!("{key}={value}"),
            });
        let (version, source) = match entry.source.as_str() {
            "" => (entry.version.to_string(), "resource".to_owned()),
            key => ("-".to_owned(), format!("{key} (read-only)")),
        };
        table.row([
            entry.name().to_owned(),
            version,
            source,
            Vec::from_iter(details).join(" "),
        ]);
    }
    table
}
