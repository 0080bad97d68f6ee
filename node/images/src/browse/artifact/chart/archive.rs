//! Takes one file from the untrusted archive of a chart, in bounded memory and time.

use std::io::{self, Read};
use std::time::Instant;

use flate2::read::MultiGzDecoder;
use roadstead_config::text::decode;

use super::ChartFile;
use crate::browse::limits::{CHART_FILE_BYTES_MAX, CHART_INFLATED_BYTES_MAX, CHART_UNPACK_TIMEOUT};

/// Completes a sentence that ends with "because".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Problem {
    #[error("the chart has none")]
    Missing,
    #[error("it is larger than {} KiB", CHART_FILE_BYTES_MAX >> 10)]
    FileTooLarge,
    #[error("the unpacked chart is larger than {} MiB", CHART_INFLATED_BYTES_MAX >> 20)]
    ChartTooLarge,
    #[error("unpacking the chart takes too long")]
    TooSlow,
    #[error("the chart is not a valid archive")]
    Malformed,
}

/// Fails once it has given too much, or for too long. That also bounds the long names and other
/// headers that `tar` keeps in memory.
struct Bounded<R> {
    inner: R,
    given: u64,
    deadline: Instant,
    exceeded: Option<Problem>,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.given += length as u64;
        if self.given > CHART_INFLATED_BYTES_MAX {
            self.exceeded = Some(Problem::ChartTooLarge);
        } else if Instant::now() >= self.deadline {
            self.exceeded = Some(Problem::TooSlow);
        }
        self.exceeded
            .map_or(Ok(length), |it| Err(io::Error::other(it)))
    }
}

pub(super) fn extract(compressed: &[u8], file: ChartFile) -> Result<String, Problem> {
    extract_until(compressed, file, Instant::now() + CHART_UNPACK_TIMEOUT)
}

fn extract_until(compressed: &[u8], file: ChartFile, deadline: Instant) -> Result<String, Problem> {
    let mut reader = Bounded {
        inner: MultiGzDecoder::new(compressed),
        given: 0,
        deadline,
        exceeded: None,
    };
    match search(&mut reader, file) {
        Ok(Some(bytes)) if bytes.len() as u64 > CHART_FILE_BYTES_MAX => Err(Problem::FileTooLarge),
        Ok(Some(bytes)) => Ok(decode(&bytes)),
        Ok(None) => Err(Problem::Missing),
        Err(_) => Err(reader.exceeded.unwrap_or(Problem::Malformed)),
    }
}

/// Reads to the end, because Helm installs the last of two `values.yaml`.
fn search(reader: impl Read, file: ChartFile) -> io::Result<Option<Vec<u8>>> {
    let (mut archive, mut found) = (tar::Archive::new(reader), None);
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.header().entry_type().is_file() && is_path_of(&entry.path_bytes(), file) {
            let mut bytes = Vec::new();
            entry
                .take(CHART_FILE_BYTES_MAX + 1)
                .read_to_end(&mut bytes)?;
            found = Some(bytes);
        }
    }
    Ok(found)
}

/// Like Helm, drops the first directory, whatever its name, and resolves the rest. The files of
/// subcharts are further down.
fn is_path_of(path: &[u8], file: ChartFile) -> bool {
    let (mut depth, mut name) = (0_usize, [].as_slice());
    for part in path.split(|byte| matches!(byte, b'/' | b'\\')).skip(1) {
        match part {
            b"" | b"." => {}
            b".." if depth == 0 => return false,
            b".." => depth -= 1,
            _ if depth == 0 => (depth, name) = (1, part),
            _ => depth += 1,
        }
    }
    depth == 1
        && match file {
            ChartFile::Readme => name.eq_ignore_ascii_case(file.name().as_bytes()),
            ChartFile::Values => name == file.name().as_bytes(),
        }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn chart(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (path, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, path, *content).unwrap();
        }
        builder.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn only_the_files_of_the_top_level_chart_are_taken() {
        let bytes = chart(&[
            ("shop/values.yaml", b"replaced: true"),
            ("shop/values.yaml", b"\xef\xbb\xbfa: 1\r\n"),
            ("shop/charts/db/values.yaml", b"b: 2"),
            ("shop/charts/db/README.md", b"# Database"),
        ]);
        assert_eq!(extract(&bytes, ChartFile::Values).unwrap(), "a: 1\n");
        assert_eq!(extract(&bytes, ChartFile::Readme), Err(Problem::Missing));
        for (path, is_match) in [
            ("shop/readme.md", true),
            ("shop\\README.md", true),
            ("shop/./docs/../README.md", true),
            ("README.md", false),
            ("shop/../README.md", false),
            ("shop/README.md/other", false),
        ] {
            assert_eq!(
                is_path_of(path.as_bytes(), ChartFile::Readme),
                is_match,
                "{path}"
            );
        }
    }

    #[test]
    fn size_and_time_are_bounded() {
        let values = |bytes: &[u8]| extract(bytes, ChartFile::Values).map(|it| it.len());
        let zeros = vec![0; CHART_INFLATED_BYTES_MAX as usize];
        let limit = CHART_FILE_BYTES_MAX as usize;
        let full = chart(&[("a/values.yaml", &zeros[..limit])]);
        assert_eq!(values(&full), Ok(limit));
        let over = chart(&[("a/values.yaml", &zeros[..=limit])]);
        assert_eq!(values(&over), Err(Problem::FileTooLarge));
        assert_eq!(values(&full[..full.len() / 2]), Err(Problem::Malformed));
        assert_eq!(values(b"not an archive"), Err(Problem::Malformed));

        let (large, now) = (chart(&[("a/large", &zeros)]), Instant::now());
        let until = |deadline| extract_until(&large, ChartFile::Values, deadline);
        assert_eq!(until(now), Err(Problem::TooSlow));
        assert_eq!(
            until(now + CHART_UNPACK_TIMEOUT * 100),
            Err(Problem::ChartTooLarge)
        );
    }
}
