//! The derived state of the naive model, which is recomputed in full after every command.

use crate::model::facts::ObjectState;
use crate::model::naive::{Naive, Object};

impl Naive {
    /// Applies the consequences of a command. `before` is the state before the command.
    pub(crate) fn apply_consequences(&mut self, before: &Self) {
        self.forget_blobs_that_nothing_keeps();
        self.hold_links_that_lost_their_manifests(before);
        self.update_unheld_times();
        self.reclaim_unreferenced_objects();
    }

    fn forget_blobs_that_nothing_keeps(&mut self) {
        let mut blobs = std::mem::take(&mut self.blobs);
        blobs.retain(|digest, _| self.is_kept(digest));
        self.blobs = blobs;
    }

    fn hold_links_that_lost_their_manifests(&mut self, before: &Self) {
        let hold = self.hold();
        let links: Vec<_> = self.links.keys().cloned().collect();
        for link in links {
            if before.is_referenced(&link) && !self.is_referenced(&link) {
                let promised = self.links[&link];
                self.links.insert(link, hold.max(promised));
            }
        }
    }

    fn update_unheld_times(&mut self) {
        let manifests: Vec<_> = self.manifests.keys().cloned().collect();
        for at in manifests {
            let (is_held, now_ms) = (self.is_held(&at), self.now_ms);
            let manifest = self.manifests.get_mut(&at).expect("a manifest");
            manifest.unheld_since_ms = match manifest.unheld_since_ms {
                _ if is_held => None,
                None => Some(now_ms),
                since => since,
            };
            manifest.is_parked &= !is_held;
        }
    }

    fn reclaim_unreferenced_objects(&mut self) {
        let mut named = Vec::new();
        for (id, upload) in &self.uploads {
            for key in upload.former.iter().chain([&upload.key]) {
                named.push((key.clone(), ObjectState::Uploading(id.clone())));
            }
        }
        for (digest, blob) in &self.blobs {
            named.push((blob.object_key.clone(), ObjectState::Live(digest.clone())));
        }
        for (key, object) in &mut self.objects {
            let is_named = named.iter().any(|(name, _)| name == key);
            if !is_named && !matches!(object.state, ObjectState::Reclaimed { .. }) {
                object.state = ObjectState::Reclaimed {
                    since_ms: self.now_ms,
                    checkpoint: object.checkpoint.clone(),
                    size: object.size,
                };
            }
        }
        for (key, state) in named {
            let fresh = Object {
                state: state.clone(),
                checkpoint: Vec::new(),
                size: 0,
            };
            self.objects.entry(key).or_insert(fresh).state = state;
        }
    }
}
