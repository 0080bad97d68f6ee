//! `roadstead cluster repair-marker`: writes a lost store marker again.

use std::path::PathBuf;

use clap::Args;
use roadstead_base::error::with_causes;
use roadstead_restore::marker;
use serde_json::json;
use tokio::runtime::Builder;

use crate::connection::remote::{CliError, Output, print_either};
use crate::load;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Configuration file of a node.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Identify the cluster by this backup file instead of the node's data directory.
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// Accept an empty store in place of one that is lost. Every image must be pushed again.
    #[arg(long)]
    store_lost: bool,
}

pub(super) fn run(output: Output, arguments: &Arguments) -> Result<(), CliError> {
    let loaded = load(arguments.config.clone());
    let loaded = loaded.map_err(|error| CliError::config(error.to_string()))?;
    let runtime = Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::general(format!("cannot start: {error}")))?;
    let repair = Box::pin(marker::repair(
        &loaded.config,
        arguments.backup.as_deref(),
        arguments.store_lost,
    ));
    let repaired = runtime.block_on(repair);
    let (marker, is_written) = repaired.map_err(|error| CliError::general(with_causes(&error)))?;
    let (cluster_id, incarnation) = (marker.cluster_id.to_string(), marker.incarnation);
    let owner = format!("cluster {cluster_id} (incarnation {incarnation})");
    let text = if is_written {
        format!(
            "wrote the marker of {owner}. Start or restore the registry, then run `roadstead \
             verify` to check for other lost objects"
        )
    } else {
        format!("the marker of {owner} is intact; nothing was changed")
    };
    let document = json!({
        "cluster_id": cluster_id,
        "incarnation": incarnation,
        "repaired": is_written,
    });
    print_either(output, &document, &text)
}
