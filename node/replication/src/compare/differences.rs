//! Raises a condition for each image whose state at the target may surprise an operator.

use std::collections::BTreeMap;

use roadstead_base::conditions::catalog::REPLICATION_FAILING;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::Reference;
use roadstead_proto::rpc::replication::Change;
use roadstead_remote::image::attachments::Action;
use roadstead_remote::sites::Question;
use roadstead_remote::sites::history::{Attachment, Standing};

use crate::Error;
use crate::copy::ImageCopy;
use crate::copy::copier::{Outcome, Pair};
use crate::limits::DIFFERENCES_MAX;
use crate::workers::pass::Pass;

pub(crate) const LEFT_OUT: &str = "a signature or other attachment was deleted at the target, so it is not \
                        copied; to undo that, run `roadstead trash restore` there, attach it there, \
                        or set `force: true` in the rule";

/// An attachment that was left out or deleted. An image that the target has kept is its own referrer, and
/// a tag that it has kept is attached to its image.
#[derive(Clone)]
pub(crate) struct Difference {
    pair: Pair,
    attachment: Attachment,
    /// The cause and the remedy of its condition, once it has been confirmed.
    condition: Option<(String, String)>,
}

/// By the name at the target.
pub(crate) type Differences = BTreeMap<String, Difference>;

impl Pass<'_> {
    /// Notes a possible difference. Returns `false` if this pass has already found it.
    pub(crate) fn suspect(&self, pair: &Pair, attachment: Attachment) -> bool {
        let name = pair.describe(&attachment.reference);
        let difference = Difference {
            pair: Pair::new(pair.source.clone(), pair.target.clone()),
            attachment,
            condition: None,
        };
        lock(&self.tally)
            .differences
            .insert(name, difference)
            .is_none()
    }

    pub(crate) async fn note_left_out(
        &self,
        pair: &Pair,
        attachment: Attachment,
    ) -> Result<(), Error> {
        let name = attachment.reference.clone();
        match self.suspect(pair, attachment) {
            true => {
                self.conclude(pair, &name, Ok(Outcome::Kept(LEFT_OUT)))
                    .await
            }
            false => Ok(()),
        }
    }

    /// Checks what this pass has found, and after a reconciliation what earlier ones have found.
    pub(crate) async fn settle_differences(&self, rechecks_all: bool) -> Result<(), Error> {
        let mut suspects = std::mem::take(&mut lock(&self.tally).differences);
        if rechecks_all {
            suspects.extend(lock(&self.rule.differences).clone());
        } else if suspects.is_empty() {
            return Ok(());
        }
        for (name, mut difference) in suspects {
            difference.condition = match self.explain(&difference).await {
                Ok(condition) => condition,
                Err(error) => {
                    self.note(name, Err(error)).await?;
                    continue;
                }
            };
            if let Some((cause, remedy)) = &difference.condition {
                let change = Change {
                    target: name.clone(),
                    error: format!("{cause}; {remedy}"),
                    ..Change::default()
                };
                self.report("warn", change).await;
            }
            let mut known = lock(&self.rule.differences);
            match difference.condition {
                _ if self.is_dry_run() => {}
                None => drop(known.remove(&name)),
                Some(_) if known.len() < DIFFERENCES_MAX => drop(known.insert(name, difference)),
                Some(_) => {}
            }
        }
        let mut found = Found::default();
        for Difference {
            pair,
            attachment,
            condition,
        } in lock(&self.rule.differences).values()
        {
            let (cause, remedy) = condition.clone().unwrap_or_default();
            let condition = found.add(&REPLICATION_FAILING, CLUSTER, cause);
            condition.key = format!(
                "{} {}@{}",
                self.rule.config.name, pair.target, attachment.subject
            );
            condition.remedy = remedy;
        }
        self.rule.raise("differences", found);
        Ok(())
    }

    async fn explain_refusal(
        &self,
        pair: &Pair,
        tag: &Attachment,
    ) -> Result<Option<(String, String)>, Error> {
        let (rule, name) = (self.rule, &tag.reference);
        let head = rule.target().resolve(&pair.target, name).await?;
        let state = head
            .filter(|it| it.digest == tag.subject)
            .and_then(|it| it.state)
            .unwrap_or_default();
        let is_used = || {
            rule.target()
                .confirms(Question::InUse, &pair.target, &tag.subject)
        };
        let (reason, remedy) = match () {
            () if rule.source().resolve(&pair.source, name).await?.is_some() => return Ok(None),
            () if state.is_immutable => (
                "is immutable",
                "lift the immutability rule at the target until the deletion has arrived",
            ),
            // An image in use has a condition of its own.
            () if state.is_protected && !is_used().await? => (
                "was restored recently, or an in-use source is silent",
                "run `roadstead image delete` for it at the target",
            ),
            () => return Ok(None),
        };
        let (rule, image) = (&rule.config.name, pair.describe(name));
        Ok(Some((
            format!(
                "the target of replication rule `{rule}` keeps {image}, which was deleted at the source, because it {reason}"
            ),
            format!("{remedy}, or restore the tag from the source's trash"),
        )))
    }

    async fn explain(&self, difference: &Difference) -> Result<Option<(String, String)>, Error> {
        let Difference {
            pair, attachment, ..
        } = difference;
        let (rule, subject) = (self.rule, &attachment.subject);
        if matches!(&attachment.reference, Reference::Tag(tag) if Attachment::tag(tag).is_none()) {
            return self.explain_refusal(pair, attachment).await;
        }
        let is_image = attachment.reference == Reference::Digest(subject.clone());
        let target = |question| rule.target().confirms(question, &pair.target, subject);
        let question = if is_image {
            Question::InUse
        } else {
            Question::Unsigned
        };
        if !target(question).await? || target(Question::Blocked).await? {
            return Ok(None);
        }
        let (name, image) = (&rule.config.name, format!("{}@{subject}", pair.target));
        let block = format!("run `roadstead image block {image} --reason TEXT` at the target");
        if is_image {
            let source = rule.source().history(&pair.source, attachment).await?;
            let is_deleted = source.is_dropped_by_client && source.image != Standing::Kept;
            return Ok((is_deleted && rule.target_has(pair, subject).await?).then(|| {
                (
                    format!("the target of replication rule `{name}` runs {image}, which was deleted at the source"),
                    format!("replace it in the workloads, or to withdraw it now, {block}"),
                )
            }));
        }
        let comparison = ImageCopy::new(&self.copier, pair)
            .compare_now(attachment)
            .await?;
        let (state, site) = if comparison.plan.has(Action::LeaveOut) {
            ("refuses", "target")
        } else if target(Question::InUse).await? {
            ("runs but refuses", "source")
        } else {
            return Ok(None);
        };
        Ok(Some((
            format!(
                "the target of replication rule `{name}` {state} {image}, because its signature was deleted at the {site}"
            ),
            format!(
                "restore the signature from the trash there, or sign the image there; if it must stay refused, {block}"
            ),
        )))
    }
}
