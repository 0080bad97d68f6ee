//! `roadstead doctor`: checks a running registry, and prints a remedy for each finding.

mod bundle;
mod content;
mod members;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::Args;
use roadstead_cluster::{events, unix_ms};
use roadstead_proto::rpc::admin::diagnostics_client::DiagnosticsClient;
use roadstead_proto::rpc::admin::{
    ClusterStatus, CollectionStatus, GetClusterStatusRequest, GetCollectionStatusRequest,
    GetDiagnosticsRequest, GetDiagnosticsResponse,
};
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::events::{Endpoint, ListEndpointsRequest};
use roadstead_proto::rpc::replication::replication_client::ReplicationClient;
use roadstead_proto::rpc::replication::{ListReplicationRulesRequest, RuleStatus};
use serde_json::{Value, json};
use tonic::{Code, Response, Status};

use super::format::count;
use super::remote::{CliError, Node, Options, print_either};

const EXIT_CODES: &str = "\
Exit codes: 0 no errors found; 1 failure; 2 invalid usage; 6 node unreachable; 8 errors found.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(super) struct Arguments {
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
    collection: Result<CollectionStatus, String>,
    endpoints: Result<Vec<Endpoint>, String>,
    rules: Result<Vec<RuleStatus>, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Warning,
    Error,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

struct Finding {
    level: Level,
    message: String,
    remedy: &'static str,
}

/// The findings of one check.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, level: Level, message: impl Into<String>, remedy: &'static str) {
        self.0.push(Finding {
            level,
            message: message.into(),
            remedy,
        });
    }

    /// Returns a part of the facts. If it is unavailable, the check must not appear to have passed.
    fn require<'a, T>(&mut self, what: &str, part: &'a Result<T, String>) -> Option<&'a T> {
        if let Err(reason) = part {
            let remedy = "resolve that, and run `roadstead doctor` again";
            self.add(
                Level::Warning,
                format!("cannot check {what}: {reason}"),
                remedy,
            );
        }
        part.as_ref().ok()
    }

    fn result(&self) -> &'static str {
        let worst = self.0.iter().map(|it| it.level).max();
        worst.map_or("ok", Level::name)
    }
}

type Check = fn(&Facts, &mut Findings);

const CHECKS: [(&str, Check); 11] = [
    ("quorum", members::quorum),
    ("versions", members::versions),
    ("drift", members::drift),
    ("certificates", members::certificates),
    ("clocks", members::clocks),
    ("disks", members::disks),
    ("store", content::store),
    ("blobs", content::blobs),
    ("archive", content::archive),
    ("backlogs", content::backlogs),
    ("access", members::access),
];

pub(super) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let node = Node::connect(&arguments.options).await?;
    let facts = Box::pin(gather(node, arguments.bundle.is_some())).await?;
    let checks = CHECKS.map(|(name, check)| {
        let mut findings = Findings::default();
        check(&facts, &mut findings);
        (name, findings)
    });
    let findings = checks.iter().flat_map(|(_, findings)| &findings.0);
    let [errors, warnings] = [Level::Error, Level::Warning]
        .map(|level| findings.clone().filter(|it| it.level == level).count() as u64);
    let document = json!({
        "checks": Value::from_iter(checks.iter().map(|(name, it)| document(name, it))),
        "errors": errors,
        "warnings": warnings,
    });
    let lines = String::from_iter(checks.iter().map(|(name, it)| text(name, it)));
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

async fn gather(mut node: Node, with_metrics: bool) -> Result<Facts, CliError> {
    let before = unix_ms();
    let cluster = node.client.get_cluster_status(GetClusterStatusRequest {});
    let cluster = cluster.await.map_err(|error| node.failed(&error))?;
    let (cluster, asked_unix_ms) = (cluster.into_inner(), before..=unix_ms());
    let request = GetDiagnosticsRequest { with_metrics };
    let mut client = DiagnosticsClient::new(node.channel.clone());
    let no_quorum = || "the cluster has no quorum".to_owned();
    let mut facts = Facts {
        diagnostics: part(client.get_diagnostics(request).await),
        collection: Err(no_quorum()),
        endpoints: Err(no_quorum()),
        rules: Err(no_quorum()),
        cluster,
        asked_unix_ms,
    };
    // Each of the other calls would wait for a leader.
    if !facts.cluster.has_quorum {
        return Ok(facts);
    }
    let request = GetCollectionStatusRequest {};
    facts.collection = part(node.client.get_collection_status(request).await);
    if facts.cluster.feature_level < events::LEVEL {
        (facts.endpoints, facts.rules) = (Ok(Vec::new()), Ok(Vec::new()));
        return Ok(facts);
    }
    let mut client = EventsClient::new(node.channel.clone());
    let listed = client.list_endpoints(ListEndpointsRequest {}).await;
    facts.endpoints = part(listed).map(|it| it.endpoints);
    let mut client = ReplicationClient::new(node.channel.clone());
    let listed = client.list_replication_rules(ListReplicationRulesRequest {});
    facts.rules = part(listed.await).map(|it| it.rules);
    Ok(facts)
}

fn part<T>(response: Result<Response<T>, Status>) -> Result<T, String> {
    match response {
        Ok(response) => Ok(response.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => {
            Err("the node runs an older release".to_owned())
        }
        Err(status) => Err(status.message().to_owned()),
    }
}

fn document(name: &str, findings: &Findings) -> Value {
    let finding = |it: &Finding| json!({ "level": it.level.name(), "message": it.message, "remedy": it.remedy });
    json!({
        "name": name,
        "result": findings.result(),
        "findings": Value::from_iter(findings.0.iter().map(finding)),
    })
}

fn text(name: &str, findings: &Findings) -> String {
    if findings.0.is_empty() {
        return format!("ok       {name}\n");
    }
    let lines = findings.0.iter().map(|it| {
        // Messages quote the responses of other servers.
        let message = it.message.replace(char::is_control, " ");
        let (level, remedy) = (it.level.name(), it.remedy);
        format!("{level:<8} {name}: {message}\n         remedy: {remedy}\n")
    });
    lines.collect()
}
