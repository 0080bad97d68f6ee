//! Measures the time and memory needed to collect dead blobs among many live ones.
//!
//! `among seed FOLDER LIVE` fills the metadata with live blobs, using the commands that pushes
//! propose. `among collect FOLDER BATCHES DEAD` opens that metadata, pushes dead blobs to an
//! in-memory store and runs the garbage collector, one batch at a time. It prints one line per
//! batch. The two steps run in separate processes so that memory figures are comparable.
//!
//! This is a benchmark without pass criteria, run by `tests/bench/run-gc`. Live blobs have no
//! content, because they are never read.

#![allow(clippy::print_stdout, reason = "what it prints is what it is for")]

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::{self, StreamExt, TryStreamExt};
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::runtime::limits::{LOG_ENTRIES_KEPT, SNAPSHOT_AFTER_ENTRIES};
use roadstead_base::telemetry::Metrics;
use roadstead_base::testing;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{FEATURE_LEVEL, Metadata, Options, garbage, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    BeginUpload, ChangeSettings, CommitUpload, Content, PutManifest,
};
use roadstead_proto::rpc::state::Owner;
use roadstead_proto::{Algorithm, RepositoryName};
use roadstead_registry::upload;
use roadstead_registry::upload::{Chunk, Piece, Upload};
use roadstead_storage::{BlobStore, Marker, Memory, ObjectKey};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use uuid::Uuid;

use crate::gc::{Counts, Pass, Progress, Run, Throttle, Tools};

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Blobs per manifest: enough for blobs to dominate the metadata.
const BLOBS_PER_MANIFEST: u64 = 100;
/// Manifests per repository.
const MANIFESTS: u64 = 10;
/// Log entries between snapshots while seeding. A large interval makes each flush larger.
const SEEDED_PER_SNAPSHOT: u64 = 100_000;
/// Manifests that are seeded concurrently, each with its blobs.
const CONCURRENT_MANIFESTS: usize = 8;
/// Dead blobs that are pushed concurrently.
const CONCURRENT_PUSHES: usize = 64;
/// The number of repositories that dead blobs are spread over.
const REPOSITORIES: u64 = 10;
/// The collector's rate limit in objects per second, set too high to affect the result.
const RATE: u32 = 100_000;
/// The grace period. A hold lasts twice as long.
const GRACE_MS: u64 = 1;
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The process counts as idle if its CPU time during this interval is less than 5% of it.
const QUIET_FOR: Duration = Duration::from_millis(200);

/// Runs the step that the arguments name.
pub fn run() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    match words.as_slice() {
        ["seed", directory, live] => runtime.block_on(seed(Path::new(directory), live.parse()?)),
        ["collect", directory, batches, dead] => {
            let (batches, dead) = (batches.parse()?, dead.parse()?);
            runtime.block_on(collect(Path::new(directory), batches, dead))
        }
        _ => Err("usage: among seed FOLDER LIVE | among collect FOLDER BATCHES DEAD".into()),
    }
}

async fn open(directory: &Path, snapshot_after_entries: u64) -> Result<Metadata, BoxError> {
    let options = Options {
        datadir: directory.to_owned(),
        proposal_timeout: BATCH_TIMEOUT,
        snapshot_after_entries,
        keep_entries: LOG_ENTRIES_KEPT,
        feature_level_max: FEATURE_LEVEL,
        cluster: None,
    };
    Ok(Metadata::open(&Board::default(), &options).await?)
}

async fn propose(metadata: &Metadata, action: Action) -> Result<Outcome, BoxError> {
    match metadata.propose(action).await?.outcome {
        Some(Outcome::Refusal(refusal)) => Err(format!("refused: {refusal:?}").into()),
        Some(outcome) => Ok(outcome),
        None => Err("a command has no outcome".into()),
    }
}

// --- Seeding -------------------------------------------------------------------------------------

async fn seed(directory: &Path, live: u64) -> Result<(), BoxError> {
    let metadata = open(directory, SEEDED_PER_SNAPSHOT).await?;
    testing::start_node(&metadata, &Memory::new()).await;
    let began = Instant::now();
    stream::iter(0..live.div_ceil(BLOBS_PER_MANIFEST))
        .map(|number| seed_manifest(&metadata, number))
        .buffer_unordered(CONCURRENT_MANIFESTS)
        .try_collect::<()>()
        .await?;
    println!("seconds {:.3}", began.elapsed().as_secs_f64());
    metadata.close().await?;
    Ok(())
}

/// Seeds a manifest and its blobs, using the three commands of a push.
async fn seed_manifest(metadata: &Metadata, number: u64) -> Result<(), BoxError> {
    let repository = format!("live/r{:05}", number / MANIFESTS);
    let owner = Owner {
        node: metadata.identity().node,
        boot: metadata.boot(),
    };
    let blobs: Vec<(String, String)> = (0..BLOBS_PER_MANIFEST)
        .map(|blob| {
            let digest = Algorithm::Sha256.digest(format!("{number}/{blob}").as_bytes());
            (Uuid::new_v4().to_string(), digest.to_string())
        })
        .collect();
    let begin = |upload: &String| {
        Action::BeginUpload(BeginUpload {
            upload: upload.clone(),
            repository: repository.clone(),
            object_key: ObjectKey::for_upload(Uuid::new_v4()).to_string(),
            algorithm: "sha256".to_owned(),
            owner: Some(owner),
        })
    };
    let begun = blobs
        .iter()
        .map(|(upload, _)| propose(metadata, begin(upload)));
    try_join_all(begun).await?;
    let commit = |upload: &String, digest: &String| {
        Action::CommitUpload(CommitUpload {
            upload: upload.clone(),
            epoch: 1,
            digest: digest.clone(),
            size: 1024,
            repository: repository.clone(),
        })
    };
    let committed = blobs
        .iter()
        .map(|(upload, digest)| propose(metadata, commit(upload, digest)));
    try_join_all(committed).await?;
    let body = format!("manifest {number}");
    let contents = blobs.into_iter().map(|(_, digest)| Content {
        digest,
        is_manifest: false,
        is_required: true,
    });
    let put = PutManifest {
        repository: repository.clone(),
        digest: Algorithm::Sha256.digest(body.as_bytes()).to_string(),
        media_type: "application/vnd.oci.image.manifest.v1+json".to_owned(),
        body: body.into_bytes().into(),
        contents: contents.collect(),
        tags: vec![format!("v{number}")],
        ..PutManifest::default()
    };
    propose(metadata, Action::PutManifest(put)).await?;
    Ok(())
}

// --- Collecting ----------------------------------------------------------------------------------

async fn collect(directory: &Path, batches: u64, dead: u64) -> Result<(), BoxError> {
    let metadata = open(directory, SNAPSHOT_AFTER_ENTRIES).await?;
    let store = Arc::new(Memory::new());
    // The seeding process's in-memory store is gone. It held only the marker, so recreate that.
    let settings = metadata.read(|view| read::settings(view)).await?;
    let settings = settings.ok_or("nothing was seeded there")?;
    let marker = Marker {
        cluster_id: settings.cluster_id.parse()?,
        incarnation: settings.incarnation,
    };
    store.write_marker(&marker).await?;
    testing::start_node(&metadata, store.as_ref()).await;
    let change = ChangeSettings {
        grace_ms: Some(GRACE_MS),
        reading_delay_ms: Some(0),
        ..ChangeSettings::default()
    };
    propose(&metadata, Action::ChangeSettings(change)).await?;
    let tools = Tools {
        metadata: metadata.clone(),
        store: Arc::clone(&store) as Arc<dyn BlobStore>,
        guard: StoreGuard::new(metadata.clone(), Arc::clone(&store) as Arc<dyn BlobStore>),
    };
    let pushing = upload::Tools {
        metadata: metadata.clone(),
        store: Arc::clone(&tools.store),
        guard: tools.guard.clone(),
        metrics: Arc::new(Metrics::new()),
        space: Space::default(),
    };
    let mut pass = Pass::new(tools, Throttle::with_limits(RATE, 100));
    for _ in 0..batches {
        stream::iter(0..dead)
            .map(|number| push(&pushing, number % REPOSITORIES))
            .buffer_unordered(CONCURRENT_PUSHES)
            .try_collect::<()>()
            .await?;
        wait_until_due(&metadata, dead).await?;
        wait_until_compacted().await?;
        batch(&mut pass, dead).await?;
    }
    Ok(())
}

/// Waits until the holds of all dead blobs have expired.
async fn wait_until_due(metadata: &Metadata, dead: u64) -> Result<(), BoxError> {
    let (began, limit) = (Instant::now(), usize::try_from(dead)? + 1);
    while began.elapsed() < BATCH_TIMEOUT {
        let now_ms = metadata.cluster_time().await?;
        let poll = |view: &dyn View| garbage::due_links(view, &[], now_ms, limit);
        if metadata.read(poll).await?.items.len() as u64 == dead {
            return Ok(());
        }
        tokio::task::yield_now().await;
    }
    Err("the holds do not end".into())
}

/// Waits until the databases have finished the compactions caused by the pushes. That cost belongs
/// to the pushes and grows with the number of blobs. Nothing else in this process uses significant
/// CPU time.
async fn wait_until_compacted() -> Result<(), BoxError> {
    let began = Instant::now();
    let mut poll = interval(QUIET_FOR);
    poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first tick completes immediately.
    poll.tick().await;
    let mut before = cpu_time()?;
    while began.elapsed() < BATCH_TIMEOUT {
        poll.tick().await;
        let used = cpu_time()?;
        if used - before < QUIET_FOR / 20 {
            return Ok(());
        }
        before = used;
    }
    Err("the process does not come to rest".into())
}

/// Returns the CPU time that this process has used so far.
fn cpu_time() -> Result<Duration, BoxError> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// Pushes a small blob that no manifest will reference.
async fn push(tools: &upload::Tools, number: u64) -> Result<(), BoxError> {
    let repository: RepositoryName = format!("dead/r{number}").parse()?;
    let content = Bytes::from(Uuid::new_v4().to_string());
    let digest = Algorithm::Sha256.digest(&content);
    let mut upload = Upload::begin(tools, &repository, Algorithm::Sha256).await?;
    let (sender, body) = mpsc::channel(2);
    sender.send(Piece::Data(content)).await?;
    sender.send(Piece::End).await?;
    let chunk = Chunk {
        start: None,
        length: None,
        body,
    };
    let appended = upload.append(chunk).await;
    appended.map_err(|failure| format!("{failure:?}"))?;
    upload.commit(&digest).await?;
    Ok(())
}

/// Collects all dead blobs. Prints the duration in milliseconds, and the initial and peak resident
/// memory in kilobytes.
async fn batch(pass: &mut Pass, dead: u64) -> Result<(), BoxError> {
    let progress = Progress::default();
    // Reset the peak resident set size.
    fs::write("/proc/self/clear_refs", "5")?;
    let before = kilobytes("VmRSS")?;
    let began = Instant::now();
    while progress.counts().objects < dead {
        pass.run(Run::default(), &progress).await?;
        pass.run_deletes(Run::default(), &progress).await?;
        if began.elapsed() > BATCH_TIMEOUT {
            return Err(format!("not collected in time: {:?}", progress.counts()).into());
        }
    }
    let took = began.elapsed();
    let Counts { links, objects, .. } = progress.counts();
    if (links, objects) != (dead, dead) {
        return Err(format!("{links} links and {objects} objects were collected").into());
    }
    let milliseconds = took.as_secs_f64() * 1e3;
    let peak = kilobytes("VmHWM")?;
    println!("milliseconds {milliseconds:.2} before {before} peak {peak}");
    Ok(())
}

/// Returns a field of `/proc/self/status`, in kilobytes.
fn kilobytes(field: &str) -> Result<u64, BoxError> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find(|line| line.starts_with(field));
    let number = line.and_then(|line| line.split_whitespace().nth(1));
    Ok(number.ok_or("the kernel does not say it")?.parse()?)
}
