//! `roadstead retention`: previews and runs the retention rules.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use futures::{StreamExt, TryStreamExt, stream};
use roadstead_cluster::resources::is_within;
use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{
    ExpiredTags, KeptTag, ListExpiredTagsRequest, Policy, RetentionTotals, RunRetentionRequest,
};
use serde::Serialize;
use serde_json::json;

use crate::accounts::resources::policies::Policies;
use crate::connection::remote::{
    CliError, EXIT_CODES, Node, Options, Output, print, print_either, print_json,
};
use crate::format::{count, size, time};
use crate::limits::CALLS_CONCURRENT;
use crate::terminal::table::{Table, left, right};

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
    /// List the tags that retention would remove now and those that it keeps, each with the reason.
    Preview {
        /// Only this project, or repositories that match this name or pattern.
        #[arg(long, visible_alias = "project", value_name = "PATTERN")]
        repository: Option<String>,
        /// Evaluate this policy document, or the projects in this file, instead of the stored rules.
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
    },
    /// Remove expired tags now instead of at the next scheduled run.
    Run,
}

/// The sums of a preview.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Totals {
    tags: u64,
    manifests: u64,
    bytes: u64,
    /// Tags that `last` keeps because their push time is unknown.
    #[serde(skip_serializing_if = "is_zero")]
    undated_tags: u64,
    /// Tags and untagged images that only a recent restore keeps.
    #[serde(skip_serializing_if = "is_zero")]
    postponed: u64,
    /// Tags and untagged images that stay until an in-use source reports.
    #[serde(skip_serializing_if = "is_zero")]
    waiting: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl fmt::Display for Totals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tags, manifests) = (count(self.tags, "tag"), count(self.manifests, "manifest"));
        let size = size(self.bytes);
        write!(
            formatter,
            "retention would remove {tags} and {manifests} ({size})"
        )?;
        if self.undated_tags > 0 {
            let undated = count(self.undated_tags, "tag");
            write!(formatter, ", and keeps {undated} of unknown push time")?;
        }
        if self.postponed > 0 {
            let postponed = count(self.postponed, "restored image");
            write!(formatter, "; it would remove {postponed} later")?;
        }
        if self.waiting > 0 {
            let waiting = count(self.waiting, "image");
            write!(
                formatter,
                "; the removal of {waiting} waits for an in-use report"
            )?;
        }
        Ok(())
    }
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let Command::Preview { repository, policy } = command else {
        return remove(&options).await;
    };
    let file = policy.as_deref().map(Policies::load).transpose()?;
    let node = options.connect().await?;
    let requests = Box::pin(requests(&node, repository, file.unwrap_or_default())).await?;
    let mut totals = Totals::default();
    if options.output == Output::Table {
        totals.visit(&node, requests, print_table).await?;
        return print(&totals.to_string());
    }
    let (mut tags, mut kept) = (Vec::new(), Vec::new());
    let collect = |expired: ExpiredTags| {
        for KeptTag { tag, rule, reason } in expired.kept {
            let (repository, rule) = (&expired.repository, Some(rule).filter(|it| !it.is_empty()));
            kept.push(
                json!({ "repository": repository, "tag": tag, "rule": rule, "reason": reason }),
            );
        }
        for tag in expired.tags {
            tags.push(json!({
                "repository": expired.repository,
                "tag": tag.tag,
                "digest": tag.digest,
                "reason": expired.reason,
                "pushed_at_unix_ms": tag.pushed_at_unix_ms,
                "pulled_at_unix_ms": tag.pulled_at_unix_ms,
                "attached_tags": tag.attached_tags,
                "manifests": tag.manifests,
                "bytes": tag.size,
            }));
        }
        Ok(())
    };
    totals.visit(&node, requests, collect).await?;
    let mut document = json!({ "total": totals });
    document["tags"] = tags.into();
    document["kept"] = kept.into();
    print_json(&document)
}

/// Returns the requests of a preview. A file that has only projects limits it to those.
async fn requests(
    node: &Node,
    repository: Option<String>,
    mut file: Policies,
) -> Result<Vec<ListExpiredTagsRequest>, CliError> {
    let projects = file.projects(node).await?;
    let is_outermost =
        |name: &&String| !projects.keys().any(|it| it != *name && is_within(name, it));
    let request = |repository, projects| ListExpiredTagsRequest {
        repository,
        policy: file.global.clone(),
        projects,
        lists_kept: true,
    };
    if repository.is_some() || file.global.is_some() || projects.is_empty() {
        return Ok(vec![request(repository.unwrap_or_default(), projects)]);
    }
    let names = projects.keys().filter(is_outermost);
    let requests = names.map(|name| request(name.clone(), related(&projects, name)));
    Ok(requests.collect())
}

/// Returns the policies of a project and of those around and inside it.
pub(crate) fn related(projects: &BTreeMap<String, Policy>, name: &str) -> BTreeMap<String, Policy> {
    let all = projects.iter();
    let related = all.filter(|(other, _)| is_within(name, other) || is_within(other, name));
    BTreeMap::from_iter(related.map(|(other, policy)| (other.clone(), policy.clone())))
}

impl Totals {
    pub(crate) fn removes_something(&self) -> bool {
        self.tags + self.manifests + self.postponed + self.waiting > 0
    }

    /// Requests previews, adds them up, and passes each of their parts to `visit`.
    async fn visit(
        &mut self,
        node: &Node,
        requests: Vec<ListExpiredTagsRequest>,
        mut visit: impl FnMut(ExpiredTags) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        let failed = |status| node.failed(&status);
        let responses = stream::iter(requests).map(|request| async move {
            let mut client = PoliciesClient::new(node.channel.clone());
            let response = client.list_expired_tags(request).await;
            response.map(tonic::Response::into_inner)
        });
        let mut parts = responses.buffered(CALLS_CONCURRENT).try_flatten();
        while let Some(expired) = parts.try_next().await.map_err(failed)? {
            for tag in &expired.tags {
                self.tags += u64::from(!tag.tag.is_empty()) + tag.attached_tags.len() as u64;
                self.manifests += tag.manifests;
                self.bytes += tag.size;
            }
            self.undated_tags += expired.undated_tags;
            self.postponed += expired.postponed;
            self.waiting += expired.waiting;
            visit(expired)?;
        }
        Ok(())
    }
}

/// Requests a preview, and returns only its sums.
pub(crate) async fn totals(
    node: &Node,
    request: ListExpiredTagsRequest,
) -> Result<Totals, CliError> {
    let mut totals = Totals::default();
    totals.visit(node, vec![request], |_| Ok(())).await?;
    Ok(totals)
}

fn print_kept(repository: &str, kept: Vec<KeptTag>) -> Result<(), CliError> {
    let mut table = Table::new(&[left("TAG"), left("RULE"), left("REASON")]);
    for KeptTag { tag, rule, reason } in kept {
        table.row([
            tag,
            if rule.is_empty() {
                "-".to_owned()
            } else {
                rule
            },
            reason,
        ]);
    }
    let rows = table.to_string().replace('\n', "\n  ");
    print(&format!("{repository}: kept\n  {rows}"))
}

fn print_table(expired: ExpiredTags) -> Result<(), CliError> {
    if expired.undated_tags > 0 {
        print(&format!(
            "{}: `last` keeps {} of unknown push time; `undated: created` would order them by \
             creation time",
            expired.repository,
            count(expired.undated_tags, "tag")
        ))?;
    }
    if expired.postponed > 0 {
        print(&format!(
            "{}: {} will expire when `gc.trash` has passed since the restore, unless you change \
             the rule",
            expired.repository,
            count(expired.postponed, "restored image")
        ))?;
    }
    if expired.waiting > 0 {
        print(&format!(
            "{}: the removal of {} waits for a complete report of in-use source `{}`",
            expired.repository,
            count(expired.waiting, "image"),
            expired.awaited_source
        ))?;
    }
    if !expired.kept.is_empty() {
        return print_kept(&expired.repository, expired.kept);
    } else if expired.tags.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&[
        left("TAG"),
        left("DIGEST"),
        left("PUSHED"),
        left("PULLED"),
        right("MANIFESTS"),
        right("SIZE"),
    ]);
    for mut tag in expired.tags {
        if tag.tag.is_empty() {
            "(untagged)".clone_into(&mut tag.tag);
        }
        let name = match tag.attached_tags.len() {
            0 => tag.tag,
            attached => format!("{} (+{attached} attached)", tag.tag),
        };
        table.row([
            name,
            format!("{:.19}", tag.digest),
            time(tag.pushed_at_unix_ms),
            time(tag.pulled_at_unix_ms),
            tag.manifests.to_string(),
            size(tag.size),
        ]);
    }
    let rows = table.to_string().replace('\n', "\n  ");
    print(&format!(
        "{}: {}\n  {rows}",
        expired.repository, expired.reason
    ))
}

async fn remove(options: &Options) -> Result<(), CliError> {
    let node = options.connect().await?;
    let failed = |status| node.failed(&status);
    let mut client = PoliciesClient::new(node.channel.clone());
    let mut stream = client
        .run_retention(RunRetentionRequest {})
        .await
        .map_err(failed)?
        .into_inner();
    let mut totals = RetentionTotals::default();
    while let Some(so_far) = stream.message().await.map_err(failed)? {
        totals = so_far;
    }
    let RetentionTotals {
        tags,
        manifests,
        run,
    } = totals;
    let run = (run > 0 && tags + manifests > 0).then_some(run);
    let mut text = format!(
        "removed {} and {}",
        count(tags, "tag"),
        count(manifests, "manifest")
    );
    let mut document = json!({ "tags": tags, "manifests": manifests });
    if let Some(run) = run {
        text += &format!("\nto undo, run `roadstead trash restore --run {run}`");
        document["run"] = run.into();
    }
    print_either(options.output, &document, &text)
}
