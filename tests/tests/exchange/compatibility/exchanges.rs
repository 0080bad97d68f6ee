//! Requests as scripts, proxies and old tools send them, with Roadstead's expected responses.
//!
//! The `integrations` suite sends the same requests to Distribution.

use roadstead_proto::media_type::{DOCKER_MANIFEST, DOCKER_MANIFEST_LIST};
use roadstead_tests::fixture::{self, Document, digest};
use roadstead_tests::raw::{Raw, RawResponse};
use serde_json::json;

/// `http.prefix` of the registry under test.
pub(super) const PREFIX: &str = "/reg/";

const BLOB: &[u8] = b"abcdefghijklmnopqrstuvwxyz";

#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) name: &'static str,
    pub(super) expected: String,
    pub(super) actual: String,
}

/// Sends every request to an empty registry that allows deletes.
pub(super) fn run(address: &str) -> Vec<Exchange> {
    let mut session = Session {
        address,
        exchanges: Vec::new(),
    };
    session.uploads();
    session.proxies();
    session.ranges();
    session.manifests();
    session.negotiation();
    session.listings_and_deletes();
    session.exchanges
}

struct Session<'a> {
    address: &'a str,
    exchanges: Vec<Exchange>,
}

fn image() -> Document {
    fixture::image(&fixture::descriptor(fixture::CONFIG, BLOB), &[])
}

impl Session<'_> {
    /// Sends `METHOD target`. A relative target is below `v2/`.
    fn send(&self, line: &str, headers: &[&str], body: &[u8]) -> RawResponse {
        let (method, target) = line.split_once(' ').expect("a method and a target");
        let base = if target.starts_with('/') {
            String::new()
        } else {
            format!("{PREFIX}v2/")
        };
        let headers: String = headers.iter().flat_map(|line| [line, "\r\n"]).collect();
        let mut connection = Raw::connect(self.address);
        connection.send(format!(
            "{method} {base}{target} HTTP/1.1\r\nHost: r.test\r\nConnection: close\r\n\
             Content-Length: {}\r\n{headers}\r\n",
            body.len()
        ));
        connection.send(body);
        let mut response = connection.head().expect(line).expect(line);
        response.body = connection.read_to_end().0;
        response
    }

    fn record(&mut self, name: &'static str, expected: &str, actual: &str) {
        let (expected, actual) = (expected.to_owned(), actual.to_owned());
        self.exchanges.push(Exchange {
            name,
            expected,
            actual,
        });
    }

    fn status(
        &mut self,
        name: &'static str,
        expected: u16,
        line: &str,
        headers: &[&str],
        body: &[u8],
    ) {
        let status = self.send(line, headers, body).status;
        self.record(name, &expected.to_string(), &status.to_string());
    }

    fn push(&mut self, name: &'static str, expected: u16, tag: &str, manifest: &Document) {
        let header = format!("Content-Type: {}", manifest.media_type);
        self.status(
            name,
            expected,
            &format!("PUT a/manifests/{tag}"),
            &[&header],
            &manifest.bytes(),
        );
    }

    fn location(&self, headers: &[&str]) -> String {
        let response = self.send("POST a/blobs/uploads/", headers, b"");
        response.header("location").expect("a Location").to_owned()
    }

    fn uploads(&mut self) {
        let blob = digest(BLOB);
        for (name, expected, suffix) in [
            (
                "`&digest=` appended to an upload's `Location`",
                201,
                format!("&digest={blob}"),
            ),
            (
                "Encoded digest appended",
                201,
                format!("&a=b&digest={blob}").replace(':', "%3A"),
            ),
            (
                "`?digest=` appended to an upload's `Location`",
                201,
                format!("?digest={blob}"),
            ),
            (
                "Wrong digest appended",
                400,
                format!("&digest={}", fixture::EMPTY),
            ),
        ] {
            let target = self.location(&[]).replace("http://r.test", "");
            self.status(name, expected, &format!("PUT {target}{suffix}"), &[], BLOB);
        }
        let target = self.location(&[]).replace("http://r.test", "");
        self.status(
            "`Content-Range` that does not match the length of the body",
            400,
            &format!("PATCH {target}"),
            &["Content-Range: 0-26"],
            BLOB,
        );
        for (name, expected, query) in [
            (
                "Mount with an empty source",
                202,
                format!("mount={blob}&from="),
            ),
            (
                "Mount with an invalid source",
                202,
                format!("mount={blob}&from=A!"),
            ),
            (
                "Mount with an unknown source",
                202,
                format!("mount={blob}&from=none"),
            ),
            (
                "Mount with an invalid digest",
                202,
                "mount=x&from=a".to_owned(),
            ),
            ("Empty parameters", 202, "mount=&from=&digest=".to_owned()),
            ("Mount without `from`", 201, format!("mount={blob}")),
            ("Mount", 201, format!("mount={blob}&from=a")),
            (
                "Upload in a single `POST`",
                201,
                format!("digest={}", fixture::EMPTY),
            ),
        ] {
            self.status(
                name,
                expected,
                &format!("POST b/blobs/uploads/?{query}"),
                &[],
                b"",
            );
        }
    }

    fn proxies(&mut self) {
        let request = format!(
            "POST {PREFIX}v2/a/blobs/uploads/ HTTP/1.0\r\nHost: r.test\r\nConnection: keep-alive\r\n\r\n"
        );
        let response = Raw::round_trip(self.address, request);
        self.record(
            "HTTP/1.0 POST without a length",
            "202",
            &response.status.to_string(),
        );
        self.record(
            "HTTP/1.0 keep-alive",
            "close",
            response.header("connection").unwrap_or("close"),
        );
        self.status("Probe", 200, "GET /", &[], b"");
        self.status("Probe with HEAD", 200, "HEAD /", &[], b"");
        let (https, port) = ("X-Forwarded-Proto: https", "X-Forwarded-Port: 8443");
        for (name, expected, headers) in [
            ("`X-Forwarded-Port`", "https://r.test:8443", [https, port]),
            (
                "Default port",
                "https://r.test",
                [https, "X-Forwarded-Port: 443"],
            ),
            (
                "Port of an inner proxy",
                "https://r.test",
                [https, "X-Forwarded-Port: 80"],
            ),
            (
                "Invalid port",
                "https://r.test",
                [https, "X-Forwarded-Port: 1/x"],
            ),
            (
                "Host with a port",
                "http://f.test:1",
                ["X-Forwarded-Host: f.test:1", port],
            ),
            (
                "Forwarded",
                "https://f.test",
                ["Forwarded: proto=https;host=f.test", port],
            ),
        ] {
            let location = self.location(&headers);
            self.record(
                name,
                expected,
                location.split(PREFIX).next().unwrap_or_default(),
            );
        }
    }

    fn ranges(&mut self) {
        let path = format!("a/blobs/{}", digest(BLOB));
        let part = |range, text| {
            format!(
                "--B\r\nContent-Range: bytes {range}/26\r\nContent-Type: application/octet-stream\r\n\r\n{text}\r\n"
            )
        };
        let multipart = format!("206 {}{}--B--\r\n", part("23-25", "xyz"), part("0-1", "ab"));
        for (name, expected, set) in [
            ("One range", "206 bcd", "1-3"),
            ("Two ranges", multipart.as_str(), "-3, 0-1"),
            ("One satisfiable range of two", "206 ab", "0-1,50-60"),
            (
                "Ranges larger than the blob",
                "200 abcdefghijklmnopqrstuvwxyz",
                "0-20,5-",
            ),
        ] {
            let response = self.send(
                &format!("GET {path}"),
                &[&format!("Range: bytes={set}")],
                b"",
            );
            let boundary = response
                .header("content-type")
                .and_then(|it| it.strip_prefix("multipart/byteranges; boundary="));
            let body =
                String::from_utf8_lossy(&response.body).replace(boundary.unwrap_or("B"), "B");
            assert_eq!(
                response.header("content-length"),
                Some(response.body.len().to_string().as_str())
            );
            self.record(name, expected, &format!("{} {body}", response.status));
        }
        let many = format!("Range: bytes=0-1{}", ",99-99".repeat(1024));
        for (name, expected, method, header) in [
            ("Range past the end", 416, "GET", "Range: bytes=26-"),
            ("More than 1,024 ranges", 200, "GET", &many),
            (
                "`Range` with an unknown unit",
                200,
                "GET",
                "Range: items=0-1",
            ),
            ("`HEAD` with `Range`", 200, "HEAD", "Range: bytes=0-1"),
        ] {
            self.status(name, expected, &format!("{method} {path}"), &[header], b"");
        }
    }

    fn manifests(&mut self) {
        let layer = fixture::descriptor(fixture::LAYER, BLOB);
        let with_layer = |key: &str, value| {
            let mut layer = layer.clone();
            layer[key] = value;
            image().with("layers", json!([layer]))
        };
        let renamed = |key| image().without("layers").with(key, json!([layer]));
        let bare = |digest: roadstead_proto::Digest| json!({ "digest": digest });
        for (name, expected, manifest) in [
            ("Image", 201, image()),
            (
                "Layer type without a slash",
                201,
                with_layer("mediaType", json!("spdx+json")),
            ),
            ("Empty layer type", 201, with_layer("mediaType", json!(""))),
            ("Unknown layer size", 201, with_layer("size", json!(-1))),
            (
                "Layer with only a digest",
                201,
                image().with("layers", json!([bare(digest(BLOB))])),
            ),
            ("No layers", 201, image().without("layers")),
            ("Capitalized field", 201, renamed("Layers")),
            (
                "Empty manifest type",
                201,
                image().with("mediaType", json!("")),
            ),
            (
                "Null annotation",
                201,
                image().with("annotations", json!({ "a": null })),
            ),
            (
                "No manifests",
                201,
                fixture::index(&[]).without("manifests"),
            ),
            (
                "Child with only a digest",
                201,
                fixture::index(&[bare(image().digest())]),
            ),
            (
                "Index entry that gives a manifest the media type of a blob",
                404,
                fixture::index(&[fixture::descriptor(fixture::LAYER, &image().bytes())]),
            ),
            ("No config", 400, image().without("config")),
            (
                "Image and index at once",
                400,
                image().with("manifests", json!([])),
            ),
            (
                "Docker manifest that also has `manifests`",
                400,
                image().typed(DOCKER_MANIFEST).with("manifests", json!([])),
            ),
            ("Field names such as `LAYERS`", 400, renamed("LAYERS")),
            (
                "Descriptor size below -1",
                400,
                with_layer("size", json!(-2)),
            ),
            ("Invalid `subject`", 400, image().with("subject", json!({}))),
            (
                "Manifest that references a missing blob",
                404,
                with_layer("digest", json!(fixture::unknown(1))),
            ),
            (
                "Layer `urls` without `allow` or `deny` rules",
                201,
                with_layer("urls", json!(["https://layers.test/a"])),
            ),
        ] {
            self.push(name, expected, "sloppy", &manifest);
        }
    }

    fn negotiation(&mut self) {
        let [arm, amd] = ["arm64", "amd64"].map(|architecture| {
            let child = image()
                .typed(DOCKER_MANIFEST)
                .with("annotations", json!({ "a": architecture }));
            self.push("Child", 201, architecture, &child);
            let mut descriptor = child.descriptor();
            descriptor["platform"] = json!({ "os": "linux", "architecture": architecture });
            descriptor
        });
        let list = fixture::docker_list(&[arm.clone(), amd.clone()]);
        self.push("List", 201, "list", &list);
        self.push(
            "List without amd64",
            201,
            "arm",
            &fixture::docker_list(&[arm]),
        );
        self.push("OCI image", 201, "oci", &image());
        let (list, oci) = (list.digest(), image().digest());
        let (list, child) = (list.as_str(), amd["digest"].as_str().expect("a digest"));
        let both = format!("{DOCKER_MANIFEST};q=0.5, {DOCKER_MANIFEST_LIST}");
        for (name, expected, method, reference, accept) in [
            ("Old client", child, "GET", "list", DOCKER_MANIFEST),
            (
                "Old client with HEAD",
                child,
                "HEAD",
                "list",
                DOCKER_MANIFEST,
            ),
            ("Old client by digest", list, "GET", list, DOCKER_MANIFEST),
            (
                "Old client without its platform",
                "404",
                "GET",
                "arm",
                DOCKER_MANIFEST,
            ),
            ("Client that accepts lists", list, "GET", "list", &both),
            (
                "Docker list with `*/*` in `Accept`",
                list,
                "GET",
                "list",
                &format!("{DOCKER_MANIFEST}, */*"),
            ),
            (
                "OCI manifest that `Accept` does not name",
                oci.as_str(),
                "GET",
                "oci",
                DOCKER_MANIFEST,
            ),
        ] {
            let response = self.send(
                &format!("{method} a/manifests/{reference}"),
                &[&format!("Accept: {accept}")],
                b"",
            );
            let status = response.status.to_string();
            let found = response.header("docker-content-digest").unwrap_or(&status);
            if (method, response.status) == ("GET", 200) {
                assert_eq!(digest(&response.body).as_str(), found, "{name}");
            }
            let is_cacheable = response
                .header("cache-control")
                .is_some_and(|it| it != "no-cache");
            assert!(reference == list || !is_cacheable, "{name}");
            self.record(name, expected, found);
        }
    }

    fn listings_and_deletes(&mut self) {
        let mut connection = Raw::connect(self.address);
        connection.send(format!("GET {PREFIX}v2/a/tags/list HTTP/1.0\r\n\r\n"));
        let head = connection.head().expect("a response").expect("a response");
        let list: serde_json::Value =
            serde_json::from_slice(&connection.read_to_end().0).unwrap_or_default();
        self.record(
            "HTTP/1.0 tag list",
            r#"None "a""#,
            &format!("{:?} {}", head.header("transfer-encoding"), list["name"]),
        );
        let blob = digest(BLOB);
        for (name, expected, line) in [
            ("Empty page size", 200, "GET _catalog?n=&last="),
            ("Empty tag page size", 200, "GET a/tags/list?n=&last="),
            ("Page too large", 400, "GET _catalog?n=1001"),
            ("`n` that is not a number", 400, "GET a/tags/list?n=x"),
            ("Trailing slash", 301, "GET _catalog/"),
            ("Doubled slash", 301, "GET //reg/v2/_catalog"),
            ("Unknown repository", 404, "GET none/tags/list"),
            ("Unknown tag", 404, "GET a/manifests/none"),
            ("Invalid repository name or tag", 400, "GET a/manifests/-x"),
            ("Referrers API", 200, &format!("GET a/referrers/{blob}")),
            ("Deleting a tag", 202, "DELETE a/manifests/sloppy"),
            (
                "Deleting a manifest",
                202,
                &format!("DELETE a/manifests/{}", image().digest()),
            ),
            (
                "Deleting an unreferenced blob",
                202,
                &format!("DELETE b/blobs/{blob}"),
            ),
            (
                "Deleting a blob that a manifest references",
                405,
                &format!("DELETE a/blobs/{blob}"),
            ),
        ] {
            self.status(name, expected, line, &[], b"");
        }
    }
}
