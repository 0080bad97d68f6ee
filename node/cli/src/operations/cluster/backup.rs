//! `roadstead cluster backup`: writes the metadata to one file, which is renamed into place once it
//! is durable.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use futures::{Stream, StreamExt};
use prost::Message;
use roadstead_base::error::with_causes;
use roadstead_base::integrity::bootstrap;
use roadstead_config::DataDirectory;
use roadstead_maintenance::archive::backup_file::FIRST_LINE;
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece, BackupRequest};
use roadstead_proto::rpc::peer::snapshot_piece;
use serde_json::json;
use tokio::runtime::Builder;
use uuid::Uuid;

use crate::connection::remote::{CliError, Node, Output, print_either};
use crate::format::{age, size, time};
use crate::terminal::table::Table;
use crate::terminal::{progress, prompt};

/// The settings that decide how long a backup's blobs are kept.
pub(super) const RETENTION_SOURCE: &str =
    "the longer of `gc.readingdelay` and `gc.backupretention`";

/// The permission bits of users who are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

/// Streams a backup from a running node into a file.
pub(super) async fn back_up(mut node: Node, output: Output, path: &Path) -> Result<(), CliError> {
    check_destination(path)?;
    let response = node.client.backup(BackupRequest {}).await;
    let chunks = node.reply(response)?;
    let chunks = chunks.map(|piece| piece.map_err(|error| node.failed(&error)));
    save(chunks, output, path).await
}

/// Backs up the data directory of a stopped node, without contacting any node.
pub(super) fn salvage(output: Output, path: &Path, config: PathBuf) -> Result<(), CliError> {
    let loaded = crate::load(Some(config));
    let loaded = loaded.map_err(|error| CliError::config(error.to_string()))?;
    let cluster = loaded.config.cluster;
    let DataDirectory::At(datadir) = &cluster.data else {
        let reason = "`cluster.datadir` is not set, so there is no metadata to back up";
        return Err(CliError::general(reason.to_owned()));
    };
    check_destination(path)?;
    let group = cluster.group.as_ref();
    let name = group.map_or("roadstead", |group| &group.name);
    let level = bootstrap::feature_level(group.and_then(|group| group.feature_level));
    let runtime = Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::general(format!("cannot start: {error}")))?;
    runtime.block_on(async {
        let chunks = roadstead_cluster::salvage(datadir, name, level).await;
        let chunks = chunks.map_err(|error| CliError::general(with_causes(&error)))?;
        save(chunks.map(Ok).boxed(), output, path).await
    })
}

/// Writes a backup to a temporary file and renames it once it is complete.
async fn save(
    chunks: impl Stream<Item = Result<BackupPiece, CliError>> + Unpin,
    output: Output,
    path: &Path,
) -> Result<(), CliError> {
    // The name is unique because another backup may be writing to the same path.
    let mut partial = path.as_os_str().to_owned();
    partial.push(format!(".{}.partial", Uuid::new_v4()));
    let partial = PathBuf::from(partial);
    let permissions = fs::metadata(path).ok().map(|found| found.permissions());
    let written = write(chunks, output, &partial, permissions).await;
    let named = written.and_then(|written| {
        let renamed = fs::rename(&partial, path).and_then(|()| sync_parent_directory(path));
        renamed.map_err(|error| file_error(path, &error))?;
        Ok(written)
    });
    let (head, bytes) = named.inspect_err(|_failure| {
        // Cleanup is best effort: a file with the temporary name is never mistaken for a backup.
        let _ = fs::remove_file(&partial);
    })?;
    let document = json!({
        "file": path.display().to_string(),
        "bytes": bytes,
        "cluster_id": head.cluster_id,
        "incarnation": head.incarnation,
        "index": head.index,
    });
    let mut table = facts(&head);
    table.field("file", format!("{}, {}", path.display(), size(bytes)));
    let kept = age(head.reading_delay_ms);
    table.field("restorable for", format!("{kept} ({RETENTION_SOURCE})"));
    table.field(
        "layers",
        "not in this file; back up the store too, and `secrets.keyfile` if it is set".to_owned(),
    );
    print_either(output, &document, &table.to_string())
}

/// Refuses a path that is no file, and protects a file that is no backup.
fn check_destination(path: &Path) -> Result<(), CliError> {
    let refuse = |reason| Err(CliError::usage(format!("{}: {reason}", path.display())));
    if path == Path::new("-") {
        return refuse("a backup cannot go to standard output; name a file");
    }
    let Ok(found) = fs::metadata(path) else {
        return Ok(());
    };
    if !found.is_file() {
        return refuse("exists and is not a regular file");
    }
    if is_backup_or_empty(path).map_err(|error| file_error(path, &error))? {
        return Ok(());
    }
    prompt::require_to_replace(path, "a backup")
}

fn is_backup_or_empty(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?
        .take(FIRST_LINE.len() as u64)
        .read_to_end(&mut start)?;
    Ok(FIRST_LINE.starts_with(&start))
}

fn sync_parent_directory(path: &Path) -> io::Result<()> {
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// Writes all chunks and syncs the file. Returns the backup header and the file size.
async fn write(
    mut chunks: impl Stream<Item = Result<BackupPiece, CliError>> + Unpin,
    output: Output,
    path: &Path,
    permissions: Option<fs::Permissions>,
) -> Result<(BackupHead, u64), CliError> {
    let written = |error: io::Error| file_error(path, &error);
    // A backup has password hashes. The file that it replaces may have been shared with a group.
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(path).map_err(written)?;
    if let Some(permissions) = permissions
        && permissions.mode() & OTHERS == 0
        && permissions != file.metadata().map_err(written)?.permissions()
    {
        file.set_permissions(permissions).map_err(written)?;
    }
    file.write_all(FIRST_LINE).map_err(written)?;
    let spinner = progress::spinner(output);
    let mut head = None;
    let mut bytes = FIRST_LINE.len() as u64;
    let mut is_complete = false;
    while let Some(piece) = chunks.next().await.transpose()? {
        let encoded = piece.encode_length_delimited_to_vec();
        file.write_all(&encoded).map_err(written)?;
        bytes += encoded.len() as u64;
        spinner.set_message(format!("{} written", size(bytes)));
        match piece.piece {
            Some(Piece::Head(found)) => head = Some(found),
            Some(Piece::Snapshot(piece)) => {
                is_complete = matches!(piece.piece, Some(snapshot_piece::Piece::End(_)));
            }
            None => {}
        }
    }
    spinner.finish_and_clear();
    let head = head.filter(|_| is_complete);
    let early = || CliError::general("the backup stream ended early; try again");
    let head = head.ok_or_else(early)?;
    file.sync_all().map_err(written)?;
    Ok((head, bytes))
}

pub(super) fn facts(head: &BackupHead) -> Table {
    let mut table = Table::of_fields();
    table.field("cluster", cluster(head));
    table.field("taken", time(head.taken_at_unix_ms));
    table.field("last index", head.index.to_string());
    table
}

/// Formats the cluster's name and ID. A standalone node has no cluster name.
fn cluster(head: &BackupHead) -> String {
    if head.name.is_empty() {
        return head.cluster_id.clone();
    }
    format!("{} ({})", head.name, head.cluster_id)
}

pub(super) fn file_error(path: &Path, error: &io::Error) -> CliError {
    CliError::general(format!("{}: {error}", path.display()))
}
