//! Finds the first reason why a target cannot serve an image as its source does.

use std::collections::HashSet;
use std::sync::Mutex;

use futures::FutureExt;
use futures::future::try_join_all;
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{Digest, Reference};
use roadstead_remote::image::attachments::{Action, keys_of};
use roadstead_remote::image::{Link, Role, Step, Walk};
use roadstead_remote::sites::Question;
use roadstead_remote::sites::history::Attachment;
use roadstead_remote::{Document, Head};

use crate::Error;
use crate::compare::Need;
use crate::compare::differences::LEFT_OUT;
use crate::copy::ImageCopy;
use crate::copy::copier::{Copier, Pair, site_has};
use crate::limits::QUESTIONS_AT_ONCE;
use crate::rule::route::Route;

const RUN: &str = "run the rule";

pub(super) enum Verdict {
    /// The source does not serve it, or it is examined under another name.
    NotAnImage,
    Same,
    Differs(String),
}

/// Examines the images of one repository.
pub(super) struct Examiner<'a> {
    rule: &'a Route,
    pair: &'a Pair,
    served_blobs: Mutex<HashSet<Digest>>,
}

/// Returns why a tag or an untagged image is not the source's.
fn mismatch(source: &Head, target: Option<&Head>, has_expired: bool) -> Option<String> {
    Some(match target {
        Some(target) if target.digest == source.digest => return None,
        Some(target) if target.state.as_ref().is_some_and(|it| it.is_immutable) => format!(
            "the target has {} instead, and the tag is immutable; lift that rule at the site with the wrong image, and push the right one there",
            target.digest
        ),
        Some(target) if source.tag_time.is_some() && target.tag_time > source.tag_time => format!(
            "the target has a later push, {}; push the right image to the source",
            target.digest
        ),
        Some(target) => format!("the target has {} instead; {RUN}", target.digest),
        None if has_expired => {
            "the target's retention has removed it; to keep it, restore it from the target's trash"
                .to_owned()
        }
        None => format!("the target lacks it; {RUN}"),
    })
}

impl<'a> Examiner<'a> {
    pub(super) fn new(rule: &'a Route, pair: &'a Pair) -> Self {
        Self {
            rule,
            pair,
            served_blobs: Mutex::default(),
        }
    }

    pub(super) async fn examine(
        &self,
        reference: &Reference,
        need: Option<Need>,
    ) -> Result<Verdict, Error> {
        let (source, target, pair) = (self.rule.source(), self.rule.target(), self.pair);
        let Some(head) = source.resolve(&pair.source, reference).await? else {
            return Ok(Verdict::NotAnImage);
        };
        let digest = &head.digest;
        let is_covered = match (need, reference) {
            (Some(Need::Subject(subject)), _) => !self.rule.target_has(pair, &subject).await?,
            // Cosign's tags are examined with their image, unless that is in another repository.
            (_, Reference::Tag(tag)) if let Some(subject) = cosign_subject(tag.as_str()) => {
                !self.rule.target_has(pair, &subject).await?
                    && site_has(source, &pair.source, &subject).await?
            }
            (None, _) => {
                let copier = Copier::of_rule(self.rule, true);
                let copy = ImageCopy::new(&copier, pair);
                copy.is_left_to_index(reference).boxed().await?
            }
            _ => false,
        };
        if is_covered {
            return Ok(Verdict::NotAnImage);
        }
        let found = self.difference(reference, &head).boxed().await;
        let is_forbidden = matches!(&found, Err(Error::Remote(error)) if error.is_forbidden());
        // The rule cannot read or copy a withdrawn image, and no client needs it.
        if (is_forbidden || matches!(found, Ok(Some(_))))
            && source
                .confirms(Question::Blocked, &pair.source, digest)
                .await?
        {
            return Ok(Verdict::NotAnImage);
        }
        if (is_forbidden || matches!(found, Ok(None)))
            && !matches!(reference, Reference::Tag(tag) if Attachment::tag(tag).is_some())
            && let Some(reason) = target.why_stopped(&pair.target, digest).await?
        {
            return Ok(match source.why_stopped(&pair.source, digest).await? {
                Some(_) => found.map(|_| Verdict::Same)?,
                None => Verdict::Differs(format!("pulls at the target are {reason}")),
            });
        }
        Ok(found?.map_or(Verdict::Same, Verdict::Differs))
    }

    async fn difference(
        &self,
        reference: &Reference,
        head: &Head,
    ) -> Result<Option<String>, Error> {
        let (target, name) = (self.rule.target(), &self.pair.target);
        let present = target.resolve(name, reference).await?;
        let has_expired = match reference {
            Reference::Tag(tag) if Attachment::tag(tag).is_some() => {
                return self.missing_part(reference.clone()).await;
            }
            Reference::Tag(tag) if present.is_none() => {
                let push_time = head.state.as_ref().and_then(|it| it.push_time);
                target
                    .has_expired(name, tag, &head.digest, push_time)
                    .await?
            }
            _ => false,
        };
        if let Some(reason) = mismatch(head, present.as_ref(), has_expired) {
            return Ok(Some(reason));
        }
        self.missing_part(Reference::Digest(head.digest.clone()))
            .await
    }

    async fn missing_part(&self, root: Reference) -> Result<Option<String>, Error> {
        let (source, target, pair) = (self.rule.source(), self.rule.target(), self.pair);
        let mut walk = Walk::new(root, 0);
        while let Some(step) = walk.next_step() {
            match step {
                Step::Read(link) => {
                    let Some(offered) = self.offered(&link.reference).await? else {
                        continue;
                    };
                    match self.counterpart(&link, offered).await? {
                        Some(mut document) => {
                            let copier = Copier::of_rule(self.rule, true);
                            let copy = ImageCopy::new(&copier, pair);
                            let skipped = copy.omit_platforms(&mut document).await?;
                            walk.enter(link, document)?;
                            walk.skip_children(&skipped);
                        }
                        None => return self.explain(&link.reference, &link.role).await.map(Some),
                    }
                }
                Step::Store(link, document) => {
                    if let Some(blob) = self.missing_blob(&document).await? {
                        return Ok(Some(format!(
                            "the blob {blob} is missing or damaged at the target; verify the target's store, and {RUN}"
                        )));
                    }
                    let subject = &document.digest;
                    let referrers = source.referrers(&pair.source, subject).await?;
                    if !referrers.is_empty() {
                        let listed = HashSet::<Digest>::from_iter(
                            target.referrers(&pair.target, subject).await?,
                        );
                        if let Some(unlisted) = referrers.iter().find(|it| !listed.contains(it)) {
                            let role = Role::AttachedTo(subject.clone());
                            return self
                                .explain(&Reference::Digest(unlisted.clone()), &role)
                                .await
                                .map(Some);
                        }
                    }
                    let may_exist = |tag: &_| pair.tags.iter().all(|tags| tags.contains(tag));
                    walk.attach(subject, link.depth, referrers, may_exist);
                }
                Step::Finish(_) => {}
            }
        }
        Ok(None)
    }

    async fn offered(&self, reference: &Reference) -> Result<Option<Document>, Error> {
        let digest = match reference {
            Reference::Digest(digest) => Some(digest.clone()),
            Reference::Tag(_) => {
                let head = self
                    .rule
                    .source()
                    .resolve(&self.pair.source, reference)
                    .await?;
                head.map(|it| it.digest)
            }
        };
        let Some(digest) = digest else {
            return Ok(None);
        };
        let copier = Copier::of_rule(self.rule, true);
        ImageCopy::new(&copier, self.pair).document(&digest).await
    }

    /// Returns the target's manifest if it is the offered one, or a list with all its signatures.
    async fn counterpart(&self, link: &Link, offered: Document) -> Result<Option<Document>, Error> {
        let (target, name) = (self.rule.target(), &self.pair.target);
        let is_list = link
            .tag()
            .and_then(Attachment::tag)
            .is_some_and(|it| it.is_list());
        let keys = |list: &Document| keys_of(list.digest.as_str(), &list.body);
        Ok(match target.resolve(name, &link.reference).await? {
            Some(head) if head.digest == offered.digest => Some(offered),
            Some(head) if is_list => {
                let present = target.manifest(name, &head.digest).await?;
                present.filter(|list| keys(list).is_superset(&keys(&offered)))
            }
            _ => None,
        })
    }

    async fn explain(&self, part: &Reference, role: &Role) -> Result<String, Error> {
        let attachment = match (part, role) {
            (Reference::Tag(tag), _) => Attachment::tag(tag),
            (Reference::Digest(digest), Role::AttachedTo(subject)) => {
                Some(Attachment::referrer(digest, subject))
            }
            _ => None,
        };
        let Some(attachment) = attachment else {
            return Ok(format!("the target lacks its manifest {part}; {RUN}"));
        };
        let copier = Copier::of_rule(self.rule, true);
        let copy = ImageCopy::new(&copier, self.pair);
        let plan = copy.compare_now(&attachment).boxed().await?.plan;
        let remedy = if plan.has(Action::LeaveOut) {
            LEFT_OUT
        } else {
            RUN
        };
        Ok(format!(
            "the target lacks all or part of the attachment {part}; {remedy}"
        ))
    }

    async fn missing_blob(&self, document: &Document) -> Result<Option<Digest>, Error> {
        let (source, target, pair) = (self.rule.source(), self.rule.target(), self.pair);
        let blobs = Vec::from_iter(
            document
                .blobs()
                .filter(|it| !lock(&self.served_blobs).contains(it.0)),
        );
        for batch in blobs.chunks(QUESTIONS_AT_ONCE) {
            let mut reads = Vec::new();
            for (digest, blob) in batch {
                reads.push(target.serves_blob(&pair.target, digest, blob.size));
            }
            for (&(digest, blob), is_served) in batch.iter().zip(try_join_all(reads).await?) {
                if is_served {
                    lock(&self.served_blobs).insert(digest.clone());
                } else if !blob.is_optional || source.has_blob(&pair.source, digest).await? {
                    return Ok(Some(digest.clone()));
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::Algorithm;

    use super::*;

    #[test]
    fn a_tag_differs_for_the_reason_that_a_run_would_act_on() {
        let head = |content: &[u8], time| Head::new(Algorithm::Sha256.digest(content), "", time);
        let source = head(b"a", Some(2));
        assert_eq!(mismatch(&source, Some(&head(b"a", Some(3))), false), None);
        for (target, has_expired, reason) in [
            (None, false, RUN),
            (None, true, "retention"),
            (Some(head(b"b", None)), false, RUN),
            (Some(head(b"b", Some(1))), false, RUN),
            (Some(head(b"b", Some(3))), false, "later push"),
        ] {
            let found = mismatch(&source, target.as_ref(), has_expired).unwrap();
            assert!(found.contains(reason), "{found}");
        }
    }
}
