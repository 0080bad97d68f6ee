//! Reads the backup format: an identifying line, then length-delimited messages.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use futures::{Stream, stream};
use prost::Message;
use prost::encoding::decode_varint;
use roadstead_cluster::BACKUP_FORMAT;
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};

use super::limits::BACKUP_PIECE_BYTES_MAX;

pub const FIRST_LINE: &[u8] = b"roadstead backup\n";

/// A backup that is being read.
pub struct Backup {
    file: BufReader<File>,
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

impl Backup {
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut file = BufReader::new(File::open(path)?);
        let mut first = [0; FIRST_LINE.len()];
        let read = file.read_exact(&mut first);
        if read.is_err() || first != FIRST_LINE {
            return Err(invalid(
                "not a backup written by `roadstead cluster backup`",
            ));
        }
        Ok(Self { file })
    }

    pub fn head(&mut self) -> io::Result<BackupHead> {
        match self.next()?.and_then(|piece| piece.piece) {
            Some(Piece::Head(head)) if head.format != BACKUP_FORMAT => Err(invalid(&format!(
                "unsupported backup format {} (expected {BACKUP_FORMAT}); restore it with \
                 version {}, which wrote it",
                head.format, head.version
            ))),
            Some(Piece::Head(head)) => Ok(head),
            _ => Err(invalid(
                "the backup has no header; it is truncated or damaged",
            )),
        }
    }

    fn next(&mut self) -> io::Result<Option<BackupPiece>> {
        // A length has at most ten bytes, of which all but the last have the highest bit set.
        let mut length = Vec::with_capacity(10);
        loop {
            let mut byte = [0];
            if self.file.read(&mut byte)? == 0 {
                return if length.is_empty() {
                    Ok(None)
                } else {
                    Err(invalid("the backup is truncated"))
                };
            }
            length.push(byte[0]);
            if byte[0] < 0x80 || length.len() == 10 {
                break;
            }
        }
        let length = decode_varint(&mut length.as_slice());
        let length = length.map_err(|_| invalid("the backup is damaged"))?;
        let length = usize::try_from(length).ok();
        let length = length.filter(|length| *length <= BACKUP_PIECE_BYTES_MAX);
        let mut bytes = vec![0; length.ok_or_else(|| invalid("the backup is damaged"))?];
        let read = self.file.read_exact(&mut bytes);
        read.map_err(|_| invalid("the backup is truncated"))?;
        let piece = BackupPiece::decode(bytes.as_slice());
        piece
            .map(Some)
            .map_err(|_| invalid("the backup is damaged"))
    }

    /// Streams the remaining pieces. The reads block, which is acceptable for pieces of one megabyte
    /// in a command that runs nothing else.
    pub fn pieces(self) -> impl Stream<Item = io::Result<BackupPiece>> + Send {
        stream::unfold(self, |mut backup| async move {
            let piece = backup.next().transpose()?;
            Some((piece, backup))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;

    fn written(directory: &Path, bytes: &[u8]) -> PathBuf {
        let path = directory.join("backup");
        fs::write(&path, [FIRST_LINE, bytes].concat()).unwrap();
        path
    }

    #[test]
    fn rejects_foreign_and_truncated_files() {
        let directory = tempfile::tempdir().unwrap();
        let other = directory.path().join("other");
        fs::write(&other, "something else").unwrap();
        let error = Backup::open(&other).err().expect("it is none");
        assert!(error.to_string().contains("not a backup"), "{error}");
        let head = BackupHead {
            format: BACKUP_FORMAT + 1,
            version: "9.9".to_owned(),
            ..BackupHead::default()
        };
        let piece = BackupPiece {
            piece: Some(Piece::Head(head)),
        };
        let newer = piece.encode_length_delimited_to_vec();
        for (bytes, words) in [
            (&[][..], "no head"),
            (&newer[..newer.len() - 1], "truncated"),
            (&[0xff; 12], "damaged"),
            (&[0xff, 0xff, 0xff, 0xff, 0x0f, 1], "damaged"),
            (&newer, "version 9.9"),
        ] {
            let path = written(directory.path(), bytes);
            let head = Backup::open(&path).unwrap().head();
            let error = head.expect_err(words);
            assert!(error.to_string().contains(words), "{words}: {error}");
        }
    }
}
