//! Parses a report: a list of references, or Kubernetes objects as JSON.

mod images;
mod kubernetes;

use std::collections::BTreeMap;
use std::io::{self, BufReader, Cursor, Read};

use roadstead_cluster::metadata::limits::IN_USE_IMAGES_MAX;
use roadstead_config::text;
use roadstead_proto::rpc::admin::{ImageUse, ReportInUseRequest};

use self::kubernetes::objects;
use super::limits::{REPORT_BYTES_MAX, STRING_BYTES_MAX, TEXT_BYTES_MAX, UNREAD_MAX};
use super::reference::Reference;

pub(super) fn too_many() -> String {
    format!("the report has more than {IN_USE_IMAGES_MAX} images; split it over several sources")
}

/// Returns a request with the distinct references of a report, or why it is malformed.
pub fn parse(input: impl Read) -> Result<ReportInUseRequest, String> {
    let unreadable = |error: io::Error| format!("cannot read the report: {error}");
    let mut input = Bounded {
        input,
        bytes: 0,
        run: 0,
    };
    let mut start = Vec::new();
    input
        .by_ref()
        .take(4_096)
        .read_to_end(&mut start)
        .map_err(unreadable)?;
    let body = text::unmarked_bytes(&start);
    let found = if body.trim_ascii_start().starts_with(b"{") {
        objects(BufReader::new(Cursor::new(body.to_vec()).chain(input)))?
    } else {
        input
            .take(TEXT_BYTES_MAX)
            .read_to_end(&mut start)
            .map_err(unreadable)?;
        if start.len() as u64 > TEXT_BYTES_MAX {
            return Err(format!(
                "a list or a UTF-16 file has at most {} MiB",
                TEXT_BYTES_MAX >> 20
            ));
        }
        match text::decode(&start) {
            json if json.trim_start().starts_with('{') => objects(json.as_bytes())?,
            list => lines(&list)?,
        }
    };
    Ok(ReportInUseRequest {
        references: found.images.into_values().collect(),
        unread: found.unread,
        ..ReportInUseRequest::default()
    })
}

/// Limits the size of the input, and the distance between two quotes or line ends in it.
struct Bounded<R> {
    input: R,
    bytes: u64,
    run: usize,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.bytes += length as u64;
        let read = &buffer[..length];
        // A quote that follows a backslash may be inside a string.
        let is_break = |pair: &[u8]| pair[1] == b'\n' || pair[1] == b'"' && pair[0] != b'\\';
        self.run = read
            .windows(2)
            .rposition(is_break)
            .map_or(self.run + length, |at| length - at);
        if self.bytes > REPORT_BYTES_MAX {
            Err(io::Error::other(format!(
                "it is larger than {} GiB",
                REPORT_BYTES_MAX >> 30
            )))
        } else if self.run > STRING_BYTES_MAX {
            Err(io::Error::other(format!(
                "a line or string is longer than {} MiB",
                STRING_BYTES_MAX >> 20
            )))
        } else {
            Ok(length)
        }
    }
}

/// What a report contains.
#[derive(Default)]
struct Found {
    images: BTreeMap<String, ImageUse>,
    /// The first few objects whose images could not be read.
    unread: Vec<String>,
}

impl Found {
    fn add(&mut self, image: String, workloads: &[String], is_pending: bool) -> Result<(), String> {
        let known = self.images.entry(image.clone()).or_insert(ImageUse {
            image,
            workloads: Vec::new(),
            is_pending,
        });
        known.is_pending &= is_pending;
        super::resolve::merge(&mut known.workloads, workloads);
        if self.images.len() > IN_USE_IMAGES_MAX {
            return Err(too_many());
        }
        Ok(())
    }

    fn add_unread(&mut self, description: &str) {
        let description = description.replace(char::is_control, " ");
        if self.unread.len() < UNREAD_MAX && !self.unread.contains(&description) {
            self.unread.push(description);
        }
    }
}

/// Parses references that white space separates, as `kubectl -o jsonpath` prints them too.
fn lines(list: &str) -> Result<Found, String> {
    let mut found = Found::default();
    for (number, line) in (1..).zip(list.lines()) {
        let words = Vec::from_iter(
            line.split('#')
                .next()
                .unwrap_or_default()
                .split_whitespace(),
        );
        for word in &words {
            word.parse::<Reference>()
                .map_err(|reason| format!("line {number}: {reason}"))?;
        }
        // Every lowercase word is a valid image name, so an error message could pass for a report.
        if words.len() > 1 && !words.iter().any(|word| word.contains([':', '/'])) {
            return Err(format!("line {number} is not a list of image references"));
        }
        words
            .into_iter()
            .try_for_each(|word| found.add(word.to_owned(), &[], false))?;
    }
    Ok(found)
}
