//! `roadstead search` and `roadstead tag list`.

use clap::Args;
use roadstead_images::browse::limits::PAGE_MAX;
use roadstead_images::browse::{present, short_digest};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::browse_client::BrowseClient;
use roadstead_proto::rpc::admin::{ListSearchResultsRequest, ListTagsRequest, TagSummary};
use serde_json::{Value, json};
use tonic::Status;

use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::{size, time};
use crate::operations::audit::or_dash;
use crate::terminal::table::{Table, left, right};

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Search {
    #[command(flatten)]
    options: Options,
    /// Part of a name or tag, NAME:TAG, or at least six leading digits of a digest.
    query: String,
    #[command(flatten)]
    limit: Limit,
}

#[derive(Debug, Args)]
pub(crate) struct TagList {
    /// The repository, such as team/app.
    repository: RepositoryName,
    /// List only the tags that contain this text.
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    /// Column to sort by.
    #[arg(long, default_value = "pushed", value_parser = ["pushed", "name", "version", "size", "pulled"])]
    sort: String,
    /// Sort direction. By default, names ascend and other columns descend.
    #[arg(long, value_parser = ["asc", "desc"])]
    order: Option<String>,
    #[command(flatten)]
    pub(crate) limit: Limit,
}

impl TagList {
    pub(crate) fn request(&self, cursor: String, missing: u32) -> ListTagsRequest {
        ListTagsRequest {
            repository: self.repository.to_string(),
            filter: self.filter.clone().unwrap_or_default(),
            sort: self.sort.clone(),
            order: self.order.clone().unwrap_or_default(),
            cursor,
            limit: page_limit(missing),
            bulk_limit: missing,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Limit {
    /// Maximum number of rows; 0 lists all.
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

/// Returns the number of rows that a `--limit` selects. In every command, 0 selects all.
pub(crate) fn wanted(limit: usize) -> usize {
    if limit == 0 { usize::MAX } else { limit }
}

/// Returns the largest `limit` that a request for this many rows may have.
pub(crate) fn page_limit(missing: u32) -> u32 {
    missing.min(PAGE_MAX as u32)
}

impl Limit {
    /// Calls `fetch(cursor, missing)` up to the limit. Returns the rows and the number of matches.
    pub(crate) async fn collect<T>(
        &self,
        mut fetch: impl AsyncFnMut(String, u32) -> Result<(Vec<T>, u64, Option<String>), Status>,
    ) -> Result<(Vec<T>, u64), Status> {
        let wanted = wanted(self.limit);
        let (mut rows, mut cursor) = (Vec::new(), String::new());
        loop {
            let missing = u32::try_from(wanted - rows.len()).unwrap_or(u32::MAX);
            let (page, total, next) = fetch(cursor, missing).await?;
            rows.extend(page);
            match next {
                Some(next) if rows.len() < wanted => cursor = next,
                _ => return Ok((rows, total)),
            }
        }
    }
}

pub(crate) async fn search(
    Search {
        options,
        query,
        limit,
    }: Search,
) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = BrowseClient::new(node.channel.clone());
    let found = limit.collect(async |cursor, missing| {
        let request = ListSearchResultsRequest {
            query: query.clone(),
            cursor,
            limit: page_limit(missing),
            bulk_limit: missing,
        };
        let page = client.list_search_results(request).await?.into_inner();
        Ok((page.results, page.total, page.next))
    });
    let (results, total) = found.await.map_err(|status| node.failed(&status))?;
    let mut table = Table::new(&[
        left("MATCH"),
        left("REPOSITORY"),
        left("TAG"),
        left("DIGEST"),
        right("SIZE"),
        left("PUSHED"),
    ]);
    let mut items = Vec::new();
    for hit in &results {
        table.row([
            hit.kind.clone(),
            hit.repository.clone(),
            or_dash(hit.tag()),
            or_dash(short_digest(hit.digest())),
            or_dash(&hit.size.map(size).unwrap_or_default()),
            time(hit.pushed_at_unix_ms()),
        ]);
        items.push(json!({
            "kind": hit.kind,
            "repository": hit.repository,
            "tag": hit.tag,
            "digest": hit.digest,
            "size": hit.size,
            "pushed_at_unix_ms": hit.pushed_at_unix_ms,
        }));
    }
    print(options.output, "results", &items, total, &table)
}

pub(crate) async fn list_tags(node: Node, output: Output, list: TagList) -> Result<(), CliError> {
    let mut client = BrowseClient::new(node.channel.clone()).max_decoding_message_size(usize::MAX);
    let found = list.limit.collect(async |cursor, missing| {
        let request = list.request(cursor, missing);
        let page = client.list_tags(request).await?.into_inner();
        Ok((page.tags, page.total, page.next))
    });
    let (tags, total) = found.await.map_err(|status| node.failed(&status))?;
    let mut table = Table::new(&[
        left("TAG"),
        left("DIGEST"),
        left("KIND"),
        left("PLATFORMS"),
        right("SIZE"),
        left("PUSHED"),
        left("LAST PULLED"),
        left("STATUS"),
    ]);
    let mut items = Vec::new();
    for tag in &tags {
        table.row([
            tag.tag.clone(),
            short_digest(&tag.digest).to_owned(),
            tag.kind.clone(),
            or_dash(&tag.platforms.join(",")),
            or_dash(&tag.size.map(size).unwrap_or_default()),
            time(tag.pushed_at_unix_ms),
            time(tag.pulled_at_unix_ms()),
            status(tag).join(","),
        ]);
        items.push(json!({
            "tag": tag.tag,
            "digest": tag.digest,
            "kind": tag.kind,
            "platforms": tag.platforms,
            "size": tag.size,
            "pushed_at_unix_ms": tag.pushed_at_unix_ms,
            "arrived_at_unix_ms": tag.arrived_at_unix_ms,
            "pulled_at_unix_ms": tag.pulled_at_unix_ms,
            "pulls": tag.pulls,
            "signature": tag.signature,
            "is_immutable": tag.is_immutable,
            "pull": present(tag.pull.as_str()),
            "pull_platforms": tag.pull_platforms,
        }));
    }
    print(output, "tags", &items, total, &table)
}

/// Returns the words of the column `STATUS`. What stops a pull comes first, with its platforms.
pub(crate) fn status(summary: &TagSummary) -> Vec<String> {
    let pull = match summary.pull.as_str() {
        "allowed" if !summary.pull_platforms.is_empty() => Some("missing"),
        "" | "allowed" => None,
        "unknown" => Some("unchecked"),
        result => Some(result),
    };
    let pull = pull.map(|word| match summary.pull_platforms.as_slice() {
        [] => word.to_owned(),
        [only] => format!("{word}({only})"),
        [first, rest @ ..] => format!("{word}({first}+{})", rest.len()),
    });
    let immutable = summary.is_immutable.then(|| "immutable".to_owned());
    let words = [pull, Some(summary.signature.clone()), immutable];
    words.into_iter().flatten().collect()
}

pub(crate) fn print(
    output: Output,
    noun: &str,
    items: &[Value],
    total: u64,
    table: &Table,
) -> Result<(), CliError> {
    let text = match items.len() as u64 {
        0 => format!("no {noun} found"),
        count if count < total => {
            format!("{table}\nshowing {count} of {total} {noun}; use --limit 0 for all")
        }
        _ => table.to_string(),
    };
    print_either(output, &json!({ noun: items, "total": total }), &text)
}
