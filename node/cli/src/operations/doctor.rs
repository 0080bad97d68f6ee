//! `roadstead doctor`: checks a running registry, and prints a remedy for each finding.

mod balancer;
mod bundle;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::Args;
use roadstead_base::conditions::catalog::{KINDS, Kind};
use roadstead_base::conditions::content::Backlogs;
use roadstead_base::conditions::limits::CLOCK_SKEW_MAX;
use roadstead_base::conditions::members::statuses;
use roadstead_base::conditions::{CLUSTER, Found, catalog, content, severity};
use roadstead_client::backlogs;
use roadstead_client::backlogs::part;
use roadstead_cluster::{milliseconds, unix_ms};
use roadstead_proto::rpc::admin::diagnostics_client::DiagnosticsClient;
use roadstead_proto::rpc::admin::{ClusterStatus, GetDiagnosticsRequest, GetDiagnosticsResponse};
use roadstead_proto::rpc::peer::{Condition, NodeHealth};
use serde_json::{Value, json};

use super::cluster::status::condition;
use crate::connection::remote::{CliError, Node, Options, print_either};
use crate::format::{age, count};

const EXIT_CODES: &str = "\
Exit codes: 0 no errors found; 1 failure; 2 invalid usage; 6 node unreachable; 8 errors found.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Also write the findings, status and metrics to this JSON file, without secrets.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    /// Exit with code 8 for warnings too.
    #[arg(long)]
    strict: bool,
}

/// What the node reported. An error is the reason why a part is unavailable.
struct Facts {
    cluster: ClusterStatus,
    /// This machine's clock while the members read theirs.
    asked_unix_ms: RangeInclusive<u64>,
    diagnostics: Result<GetDiagnosticsResponse, String>,
    backlogs: Backlogs,
}

/// The key of the condition that the blobs could not be checked.
const BLOBS: &str = "for damaged blobs";

impl Facts {
    /// The health of the members that report it, with their IDs.
    fn health(&self) -> impl Iterator<Item = (u64, &NodeHealth)> {
        statuses(&self.cluster).filter_map(|it| Some((it.node, it.health.as_ref()?)))
    }

    /// Returns the cluster's conditions. Those that nodes evaluate only periodically are evaluated
    /// again, so that the result includes the operator's last command. `seen` are those that only
    /// this machine can find.
    fn conditions(&self, seen: Found) -> Vec<Condition> {
        let reported = &self.cluster.conditions;
        let mut found = Found(reported.clone());
        let is_store_usable = !reported
            .iter()
            .any(|it| it.name == catalog::STORE_UNAVAILABLE.name);
        // Only a node can tell what its own store lacks.
        let is_local_damage = |condition: &Condition| {
            condition.name == catalog::BLOB_DAMAGED.name && condition.node != CLUSTER
        };
        for (kind, is_fresh) in [
            (catalog::VERIFICATION_REQUIRED, self.diagnostics.is_ok()),
            (catalog::BLOB_DAMAGED, self.diagnostics.is_ok()),
            (catalog::GC_STALLED, self.backlogs.collection.is_ok()),
            (catalog::WEBHOOK_FAILING, self.backlogs.endpoints.is_ok()),
            (catalog::REPLICATION_FAILING, self.backlogs.rules.is_ok()),
        ] {
            found.0.retain(|condition| {
                !is_fresh
                    || condition.name != kind.name
                    || is_local_damage(condition)
                    || content::covered_rule(condition).is_some()
            });
        }
        found
            .0
            .retain(|it| it.name != catalog::NOT_CHECKED.name || it.key == content::ARCHIVE);
        if let Some(diagnostics) = found.require(BLOBS, &self.diagnostics) {
            if self.cluster.has_quorum && is_store_usable {
                content::suspension(&diagnostics.suspension, &mut found);
            }
            let total = diagnostics.damaged_in_images + diagnostics.damaged_in_trash;
            content::damage(&diagnostics.damaged, total, &mut found);
            content::scrub(diagnostics.scrub.unwrap_or_default(), &mut found);
        }
        self.backlogs.check(&mut found);
        self.check_own_clock(&mut found);
        found.0.extend(seen.0);
        found.finish(reported)
    }

    /// Only a client can notice that all clocks of the cluster are wrong.
    fn check_own_clock(&self, found: &mut Found) {
        let (from, to) = self.asked_unix_ms.clone().into_inner();
        let offset = |clock: u64| clock.saturating_sub(to).max(from.saturating_sub(clock));
        let nearest = self.health().map(|(_, it)| offset(it.unix_ms)).min();
        if let Some(offset) = nearest.filter(|it| *it > milliseconds(CLOCK_SKEW_MAX)) {
            let offset = age(offset);
            let cause = format!("the registry's clock differs from this machine's by {offset}");
            found.add(&catalog::CLOCK_SKEW, CLUSTER, cause);
        }
    }
}

/// Returns the check that lists a condition, which may be one of a later release.
fn check_of(condition: &Condition) -> &'static str {
    let is_named = |kind: &Kind| kind.name == condition.name;
    match condition.key.as_str() {
        content::ARCHIVE if is_named(&catalog::NOT_CHECKED) => "archive",
        BLOBS if is_named(&catalog::NOT_CHECKED) => "blobs",
        _ => KINDS
            .iter()
            .find(|it| is_named(it))
            .map_or("backlogs", |it| it.check),
    }
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let node = arguments.options.connect().await?;
    let seen = Box::pin(balancer::check(&node, &arguments.options.target()?)).await;
    let facts = Box::pin(gather(node, arguments.bundle.is_some())).await?;
    let conditions = facts.conditions(seen);
    // A project's condition is shown, but fails no check of the cluster.
    let (findings, notes): (Vec<_>, Vec<_>) =
        conditions.iter().partition(|it| it.project.is_empty());
    let names = KINDS
        .chunk_by(|a, b| a.check == b.check)
        .map(|it| it[0].check);
    let checks = Vec::from_iter(names.map(|name| {
        let own = findings.iter().copied().filter(|it| check_of(it) == name);
        (name, Vec::from_iter(own))
    }));
    let errors = findings.iter().filter(|it| it.is_error).count() as u64;
    let warnings = findings.len() as u64 - errors;
    let document = json!({
        "checks": Value::from_iter(checks.iter().map(|(name, it)| document(name, it))),
        "conditions": Value::from_iter(conditions.iter().map(condition)),
        "errors": errors,
        "warnings": warnings,
    });
    let mut lines = String::from_iter(checks.iter().map(|(name, it)| text(name, it)));
    lines.extend(notes.iter().map(|it| line("project", &it.project, it)));
    let text = format!(
        "{lines}\n{}, {}",
        count(errors, "error"),
        count(warnings, "warning")
    );
    print_either(arguments.options.output, &document, &text)?;
    if let Some(path) = &arguments.bundle {
        bundle::write(path, &facts, &document)?;
    }
    if errors > 0 || (arguments.strict && warnings > 0) {
        return Err(CliError::found());
    }
    Ok(())
}

async fn gather(node: Node, with_metrics: bool) -> Result<Facts, CliError> {
    let before = unix_ms();
    let cluster = node.cluster_status().await?;
    let asked_unix_ms = before..=unix_ms();
    let request = GetDiagnosticsRequest { with_metrics };
    let mut client = DiagnosticsClient::new(node.channel.clone());
    Ok(Facts {
        diagnostics: part(client.get_diagnostics(request).await),
        backlogs: if cluster.has_quorum {
            backlogs::fetch(node.channel.clone()).await
        } else {
            Backlogs::unavailable("this node has no quorum")
        },
        cluster,
        asked_unix_ms,
    })
}

/// `findings` has the errors first.
fn document(name: &str, findings: &[&Condition]) -> Value {
    let finding = |it: &&Condition| json!({ "level": severity(it), "message": it.cause, "remedy": it.remedy });
    json!({
        "name": name,
        "result": findings.first().map_or("ok", |it| severity(it)),
        "findings": Value::from_iter(findings.iter().map(finding)),
    })
}

fn text(name: &str, findings: &[&Condition]) -> String {
    if findings.is_empty() {
        return format!("ok       {name}\n");
    }
    findings
        .iter()
        .map(|it| line(severity(it), name, it))
        .collect()
}

fn line(level: &str, topic: &str, condition: &Condition) -> String {
    let Condition { cause, remedy, .. } = condition;
    format!("{level:<8} {topic}: {cause}\n         remedy: {remedy}\n")
}
