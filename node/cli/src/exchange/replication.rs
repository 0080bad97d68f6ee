//! `roadstead replication`: inspect and run replication rules.

use clap::{Args, Subcommand};
use roadstead_proto::rpc::replication::replication_client::ReplicationClient;
use roadstead_proto::rpc::replication::{
    Change, CheckReplicationRequest, Finding, ForgetReplicationRuleRequest,
    ListReplicationRulesRequest, ResumeReplicationRequest, RuleStatus, RunReplicationRequest,
};
use serde_json::json;
use tonic::Streaming;

use crate::connection::remote::{
    CliError, EXIT_CODES, Node, Options, Output, print, print_either, print_event,
};
use crate::format::{age, count, size, time};
use crate::terminal::prompt;
use crate::terminal::prompt::Confirmation;
use crate::terminal::table::Table;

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
    /// Show the backlog, lag and last error of each rule.
    Status,
    /// Reconcile now and print each change.
    Run {
        /// Rule name. If omitted, every rule runs.
        rule: Option<String>,
        /// Print the changes without making them.
        #[arg(long)]
        dry_run: bool,
        /// Change nothing, and list what the target cannot serve. Exits with status 8 if there is any,
        /// and with 1 if something could not be examined.
        #[arg(long, conflicts_with = "dry_run")]
        check: bool,
    },
    /// Preview the changes of push rules that wait after a restore, then let them run.
    Resume {
        /// Rule name. If omitted, every waiting rule is resumed.
        rule: Option<String>,
        /// Print the changes without resuming.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation, and resume even if the preview fails.
        #[arg(long, short, conflicts_with = "dry_run")]
        yes: bool,
    },
    /// Discard the backlog of a rule that is no longer configured.
    Forget {
        /// Rule name.
        rule: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = ReplicationClient::new(node.channel.clone());
    match command {
        Command::Status => {
            let response = client
                .list_replication_rules(ListReplicationRulesRequest::default())
                .await;
            let rules = node.reply(response)?.rules;
            print_either(options.output, &json!({ "rules": rules }), &table(&rules))
        }
        Command::Run {
            rule, check: true, ..
        } => {
            let rule = rule.unwrap_or_default();
            let findings = client
                .check_replication(CheckReplicationRequest { rule })
                .await;
            print_findings(&node, node.reply(findings)?, options.output).await
        }
        Command::Run { rule, dry_run, .. } => {
            let request = RunReplicationRequest {
                rule: rule.unwrap_or_default(),
                dry_run,
            };
            let changes = node.reply(client.run_replication(request).await)?;
            print_changes(&node, changes, options.output, dry_run).await
        }
        Command::Resume { rule, dry_run, yes } => {
            let request = ResumeReplicationRequest {
                rule: rule.unwrap_or_default(),
            };
            let changes = node.reply(client.explain_replication_resume(request.clone()).await)?;
            let previewed = print_changes(&node, changes, options.output, true).await;
            if dry_run {
                return previewed;
            } else if !yes {
                confirm_resume(previewed.is_ok())?;
            }
            let resumed = node.reply(client.resume_replication(request).await)?.rules;
            print_resumed(&node, options.output, &resumed).await
        }
        Command::Forget { rule, confirmation } => {
            confirmation
                .ask(&format!("Discard the backlog of {rule}?"))
                .await?;
            let request = ForgetReplicationRuleRequest { rule: rule.clone() };
            node.reply(client.forget_replication_rule(request).await)?;
            print_either(
                options.output,
                &json!({ "rule": rule }),
                &format!("removed rule {rule}"),
            )
        }
    }
}

fn confirm_resume(is_previewed: bool) -> Result<(), CliError> {
    if !is_previewed {
        Err(CliError::general(
            "the preview failed, so nothing was resumed; check the target with `roadstead \
             replication resume --dry-run`, or pass `--yes` to resume anyway",
        ))
    } else if prompt::is_interactive() && !prompt::confirm("Resume and make these changes?") {
        Err(CliError::general("nothing was resumed"))
    } else {
        Ok(())
    }
}

async fn print_resumed(node: &Node, output: Output, rules: &[String]) -> Result<(), CliError> {
    match output {
        Output::Json => print_event(&json!({ "resumed": rules })),
        Output::Table if rules.is_empty() => print("no rule was waiting to be resumed"),
        Output::Table => {
            print(&format!("resumed {}", rules.join(", ")))?;
            let mut client = ReplicationClient::new(node.channel.clone());
            // The rules have been resumed, so a failed query does not fail the command.
            let listed = client
                .list_replication_rules(ListReplicationRulesRequest::default())
                .await;
            for rule in listed.iter().flat_map(|response| &response.get_ref().rules) {
                if rules.contains(&rule.name) && !rule.waiting.is_empty() {
                    print(&format!("{} still waits: {}", rule.name, rule.waiting))?;
                }
            }
            Ok(())
        }
    }
}

async fn print_changes(
    node: &Node,
    mut changes: Streaming<Change>,
    output: Output,
    is_dry_run: bool,
) -> Result<(), CliError> {
    let (mut made, mut failures) = (0, 0);
    while let Some(change) = changes
        .message()
        .await
        .map_err(|status| node.failed(&status))?
    {
        let (rule, action, target) = (&change.rule, &change.action, &change.target);
        let (bytes, error, current_digest) = (change.bytes, &change.error, &change.current_digest);
        made += u64::from(matches!(action.as_str(), "copy" | "repair" | "delete"));
        failures += u64::from(action == "fail");
        let detail = match action.as_str() {
            "copy" if !current_digest.is_empty() => {
                format!("({}; the target has {current_digest})", size(bytes))
            }
            "copy" if !error.is_empty() => format!("({}; {error})", size(bytes)),
            "copy" | "repair" => format!("({})", size(bytes)),
            "keep" if !error.is_empty() => format!("({error})"),
            "keep" => "(the target has a newer one, or needs it)".to_owned(),
            _ => error.clone(),
        };
        match output {
            Output::Table => print(&format!("{rule}: {action} {target} {detail}"))?,
            Output::Json => print_event(&json!(change))?,
        }
    }
    if output == Output::Table {
        let verb = if is_dry_run { "would make" } else { "made" };
        print(&format!("{verb} {}", count(made, "change")))?;
    }
    if failures > 0 {
        return Err(CliError::general(format!(
            "replication ended with {}",
            count(failures, "failure")
        )));
    }
    Ok(())
}

async fn print_findings(
    node: &Node,
    mut findings: Streaming<Finding>,
    output: Output,
) -> Result<(), CliError> {
    let mut results = Vec::new();
    while let Some(finding) = findings
        .message()
        .await
        .map_err(|status| node.failed(&status))?
    {
        let Finding {
            rule,
            action,
            target,
            reason,
            summary,
        } = finding;
        match output {
            Output::Table if summary.is_some() => print(&format!("{rule}: {reason}"))?,
            Output::Table if target.is_empty() => print(&format!("{rule}: {action} ({reason})"))?,
            Output::Table => print(&format!("{rule}: {action} {target} ({reason})"))?,
            Output::Json => print_event(&json!({
                "rule": rule, "action": action, "target": target, "reason": reason,
                "summary": summary,
            }))?,
        }
        results.extend(summary);
    }
    if results.is_empty() || results.iter().any(|it| it.unchecked > 0) {
        Err(CliError::general("the check is incomplete"))
    } else if results.iter().any(|it| it.differences > 0) {
        Err(CliError::found())
    } else {
        Ok(())
    }
}

fn table(rules: &[RuleStatus]) -> String {
    let table = Table::of(rules)
        .left("RULE", |it| &it.name)
        .left("DIRECTION", |it| &it.direction)
        .left("REMOTE", |it| match it.is_configured {
            true => it.url.as_str(),
            false => "not configured",
        })
        .right("BACKLOG", |it| it.backlog)
        .right("LAG", |it| age(it.lag_ms))
        .left("RECONCILED", |it| time(it.last_success_unix_ms))
        .left("LAST ERROR", |it| match it.waiting.as_str() {
            "" => it.last_error.as_str(),
            waiting => waiting,
        });
    let warnings = rules.iter().flat_map(|rule| &rule.warnings);
    let warnings = Vec::from_iter(warnings.map(|warning| format!("\nwarning: {warning}")));
    table.to_string() + &warnings.concat()
}
