//! Replaces damaged local blobs with the copies at the remotes of rules.

use roadstead_base::error::RegistryError;
use roadstead_cluster::boxed;
use roadstead_cluster::garbage;
use roadstead_config::Direction;
use roadstead_proto::{Digest, RepositoryName};

use super::route::Route;
use crate::{Error, Replicator};

impl Route {
    /// Returns the size that the metadata has for a damaged blob.
    pub(crate) fn recorded_size(&self, digest: &Digest) -> Result<u64, Error> {
        let blob = self
            .local
            .read(|view| garbage::blob(view, digest.as_str()))?;
        let size = blob.map(|it| it.size);
        Ok(size.ok_or_else(|| RegistryError::BlobUnknown(digest.clone()))?)
    }

    /// Downloads a blob from the repository `remote` into `local`. Returns its size.
    pub(crate) async fn restore_blob(
        &self,
        local: &RepositoryName,
        remote: &RepositoryName,
        digest: &Digest,
    ) -> Result<u64, Error> {
        let recorded = self.recorded_size(digest)?;
        let (size, mut chunks) = self.remote.read_blob(remote, digest, recorded).await?;
        if let Some(bandwidth) = self.bandwidth.clone() {
            chunks = bandwidth.limit(chunks);
        }
        let content = Box::pin(async move { Ok((size, chunks)) });
        self.local.put_blob(local, digest, None, content).await?;
        self.counters.bytes.inc_by(size);
        Ok(size)
    }
}

impl Replicator {
    /// Repairs a blob from the first remote that has it, in either direction of replication.
    /// Otherwise returns why each rule that covers the repository failed.
    #[boxed]
    pub async fn repair(&self, name: &RepositoryName, digest: &Digest) -> Result<(), Vec<String>> {
        let mut failures = Vec::new();
        for rule in self.rules("") {
            let remote = match rule.config.direction {
                Direction::Push => rule.config.target_of(name.as_str()),
                Direction::Pull => rule.config.source_of(name.as_str()),
            };
            let Some(remote) = remote.and_then(|it| it.parse().ok()) else {
                continue;
            };
            match rule.route.restore_blob(name, &remote, digest).await {
                Ok(_) => return Ok(()),
                Err(error) => failures.push(format!("rule `{}`: {error}", rule.config.name)),
            }
        }
        Err(failures)
    }
}
