//! The commands for replicated resources: `apply` and `get` for files, and the verbs of each kind.

pub(crate) mod accounts;
mod creation;
pub(crate) mod edit;
mod effects;
pub(crate) mod files;
pub(crate) mod kinds;
mod listing;
pub(crate) mod members;
mod only_retention;
pub(crate) mod policies;
mod update;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use prost::Message;
use roadstead_base::net::admin_api::REQUEST_BYTES_MAX;
use roadstead_cluster::resources::kind_name;
use roadstead_config::resources::{kind_names, parse_kind};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, DeleteResourceRequest, Kind, ResourceResult, ResourceResults,
};
use serde_json::json;

use self::effects::Effects;
pub(crate) use self::listing::{Get, get};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print, print_json};
use crate::policies::policy;
use crate::policies::policy::Change;
use crate::print_warning;
use crate::terminal::prompt::Confirmation;

/// Describes a document of which something was not carried out.
const PARTIAL: &str = "not fully applied";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Apply {
    #[command(flatten)]
    options: Options,
    /// YAML or JSON file, a directory of them, or - for standard input. Repeatable.
    #[arg(short, long = "file", value_name = "PATH", required = true)]
    files: Vec<PathBuf>,
    /// Report what would change without changing it.
    #[arg(long)]
    dry_run: bool,
    /// Delete resources that are not in the files, of the kinds that are. Never deletes images.
    #[arg(long)]
    prune: bool,
    /// Like --prune, and also prune this kind if the files have none of it. Repeatable.
    #[arg(long = "prune-kind", value_name = "KIND", value_parser = kind)]
    prune_kinds: Vec<Kind>,
    /// Like --prune, and also prune the projects that creators made, and the robots and webhooks of
    /// those and of delegated projects.
    #[arg(long)]
    prune_teams: bool,
    /// Apply a team's files with only the rights of an owner of this project. Repeatable.
    #[arg(long, value_name = "PROJECT", conflicts_with = "prune_teams")]
    as_team: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
struct Deletion {
    /// Name of the resource.
    name: String,
    /// Fail unless the resource has this version.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Report what would change without changing it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn kind(text: &str) -> Result<Kind, String> {
    parse_kind(text).ok_or_else(|| format!("expected one of {}", kind_names()))
}

pub(crate) async fn apply(arguments: Apply) -> Result<(), CliError> {
    let mut contents = files::load(&arguments.files)?;
    let policy = contents.policies.pop().map(|it| it.1);
    let mut request = ApplyResourcesRequest {
        documents: contents.documents,
        prune_teams: arguments.prune_teams,
        as_team: arguments.as_team,
        dry_run: arguments.dry_run,
        prune: arguments.prune || arguments.prune_teams,
        prune_kinds: arguments.prune_kinds.into_iter().map(Into::into).collect(),
    };
    check(&request, policy.is_some())?;
    let node = arguments.options.connect().await?;
    Box::pin(only_retention::complete(&node, &mut request.documents)).await?;
    let send = async |dry_run| {
        let applied = node
            .resources()
            .apply_resources(ApplyResourcesRequest {
                dry_run,
                ..request.clone()
            })
            .await;
        applied
            .map(tonic::Response::into_inner)
            .map_err(|status| node.rejected(&status))
    };
    let asks =
        arguments.confirmation.is_needed() && (request.prune || !request.prune_kinds.is_empty());
    // The policy is a call of its own, so the resources are checked before it takes effect.
    let mut projects = BTreeMap::new();
    let mut previewed = None;
    if arguments.dry_run || asks || policy.is_some() {
        let plan = send(true).await?;
        if arguments.dry_run {
            projects = effects::changed_projects(&request, &plan);
            previewed = Some(plan);
        } else if asks {
            confirm(arguments.confirmation, &plan).await?;
        }
    }
    let global = policy.clone();
    let policy = match policy {
        Some(policy) => Some(apply_policy(&node, policy, &projects, arguments.dry_run).await?),
        None => None,
    };
    let results = match previewed {
        Some(plan) => Ok(plan),
        None => send(false).await,
    };
    let mut results = results.inspect_err(|_| {
        if policy.is_some() {
            print_warning("the policy was applied, but the other resources were not");
        }
    })?;
    results.warnings.extend(contents.warnings);
    let mut effects = Effects::default();
    if let Some((result, change)) = policy {
        results.results.insert(0, result);
        results.warnings.extend(change.response.warnings);
        effects.lines = change.effects;
        effects.document["policy"] = change.document;
    }
    Box::pin(effects.add_projects(&node, global.as_ref(), &projects)).await?;
    report(
        arguments.options.output,
        &results,
        effects,
        arguments.dry_run,
    )
}

fn check(request: &ApplyResourcesRequest, has_policy: bool) -> Result<(), CliError> {
    if request.documents.is_empty() && request.prune_kinds.is_empty() && !has_policy {
        return Err(CliError::config("the files contain no resources"));
    }
    if request.encoded_len() > REQUEST_BYTES_MAX {
        return Err(CliError::config(format!(
            "at most {REQUEST_BYTES_MAX} bytes of resources can be applied together"
        )));
    }
    if has_policy && !request.as_team.is_empty() {
        return Err(CliError::config(
            "a team cannot set the global policy; remove the document with `kind: Policy`",
        ));
    }
    Ok(())
}

/// Replaces the global policy, and describes that as the change of a resource without a kind.
async fn apply_policy(
    node: &Node,
    policy: Policy,
    projects: &BTreeMap<String, Policy>,
    dry_run: bool,
) -> Result<(ResourceResult, Change), CliError> {
    let change = policy::change(node, policy, projects.clone(), dry_run).await?;
    let effect = if change.response.is_changed {
        Effect::Updated
    } else {
        Effect::Unchanged
    };
    let result = ResourceResult {
        kind: Kind::Unspecified.into(),
        name: "global".to_owned(),
        effect: effect.into(),
        summary: change.summary.clone(),
        version: change.response.revision,
        is_partial: false,
        is_binding: false,
    };
    Ok((result, change))
}

pub(crate) fn kind_of(result: &ResourceResult) -> &'static str {
    match result.kind() {
        _ if result.is_binding => "Binding",
        Kind::Unspecified => "Policy",
        kind => kind_name(kind),
    }
}

/// Asks before a plan deletes resources.
async fn confirm(confirmation: Confirmation, plan: &ResourceResults) -> Result<(), CliError> {
    let results = plan.results.iter();
    let deleted = results.filter(|it| it.effect() == Effect::Deleted);
    let names = Vec::from_iter(deleted.map(|it| format!("{} {}", kind_of(it), it.name)));
    if names.is_empty() {
        return Ok(());
    }
    let warnings = String::from_iter(plan.warnings.iter().flat_map(|it| ["warning: ", it, "\n"]));
    let question = format!("{warnings}Delete {}?", names.join(", "));
    confirmation.ask(&question).await
}

impl Deletion {
    async fn run(self, node: &Node, output: Output, kind: Kind) -> Result<(), CliError> {
        let send = async |dry_run| {
            let request = DeleteResourceRequest {
                kind: kind.into(),
                name: self.name.clone(),
                version: self.if_version,
                dry_run,
            };
            let deleted = node.resources().delete_resource(request).await;
            deleted
                .map(tonic::Response::into_inner)
                .map_err(|status| node.rejected(&status))
        };
        if !self.dry_run && self.confirmation.is_needed() {
            confirm(self.confirmation, &send(true).await?).await?;
        }
        let results = send(self.dry_run).await?;
        report(output, &results, Effects::default(), self.dry_run)
    }
}

/// Counts the results by effect. A resource is "unchanged" only if it is as its document says.
fn counts(results: &[ResourceResult]) -> String {
    let is_held =
        |result: &&ResourceResult| result.is_partial && result.effect() == Effect::Unchanged;
    let (held, done): (Vec<_>, Vec<_>) = results.iter().partition(is_held);
    let effects = [
        Effect::Created,
        Effect::Updated,
        Effect::Deleted,
        Effect::Unchanged,
    ];
    let mut counts = Vec::from(effects.map(|effect| {
        let count = done.iter().filter(|it| it.effect() == effect).count();
        format!("{count} {}", effect.as_str_name().to_lowercase())
    }));
    if !held.is_empty() {
        counts.push(format!("{} {PARTIAL}", held.len()));
    }
    counts.join(", ")
}

fn report(
    output: Output,
    results: &ResourceResults,
    effects: Effects,
    is_dry_run: bool,
) -> Result<(), CliError> {
    let (results, warnings) = (&results.results, &results.warnings);
    let effect = |result: &ResourceResult| result.effect().as_str_name().to_lowercase();
    if output == Output::Json {
        let results = results.iter().map(|result| {
            json!({
                "kind": kind_of(result),
                "name": result.name,
                "effect": effect(result),
                "is_partial": result.is_partial,
                "summary": result.summary,
                "version": result.version,
            })
        });
        let mut document = effects.document;
        document["results"] = results.collect();
        document["warnings"] = json!(warnings);
        document["is_dry_run"] = is_dry_run.into();
        return print_json(&document);
    }
    let mut text = String::new();
    for result in results {
        let outcome = match (result.effect(), result.is_partial) {
            (Effect::Unchanged, false) => continue,
            (Effect::Unchanged, true) => PARTIAL.to_owned(),
            (_, false) => effect(result),
            (_, true) => format!("{}, but {PARTIAL}", effect(result)),
        };
        text += &format!("{} {} {outcome}\n", kind_of(result), result.name);
        if result.effect() == Effect::Updated {
            text += &format!("  {}\n", result.summary);
        }
    }
    for effect in effects.lines {
        text += &format!("{effect}\n");
    }
    text += &counts(results);
    if is_dry_run {
        text += " (dry run; nothing was changed)";
    }
    for warning in warnings {
        print_warning(warning);
    }
    print(&text)
}
