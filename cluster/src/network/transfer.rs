//! Streams snapshots between nodes, file by file with a digest for each. A snapshot is never held
//! in memory as a whole.
//!
//! Incoming files are kept in a temporary directory until the snapshot is complete. An interrupted
//! or corrupt transfer leaves nothing behind.

use std::io;
use std::path::{Path, PathBuf};

use futures::{Stream, StreamExt, stream};
use roadstead_proto::digest::{Algorithm, Hasher};
use roadstead_proto::rpc::admin::{BackupPiece, backup_piece};
use roadstead_proto::rpc::peer::snapshot_piece::Piece;
use roadstead_proto::rpc::peer::{SnapshotHead, SnapshotPiece};
use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use crate::consensus::{Applied, applied_message, applied_of};
use crate::identity::FORMAT;
use crate::limits::{SNAPSHOT_PIECE_BYTES, SNAPSHOT_PIECES_AHEAD};
use crate::store::directory;
use crate::store::snapshot::SnapshotDirectory;
use crate::store::state::verify;

/// Streams the chunks of a snapshot, and keeps its directory until they are sent. The stream ends
/// early if a file cannot be read, or if `check` refuses the database. The check runs last, so that
/// the attempts to reach a stopped node do not repeat it.
pub(super) fn pieces(
    head: SnapshotHead,
    snapshot: TempSnapshot,
    check: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
) -> impl Stream<Item = SnapshotPiece> + Send + 'static {
    let (sender, receiver) = mpsc::channel(SNAPSHOT_PIECES_AHEAD);
    tokio::spawn(async move {
        // The receiver rejects a stream without the final chunk.
        if let Err(error) = send(head, snapshot.directory().database(), check, &sender).await {
            tracing::warn!(%error, "failed to send snapshot");
        }
        drop(snapshot);
    });
    stream::unfold(receiver, |mut receiver| async move {
        let piece = receiver.recv().await?;
        Some((SnapshotPiece { piece: Some(piece) }, receiver))
    })
}

async fn send(
    head: SnapshotHead,
    database: PathBuf,
    check: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    sender: &mpsc::Sender<Piece>,
) -> io::Result<()> {
    let emit = async |piece| {
        let emitted = sender.send(piece).await;
        emitted.map_err(|_| io::Error::other("the receiver disconnected"))
    };
    emit(Piece::Head(head)).await?;
    let mut count = 0;
    let mut entries = fs::read_dir(&database).await?;
    while let Some(entry) = entries.next_entry().await? {
        let Ok(name) = entry.file_name().into_string() else {
            return Err(io::Error::other("a snapshot file name is not valid UTF-8"));
        };
        emit(Piece::File(name)).await?;
        let mut file = File::open(entry.path()).await?;
        let mut hasher = Hasher::new(Algorithm::Sha256);
        loop {
            let mut data = Vec::with_capacity(SNAPSHOT_PIECE_BYTES);
            let mut some = (&mut file).take(SNAPSHOT_PIECE_BYTES as u64);
            if some.read_to_end(&mut data).await? == 0 {
                break;
            }
            hasher.update(&data);
            emit(Piece::Data(data.into())).await?;
        }
        emit(Piece::FileEnd(hasher.finish().to_string())).await?;
        count += 1;
    }
    let checked = spawn_blocking(move || check(&database)).await;
    checked.map_err(io::Error::other)??;
    emit(Piece::End(count)).await
}

/// A private directory with a snapshot. It is removed when this value is dropped.
#[derive(Debug)]
pub(crate) struct TempSnapshot {
    path: PathBuf,
}

impl TempSnapshot {
    /// Picks a new directory name in `root`.
    pub(crate) fn below(root: &Path) -> Self {
        let path = root.join(Uuid::new_v4().simple().to_string());
        Self { path }
    }

    /// Copies a snapshot, so that it can be sent even if a newer snapshot replaces the original.
    pub(super) fn of(root: &Path, snapshot: &SnapshotDirectory) -> io::Result<Self> {
        let kept = Self::below(root);
        directory::copy_database(&snapshot.database(), &kept.directory().database())?;
        Ok(kept)
    }

    pub(crate) fn directory(&self) -> SnapshotDirectory {
        SnapshotDirectory::at(&self.path)
    }

    /// Creates the directory and returns the path for its database, which does not exist yet.
    pub(crate) fn prepare(&self) -> io::Result<PathBuf> {
        directory::create(&self.path)?;
        Ok(self.directory().database())
    }
}

impl Drop for TempSnapshot {
    fn drop(&mut self) {
        if let Err(error) = directory::remove(&self.path) {
            tracing::warn!(%error, path = %self.path.display(), "failed to remove snapshot copy");
        }
    }
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Receives a complete snapshot into a new directory in `root`.
pub(crate) async fn receive<E: std::fmt::Display>(
    root: &Path,
    mut pieces: impl Stream<Item = Result<SnapshotPiece, E>> + Unpin,
) -> io::Result<(SnapshotHead, TempSnapshot)> {
    let mut next = async || match pieces.next().await {
        Some(Ok(SnapshotPiece { piece: Some(piece) })) => Ok(piece),
        Some(Ok(_)) => Err(invalid(
            "the snapshot contains a chunk type that this version does not support",
        )),
        Some(Err(error)) => Err(io::Error::other(format!(
            "the transfer was interrupted: {error}"
        ))),
        None => Err(invalid("the snapshot is truncated")),
    };
    let Piece::Head(head) = next().await? else {
        return Err(invalid("the snapshot has no header"));
    };
    if head.format != FORMAT {
        let found = head.format;
        let reason = format!(
            "the snapshot has format {found}, but this version supports only format {FORMAT}"
        );
        return Err(invalid(reason));
    }
    let received = TempSnapshot::below(root);
    let database = received.directory().database();
    fs::create_dir_all(&database).await?;
    let mut count = 0;
    loop {
        let name = match next().await? {
            Piece::File(name) => name,
            Piece::End(sent) if sent == count => return Ok((head, received)),
            Piece::End(_) => return Err(invalid("the snapshot is missing files")),
            _ => return Err(invalid("the snapshot contains a file without a name")),
        };
        let mut file = File::create_new(database.join(check_file_name(&name)?)).await?;
        let mut hasher = Hasher::new(Algorithm::Sha256);
        loop {
            match next().await? {
                Piece::Data(data) => {
                    hasher.update(&data);
                    file.write_all(&data).await?;
                }
                Piece::FileEnd(digest) => {
                    if digest != hasher.finish().as_str() {
                        return Err(invalid(format!("checksum mismatch in {name}")));
                    }
                    break;
                }
                _ => return Err(invalid(format!("{name} is truncated"))),
            }
        }
        // No fsync is needed here, because the installation copies and syncs the files.
        file.flush().await?;
        count += 1;
    }
}

/// Streams the chunks of a verified copy of the state, for a backup.
pub(crate) fn sent(
    applied: &Applied,
    kept: TempSnapshot,
) -> impl Stream<Item = SnapshotPiece> + Send + 'static + use<> {
    // A backup has no vote, so no node accepts it as a snapshot from a leader.
    let head = SnapshotHead {
        vote: None,
        applied: Some(applied_message(applied)),
        format: FORMAT,
    };
    pieces(head, kept, |_| Ok(()))
}

/// Receives the state in a backup, and checks that it is intact and matches its header.
pub(crate) async fn received(
    root: &Path,
    pieces: impl Stream<Item = io::Result<BackupPiece>> + Unpin,
) -> io::Result<(Applied, TempSnapshot)> {
    let mut pieces = pieces.map(|piece| match piece?.piece {
        Some(backup_piece::Piece::Snapshot(piece)) => Ok(piece),
        _ => Err(invalid(
            "the snapshot contains a chunk type that this version does not support",
        )),
    });
    let (head, kept) = receive(root, &mut pieces).await?;
    if pieces.next().await.is_some() {
        return Err(invalid("unexpected data after the end of the snapshot"));
    }
    let applied = head
        .applied
        .ok_or_else(|| invalid("the snapshot header has no log position"))?;
    let applied = applied_of(applied)?;
    let database = kept.directory().database();
    let found = spawn_blocking(move || verify(&database)).await;
    if found.map_err(io::Error::other)?? != applied {
        return Err(invalid(
            "the snapshot's log position does not match its header",
        ));
    }
    Ok((applied, kept))
}

/// Checks that a file name cannot escape its directory.
fn check_file_name(name: &str) -> io::Result<&str> {
    let is_plain = !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\\', '\0']);
    if is_plain {
        Ok(name)
    } else {
        Err(invalid(format!("{name:?} is not a valid file name")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(root: &Path) -> SnapshotDirectory {
        let directory = SnapshotDirectory::at(&root.join("sent"));
        std::fs::create_dir_all(directory.database()).unwrap();
        std::fs::write(directory.database().join("CURRENT"), b"MANIFEST-1\n").unwrap();
        let large = vec![7_u8; 3 * SNAPSHOT_PIECE_BYTES + 5];
        std::fs::write(directory.database().join("000001.sst"), large).unwrap();
        std::fs::write(directory.database().join("empty"), b"").unwrap();
        directory
    }

    async fn sent(root: &Path) -> Vec<Piece> {
        let kept = TempSnapshot::of(&root.join("sending"), &filled(root)).unwrap();
        let head = SnapshotHead {
            format: FORMAT,
            ..SnapshotHead::default()
        };
        let pieces = pieces(head, kept, |_| Ok(()));
        let pieces = pieces.filter_map(|piece| async move { piece.piece });
        pieces.collect().await
    }

    async fn take(root: &Path, pieces: Vec<Piece>) -> io::Result<(SnapshotHead, TempSnapshot)> {
        let pieces = pieces
            .into_iter()
            .map(|piece| Ok::<_, String>(SnapshotPiece { piece: Some(piece) }));
        receive(root, stream::iter(pieces)).await
    }

    fn count(root: &Path) -> usize {
        std::fs::read_dir(root).map_or(0, Iterator::count)
    }

    #[tokio::test]
    async fn received_files_equal_the_sent_files() {
        let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let pieces = sent(source.path()).await;
        let (_, received) = take(target.path(), pieces).await.unwrap();
        for name in ["CURRENT", "000001.sst", "empty"] {
            let original = std::fs::read(source.path().join("sent/database").join(name)).unwrap();
            let copy = std::fs::read(received.directory().database().join(name)).unwrap();
            assert!(original == copy, "{name}");
        }
        drop(received);
        assert_eq!(count(target.path()), 0);
    }

    #[tokio::test]
    async fn a_snapshot_that_fails_its_check_is_not_completed() {
        let root = tempfile::tempdir().unwrap();
        let kept = TempSnapshot::of(root.path(), &filled(root.path())).unwrap();
        let pieces = pieces(SnapshotHead::default(), kept, |_| Err(invalid("damaged")));
        let last = pieces.collect::<Vec<_>>().await.pop().unwrap();
        assert!(matches!(last.piece, Some(Piece::FileEnd(_))));
    }

    #[tokio::test]
    async fn truncated_or_corrupt_transfer_leaves_no_files() {
        let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let pieces = sent(source.path()).await;
        for length in 0..pieces.len() {
            let cut = pieces[..length].to_vec();
            assert!(take(target.path(), cut).await.is_err(), "{length} pieces");
        }
        for at in 0..pieces.len() {
            let mut changed = pieces.clone();
            match &mut changed[at] {
                Piece::Data(data) => *data = vec![8; data.len()].into(),
                Piece::File(name) => *name = format!("../{name}"),
                Piece::FileEnd(digest) => digest.push('0'),
                Piece::End(count) => *count += 1,
                Piece::Head(head) => head.format += 1,
            }
            assert!(take(target.path(), changed).await.is_err(), "piece {at}");
        }
        assert_eq!(count(target.path()), 0);
    }
}
