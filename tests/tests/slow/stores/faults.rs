//! Pushes and pulls of all sizes against a store that fails at random. Acknowledged blobs must
//! exist, failures must be explicit, no request may hang, and no data may leak.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::fixture::{self, digest, random};
use roadstead_tests::proxy::{Fault, FaultPlan, Kind, RecordedRequest};
use roadstead_tests::{BucketRoot, Proxy, Registry, Repository, Response, Rng};

use super::seed;
use super::stage::{BucketRootExt, PART_BYTES, collect_quickly, purge_quickly};

/// The total number of pushes and pulls.
const OPERATIONS: usize = 200;
const CLIENTS: usize = 4;
/// The percentage of store requests that get a fault.
const FAULT_PERCENT: usize = 8;
const STALL: Duration = Duration::from_millis(400);

const CONFIG: &[u8] = b"{}";

const KIB: usize = 1 << 10;
/// 1 KiB doubled this many times exceeds 100 MiB.
const DOUBLINGS: usize = 17;
const SIZE_MAX: usize = 100 << 20;

/// The maximum duration of one request, including the registry's timeouts and retries.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// A blob whose push was acknowledged.
#[derive(Debug, Clone)]
struct Blob {
    digest: Digest,
    size: usize,
}

/// The outcomes of the clients' operations.
#[derive(Debug, Default)]
struct Counts {
    pushed: usize,
    refused: usize,
    pulled: usize,
    pulls_refused: usize,
    pulls_broken: usize,
    longest: Duration,
}

struct Worker<'a> {
    repository: Repository,
    rng: Rng,
    left: &'a AtomicUsize,
    blobs: Vec<Blob>,
    counts: Counts,
}

impl Worker<'_> {
    fn work(mut self) -> (Vec<Blob>, Counts) {
        let take = |left: usize| left.checked_sub(1);
        while self
            .left
            .try_update(Ordering::AcqRel, Ordering::Acquire, take)
            .is_ok()
        {
            let blob = self.rng.pick(&self.blobs).cloned();
            match blob {
                Some(blob) if self.rng.percent(40) => self.pull(&blob),
                _ => self.push(),
            }
        }
        (self.blobs, self.counts)
    }

    /// Picks a size on a logarithmic scale, so that small and large blobs are equally likely.
    fn size(&mut self) -> usize {
        let base = KIB << self.rng.below(DOUBLINGS);
        (base + self.rng.below(base)).min(SIZE_MAX)
    }

    fn push(&mut self) {
        let size = self.size();
        let content = random(self.rng.number(), size);
        let digest = digest(&content);
        let chunks = match self.rng.below(3) {
            0 => Vec::new(),
            1 => vec![content.len()],
            _ => {
                let first = self.rng.below(size);
                vec![first, size - first]
            }
        };
        if self.send(&content, &digest, &chunks).is_none() {
            self.counts.refused += 1;
            return;
        }
        self.counts.pushed += 1;
        self.blobs.push(Blob { digest, size });
    }

    /// Sends these chunks with `PATCH` and the rest with `PUT`. Returns `None` if the push was
    /// rejected.
    fn send(&mut self, content: &[u8], digest: &Digest, chunks: &[usize]) -> Option<()> {
        let repository = self.repository.clone();
        let begin = || repository.request("POST", "blobs/uploads/").send();
        let response = self.timed(begin).expect_or_unavailable(202)?;
        let mut upload = repository.upload(&response);
        let mut start = 0;
        for size in chunks {
            let chunk = &content[start..start + size];
            // An empty chunk has no valid range.
            if !chunk.is_empty() {
                self.timed(|| upload.chunk(start, chunk))
                    .expect_or_unavailable(202)?;
            }
            start += size;
        }
        self.timed(|| upload.put(digest.as_str(), &content[start..]))
            .expect_or_unavailable(201)?;
        Some(())
    }

    fn pull(&mut self, blob: &Blob) {
        let request = self
            .repository
            .request("GET", &format!("blobs/{}", blob.digest));
        let began = Instant::now();
        let response = request.try_send();
        self.took(began.elapsed());
        match response {
            // The response was aborted partway, which the client can detect.
            Err(_) => self.counts.pulls_broken += 1,
            Ok(response) if response.status == 200 => {
                assert_eq!(digest(&response.body), blob.digest, "other bytes came back");
                self.counts.pulled += 1;
            }
            Ok(response) => {
                response.expect_error(503, "UNAVAILABLE");
                self.counts.pulls_refused += 1;
            }
        }
    }

    fn timed(&mut self, ask: impl FnOnce() -> Response) -> Response {
        let began = Instant::now();
        let response = ask();
        self.took(began.elapsed());
        response
    }

    fn took(&mut self, time: Duration) {
        assert!(time < REQUEST_TIME_MAX, "a request took {time:?}");
        self.counts.longest = self.counts.longest.max(time);
    }
}

trait ExpectOrUnavailable {
    /// Returns the response if it has this status, or `None` if it is a 503 `UNAVAILABLE`.
    fn expect_or_unavailable(self, status: u16) -> Option<Response>;
}

impl ExpectOrUnavailable for Response {
    #[track_caller]
    fn expect_or_unavailable(self, status: u16) -> Option<Response> {
        if self.status == status {
            return Some(self);
        }
        let refusal = self.expect_error(503, "UNAVAILABLE");
        assert!(!refusal.message.is_empty(), "{refusal}");
        None
    }
}

#[expect(
    clippy::print_stderr,
    reason = "a run says how much it has tried: `make stores` shows it"
)]
fn report(counts: &Counts, seen: &[RecordedRequest]) {
    let injected = seen.iter().filter(|one| one.fault.is_some()).count();
    eprintln!(
        "stores: {injected} of {} requests spoiled: {counts:?}",
        seen.len()
    );
}

impl Counts {
    fn add(&mut self, other: &Self) {
        self.pushed += other.pushed;
        self.refused += other.refused;
        self.pulled += other.pulled;
        self.pulls_refused += other.pulls_refused;
        self.pulls_broken += other.pulls_broken;
        self.longest = self.longest.max(other.longest);
    }
}

fn repository(registry: &Registry, client: usize) -> Repository {
    registry.repository(&format!("faults/{client}"))
}

/// Runs the clients. Returns each client's acknowledged blobs, and the combined counts.
fn work(registry: &Registry, rng: &mut Rng) -> (Vec<Vec<Blob>>, Counts) {
    let left = AtomicUsize::new(OPERATIONS);
    let mut counts = Counts::default();
    let mut acknowledged = Vec::new();
    thread::scope(|scope| {
        let mut workers = Vec::new();
        for client in 0..CLIENTS {
            let worker = Worker {
                repository: repository(registry, client),
                rng: Rng::new(rng.number()),
                left: &left,
                blobs: Vec::new(),
                counts: Counts::default(),
            };
            workers.push(scope.spawn(|| worker.work()));
        }
        for worker in workers {
            let (blobs, counted) = worker.join().expect("a worker");
            counts.add(&counted);
            acknowledged.push(blobs);
        }
    });
    (acknowledged, counts)
}

/// Verifies every blob, and references them all from a manifest so that they are not collected.
fn keep(repository: &Repository, blobs: &[Blob]) {
    let mut layers = Vec::new();
    for blob in blobs {
        let response = repository.get_blob(&blob.digest).expect(200);
        assert_eq!(digest(&response.body), blob.digest, "other bytes came back");
        layers.push(fixture::describe(fixture::LAYER, &blob.digest, blob.size));
    }
    repository.push_blob(CONFIG);
    let config = fixture::descriptor(fixture::CONFIG, CONFIG);
    let manifest = fixture::image(&config, &layers);
    repository.put_manifest("kept", &manifest).expect(201);
}

#[test]
fn acknowledged_blobs_survive_a_store_that_fails_at_random() {
    let seed = seed::from_env();
    let mut rng = seed.rng();
    let bucket_root = BucketRoot::fresh();
    let proxy = Proxy::in_front_of(bucket_root.bucket.address());
    let mut registry = Registry::start(bucket_root.setup_behind(&proxy));
    let mut plan = FaultPlan::transient(Rng::new(rng.number()), FAULT_PERCENT, STALL);
    proxy.inject(move |seen| plan.choose(seen));
    let (acknowledged, counts) = work(&registry, &mut rng);
    proxy.heal();
    report(&counts, &proxy.requests());
    for (client, blobs) in acknowledged.iter().enumerate() {
        keep(&repository(&registry, client), blobs);
    }
    // Retries must hide most of the store's failures.
    assert!(counts.pushed > 2 * counts.refused, "{counts:?}");
    assert!(
        counts.pulled > 2 * (counts.pulls_refused + counts.pulls_broken),
        "{counts:?}"
    );
    for fault in [Fault::Error, Fault::Reset, Fault::ResponseLost] {
        let times = proxy.count(|one| one.fault == Some(fault));
        assert!(times > 0, "{fault:?} was never tried");
    }

    // Run GC at full speed to clean up the failed uploads and their leftovers.
    collect_quickly(&mut registry);
    purge_quickly(&mut registry);
    registry.restart();
    let blobs = acknowledged
        .iter()
        .flatten()
        .map(|blob| blob.digest.clone());
    let kept: Vec<_> = blobs.chain([digest(CONFIG)]).collect();
    bucket_root.wait_for_exactly(&kept);
}

mod s3 {
    use super::*;

    /// Nodes that start together each write and delete a probe object. versitygw removes the
    /// directory with its last object, and rejects writes into it at that moment.
    #[test]
    fn write_that_conflicts_with_a_delete_is_retried() {
        let bucket_root = BucketRoot::fresh();
        let proxy = Proxy::in_front_of(bucket_root.bucket.address());
        let mut met = BTreeSet::new();
        proxy.inject(move |seen| {
            let is_first = met.insert((seen.path.clone(), seen.kind));
            is_first.then_some(Fault::Conflict)
        });
        let registry = Registry::start(bucket_root.setup_behind(&proxy));
        let repository = registry.repository("conflict/app");
        for size in [1_000, 2 * PART_BYTES] {
            let content = random(1, size);
            let digest = repository.push_blob(&content);
            assert!(repository.get_blob(&digest).expect(200).body == content);
        }
        for kind in [Kind::Put, Kind::UploadPart, Kind::Complete] {
            let met = proxy.count(|one| one.kind == kind && one.fault == Some(Fault::Conflict));
            assert!(met > 0, "{kind:?} never conflicted");
        }
        let logs = registry.logs();
        assert!(!logs.contains(" ERROR "), "{logs}");
    }

    #[test]
    fn chunk_can_be_repeated_after_a_short_read_of_its_predecessor() {
        let bucket_root = BucketRoot::fresh();
        let proxy = Proxy::in_front_of(bucket_root.bucket.address());
        let registry = Registry::start(bucket_root.setup_behind(&proxy));
        let repository = registry.repository("short/app");
        let content = random(1, 2 * KIB);
        let (first, second) = content.split_at(KIB);
        let mut upload = repository.start_upload();
        upload.chunk(0, first).expect(202);

        proxy.inject(|seen| {
            let reads_chunk = seen.kind == Kind::Get && seen.path.contains("/objects/");
            reads_chunk.then_some(Fault::ResponseShort)
        });
        upload.chunk(KIB, second).expect_error(503, "UNAVAILABLE");
        proxy.heal();

        upload.chunk(KIB, second).expect(202);
        let digest = digest(&content);
        upload.put(digest.as_str(), &[]).expect(201);
        assert!(repository.get_blob(&digest).expect(200).body == content);
    }
}
