//! The content that clients push. There are few layers and configs, so that several clients push
//! the same ones, and each falls out of use and is pushed again.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_proto::Digest;
use roadstead_tests::Rng;
use roadstead_tests::fixture::{self, CONFIG, Document, LAYER, digest};
use serde_json::json;

/// The number of distinct layers.
const LAYERS: usize = 240;
/// The number of distinct configs.
const CONFIGS: usize = 60;
/// The number of layers that are popular at any time.
const POPULAR: usize = 8;
/// The number of client steps after which the set of popular layers changes.
const POPULAR_STEPS: usize = 60;
/// The size of the largest layer in bytes.
const LARGEST: usize = 64 << 10;

/// All blob content, by digest.
#[derive(Debug)]
pub(super) struct Contents {
    layers: Vec<Digest>,
    configs: Vec<Digest>,
    bytes: BTreeMap<Digest, Vec<u8>>,
}

/// An image manifest or index, and the digests that it references.
#[derive(Debug)]
pub(super) struct Manifest {
    pub(super) document: Document,
    pub(super) digest: Digest,
    pub(super) blobs: Vec<Digest>,
    pub(super) children: Vec<Digest>,
    pub(super) subject: Option<Digest>,
}

impl Contents {
    pub(super) fn new() -> Self {
        let mut bytes = BTreeMap::new();
        let mut keep = |content: Vec<u8>| {
            let digest = digest(&content);
            bytes.insert(digest.clone(), content);
            digest
        };
        let layer = |number: usize| {
            // Most layers are small, and one in 16 is large.
            let length = 1024 + (LARGEST - 1024) / (1 + number % 16).pow(2);
            fixture::random(number as u64, length)
        };
        let layers = (0..LAYERS).map(|number| keep(layer(number))).collect();
        let config = |number| {
            let filler = "x".repeat(1000);
            format!(r#"{{"number":{number},"filler":"{filler}"}}"#).into_bytes()
        };
        let configs = (0..CONFIGS).map(|number| keep(config(number))).collect();
        Self {
            layers,
            configs,
            bytes,
        }
    }

    pub(super) fn bytes(&self, digest: &Digest) -> &[u8] {
        self.bytes.get(digest).expect("it is one of the contents")
    }

    /// Picks a layer. Half of the time it is one of the currently popular layers.
    pub(super) fn layer(&self, rng: &mut Rng, steps: usize) -> Digest {
        let which = if rng.percent(50) {
            (steps / POPULAR_STEPS * POPULAR + rng.below(POPULAR)) % LAYERS
        } else {
            rng.below(LAYERS)
        };
        self.layers[which].clone()
    }

    pub(super) fn config(&self, rng: &mut Rng) -> Digest {
        self.configs[rng.below(CONFIGS)].clone()
    }

    /// Builds an image manifest from these blobs, the first of which is the config.
    pub(super) fn image(&self, blobs: Vec<Digest>, subject: Option<&Manifest>) -> Arc<Manifest> {
        let describe = |digest: &Digest, media_type| {
            fixture::describe(media_type, digest, self.bytes(digest).len())
        };
        let layers: Vec<_> = blobs[1..]
            .iter()
            .map(|layer| describe(layer, LAYER))
            .collect();
        let mut document = fixture::image(&describe(&blobs[0], CONFIG), &layers);
        if let Some(subject) = subject {
            document = document.with("subject", subject.document.descriptor());
        }
        Arc::new(Manifest {
            digest: document.digest(),
            document,
            blobs,
            children: Vec::new(),
            subject: subject.map(|subject| subject.digest.clone()),
        })
    }

    /// Builds an index of these images.
    pub(super) fn index(&self, children: &[Arc<Manifest>], number: u64) -> Arc<Manifest> {
        let described: Vec<_> = children
            .iter()
            .map(|child| child.document.descriptor())
            .collect();
        let document = fixture::index(&described);
        let document = document.with("annotations", json!({ "number": number.to_string() }));
        Arc::new(Manifest {
            digest: document.digest(),
            document,
            blobs: Vec::new(),
            children: children.iter().map(|child| child.digest.clone()).collect(),
            subject: None,
        })
    }
}

impl Manifest {
    /// Returns every digest that the manifest references.
    pub(super) fn references(&self) -> Vec<Digest> {
        let all = self.blobs.iter().chain(&self.children).chain(&self.subject);
        all.cloned().collect()
    }
}
