//! Reads the archive back, to find damage while the metadata that can repair it still exists.

use std::io;

use bytes::{Buf, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use prost::encoding::decode_varint;
use roadstead_proto::rpc::admin::BackupPiece;
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::peer::snapshot_piece::Piece as Part;
use roadstead_proto::{Algorithm, Hasher};
use roadstead_storage::{BlobStore, Marker};

use super::backup_file::FIRST_LINE;
use super::catalog::{Catalog, Chain};
use super::layout::{Base, Timeline};
use super::limits::{BACKUP_PIECE_BYTES_MAX, SEGMENTS_PREFETCHED};
use super::{Context, Error, base, segment};

/// The longest encoding of a length.
const LENGTH_BYTES_MAX: usize = 10;

/// Describes the first damage that would hinder a restore of the latest state written under
/// `marker`. It writes nothing.
pub(crate) async fn inspect(
    store: &dyn BlobStore,
    marker: Marker,
) -> Result<Option<String>, Error> {
    let catalog = Catalog::load(store, marker.cluster_id).await?;
    if catalog
        .newest
        .is_none_or(|newest| newest.marker() != marker)
    {
        return Ok(None);
    }
    let Some(chain) = catalog.chain(store).await? else {
        return Ok(Some("the latest snapshot is missing".to_owned()));
    };
    let Some(damage) = find_damage(store, &chain, 0).await? else {
        return Ok(None);
    };
    // After a new base, the objects of the old one may have been pruned.
    let catalog = Catalog::load(store, marker.cluster_id).await?;
    Ok((catalog.bases.last() == Some(&chain.base)).then_some(damage))
}

/// What [`repair`] found.
#[derive(Debug)]
pub(super) enum Checked {
    /// The timeline restores the latest state, and was read back up to this entry.
    UpTo(u64),
    /// A restore would not use the timeline.
    Superseded,
}

/// Reads back the objects of `timeline` that end after entry `checked`, and writes a new base if one
/// is damaged. The timeline has been written up to entry `index`.
pub(super) async fn repair(
    context: &Context,
    timeline: Timeline,
    (checked, index): (u64, u64),
) -> Result<Checked, Error> {
    let store = context.store.as_ref();
    context.check_marker(timeline.marker()).await?;
    let catalog = Catalog::load(store, timeline.cluster_id).await?;
    let chain = catalog.chain(store).await?;
    let Some(chain) = chain.filter(|chain| chain.base.timeline == timeline) else {
        return Ok(Checked::Superseded);
    };
    let damage = match find_damage(store, &chain, checked).await? {
        None if chain.end() < index => missing_after(chain.end()),
        None => return Ok(Checked::UpTo(chain.end())),
        Some(damage) => damage,
    };
    tracing::warn!(
        damage,
        "metadata archive is damaged; writing a new snapshot"
    );
    base::write(context, timeline).await?;
    // The new base has not been read back yet.
    Ok(Checked::UpTo(0))
}

fn missing_after(index: u64) -> String {
    format!("log entries after {index} are missing")
}

async fn find_damage(
    store: &dyn BlobStore,
    chain: &Chain,
    checked: u64,
) -> Result<Option<String>, Error> {
    if chain.contiguous_end() < chain.end() {
        return Ok(Some(missing_after(chain.contiguous_end())));
    }
    let reading = async {
        if chain.base.index > checked {
            check_base(store, &chain.base).await?;
        }
        let after = checked.max(chain.base.index);
        let needed = chain.segments.iter().filter(|it| it.last > after);
        let reads: Vec<_> = needed.map(|it| segment::read(store, it)).collect();
        let mut reads = stream::iter(reads).buffer_unordered(SEGMENTS_PREFETCHED);
        while reads.try_next().await?.is_some() {}
        Ok(())
    };
    match reading.await {
        Ok(()) => Ok(None),
        Err(Error::Damaged(damage) | Error::Unreadable(damage)) => Ok(Some(damage)),
        Err(error) => Err(error),
    }
}

/// Checks the framing and the checksums of a base. Unlike a restore, it needs no disk space.
async fn check_base(store: &dyn BlobStore, base: &Base) -> Result<(), Error> {
    let corrupt = |error: io::Error| Error::Damaged(format!("{} is corrupt ({error})", base.key));
    let reader = store.read(&base.key, None).await.map_err(Error::of_read)?;
    let (mut chunks, mut checker) = (reader.into_chunks(), BaseChecker::new(base.index));
    while let Some(chunk) = chunks.try_next().await.map_err(Error::of_read)? {
        checker.update(&chunk).map_err(corrupt)?;
    }
    checker.finish().map_err(corrupt)
}

/// What comes next in a backup.
enum Expected {
    FirstLine,
    BackupHead,
    SnapshotHead,
    File,
    Data(Box<Hasher>),
    Nothing,
}

struct BaseChecker {
    index: u64,
    buffer: BytesMut,
    expected: Expected,
    files: u64,
}

impl BaseChecker {
    fn new(index: u64) -> Self {
        Self {
            index,
            buffer: BytesMut::new(),
            expected: Expected::FirstLine,
            files: 0,
        }
    }

    fn update(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(chunk);
        if matches!(self.expected, Expected::FirstLine) {
            if self.buffer.len() < FIRST_LINE.len() {
                return Ok(());
            }
            if self.buffer.split_to(FIRST_LINE.len()) != FIRST_LINE {
                return Err(io::Error::other("not a backup"));
            }
            self.expected = Expected::BackupHead;
        }
        while let Some(piece) = self.next_piece()? {
            self.accept(piece)?;
        }
        Ok(())
    }

    /// `None` if the buffer has no complete piece.
    fn next_piece(&mut self) -> io::Result<Option<BackupPiece>> {
        let mut rest = &self.buffer[..];
        let length = match decode_varint(&mut rest) {
            Ok(length) if length <= BACKUP_PIECE_BYTES_MAX as u64 => length as usize,
            Err(_) if self.buffer.len() < LENGTH_BYTES_MAX => return Ok(None),
            _ => return Err(io::Error::other("invalid length")),
        };
        if rest.len() < length {
            return Ok(None);
        }
        let prefix = self.buffer.len() - rest.len();
        self.buffer.advance(prefix);
        let piece = BackupPiece::decode(self.buffer.split_to(length).freeze());
        piece.map(Some).map_err(io::Error::other)
    }

    fn accept(&mut self, piece: BackupPiece) -> io::Result<()> {
        let expected = std::mem::replace(&mut self.expected, Expected::Nothing);
        let part = match piece.piece {
            Some(Piece::Head(head))
                if matches!(expected, Expected::BackupHead) && head.index == self.index =>
            {
                self.expected = Expected::SnapshotHead;
                return Ok(());
            }
            Some(Piece::Snapshot(snapshot)) => snapshot.piece,
            _ => None,
        };
        self.expected = match (expected, part) {
            (Expected::SnapshotHead, Some(Part::Head(_))) => Expected::File,
            (Expected::File, Some(Part::File(_))) => {
                Expected::Data(Box::new(Hasher::new(Algorithm::Sha256)))
            }
            (Expected::Data(mut hasher), Some(Part::Data(data))) => {
                hasher.update(&data);
                Expected::Data(hasher)
            }
            (Expected::Data(hasher), Some(Part::FileEnd(digest))) => {
                if digest != hasher.finish().as_str() {
                    return Err(io::Error::other("checksum mismatch"));
                }
                self.files += 1;
                Expected::File
            }
            (Expected::File, Some(Part::End(files))) if files == self.files => Expected::Nothing,
            _ => return Err(io::Error::other("unexpected content")),
        };
        Ok(())
    }

    fn finish(self) -> io::Result<()> {
        if matches!(self.expected, Expected::Nothing) && self.buffer.is_empty() {
            Ok(())
        } else {
            Err(io::Error::other("truncated"))
        }
    }
}
