//! Gathers what both sites know of an attachment, and carries out the plan for it.

use futures::{FutureExt, StreamExt, stream};
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::manifests::attachments::former_values;
use roadstead_remote::image::attachments::{Action, Plan, Powers, Side, keys_of};
use roadstead_remote::image::{Rewritten, Update};
use roadstead_remote::sites::TagTimes;
use roadstead_remote::sites::history::{Attachment, History, Standing};
use roadstead_remote::{Document, Head};

use super::ImageCopy;
use crate::Error;
use crate::limits::HISTORY_MAX;
use crate::rule::route::Route;
use crate::site::RuleSite;

pub(crate) struct Comparison {
    pub(crate) plan: Plan,
    /// The lists of the source and of the target.
    offered: Option<Document>,
    present: Option<Document>,
}

async fn history(
    site: &dyn RuleSite,
    name: &RepositoryName,
    attachment: &Attachment,
    own: Option<&Head>,
) -> Result<History, Error> {
    // Other products report no state, and would count the question as a pull.
    if own.is_some_and(|head| head.state.is_none()) {
        return Ok(History::default());
    }
    site.history(name, attachment).await
}

/// Finds out what has become of an image at a site that does not report that.
async fn standing(
    site: &dyn RuleSite,
    name: &RepositoryName,
    image: &Digest,
) -> Result<Standing, Error> {
    Ok(
        match site.resolve(name, &Reference::Digest(image.clone())).await {
            // A site may refuse a manifest until it has its signature.
            Err(Error::Remote(error)) if error.is_forbidden() => Standing::Kept,
            Ok(Some(head)) if head.state.as_ref().is_some_and(|it| it.is_needed) => Standing::Kept,
            found => found?.map_or(Standing::Absent, |_| Standing::Dropped),
        },
    )
}

impl ImageCopy<'_> {
    pub(crate) async fn compare_now(&self, attachment: &Attachment) -> Result<Comparison, Error> {
        let source = self.at_source(&attachment.reference).await?;
        let target = self.at_target(&attachment.reference).await?;
        self.compare(attachment, source.as_ref(), target.as_ref())
            .await
    }

    pub(crate) async fn compare(
        &self,
        attachment: &Attachment,
        source: Option<&Head>,
        target: Option<&Head>,
    ) -> Result<Comparison, Error> {
        let (mut offered, mut present, pair) = (None, None, self.pair);
        if let Some(head) = source.filter(|_| attachment.is_list()) {
            offered = Some(
                self.document(&head.digest)
                    .await?
                    .ok_or(Error::ListChanged)?,
            );
        }
        if let Some(head) = target.filter(|_| attachment.is_list()) {
            let list = self.copier.target.manifest(&pair.target, &head.digest);
            present = Some(list.await?.ok_or(Error::ListChanged)?);
        }
        let side = |head, list: &Option<Document>, history| Side::new(head, list.as_ref(), history);
        let mut ours = side(source, &offered, History::default());
        let mut theirs = side(target, &present, History::default());
        let mut may = Powers::default();
        if let Some(rule) = self.copier.rule {
            let found = history(rule.target(), &pair.target, attachment, target);
            theirs = side(target, &present, found.await?);
            // A first copy needs nothing more.
            if !theirs.history.traces.is_empty() {
                let found = history(rule.source(), &pair.source, attachment, source);
                ours = side(source, &offered, found.await?);
                let (deletes, replaces) =
                    (rule.config.deletes, offered.is_some() && present.is_some());
                if (deletes || replaces)
                    && self
                        .prepare_deletion(rule, attachment, target, [&mut ours, &mut theirs])
                        .await?
                {
                    (may.deletes, may.replaces) = (deletes, replaces);
                }
                may.forces = rule.config.forces;
            }
        }
        Ok(Comparison {
            plan: Plan::of(&ours, &theirs, may),
            offered,
            present,
        })
    }

    /// Adds the facts that a deletion needs. Returns `false` if the rule must not delete this.
    async fn prepare_deletion(
        &self,
        rule: &Route,
        Attachment { reference, subject }: &Attachment,
        target: Option<&Head>,
        [ours, theirs]: [&mut Side; 2],
    ) -> Result<bool, Error> {
        let (source_name, name) = (&self.pair.source, &self.pair.target);
        let is_deletion = match target {
            None => false,
            Some(head) if !rule.is_push() && rule.is_imported(name, &head.digest)? => {
                return Ok(false);
            }
            Some(_) if rule.is_push() => false,
            // A source without records has deleted what it once had and now lacks.
            Some(head) => {
                // For a copy that names no rule, the lack of a push time shows that it came from another product.
                let is_undated = head.state.as_ref().is_none_or(|it| it.push_time.is_none());
                let is_copy = head.is_replica() && (ours.digest.is_none() || is_undated);
                !ours.history.is_complete
                    && rule.has_seen(name, reference)?.unwrap_or(is_copy)
                    && (ours.digest.is_some()
                        || rule.source().lacks(source_name, reference, None).await?)
            }
        };
        if is_deletion || !ours.history.is_complete && !ours.history.traces.is_empty() {
            ours.history.image = standing(rule.source(), source_name, subject).await?;
        }
        if !theirs.history.is_complete {
            theirs.history.image = standing(rule.target(), name, subject).await?;
        }
        if is_deletion {
            ours.presume_deleted(theirs);
        }
        Ok(true)
    }

    /// Returns whether a referrer that the target lacks has been deleted, at either site.
    pub(super) async fn leaves_out(&self, referrer: Attachment) -> Result<bool, Error> {
        if self.copier.rule.is_none_or(|rule| rule.config.forces) {
            return Ok(false);
        }
        let Some(source) = self.at_source(&referrer.reference).await? else {
            return Ok(true);
        };
        let comparison = self.compare(&referrer, Some(&source), None).await?;
        let is_left_out = comparison.plan.has(Action::LeaveOut);
        lock(&self.findings)
            .left_out
            .extend(is_left_out.then_some(referrer));
        Ok(is_left_out)
    }

    /// Copies one of cosign's tags. Returns `false` if the later push wins, as for any other tag.
    pub(super) async fn merge(
        &self,
        attachment: Attachment,
        source: &Head,
        target: Option<&Head>,
        (mut times, is_target_newer): (TagTimes, bool),
        depth: usize,
    ) -> Result<bool, Error> {
        let comparison = self.compare(&attachment, Some(source), target).await?;
        let Comparison {
            plan,
            offered,
            present,
        } = comparison;
        let is_left_out = plan.has(Action::LeaveOut);
        lock(&self.findings)
            .left_out
            .extend(is_left_out.then(|| attachment.clone()));
        let reference = &attachment.reference;
        let update = match &offered {
            Some(list) => plan.update(present.as_ref(), list)?,
            None if is_left_out => Update::Keep,
            // The source has deleted the target's SBOM, so that is not newer any more.
            None if plan.has(Action::Delete) => Update::Replace,
            None => return Ok(false),
        };
        match update {
            Update::Either => return Ok(is_target_newer),
            Update::Keep => {}
            Update::Replace => {
                let stored = self.store(&source.digest, depth, Some(times)).await?;
                let document = self.required(&source.digest, stored).await?;
                if is_target_newer {
                    times.tag = TagTimes::FORCED.tag;
                }
                self.check_unchanged(reference, target).await?;
                self.put(reference, &document, times).await?;
            }
            Update::Merge(merged) => {
                if let Some(list) = &offered {
                    self.blobs(list).await?;
                }
                self.put_list(reference, target, merged).await?;
            }
        }
        Ok(true)
    }

    /// Removes some of the signatures in the target's list.
    pub(crate) async fn shorten(
        &self,
        attachment: &Attachment,
        target: &Head,
        comparison: &Comparison,
    ) -> Result<(), Error> {
        if let Some(list) = &comparison.present
            && let Update::Merge(rest) = comparison.plan.update(Some(list), list)?
        {
            self.put_list(&attachment.reference, Some(target), rest)
                .await?;
        }
        Ok(())
    }

    /// Puts back what a rule has deleted at the target, from this site's trash. Returns `false` if
    /// that no longer has it.
    pub(crate) async fn restore(
        &self,
        rule: &Route,
        attachment: &Attachment,
        target: Option<&Head>,
        Comparison { plan, present, .. }: &Comparison,
    ) -> Result<bool, Error> {
        let (pair, reference) = (self.pair, &attachment.reference);
        let local = rule.local_name(pair);
        let values = match reference {
            Reference::Digest(digest) => vec![digest.clone()],
            Reference::Tag(tag) => (rule.local)
                .read(|view| former_values(view, local.as_str(), tag.as_str(), HISTORY_MAX))?,
        };
        for digest in values {
            let Some(document) = rule.stored(pair, &digest)? else {
                continue;
            };
            let list = if attachment.is_list() {
                &document.body[..]
            } else {
                &[]
            };
            let keys = keys_of(digest.as_str(), list);
            if !keys
                .iter()
                .any(|key| plan.action(key) == Some(Action::Restore))
                || target.is_some() && !attachment.is_list()
            {
                continue;
            } else if self.copier.is_dry_run {
                return Ok(true);
            }
            for (blob, declared) in document.blobs().filter(|(_, it)| !it.is_optional) {
                if !rule.target().has_intact_blob(&pair.target, blob).await? {
                    let content = rule.local.read_blob(local, blob, declared.size);
                    rule.target()
                        .put_blob(&pair.target, blob, None, content)
                        .await?;
                }
            }
            match plan.update(present.as_ref(), &document)? {
                Update::Merge(merged) => self.put_list(reference, target, merged).await?,
                Update::Keep | Update::Either => return Ok(false),
                Update::Replace => {
                    self.check_unchanged(reference, target).await?;
                    self.put(reference, &document, TagTimes::FORCED).await?;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Fails if a tag has moved, because writing it would remove a signature that has just arrived.
    async fn check_unchanged(&self, tag: &Reference, known: Option<&Head>) -> Result<(), Error> {
        let current = self.at_target(tag).await?;
        match current.as_ref().map(|it| &it.digest) == known.map(|it| &it.digest) {
            true => Ok(()),
            false => Err(Error::ListChanged),
        }
    }

    /// Stores a list that neither site has, as a client's push.
    async fn put_list(
        &self,
        tag: &Reference,
        replaced: Option<&Head>,
        list: Rewritten,
    ) -> Result<(), Error> {
        lock(&self.findings).has_changes = true;
        if self.copier.is_dry_run {
            return Ok(());
        }
        let (site, name, size) = (
            self.copier.target,
            &self.pair.target,
            list.config.len() as u64,
        );
        let chunks = stream::iter([Ok(list.config)]).boxed();
        let content = async move { Ok((size, chunks)) }.boxed();
        site.put_blob(name, &list.config_digest, None, content)
            .await?;
        self.check_unchanged(tag, replaced).await?;
        site.put_manifest(name, tag, &list.document, None).await
    }
}
