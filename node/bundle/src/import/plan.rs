//! Compares one entry of a bundle with the registry. Writes nothing.

use std::rc::Rc;

use bytes::Bytes;
use roadstead_proto::digest_tag::{cosign_subject, lists_signatures};
use roadstead_proto::{Digest, Reference, Tag};
use roadstead_remote::image::attachments::{Action, Powers, Side};
use roadstead_remote::image::{Update, attachments};
use roadstead_remote::sites::history::{Attachment, History};
use roadstead_remote::sites::{Question, TagTimes};
use roadstead_remote::{Document, Head, optional};

use super::Importer;
use super::gate::Substitutes;
use crate::contents::Entry;
use crate::layout::images::Image;
use crate::retention::is_kept_again;
use crate::{Error, Status, unthrottled};

/// What one step has to do.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) put: Option<(Reference, Rc<Document>, Option<TagTimes>)>,
    /// The config of a manifest with merged signatures.
    pub(crate) config: Option<(Digest, Bytes)>,
    /// Whether the registry has the manifest, but has lost a blob.
    pub(crate) is_damaged: bool,
    /// Whether the registry lacks the tag.
    pub(crate) is_new: bool,
    /// Whether the tag would leave another image.
    pub(crate) moves_tag: bool,
    /// Why the tag is not set.
    pub(crate) withheld: Option<Status>,
    /// Whether it is an attachment that the site has deleted, as a whole or in part.
    pub(crate) is_left_out: bool,
}

fn check_movable(tag: &Tag, head: &Head) -> Result<(), Error> {
    if head.state.as_ref().is_some_and(|state| state.is_immutable) {
        let reason = format!("the tag {tag} is immutable, and has another image");
        return Err(Error::Image(reason));
    }
    Ok(())
}

impl<'a> Importer<'a> {
    pub(crate) async fn resolve(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        match optional(unthrottled(|| self.client.resolve_target(&self.name, reference)).await) {
            // The response to `HEAD` does not say which permission is missing.
            Err(error) if error.is_denied() => self.check_push().await.and(Err(error.into())),
            head => Ok(head?),
        }
    }

    pub(crate) async fn check_push(&self) -> Result<(), Error> {
        let check = || unthrottled(|| self.client.check_push(&self.name));
        self.may_push.get_or_try_init(check).await?;
        Ok(())
    }

    pub(crate) fn document(&self, step: &Entry) -> Result<&'a Rc<Document>, Error> {
        let document = self.bundle.manifests.get(&step.digest);
        document.ok_or_else(|| Error::Image(format!("the layout lacks {}", step.digest)))
    }

    /// Returns whether retention spares an image, which the registry need not have.
    pub(crate) async fn is_protected(&self, root: &Entry) -> Result<bool, Error> {
        let reference = Reference::Digest(root.digest.clone());
        if let Some(head) = self.resolve(&reference).await? {
            return Ok(head.state.is_some_and(|state| state.is_protected));
        }
        for digest in self.document(root)?.children().chain([&root.digest]) {
            let ask = || self.client.ask_gate(Question::InUse, &self.name, digest);
            if unthrottled(ask).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the site has replaced this image. The sender's time cannot tell, because a
    /// repeated push renews it.
    async fn was_replaced(&self, tag: &Tag, digest: &Digest) -> Result<bool, Error> {
        Ok(unthrottled(|| self.client.has_replaced(&self.name, tag, digest)).await?)
    }

    /// Returns whether retention removed an absent tag and would again, or removed its replacement.
    async fn has_expired(&self, tag: &Tag, step: &Entry) -> Result<bool, Error> {
        let ask = || {
            self.client
                .has_expired(&self.name, tag, &step.digest, step.push_time)
        };
        let (has_expired, was_replaced) =
            tokio::join!(unthrottled(ask), self.was_replaced(tag, &step.digest));
        if !has_expired? {
            return was_replaced;
        }
        Ok(!is_kept_again(&self.arrivals.retention, step) && !self.is_protected(step).await?)
    }

    /// Compares an attachment of the bundle with the site's. Returns the site's list too.
    pub(crate) async fn compare(
        &self,
        attachment: &Attachment,
        offered: Option<&Document>,
        head: Option<&Head>,
    ) -> Result<(attachments::Plan, Side, Option<Document>), Error> {
        let (client, name, mut list) = (self.client, &self.name, None);
        if head.is_some() && attachment.is_list() {
            list = Some(unthrottled(|| client.manifest(name, &attachment.reference)).await?);
        }
        let history = unthrottled(|| client.history(name, attachment)).await?;
        let target = Side::new(head, list.as_ref(), history);
        let source = offered.map_or_default(|it| {
            let list = attachment.is_list().then_some(it);
            Side::offering(&it.digest, list, History::default())
        });
        let may = Powers {
            forces: self.options.is_forced,
            ..Powers::default()
        };
        Ok((attachments::Plan::of(&source, &target, may), target, list))
    }

    /// Returns whether the site has deleted an attachment that is not a list.
    async fn leaves_out(
        &self,
        step: &Entry,
        attachment: Option<Attachment>,
    ) -> Result<bool, Error> {
        let Some(attachment) = attachment else {
            return Ok(false);
        };
        let (plan, ..) = self
            .compare(&attachment, Some(self.document(step)?), None)
            .await?;
        Ok(plan.has(Action::LeaveOut))
    }

    /// Merges the bundle's list of signatures with another one that the site has, or has had.
    async fn plan_list(
        &self,
        step: &Entry,
        (tag, attachment): (&Tag, Attachment),
        head: Option<&Head>,
        times: Option<TagTimes>,
    ) -> Result<Plan, Error> {
        let document = self.document(step)?;
        let (actions, _, existing) = self.compare(&attachment, Some(document), head).await?;
        let (reference, is_left_out) = (attachment.reference, actions.has(Action::LeaveOut));
        let mut plan = Plan {
            is_left_out,
            withheld: (is_left_out && !actions.has(Action::Copy)).then_some(Status::Unchanged),
            ..Plan::default()
        };
        plan.put = Some(match actions.update(existing.as_ref(), document)? {
            Update::Either | Update::Keep => return Ok(plan),
            Update::Replace => (
                reference,
                Rc::clone(document),
                times.filter(|_| head.is_none()),
            ),
            Update::Merge(merged) => {
                plan.config = Some((merged.config_digest, merged.config));
                (reference, Rc::new(merged.document), None)
            }
        });
        head.map_or(Ok(()), |head| check_movable(tag, head))?;
        plan.is_new = head.is_none();
        plan.moves_tag = head.is_some();
        Ok(plan)
    }

    /// Returns what the registry would get in place of each attachment that is not imported whole.
    pub(crate) async fn substitutes(&self, image: &Image) -> Result<Substitutes, Error> {
        let mut substitutes = Substitutes::new();
        for step in &image.steps {
            let document = self.bundle.manifests.get(&step.digest);
            let is_list = step
                .tag
                .as_ref()
                .is_some_and(|tag| lists_signatures(tag.as_str()));
            if document.is_some_and(|document| is_list || document.manifest.subject.is_some()) {
                let plan = self.plan(step).await?;
                if plan.is_left_out || plan.withheld.is_some() {
                    let document = plan.put.map(|(_, document, _)| document);
                    substitutes.insert(step.digest.clone(), document);
                }
            }
        }
        Ok(substitutes)
    }

    pub(crate) async fn plan_manifest(&self, step: &Entry) -> Result<Plan, Error> {
        let (reference, document) = (Reference::Digest(step.digest.clone()), self.document(step)?);
        let head = self.resolve(&reference).await?;
        let subject = document.manifest.subject.as_ref();
        let referrer = subject.map(|it| Attachment::referrer(&step.digest, &it.digest));
        if head.is_none() && Box::pin(self.leaves_out(step, referrer)).await? {
            return Ok(Plan {
                is_left_out: true,
                ..Plan::default()
            });
        }
        // A copy's manifests must not count as newly pushed.
        let times = self.bundle.contents.as_ref().map(|_| TagTimes::FORCED);
        Ok(Plan {
            put: head
                .is_none()
                .then(|| (reference, Rc::clone(document), times)),
            is_damaged: head.as_ref().is_some_and(Head::is_damaged),
            ..Plan::default()
        })
    }

    pub(crate) async fn plan(&self, step: &Entry) -> Result<Plan, Error> {
        let Some(tag) = &step.tag else {
            return self.plan_manifest(step).await;
        };
        let (reference, is_forced) = (Reference::Tag(tag.clone()), self.options.is_forced);
        let document = Rc::clone(self.document(step)?);
        let times = step.tag_time.map(|time| TagTimes {
            tag: if is_forced { u64::MAX } else { time },
            push: step.push_time,
        });
        let withhold = |status| Plan {
            withheld: Some(status),
            ..Plan::default()
        };
        let is_cosign = cosign_subject(tag.as_str()).is_some();
        let head = self.resolve(&reference).await?;
        let is_new = head.is_none();
        let follows_history = times.is_some() && !is_forced && !is_cosign;
        let is_present = head.as_ref().is_some_and(|it| it.digest == step.digest);
        let mut attachment = Attachment::tag(tag).filter(|_| !is_present);
        if let Some(list) = attachment.take_if(|it| it.is_list()) {
            return Box::pin(self.plan_list(step, (tag, list), head.as_ref(), times)).await;
        }
        if Box::pin(self.leaves_out(step, attachment)).await? {
            return Ok(Plan {
                is_left_out: true,
                ..withhold(Status::Unchanged)
            });
        }
        match head {
            None if follows_history && Box::pin(self.has_expired(tag, step)).await? => {
                return Ok(withhold(Status::Expired));
            }
            None => {}
            Some(head) if head.digest == step.digest => {
                // Without its later time, the tag could lose to a bundle from in between.
                let state = head.state.as_deref().filter(|it| it.stores_push_time);
                let is_repushed = state.is_some_and(|it| step.push_time > it.push_time);
                return Ok(Plan {
                    put: is_repushed.then_some((reference, document, times)),
                    is_damaged: head.is_damaged(),
                    ..Plan::default()
                });
            }
            Some(head) if self.bundle.originals.get(&step.digest) == Some(&head.digest) => {
                return Ok(withhold(Status::Unchanged));
            }
            Some(head) => {
                let theirs = (head.tag_time, &head.digest);
                // A cache knows only when it fetched a tag, which may have been set long before.
                let is_dated = head.state.as_ref().is_some_and(|it| it.push_time.is_some());
                let may_be_older = step.push_time.is_none() && is_dated && !is_forced;
                if times.is_some_and(|it| may_be_older || theirs > (Some(it.tag), &step.digest))
                    || (follows_history && self.was_replaced(tag, &step.digest).await?)
                {
                    // Deployments may pin the digest, and later increments may omit its blobs.
                    return Ok(Plan {
                        withheld: Some(Status::Kept),
                        ..self.plan_manifest(step).await?
                    });
                }
                check_movable(tag, &head)?;
            }
        }
        Ok(Plan {
            put: Some((reference, document, times)),
            is_new,
            moves_tag: !is_new,
            ..Plan::default()
        })
    }
}
