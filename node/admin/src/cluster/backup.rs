//! The admin calls that stream a backup of the metadata.

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use prost::Message;
use roadstead_base::error::status;
use roadstead_maintenance::archive::backup_file::FIRST_LINE;
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupChunk, BackupPiece};
use roadstead_proto::rpc::peer::snapshot_piece;
use tonic::Status;

use crate::Tools;

/// The messages of a backup, produced as fast as the client reads them.
pub(crate) type Pieces = BoxStream<'static, Result<BackupPiece, Status>>;

/// The bytes of a backup file.
pub(crate) type File = BoxStream<'static, Result<BackupChunk, Status>>;

pub(crate) async fn pieces(tools: &Tools) -> Result<Pieces, Status> {
    tracing::info!("backup requested");
    let pieces = tools.metadata.backup().await;
    let pieces = pieces.map_err(status::of_metadata)?;
    Ok(pieces.map(Ok).boxed())
}

/// Encodes a backup as a file. The pieces merely stop if the snapshot cannot be read, which a
/// client cannot see in the bytes, so this stream then ends with an error.
pub(crate) fn file(pieces: Pieces) -> File {
    let encoded = stream::try_unfold(Some(pieces), |remaining| async move {
        let Some(mut pieces) = remaining else {
            return Ok(None);
        };
        let piece = pieces.next().await.transpose()?;
        let piece = piece.ok_or_else(|| {
            Status::internal("the backup is incomplete; check the node's log and try again")
        })?;
        let data = piece.encode_length_delimited_to_vec().into();
        let remaining = (!is_last(&piece)).then_some(pieces);
        Ok::<_, Status>(Some((BackupChunk { data }, remaining)))
    });
    let data = FIRST_LINE.into();
    stream::iter([Ok(BackupChunk { data })])
        .chain(encoded)
        .boxed()
}

fn is_last(piece: &BackupPiece) -> bool {
    let Some(Piece::Snapshot(snapshot)) = &piece.piece else {
        return false;
    };
    matches!(snapshot.piece, Some(snapshot_piece::Piece::End(_)))
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::peer::SnapshotPiece;

    use super::*;

    #[tokio::test]
    async fn the_file_fails_unless_the_snapshot_ends() {
        let head = Piece::Head(Default::default());
        let end = Piece::Snapshot(SnapshotPiece {
            piece: Some(snapshot_piece::Piece::End(Default::default())),
        });
        for (pieces, expected) in [
            (vec![head.clone(), end], [true, true, true]),
            (vec![head], [true, true, false]),
        ] {
            let pieces = stream::iter(pieces).map(|it| Ok(BackupPiece { piece: Some(it) }));
            let results = file(pieces.boxed()).map(|chunk| chunk.is_ok());
            assert_eq!(results.collect::<Vec<_>>().await, expected);
        }
    }
}
