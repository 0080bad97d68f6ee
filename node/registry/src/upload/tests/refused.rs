//! Tests uploads to a store that is full or belongs to another cluster.

use roadstead_proto::rpc::metadata::MarkDamaged;
use roadstead_storage::{Filesystem, Marker};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_data_survives_a_full_local_store() {
    let mut node = node().await;
    let directory = tempfile::tempdir().expect("a temporary folder");
    let store = Filesystem::open(directory.path()).await.expect("it opens");
    let full = Fault::Fail(faulty::InjectedError::NoSpace);
    let plan = Plan::none().on(StoreAction::Write, 2, full);
    let plan = plan.on(StoreAction::Finish, 1, full);
    node.tools.store = Arc::new(Faulty::new(Arc::new(store), plan));
    // A chunk with a range is not sealed, so the next one continues under the same key.
    let mut upload = node.begin().await;
    append_chunk(&mut upload, Some(0), b"abc").await;
    upload.acknowledge().await.expect("it is durable");
    let (id, key) = (upload.id(), upload.object_key.clone());
    let failure = upload.append(chunk(Some(3), b"def", true).await).await;
    let failure = failure.expect_err("the store is full");
    assert!(matches!(failure.error, RegistryError::NoSpace(_)));
    assert!(failure.is_usable, "{}", failure.error);
    assert_eq!(upload.acknowledge().await.expect("nothing to do"), 3);
    append_chunk(&mut upload, Some(3), b"def").await;
    assert_eq!(upload.acknowledge().await.expect("it is durable"), 6);

    let digest = Algorithm::Sha256.digest(b"abcdef");
    let refused = upload.commit(&digest).await;
    assert!(matches!(refused, Err(RegistryError::NoSpace(_))));
    // The retry does not need to copy the data.
    let row = node.row(id).await.expect("it is under way");
    let again = Upload::claim(&node.tools, id, &repository(), &row).await;
    let again = again.expect("the upload was released");
    assert_eq!((again.offset, &again.object_key), (6, &key));
    again.commit(&digest).await.expect("there is room again");
    assert_eq!(node.blob(&digest).await.unwrap(), "abcdef");
}

/// A remote store may still complete a write that it refused, and a key must be written only once.
#[tokio::test(flavor = "multi_thread")]
async fn upload_moves_to_a_new_key_after_a_remote_store_was_full() {
    let mut node = node().await;
    let full = Fault::Fail(faulty::InjectedError::NoSpace);
    let plan = Plan::none().on(StoreAction::Finish, 1, full);
    node.tools.store = Arc::new(Faulty::new(Arc::clone(&node.tools.store), plan));
    let upload = node.acknowledged().await;
    let (id, key) = (upload.id(), upload.object_key.clone());
    let refused = upload.commit(&Algorithm::Sha256.digest(b"abc")).await;
    assert!(matches!(refused, Err(RegistryError::NoSpace(_))));
    let row = node.row(id).await.expect("it is under way");
    let again = Upload::claim(&node.tools, id, &repository(), &row).await;
    assert_ne!(again.expect("it can be claimed").object_key, key);
}

/// An unmounted store exposes a different, empty directory, and a request may take hours.
#[tokio::test(flavor = "multi_thread")]
async fn commit_fails_if_the_store_belongs_to_another_cluster() {
    let node = node().await;
    let upload = node.acknowledged().await;
    let id = upload.id();
    let marker = Marker {
        cluster_id: Uuid::new_v4(),
        incarnation: 1,
    };
    let written = node.store.write_marker(&marker).await;
    written.expect("others take the store");
    let checked = node.tools.guard.recheck().await;
    checked.expect_err("it is theirs");
    let refused = upload.commit(&Algorithm::Sha256.digest(b"abc")).await;
    assert!(matches!(refused, Err(RegistryError::StoreChanged)));
    assert!(node.row(id).await.is_some(), "the client can try again");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_commit_of_a_damaged_blob_fails() {
    let node = node().await;
    let upload = node.acknowledged().await;
    let (id, object_key) = (upload.id(), upload.object_key.to_string());
    let digest = Algorithm::Sha256.digest(b"abc");
    upload.commit(&digest).await.expect("it commits");
    let mark = MarkDamaged {
        digest: digest.to_string(),
        object_key,
        sound: false,
    };
    let marked = node.tools.metadata.propose(Action::MarkDamaged(mark)).await;
    marked.expect("it is marked");
    let repeated = node.tools.repeat_commit(id, &repository(), &digest).await;
    assert!(matches!(repeated, Err(RegistryError::BlobUnknown(_))));
}
