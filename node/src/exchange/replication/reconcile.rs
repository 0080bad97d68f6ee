//! Compares every selected tag of the source with the target.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use roadstead_cluster::{read, retention, trash, unix_ms};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Digest, Reference, Tag};

use super::copier::{Outcome, Pair};
use super::copy::Request;
use super::coverage::Mismatch;
use super::delete::Item;
use super::limits::{THOROUGH_MIN, THOROUGH_SHARE};
use super::pass::Pass;
use super::{Error, inventory};
use crate::base::error::RegistryError;
use crate::base::mutex::lock;
use crate::base::remote_registry::history::Attachment;
use crate::config::Direction;

/// A repository, and the tag that is being copied from it. Tags are ordered by time, and attached
/// tags come last.
type Position = (String, Option<(bool, u64, Tag)>);

/// What a rule remembers between reconciliations.
#[derive(Default)]
pub(super) struct Progress {
    /// Where a rate limit interrupted the last one, and its first failure before that.
    interrupted: Option<(Position, Option<String>)>,
    /// How long that rate limit lasts.
    pub(super) retry_after: Option<Duration>,
    /// Untagged manifests that arrived before this time have been copied. Comparing them again
    /// would undo their expiry at the target.
    untagged_since_unix_ms: u64,
    /// Selects the tags that are compared thoroughly.
    round: usize,
}

/// The state of one reconciliation.
struct Sweep {
    position: Position,
    /// Stops before this position.
    end: Option<Position>,
    untagged_since_unix_ms: u64,
    round: usize,
    has_repository: bool,
    tags_listed: usize,
    tags_selected: usize,
}

impl Sweep {
    fn mismatch(&self, direction: Direction) -> Option<Mismatch> {
        if !self.has_repository {
            return Some(Mismatch::of_repositories(direction));
        }
        (self.tags_listed > 0 && self.tags_selected == 0).then_some(Mismatch::OF_TAGS)
    }

    fn has_ended(&self, position: &Position) -> bool {
        self.end.as_ref().is_some_and(|end| position >= end)
    }
}

impl Pass<'_> {
    /// Continues where a rate limit interrupted the previous reconciliation. A run that an operator
    /// requested then also covers what precedes that position.
    pub(super) async fn reconcile(&mut self) -> Result<(), Error> {
        let (started, is_requested) = (unix_ms(), self.listener.is_some());
        let (interrupted, since, round) = {
            let mut progress = lock(&self.rule.progress);
            let interrupted = progress.interrupted.take_if(|_| !self.is_dry_run);
            (interrupted, progress.untagged_since_unix_ms, progress.round)
        };
        let (start, error) = interrupted.unwrap_or_default();
        let is_resumed = start != Position::default();
        self.error = error.filter(|_| !is_requested);
        let mut sweep = Sweep {
            position: start.clone(),
            end: None,
            untagged_since_unix_ms: if is_requested { 0 } else { since },
            round,
            has_repository: false,
            tags_listed: 0,
            tags_selected: 0,
        };
        let mut result = self.sweep(&mut sweep).await;
        if result.is_ok() && is_resumed && is_requested {
            (sweep.position, sweep.end) = (Position::default(), Some(start));
            result = self.sweep(&mut sweep).await;
        }
        if result.is_ok() {
            result = self.settle_differences(true).await;
        }
        let is_complete = result.is_ok() && !is_resumed && self.error.is_none();
        let mismatch = sweep
            .mismatch(self.rule.config.direction)
            .filter(|_| is_complete);
        if let Some(Mismatch { cause, remedy }) = mismatch {
            self.warn(&format!("{cause}; {remedy}")).await;
        }
        if !self.is_dry_run {
            let mut progress = lock(&self.rule.progress);
            progress.retry_after = result.as_ref().err().and_then(Error::retry_after);
            if progress.retry_after.is_some() {
                progress.interrupted = Some((sweep.position, self.error.clone()));
            } else if result.is_ok() {
                progress.round = round.wrapping_add(1);
                if !is_resumed && self.retryable.is_empty() {
                    progress.untagged_since_unix_ms = started;
                }
            }
        }
        result
    }

    async fn sweep(&mut self, sweep: &mut Sweep) -> Result<(), Error> {
        // Public registries have no catalog, so literal names must work without one.
        let (mut named, mut listed) = (BTreeSet::new(), BTreeSet::new());
        let mut has_wildcards = false;
        for glob in &self.rule.config.repositories {
            if glob.as_str().contains(['*', '?']) {
                has_wildcards = true;
            } else {
                named.insert(glob.as_str().to_owned());
            }
        }
        if has_wildcards {
            match self.rule.source().repositories().await {
                Ok(names) => {
                    listed.extend(names);
                    if self.rule.config.direction == Direction::Pull && !self.is_dry_run {
                        self.rule.check_patterns(&listed).await?;
                    }
                }
                Err(error) => self.note("_catalog".to_owned(), Err(error)).await?,
            }
        }
        for name in named.union(&listed) {
            let position = (name.clone(), None);
            if sweep.has_ended(&position) {
                break;
            } else if *name < sweep.position.0 {
                continue;
            } else if position > sweep.position {
                sweep.position = position;
            }
            match self.repository(name, sweep).await {
                // Distribution's catalog includes repositories that have no tag list.
                Err(Error::Remote(error)) if error.is_not_found() && listed.contains(name) => {}
                result => {
                    self.note(name.clone(), result.map(|()| Outcome::Unchanged))
                        .await?
                }
            }
        }
        Ok(())
    }

    async fn repository(&mut self, name: &str, sweep: &mut Sweep) -> Result<(), Error> {
        let Some(mut pair) = self.rule.pair(name)? else {
            return Ok(());
        };
        let tags = self.rule.source().tags(&pair.source).await?;
        pair.tags = Some(tags.clone());
        let selected = tags.iter().filter(|it| self.rule.config.selects(it));
        let selected: Vec<_> = selected.collect();
        sweep.has_repository = true;
        sweep.tags_listed += tags.len();
        sweep.tags_selected += selected.len();
        // Another product does not report new referrers, so each round asks about a share of tags.
        let share = selected.len().div_ceil(THOROUGH_SHARE).max(THOROUGH_MIN);
        let skipped = sweep.round.wrapping_mul(share) % selected.len().max(1);
        let thorough: BTreeSet<&Tag> = (skipped..skipped + share)
            .filter_map(|index| selected.get(index % selected.len().max(1)).copied())
            .collect();
        let mut ordered = BTreeSet::new();
        for tag in &tags {
            ordered.insert((
                is_attachment_tag(tag.as_str()),
                self.order(&pair, tag)?,
                tag,
            ));
        }
        let mut compared = HashSet::new();
        for (is_attached, time, tag) in ordered {
            let position = (name.to_owned(), Some((is_attached, time, tag.clone())));
            if sweep.has_ended(&position) {
                return Ok(());
            } else if position >= sweep.position {
                sweep.position = position;
                let reference = Reference::Tag(tag.clone());
                // Repeating this in every round would undo their expiry at the target.
                let earlier = match self.listener {
                    Some(_) => self.rule.earlier_digests(&pair, tag)?,
                    None => Vec::new(),
                };
                let request = Request {
                    earlier: &earlier,
                    is_thorough: thorough.contains(tag),
                    ..Request::new(&reference)
                };
                compared.extend(self.copy(&pair, request).await?);
            }
        }
        let rule = self.rule;
        // The preview of a resume already lists the deletions in the backlog.
        let deletes = rule.config.deletes && !rule.awaits_resume()?;
        let is_wanted = |_: &Digest| deletes || !rule.is_push();
        let deleted = inventory::deleted_attachments(rule, &pair, is_wanted).await?;
        if deletes {
            self.compare_deletions(&pair, &tags, &deleted).await?;
        }
        match rule.config.direction {
            Direction::Push if rule.config.filters_tags() => Ok(()),
            Direction::Push => self.untagged(&pair, sweep.untagged_since_unix_ms).await,
            Direction::Pull => self.other_referrers(&pair, &compared, &deleted).await,
        }
    }

    /// A pull rule finds the deleted tags here, and a push rule the images that its target has kept.
    /// Both compare the attachments in this site's trash again, because their images may have gone.
    async fn compare_deletions(
        &mut self,
        pair: &Pair,
        tags: &BTreeSet<Tag>,
        deleted: &[Attachment],
    ) -> Result<(), Error> {
        let (rule, mut items) = (self.rule, Vec::new());
        if rule.is_push() {
            let name = pair.source.as_str();
            for image in rule.local.read(|view| trash::tagged_images(view, name))? {
                let image = image.parse().map_err(RegistryError::from)?;
                self.suspect(pair, Attachment::referrer(&image, &image));
            }
        } else {
            let local = rule.local.tags(&pair.target).await?;
            items.extend(local.difference(tags).cloned().map(Item::tag));
        }
        self.delete(pair, items).await?;
        let items = deleted.iter().map(|it| Item::relayed(it.reference.clone()));
        self.delete(pair, items.collect()).await
    }

    /// Updates the referrers of the images to which none of the source's tags led. Deployments may pin
    /// their digests.
    async fn other_referrers(
        &mut self,
        pair: &Pair,
        compared: &HashSet<Digest>,
        deleted: &[Attachment],
    ) -> Result<(), Error> {
        // These have no position to continue from.
        let was_patient = std::mem::replace(&mut self.is_patient, true);
        let referrers = inventory::uncompared_referrers(self.rule, pair, compared, deleted).await?;
        for (subject, mut stale) in referrers {
            let mut missing = Vec::new();
            let result = loop {
                let listed = self.rule.source().referrers(&pair.source, &subject).await;
                let result = listed.map(|listed| {
                    missing.extend(listed.iter().filter(|it| !stale.contains(it)).cloned());
                    stale.retain(|it| !listed.contains(it));
                    Outcome::Unchanged
                });
                if !self.repeats(&result).await {
                    break result;
                }
            };
            if !missing.is_empty() && self.rule.target_has(pair, &subject).await? {
                for digest in missing {
                    self.copy(pair, Request::new(&Reference::Digest(digest)))
                        .await?;
                }
            }
            if result.is_ok() && self.rule.config.deletes {
                self.delete(pair, stale.into_iter().map(Item::manifest).collect())
                    .await?;
            }
            self.note(pair.describe(&Reference::Digest(subject)), result)
                .await?;
        }
        self.is_patient = was_patient;
        Ok(())
    }

    /// A push rule sends the oldest tag first, because a target that cannot store push times orders
    /// tags by their arrival.
    fn order(&self, pair: &Pair, tag: &Tag) -> Result<u64, Error> {
        if self.rule.config.direction == Direction::Pull {
            return Ok(0);
        }
        let row = self
            .rule
            .local
            .read(|view| read::tag(view, pair.source.as_str(), tag.as_str()))?;
        let row = row.unwrap_or_default();
        Ok(retention::push_time(&row).unwrap_or(row.updated_at_unix_ms))
    }

    async fn untagged(&mut self, pair: &Pair, since_unix_ms: u64) -> Result<(), Error> {
        // These have no position to continue from.
        let was_patient = std::mem::replace(&mut self.is_patient, true);
        let mut last = Some(String::new());
        while let Some(after) = last {
            let digests;
            (digests, last) = inventory::untagged(self.rule, pair, &after, since_unix_ms)?;
            for digest in digests {
                self.copy(pair, Request::new(&Reference::Digest(digest)))
                    .await?;
            }
            tokio::task::yield_now().await;
        }
        self.is_patient = was_patient;
        Ok(())
    }
}
