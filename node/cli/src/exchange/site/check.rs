//! `roadstead site status --check`: proves that the follower can take over.

use std::collections::BTreeMap;

use roadstead_base::format::count;
use roadstead_proto::rpc::replication::CheckReplicationRequest;
use roadstead_proto::rpc::replication::replication_client::ReplicationClient;

use super::{describe, document, settled, status};
use crate::connection::remote::{CliError, Node, Output, print_either};

/// What the other site cannot serve, by name, and whether that was established.
type Findings = BTreeMap<String, (String, bool)>;

pub(super) async fn run(node: &Node, output: Output) -> Result<(), CliError> {
    let mut status = status(node).await?;
    let [own, other] = &status.sites[..] else {
        return Err(CliError::refused(describe(&status)));
    };
    let name = other.name.clone();
    if own.role != "primary" && other.role == "primary" {
        return Err(CliError::refused(format!(
            "only the primary knows what this site must have; run the check with --context {name}"
        )));
    }
    let (mut images, mut findings) = (0, Findings::new());
    if status.problems.is_empty() {
        let is_current;
        (status, is_current) = settled(node, status.heard_at_unix_ms).await?;
        if !is_current && status.problems.is_empty() {
            status
                .problems
                .push(format!("{name} has not confirmed the accounts"));
        }
    }
    if status.problems.is_empty() && status.has_repositories {
        (images, findings) = compare(node, &status.rule).await?;
        if !findings.is_empty() {
            // What was in transit has arrived by the second comparison.
            settled(node, super::status(node).await?.heard_at_unix_ms).await?;
            let (_, again) = compare(node, &status.rule).await?;
            findings.retain(|target, _| again.contains_key(target));
        }
    }
    let is_proven = !status.problems.is_empty() || findings.values().any(|it| it.1);
    for (target, (reason, _)) in &findings {
        let place = [name.as_str(), target].join(" ");
        status
            .problems
            .push(format!("{}: {reason}", place.trim_end()));
    }
    let (mut document, mut text) = (document(&status), describe(&status));
    document["can_take_over"] = status.problems.is_empty().into();
    if status.problems.is_empty() {
        text += &format!(
            "\n{name} can take over: it has the accounts and {}",
            count(images, "image")
        );
    }
    print_either(output, &document, &text)?;
    match status.problems.is_empty() {
        true => Ok(()),
        false if is_proven => Err(CliError::found()),
        false => Err(CliError::general("the check is incomplete")),
    }
}

/// Checks the rule. Also returns the number of images.
async fn compare(node: &Node, rule: &str) -> Result<(u64, Findings), CliError> {
    let (mut client, rule) = (
        ReplicationClient::new(node.channel.clone()),
        rule.to_owned(),
    );
    let failed = |status| node.failed(&status);
    let stream = client.check_replication(CheckReplicationRequest { rule });
    let mut stream = node.reply(stream.await)?;
    let mut findings = Findings::new();
    while let Some(finding) = stream.message().await.map_err(failed)? {
        match finding.summary {
            Some(summary) => return Ok((summary.images, findings)),
            None => findings.insert(
                finding.target,
                (finding.reason, finding.action == "differs"),
            ),
        };
    }
    Err(CliError::general("the check is incomplete"))
}
