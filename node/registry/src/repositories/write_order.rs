//! Decides which writes to a repository must wait for earlier ones.
//!
//! Writes to different tags run concurrently and share a log fsync. Writes to the same tag keep
//! their arrival order even if the first is retried after a leader change.

use roadstead_proto::rpc::metadata::PutManifest;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::limits::PIPELINED_MANIFEST_BYTES_MAX;

/// What a write may change.
#[derive(Debug)]
pub(crate) enum Scope {
    Tags(Vec<String>),
    Repository,
}

impl Scope {
    pub(crate) fn of_put(put: &PutManifest) -> Self {
        if put.body.len() > PIPELINED_MANIFEST_BYTES_MAX {
            return Self::Repository;
        }
        Self::Tags(put.tags.clone())
    }

    fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tags(own), Self::Tags(other)) => own.iter().any(|tag| other.contains(tag)),
            _ => true,
        }
    }
}

/// The unfinished writes. A write's token is cancelled when it finishes.
#[derive(Debug, Default)]
pub(crate) struct WriteOrder(Vec<(Scope, CancellationToken)>);

impl WriteOrder {
    pub(crate) fn unfinished(&mut self) -> usize {
        self.0.retain(|(_, finished)| !finished.is_cancelled());
        self.0.len()
    }

    /// Registers a write. The future resolves when it may start; dropping the guard finishes it.
    pub(crate) fn enqueue(&mut self, scope: Scope) -> impl Future<Output = DropGuard> + use<> {
        let earlier = self.0.iter().filter(|(other, _)| other.overlaps(&scope));
        let earlier: Vec<_> = earlier.map(|(_, finished)| finished.clone()).collect();
        let finished = CancellationToken::new();
        self.0.push((scope, finished.clone()));
        let guard = finished.drop_guard();
        async move {
            for finished in earlier.iter().rev() {
                finished.cancelled().await;
            }
            guard
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_large_manifests_wait_for_other_tags() {
        let waits = |bytes| {
            let put = PutManifest {
                body: vec![0; bytes].into(),
                tags: vec!["a".to_owned()],
                ..PutManifest::default()
            };
            Scope::of_put(&put).overlaps(&tags(&["b"]))
        };
        assert!(!waits(PIPELINED_MANIFEST_BYTES_MAX));
        assert!(waits(PIPELINED_MANIFEST_BYTES_MAX + 1));
    }

    fn tags(names: &[&str]) -> Scope {
        Scope::Tags(names.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn only_overlapping_writes_wait() {
        let mut order = WriteOrder::default();
        let first = order.enqueue(tags(&["a"])).now_or_never().unwrap();
        let other = order.enqueue(tags(&["b"])).now_or_never().unwrap();
        let mut same = pin!(order.enqueue(tags(&["c", "a"])));
        let mut deletion = pin!(order.enqueue(Scope::Repository));
        let mut untagged = pin!(order.enqueue(tags(&[])));

        assert!(same.as_mut().now_or_never().is_none());
        drop(first);
        assert!(same.now_or_never().is_some());
        assert!(deletion.as_mut().now_or_never().is_none());
        drop(other);
        assert!(untagged.as_mut().now_or_never().is_none());
        assert!(deletion.now_or_never().is_some());
        assert!(untagged.now_or_never().is_some());
        assert_eq!(order.unfinished(), 0);
    }
}
