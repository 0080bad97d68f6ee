//! The cluster's feature level, as this node sees it.

use std::sync::atomic::Ordering;

use super::Metadata;
use crate::error::Error;
use crate::formation;
use crate::metadata::level;
use crate::metadata::read;
use crate::network::calls;

impl Metadata {
    /// The feature level applied on this node. The cluster's level is never lower.
    ///
    /// # Errors
    /// [`Error::Fault`] if the local state cannot be read.
    pub fn feature_level(&self) -> Result<u64, Error> {
        // Every write asks several times, and the level never falls.
        let (is_highest, highest) = (&self.shared.has_highest_level, self.feature_level_max());
        if is_highest.load(Ordering::Acquire) {
            return Ok(highest);
        }
        let level = self.read_rows(|view| read::feature_level(view))?;
        is_highest.fetch_or(level == highest, Ordering::Release);
        Ok(level)
    }

    /// Checks that the cluster has reached a feature level. Contacts the leader only if this node
    /// has not applied that level.
    ///
    /// # Errors
    /// [`Error::FeatureLevel`], which explains how to raise the level; otherwise as [`Self::read`].
    pub async fn require_feature_level(&self, required: u64) -> Result<(), Error> {
        if required <= level::BASE || required <= self.feature_level()? {
            return Ok(());
        }
        let current = self.read(|view| read::feature_level(view)).await?;
        if current < required {
            return Err(Error::FeatureLevel { required, current });
        }
        Ok(())
    }

    /// The level for a new cluster: the highest that all of `cluster.members` support. Waits until
    /// each of them has responded.
    pub async fn initial_feature_level(&self) -> u64 {
        let local = &self.shared.local;
        let mut level = self.feature_level_max();
        let mut logged = None;
        for address in local.members.iter().filter(|it| **it != local.address) {
            let member = loop {
                match calls::introduce(address, local).await {
                    Ok(member) => break member,
                    Err(_) => {
                        formation::pause(&mut logged, &format!("cannot reach {address}")).await;
                    }
                }
            };
            // The first release does not report a level.
            level = level.min(member.feature_level_max.max(level::BASE));
        }
        level
    }
}
