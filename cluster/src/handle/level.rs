//! The cluster's feature level, as this node sees it.

use crate::boxed;
use std::sync::atomic::Ordering;

use roadstead_proto::rpc::metadata::RaiseFeatureLevel;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Member;

use super::Metadata;
use crate::conditions::node_name;
use crate::error::Error;
use crate::metadata::state::read;
use crate::metadata::{View, level};
use crate::network::calls;
use crate::{formation, outcome};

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
    #[boxed]
    pub async fn require_feature_level(&self, required: u64) -> Result<(), Error> {
        if required <= level::FLOOR || required <= self.feature_level()? {
            return Ok(());
        }
        let current = self.read(|view| read::feature_level(view)).await?;
        if current < required {
            return Err(Error::FeatureLevel { required, current });
        }
        Ok(())
    }

    /// The level for a new cluster: the highest that all of `cluster.members` support, but at
    /// least [`level::FLOOR`]. Waits until each of them has responded.
    #[boxed]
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
            level = level.min(member.feature_level_max);
        }
        level.max(level::FLOOR)
    }

    /// Raises an older cluster to [`level::FLOOR`], and returns once this node has applied that.
    /// Waits for as long as a member prevents it. Call it after the node has registered its start.
    ///
    /// # Errors
    /// If this node stops or is removed.
    #[boxed]
    pub async fn reach_floor(&self) -> Result<(), Error> {
        let mut logged = None;
        while self.feature_level()? < level::FLOOR {
            let reason = match Box::pin(self.raise_to_floor()).await {
                Ok(None) => continue,
                Ok(Some(reason)) => reason,
                Err(error @ (Error::Unavailable(_) | Error::TimedOut(_))) => error.to_string(),
                Err(error) => return Err(error),
            };
            self.board().facts().wait_reason = Some(reason.clone());
            formation::pause(&mut logged, &reason).await;
        }
        self.board().facts().wait_reason = None;
        Ok(())
    }

    /// Returns whether [`Self::reach_floor`] has raised the level in this process run.
    pub fn has_raised_to_floor(&self) -> bool {
        self.shared.has_raised_to_floor.load(Ordering::Acquire)
    }

    /// Makes one attempt. Returns what prevents the raise.
    async fn raise_to_floor(&self) -> Result<Option<String>, Error> {
        let query = |view: &dyn View| Ok((read::feature_level(view)?, read::members(view)?));
        let (current, members) = self.read(query).await?;
        let obstacle = obstacle(current, &members);
        if current < level::FLOOR && obstacle.is_none() {
            let raise = RaiseFeatureLevel {
                level: level::FLOOR,
            };
            // A refusal means that a member has changed, which the next attempt sees.
            let response = self.propose(Action::RaiseFeatureLevel(raise)).await?;
            if outcome::expect::<()>(response).is_ok() {
                (self.shared.has_raised_to_floor).store(true, Ordering::Release);
                tracing::info!(from = current, level = level::FLOOR, "feature level raised");
            }
        }
        Ok(obstacle)
    }
}

/// Names the members that do not support [`level::FLOOR`], and the way past them.
fn obstacle(current: u64, members: &[(u64, Member)]) -> Option<String> {
    let floor = level::FLOOR;
    let mut names = Vec::new();
    for (node, member) in members {
        if !member.removed && member.feature_level_max < floor {
            names.push(node_name(*node, &member.address));
        }
    }
    (!names.is_empty()).then(|| format!(
            "this release serves only from feature level {floor}, but the cluster is at level \
             {current}, and cannot be raised because of {}. Restart each such member with this \
             release or 0.7.0, and without `cluster.featurelevel`. If one is lost, run the previous \
             binary on this node again and remove that member with `roadstead cluster remove`; see \
             docs/guides/upgrades.md",
names.join(", ")
))
}
