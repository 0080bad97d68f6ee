//! Tests the collector against real metadata and an in-memory store whose deletes can fail or
//! block.
//!
//! Grace periods are milliseconds long. Tests wait for conditions, with a deadline.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::divergence;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::telemetry::Metrics;
use roadstead_base::testing;
use roadstead_base::testing::until;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Metadata, Options, garbage, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ChangeSettings, DeleteBlob, RenewHold};
use roadstead_proto::{Algorithm, Digest, RepositoryName};
use roadstead_registry::upload;
use roadstead_registry::upload::{Chunk, Piece, Upload};
use roadstead_storage::{BlobStore, Marker, ObjectKey, path};
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{Instant, interval};

use super::limits::CONDEMNED_PER_STEP;
use super::*;

mod actor;
mod leftovers;
mod pausing;
mod refusing;
mod shim;
mod sweeping;
mod untagged;
mod verify;

use shim::Shim;

const GRACE_MS: u64 = 40;

struct Node {
    metadata: Metadata,
    store: Arc<Shim>,
    pass: Pass,
    progress: Arc<Progress>,
    _directory: tempfile::TempDir,
}

async fn node() -> Node {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = Options {
        datadir: directory.path().to_owned(),
        proposal_timeout: Duration::from_secs(10),
        snapshot_after_entries: 10_000,
        keep_entries: 1_000,
        feature_level_max: roadstead_cluster::FEATURE_LEVEL,
        cluster: None,
    };
    let metadata = Metadata::open(&Board::default(), &options)
        .await
        .expect("the metadata open");
    let store = Arc::new(Shim::default());
    testing::start_node(&metadata, store.as_ref()).await;
    let tools = Tools {
        metadata: metadata.clone(),
        store: Arc::clone(&store) as Arc<dyn BlobStore>,
        guard: StoreGuard::new(metadata.clone(), Arc::clone(&store) as Arc<dyn BlobStore>),
    };
    let node = Node {
        metadata,
        store,
        pass: Pass::new(tools, Throttle::with_limits(100_000, 100)),
        progress: Arc::default(),
        _directory: directory,
    };
    node.change(ChangeSettings {
        grace_ms: Some(GRACE_MS),
        reading_delay_ms: Some(0),
        ..ChangeSettings::default()
    })
    .await;
    node
}

/// Returns a node that collects five items per second, so that one turn cannot remove nine.
async fn slow_node() -> Node {
    let mut node = node().await;
    let throttle = Throttle::with_limits(5, 100);
    node.pass = Pass::new(node.pass.worker.tools.clone(), throttle);
    node
}

fn repository() -> RepositoryName {
    "a/b".parse().expect("a name")
}

fn fresh_key() -> ObjectKey {
    ObjectKey::for_upload(uuid::Uuid::new_v4())
}

impl Node {
    async fn change(&self, change: ChangeSettings) {
        let changed = self.metadata.propose(Action::ChangeSettings(change)).await;
        changed.expect("the settings change");
    }

    fn tools(&self) -> upload::Tools {
        upload::Tools {
            metadata: self.metadata.clone(),
            store: Arc::clone(&self.store) as Arc<dyn BlobStore>,
            guard: self.pass.worker.tools.guard.clone(),
            metrics: Arc::new(Metrics::new()),
            space: Space::default(),
        }
    }

    async fn begin(&self, data: &'static [u8]) -> Upload {
        let mut upload = Upload::begin(&self.tools(), &repository(), Algorithm::Sha256)
            .await
            .expect("it begins");
        let (sender, body) = mpsc::channel(4);
        for part in [Piece::Data(Bytes::from_static(data)), Piece::End] {
            sender.send(part).await.expect("the channel is open");
        }
        let chunk = Chunk {
            start: None,
            length: None,
            body,
        };
        upload.append(chunk).await.expect("the chunk fits");
        upload
    }

    async fn push(&self, data: &'static [u8]) -> Digest {
        let digest = Algorithm::Sha256.digest(data);
        let upload = self.begin(data).await;
        upload.commit(&digest).await.expect("it commits");
        digest
    }

    async fn key(&self, digest: &Digest) -> Option<ObjectKey> {
        let text = digest.to_string();
        let found = self
            .metadata
            .read(|view| read::blob(view, "a/b", &text))
            .await;
        let key = found.expect("the state can be read")?.blob.object_key;
        Some(key.parse().expect("a key"))
    }

    async fn read(&self, digest: &Digest) -> Bytes {
        let key = self.key(digest).await.expect("the blob is linked");
        let reader = self
            .store
            .read(&key, None)
            .await
            .expect("the object is there");
        reader.collect(1 << 20).await.expect("it can be read")
    }

    /// Deletes the link as a client would, which reclaims the object immediately.
    async fn drop_blob(&self, digest: &Digest) {
        let delete = DeleteBlob {
            repository: repository().to_string(),
            digest: digest.to_string(),
        };
        let deleted = self.metadata.propose(Action::DeleteBlob(delete)).await;
        deleted.expect("the link is deleted");
    }

    /// Pushes a blob and deletes its link. Returns the key of the reclaimed object.
    async fn push_garbage(&self, data: &'static [u8]) -> ObjectKey {
        let blob = self.push(data).await;
        let key = self.key(&blob).await.expect("it is linked");
        self.drop_blob(&blob).await;
        key
    }

    /// Waits until the holds of all pushed blobs have expired.
    async fn wait_for_holds_to_expire(&self) {
        let pushed_ms = self.metadata.cluster_time().await.expect("a leader");
        until("all holds are over", async || {
            let now_ms = self.metadata.cluster_time().await.expect("a leader");
            now_ms > pushed_ms + 2 * GRACE_MS
        })
        .await;
    }

    async fn collect_once(&mut self) -> Result<Counts, CollectionError> {
        let progress = Progress::of_run(Arc::clone(&self.progress));
        self.pass.scan(Run::default(), &progress).await?;
        self.pass.delete(Run::default(), &progress).await?;
        Ok(progress.counts())
    }

    async fn run(&mut self, run: Run) -> Result<Counts, CollectionError> {
        let progress = Progress::of_run(Arc::clone(&self.progress));
        self.pass.run(run, &progress).await?;
        self.pass.run_deletes(run, &progress).await?;
        if run.sweep {
            self.pass.sweep(run, &progress).await?;
        }
        Ok(progress.counts())
    }

    /// Runs collection cycles until `is_done` returns true.
    async fn collect_until(&mut self, what: &str, is_done: impl Fn(&Counts, &Shim) -> bool) {
        until(what, async || {
            let is_done = is_done(&self.progress.counts(), &self.store);
            if !is_done {
                self.collect_once().await.expect("a cycle");
            }
            is_done
        })
        .await;
    }

    async fn stored(&self) -> BTreeSet<String> {
        let listed = self.store.list(roadstead_storage::path::OBJECTS_PREFIX);
        let keys = listed.map(|entry| entry.expect("an entry").key.as_str().to_owned());
        keys.collect().await
    }

    async fn reclaimed_rows(&self) -> usize {
        let query = |view: &dyn roadstead_cluster::metadata::View| {
            garbage::reclaimed(view, &[], u64::MAX, 10_000)
        };
        let found = self.metadata.read(query).await.expect("rows");
        found.items.len()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn collects_an_unreferenced_blob_after_its_hold() {
    let mut node = node().await;
    let before = Instant::now();
    let blob = node.push(b"unused").await;
    node.collect_until("the blob is deleted", |counts, _| counts.objects == 1)
        .await;
    assert!(before.elapsed() >= Duration::from_millis(2 * GRACE_MS));
    assert_eq!(node.key(&blob).await, None);
    assert!(node.stored().await.is_empty());
    assert_eq!(node.reclaimed_rows().await, 0);
    let counts = node.progress.counts();
    assert_eq!((counts.links, counts.bytes), (1, 6));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_delete_spares_a_blob_that_was_pushed_again() {
    let node = node().await;
    let blob = node.push(b"again").await;
    let former = node.key(&blob).await.expect("a key");
    node.drop_blob(&blob).await;
    let gate = node.store.hold_deletes();
    let throttle = Throttle::with_limits(100, 100);
    let mut pass = Pass::new(node.pass.worker.tools.clone(), throttle);
    let late = tokio::spawn(async move {
        let progress = Progress::default();
        let result = pass.run_deletes(Run::default(), &progress).await;
        (result, progress.counts())
    });
    node.store.wait_for_deletes(1).await;
    // Push the same content again while the delete is in flight.
    assert_eq!(node.push(b"again").await, blob);
    let fresh = node.key(&blob).await.expect("a key");
    assert_ne!(former, fresh);
    gate.release();
    let (result, counts) = late.await.expect("it ends");
    result.expect("it was harmless");
    assert_eq!(counts.objects, 1);
    assert_eq!(node.read(&blob).await, "again");
    assert_eq!(node.stored().await, [fresh.as_str().to_owned()].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_marker_stops_collection_and_pushes_until_restored() {
    let mut node = node().await;
    let guard = node.pass.worker.tools.guard.clone();
    let own = node.store.read_marker().await.unwrap().expect("a marker");
    let blob = node.push(b"kept").await;
    node.drop_blob(&blob).await;
    let other = Marker {
        incarnation: own.incarnation + 1,
        ..own
    };
    for changed in [Some(other), None] {
        node.store.put_marker(changed.as_ref());
        let error = node.collect_once().await.expect_err("the store is foreign");
        assert!(matches!(error, CollectionError::Alarm(_)), "{error}");
        assert_eq!(node.stored().await.len(), 1, "nothing was deleted");
        assert!(guard.check().is_err(), "pushes are refused");
    }
    let sweep = Run {
        sweep: true,
        ..Run::default()
    };
    node.run(sweep).await.expect_err("nor is anything swept");
    node.store.put_marker(Some(&own));
    assert_eq!(node.collect_once().await.expect("a cycle").objects, 1);
    guard.check().expect("pushes are accepted again");
}

/// A caller that is told that the store belongs to the cluster deletes from whatever is mounted
/// now, so a stale result must not be returned.
#[tokio::test(flavor = "multi_thread")]
async fn a_stale_marker_read_does_not_override_a_later_failure() {
    let node = node().await;
    let guard = node.pass.worker.tools.guard.clone();
    let release = node.store.hold_marker_read();
    let slow = tokio::spawn(async move { guard.recheck().await });
    until("it has read the marker", async || {
        node.store.is_marker_read_held()
    })
    .await;
    node.store.put_marker(None);
    let guard = &node.pass.worker.tools.guard;
    guard.recheck().await.expect_err("the marker is gone");
    release.send(()).expect("it waits");
    slow.await.expect("it ends").expect_err("it is outdated");
}

/// Another cluster may have been restored into the store from a backup that includes the upload.
#[tokio::test(flavor = "multi_thread")]
async fn cancelling_an_upload_deletes_nothing_from_a_foreign_store() {
    let node = node().await;
    let own = node.store.read_marker().await.unwrap().expect("a marker");
    for (marker, stored) in [(None, 1), (Some(&own), 1)] {
        let upload = node.begin(b"known to both").await;
        node.store.put_marker(marker);
        upload.cancel().await.expect("it is cancelled");
        assert_eq!(node.stored().await.len(), stored);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_deletes_only_orphans() {
    let mut node = node().await;
    node.change(ChangeSettings {
        grace_ms: Some(600_000),
        reading_delay_ms: Some(600_000),
        ..ChangeSettings::default()
    })
    .await;
    let live = node.push(b"live").await;
    let reclaimed = node.push(b"reclaimed").await;
    node.drop_blob(&reclaimed).await;
    // The upload has written data but has no checkpoint yet.
    let uploading = node.begin(b"uploading").await;
    let expected = node.stored().await;
    assert_eq!(expected.len(), 3);
    let orphans = [fresh_key(), fresh_key()];
    for (orphan, is_finished) in orphans.iter().zip([true, false]) {
        let mut writer = node.store.create(orphan).await.expect("a writer");
        writer
            .write(Bytes::from_static(b"lost"))
            .await
            .expect("a write");
        if is_finished {
            writer.finish().await.expect("an object");
        } else {
            writer.checkpoint().await.expect("a checkpoint");
        }
    }
    // A foreign file: no upload has a key of this form.
    let note = format!("{}ab/note.txt", roadstead_storage::path::OBJECTS_PREFIX);
    let writer = node.store.create(&note.parse().expect("a key")).await;
    writer.expect("a writer").finish().await.expect("an object");
    let dry = Run {
        sweep: true,
        is_dry: true,
        ..Run::default()
    };
    assert_eq!(node.run(dry).await.expect("a dry run").orphans, 2);
    assert_eq!(node.stored().await.len(), 6, "a dry run only counts");
    let sweep = Run {
        is_dry: false,
        ..dry
    };
    assert_eq!(node.run(sweep).await.expect("a sweep").orphans, 2);
    let mut stored = node.stored().await;
    assert!(stored.remove(&note), "the foreign file is kept");
    assert_eq!(stored, expected);
    let swept = node.progress.swept().expect("a report");
    assert_eq!((swept.objects, swept.orphans, swept.error), (5, 2, None));
    assert_eq!(swept.foreign, 1);
    assert_eq!(node.read(&live).await, "live");
    let digest = Algorithm::Sha256.digest(b"uploading");
    uploading.commit(&digest).await.expect("it continues");
    assert_eq!(node.read(&digest).await, "uploading");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_hold_lasts_another_grace_period() {
    let mut node = node().await;
    node.change(ChangeSettings {
        grace_ms: Some(1_000),
        ..ChangeSettings::default()
    })
    .await;
    let blob = node.push(b"seen").await;
    let (started, mut ticks) = (Instant::now(), interval(Duration::from_millis(50)));
    while started.elapsed() < Duration::from_millis(3_500) {
        ticks.tick().await;
        let renew = RenewHold {
            repository: repository().to_string(),
            digests: vec![blob.to_string()],
        };
        let renewed = propose(&node, Action::RenewHold(renew)).await;
        assert!(renewed, "a timely renewal succeeds");
        assert_eq!(node.collect_once().await.expect("a cycle").links, 0);
    }
    let renewed = Instant::now();
    node.collect_until("it is deleted", |counts, _| counts.objects == 1)
        .await;
    assert!(renewed.elapsed() >= Duration::from_millis(1_000));
}

async fn propose(node: &Node, action: Action) -> bool {
    let response = node.metadata.propose(action).await.expect("a response");
    roadstead_base::error::outcome(response).is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_condemns_all_due_links_in_several_steps() {
    let mut node = node().await;
    let count = 2 * CONDEMNED_PER_STEP as u64 + 6;
    for number in 0..count {
        node.push(number.to_string().leak().as_bytes()).await;
    }
    node.wait_for_holds_to_expire().await;
    assert_eq!(node.collect_once().await.expect("a cycle").links, count);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_high_rate_deletes_hundreds_of_objects_with_one_call() {
    let mut node = node().await;
    for number in 0..200 {
        node.push_garbage(u64::to_string(&number).leak().as_bytes())
            .await;
    }
    assert_eq!(node.run(Run::default()).await.expect("a run").objects, 200);
    // The last objects can be due a moment later than the others.
    assert!(
        node.store.batches().len() <= 2,
        "{:?}",
        node.store.batches()
    );
}

/// The reading delay is shorter than a command takes, so an object can appear behind the cursor. If
/// the next turn missed it, it would have to wait for a round.
#[tokio::test(flavor = "multi_thread")]
async fn objects_reclaimed_during_a_turn_are_deleted_in_the_next() {
    let node = node().await;
    let (mut deleter, progress) = (node.pass.sibling(), Progress::default());
    let count = 300;
    let is_pushed = Cell::new(false);
    let pushing = async {
        for number in 0..count {
            node.push_garbage(u64::to_string(&number).leak().as_bytes())
                .await;
        }
        is_pushed.set(true);
    };
    let deleting = async {
        while !is_pushed.get() {
            let result = deleter.delete(Run::default(), &progress).await;
            result.expect("a turn");
            // A turn that finds nothing never yields, which would starve the pushes.
            yield_now().await;
        }
    };
    tokio::join!(pushing, deleting);
    let result = deleter.delete(Run::default(), &progress).await;
    result.expect("a turn");
    assert_eq!(progress.counts().objects, count);
}

/// A backlog can take hours to delete, so a turn must end before the backlog does.
#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_deletes_is_spread_over_several_turns() {
    let mut node = slow_node().await;
    for data in [b"1", b"2", b"3", b"4", b"5", b"6", b"7", b"8", b"9"] {
        node.push_garbage(data).await;
    }
    let first = node.collect_once().await.expect("a cycle").objects;
    assert!((1..=7).contains(&first), "{first} in the first turn");
    // A longer delay also protects objects that were due when the first turn began.
    let delay = |delay_ms| ChangeSettings {
        reading_delay_ms: Some(delay_ms),
        ..ChangeSettings::default()
    };
    node.change(delay(3_600_000)).await;
    assert_eq!(node.collect_once().await.expect("a cycle").objects, 0);
    node.change(delay(0)).await;
    // A requested run resumes at the cursor and deletes all the rest.
    let rest = node.run(Run::default()).await.expect("a run").objects;
    assert_eq!(first + rest, 9);
}

/// A run can last for hours, and no scheduled scan expires uploads during that time.
#[tokio::test(flavor = "multi_thread")]
async fn a_run_expires_uploads_that_become_due_during_it() {
    let mut node = slow_node().await;
    for data in [b"1", b"2", b"3", b"4", b"5", b"6", b"7", b"8", b"9"] {
        node.push(data).await;
    }
    node.wait_for_holds_to_expire().await;
    node.change(ChangeSettings {
        upload_age_ms: Some(500),
        ..ChangeSettings::default()
    })
    .await;
    drop(node.begin(b"abandoned").await);
    let uploads = Run {
        uploads: true,
        ..Run::default()
    };
    assert_eq!(node.run(uploads).await.expect("a run").uploads, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_uploads_expire_and_their_data_is_deleted() {
    let mut node = node().await;
    let mut abandoned = node.begin(b"abandoned").await;
    abandoned.acknowledge().await.expect("it is durable");
    drop(abandoned);
    let uploads = Run {
        uploads: true,
        ..Run::default()
    };
    assert_eq!(
        node.run(uploads).await.expect("a cycle").uploads,
        0,
        "no age"
    );
    node.change(ChangeSettings {
        upload_age_ms: Some(100),
        ..ChangeSettings::default()
    })
    .await;
    until("the upload is deleted", async || {
        node.run(uploads).await.expect("a cycle");
        node.progress.counts().objects > 0
    })
    .await;
    assert_eq!(node.progress.counts().uploads, 1);
    assert!(node.stored().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_abandoned_uploads_is_spread_over_several_turns() {
    let mut node = slow_node().await;
    for _ in 0..9 {
        drop(node.begin(b"abandoned").await);
    }
    node.change(ChangeSettings {
        upload_age_ms: Some(1),
        ..ChangeSettings::default()
    })
    .await;
    let uploads = Run {
        uploads: true,
        ..Run::default()
    };
    let result = node.pass.scan(uploads, &node.progress).await;
    result.expect("a cycle");
    let first = node.progress.counts().uploads;
    assert!((1..=7).contains(&first), "{first} in the first turn");
    let rest = node.run(uploads).await.expect("a run").uploads;
    assert_eq!(first + rest, 9);
}
