//! Checks that the target of a rule can serve all that the rule selects.
//!
//! A dry run lists what the rule would do, which omits what the target has removed, kept or lost. A
//! check asks for each part as a client would, and uses nothing that earlier passes remember.

mod image;

use std::collections::BTreeSet;

use futures::FutureExt;
use roadstead_cluster::unix_ms;
use roadstead_proto::Reference;
use roadstead_proto::rpc::metadata::RecordComparison;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::replication::Finding;
use roadstead_proto::rpc::state::Comparison;
use tokio::sync::mpsc;

use self::image::{Examiner, Verdict};
use super::copier::Pair;
use super::limits::EXAMPLES_MAX;
use super::route::Route;
use super::{Error, Rule, cursor_name, inventory};
use crate::base::format::count;
use crate::base::remote_registry::without_quotations;
use crate::content::audit::field;

/// Describes the result of a check in one line.
pub(crate) fn describe(result: &Comparison) -> String {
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
    pub(crate) async fn check(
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

struct Check<'a> {
    rule: &'a Route,
    listener: mpsc::Sender<Finding>,
    result: Comparison,
}

impl Check<'_> {
    async fn repositories(&mut self) -> Result<(), Error> {
        let rule = self.rule;
        let globs = rule.config.repositories.iter();
        let (patterns, named): (Vec<_>, Vec<_>) =
            globs.partition(|it| it.as_str().contains(['*', '?']));
        let named = BTreeSet::from_iter(named.iter().map(|it| it.as_str().to_owned()));
        let mut listed = BTreeSet::new();
        if !patterns.is_empty() {
            listed.extend(rule.source().repositories().await?);
        }
        for pattern in patterns {
            // A catalog omits what the account may not read.
            if !rule.is_push() && !listed.iter().any(|name| pattern.matches(name)) {
                let reason = "the source lists no such repository; check the account's access";
                self.unchecked(pattern.as_str(), reason.to_owned()).await;
            }
        }
        for name in named.union(&listed) {
            match self.repository(name).await {
                Ok(()) => {}
                // Distribution's catalog includes repositories that have no tag list.
                Err(Error::Remote(error)) if error.is_not_found() && listed.contains(name) => {}
                Err(error) => self.failed(name, error).await?,
            }
        }
        Ok(())
    }

    async fn repository(&mut self, name: &str) -> Result<(), Error> {
        let rule = self.rule;
        let Some(mut pair) = rule.pair(name)? else {
            return Ok(());
        };
        pair.tags = Some(rule.source().tags(&pair.source).await?);
        let mut examiner = Examiner::new(rule, &pair);
        let mut pinned = BTreeSet::new();
        for tag in pair.tags.iter().flatten() {
            if rule.config.selects(tag) {
                self.image(&mut examiner, &pair, Reference::Tag(tag.clone()))
                    .await?;
                pinned.extend(rule.earlier_digests(&pair, tag)?);
            }
        }
        let mut last = (rule.is_push() && !rule.config.filters_tags()).then(String::new);
        while let Some(after) = last {
            let digests;
            (digests, last) = inventory::untagged(rule, &pair, &after, 0)?;
            pinned.extend(digests);
            tokio::task::yield_now().await;
        }
        for digest in pinned {
            self.image(&mut examiner, &pair, Reference::Digest(digest))
                .await?;
        }
        Ok(())
    }

    async fn image(
        &mut self,
        examiner: &mut Examiner<'_>,
        pair: &Pair,
        reference: Reference,
    ) -> Result<(), Error> {
        self.rule.local.check_current()?;
        let name = pair.describe(&reference);
        match examiner.examine(&reference).boxed().await {
            Ok(Verdict::NotAnImage) => {}
            Ok(Verdict::Same) => self.result.images += 1,
            Ok(Verdict::Differs(reason)) => {
                self.result.images += 1;
                self.result.differences += 1;
                self.report("differs", &name, reason).await;
            }
            Err(error) => self.failed(&name, error).await?,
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
