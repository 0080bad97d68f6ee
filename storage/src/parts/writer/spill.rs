//! Moves the bytes of a slow upload out of memory until they are enough for a part.
//!
//! A spill is a temporary object with the name of a tail, so deleting the key or sweeping finds it.
//! No checkpoint refers to a spill: the writer reads its spills back before it stores anything else.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};

use super::{Sent, Writer, joined};
use crate::error::Result;
use crate::limits::{CONCURRENT_PARTS, SLOW_AFTER_WAITS, SPILLS_MAX};
use crate::parts::payload::Tail;
use crate::parts::tail::name_of_tail;

impl Writer {
    pub(super) fn is_slow(&self) -> bool {
        self.waits >= SLOW_AFTER_WAITS
    }

    fn spilled(&self) -> u64 {
        self.spills.iter().map(|spill| spill.bytes).sum()
    }

    /// Returns the number of spilled and buffered bytes.
    pub(super) fn unsent(&self) -> u64 {
        self.spilled() + self.buffered.len()
    }

    /// Stores the buffered bytes as a spill in the background, and then frees their memory.
    pub(super) async fn spill(&mut self) -> Result<()> {
        if self.spills.len() >= SPILLS_MAX {
            return Ok(());
        }
        self.wait_for_slot().await?;
        let mut buffer = std::mem::replace(&mut self.buffered, self.context.budget.buffer());
        let name = name_of_tail(self.key());
        self.spills.push(Tail {
            name: name.clone(),
            bytes: buffer.len(),
        });
        let (store, lease) = (Arc::clone(&self.context.store), self.lock.lease());
        let request = async move {
            let stored = store.put(&name, buffer.share()).await;
            drop((buffer, lease));
            stored.map(|()| Sent::default())
        };
        self.in_flight.spawn_on(request, &self.context.runtime);
        Ok(())
    }

    /// Reads the spills back into the buffer and deletes them. A cancelled call keeps them.
    pub(super) async fn gather(&mut self) -> Result<()> {
        if self.spills.is_empty() {
            return Ok(());
        }
        self.settle().await?;
        self.buffered.reserve_to_gather(self.spilled()).await?;
        let reads = self.spills.iter().cloned().map(|spill| {
            let store = Arc::clone(&self.context.store);
            async move { store.get(&spill.name, 0..spill.bytes).await }
        });
        let reads = stream::iter(reads.collect::<Vec<_>>()).buffered(CONCURRENT_PARTS);
        let reading = self.start(reads.try_collect::<Vec<_>>());
        let read = joined("read spilled upload data", reading.await);
        let chunks = self.stop(read)?;
        self.buffered.prepend(&chunks)?;
        let names = self.spills.drain(..).map(|spill| spill.name).collect();
        self.remove(names);
        Ok(())
    }
}
