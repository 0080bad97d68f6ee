//! Compares repositories and carries out the actions, for many images at once.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::changes::Names;
use roadstead_proto::Reference;
use roadstead_proto::rpc::replication::Change;

use super::pass::Pass;
use crate::Error;
use crate::compare::listed::{Listed, peer};
use crate::compare::listings::Focus;
use crate::compare::{Action, Item, Work, compare, listings};
use crate::copy::copier::{Outcome, Pair};
use crate::copy::turns::Place;
use crate::copy::{Arrived, ImageCopy};
use crate::limits::{FOCUS_MAX, IMAGES_AT_ONCE, REPOSITORIES_AT_ONCE};

/// One repository during a pass.
pub(crate) struct Repository {
    pub(crate) pair: Pair,
    pub(crate) listed: Listed,
    arrived: Arc<Arrived>,
    /// The deletions to carry out after the copies.
    items: Mutex<Vec<Item>>,
}

/// Adds names to compare. An empty focus stands for the whole repository.
pub(crate) fn widen(names: &mut Names, repository: &str, focus: Focus) {
    let is_whole = focus.is_empty() || names.get(repository).is_some_and(Focus::is_empty);
    let known = names.entry(repository.to_owned()).or_default();
    known.extend(focus);
    if is_whole || known.len() > FOCUS_MAX {
        known.clear();
    }
}

impl Pass<'_> {
    /// Brings the target up to date for these names at the source. A repository in `required` must exist.
    pub(crate) async fn synchronize(
        &self,
        names: Names,
        required: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let names = Vec::from_iter(names);
        self.each(names, REPOSITORIES_AT_ONCE, |pass, (name, focus)| {
            Box::pin(async move {
                let error = match pass.repository(&name, &focus).boxed().await {
                    // Distribution's catalog includes repositories that have no tag list.
                    Err(Error::Remote(error))
                        if error.is_not_found() && !required.contains(&name) =>
                    {
                        return Ok(());
                    }
                    Err(error) => error,
                    Ok(()) => return Ok(()),
                };
                widen(&mut lock(&pass.tally).unsettled, &name, focus);
                pass.note(name, Err(error)).await
            })
        })
        .await
    }

    /// Like [`Self::note`]. What remains a difference is compared again.
    pub(crate) async fn conclude(
        &self,
        pair: &Pair,
        name: &Reference,
        result: Result<Outcome, Error>,
    ) -> Result<(), Error> {
        if matches!(result, Err(_) | Ok(Outcome::Kept(_))) {
            self.revisit(pair, name);
        }
        self.note(pair.describe(name), result).await
    }

    pub(crate) fn revisit(&self, pair: &Pair, name: &Reference) {
        widen(
            &mut lock(&self.tally).unsettled,
            pair.source.as_str(),
            [name.clone()].into(),
        );
    }

    async fn repository(&self, name: &str, focus: &Focus) -> Result<(), Error> {
        let rule = self.rule;
        let Some(mut pair) = rule.pair(name)? else {
            return Ok(());
        };
        let (listed, failures) = listings::read(rule, &mut pair, focus).await?;
        for (name, error) in failures {
            self.conclude(&pair, &name, Err(error)).await?;
        }
        let tags = pair.tags.iter().flatten();
        let found = [
            true,
            tags.clone().next().is_some(),
            tags.clone().any(|it| rule.config.selects(it)),
        ];
        for (known, found) in lock(&self.tally).found.iter_mut().zip(found) {
            *known |= found;
        }
        let mut terms = rule.terms(&pair, &listed, focus, self.is_requested)?;
        if rule.is_push() && !peer(&listed.target).is_empty() {
            peer(&listed.target).clone_into(&mut terms.forwarding.peer);
            lock(&rule.progress).peer = Some(terms.forwarding.peer.clone());
        }
        let (mut images, mut attachments, mut items) = (Vec::new(), Vec::new(), Vec::new());
        for action in compare(&listed, &terms) {
            match action {
                Action::Leave(..) => {}
                Action::Withhold(name) => self.revisit(&pair, &name),
                Action::Delete(item) => items.push(item),
                Action::Copy(Work { need: Some(_), .. }) => attachments.push(action),
                action => images.push(action),
            }
        }
        let repository = Repository {
            pair,
            listed,
            arrived: Arc::default(),
            items: Mutex::new(items),
        };
        for actions in [images, attachments] {
            self.copy_all(&repository, actions).await?;
        }
        let items = std::mem::take(&mut *lock(&repository.items));
        self.delete(&repository, items).boxed().await
    }

    async fn copy_all(&self, repository: &Repository, actions: Vec<Action>) -> Result<(), Error> {
        let (Repository { pair, listed, .. }, mut queue) = (repository, Place::queue());
        // Another product orders tags by their arrival.
        let mut place = || {
            if listed.target.is_complete() {
                Place::default()
            } else {
                queue()
            }
        };
        let actions = Vec::from_iter(actions.into_iter().map(|it| (place(), it)));
        self.each(actions, IMAGES_AT_ONCE, |pass, (place, action)| {
            Box::pin(async move {
                match action {
                    Action::Copy(work) => pass.copy(repository, &work, &place).await?,
                    Action::Keep(name, reason) => {
                        pass.conclude(pair, &name, Ok(Outcome::Kept(reason)))
                            .await?
                    }
                    Action::ReportPull(tag) if !pass.is_dry_run() => {
                        let reported = pass.rule.remote.report_pull(&pair.source, &tag).await;
                        pass.conclude(
                            pair,
                            &Reference::Tag(tag),
                            reported.map(|()| Outcome::Unchanged),
                        )
                        .await?;
                    }
                    _ => {}
                }
                place.wait().await;
                Ok(())
            })
        })
        .await
    }

    async fn copy(&self, repository: &Repository, work: &Work, place: &Place) -> Result<(), Error> {
        let Repository {
            pair,
            listed,
            arrived,
            items,
        } = repository;
        let lane = self.copier.traffic.images.acquire().await;
        let copy = ImageCopy::new(&self.copier, pair).among(listed, arrived);
        let result = self.repeating(|| copy.run(work, place).boxed()).await;
        drop(lane);
        match result {
            Ok(Outcome::Copied { bytes })
                if self.is_dry_run() && listed.target.deletions.contains_key(&work.name) =>
            {
                let (target, error) = (
                    pair.describe(&work.name),
                    "it was deleted at the target".to_owned(),
                );
                self.report(
                    "copy",
                    Change {
                        target,
                        bytes,
                        error,
                        ..Change::default()
                    },
                )
                .await;
            }
            result => self.conclude(pair, &work.name, result).await?,
        }
        let findings = std::mem::take(&mut *lock(&copy.findings));
        if findings.is_unwanted {
            self.revisit(pair, &work.name);
        }
        for attachment in findings.left_out {
            self.note_left_out(pair, attachment).await?;
        }
        lock(items).extend(
            findings
                .stale
                .into_iter()
                .map(|it| Item::attachment(it.reference, it.subject)),
        );
        Ok(())
    }
}
