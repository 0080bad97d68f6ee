//! A per-test root directory in the shared bucket.
//!
//! Suites that do not test object stores keep blobs in a local directory. With
//! `ROADSTEAD_SUITE_STORE=bucket` they use the bucket that `tests/stores/run` creates instead, and
//! must pass unchanged.

use std::env;
use std::sync::atomic::{AtomicU32, Ordering};

use roadstead_proto::Digest;

use crate::Bucket;
use crate::bucket::Object;
use crate::directory::Objects;
use crate::fixture;

const CHOICE: &str = "ROADSTEAD_SUITE_STORE";

/// A key prefix in the bucket that no other test uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketRoot {
    /// The bucket.
    pub bucket: Bucket,
    /// The key prefix, without leading or trailing slashes.
    pub root: String,
}

impl BucketRoot {
    /// Allocates a new root in the bucket that the environment specifies.
    ///
    /// # Panics
    /// If no bucket is specified.
    #[track_caller]
    pub fn fresh() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let bucket = Bucket::from_env();
        let suffix = if bucket.driver() == "swift" {
            "/files"
        } else {
            ""
        };
        Self {
            bucket,
            // Include the process ID, since several test processes may share a bucket.
            root: format!("tests/{}/{number}{suffix}", std::process::id()),
        }
    }

    /// Allocates a new root if `ROADSTEAD_SUITE_STORE` selects the bucket.
    ///
    /// # Panics
    /// If the variable has an invalid value, or no bucket is specified.
    #[track_caller]
    pub fn if_enabled() -> Option<Self> {
        match env::var(CHOICE) {
            Err(_) => None,
            Ok(choice) if choice == "filesystem" => None,
            Ok(choice) if choice == "bucket" => Some(Self::fresh()),
            Ok(choice) => panic!("{CHOICE}={choice} is neither filesystem nor bucket"),
        }
    }

    /// Returns the `storage` configuration section.
    pub fn storage(&self) -> String {
        self.bucket.storage(&self.root)
    }

    /// Returns the key prefix of the registry's objects.
    pub fn prefix(&self) -> String {
        format!("{}/roadstead/v1/objects/", self.root)
    }

    /// Lists the registry's objects: blobs and the data of unfinished uploads.
    #[track_caller]
    pub fn objects(&self) -> Vec<Object> {
        self.bucket.objects(&self.prefix())
    }

    /// Counts the objects and the open multipart uploads.
    #[track_caller]
    pub fn count_objects(&self) -> Objects {
        Objects {
            finished: self.objects().len(),
            partial: self.bucket.uploads(&self.prefix()).len(),
        }
    }

    /// Reads every object, and returns its key and digest.
    #[track_caller]
    pub fn digests(&self) -> Vec<(String, Digest)> {
        let objects = self.objects().into_iter();
        let hashed = objects.filter_map(|Object { key, .. }| {
            // The object may have been deleted since the listing.
            let response = self.bucket.request("GET", &key, &[], b"");
            let digest = (response.status == 200).then(|| fixture::digest(&response.body))?;
            Some((key, digest))
        });
        hashed.collect()
    }
}
