//! Finds the files in an untrusted tar archive. Nothing is ever extracted under its own name.
//!
//! The reader of the `tar` crate is not used, because it loads extension headers of any size.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::str::FromStr;

use roadstead_base::{compression, format};
use tar::{EntryType, Header};

use crate::limits::{
    CHUNK_BYTES, EXPANDED_BYTES_ALLOWED, EXPANSION_MAX, EXTENSION_BYTES_MAX, EXTENSIONS_BYTES_MAX,
    FILES_MAX, PATH_BYTES_MAX,
};

pub(crate) const BLOCK_BYTES: u64 = 512;

/// Where the content of a file is.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) offset: u64,
    pub(crate) size: u64,
}

pub(crate) type Listing = HashMap<String, Extent>;

/// Fills a buffer from an offset of the archive.
pub(crate) type ReadAt<'a> = &'a mut dyn FnMut(u64, &mut [u8]) -> io::Result<()>;

/// What extension headers specify for the next file.
#[derive(Default)]
struct Extended {
    path: Option<Vec<u8>>,
    size: Option<u64>,
}

impl Extended {
    /// Each record is `LENGTH KEY=VALUE\n`. The `tar` crate splits at line breaks, which an ACL has.
    fn read_pax(&mut self, mut data: &[u8]) -> io::Result<()> {
        fn number<T: FromStr>(digits: &[u8]) -> Option<T> {
            str::from_utf8(digits).ok()?.parse().ok()
        }
        let malformed = || refusal("an extension header is malformed");
        while data.first().is_some_and(|byte| *byte != 0) {
            let space = data.iter().position(|byte| *byte == b' ');
            let space = space.ok_or_else(malformed)?;
            let length: usize = number(&data[..space]).ok_or_else(malformed)?;
            let record = data.get(space + 1..length).ok_or_else(malformed)?;
            let record = record.strip_suffix(b"\n").ok_or_else(malformed)?;
            if let Some(path) = record.strip_prefix(b"path=") {
                self.path = Some(path.to_vec());
            } else if let Some(size) = record.strip_prefix(b"size=") {
                self.size =
                    Some(number(size).ok_or_else(|| refusal("a file has an invalid size"))?);
            }
            data = &data[length..];
        }
        Ok(())
    }
}

pub(crate) fn refusal(reason: impl Into<String>) -> io::Error {
    io::Error::other(reason.into())
}

/// Lists the regular files. Each has its full size, because a header follows it.
pub(crate) fn list(read_at: ReadAt<'_>) -> io::Result<Listing> {
    let (mut files, mut extended) = (Listing::new(), Extended::default());
    let (mut position, mut extension_bytes) = (0_u64, 0);
    let mut read = |offset, buffer: &mut [u8]| match read_at(offset, buffer) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(refusal(
            "the archive is truncated, or a file in it has a false size",
        )),
        result => result,
    };
    // Each file may have an extension header.
    for _ in 0..2 * FILES_MAX {
        let mut header = Header::new_old();
        read(position, header.as_mut_bytes())?;
        if header.as_bytes().iter().all(|byte| *byte == 0) {
            return Ok(files);
        }
        let mut expected = header.clone();
        expected.set_cksum();
        if header.cksum().ok() != expected.cksum().ok() {
            return Err(refusal(match position {
                0 => "not a tar archive, plain or compressed with gzip or zstd".to_owned(),
                _ => format!("the archive is damaged at byte {position}"),
            }));
        }
        let (kind, offset) = (header.entry_type(), position + BLOCK_BYTES);
        let mut size = header.entry_size()?;
        if kind.is_gnu_longname() || kind.is_pax_local_extensions() {
            extension_bytes += size.min(EXTENSION_BYTES_MAX);
            if size > EXTENSION_BYTES_MAX || extension_bytes > EXTENSIONS_BYTES_MAX {
                return Err(refusal("the archive's extension headers are too large"));
            }
            let mut data = vec![0; size as usize];
            read(offset, &mut data)?;
            if kind.is_gnu_longname() {
                extended.path = data.split(|byte| *byte == 0).next().map(<[u8]>::to_vec);
            } else {
                extended.read_pax(&data)?;
            }
        } else if !kind.is_pax_global_extensions() {
            let Extended { path, size: exact } = std::mem::take(&mut extended);
            size = exact.unwrap_or(size);
            let path = path.unwrap_or_else(|| header.path_bytes().into_owned());
            add(&mut files, &path, kind, Extent { offset, size })?;
        }
        let end = size.checked_next_multiple_of(BLOCK_BYTES);
        let end = end.and_then(|it| it.checked_add(offset));
        position = (end.filter(|it| *it < 1 << 62))
            .ok_or_else(|| refusal("a file in the archive has a false size"))?;
    }
    Err(too_many_files())
}

pub(crate) fn too_many_files() -> io::Error {
    refusal(format!("there are more than {FILES_MAX} files"))
}

fn add(files: &mut Listing, path: &[u8], kind: EntryType, extent: Extent) -> io::Result<()> {
    let path = String::from_utf8_lossy(path);
    let components = Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | ".")));
    let name = components.join("/");
    let problem = match kind {
        _ if path.starts_with('/') || components.contains(&"..") => "is outside the layout",
        EntryType::Directory if extent.size == 0 => return Ok(()),
        // `podman save` and older Docker link to a layer that the archive also has as a file.
        EntryType::Symlink if name.ends_with("/layer.tar") => return Ok(()),
        EntryType::Symlink | EntryType::Link | EntryType::GNULongLink => "is a link",
        _ if !kind.is_file() => "is not a regular file",
        _ if name.len() > PATH_BYTES_MAX => "has too long a name",
        _ if files.len() == FILES_MAX => return Err(too_many_files()),
        _ if files.insert(name, extent).is_some() => "is in the archive twice",
        _ => return Ok(()),
    };
    Err(refusal(format!("`{path:.255}` {problem}")))
}

/// If `file` is compressed, returns a temporary file with the archive, and its listing.
pub(crate) fn decompress(file: File) -> io::Result<Option<(File, Listing)>> {
    let size = file.metadata()?.len();
    let bytes_max = size
        .saturating_mul(EXPANSION_MAX)
        .max(EXPANDED_BYTES_ALLOWED);
    let input = BufReader::with_capacity(CHUNK_BYTES, file);
    let Some(mut decoder) = compression::decoder(input)? else {
        return Ok(None);
    };
    let spool_error = |error: io::Error| {
        let directory = std::env::temp_dir();
        refusal(format!(
            "cannot decompress to {}: {error}; set TMPDIR to another directory",
            directory.display()
        ))
    };
    let spool = tempfile::tempfile().map_err(spool_error)?;
    let (mut chunk, mut length) = (vec![0; CHUNK_BYTES], 0);
    // Decompresses only as far as the next header, so that a false size is refused immediately.
    let files = list(&mut |offset, buffer| {
        let end = offset + buffer.len() as u64;
        if end > bytes_max {
            return Err(refusal(format!(
                "the archive expands to more than {}; if you trust it, decompress it first",
                format::size(bytes_max)
            )));
        }
        while length < end {
            let count = decoder.read(&mut chunk)?;
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let written = spool.write_all_at(&chunk[..count], length);
            written.map_err(spool_error)?;
            length += count as u64;
        }
        spool.read_exact_at(buffer, offset)
    })?;
    Ok(Some((spool, files)))
}

/// Returns the blocks that precede the content of a file.
pub(crate) fn header(name: &str, size: u64) -> io::Result<Vec<u8>> {
    let mut header = Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    // The builder adds an extension header for the long name of a SHA-512 blob.
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_data(&mut header, name, io::empty())?;
    Ok(builder.get_ref().clone())
}
