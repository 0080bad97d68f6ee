//! Checks that the target of a rule can serve all that the rule selects.
//!
//! A dry run lists what the rule would do, which omits what the target has removed, kept or lost. A
//! check compares whole listings, has the target examine its store, and asks for each part of an image
//! that is in doubt. It uses nothing that earlier passes remember.

pub(crate) mod coverage;
mod image;

use roadstead_cluster::boxed;
use std::collections::{BTreeSet, HashSet};

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use roadstead_base::format::count;
use roadstead_cluster::unix_ms;
use roadstead_proto::rpc::metadata::RecordComparison;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::replication::Finding;
use roadstead_proto::rpc::state::Comparison;
use roadstead_proto::{Digest, Reference};
use roadstead_registry::audit::field;
use roadstead_remote::sites::listing::Deleter;
use roadstead_remote::sites::sync::NAMES_MAX;
use roadstead_remote::without_quotations;
use tokio::sync::mpsc;

use self::image::{Examiner, Verdict};
use crate::compare::listed::Listed;
use crate::compare::listings::Focus;
use crate::compare::{Action as Planned, Cause, Step, compare, listings};
use crate::copy::copier::Pair;
use crate::limits::{EXAMPLES_MAX, QUESTIONS_AT_ONCE, REPOSITORIES_AT_ONCE};
use crate::rule::route::Route;
use crate::{Error, Rule, cursor_name};

/// Describes the result of a check in one line.
pub fn describe(result: &Comparison) -> String {
    let images = count(result.images, "image");
    match (result.differences, result.unchecked) {
        (0, 0) => format!("{images} compared; no difference"),
        (differences, 0) => format!("{images} compared; {}", count(differences, "difference")),
        (differences, unchecked) => format!(
            "incomplete: {images} compared; {}; {} could not be examined",
            count(differences, "difference"),
            count(unchecked, "item")
        ),
    }
}

impl Rule {
    /// Sends each finding and then a summary, which it also stores.
    #[boxed]
    pub async fn check(
        &self,
        listener: mpsc::Sender<Finding>,
    ) -> Result<(), roadstead_cluster::Error> {
        let mut check = Check {
            rule: &self.route,
            listener,
            result: Comparison::default(),
        };
        if let Err(error) = check.repositories().boxed().await {
            check
                .unchecked("", format!("the check ended early: {error}"))
                .await;
        } else if check.result == Comparison::default() {
            check
                .unchecked(
                    "",
                    "the rule selects no image; check its patterns".to_owned(),
                )
                .await;
        }
        check.result.finished_unix_ms = unix_ms();
        check.result.rule_version = self.version_number();
        let metadata = self.local.metadata();
        let record = RecordComparison {
            cursor: cursor_name(self.name()),
            comparison: Some(check.result.clone()),
        };
        Box::pin(metadata.propose(Action::RecordComparison(record))).await?;
        let summary = Finding {
            rule: self.name().to_owned(),
            action: "summary".to_owned(),
            target: String::new(),
            reason: describe(&check.result),
            summary: Some(check.result),
        };
        let _ = check.listener.send(summary).await;
        Ok(())
    }
}

const DELETED_AT_SOURCE: &str =
    "the source has deleted it, but the target still has it; run the rule, which says why it stays";
const DELETED_AT_TARGET: &str = "the target has deleted it, and the source has yet to follow; see `roadstead \
    replication status` there, or restore it from the target's trash";

/// Returns the manifests of the source that clients of the target may be unable to pull.
async fn suspects(rule: &Route, pair: &Pair, listed: &Listed) -> Result<HashSet<Reference>, Error> {
    let shared = listed.source.entries.iter().filter(|(name, _)| {
        listed.is_complete()
            && matches!(name, Reference::Digest(_))
            && listed.target.entries.contains_key(name)
    });
    let digests = Vec::<Digest>::from_iter(shared.map(|it| it.1.digest.clone()));
    let asked = Vec::from_iter(
        digests
            .chunks(NAMES_MAX)
            .map(|it| rule.target().suspects(&pair.target, it)),
    );
    let found: Vec<_> = stream::iter(asked)
        .buffer_unordered(QUESTIONS_AT_ONCE)
        .boxed()
        .try_collect()
        .await?;
    Ok(found.into_iter().flatten().map(Reference::Digest).collect())
}

/// Returns the number of images that are beyond doubt, and the verdicts on the others.
async fn repository(
    rule: &Route,
    name: &str,
) -> Result<(u64, Vec<(String, Result<Verdict, Error>)>), Error> {
    rule.local.check_current()?;
    let Some(mut pair) = rule.pair(name)? else {
        return Ok(Default::default());
    };
    let focus = Focus::new();
    let (listed, failures) = listings::read(rule, &mut pair, &focus).await?;
    let actions = compare(&listed, &rule.terms(&pair, &listed, &focus, true)?);
    let mut in_doubt = suspects(rule, &pair, &listed).await?;
    in_doubt.extend(
        listed
            .source
            .entries
            .keys()
            .filter(|it| listed.agrees(it, None) == Some(false))
            .cloned(),
    );
    // The source's own rule is about to remove what the target's has.
    let is_expired = |name: &Reference| {
        listed
            .target
            .deletions
            .get(name)
            .is_some_and(|it| it.by == Deleter::Retention)
    };
    let expiring = match listed.source.entries.keys().any(is_expired) {
        true => rule.source().expiring(&pair.source).await?,
        false => BTreeSet::new(),
    };
    let (mut same, mut verdicts, mut doubted) = (0, Vec::new(), Vec::new());
    verdicts.extend(failures.into_iter().map(|(name, error)| (name, Err(error))));
    let differs = |reason: &str| Ok(Verdict::Differs(reason.to_owned()));
    for action in actions {
        match action {
            Planned::Leave(_, digest)
                if listed.is_complete() && listed.members(&digest).is_disjoint(&in_doubt) =>
            {
                same += 1
            }
            Planned::Copy(work) if is_expired(&work.name) && expiring.contains(&work.name) => {
                same += 1
            }
            Planned::Copy(work) if work.step == Step::Attachments => {}
            Planned::Copy(work) => doubted.push((work.name, work.need)),
            Planned::Leave(name, _) | Planned::Keep(name, _)
                if listed.source.entries.contains_key(&name) =>
            {
                doubted.push((name, None));
            }
            Planned::Withhold(name) => verdicts.push((name, differs(DELETED_AT_TARGET))),
            Planned::Delete(item) if item.cause == Cause::Requested && item.digest.is_some() => {
                verdicts.push((item.name, differs(DELETED_AT_SOURCE)));
            }
            _ => {}
        }
    }
    let examiner = &Examiner::new(rule, &pair);
    let examine = |(name, need)| async move {
        match examiner.examine(&name, need).boxed().await {
            Err(error) if rule.is_outage(&error).await => Err(error),
            verdict => Ok((name, verdict)),
        }
    };
    let examined: Vec<_> = stream::iter(doubted)
        .map(examine)
        .buffered(QUESTIONS_AT_ONCE)
        .boxed()
        .try_collect()
        .await?;
    let verdicts = examined.into_iter().chain(verdicts);
    Ok((
        same,
        verdicts
            .map(|(name, it)| (pair.describe(&name), it))
            .collect(),
    ))
}

struct Check<'a> {
    rule: &'a Route,
    listener: mpsc::Sender<Finding>,
    result: Comparison,
}

impl Check<'_> {
    async fn repositories(&mut self) -> Result<(), Error> {
        let rule = self.rule;
        rule.remote.recognize().await?;
        let (named, mut listed) = (rule.named(), rule.catalog().await?);
        for pattern in rule
            .config
            .repositories
            .iter()
            .filter(|it| !named.contains(it.as_str()))
        {
            // A catalog omits what the account may not read.
            if !rule.is_push() && !listed.iter().any(|name| pattern.matches(name)) {
                let reason = "the source lists no such repository; check the account's access";
                self.unchecked(pattern.as_str(), reason.to_owned()).await;
            }
        }
        let unlisted = rule.unlisted(&listed).await?;
        for name in unlisted.denied {
            let reason = "the rule has copied it, but its account can no longer read it";
            self.unchecked(&name, reason.to_owned()).await;
        }
        listed.extend(unlisted.gone.into_iter().filter(|_| rule.config.deletes));
        let names = Vec::from_iter(named.union(&listed).cloned());
        let examine = |name: String| async move { (repository(rule, &name).boxed().await, name) };
        let results: Vec<_> = stream::iter(names)
            .map(examine)
            .buffered(REPOSITORIES_AT_ONCE)
            .boxed()
            .collect()
            .await;
        for (result, name) in results {
            match result {
                Ok((same, others)) => {
                    self.result.images += same;
                    for (name, verdict) in others {
                        self.image(&name, verdict).await?;
                    }
                }
                // Distribution's catalog includes repositories that have no tag list.
                Err(Error::Remote(error)) if error.is_not_found() && listed.contains(&name) => {}
                Err(error) => self.failed(&name, error).await?,
            }
        }
        Ok(())
    }

    async fn image(&mut self, name: &str, verdict: Result<Verdict, Error>) -> Result<(), Error> {
        match verdict {
            Ok(Verdict::NotAnImage) => {}
            Ok(Verdict::Same) => self.result.images += 1,
            Ok(Verdict::Differs(reason)) => {
                self.result.images += 1;
                self.result.differences += 1;
                self.report("differs", name, reason).await;
            }
            Err(error) => self.failed(name, error).await?,
        }
        Ok(())
    }

    /// Fails only for an outage, so that one bad image does not hide the rest.
    async fn failed(&mut self, name: &str, error: Error) -> Result<(), Error> {
        if self.rule.is_outage(&error).await {
            return Err(error);
        }
        self.unchecked(name, error.to_string()).await;
        Ok(())
    }

    async fn unchecked(&mut self, name: &str, reason: String) {
        self.result.unchecked += 1;
        self.report("unchecked", name, reason).await;
    }

    async fn report(&mut self, action: &str, name: &str, reason: String) {
        if self.result.examples.len() < EXAMPLES_MAX {
            let example = format!("{name}: {}", without_quotations(&reason));
            self.result
                .examples
                .push(field(example.trim_start_matches(": ")));
        }
        let finding = Finding {
            rule: self.rule.config.name.clone(),
            action: action.to_owned(),
            target: name.to_owned(),
            reason,
            summary: None,
        };
        // The check continues without a client that has disconnected.
        let _ = self.listener.send(finding).await;
    }
}
