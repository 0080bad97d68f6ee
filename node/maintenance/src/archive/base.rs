//! Uploads and downloads bases. A base is a backup file.

use std::io;
use std::path::Path;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use roadstead_cluster::Replay;
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_proto::rpc::peer::snapshot_piece;
use roadstead_storage::{BlobStore, ObjectKey};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;

use super::backup_file::{Backup, FIRST_LINE};
use super::layout::{Base, Timeline};
use super::{Context, Error};

/// Takes the header off a backup stream.
pub(super) async fn header(pieces: &mut BoxStream<'static, BackupPiece>) -> io::Result<BackupHead> {
    match pieces.next().await.and_then(|piece| piece.piece) {
        Some(Piece::Head(head)) => Ok(head),
        _ => Err(io::Error::other("the backup has no header")),
    }
}

/// Stores the current state and returns its log index. Unlike a segment, a base can be large, so
/// it does not use the disk space reserve.
pub(super) async fn write(context: &Context, timeline: Timeline) -> Result<u64, Error> {
    context.space.check().map_err(Error::DiskFull)?;
    // Otherwise every retry would take a checkpoint and fill the disk again.
    let estimate = context.metadata.compaction_bytes()();
    drop(context.space.set_aside(estimate).map_err(Error::DiskFull)?);
    let mut pieces = context.metadata.backup().await?.boxed();
    let head = header(&mut pieces).await?;
    let index = head.index;
    let key = timeline.base_key(index, head.taken_at_unix_ms)?;
    let uploaded = upload(context, &key, head, pieces).await;
    if uploaded.is_err() {
        // If this fails too, pruning removes the remains.
        context.store.discard_unfinished(&[key]).await;
    }
    uploaded.map(|()| index)
}

async fn upload(
    context: &Context,
    key: &ObjectKey,
    head: BackupHead,
    mut pieces: BoxStream<'static, BackupPiece>,
) -> Result<(), Error> {
    let mut writer = context.store.create(key).await?;
    writer.write(Bytes::from_static(FIRST_LINE)).await?;
    let mut next = Some(BackupPiece {
        piece: Some(Piece::Head(head)),
    });
    while let Some(piece) = next {
        context.space.check().map_err(Error::DiskFull)?;
        writer
            .write(piece.encode_length_delimited_to_vec().into())
            .await?;
        if let Some(Piece::Snapshot(chunk)) = piece.piece
            && matches!(chunk.piece, Some(snapshot_piece::Piece::End(_)))
        {
            writer.finish().await?;
            return Ok(());
        }
        next = pieces.next().await;
    }
    Err(io::Error::other("cannot read the metadata snapshot").into())
}

/// Loads a base into a new `directory`, and reports the number of bytes downloaded so far.
pub(super) async fn read(
    store: &dyn BlobStore,
    base: &Base,
    directory: &Path,
    feature_level_max: u64,
    progress: impl Fn(u64),
) -> Result<Replay, Error> {
    fs::create_dir(directory).await?;
    let path = directory.join("base");
    let mut file = File::create(&path).await?;
    let reader = store.read(&base.key, None).await.map_err(Error::of_read)?;
    let (mut chunks, mut bytes) = (reader.into_chunks(), 0);
    while let Some(chunk) = chunks.try_next().await.map_err(Error::of_read)? {
        file.write_all(&chunk).await?;
        bytes += chunk.len() as u64;
        progress(bytes);
    }
    file.flush().await?;
    let classify = |error: io::Error| match error.kind() {
        io::ErrorKind::InvalidData => Error::Damaged(format!("{} is corrupt ({error})", base.key)),
        _ => Error::Io(error),
    };
    let mut backup = Backup::open(&path).map_err(classify)?;
    fs::remove_file(&path).await?;
    backup.head().map_err(classify)?;
    let replay = Replay::open(directory, Box::pin(backup.pieces()), feature_level_max);
    replay.await.map_err(classify)
}
