//! Restores from the metadata archive, and a workload that checks what survives.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::cli::{CliOutput, run_cli_json};
use crate::client::{Image, Request};
use crate::wait::{self, LONG, SetOnDrop, until};
use crate::{Client, Registry, Repository, fixture, process};

/// Runs `cluster restore --from-store` with the registry's configuration.
pub fn restore(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command.args(["cluster", "restore", "--from-store", "--config"]);
    command.arg(registry.config()).args(arguments);
    command.env("ROADSTEAD_HEARTBEAT_MS", "3000");
    command.output().expect("the binary can be started").into()
}

/// Waits until everything acknowledged so far is archived.
#[track_caller]
pub fn wait_until_archived(registry: &Registry) {
    let applied = run_cli_json(registry, &["cluster", "hash"])["index"].as_u64();
    until("the archive catches up", LONG, || {
        let status = run_cli_json(registry, &["cluster", "status"]);
        (status["archive"]["index"].as_u64() >= applied).then_some(())
    });
}

/// Pulls a tag and compares every byte.
#[track_caller]
pub fn assert_pulls(repository: &Repository, tag: &str, image: &Image) {
    assert_eq!(
        repository.get_manifest(tag).expect(200).body,
        image.manifest.bytes()
    );
    for blob in image.layers.iter().chain([&image.config]) {
        assert!(repository.get_blob(&fixture::digest(blob)).expect(200).body == *blob);
    }
}

/// From the next start on, collects garbage, writes bases and prunes without delay.
pub fn churn(registry: &mut Registry) {
    registry.variable("REGISTRY_GC_GRACE", "1s");
    registry.variable("REGISTRY_GC_READINGDELAY", "0s");
    registry.variable("ROADSTEAD_ARCHIVE_BASE_BYTES", "1");
    registry.variable("ROADSTEAD_ARCHIVE_MAINTENANCE_MS", "500");
}

/// Clients that push images and delete every other one. Their requests may fail.
#[derive(Debug, Default)]
pub struct Workload {
    next: AtomicU64,
    /// The time at which each image's final operation was acknowledged.
    acknowledged: Mutex<BTreeMap<u64, Instant>>,
}

impl Workload {
    /// Runs one thread for each client while `scenario` runs.
    pub fn during<T>(&self, clients: &[Client], scenario: impl FnOnce() -> T) -> T {
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            let _over = SetOnDrop(is_over);
            for client in clients {
                scope.spawn(move || {
                    let repository = client.repository("load");
                    while wait::sleep_unless(Duration::from_millis(50), || {
                        is_over.load(Ordering::Acquire)
                    }) {
                        self.push(&repository);
                    }
                });
            }
            scenario()
        })
    }

    fn push(&self, repository: &Repository) -> Option<()> {
        let send =
            |request: Request, status| request.try_send().ok().filter(|it| it.status == status);
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let Image {
            manifest,
            config,
            layers,
        } = image(number);
        for blob in layers.into_iter().chain([config]) {
            let path = format!("blobs/uploads/?digest={}", fixture::digest(&blob));
            send(repository.request("POST", &path).body(blob), 201)?;
        }
        let put = repository.request("PUT", &format!("manifests/{number}"));
        send(
            put.header("Content-Type", &manifest.media_type)
                .body(manifest.bytes()),
            201,
        )?;
        if is_deleted(number) {
            send(
                repository.request("DELETE", &format!("manifests/{}", manifest.digest())),
                202,
            )?;
        }
        self.acknowledged
            .lock()
            .expect("no client panics")
            .insert(number, Instant::now());
        Some(())
    }

    /// Waits until `count` more images are acknowledged.
    #[track_caller]
    pub fn advance(&self, count: usize) {
        let done = || self.acknowledged.lock().expect("no client panics").len();
        let target = done() + count;
        until("clients make progress", LONG, || {
            (done() >= target).then_some(())
        });
    }

    /// Checks that everything acknowledged by `cutoff` survived, and that no image is incomplete.
    #[track_caller]
    pub fn check(&self, client: &Client, cutoff: Instant) {
        let repository = client.repository("load");
        let mut promised = self.acknowledged.lock().expect("no client panics").clone();
        promised.retain(|_, at| *at <= cutoff);
        assert!(!promised.is_empty());
        for number in 0..self.next.load(Ordering::Relaxed) {
            let exists = repository.head_manifest(number).status != 404;
            if promised.contains_key(&number) {
                assert_eq!(exists, !is_deleted(number), "image {number}");
            }
            if exists {
                assert_pulls(&repository, &number.to_string(), &image(number));
            }
        }
    }
}

fn is_deleted(number: u64) -> bool {
    number % 2 == 1
}

fn image(number: u64) -> Image {
    let config = format!(r#"{{"number":{number}}}"#).into_bytes();
    let layer = fixture::random(number, 500);
    let layers = [fixture::descriptor(fixture::LAYER, &layer)];
    let manifest = fixture::image(&fixture::descriptor(fixture::CONFIG, &config), &layers);
    Image {
        manifest,
        config,
        layers: vec![layer],
    }
}
