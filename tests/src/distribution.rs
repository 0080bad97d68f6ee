//! A migration from the real Distribution and back, on any storage driver.

use std::fs;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use reqwest::blocking::{Client, Response};
use roadstead_proto::media_type::DOCKER_MANIFEST;
use tempfile::NamedTempFile;

use crate::cli::run_cli;
use crate::client::Image;
use crate::fixture::{self, Document};
use crate::process::free_port;
use crate::tree::{assert_serves, image};
use crate::wait::{LONG, until};
use crate::{Registry, Setup};

const REPOSITORY: &str = "team/app";
const BINARY: &str = "application/octet-stream";

struct Distribution {
    process: Child,
    config: NamedTempFile,
    url: String,
    http: Client,
}

impl Distribution {
    fn command() -> Command {
        let mut command =
            Command::new(std::env::var_os("DISTRIBUTION").unwrap_or("docker-registry".into()));
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.envs([
            ("OTEL_TRACES_EXPORTER", "none"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]);
        command.stdout(Stdio::null());
        command
    }

    fn start(storage: &str) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let config = NamedTempFile::new().expect("a temporary file");
        let text = format!(
            "version: 0.1\nlog: {{level: error}}\nhttp: {{addr: '{address}'}}\n\
             storage:\n  delete: {{enabled: true}}\n  {}",
            storage.replace('\n', "\n  ")
        );
        fs::write(&config, text).expect("a writable file");
        let process = Self::command().arg("serve").arg(config.path()).spawn();
        let server = Self {
            process: process.expect("Distribution is installed"),
            config,
            url: format!("http://{address}/v2/{REPOSITORY}"),
            http: Client::builder()
                .tls_certs_only([])
                .no_proxy()
                .timeout(LONG)
                .build()
                .expect("a client"),
        };
        until("Distribution listens", LONG, || {
            TcpStream::connect(&address).ok()
        });
        server
    }

    fn send(&self, method: &str, path: &str, media_type: &str, body: &[u8]) -> Response {
        let url = format!("{}{}", self.url, path.trim_start_matches(&self.url));
        let request = self.http.request(method.parse().expect("a method"), url);
        let request = request
            .header("content-type", media_type)
            .header("accept", media_type);
        request
            .body(body.to_vec())
            .send()
            .and_then(Response::error_for_status)
            .expect("a successful request")
    }

    fn put_manifest(&self, reference: &str, manifest: &Document) {
        self.send(
            "PUT",
            &format!("/manifests/{reference}"),
            &manifest.media_type,
            &manifest.bytes(),
        );
    }

    fn push(&self, reference: &str, image: &Image) {
        for blob in image.layers.iter().chain([&image.config]) {
            let upload = self.send("POST", "/blobs/uploads/", BINARY, b"");
            let location = upload.headers()["location"].to_str().expect("a URL");
            self.send(
                "PUT",
                &format!("{location}&digest={}", fixture::digest(blob)),
                BINARY,
                blob,
            );
        }
        self.put_manifest(reference, &image.manifest);
    }

    fn get(&self, path: &str, media_type: &str) -> Vec<u8> {
        self.send("GET", path, media_type, b"")
            .bytes()
            .expect("a body")
            .into()
    }

    fn assert_serves(&self, reference: &str, image: &Image) {
        assert_eq!(
            self.get(
                &format!("/manifests/{reference}"),
                &image.manifest.media_type
            ),
            image.manifest.bytes()
        );
        for blob in image.layers.iter().chain([&image.config]) {
            assert!(self.get(&format!("/blobs/{}", fixture::digest(blob)), BINARY) == *blob);
        }
    }

    fn collect_garbage(&self) {
        let status = Self::command()
            .arg("garbage-collect")
            .arg(self.config.path())
            .status();
        assert!(status.expect("Distribution is installed").success());
    }
}

impl Drop for Distribution {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Imports from a running Distribution, then exports to the same store and to an empty one. The
/// arguments are the driver sections of the two stores.
pub fn round_trip(storage: &str, empty_storage: &str) {
    let old = Distribution::start(storage);
    let [
        mut docker,
        mut large,
        mut signature,
        collected,
        deleted,
        late,
    ] = [1, 2, 3, 4, 5, 6].map(image);
    docker.manifest = docker.manifest.typed(DOCKER_MANIFEST);
    // More than one part on an object store.
    large.layers[0] = fixture::random(2, 11 << 20);
    large.manifest.value["layers"][0] = fixture::descriptor(fixture::LAYER, &large.layers[0]);
    signature.manifest.value["subject"] = docker.manifest.descriptor();
    let (child, referrer) = (large.manifest.digest(), signature.manifest.digest());
    let mut images = vec![
        ("docker", &docker),
        (child.as_str(), &large),
        (referrer.as_str(), &signature),
    ];
    for (reference, image) in images.iter().chain(&[
        ("collected", &collected),
        ("deleted", &deleted),
        ("latest", &docker),
    ]) {
        old.push(reference, image);
    }
    let index = fixture::index(&[large.manifest.descriptor()]);
    old.put_manifest("multi", &index);
    let delete = |image: &Image| {
        old.send(
            "DELETE",
            &format!("/manifests/{}", image.manifest.digest()),
            BINARY,
            b"",
        )
    };
    delete(&collected);
    old.collect_garbage();
    old.send("POST", "/blobs/uploads/", BINARY, b"");

    let setup = Setup::empty()
        .with("storage", storage)
        .with("storage", "redirect: {disable: true}")
        .with("http", "addr: 127.0.0.1:{port}")
        .with("cluster", "datadir: {folder}/metadata")
        .with("import", "mode: in-place");
    let registry = Registry::start(setup);
    let app = registry.repository(REPOSITORY);
    assert_serves(&app, "deleted", &deleted);
    delete(&deleted);
    old.push("latest", &late);
    run_cli(&registry, &["import"]).expect_exit(0);
    assert_eq!(
        app.tags("").json()["tags"],
        serde_json::json!(["docker", "latest", "multi"])
    );
    assert_eq!(
        app.referrers(&docker.manifest.digest(), "").json()["manifests"][0]["digest"],
        referrer.as_str()
    );
    let native = app.push_image("native", 7);
    images.extend([("latest", &late), ("native", &native)]);

    let new = Distribution::start(empty_storage);
    for target in [&old, &new] {
        run_cli(
            &registry,
            &["export", "--to", &target.config.path().to_string_lossy()],
        )
        .expect_exit(0);
    }
    new.collect_garbage();
    for (reference, image) in images {
        assert_serves(&app, reference, image);
        old.assert_serves(reference, image);
        new.assert_serves(reference, image);
    }
    assert_eq!(
        new.get("/manifests/multi", &index.media_type),
        index.bytes()
    );
    let referrers = new.get(
        &format!("/manifests/sha256-{}", docker.manifest.digest().hex()),
        &index.media_type,
    );
    assert!(String::from_utf8_lossy(&referrers).contains(referrer.as_str()));
}
