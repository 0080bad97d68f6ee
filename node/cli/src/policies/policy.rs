//! `roadstead policy`: applies and shows the policy document.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use roadstead_config::policy_document;
use roadstead_policy::changes;
use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{
    ApplyPolicyRequest, ApplyPolicyResponse, GetPolicyRequest, ListExpiredTagsRequest, Policy,
};
use serde_json::{Value, json};

use super::{denied, exceptions, retention};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, print_either};
use crate::content::usage;
use crate::format::time;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Replace the cluster's policy. Exits with status 3 if the document is invalid.
    Apply {
        /// Policy document in YAML or JSON, or - for standard input.
        file: PathBuf,
        /// Validate the document and report its effect without applying it, including the images
        /// that the pull gate would refuse.
        #[arg(long)]
        dry_run: bool,
    },
    /// Print the policy in the format that `apply` reads.
    Show,
    /// Let images with a vulnerability be pulled until a date, or change such an exception.
    ///
    /// It goes into the rules of the projects that contain the repositories. An administrator's
    /// exception also goes into the global rules.
    AddException(exceptions::Addition),
    /// Remove an exception, from the named repositories or from all.
    RemoveException(exceptions::Selection),
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    match command {
        Command::Apply { file, dry_run } => apply(&options, load(&file)?, dry_run).await,
        Command::AddException(addition) => exceptions::add(&options, addition).await,
        Command::RemoveException(selection) => exceptions::remove(&options, selection).await,
        Command::Show => show(&options).await,
    }
}

fn load(file: &Path) -> Result<Policy, CliError> {
    let file = if file == Path::new("-") {
        Path::new(policy_document::STANDARD_INPUT)
    } else {
        file
    };
    let loaded = policy_document::load_with_warnings(file);
    let (policy, warnings) = loaded.map_err(|error| CliError::config(error.to_string()))?;
    for warning in &warnings {
        crate::print_warning(warning);
    }
    Ok(policy)
}

/// What a policy changes. `policy apply` and `apply` both report it.
pub(crate) struct Change {
    pub(crate) response: ApplyPolicyResponse,
    /// The rules that are removed and added.
    pub(crate) summary: String,
    /// In a dry run, what the gate would refuse and retention would remove.
    pub(crate) effects: Vec<String>,
    pub(crate) document: Value,
}

/// `projects` has the policies that projects get in the same run.
pub(crate) async fn change(
    node: &Node,
    policy: Policy,
    projects: BTreeMap<String, Policy>,
    dry_run: bool,
) -> Result<Change, CliError> {
    let mut client = PoliciesClient::new(node.channel.clone());
    let current = client.get_policy(GetPolicyRequest {}).await;
    let current = current.map_err(|status| node.rejected(&status))?;
    let current = current.into_inner().policy.unwrap_or_default();
    let mut resulting = policy.clone();
    roadstead_policy::blocks::keep(&current, &mut resulting);
    let summary = changes::describe(&current, &resulting);
    let request = ApplyPolicyRequest {
        policy: Some(policy.clone()),
        dry_run,
        revision: None,
    };
    let response = client.apply_policy(request).await;
    let response = response
        .map_err(|status| node.rejected(&status))?
        .into_inner();
    let mut effects = Vec::new();
    let mut document = json!({
        "warnings": response.warnings,
        "revision": response.revision,
        "is_changed": response.is_changed,
        "is_dry_run": dry_run,
        "exceeded_quotas": Vec::from_iter(response.exceeded.iter().map(usage::prefix_json)),
    });
    if dry_run && let Some(images) = denied::list(node, &policy, "").await? {
        effects.extend(denied::lines(&images));
        document["denied_images"] = images.iter().map(denied::to_json).collect();
    }
    if dry_run {
        let has_rules = !policy.retention.is_empty();
        let request = ListExpiredTagsRequest {
            repository: String::new(),
            policy: Some(policy),
            projects,
            lists_kept: false,
        };
        let totals = retention::totals(node, request).await?;
        // The rules of projects remove what the former policy protected.
        if has_rules || totals.removes_something() {
            effects.push(format!(
                "{totals}; see `roadstead retention preview --policy FILE`"
            ));
            document["retention"] = json!(totals);
        }
    }
    Ok(Change {
        response,
        summary: summary.trim().to_owned(),
        effects,
        document,
    })
}

async fn apply(options: &Options, policy: Policy, dry_run: bool) -> Result<(), CliError> {
    let node = options.connect().await?;
    let change = change(&node, policy, BTreeMap::new(), dry_run).await?;
    let revision = change.response.revision;
    let mut lines = vec![match (change.response.is_changed, dry_run) {
        (false, _) => format!("policy unchanged (revision {revision})"),
        (true, false) => format!("policy applied (revision {revision})"),
        (true, true) => "policy is valid; not applied (dry run)".to_owned(),
    }];
    let warnings = change.response.warnings.iter();
    lines.extend(warnings.map(|warning| format!("warning: {warning}")));
    lines.extend(change.effects);
    if !change.summary.is_empty() {
        lines.push(format!("changes: {}", change.summary));
    }
    print_either(options.output, &change.document, &lines.join("\n"))
}

async fn show(options: &Options) -> Result<(), CliError> {
    let node = options.connect().await?;
    let stored = PoliciesClient::new(node.channel.clone())
        .get_policy(GetPolicyRequest {})
        .await;
    let stored = node.reply(stored)?;
    let policy = stored.policy.unwrap_or_default();
    let document = json!({
        "revision": stored.revision,
        "applied_at_unix_ms": stored.applied_at_unix_ms,
        "policy": policy_document::to_json(&policy),
    });
    let heading = match stored.revision {
        0 => "no policy has been applied".to_owned(),
        revision => format!(
            "revision {revision}, applied {}",
            time(stored.applied_at_unix_ms)
        ),
    };
    let text = format!("# {heading}\n{}", policy_document::to_yaml(&policy));
    print_either(options.output, &document, &text)
}
