//! A client's model of a repository that only it writes to.
//!
//! A request without a response may or may not have taken effect, so both outcomes remain possible
//! until a check resolves them. Everything else is known exactly.

use std::collections::BTreeMap;

use roadstead_proto::Digest;
use roadstead_tests::Upload;
use roadstead_tests::fixture::Document;

/// A set of possible values, which has one element if the value is known.
#[derive(Debug, Clone)]
pub(super) struct Possible<T>(Vec<T>);

impl<T: Clone + PartialEq> Possible<T> {
    pub(super) fn known(value: T) -> Self {
        Self(vec![value])
    }

    /// Adds a possible value.
    pub(super) fn or(&mut self, value: T) {
        if !self.admits(&value) {
            self.0.push(value);
        }
    }

    /// Sets the known value.
    pub(super) fn settle(&mut self, value: T) {
        self.0 = vec![value];
    }

    pub(super) fn admits(&self, value: &T) -> bool {
        self.0.contains(value)
    }

    pub(super) fn is(&self, value: &T) -> bool {
        self.0.len() == 1 && self.admits(value)
    }
}

/// A blob that was pushed, or may have been.
#[derive(Debug)]
pub(super) struct Blob {
    pub(super) content: Vec<u8>,
    pub(super) exists: Possible<bool>,
}

/// A manifest that was pushed, or may have been.
#[derive(Debug)]
pub(super) struct Manifest {
    pub(super) document: Document,
    pub(super) blobs: Vec<Digest>,
    pub(super) subject: Option<Digest>,
    pub(super) exists: Possible<bool>,
}

/// The final request of an upload, if it got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Commit,
    Cancel,
}

/// An unfinished upload.
#[derive(Debug)]
pub(super) struct OpenUpload {
    pub(super) upload: Upload,
    pub(super) content: Vec<u8>,
    /// The number of bytes that the registry has acknowledged.
    pub(super) acknowledged: usize,
    /// The number of bytes sent, which the registry may have stored.
    pub(super) sent: usize,
    pub(super) ending: Option<Ending>,
}

/// The model of one client's repository.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) name: String,
    pub(super) tags: BTreeMap<String, Possible<Option<Digest>>>,
    pub(super) manifests: BTreeMap<Digest, Manifest>,
    pub(super) blobs: BTreeMap<Digest, Blob>,
    pub(super) uploads: Vec<OpenUpload>,
    /// Uploads whose cancellation was acknowledged since the last check.
    pub(super) cancelled: Vec<Upload>,
    /// The number of acknowledged writes.
    pub(super) acknowledged: usize,
    // A counter that makes content unique.
    serial: u64,
}

impl Record {
    pub(super) fn new(name: String, serial: u64) -> Self {
        Self {
            name,
            serial,
            ..Self::default()
        }
    }

    /// Returns a number that this client has not used before.
    pub(super) fn serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub(super) fn tag(&mut self, tag: &str) -> &mut Possible<Option<Digest>> {
        let unset = || Possible::known(None);
        self.tags.entry(tag.to_owned()).or_insert_with(unset)
    }

    /// Returns the existence state of a blob, adding it as absent if it is new.
    pub(super) fn blob(&mut self, digest: &Digest, content: &[u8]) -> &mut Possible<bool> {
        let entry = self.blobs.entry(digest.clone());
        let blob = entry.or_insert_with(|| Blob {
            content: content.to_vec(),
            exists: Possible::known(false),
        });
        &mut blob.exists
    }

    /// Returns the manifests that are known to exist.
    pub(super) fn present(&self) -> Vec<Digest> {
        let manifests = self.manifests.iter();
        let present = manifests.filter(|(_, manifest)| manifest.exists.is(&true));
        present.map(|(digest, _)| digest.clone()).collect()
    }

    /// Returns the existing blobs that no possibly existing manifest references.
    pub(super) fn unreferenced(&self) -> Vec<Digest> {
        let is_named = |digest: &Digest| {
            let mut manifests = self.manifests.values();
            manifests
                .any(|manifest| manifest.exists.admits(&true) && manifest.blobs.contains(digest))
        };
        let blobs = self.blobs.iter();
        let free = blobs.filter(|(digest, blob)| blob.exists.is(&true) && !is_named(digest));
        free.map(|(digest, _)| digest.clone()).collect()
    }

    /// Returns the tags that have a known target.
    pub(super) fn known_tags(&self) -> Vec<(String, Digest)> {
        let tags = self.tags.iter();
        let set = tags.filter_map(|(tag, target)| match target.0.as_slice() {
            [Some(digest)] => Some((tag.clone(), digest.clone())),
            _ => None,
        });
        set.collect()
    }

    /// Forgets items whose absence a check has confirmed.
    pub(super) fn prune(&mut self) {
        self.cancelled.clear();
        self.tags.retain(|_, target| !target.is(&None));
        self.manifests
            .retain(|_, manifest| !manifest.exists.is(&false));
        self.blobs.retain(|_, blob| !blob.exists.is(&false));
    }
}
