//! Tests that `verify` finds missing, corrupt and orphaned objects and marks damage, which a push
//! then repairs.

use super::*;
use crate::verify::limits::VERIFIED_PER_STEP;
use crate::verify::{Event, Finding, Kind, Report, Verifier, VerifyError, VerifyOptions};

const HASHED: VerifyOptions = VerifyOptions {
    hash: true,
    bytes_per_second: u64::MAX,
};

impl Node {
    async fn verify(
        &self,
        wanted: VerifyOptions,
    ) -> (Result<(), VerifyError>, Vec<Finding>, Report) {
        let verifier = Verifier::new(self.pass.worker.tools.clone());
        let (sender, mut events) = mpsc::channel(64);
        let running = async {
            let result = verifier.run(wanted, &sender).await;
            drop(sender);
            result
        };
        let listening = async {
            let (mut findings, mut last) = (Vec::new(), Report::default());
            while let Some(event) = events.recv().await {
                match event {
                    Event::Progress(..) => {}
                    Event::Finding(finding) => findings.push(finding),
                    Event::Report(report) => last = report,
                }
            }
            (findings, last)
        };
        let (result, (findings, report)) = tokio::join!(running, listening);
        (result, findings, report)
    }

    async fn is_damaged(&self, digest: &Digest) -> bool {
        let text = digest.to_string();
        let query = |view: &dyn roadstead_cluster::metadata::View| garbage::blob(view, &text);
        let blob = self
            .metadata
            .read(query)
            .await
            .expect("the state can be read");
        blob.expect("a record").damaged
    }

    /// Deletes the object from the store without updating the metadata.
    async fn lose(&self, digest: &Digest) {
        let key = self.key(digest).await.expect("a key");
        for deleted in self.store.delete(&[key]).await {
            deleted.expect("it is deleted");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intact_store_has_no_findings() {
    let node = node().await;
    let count = VERIFIED_PER_STEP as u64 + 2;
    for number in 0..count {
        node.push(format!("{number:03}").leak().as_bytes()).await;
    }
    let (result, findings, report) = node.verify(HASHED).await;
    result.expect("it completes");
    assert_eq!(findings, []);
    let found = (report.blobs, report.bytes, report.objects);
    assert_eq!(found, (count, 3 * count, count));
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_reported_marked_and_repaired_by_the_next_push() {
    let node = node().await;
    let contents: [&[u8]; 4] = [b"missing", b"shorter", b"altered", b"right"];
    let mut blobs = Vec::new();
    for data in contents {
        blobs.push(node.push(data).await);
    }
    node.lose(&blobs[0]).await;
    let keys = [node.key(&blobs[1]).await, node.key(&blobs[2]).await];
    node.store
        .corrupt(keys[0].as_ref().expect("a key"), b"short");
    node.store
        .corrupt(keys[1].as_ref().expect("a key"), b"Altered");
    let orphan = fresh_key();
    let writer = node.store.create(&orphan).await.expect("a writer");
    writer.finish().await.expect("an object");

    // Without hashing, a corrupt object of the right size goes unnoticed.
    let (result, findings, report) = node.verify(VerifyOptions::default()).await;
    result.expect("it completes");
    assert_eq!(findings.len(), 3, "{findings:?}");
    assert_eq!(
        (report.missing, report.wrong_size, report.marked_now),
        (1, 1, 2)
    );
    let (result, findings, report) = node.verify(HASHED).await;
    result.expect("it completes");
    let kinds = |kind| findings.iter().filter(move |found| found.kind == kind);
    for (kind, digest) in [
        (Kind::Missing, &blobs[0]),
        (Kind::WrongSize, &blobs[1]),
        (Kind::WrongHash, &blobs[2]),
    ] {
        let found: Vec<_> = kinds(kind).collect();
        assert_eq!(found.len(), 1, "{findings:?}");
        assert_eq!(found[0].digest, digest.to_string());
        assert_eq!(found[0].repositories, ["a/b"]);
        assert!(node.is_damaged(digest).await);
    }
    let found: Vec<_> = kinds(Kind::Orphan).map(|found| &found.object_key).collect();
    assert_eq!(found, [orphan.as_str()]);
    assert_eq!(report.marked_now, 1, "the others were marked before");
    assert!(!node.is_damaged(&blobs[3]).await);
    assert!(
        node.stored().await.contains(orphan.as_str()),
        "it deletes nothing"
    );

    // An object that becomes intact again stays marked until `verify` has hashed it.
    node.store.restore(keys[1].as_ref().expect("a key"));
    let (result, _, report) = node.verify(VerifyOptions::default()).await;
    result.expect("it completes");
    assert_eq!((report.marked_before, report.marked_now), (1, 0));
    assert!(node.is_damaged(&blobs[2]).await);
    let (result, findings, report) = node.verify(HASHED).await;
    result.expect("it completes");
    assert!(!node.is_damaged(&blobs[2]).await);
    let marked: Vec<_> = findings
        .iter()
        .filter(|found| found.kind == Kind::Marked)
        .map(|found| &found.digest)
        .collect();
    assert_eq!(marked, [blobs[2].as_str()]);
    assert_eq!(report.marked_before, 0, "the mark was cleared");

    for data in contents {
        node.push(data).await;
    }
    let (result, findings, _) = node.verify(HASHED).await;
    result.expect("it completes");
    let left: Vec<_> = findings.iter().map(|found| found.kind).collect();
    assert_eq!(left, [Kind::Orphan], "the rest was repaired");
    assert_eq!(node.read(&blobs[0]).await, "missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unmounted_store_marks_nothing() {
    let node = node().await;
    let blob = node.push(b"kept").await;
    // The store is unmounted only after the first marker check has passed.
    node.store.unmount_on_next_size();
    let (result, findings, _) = node.verify(HASHED).await;
    assert!(matches!(result, Err(VerifyError::Alarm(_))), "{result:?}");
    assert_eq!(findings, []);
    assert!(!node.is_damaged(&blob).await);
}
