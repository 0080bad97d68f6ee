//! Tests of the `Metadata` handle on a real data directory: restarts, snapshots, log purges,
//! retries and corruption.
//!
//! Each test opens its own temporary directory with Raft and RocksDB, as a node does.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

use roadstead_cluster::conditions::Board;
use roadstead_cluster::{CommandError, Error, Metadata, OpenError, Options, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    BeginUpload, CommitUpload, DeleteTag, Done, FoundCluster, PutManifest, RaiseFeatureLevel,
    StartNode, Started,
};
use roadstead_proto::rpc::state::Owner;

const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

fn options(directory: &Path) -> Options {
    Options {
        datadir: directory.to_owned(),
        proposal_timeout: Duration::from_secs(10),
        snapshot_after_entries: 50,
        keep_entries: 5,
        feature_level_max: 1,
        cluster: None,
    }
}

/// Opens a node and proposes the commands of a normal startup.
async fn start(directory: &Path) -> Metadata {
    start_with(&options(directory)).await
}

async fn start_with(options: &Options) -> Metadata {
    let metadata = Metadata::open(&Board::default(), options)
        .await
        .expect("the metadata open");
    let bootstrap = FoundCluster {
        cluster_id: "c".to_owned(),
        grace_ms: 1_000,
        feature_level: 1,
    };
    propose(&metadata, Action::FoundCluster(bootstrap)).await;
    let start = StartNode {
        node: metadata.identity().node,
        instance: metadata.identity().instance.to_string(),
        address: String::new(),
        feature_level_max: options.feature_level_max,
        version: "test".to_owned(),
    };
    match propose(&metadata, Action::StartNode(start)).await {
        Outcome::Started(started) => metadata.set_boot(started.boot),
        other => panic!("a start is answered with a boot number, not {other:?}"),
    }
    metadata
}

async fn propose(metadata: &Metadata, action: Action) -> Outcome {
    let response = metadata
        .propose(action)
        .await
        .expect("the proposal is answered");
    response.outcome.expect("every command has an outcome")
}

fn put_manifest(tag: &str) -> Action {
    Action::PutManifest(PutManifest {
        repository: "r".to_owned(),
        digest: DIGEST.to_owned(),
        media_type: "a/b".to_owned(),
        body: b"{}".as_slice().into(),
        tags: vec![tag.to_owned()],
        ..PutManifest::default()
    })
}

/// Simulates a power failure. The state's write-ahead log is not synced, so all of it may be lost.
fn remove_write_ahead_log_of_the_state(directory: &Path) {
    let mut removed = 0;
    for entry in std::fs::read_dir(directory.join("state/1")).expect("the state is there") {
        let path = entry.expect("the state can be listed").path();
        if path.extension().is_some_and(|extension| extension == "log") {
            std::fs::remove_file(path).expect("a file can be removed");
            removed += 1;
        }
    }
    assert!(removed > 0, "there was something to lose");
}

async fn tag(metadata: &Metadata, tag: &str) -> Option<String> {
    let row = metadata.read(|view| read::tag(view, "r", tag)).await;
    row.expect("the state can be read").map(|row| row.digest)
}

/// Polls until another task makes the condition true.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(Instant::now() < deadline, "in 30 seconds: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path()).await;
    propose(&first, put_manifest("kept")).await;
    let (instance, boot) = (first.identity().instance, first.boot());
    first.close().await.unwrap();

    let second = start(directory.path()).await;
    assert_eq!(tag(&second, "kept").await.as_deref(), Some(DIGEST));
    assert_eq!(second.identity().instance, instance);
    assert!(
        second.boot() > boot,
        "every life of a node has a number of its own"
    );
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_purged_after_a_snapshot_without_data_loss() {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path()).await;
    for number in 0..200 {
        propose(&first, put_manifest(&format!("t{number:03}"))).await;
    }
    until("a snapshot is taken", || first.status().snapshot_index > 50).await;
    // The log is purged in batches of 256 entries.
    assert_eq!(first.status().purged_index, 0);
    for number in 200..600 {
        propose(&first, put_manifest(&format!("t{number:03}"))).await;
    }
    until("the log is purged behind a snapshot", || {
        first.status().purged_index >= 256
    })
    .await;
    let before = first.status();
    assert!(before.snapshot_index >= before.purged_index);
    first.close().await.unwrap();

    let second = start(directory.path()).await;
    assert!(second.status().purged_index >= before.purged_index);
    let page = second
        .read(|view| read::tags(view, "r", None, 1_000))
        .await
        .unwrap();
    assert_eq!(page.unwrap().items.len(), 600);
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_state_writes_are_replayed_from_the_log() {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path()).await;
    propose(&first, put_manifest("a")).await;
    first.close().await.unwrap();
    remove_write_ahead_log_of_the_state(directory.path());
    let second = start(directory.path()).await;
    assert_eq!(tag(&second, "a").await.as_deref(), Some(DIGEST));
    second.shutdown().await.unwrap();
}

/// A power failure can leave a follower in this state, because a follower applies entries that are
/// durable on other nodes.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_is_ahead_of_its_log_can_still_be_rebuilt() {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path()).await;
    for number in 0..60 {
        propose(&first, put_manifest(&format!("t{number}"))).await;
    }
    first.take_snapshot(Duration::from_secs(10)).await.unwrap();
    first.close().await.unwrap();
    let second = start(directory.path()).await;
    // Only the last entry is lost. A vote is synced before any entry of its term is applied.
    let files = std::fs::read_dir(directory.path().join("log")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let logs = files.filter(|path| path.extension().is_some_and(|it| it == "log"));
    let log = File::options().write(true).open(logs.max().unwrap());
    let log = log.unwrap();
    let kept = log.metadata().unwrap().len();
    propose(&second, put_manifest("last")).await;
    second.close().await.unwrap();
    assert!(log.metadata().unwrap().len() > kept);
    log.set_len(kept).unwrap();
    let third = Metadata::open(&Board::default(), &options(directory.path()))
        .await
        .unwrap();
    third.close().await.unwrap();
    std::fs::remove_dir_all(directory.path().join("state")).unwrap();
    let fourth = start(directory.path()).await;
    assert_eq!(tag(&fourth, "last").await.as_deref(), Some(DIGEST));
    fourth.shutdown().await.unwrap();
}

/// openraft may already be building a snapshot, which lacks the entries applied since it began.
#[tokio::test(flavor = "multi_thread")]
async fn a_requested_snapshot_includes_every_applied_entry() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    for _ in 0..20 {
        let puts = (0..75).map(|number| put_manifest(&format!("t{number}")));
        let puts = puts.map(|put| Box::pin(propose(&metadata, put)));
        futures::future::join_all(puts).await;
        let applied = metadata.status().last_applied_index;
        let taken = metadata.take_snapshot(Duration::from_secs(10)).await;
        assert!(taken.unwrap() >= applied);
    }
    metadata.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_read_waits_for_log_replay() {
    const TAGS: usize = 1_500;
    let directory = tempfile::tempdir().unwrap();
    let many = Options {
        snapshot_after_entries: 1_000_000,
        ..options(directory.path())
    };
    let first = start_with(&many).await;
    let puts = (0..TAGS).map(|number| put_manifest(&format!("t{number}")));
    let puts = puts.map(|put| Box::pin(propose(&first, put)));
    futures::future::join_all(puts).await;
    first.close().await.unwrap();
    remove_write_ahead_log_of_the_state(directory.path());
    let second = Metadata::open(&Board::default(), &many).await.unwrap();
    let last = format!("t{}", TAGS - 1);
    assert_eq!(tag(&second, &last).await.as_deref(), Some(DIGEST));
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writers_all_get_responses() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    let writers = (0..64).map(|number| {
        let metadata = metadata.clone();
        tokio::spawn(async move { propose(&metadata, put_manifest(&format!("t{number}"))).await })
    });
    for writer in writers.collect::<Vec<_>>() {
        assert!(matches!(writer.await.unwrap(), Outcome::Done(_)));
    }
    let page = metadata
        .read(|view| read::tags(view, "r", None, 1_000))
        .await
        .unwrap();
    assert_eq!(page.unwrap().items.len(), 64);
    metadata.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_from_an_earlier_boot_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    propose(&metadata, put_manifest("a")).await;
    metadata.set_boot(metadata.boot() - 1);
    let delete = DeleteTag {
        repository: "r".to_owned(),
        tag: "a".to_owned(),
        cause: 0,
        forwarded: None,
    };
    let outcome = propose(&metadata, Action::DeleteTag(delete)).await;
    assert!(matches!(outcome, Outcome::Refusal(_)), "{outcome:?}");
    assert!(tag(&metadata, "a").await.is_some());
    metadata.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_can_be_begun_and_committed() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    let begin = BeginUpload {
        upload: "u".to_owned(),
        repository: "r".to_owned(),
        object_key: "k".to_owned(),
        algorithm: "sha256".to_owned(),
        owner: Some(Owner {
            node: 1,
            boot: metadata.boot(),
        }),
    };
    propose(&metadata, Action::BeginUpload(begin)).await;
    let commit = CommitUpload {
        upload: "u".to_owned(),
        epoch: 1,
        digest: DIGEST.to_owned(),
        size: 0,
        repository: "r".to_owned(),
    };
    assert!(matches!(
        propose(&metadata, Action::CommitUpload(commit)).await,
        Outcome::Done(_)
    ));
    let blob = metadata
        .read(|view| read::blob(view, "r", DIGEST))
        .await
        .unwrap();
    assert_eq!(blob.expect("the blob is linked").blob.object_key, "k");
    metadata.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_time_does_not_decrease_across_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path()).await;
    propose(&first, put_manifest("a")).await;
    let before = first.read(|view| read::now_ms(view)).await.unwrap();
    first.close().await.unwrap();
    let second = start(directory.path()).await;
    assert!(second.cluster_time().await.unwrap() >= before);
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_version_does_not_open_a_higher_feature_level() {
    let directory = tempfile::tempdir().unwrap();
    let (older, mut newer) = (options(directory.path()), options(directory.path()));
    newer.feature_level_max = 2;
    let metadata = start_with(&newer).await;
    let raise = RaiseFeatureLevel { level: 2 };
    propose(&metadata, Action::RaiseFeatureLevel(raise)).await;
    metadata.close().await.unwrap();
    let refused = Metadata::open(&Board::default(), &older)
        .await
        .expect_err("it is older");
    assert!(
        refused.to_string().contains("upgrade roadstead"),
        "{refused}"
    );
    let metadata = Metadata::open(&Board::default(), &newer)
        .await
        .expect("it is as it was");
    metadata.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_is_reported_and_the_files_are_left_unchanged() {
    for damaged in ["log/CURRENT", "state/1/CURRENT", "state/current"] {
        let directory = tempfile::tempdir().unwrap();
        let metadata = start(directory.path()).await;
        metadata.close().await.unwrap();
        let path = directory.path().join(damaged);
        std::fs::write(&path, "garbage").unwrap();
        let error = Metadata::open(&Board::default(), &options(directory.path()))
            .await
            .expect_err(damaged);
        assert!(
            matches!(error, OpenError::Corrupt { .. }),
            "{damaged}: {error}"
        );
        assert!(error.to_string().contains("restore"), "{damaged}: {error}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "garbage");
    }
}

/// Exercises `LOG_BYTES_MAX`.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_few_large_entries_is_shortened() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    let put = || {
        // Random bytes are incompressible.
        let mut body = vec![0; 11 << 20];
        let mut random = File::open("/dev/urandom").unwrap();
        random.read_exact(&mut body).unwrap();
        Action::PutManifest(PutManifest {
            body: body.into(),
            ..PutManifest::default()
        })
    };
    for _ in 0..6 {
        propose(&metadata, put()).await;
    }
    let shorten = async |is_short| {
        let shortened = metadata.shorten_log(Duration::from_secs(60), is_short);
        shortened.await.unwrap();
        metadata.status().purged_index
    };
    assert_eq!(shorten(false).await, 0, "it is not large yet");
    for _ in 6..14 {
        propose(&metadata, put()).await;
    }
    let purged = shorten(false).await;
    assert!(purged >= 14);
    // When disk space is low, as after a deletion to free space, even a small log is purged.
    propose(&metadata, put()).await;
    assert_eq!(shorten(false).await, purged);
    assert_eq!(shorten(true).await, purged + 1);
    metadata.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_is_too_large_is_refused() {
    const BYTES_MAX: usize = 12 << 20;
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    for (body_bytes, is_accepted) in [(BYTES_MAX - 1_000, true), (BYTES_MAX, false)] {
        let put = PutManifest {
            body: vec![b' '; body_bytes].into(),
            ..PutManifest::default()
        };
        match metadata.propose(Action::PutManifest(put)).await {
            Ok(_) => assert!(is_accepted, "{body_bytes} bytes"),
            Err(Error::TooLarge { bytes, bytes_max }) => {
                assert!(!is_accepted && bytes > bytes_max, "{bytes} bytes");
            }
            Err(error) => panic!("{error}"),
        }
    }
    metadata.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn close_times_out_while_another_handle_is_open() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    let kept = metadata.clone();
    let began = Instant::now();
    let closed = metadata.close().await;
    assert!(matches!(closed, Err(Error::TimedOut(_))), "{closed:?}");
    let expected = Duration::from_secs(10)..Duration::from_secs(20);
    assert!(expected.contains(&began.elapsed()));
    drop(kept);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_cannot_be_opened_twice() {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path()).await;
    let error = Metadata::open(&Board::default(), &options(directory.path()))
        .await
        .expect_err("the folder is in use");
    assert!(matches!(error, OpenError::Locked(_)), "{error}");
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feature_is_refused_until_its_level_is_raised() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        feature_level_max: 8,
        ..options(directory.path())
    };
    let metadata = start_with(&options).await;
    let raise = |level| Action::RaiseFeatureLevel(RaiseFeatureLevel { level });
    propose(&metadata, raise(7)).await;
    let error = metadata.require_feature_level(8).await.unwrap_err();
    assert!(
        error.to_string().contains("raise-feature-level 8"),
        "{error}"
    );

    propose(&metadata, raise(8)).await;
    metadata.require_feature_level(8).await.unwrap();
    metadata.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_distinguishes_outcomes_refusals_and_failures() {
    let directory = tempfile::tempdir().unwrap();
    let metadata = start(directory.path()).await;
    let delete = Action::DeleteTag(DeleteTag {
        repository: "r".to_owned(),
        tag: "a".to_owned(),
        cause: 0,
        forwarded: None,
    });
    metadata.execute::<Done>(put_manifest("a")).await.unwrap();
    metadata.execute::<()>(delete.clone()).await.unwrap();

    let refused = metadata.execute::<()>(delete).await.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::TagUnknown));

    let other = metadata.execute::<Started>(put_manifest("b")).await;
    assert!(matches!(other, Err(CommandError::Unexpected)), "{other:?}");

    metadata.set_superseded(true);
    let failed = metadata.execute::<()>(put_manifest("c")).await.unwrap_err();
    assert!(
        matches!(failed, CommandError::Failed(Error::Superseded)),
        "{failed}"
    );
    metadata.close().await.unwrap();
}
