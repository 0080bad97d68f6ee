//! The contract tests that every driver must pass: one function for each guarantee of the trait.
//!
//! Each function takes an empty store, checks one guarantee, and deletes the objects it wrote. They
//! are plain functions, so that a driver's tests can also call them individually. Tests of one
//! driver's files or requests belong with that driver.
//!
//! Invariant: the suite checks only guarantees that the trait documents.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;

use crate::checkpoint::Checkpoint;
use crate::error::Result;
use crate::path::ObjectKey;
use crate::store::{BlobStore, BlobWriter, ObjectInfo};

pub mod large;
pub mod listing;
pub mod marking;
pub mod reading;
pub mod resuming;
pub mod sealing;
pub mod taking_over;
pub mod trees;
pub mod writing;

/// Optional behavior in which drivers may differ.
#[derive(Clone, Copy, Debug)]
pub struct Differences {
    /// The driver detects, at no extra cost, that a key was used before.
    pub refuses_used_keys: bool,
    /// The driver detects that a writer in this process is still open.
    pub refuses_live_writers: bool,
    /// The driver can issue URLs that clients fetch directly.
    pub gives_redirect_urls: bool,
    /// A checkpoint of a small upload seals it, which means that it stores the final object. The
    /// driver chooses the size limit, but every checkpoint of ten bytes must seal.
    pub seals_small_objects: bool,
}

impl Differences {
    /// The behavior of the `inmemory` driver.
    pub const NONE: Self = Self {
        refuses_used_keys: true,
        refuses_live_writers: true,
        gives_redirect_urls: false,
        seals_small_objects: false,
    };

    /// The behavior of the `inmemory` driver in sealing mode, which models a store that cannot
    /// append.
    pub const SEALING: Self = Self {
        seals_small_objects: true,
        ..Self::NONE
    };
}

/// Checks every guarantee, each on its own store, which must be empty before and after the check.
///
/// # Panics
///
/// Panics if a guarantee is violated. The backtrace shows which one.
pub async fn run_all<F, S>(make_store: F, differences: &Differences)
where
    F: Fn() -> S,
    S: Future<Output = Arc<dyn BlobStore>>,
{
    macro_rules! check {
        ($($module:ident: $($promise:ident)+;)+) => {$($(
            let store = make_store().await;
            assert_empty(&*store, concat!("before ", stringify!($promise))).await;
            Box::pin($module::$promise(&*store, differences)).await;
            assert_empty(&*store, concat!("after ", stringify!($promise))).await;
        )+)+};
    }
    check! {
        writing:
            finished_object_is_readable
            empty_object_is_an_object
            nothing_is_readable_before_checkpoint_or_finish
            writes_of_any_size_keep_their_order
            offset_counts_what_was_taken
            used_key_is_refused
            deleted_object_is_gone
            unfinished_write_is_deleted
            only_unfinished_writes_are_discarded
            absent_key_is_deleted_with_success
            delete_answers_for_each_key;
        reading:
            range_yields_exactly_its_bytes
            range_beyond_the_object_is_refused
            absent_object_is_not_found
            unfinished_write_is_not_found
            chunks_are_bounded
            redirect_url_is_given_where_the_store_can;
        resuming:
            dropped_writer_is_resumed
            bytes_beyond_the_checkpoint_are_dropped
            earlier_checkpoint_serves_until_a_later_one_is_applied
            checkpoint_serves_after_it_was_applied
            checkpoint_without_bytes_is_resumed
            checkpoint_survives_its_encoding
            resume_of_absent_key_is_not_found
            resume_of_finished_object_is_refused
            checkpoint_beyond_the_bytes_is_refused
            foreign_checkpoint_is_refused
            live_writer_keeps_its_key;
        sealing:
            small_checkpoint_seals_where_the_driver_does
            sealed_writer_refuses_bytes_and_is_not_stopped
            sealed_upload_is_resumed_sealed
            sealed_object_stays_when_the_upload_moves_on
            sealed_object_is_no_unfinished_write
            taken_over_upload_is_not_sealed;
        taking_over:
            taken_over_upload_is_finished_under_its_fresh_key
            source_stays_and_take_over_is_repeated
            finished_source_is_taken_over
            take_over_without_bytes_begins_anew
            former_writer_does_not_reach_the_fresh_key
            take_over_of_absent_source_is_not_found
            take_over_beyond_the_bytes_is_refused
            take_over_onto_an_object_is_refused
            upload_does_not_take_over_itself;
        large:
            parts_after_the_checkpoint_are_dropped
            parts_are_taken_over;
        listing:
            objects_and_unfinished_writes_are_listed
            prefix_is_text
            every_entry_of_many_is_listed
            prefix_out_of_the_store_lists_nothing
            absent_prefix_lists_nothing;
        trees:
            put_creates_and_replaces
            streamed_object_is_one_entry
            directories_are_listed
            special_characters_survive;
        marking:
            fresh_store_has_no_marker
            marker_is_read_back_and_replaced
            marker_is_listed_where_the_prefix_covers_it
            healthy_store_passes_its_check;
    }
}

async fn assert_empty(store: &dyn BlobStore, when: &str) {
    let found = entries(store, "").await;
    assert!(found.is_empty(), "{when} the store holds {found:?}");
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::parse(text).expect("the suite uses valid keys")
}

/// Returns bytes that vary with their position, so that shifted or swapped data is detected.
fn pattern(length: usize) -> Bytes {
    (0..length)
        .map(|position| (position ^ (position >> 8) ^ (position >> 16)) as u8)
        .collect()
}

async fn write(writer: &mut Box<dyn BlobWriter>, bytes: &Bytes) {
    writer.write(bytes.clone()).await.expect("write");
}

/// Creates a checkpoint after which more bytes can be written. If the checkpoint seals the writer,
/// moves the upload to a fresh key, as real callers do, and deletes the previous key.
async fn appendable_checkpoint(
    store: &dyn BlobStore,
    key: &mut ObjectKey,
    writer: &mut Box<dyn BlobWriter>,
) -> Checkpoint {
    let checkpoint = writer.checkpoint().await.expect("checkpoint");
    if !writer.is_sealed() {
        return checkpoint;
    }
    let fresh: ObjectKey = format!("{key}-moved").parse().expect("a valid key");
    let taken = store.take_over(key, &checkpoint, &fresh).await;
    *writer = taken.expect("take_over");
    let checkpoint = writer.checkpoint().await.expect("checkpoint");
    assert!(!writer.is_sealed(), "an upload moves only once");
    let applied = writer.checkpoint_applied().await;
    applied.expect("checkpoint_applied");
    let former = std::mem::replace(key, fresh);
    remove(store, &[former]).await;
    checkpoint
}

async fn put(store: &dyn BlobStore, key: &ObjectKey, bytes: &Bytes) {
    let mut writer = store.create(key).await.expect("create");
    write(&mut writer, bytes).await;
    let size = writer.finish().await.expect("finish");
    assert_eq!(size, bytes.len() as u64, "size of {key}");
}

async fn get(store: &dyn BlobStore, key: &ObjectKey) -> Result<Bytes> {
    store.read(key, None).await?.collect(u64::MAX).await
}

async fn assert_content(store: &dyn BlobStore, key: &ObjectKey, expected: &Bytes) {
    let found = get(store, key)
        .await
        .unwrap_or_else(|error| panic!("read {key}: {error}"));
    // `assert_eq` would print megabytes on failure.
    assert!(found == expected, "{key} holds {} other bytes", found.len());
    assert_eq!(store.size(key).await.expect("size"), expected.len() as u64);
}

fn assert_kind<T>(result: Result<T>, expected: &str) {
    match result {
        Ok(_) => panic!("succeeded where {expected} was expected"),
        Err(error) => assert_eq!(error.kind(), expected, "{error}"),
    }
}

async fn remove(store: &dyn BlobStore, keys: &[ObjectKey]) {
    let results = store.delete(keys).await;
    assert_eq!(results.len(), keys.len(), "one result for each key");
    for (key, result) in keys.iter().zip(results) {
        result.unwrap_or_else(|error| panic!("delete {key}: {error}"));
    }
}

/// Returns the entries under the prefix, sorted by key.
async fn entries(store: &dyn BlobStore, prefix: &str) -> Vec<ObjectInfo> {
    let found: Vec<_> = store.list(prefix).collect().await;
    let found: Result<Vec<_>> = found.into_iter().collect();
    let mut found = found.unwrap_or_else(|error| panic!("list {prefix:?}: {error}"));
    found.sort_by(|one, other| one.key.cmp(&other.key));
    found
}
