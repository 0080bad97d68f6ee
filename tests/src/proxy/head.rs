//! Request and response heads, which are parsed for their framing and forwarded unchanged.

use std::io;

use tokio::io::{AsyncBufRead, AsyncBufReadExt};

use super::RecordedRequest;

/// The maximum size of a head.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// The S3 operation of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// `PutObject`.
    Put,
    /// `CopyObject`.
    Copy,
    /// `GetObject`.
    Get,
    /// `HeadObject` or `HeadBucket`.
    Head,
    /// `DeleteObject`.
    Delete,
    /// `DeleteObjects`.
    DeleteMany,
    /// `ListObjectsV2` or `ListObjects`.
    List,
    /// `CreateMultipartUpload`.
    Create,
    /// `UploadPart`.
    UploadPart,
    /// `UploadPartCopy`.
    CopyPart,
    /// `CompleteMultipartUpload`.
    Complete,
    /// `AbortMultipartUpload`.
    Abort,
    /// `ListParts`.
    ListParts,
    /// `ListMultipartUploads`.
    ListUploads,
    /// Any other operation.
    Other,
}

/// The framing of a message body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    Length(u64),
    Chunked,
    UntilClose,
}

/// The start line and headers of a request or response.
#[derive(Debug, Clone)]
pub struct Head {
    pub(super) bytes: Vec<u8>,
    first: String,
    headers: Vec<(String, String)>,
}

impl Head {
    /// Reads a head. Returns `None` if the connection closes before the head starts.
    pub(super) async fn read(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        while !bytes.ends_with(b"\r\n\r\n") {
            let length = stream.read_until(b'\n', &mut bytes).await?;
            if length == 0 && bytes.is_empty() {
                return Ok(None);
            }
            if length == 0 || bytes.len() > HEAD_BYTES_MAX {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let mut lines = text.split("\r\n");
        let first = lines.next().unwrap_or_default().to_owned();
        let headers = lines.filter_map(|line| line.split_once(':'));
        let headers = headers
            .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
            .collect();
        Ok(Some(Self {
            bytes,
            first,
            headers,
        }))
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    fn word(&self, index: usize) -> &str {
        self.first.split(' ').nth(index).unwrap_or_default()
    }

    pub(super) fn method(&self) -> &str {
        self.word(0)
    }

    pub(super) fn status(&self) -> u16 {
        self.word(1).parse().unwrap_or_default()
    }

    fn declared_framing(&self) -> Option<Framing> {
        if let Some(coding) = self.header("transfer-encoding")
            && coding.eq_ignore_ascii_case("chunked")
        {
            return Some(Framing::Chunked);
        }
        let length = self.header("content-length")?.parse().ok()?;
        Some(Framing::Length(length))
    }

    /// Returns the framing of the request body.
    pub(super) fn request_framing(&self) -> Framing {
        self.declared_framing().unwrap_or(Framing::Length(0))
    }

    /// Returns the framing of the response body, given the request's method.
    pub(super) fn response_framing(&self, method: &str) -> Framing {
        if method == "HEAD" || matches!(self.status(), 100..200 | 204 | 304) {
            return Framing::Length(0);
        }
        self.declared_framing().unwrap_or(Framing::UntilClose)
    }

    pub(super) fn wants_continue(&self) -> bool {
        let expect = self.header("expect");
        expect.is_some_and(|value| value.eq_ignore_ascii_case("100-continue"))
    }

    pub(super) fn wants_close(&self) -> bool {
        let connection = self.header("connection");
        connection.is_some_and(|value| value.eq_ignore_ascii_case("close"))
    }

    /// Serializes the head with a different `Content-Length`.
    pub(super) fn with_length(&self, length: u64) -> Vec<u8> {
        let mut text = format!("{}\r\n", self.first);
        for (name, value) in &self.headers {
            let value = if name == "content-length" {
                &length.to_string()
            } else {
                value
            };
            text.push_str(&format!("{name}: {value}\r\n"));
        }
        text.push_str("\r\n");
        text.into_bytes()
    }

    /// Converts the head to a record for the request log.
    pub(super) fn to_record(&self) -> RecordedRequest {
        let target = self.word(1);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let length = match self.request_framing() {
            Framing::Length(length) => Some(length),
            Framing::Chunked | Framing::UntilClose => None,
        };
        RecordedRequest {
            method: self.method().to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            kind: self.kind(path, query),
            length,
            range: self.header("range").map(str::to_owned),
            fault: None,
            status: None,
        }
    }

    fn kind(&self, path: &str, query: &str) -> Kind {
        let names: Vec<_> = query
            .split('&')
            .map(|pair| pair.split_once('=').map_or(pair, |(name, _)| name))
            .collect();
        let has = |name: &str| names.contains(&name);
        let is_copy = self.header("x-amz-copy-source").is_some();
        // `/bucket` and `/bucket/` refer to the bucket. Longer paths refer to objects.
        let is_object = path.trim_matches('/').contains('/');
        match self.method() {
            "PUT" if has("partNumber") && is_copy => Kind::CopyPart,
            "PUT" if has("partNumber") => Kind::UploadPart,
            "PUT" if is_object && is_copy => Kind::Copy,
            "PUT" if is_object => Kind::Put,
            "POST" if has("uploads") => Kind::Create,
            "POST" if has("uploadId") => Kind::Complete,
            "POST" if has("delete") => Kind::DeleteMany,
            "DELETE" if has("uploadId") => Kind::Abort,
            "DELETE" => Kind::Delete,
            "GET" if has("uploads") => Kind::ListUploads,
            "GET" if has("uploadId") => Kind::ListParts,
            "GET" if is_object => Kind::Get,
            "GET" if has("list-type") || has("prefix") => Kind::List,
            "HEAD" => Kind::Head,
            _ => Kind::Other,
        }
    }
}
