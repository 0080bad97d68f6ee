//! Tests uploads against real metadata and an in-memory store with fault injection.

use std::time::Duration;

use roadstead_base::testing;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Options, read};
use roadstead_storage::faulty::{self, Fault, Plan};
use roadstead_storage::{Action as StoreAction, Faulty, Memory, Result as StoreResult};

use super::*;

mod refused;
mod sealing;

struct Node {
    tools: Tools,
    store: Memory,
    _directory: tempfile::TempDir,
}

async fn node() -> Node {
    node_on(Memory::new()).await
}

async fn node_on(store: Memory) -> Node {
    let directory = tempfile::tempdir().expect("a temporary folder");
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
    testing::start_node(&metadata, &store).await;
    let shared: Arc<dyn BlobStore> = Arc::new(store.clone());
    let tools = Tools {
        guard: StoreGuard::new(metadata.clone(), Arc::clone(&shared)),
        metadata,
        store: shared,
        metrics: Arc::new(Metrics::new()),
        space: Space::default(),
    };
    Node {
        tools,
        store,
        _directory: directory,
    }
}

fn repository() -> RepositoryName {
    "a/b".parse().expect("a name")
}

/// Builds a chunk whose body is complete if `is_whole` is set, and interrupted otherwise.
async fn chunk(start: Option<u64>, data: &'static [u8], is_whole: bool) -> Chunk {
    let (sender, body) = mpsc::channel(4);
    sender
        .send(Piece::Data(Bytes::from_static(data)))
        .await
        .expect("there is room");
    if is_whole {
        sender.send(Piece::End).await.expect("there is room");
    }
    Chunk {
        start,
        length: None,
        body,
    }
}

/// Appends a complete chunk.
async fn append_chunk(upload: &mut Upload, start: Option<u64>, data: &'static [u8]) {
    let taken = upload.append(chunk(start, data, true).await).await;
    taken.expect("the chunk fits");
}

impl Node {
    async fn begin(&self) -> Upload {
        Upload::begin(&self.tools, &repository(), Algorithm::Sha256)
            .await
            .expect("it begins")
    }

    /// Starts an upload with `abc` acknowledged.
    async fn acknowledged(&self) -> Upload {
        let mut upload = self.begin().await;
        append_chunk(&mut upload, None, b"abc").await;
        upload.acknowledge().await.expect("it is durable");
        upload
    }

    async fn row(&self, id: UploadId) -> Option<state::Upload> {
        let id = id.to_string();
        let row = self
            .tools
            .metadata
            .read(|view| read::upload(view, &id))
            .await;
        row.expect("the state can be read")
    }

    /// Cancels an upload as GC or another node would.
    async fn end_elsewhere(&self, upload: &Upload) {
        let row = self.row(upload.id()).await.expect("a row");
        let cancel = CancelUpload {
            upload: upload.id().to_string(),
            epoch: row.epoch,
        };
        let cancelled = self.tools.metadata.propose(Action::CancelUpload(cancel));
        cancelled.await.expect("it is cancelled");
    }

    /// Reads the content of a blob in the test repository.
    async fn blob(&self, digest: &Digest) -> StoreResult<Bytes> {
        let text = digest.to_string();
        let found = self
            .tools
            .metadata
            .read(|view| read::blob(view, "a/b", &text))
            .await;
        let blob = found
            .expect("the state can be read")
            .expect("the blob is linked")
            .blob;
        let key = blob.object_key.parse::<ObjectKey>().expect("a key");
        let found = self.tools.store.read(&key, None).await?;
        found.collect(1 << 20).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_become_a_blob() {
    let node = node().await;
    let mut upload = node.begin().await;
    let id = upload.id();
    for (start, data, offset) in [(None, b"abc".as_slice(), 3), (Some(3), b"def", 6)] {
        append_chunk(&mut upload, start, data).await;
        assert_eq!(upload.acknowledge().await.expect("it is durable"), offset);
    }
    let digest = Algorithm::Sha256.digest(b"abcdef");
    upload.commit(&digest).await.expect("it commits");
    assert_eq!(node.blob(&digest).await.unwrap(), "abcdef");
    assert_eq!(node.row(id).await, None);
    node.tools
        .repeat_commit(id, &repository(), &digest)
        .await
        .expect("a repeated PUT is a yes");
    let other = Algorithm::Sha256.digest(b"x");
    node.tools
        .repeat_commit(id, &repository(), &other)
        .await
        .expect_err("of another digest");
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_body_is_kept_and_can_be_discarded() {
    let node = node().await;
    for acknowledged_first in [true, false] {
        let mut upload = node.begin().await;
        if acknowledged_first {
            append_chunk(&mut upload, None, b"abc").await;
            upload.acknowledge().await.expect("it is durable");
        }
        let failure = upload.append(chunk(None, b"zzz", false).await).await;
        let failure = failure.expect_err("the body broke off");
        assert!(failure.is_usable && matches!(failure.error, RegistryError::BodyBroken));
        // Without `Content-Range`, a request starts at the acknowledged offset.
        append_chunk(&mut upload, None, b"def").await;
        let content: &[u8] = if acknowledged_first {
            b"abcdef"
        } else {
            b"def"
        };
        let digest = Algorithm::Sha256.digest(content);
        upload
            .commit(&digest)
            .await
            .expect("what broke off is not part of it");
        assert_eq!(node.blob(&digest).await.unwrap(), content);
    }
}

/// Otherwise the writer would hold memory that other uploads need, and a late write could overwrite
/// later data.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_body_is_flushed_before_a_rewind() {
    let mut node = node().await;
    let store = Arc::new(Faulty::new(Arc::clone(&node.tools.store), Plan::none()));
    node.tools.store = Arc::<Faulty>::clone(&store);
    let mut upload = node.acknowledged().await;
    assert_eq!(store.calls(StoreAction::Checkpoint), 1);
    let failure = upload.append(chunk(None, b"zzz", false).await).await;
    assert!(failure.expect_err("the body broke off").is_usable);
    assert_eq!(store.calls(StoreAction::Checkpoint), 2);
    append_chunk(&mut upload, Some(3), b"def").await;
    assert_eq!(store.calls(StoreAction::Checkpoint), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn status_request_acknowledges_an_interrupted_body() {
    let node = node().await;
    let mut upload = node.begin().await;
    upload
        .append(chunk(None, b"abc", false).await)
        .await
        .expect_err("the body broke off");
    assert_eq!(upload.acknowledge().await.expect("it is durable"), 3);
    append_chunk(&mut upload, Some(3), b"d").await;
    upload
        .commit(&Algorithm::Sha256.digest(b"abcd"))
        .await
        .expect("it commits");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_of_an_upload_cancelled_elsewhere_is_unknown() {
    let node = node().await;
    let mut upload = node.begin().await;
    append_chunk(&mut upload, None, b"abc").await;
    assert_eq!(upload.acknowledge().await.expect("it is durable"), 3);
    node.end_elsewhere(&upload).await;
    let failure = upload.acknowledge().await.expect_err("it is gone");
    assert!(matches!(failure.error, RegistryError::UploadUnknown(_)));
    assert!(!failure.is_usable, "the session ends with it");
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_with_missing_data_reports_the_upload_as_unknown() {
    let mut node = node().await;
    let gone = Plan::none().always(
        StoreAction::Finish,
        Fault::Fail(faulty::InjectedError::NotFound),
    );
    node.tools.store = Arc::new(Faulty::new(Arc::clone(&node.tools.store), gone));
    for has_ended in [false, true] {
        let mut upload = node.begin().await;
        append_chunk(&mut upload, None, b"abc").await;
        if has_ended {
            node.end_elsewhere(&upload).await;
        }
        let committed = upload.commit(&Algorithm::Sha256.digest(b"abc")).await;
        let error = committed.expect_err("there is nothing to commit");
        let is_unknown = matches!(error, RegistryError::UploadUnknown(_));
        assert!(is_unknown, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn append_stops_when_the_upload_is_cancelled_elsewhere() {
    let node = node().await;
    let mut upload = node.begin().await;
    node.end_elsewhere(&upload).await;
    let (sender, body) = mpsc::channel(1);
    let endless = tokio::spawn(async move {
        let mut ticks = tokio::time::interval(Duration::from_millis(50));
        while sender
            .send(Piece::Data(Bytes::from_static(b"more")))
            .await
            .is_ok()
        {
            ticks.tick().await;
        }
    });
    let chunk = Chunk {
        start: None,
        length: None,
        body,
    };
    let taken = tokio::time::timeout(Duration::from_secs(30), upload.append(chunk)).await;
    let failure = taken.expect("it ends").expect_err("the upload is gone");
    assert!(matches!(failure.error, RegistryError::UploadUnknown(_)));
    endless.await.expect("nobody takes it in any more");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_out_of_order_changes_nothing() {
    let node = node().await;
    let mut upload = node.acknowledged().await;
    for start in [0, 2, 4] {
        let failure = upload.append(chunk(Some(start), b"x", true).await).await;
        let failure = failure.expect_err("it does not fit");
        let RegistryError::RangeOutOfOrder { offset, .. } = failure.error else {
            panic!("another error: {}", failure.error);
        };
        assert_eq!((offset, failure.is_usable), (3, true), "start {start}");
    }
    upload
        .commit(&Algorithm::Sha256.digest(b"abc"))
        .await
        .expect("it is as it was");
}

#[tokio::test(flavor = "multi_thread")]
async fn body_with_the_wrong_length_is_discarded() {
    let node = node().await;
    let mut upload = node.begin().await;
    let mut long = chunk(None, b"abc", true).await;
    long.length = Some(2);
    let failure = upload
        .append(long)
        .await
        .expect_err("it is longer than announced");
    assert!(matches!(
        failure.error,
        RegistryError::SizeMismatch {
            expected: 2,
            actual: 3
        }
    ));
    assert_eq!(upload.acknowledge().await.expect("nothing to do"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_content_ends_the_upload_and_links_nothing() {
    let node = node().await;
    let mut upload = node.begin().await;
    let id = upload.id();
    append_chunk(&mut upload, None, b"abc").await;
    let expected = Algorithm::Sha256.digest(b"other");
    let error = upload
        .commit(&expected)
        .await
        .expect_err("the digest does not match");
    assert!(
        matches!(error, RegistryError::DigestMismatch { .. }),
        "{error}"
    );
    assert_eq!(node.row(id).await, None);
    let text = expected.to_string();
    let found = node
        .tools
        .metadata
        .read(|view| read::blob(view, "a/b", &text))
        .await;
    assert_eq!(found.expect("the state can be read"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn digest_of_another_algorithm_is_computed_from_the_object() {
    let node = node().await;
    let mut upload = node.acknowledged().await;
    let digest = Algorithm::Sha512.digest(b"abc");
    upload.expect(digest.algorithm());
    upload.commit(&digest).await.expect("it is read back");
    assert_eq!(node.blob(&digest).await.unwrap(), "abc");
}

#[tokio::test(flavor = "multi_thread")]
async fn claim_resumes_at_the_acknowledged_offset() {
    let node = node().await;
    for is_released in [true, false] {
        let mut first = node.begin().await;
        let id = first.id();
        first
            .append(chunk(None, b"abc", true).await)
            .await
            .expect("the chunk fits");
        first.acknowledge().await.expect("it is durable");
        let key = first.object_key.clone();
        let late = if is_released {
            first
                .append(chunk(Some(3), b"lost", false).await)
                .await
                .expect_err("it broke off");
            first.release().await.expect("it lets go");
            None
        } else {
            Some(first)
        };
        let row = node.row(id).await.expect("it is under way");
        let claimed = Upload::claim(&node.tools, id, &repository(), &row).await;
        let mut second = claimed.expect("it can be claimed");
        assert_eq!(
            second.object_key == key,
            is_released,
            "a key has one writer"
        );
        if let Some(mut late) = late {
            // The former owner resumes. Its data goes to an abandoned key, and its checkpoint is
            // refused.
            late.append(chunk(Some(3), b"LATE", true).await)
                .await
                .expect("it does not know");
            late.acknowledge().await.expect_err("its epoch is over");
        }
        second
            .append(chunk(Some(3), b"def", true).await)
            .await
            .expect("it goes on");
        let digest = Algorithm::Sha256.digest(b"abcdef");
        second.commit(&digest).await.expect("it commits");
        assert_eq!(node.blob(&digest).await.unwrap(), "abcdef");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn claim_cancels_an_upload_whose_data_is_lost() {
    let node = node().await;
    let upload = node.acknowledged().await;
    let (id, key) = (upload.id(), upload.object_key.clone());
    drop(upload);
    for deleted in node.store.delete(&[key]).await {
        deleted.expect("somebody deletes it");
    }
    let row = node.row(id).await.expect("it is under way");
    let claimed = Upload::claim(&node.tools, id, &repository(), &row).await;
    let refused = claimed.map(drop).expect_err("nothing is left of it");
    assert!(
        matches!(refused, RegistryError::UploadUnknown(_)),
        "{refused}"
    );
    assert_eq!(node.row(id).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_without_bytes_can_be_claimed_and_committed() {
    let node = node().await;
    let id = node.begin().await.id();
    let row = node.row(id).await.expect("it is under way");
    let claimed = Upload::claim(&node.tools, id, &repository(), &row).await;
    let digest = Algorithm::Sha256.digest(b"");
    claimed
        .expect("it can be claimed")
        .commit(&digest)
        .await
        .expect("an empty blob is a blob");
    assert_eq!(node.blob(&digest).await.unwrap(), "");
}

/// Another owner has taken over the upload during a slow claim, so the data that the claim cannot
/// find now belongs to that owner.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_claim_does_not_end_the_upload_of_the_next_owner() {
    let node = node().await;
    let upload = node.acknowledged().await;
    let (id, epoch) = (upload.id(), upload.epoch);
    upload.release().await.expect("it lets go");
    let row = node.row(id).await.expect("a row");
    let next = Upload::claim(&node.tools, id, &repository(), &row).await;
    let mut next = next.expect("it can be claimed");
    let gone = roadstead_storage::Error::NotFound {
        subject: "it".to_owned(),
        source: None,
    };
    let error = claim::cancel_lost(&node.tools, id, epoch, &gone).await;
    assert!(matches!(error, RegistryError::UploadMoving), "{error}");
    next.acknowledge().await.expect("it is still there");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_owner_does_not_report_its_offset() {
    let node = node().await;
    let mut former = node.acknowledged().await;
    let row = node.row(former.id()).await.expect("a row");
    let next = Upload::claim(&node.tools, former.id(), &repository(), &row).await;
    let mut next = next.expect("it can be claimed");
    append_chunk(&mut next, Some(3), b"def").await;
    next.acknowledge().await.expect("it is durable");

    let appended = former.append(chunk(Some(6), b"ghi", true).await).await;
    let failure = appended.expect_err("the upload has moved");
    assert!(matches!(failure.error, RegistryError::UploadMoving));
    assert!(!failure.is_usable);
}
