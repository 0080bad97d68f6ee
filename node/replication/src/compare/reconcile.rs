//! Finds the repositories and names that a rule must compare.

use std::collections::BTreeSet;

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::changes::{self, Names};
use roadstead_cluster::{deleted, unix_ms};
use roadstead_proto::rpc::replication::Change;

use super::listings::Focus;
use crate::Error;
use crate::check::coverage::Mismatch;
use crate::limits::WHOLE_ROUNDS;
use crate::rule::route::Route;
use crate::workers::execute::widen;
use crate::workers::pass::Pass;

/// What a rule remembers between reconciliations.
#[derive(Default, Clone)]
pub(crate) struct Progress {
    /// The positions of the source and the target, up to which only `unsettled` can differ.
    positions: Option<[String; 2]>,
    unsettled: Names,
    /// The local pulls that a pull rule has reported.
    pulls: u64,
    /// The source's position when a reconciliation last began.
    pub(crate) began_at: Option<String>,
    /// Untagged manifests from before this time have been copied to a target without listings. Comparing
    /// them again would undo their expiry there.
    pub(crate) untagged_since: u64,
    pub(crate) round: usize,
    /// The remote's name, if a listing has shown it.
    pub(crate) peer: Option<String>,
}

impl Route {
    /// Returns the literal names in `repositories`. Public registries have no catalog, so they must work
    /// without one.
    pub(crate) fn named(&self) -> BTreeSet<String> {
        let globs = self.config.repositories.iter().map(|it| it.as_str());
        globs
            .filter(|it| !it.contains(['*', '?']))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the source's catalog, if a pattern needs it.
    pub(crate) async fn catalog(&self) -> Result<BTreeSet<String>, Error> {
        let mut globs = self.config.repositories.iter();
        if !globs.any(|it| it.as_str().contains(['*', '?'])) {
            return Ok(BTreeSet::new());
        }
        let mut names = BTreeSet::from_iter(self.source().repositories().await?);
        if self.is_push() && self.config.deletes {
            names.extend(self.local.read(|view| deleted::repositories(view))?);
        }
        Ok(names)
    }
}

impl Pass<'_> {
    /// Compares what has changed at either site since the last reconciliation, or else everything.
    pub(crate) async fn reconcile(&self) -> Result<(), Error> {
        let (rule, started) = (self.rule, unix_ms());
        let progress = lock(&rule.progress).clone();
        let reports_pulls = !rule.is_push() && rule.config.deletes;
        let pulls = rule.local.read(|view| changes::pulls(view))? * u64::from(reports_pulls);
        let is_due = !self.is_requested && progress.round.is_multiple_of(WHOLE_ROUNDS);
        let known = progress
            .positions
            .as_ref()
            .filter(|_| !is_due && pulls == progress.pulls);
        let since = |side: usize| known.map(|it| it[side].as_str());
        let (ours, theirs) = tokio::try_join!(
            rule.source().changes(since(0)),
            rule.target().changes(since(1))
        )?;
        if !self.is_dry_run() {
            lock(&rule.progress).began_at.clone_from(&ours.position);
        }
        let mut is_covered = true;
        match ours.names.zip(theirs.names) {
            Some((ours, theirs)) => {
                let theirs = theirs
                    .into_iter()
                    .filter_map(|(name, it)| Some((rule.config.source_of(&name)?, it)));
                let mut names = progress.unsettled;
                for (name, focus) in ours.into_iter().chain(theirs) {
                    widen(&mut names, &name, focus);
                }
                self.synchronize(names, &rule.named()).await?;
            }
            None => is_covered = self.everything().await?,
        }
        self.settle_differences(true).await?;
        if !self.is_dry_run() {
            let (mut progress, mut tally) = (lock(&rule.progress), lock(&self.tally));
            progress.positions = ours
                .position
                .zip(theirs.position)
                .filter(|_| is_covered)
                .map(Into::into);
            (progress.unsettled, progress.pulls) = (std::mem::take(&mut tally.unsettled), pulls);
            progress.round = progress.round.wrapping_add(1);
            if tally.retryable.is_empty() {
                progress.untagged_since = started;
            }
        }
        Ok(())
    }

    /// Returns whether the rule has found all that it should select.
    async fn everything(&self) -> Result<bool, Error> {
        let (rule, named) = (self.rule, self.rule.named());
        let (mut listed, mut is_covered) = match rule.catalog().await {
            Ok(listed) => (listed, true),
            Err(error) => {
                self.note("_catalog".to_owned(), Err(error)).await?;
                (BTreeSet::new(), false)
            }
        };
        if is_covered && !rule.is_push() {
            let unlisted = rule.unlisted(&listed).await?;
            is_covered = self.is_dry_run() || rule.check_patterns(&listed, &unlisted);
            listed.extend(unlisted.gone.into_iter().filter(|_| rule.config.deletes));
        }
        let names = named.union(&listed).map(|it| (it.clone(), Focus::new()));
        self.synchronize(names.collect(), &(&named - &listed))
            .await?;
        let (found, has_failed) = {
            let tally = lock(&self.tally);
            (tally.found, tally.error.is_some())
        };
        let Mismatch { cause, remedy } = match found {
            _ if has_failed => return Ok(is_covered),
            [false, ..] => Mismatch::of_repositories(rule.config.direction),
            [_, true, false] => Mismatch::OF_TAGS,
            _ => return Ok(is_covered),
        };
        let reason = format!("{cause}; {remedy}");
        tracing::warn!(
            rule = rule.config.name,
            reason,
            "replication rule matches nothing"
        );
        self.report(
            "warn",
            Change {
                error: reason,
                ..Change::default()
            },
        )
        .await;
        Ok(false)
    }

    /// Compares only these names. Reconciliation reports those that cannot be mapped.
    pub(crate) async fn follow(&self, mut names: Names) -> Result<(), Error> {
        names.retain(|name, _| matches!(self.rule.pair(name), Ok(Some(_))));
        self.synchronize(names, &BTreeSet::new()).await?;
        self.settle_differences(false).await
    }
}
