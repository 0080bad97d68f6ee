//! `roadstead export`: writes all content in the layout of CNCF Distribution.

use std::path::PathBuf;

use clap::Args;
use futures::{StreamExt, TryStreamExt};
use indicatif::ProgressFinish;
use roadstead_base::error::with_causes;
use roadstead_base::integrity::store::open as open_store;
use roadstead_config::{Driver, NodeConfig};
use roadstead_distribution::export::{Destination, Error};
use roadstead_proto::Digest;
use roadstead_proto::rpc::admin::export_item::Item;
use roadstead_proto::rpc::admin::migration_client::MigrationClient;
use roadstead_proto::rpc::admin::{
    ExportItem, ExportRequest, GetBlobRequest, GetImportStatusRequest, ImportFinding, ImportStatus,
};
use roadstead_storage::path::distribution::Layout;
use serde_json::json;
use tonic::{Code, Status};

use super::import::print_finding;
use crate::connection::remote::{CliError, Node, Options, Output, print, print_event};
use crate::format::{count, size};
use crate::limits::{CALLS_CONCURRENT, EXPORT_ITEM_BYTES_MAX};
use crate::operations::garbage_collect::run_as_owner;
use crate::terminal::progress;

const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 failure; 2 invalid usage; 3 invalid configuration; 6 node unreachable;
7 refused; 8 complete, but damaged blobs or conflicting tags were skipped.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Directory to write to; use it as Distribution's `rootdirectory`.
    #[arg(required_unless_present = "to", conflicts_with = "to")]
    directory: Option<PathBuf>,
    /// Write to the storage of this Distribution configuration file instead.
    #[arg(long, value_name = "CONFIG")]
    to: Option<PathBuf>,
    /// Start Azure blob names with a slash, as Distribution 2.x expects.
    #[arg(long)]
    azure_v2: bool,
    /// Write tags even if the destination has changed or deleted them more recently.
    #[arg(long)]
    overwrite: bool,
    /// Do not hash the files that the destination already has. Use this to repeat an export that has
    /// just succeeded.
    #[arg(long)]
    size_only: bool,
}

enum Written {
    Tag,
    Manifest,
    Blob {
        copied: u64,
    },
    Damaged(ImportFinding),
    Conflict(ImportFinding),
    /// The blob was collected after it was listed.
    Nothing,
}

#[derive(Default, serde::Serialize)]
struct Report {
    manifests: u64,
    tags: u64,
    links: u64,
    copied_bytes: u64,
    skipped: u64,
    conflicts: u64,
}

impl Report {
    fn summary(&self) -> String {
        format!(
            "{}, {}, {}; {} copied, {} skipped, {}",
            count(self.manifests, "manifest"),
            count(self.tags, "tag"),
            count(self.links, "blob link"),
            size(self.copied_bytes),
            self.skipped,
            count(self.conflicts, "conflict")
        )
    }
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (output, driver) = (arguments.options.output, driver(&arguments)?);
    if let Driver::Filesystem { root } = &driver {
        let tree = root.join(Layout::default().prefix());
        run_as_owner(if tree.exists() { &tree } else { root })?;
    }
    let node = arguments.options.connect().await?;
    let failed = |error: Status| node.failed(&error);
    let mut client =
        MigrationClient::new(node.channel.clone()).max_decoding_message_size(EXPORT_ITEM_BYTES_MAX);
    let status = client
        .get_import_status(GetImportStatusRequest {})
        .await
        .map_err(failed)?;
    let mut destination = Box::pin(open(driver, &arguments, status.get_ref())).await?;
    destination.trusts_sizes = arguments.size_only;
    let is_imported_tree = destination.is_imported_tree;
    let items = client
        .export(ExportRequest { is_imported_tree })
        .await
        .map_err(failed)?
        .into_inner();
    let writes = items
        .map_err(failed)
        .map_ok(|item| write(&node, &destination, item));
    let mut writes = writes.try_buffer_unordered(CALLS_CONCURRENT);

    let spinner = progress::spinner(output).with_finish(ProgressFinish::AndClear);
    let mut report = Report::default();
    while let Some(written) = writes.next().await {
        match written? {
            Written::Tag => report.tags += 1,
            Written::Manifest => report.manifests += 1,
            Written::Blob { copied } => {
                report.links += 1;
                report.copied_bytes += copied;
            }
            Written::Damaged(finding) => {
                report.skipped += 1;
                spinner.suspend(|| print_finding(output, &finding))?;
            }
            Written::Conflict(finding) => {
                report.conflicts += 1;
                spinner.suspend(|| print_finding(output, &finding))?;
            }
            Written::Nothing => {}
        }
        spinner.set_message(report.summary());
    }
    spinner.finish_and_clear();
    match output {
        Output::Json => print_event(&json!({ "report": report }))?,
        Output::Table => print(&format!("exported {}", report.summary()))?,
    }
    if report.skipped + report.conflicts > 0 {
        Err(CliError::found())
    } else {
        Ok(())
    }
}

fn driver(arguments: &Arguments) -> Result<Driver, CliError> {
    let driver = match &arguments.directory {
        Some(root) => Driver::Filesystem { root: root.clone() },
        None => {
            // The real environment describes the source. The destination needs no data directory.
            let variables = [("REGISTRY_CLUSTER_DATADIR".to_owned(), "unused".to_owned())];
            let loaded = NodeConfig::load(arguments.to.as_deref(), variables.into_iter());
            loaded
                .map_err(|error| CliError::config(error.to_string()))?
                .config
                .storage
                .driver
        }
    };
    if matches!(driver, Driver::InMemory) {
        return Err(CliError::config("cannot export to the `inmemory` driver"));
    }
    if arguments.azure_v2 && !matches!(&driver, Driver::Azure(azure) if azure.root.is_empty()) {
        return Err(CliError::usage(
            "--azure-v2 requires the `azure` driver without a `rootdirectory`",
        ));
    }
    Ok(driver)
}

async fn open(
    driver: Driver,
    arguments: &Arguments,
    source: &ImportStatus,
) -> Result<Destination, CliError> {
    let store = open_store(driver).await.map_err(cannot_write)?;
    let azure_v2 = arguments.azure_v2;
    let mut layout = if azure_v2 {
        Layout::azure_v2()
    } else {
        Layout::default()
    };
    let marker = store.read_marker().await.map_err(cannot_write)?;
    if roadstead_maintenance::store_move::is_new_store(store.as_ref())
        .await
        .map_err(cannot_write)?
    {
        return Err(CliError::usage(
            "a registry is moving into the destination; export after the move has ended",
        ));
    }
    if let Some(marker) = &marker {
        if source.is_finalized || marker.cluster_id.to_string() != source.cluster_id {
            return Err(CliError::usage(
                "the destination belongs to another Roadstead cluster or to a finalized import, \
                 so garbage collection could delete the export; choose another destination",
            ));
        }
        if !azure_v2 && !source.prefix.is_empty() {
            layout = Layout::at(&source.prefix);
        }
    }
    // Before the first import, the prefix is not known, and any tree in this store may be imported.
    let is_imported_tree =
        marker.is_some() && (source.prefix.is_empty() || layout.prefix() == source.prefix);
    Ok(Destination::new(
        store,
        layout,
        is_imported_tree,
        arguments.overwrite,
    ))
}

async fn write(
    source: &Node,
    destination: &Destination,
    item: ExportItem,
) -> Result<Written, CliError> {
    let ExportItem {
        repository,
        digest,
        item,
        tag_details,
    } = item;
    let (Ok(digest), Some(item)) = (digest.parse::<Digest>(), item) else {
        return Err(CliError::general(
            "the node sent an unknown item; use the node's version of roadstead",
        ));
    };
    let written = match item {
        Item::Tag(tag) => destination
            .tag(&repository, &tag, &digest, &tag_details.unwrap_or_default())
            .await
            .map(|conflict| match conflict {
                None => Written::Tag,
                Some(change) => Written::Conflict(ImportFinding {
                    repository,
                    entry: format!("tag {tag}"),
                    reason: format!("{change}; that change is kept unless you pass --overwrite"),
                    is_conflict: true,
                }),
            }),
        Item::Manifest(body) => destination
            .manifest(&repository, &digest, body)
            .await
            .map(|()| Written::Manifest),
        Item::BlobSize(size) => {
            return write_blob(source, destination, repository, &digest, size).await;
        }
    };
    written.map_err(cannot_write)
}

async fn write_blob(
    source: &Node,
    destination: &Destination,
    repository: String,
    digest: &Digest,
    size: u64,
) -> Result<Written, CliError> {
    let open = async || {
        let mut client = MigrationClient::new(source.channel.clone());
        let chunks = client
            .get_blob(GetBlobRequest {
                digest: digest.to_string(),
            })
            .await?;
        Ok::<_, Status>(chunks.into_inner().map_ok(|chunk| chunk.data))
    };
    let reason = match destination.blob(&repository, digest, size, open).await {
        Ok(copied) => return Ok(Written::Blob { copied }),
        Err(Error::Store(error)) => return Err(cannot_write(error)),
        Err(Error::DigestMismatch) => "the stored object does not match its digest".to_owned(),
        Err(Error::Source(status)) => match status.code() {
            Code::NotFound => return Ok(Written::Nothing),
            Code::DataLoss => status.message().to_owned(),
            _ => return Err(source.failed(&status)),
        },
    };
    Ok(Written::Damaged(ImportFinding {
        repository,
        entry: format!("blob {digest}"),
        reason,
        is_conflict: false,
    }))
}

fn cannot_write(error: roadstead_storage::Error) -> CliError {
    CliError::general(format!("cannot write the export: {}", with_causes(&error)))
}
