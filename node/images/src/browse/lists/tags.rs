//! The tag list of a repository.

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::state::Tag;
use roadstead_proto::{Digest, RepositoryName};

use super::paging::Selection;
use super::sorting::Values;
use super::summary::pushed_at;
use crate::browse::text::contains;
use crate::browse::{Browser, Error, Listing, Page, Sort, Summary, decode, walk};

impl Browser {
    /// `with_attachments` includes the tags under which cosign stores signatures.
    #[boxed]
    pub async fn tags(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        listing: Listing,
        with_attachments: bool,
    ) -> Result<Page<Summary>, Error> {
        let repository = self.repository(principal, name).await?.name;
        let page = self.read(move |view| select(view, &repository, &listing, with_attachments));
        let mut page = page.await??;
        self.complete(name, &mut page.items).await;
        Ok(page)
    }

    /// Lists the tags of one image.
    #[boxed]
    pub async fn tags_of(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        digest: &Digest,
        listing: Listing,
    ) -> Result<Page<String>, Error> {
        let repository = self.repository(principal, name).await?.name;
        let tags = keys::tags_of(&repository, digest.as_str());
        self.read(move |view| {
            let mut selection = Selection::new(&listing);
            walk(view, tags.table(), tags.bytes(), |[_, _, tag], _| {
                if contains(tag, &listing.text) {
                    selection.offer(0, tag);
                }
                Ok(())
            })?;
            selection.finish(|_, tag| Ok(Some(tag.to_owned())))
        })
        .await
    }
}

fn select(
    view: &dyn View,
    repository: &str,
    listing: &Listing,
    with_attachments: bool,
) -> Result<Result<Page<Summary>, Error>, Fault> {
    let mut selection = Selection::new(listing);
    let mut values = Values::new(view, repository, listing.sort);
    let is_listed = |tag: &str| {
        contains(tag, &listing.text) && (with_attachments || cosign_subject(tag).is_none())
    };
    if values.are_needed() {
        // The keys of this table begin like those of the manifests.
        walk(
            view,
            Table::TaggedBy,
            keys::manifests(repository).bytes(),
            |[_, digest, tag], _| {
                if is_listed(tag) {
                    selection.offer(values.of(digest)?, tag);
                }
                Ok(())
            },
        )?;
    } else {
        walk(
            view,
            Table::Tags,
            keys::tags(repository).bytes(),
            |[_, tag], row| {
                match listing.sort {
                    _ if !is_listed(tag) => {}
                    Sort::Pushed => selection.offer(pushed_at(&decode::<Tag>(row)?), tag),
                    _ => selection.offer(0, tag),
                }
                Ok(())
            },
        )?;
    }
    let page = selection.finish(|_, tag| Summary::of_tag(view, repository, tag))?;
    Ok(values.check().map(|()| page))
}
