//! Tests uploads on a store that cannot append. A small checkpoint becomes the final object, and
//! further data goes to a new key.

use roadstead_cluster::garbage;
use roadstead_proto::rpc::state::object::State;

use super::*;

/// Larger than every upload in these tests, so that a checkpoint seals any upload that was not
/// taken over.
const SEALED_BYTES_MAX: usize = 1_000;

async fn sealing_node() -> Node {
    node_on(Memory::sealing(SEALED_BYTES_MAX)).await
}

impl Node {
    /// Starts an upload whose first bytes are acknowledged, which seals it.
    async fn sealed(&self) -> Upload {
        let mut upload = self.begin().await;
        append_chunk(&mut upload, None, b"abc").await;
        assert_eq!(upload.acknowledge().await.expect("it is durable"), 3);
        assert!(is_sealed(&upload));
        let size = self.store.size(&upload.object_key).await;
        assert_eq!(size.expect("it is the object already"), 3);
        upload
    }

    async fn claim(&self, id: UploadId) -> Upload {
        let row = self.row(id).await.expect("it is under way");
        let claimed = Upload::claim(&self.tools, id, &repository(), &row).await;
        claimed.expect("it can be claimed")
    }

    async fn state(&self, key: &ObjectKey) -> Option<State> {
        let query = |view: &dyn View| garbage::object(view, key.as_str());
        let row = self.tools.metadata.read(query).await;
        row.expect("the state can be read")?.state
    }

    /// Commits the upload, which must be the first with this content, and checks the final state of
    /// its keys.
    async fn commit(&self, upload: Upload, content: &'static [u8], reclaimed: &[ObjectKey]) {
        let (id, key) = (upload.id(), upload.object_key.clone());
        let digest = Algorithm::Sha256.digest(content);
        Box::pin(upload.commit(&digest)).await.expect("it commits");
        assert_eq!(self.blob(&digest).await.expect("it is there"), content);
        assert_eq!(self.row(id).await, None);
        assert_eq!(
            self.state(&key).await,
            Some(State::Live(digest.to_string()))
        );
        for key in reclaimed {
            let state = self.state(key).await;
            assert!(
                matches!(state, Some(State::Reclaimed(_))),
                "{key}: {state:?}"
            );
        }
    }

    async fn is_uploading(&self, upload: &Upload, key: &ObjectKey) -> bool {
        self.state(key).await == Some(State::Uploading(upload.id().to_string()))
    }
}

fn is_sealed(upload: &Upload) -> bool {
    upload
        .writer
        .as_ref()
        .is_some_and(|writer| writer.is_sealed())
}

/// Appends a chunk whose body is interrupted.
async fn append_interrupted(upload: &mut Upload, start: Option<u64>, data: &'static [u8]) {
    let failure = upload.append(chunk(start, data, false).await).await;
    assert!(failure.expect_err("the body broke off").is_usable);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_blob_is_stored_by_its_checkpoint() {
    let node = sealing_node().await;
    let mut upload = node.sealed().await;
    let key = upload.object_key.clone();
    append_chunk(&mut upload, Some(3), b"").await;
    assert_eq!(upload.acknowledge().await.expect("nothing to do"), 3);
    assert_eq!((&upload.object_key, upload.epoch), (&key, 1), "no move");
    node.commit(upload, b"abc", &[]).await;
    let digest = Algorithm::Sha512.digest(b"abc");
    let mut upload = node.sealed().await;
    upload.expect(digest.algorithm());
    upload.commit(&digest).await.expect("it is read back");
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_after_a_seal_go_to_a_fresh_key_once() {
    let node = sealing_node().await;
    let mut upload = node.sealed().await;
    let former = upload.object_key.clone();
    append_chunk(&mut upload, Some(3), b"def").await;
    let key = upload.object_key.clone();
    assert_ne!(key, former);
    let row = node.row(upload.id()).await.expect("a row");
    assert_eq!((row.offset, row.epoch), (3, 2));
    assert_eq!(
        [row.object_key, row.former_key],
        [key.as_str(), former.as_str()]
    );
    assert!(
        node.is_uploading(&upload, &former).await,
        "the checkpoint is there"
    );
    assert_eq!(upload.acknowledge().await.expect("it is durable"), 6);
    let state = node.state(&former).await;
    assert!(matches!(state, Some(State::Reclaimed(_))), "{state:?}");
    append_chunk(&mut upload, Some(6), b"ghi").await;
    assert_eq!(upload.acknowledge().await.expect("it is durable"), 9);
    assert!(!is_sealed(&upload));
    assert_eq!(upload.object_key, key);
    node.commit(upload, b"abcdefghi", &[former]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_right_after_the_move_reclaims_the_former_key() {
    let node = sealing_node().await;
    let mut upload = node.sealed().await;
    let former = upload.object_key.clone();
    append_chunk(&mut upload, Some(3), b"def").await;
    node.commit(upload, b"abcdef", &[former]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_data_after_a_move_is_dropped_or_kept() {
    for is_acknowledged in [false, true] {
        let node = sealing_node().await;
        let mut upload = node.sealed().await;
        let mut reclaimed = vec![upload.object_key.clone()];
        // Each attempt gets its own key, and the acknowledged data stays under the first.
        for _ in 0..2 {
            append_interrupted(&mut upload, None, b"zzz").await;
            reclaimed.push(upload.object_key.clone());
            assert!(node.is_uploading(&upload, &reclaimed[0]).await);
        }
        append_chunk(&mut upload, None, b"def").await;
        assert!(!reclaimed.contains(&upload.object_key));
        if is_acknowledged {
            assert_eq!(upload.acknowledge().await.expect("it is durable"), 6);
            append_interrupted(&mut upload, None, b"zzz").await;
            append_chunk(&mut upload, None, b"").await;
        }
        node.commit(upload, b"abcdef", &reclaimed).await;
    }
    let node = sealing_node().await;
    let mut upload = node.sealed().await;
    let former = upload.object_key.clone();
    append_interrupted(&mut upload, Some(3), b"def").await;
    assert_eq!(upload.acknowledge().await.expect("it is durable"), 6);
    node.commit(upload, b"abcdef", &[former]).await;
}

/// Nothing has been acknowledged yet, so the row has no checkpoint for any of the attempts.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_attempts_are_not_mixed_up() {
    let node = sealing_node().await;
    let mut upload = node.begin().await;
    append_interrupted(&mut upload, None, b"abc").await;
    let mut keys = vec![upload.object_key.clone()];
    append_interrupted(&mut upload, None, b"xyz").await;
    keys.push(upload.object_key.clone());
    append_chunk(&mut upload, Some(3), b"!").await;
    node.commit(upload, b"xyz!", &keys).await;

    let mut upload = node.begin().await;
    append_interrupted(&mut upload, None, b"ABC").await;
    append_interrupted(&mut upload, Some(3), b"D").await;
    // Continuing after the first three bytes has acknowledged them, so this request starts at
    // offset 3.
    append_interrupted(&mut upload, None, b"XYZ").await;
    append_chunk(&mut upload, Some(6), b"!").await;
    node.commit(upload, b"ABCXYZ!", &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_works_before_and_after_a_move() {
    for has_moved in [false, true] {
        let node = sealing_node().await;
        let mut first = node.sealed().await;
        let mut reclaimed = vec![first.object_key.clone()];
        if has_moved {
            append_chunk(&mut first, Some(3), b"lost").await;
            reclaimed.push(first.object_key.clone());
        }
        let id = first.id();
        drop(first);
        let mut second = node.claim(id).await;
        assert!(!is_sealed(&second) && !reclaimed.contains(&second.object_key));
        assert_eq!(second.acknowledge().await.expect("nothing to do"), 3);
        append_chunk(&mut second, Some(3), b"def").await;
        node.commit(second, b"abcdef", &reclaimed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn release_hands_over_the_acknowledged_data() {
    let node = sealing_node().await;
    // Sealed: the next owner continues under the same key, still sealed.
    let first = node.sealed().await;
    let (id, key) = (first.id(), first.object_key.clone());
    first.release().await.expect("it lets go");
    let mut second = node.claim(id).await;
    assert!(is_sealed(&second) && second.object_key == key);
    append_chunk(&mut second, Some(3), b"def").await;
    node.commit(second, b"abcdef", &[key]).await;

    // Moved, with nothing acknowledged under the new key: the next owner also takes over the former
    // key.
    let node = sealing_node().await;
    let mut first = node.sealed().await;
    let (id, former) = (first.id(), first.object_key.clone());
    append_interrupted(&mut first, Some(3), b"lost").await;
    let moved = first.object_key.clone();
    first.release().await.expect("it lets go");
    assert!(!node.row(id).await.expect("a row").released);
    let mut second = node.claim(id).await;
    append_chunk(&mut second, Some(3), b"def").await;
    node.commit(second, b"abcdef", &[former, moved]).await;

    // Moved, then rewound to the acknowledged offset: the checkpoint of the new key is equivalent.
    let node = sealing_node().await;
    let mut first = node.sealed().await;
    let (id, former) = (first.id(), first.object_key.clone());
    append_interrupted(&mut first, Some(3), b"lost").await;
    append_chunk(&mut first, None, b"").await;
    let key = first.object_key.clone();
    first.release().await.expect("it lets go");
    let row = node.row(id).await.expect("a row");
    assert!(row.released && row.former_key.is_empty() && row.offset == 3);
    let mut second = node.claim(id).await;
    assert_eq!(second.object_key, key);
    append_chunk(&mut second, Some(3), b"def").await;
    node.commit(second, b"abcdef", &[former]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_owner_of_a_sealed_upload_detects_the_takeover() {
    let node = sealing_node().await;
    let mut late = node.sealed().await;
    let former = late.object_key.clone();
    let mut second = node.claim(late.id()).await;
    let failure = late.append(chunk(Some(3), b"LATE", true).await).await;
    let failure = failure.expect_err("its epoch is over");
    assert!(matches!(failure.error, RegistryError::UploadMoving));
    assert!(!failure.is_usable);
    append_chunk(&mut second, Some(3), b"def").await;
    node.commit(second, b"abcdef", &[former]).await;
}
