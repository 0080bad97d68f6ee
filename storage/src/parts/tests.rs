//! Tests multipart uploads against an in-memory store that is as strict as S3: the requests sent,
//! the stored content, and the effects of cancelled and failed calls.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use self::strict::{State, Strict};
use super::*;
use crate::checkpoint::Checkpoint;
use crate::error::Error;
use crate::limits::{BUFFER_WAIT_TIME, PART_BYTES_MIN};
use crate::path::ObjectKey;
use crate::store::BlobWriter;

mod rules;
mod slow;
mod strict;

const MIB: usize = 1 << 20;

struct Fixture {
    store: Arc<Strict>,
    opener: Opener,
}

fn fixture_with(store: Strict, budget: u64) -> Fixture {
    let store = Arc::new(store);
    let shared: Arc<dyn PartStore> = Arc::<Strict>::clone(&store);
    let opener = Opener::new(
        shared,
        Handle::current(),
        Budget::new(budget),
        PART_BYTES_MIN,
    );
    Fixture { store, opener }
}

fn fixture() -> Fixture {
    fixture_with(Strict::default(), 64 << 20)
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::parse(text).expect("a key")
}

fn pattern(length: usize) -> Bytes {
    (0..length)
        .map(|index| (index ^ (index >> 8) ^ (index >> 16)) as u8)
        .collect()
}

async fn write(writer: &mut Box<dyn BlobWriter>, mut bytes: Bytes) {
    while !bytes.is_empty() {
        let chunk = bytes.split_to(bytes.len().min(100_000));
        writer.write(chunk).await.expect("write");
    }
}

async fn applied(writer: &mut Box<dyn BlobWriter>) -> Checkpoint {
    let checkpoint = writer.checkpoint().await.expect("checkpoint");
    writer
        .checkpoint_applied()
        .await
        .expect("checkpoint_applied");
    checkpoint
}

#[tokio::test]
async fn small_blob_takes_one_request_with_or_without_a_checkpoint() {
    let fixture = fixture();
    let whole = pattern(3 * MIB);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut writer, whole.clone()).await;
    applied(&mut writer).await;
    assert!(writer.is_sealed());
    assert_eq!(writer.finish().await.unwrap(), whole.len() as u64);
    assert_eq!(fixture.store.requests(), ["put"]);
    assert_eq!(fixture.store.object("a"), whole);

    let mut writer = fixture.opener.create(&key("b")).await.unwrap();
    write(&mut writer, whole.clone()).await;
    writer.finish().await.unwrap();
    assert_eq!(fixture.store.requests(), ["put"]);
    let writer = fixture.opener.create(&key("empty")).await.unwrap();
    assert_eq!(writer.finish().await.unwrap(), 0);
    assert_eq!(fixture.store.object("empty"), Bytes::new());
}

#[tokio::test]
async fn large_blob_takes_one_request_per_part_plus_three() {
    let fixture = fixture();
    let whole = pattern(17 * MIB);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut writer, whole.clone()).await;
    applied(&mut writer).await;
    writer.finish().await.unwrap();
    assert_eq!(fixture.store.object("a"), whole);
    let mut requests = fixture.store.requests();
    requests.retain(|request| request != "remove");
    let parts = requests
        .iter()
        .filter(|request| *request == "put_part")
        .count();
    assert_eq!(parts, 4);
    assert_eq!(requests.len(), parts + 3, "{requests:?}");
}

#[tokio::test]
async fn sealed_writer_rejects_writes_and_can_be_taken_over() {
    let fixture = fixture();
    let whole = pattern(2 * MIB);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut writer, whole.slice(..MIB)).await;
    let checkpoint = applied(&mut writer).await;
    let error = writer.write(whole.slice(MIB..)).await.unwrap_err();
    assert_eq!(error.kind(), "sealed");
    drop(writer);

    let mut writer = fixture
        .opener
        .take_over(&key("a"), &checkpoint, &key("b"))
        .await
        .unwrap();
    write(&mut writer, whole.slice(MIB..)).await;
    applied(&mut writer).await;
    assert!(!writer.is_sealed());
    writer.finish().await.unwrap();
    assert_eq!(fixture.store.object("b"), whole);
    assert_eq!(fixture.store.object("a"), whole.slice(..MIB));
}

#[tokio::test]
async fn upload_resumes_from_every_checkpoint_under_the_same_key() {
    let fixture = fixture();
    let whole = pattern(30 * MIB + 5);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    let mut checkpoint = None;
    for end in [
        7 * MIB,
        7 * MIB + 1,
        13 * MIB,
        13 * MIB + 7,
        29 * MIB,
        whole.len(),
    ] {
        let start = writer.offset() as usize;
        write(&mut writer, whole.slice(start..end)).await;
        let at = applied(&mut writer).await;
        // Bytes after the checkpoint are lost when the writer is dropped.
        write(&mut writer, Bytes::from(vec![0xff; 6 * MIB])).await;
        drop(writer);
        writer = fixture.opener.resume(&key("a"), &at).await.unwrap();
        assert_eq!(writer.offset(), end as u64);
        checkpoint = Some(at);
    }
    drop(writer);
    let checkpoint = checkpoint.expect("six of them");
    let writer = fixture.opener.resume(&key("a"), &checkpoint).await.unwrap();
    writer.finish().await.unwrap();
    assert!(fixture.store.object("a") == whole);
    let again = fixture.opener.resume(&key("a"), &checkpoint).await;
    assert_eq!(again.unwrap_err().kind(), "already_exists");
}

#[tokio::test(start_paused = true)]
async fn memory_wait_is_bounded_and_the_writer_stays_usable() {
    let fixture = fixture_with(Strict::default(), 24 << 20);
    let mut holders = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        let mut writer = fixture.opener.create(&key(name)).await.unwrap();
        if writer.write(pattern(4 * MIB)).await.is_ok() {
            holders.push(writer);
        }
    }
    let mut writer = fixture.opener.create(&key("z")).await.unwrap();
    let began = tokio::time::Instant::now();
    let refused = writer.write(pattern(MIB)).await.err();
    assert_eq!(refused.map(|error| error.kind()), Some("no_memory"));
    assert!(began.elapsed() <= BUFFER_WAIT_TIME + Duration::from_secs(1));
    let mut tiny = fixture.opener.create(&key("config")).await.unwrap();
    let written = tiny.write(pattern(20_000)).now_or_never();
    written.expect("a tiny upload does not wait").unwrap();
    tiny.finish().await.unwrap();
    drop(holders);
    let offset = writer.offset() as usize;
    writer.checkpoint().await.unwrap();
    assert!(offset == 0, "nothing was taken in");
    write(&mut writer, pattern(3 * MIB)).await;
    writer.finish().await.unwrap();
    assert!(fixture.store.object("z") == pattern(3 * MIB));
}

/// Models a client that resends data from the last checkpoint, which has no multipart upload ID
/// yet.
#[tokio::test]
async fn finish_aborts_multipart_uploads_of_previous_writers() {
    let fixture = fixture();
    let whole = pattern(13 * MIB);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut writer, whole.slice(..MIB)).await;
    let sealed = applied(&mut writer).await;
    drop(writer);
    let moved = fixture
        .opener
        .take_over(&key("a"), &sealed, &key("b"))
        .await;
    let mut writer = moved.unwrap();
    let checkpoint = applied(&mut writer).await;
    for _ in 0..2 {
        write(&mut writer, whole.slice(MIB..)).await;
        writer.checkpoint().await.unwrap();
        drop(writer);
        writer = fixture.opener.resume(&key("b"), &checkpoint).await.unwrap();
    }
    assert_eq!(fixture.store.state().uploads.len(), 2);
    write(&mut writer, whole.slice(MIB..)).await;
    writer.finish().await.unwrap();
    fixture.opener.settled(&key("b")).await;
    assert_eq!(fixture.store.state().uploads.len(), 0);
    assert!(fixture.store.object("b") == whole);
}

#[tokio::test]
async fn resume_fails_if_the_tail_is_missing() {
    let fixture = fixture();
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut writer, pattern(18 * MIB)).await;
    applied(&mut writer).await;
    write(&mut writer, pattern(7)).await;
    let checkpoint = applied(&mut writer).await;
    drop(writer);
    fixture.store.state().objects.clear();
    let refused = fixture.opener.resume(&key("a"), &checkpoint).await;
    assert_eq!(refused.unwrap_err().kind(), "not_found");
}

#[tokio::test]
async fn previous_writer_cannot_modify_a_taken_over_upload() {
    let fixture = fixture();
    let whole = pattern(23 * MIB);
    let mut former = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut former, whole.slice(..18 * MIB)).await;
    let checkpoint = applied(&mut former).await;
    for to in ["b", "c"] {
        let mut writer = fixture
            .opener
            .take_over(&key("a"), &checkpoint, &key(to))
            .await
            .unwrap();
        write(&mut former, Bytes::from(vec![0xff; MIB])).await;
        write(&mut writer, whole.slice(18 * MIB..)).await;
        applied(&mut writer).await;
        writer.finish().await.unwrap();
        assert!(fixture.store.object(to) == whole, "{to}");
    }
    assert!(
        former.finish().await.is_err(),
        "its parts are an object already"
    );
}

#[tokio::test]
async fn finished_source_is_taken_over_after_its_tail_is_deleted() {
    let fixture = fixture();
    let whole = pattern(12 * MIB);
    let mut former = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut former, whole.slice(..11 * MIB)).await;
    let checkpoint = applied(&mut former).await;
    write(&mut former, Bytes::from(vec![0xff; MIB])).await;
    former.finish().await.unwrap();
    fixture.opener.settled(&key("a")).await;
    let tails = |state: &State| {
        state
            .objects
            .keys()
            .filter(|name| name.contains("tail"))
            .count()
    };
    assert_eq!(tails(&fixture.store.state()), 0);
    let mut writer = fixture
        .opener
        .take_over(&key("a"), &checkpoint, &key("b"))
        .await
        .unwrap();
    write(&mut writer, whole.slice(11 * MIB..)).await;
    writer.finish().await.unwrap();
    assert!(fixture.store.object("b") == whole);
}

#[tokio::test]
async fn dropped_calls_lose_nothing() {
    let gate = Some(Semaphore::new(0));
    let fixture = fixture_with(
        Strict {
            gate,
            ..Strict::default()
        },
        64 << 20,
    );
    let whole = pattern(14 * MIB);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    let mut rest = whole.clone();
    let gate = fixture.store.gate.as_ref().expect("it has one");
    while !rest.is_empty() {
        let chunk = rest.slice(..rest.len().min(MIB));
        let before = writer.offset();
        match writer.write(chunk.clone()).now_or_never() {
            Some(written) => written.unwrap(),
            None => {
                assert_eq!(writer.offset(), before, "taken whole or not at all");
                gate.add_permits(1);
                tokio::task::yield_now().await;
                continue;
            }
        }
        rest = rest.slice(chunk.len()..);
    }
    for _ in 0..1000 {
        if let Some(made) = writer.checkpoint().now_or_never() {
            made.unwrap();
            break;
        }
        gate.add_permits(1);
        tokio::task::yield_now().await;
    }
    gate.add_permits(100);
    assert_eq!(writer.finish().await.unwrap(), whole.len() as u64);
    assert!(fixture.store.object("a") == whole);
}

#[tokio::test]
async fn failed_part_stops_the_writer_but_the_checkpoint_stays_valid() {
    let fixture = fixture();
    let whole = pattern(20 * MIB);
    let mut writer = fixture.opener.create(&key("a")).await.unwrap();
    write(&mut writer, whole.slice(..6 * MIB)).await;
    let checkpoint = applied(&mut writer).await;
    fixture.store.state().failing = Some("put_part");
    let mut failed = None;
    for _ in 0..20 {
        failed = failed.or(writer.write(whole.slice(..MIB)).await.err());
    }
    failed = failed.or(writer.checkpoint().await.err());
    assert!(
        failed.is_some_and(|error| error.is_transient()),
        "a part was refused"
    );
    assert_eq!(writer.checkpoint().await.unwrap_err().kind(), "stopped");
    drop(writer);
    fixture.store.state().failing = None;
    let mut writer = fixture.opener.resume(&key("a"), &checkpoint).await.unwrap();
    write(&mut writer, whole.slice(6 * MIB..)).await;
    writer.finish().await.unwrap();
    assert!(fixture.store.object("a") == whole);
}

#[tokio::test(start_paused = true)]
async fn many_uploads_share_little_memory() {
    let fixture = Arc::new(fixture_with(Strict::default(), 24 << 20));
    let whole = pattern(9 * MIB);
    let uploads = (0..16).map(|number| {
        let (fixture, whole) = (Arc::clone(&fixture), whole.clone());
        tokio::spawn(async move {
            let name = key(&format!("a{number}"));
            let mut writer = fixture.opener.create(&name).await.unwrap();
            write(&mut writer, whole.slice(..4 * MIB)).await;
            write(&mut writer, whole.slice(4 * MIB..)).await;
            applied(&mut writer).await;
            writer.finish().await.unwrap();
        })
    });
    for upload in futures::future::join_all(uploads).await {
        upload.unwrap();
    }
    for number in 0..16 {
        assert!(
            fixture.store.object(&format!("a{number}")) == whole,
            "{number}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_uploads_outlasts_the_wait_limit_by_taking_turns() {
    let store = Strict {
        gate: Some(Semaphore::new(0)),
        ..Strict::default()
    };
    let fixture = &fixture_with(store, 24 << 20);
    let chunk = &Bytes::from(vec![7; MIB]);
    // The store takes one part at a time, so a turn comes after most of the limit.
    let uploads = (0..8).map(|number| async move {
        let mut writer = fixture
            .opener
            .create(&key(&number.to_string()))
            .await
            .unwrap();
        for _ in 0..20 {
            writer.write(chunk.clone()).await.unwrap();
        }
        writer.finish().await.unwrap()
    });
    let slow_store = async {
        for _ in 0..1000 {
            tokio::time::sleep(Duration::from_secs(3)).await;
            fixture.store.gate.as_ref().unwrap().add_permits(1);
        }
    };
    let (sizes, ()) = tokio::join!(futures::future::join_all(uploads), slow_store);
    assert_eq!(sizes, [20 * MIB as u64; 8]);
}
