//! Turns the spool file of the pull-through cache into an entry, without reading the store.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use roadstead_base::runtime::mutex::lock;
use roadstead_remote::download_spool::read_chunk;
use tempfile::NamedTempFile;
use tokio::sync::watch;

use super::disk::{Disk, Stamp};
use super::fill::{Progress, Stop};
use super::limits::COPY_BYTES;
use super::{Cache, Object};

enum Entry {
    /// The spool file itself has become the entry.
    Linked(Stamp),
    /// The content must be copied to this file.
    Empty(NamedTempFile),
}

impl Cache {
    /// Links the spool file into the cache's directory, or copies it if that is not possible.
    pub(super) async fn adopt(
        self: &Arc<Self>,
        object: &Arc<Object>,
        spool: Arc<File>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(Arc<File>, Stamp), Stop> {
        let (cache, wanted, source) = (Arc::clone(self), Arc::clone(object), Arc::clone(&spool));
        let allocate = move || {
            cache.allocate(&wanted, |disk: &Disk| {
                match disk.link(&source, &wanted.name) {
                    Ok(stamp) => Ok(Entry::Linked(stamp)),
                    Err(_) => disk.create(wanted.size).map(Entry::Empty),
                }
            })
        };
        let adopted = match self.disk.run(allocate).await?.ok_or(Stop::Full)? {
            Entry::Linked(stamp) => (spool, stamp),
            Entry::Empty(file) => {
                let (file, path) = file.into_parts();
                let file = Arc::new(file);
                if let Err(stop) = self.copy(object.size, &spool, &file, progress).await {
                    // The fill has failed already, and the next start removes a leftover file.
                    let _ = self.disk.run(move || path.close()).await;
                    return Err(stop);
                }
                let stamp = self.publish(object, &file, path).await?;
                (file, stamp)
            }
        };
        self.report_success();
        Ok(adopted)
    }

    async fn copy(
        &self,
        size: u64,
        spool: &Arc<File>,
        file: &Arc<File>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), Stop> {
        for start in (0..size).step_by(COPY_BYTES as usize) {
            if lock(&self.index).is_overcommitted() {
                return Err(Stop::Full);
            }
            let end = size.min(start + COPY_BYTES);
            let (source, target, mut left) = (Arc::clone(spool), Arc::clone(file), start..end);
            let step = move || {
                if target.metadata()?.len() != size {
                    return Err(io::Error::other("a cached file was truncated"));
                }
                while !left.is_empty() {
                    let chunk = read_chunk(&source, left.clone())?;
                    (&*target).write_all(&chunk)?;
                    left.start += chunk.len() as u64;
                }
                Ok(())
            };
            self.disk.run(step).await?;
            progress.send_replace(Progress::Filling(Arc::clone(file), end));
        }
        Ok(())
    }
}
