//! An in-memory S3 server on loopback that is as strict as Ceph RGW.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use roadstead_tests::Setup;
use url::Url;

pub(super) const PART_BYTES: usize = 5 << 20;
const BUCKET: &str = "images";
const ETAG: &str = "\"mock\"";

pub(super) struct Mock {
    pub(super) address: String,
    bucket: Arc<Mutex<Bucket>>,
}

impl Mock {
    /// Starts a server that runs until the process exits.
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let bucket = Arc::<Mutex<Bucket>>::default();
        let served = Arc::clone(&bucket);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let bucket = Arc::clone(&served);
                thread::spawn(move || {
                    let request = Request::read(&stream)?;
                    let mut bucket = bucket.lock().expect("no panic");
                    let response = bucket.respond(&request);
                    let is_cut = bucket
                        .read_bytes_max
                        .is_some_and(|max| response.body.len() > max);
                    drop(bucket);
                    response.write(&stream, request.method != "HEAD" && !is_cut)
                });
            }
        });
        Self { address, bucket }
    }

    /// Returns the setup of a node that stores its blobs here.
    pub(super) fn setup(&self) -> Setup {
        self.stateless()
            .with("cluster", "datadir: {folder}/metadata")
    }

    /// Like [`Self::setup`], without a data directory.
    pub(super) fn stateless(&self) -> Setup {
        let driver = serde_json::json!({
            "regionendpoint": format!("http://{}", self.address),
            "region": "test",
            "bucket": BUCKET,
            "accesskey": "key",
            "secretkey": "secret",
            "forcepathstyle": true,
            "chunksize": PART_BYTES,
        });
        Setup::empty()
            .with("http", "addr: 127.0.0.1:{port}")
            .with_debug()
            .variable("TMPDIR", "{folder}/tmp")
            .with("storage", &format!("s3: {driver}"))
            .with("storage", "redirect:\n  disable: true")
            .variable("AWS_EC2_METADATA_DISABLED", "true")
    }

    pub(super) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().expect("no panic")
    }
}

#[derive(Default)]
pub(super) struct Bucket {
    /// A larger write exceeds the quota.
    pub(super) write_bytes_max: Option<usize>,
    pub(super) refuses_copies: bool,
    /// A copy of a part succeeds, but has wrong bytes.
    pub(super) corrupts_copies: bool,
    /// A `GET` of these keys fails until they are overwritten, as on MinIO after a checksum error.
    pub(super) unreadable: BTreeSet<String>,
    /// Every request for these keys gets `SlowDown`.
    pub(super) throttled: BTreeSet<String>,
    /// Every write gets this status and code.
    pub(super) write_error: Option<(u16, &'static str)>,
    /// Spares the marker from `write_error`.
    pub(super) accepts_marker: bool,
    /// The key of every `GET` of an object.
    pub(super) reads: Vec<String>,
    /// The connection breaks before a larger body of a response.
    pub(super) read_bytes_max: Option<usize>,
    /// The number of requests to copy a part, including those that `refuses_copies` failed.
    pub(super) copies: usize,
    /// The targets of the requests that got 411.
    pub(super) without_length: Vec<String>,
    /// The open multipart uploads by ID.
    pub(super) uploads: BTreeMap<String, Multipart>,
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    last_upload_id: u32,
}

pub(super) struct Multipart {
    key: String,
    parts: BTreeMap<u32, Vec<u8>>,
}

impl Bucket {
    fn respond(&mut self, request: &Request) -> Response {
        let method = request.method.as_str();
        if matches!(method, "PUT" | "POST") && request.header("content-length").is_none() {
            self.without_length.push(request.url.to_string());
            return Response::error(411, "MissingContentLength");
        }
        if method == "PUT"
            && self
                .write_bytes_max
                .is_some_and(|max| request.body.len() > max)
        {
            return Response::error(403, "QuotaExceeded");
        }
        if let Some((status, code)) = self.write_error
            && !(self.accepts_marker && request.url.path().ends_with("v1/cluster"))
            && !matches!(method, "GET" | "HEAD")
        {
            return Response::error(status, code);
        }
        if let Some(id) = request.query("uploadId") {
            return self.continue_upload(&id, request);
        }
        let key = key_of(request.url.path()).to_owned();
        match method {
            "GET" if key.is_empty() => self.list(request),
            _ if self.throttled.contains(&key) => Response::error(503, "SlowDown"),
            "GET" if self.unreadable.contains(&key) => Response::error(503, "SlowDownRead"),
            "GET" => {
                self.reads.push(key.clone());
                self.read(&key, request)
            }
            "HEAD" => self.read(&key, request),
            "PUT" => {
                self.unreadable.remove(&key);
                self.objects.insert(key, request.body.clone());
                Response::new(200, "")
            }
            "DELETE" => {
                self.objects.remove(&key);
                Response::new(204, "")
            }
            "POST" if request.query("uploads").is_some() => {
                self.last_upload_id += 1;
                let id = self.last_upload_id;
                let parts = BTreeMap::new();
                self.uploads
                    .insert(id.to_string(), Multipart { key, parts });
                Response::xml("InitiateMultipartUploadResult", tagged("UploadId", id))
            }
            _ => Response::error(501, "NotImplemented"),
        }
    }

    fn continue_upload(&mut self, id: &str, request: &Request) -> Response {
        let Some(upload) = self.uploads.get_mut(id) else {
            return Response::error(404, "NoSuchUpload");
        };
        match request.method.as_str() {
            "PUT" => {
                let number = request.query("partNumber").expect("a part number");
                let number = number.parse().expect("a number");
                let Some(source) = request.header("x-amz-copy-source") else {
                    upload.parts.insert(number, request.body.clone());
                    return Response::new(200, "");
                };
                self.copies += 1;
                if self.refuses_copies {
                    return Response::error(400, "InvalidRequest");
                }
                let range = request.range("x-amz-copy-source-range").expect("a range");
                let mut part = self.objects[key_of(source)][range].to_vec();
                part[0] ^= u8::from(self.corrupts_copies);
                upload.parts.insert(number, part);
                Response::xml("CopyPartResult", tagged("ETag", ETAG))
            }
            "GET" => {
                let parts = upload.parts.iter().map(|(number, part)| {
                    let fields = [
                        tagged("PartNumber", number),
                        tagged("ETag", ETAG),
                        tagged("Size", part.len()),
                    ];
                    tagged("Part", fields.concat())
                });
                Response::xml("ListPartsResult", parts.collect::<String>())
            }
            "POST" => {
                let named = String::from_utf8_lossy(&request.body)
                    .matches("<Part>")
                    .count();
                if named != upload.parts.len() {
                    return Response::error(400, "InvalidPart");
                }
                let parts: Vec<_> = upload.parts.values().map(Vec::as_slice).collect();
                self.objects.insert(upload.key.clone(), parts.concat());
                self.uploads.remove(id);
                Response::xml("CompleteMultipartUploadResult", tagged("ETag", ETAG))
            }
            "DELETE" => {
                self.uploads.remove(id);
                Response::new(204, "")
            }
            _ => Response::error(501, "NotImplemented"),
        }
    }

    fn read(&self, key: &str, request: &Request) -> Response {
        let Some(object) = self.objects.get(key) else {
            return Response::error(404, "NoSuchKey");
        };
        let Some(Range { start, end }) = request.range("range") else {
            return Response::new(200, object.clone());
        };
        let size = object.len();
        if start >= size {
            return Response::error(416, "InvalidRange");
        }
        let last = end.min(size) - 1;
        Response {
            headers: format!("Content-Range: bytes {start}-{last}/{size}\r\n"),
            ..Response::new(206, &object[start..=last])
        }
    }

    /// Lists objects or multipart uploads on one page.
    fn list(&self, request: &Request) -> Response {
        let prefix = request.query("prefix").unwrap_or_default();
        if request.query("uploads").is_some() {
            let entries = self
                .uploads
                .iter()
                .filter(|(_, upload)| upload.key.starts_with(&prefix))
                .map(|(id, upload)| {
                    tagged(
                        "Upload",
                        tagged("Key", &upload.key) + &tagged("UploadId", id),
                    )
                });
            return Response::xml("ListMultipartUploadsResult", entries.collect::<String>());
        }
        if request.query("delimiter").is_some() {
            let below = self
                .objects
                .keys()
                .filter_map(|key| key.strip_prefix(&prefix));
            let names = BTreeSet::from_iter(below.filter_map(|rest| Some(rest.split_once('/')?.0)));
            let entry = |name| {
                tagged(
                    "CommonPrefixes",
                    tagged("Prefix", format!("{prefix}{name}/")),
                )
            };
            return Response::xml(
                "ListBucketResult",
                String::from_iter(names.iter().map(entry)),
            );
        }
        let entries = self
            .objects
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix))
            .map(|(key, object)| {
                tagged(
                    "Contents",
                    tagged("Key", key) + &tagged("Size", object.len()),
                )
            });
        Response::xml("ListBucketResult", entries.collect::<String>())
    }
}

fn key_of(path: &str) -> &str {
    let (_, key) = path.split_once(BUCKET).expect("a path in the bucket");
    key.trim_start_matches('/')
}

fn tagged(tag: &str, value: impl Display) -> String {
    format!("<{tag}>{value}</{tag}>")
}

struct Request {
    method: String,
    url: Url,
    head: String,
    body: Vec<u8>,
}

impl Request {
    fn read(stream: &TcpStream) -> io::Result<Self> {
        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while reader.read_line(&mut head)? > 2 {}
        let [method, target, _] = head.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        let mut request = Self {
            method: method.to_owned(),
            url: Url::parse(&format!("http://localhost{target}")).expect("a path"),
            head,
            body: Vec::new(),
        };
        if let Some(length) = request.header("content-length") {
            request.body = vec![0; length.parse().expect("a length")];
            reader.read_exact(&mut request.body)?;
        }
        Ok(request)
    }

    fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    }

    fn query(&self, name: &str) -> Option<String> {
        let mut pairs = self.url.query_pairs();
        pairs.find_map(|(key, value)| (key == name).then(|| value.into_owned()))
    }

    fn range(&self, header: &str) -> Option<Range<usize>> {
        let (first, last) = self
            .header(header)?
            .strip_prefix("bytes=")?
            .split_once('-')?;
        Some(first.parse().ok()?..last.parse::<usize>().ok()?.saturating_add(1))
    }
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Response {
    fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: String::new(),
            body: body.into(),
        }
    }

    fn xml(root: &str, content: impl Display) -> Self {
        Self::new(200, tagged(root, content))
    }

    fn error(status: u16, code: &str) -> Self {
        Self::new(status, tagged("Error", tagged("Code", code)))
    }

    fn write(&self, mut stream: &TcpStream, sends_body: bool) -> io::Result<()> {
        let head = format!(
            "HTTP/1.1 {} \r\n{}ETag: {ETAG}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            self.status,
            self.headers,
            self.body.len()
        );
        stream.write_all(head.as_bytes())?;
        if sends_body {
            stream.write_all(&self.body)?;
        }
        Ok(())
    }
}
