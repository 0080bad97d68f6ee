//! Helpers that configure a registry on a test's bucket root and check what is stored there.

use std::collections::BTreeMap;
use std::time::Duration;

use roadstead_proto::Digest;
use roadstead_tests::{Bucket, BucketRoot, Proxy, Registry, Setup, wait};

/// Longer than background deletes take, and than the sweep needs to remove crash leftovers.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The minimum part size that stores accept, so that a blob of a few megabytes has several parts.
pub(super) const PART_BYTES: usize = 5 << 20;

/// Lines of the `storage` section that make every pull read the store.
pub(super) const UNCACHED: &str = "blobcache: {enabled: false}";

/// Settings that run GC at full speed.
const COLLECTION: [(&str, &str); 4] = [
    ("REGISTRY_GC_GRACE", "1s"),
    ("REGISTRY_GC_READINGDELAY", "0s"),
    ("REGISTRY_GC_RATE", "100000"),
    ("REGISTRY_GC_SWEEP", "2s"),
];

/// This suite's extension methods for a bucket root.
pub(super) trait BucketRootExt {
    /// Returns a setup in which the registry streams blobs itself.
    fn setup(&self) -> Setup;

    /// Returns a setup in which the registry redirects clients to the store, which is the default.
    fn redirecting(&self) -> Setup;

    /// Like `setup`, with the store behind the proxy.
    fn setup_behind(&self, proxy: &Proxy) -> Setup;

    /// Like `setup`, with other, possibly invalid, bucket settings and extra lines for the driver.
    fn setup_via(&self, bucket: &Bucket, lines: &[&str]) -> Setup;

    /// Waits until the store has exactly these blobs, each once, and no upload data.
    ///
    /// The only other objects allowed are the marker, one heartbeat and the archive.
    fn wait_for_exactly(&self, digests: &[Digest]);
}

impl BucketRootExt for BucketRoot {
    fn setup(&self) -> Setup {
        self.setup_via(&self.bucket, &[])
    }

    fn redirecting(&self) -> Setup {
        Setup::empty()
            .with_blobs_in(self.clone())
            .with("http", "addr: 127.0.0.1:{port}")
            .with("cluster", "datadir: {folder}/metadata")
    }

    fn setup_behind(&self, proxy: &Proxy) -> Setup {
        self.setup_via(&self.bucket.via(&proxy.address()), &[])
    }

    fn setup_via(&self, bucket: &Bucket, lines: &[&str]) -> Setup {
        let mut setup = Setup::empty()
            .with("storage", &bucket.storage(&self.root))
            .with("storage", &format!("  chunksize: {PART_BYTES}"));
        for line in lines {
            setup = setup.with("storage", &format!("  {line}"));
        }
        let storage = "delete:\n  enabled: true\nredirect:\n  disable: true";
        setup
            .with("storage", storage)
            .with("http", "addr: 127.0.0.1:{port}")
            .with("cluster", "datadir: {folder}/metadata")
    }

    #[track_caller]
    fn wait_for_exactly(&self, digests: &[Digest]) {
        let prefix = format!("{}/", self.root);
        let settled = wait::poll(SETTLE_TIMEOUT, || {
            let mut stored = self.bucket.objects(&prefix);
            stored.retain(|object| !object.key.contains("/roadstead/v1/archive/"));
            let is_right = self.objects().len() == digests.len()
                && self.bucket.uploads(&prefix).is_empty()
                && stored.len() == digests.len() + 2;
            is_right.then_some(())
        });
        let mut left: BTreeMap<Digest, Vec<String>> = BTreeMap::new();
        for (key, digest) in self.digests() {
            left.entry(digest).or_default().push(key);
        }
        for digest in digests {
            let keys = left.remove(digest).unwrap_or_default();
            assert_eq!(keys.len(), 1, "{digest} lies under {keys:?}");
        }
        assert!(left.is_empty(), "nothing needs {left:?}");
        let uploads = self.bucket.uploads(&prefix);
        assert!(uploads.is_empty(), "unfinished: {uploads:?}");
        let objects = self.bucket.objects(&prefix);
        assert!(settled.is_some(), "not what was expected: {objects:?}");
    }
}

/// Makes GC run at full speed from the next start on.
pub(super) fn collect_quickly(registry: &mut Registry) {
    for (name, value) in COLLECTION {
        registry.variable(name, value);
    }
}

/// Makes abandoned uploads expire quickly from the next start on.
pub(super) fn purge_quickly(registry: &mut Registry) {
    const PURGING: &str = "REGISTRY_STORAGE_MAINTENANCE_UPLOADPURGING";
    for (name, value) in [("ENABLED", "true"), ("AGE", "2s"), ("INTERVAL", "2s")] {
        registry.variable(&format!("{PURGING}_{name}"), value);
    }
}
