//! The images of a repository: each digest once, with its tags.

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};

use roadstead_auth::Principal;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{activity, image, in_use, policy, read};
use roadstead_config::Action;
use roadstead_proto::RepositoryName;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::state::{InUseImage, Manifest, Tag};

use super::sorting::Values;
use super::summary::pushed_at;
use crate::browse::limits::IMAGE_TAGS_MAX;
use crate::browse::text::{compare_versions, contains};
use crate::browse::{
    Browser, Error, Listing, Page, Selection, Sort, Summary, authorize, decode, walk,
};

/// Which images are listed. Platforms of an index and attachments of an image never are, unless they
/// have a tag.
#[derive(Debug, Clone, Copy)]
pub struct Images {
    pub tagged: bool,
    pub untagged: bool,
    /// Includes the tags under which cosign stores signatures.
    pub attachments: bool,
}

#[derive(Debug)]
pub struct Image {
    /// Describes the image by its first matching tag in the listing's order, if it has one.
    pub summary: Summary,
    /// A few of its other tags. Those that match the filter come first.
    pub other_tags: Vec<String>,
    pub tag_count: u64,
    /// Decides which tags are immutable. The summary only tells whether any is.
    pub immutability: policy::Immutability,
    pub is_in_use: bool,
}

impl Image {
    /// Returns the number of tags that the listing does not name.
    pub fn omitted_tags(&self) -> u64 {
        self.tag_count
            .saturating_sub(1 + self.other_tags.len() as u64)
    }
}

impl Browser {
    #[boxed]
    pub async fn images(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        listing: Listing,
        which: Images,
    ) -> Result<Page<Image>, Error> {
        let repository = self.repository(principal, name).await?.name;
        let page = self.read(move |view| select(view, &repository, &listing, which));
        let mut page = page.await??;
        self.complete(name, page.items.iter_mut().map(|it| &mut it.summary))
            .await;
        Ok(page)
    }

    /// Returns the sources that run any image of a repository.
    #[boxed]
    pub async fn sources_using(&self, name: &RepositoryName) -> Result<BTreeSet<String>, Error> {
        let repository = name.to_string();
        self.read(move |view| {
            let mut sources = BTreeSet::new();
            if in_use::sources(view)?
                .iter()
                .any(|(_, it)| in_use::covers(it, &repository))
            {
                walk(
                    view,
                    Table::Manifests,
                    keys::manifests(&repository).bytes(),
                    |[_, digest], _| {
                        sources.extend(
                            in_use::users(view, &repository, digest)?
                                .into_iter()
                                .map(|it| it.0),
                        );
                        Ok(())
                    },
                )?;
            }
            Ok(sources)
        })
        .await
    }

    /// Returns the sources that run an image. Only a principal who may change the repository learns
    /// of them, because their names describe the infrastructure.
    #[boxed]
    pub async fn users(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        digest: &str,
    ) -> Result<Vec<(String, InUseImage)>, Error> {
        authorize(principal, name)?;
        if ![Action::Push, Action::Delete]
            .iter()
            .any(|it| principal.may(*it, name.as_str()))
        {
            return Ok(Vec::new());
        }
        let users = self
            .metadata
            .read(|view| image::users(view, name.as_str(), digest))
            .await?;
        Ok(roadstead_registry::in_use::visible(
            principal,
            name.as_str(),
            users,
        ))
    }
}

fn select(
    view: &dyn View,
    repository: &str,
    listing: &Listing,
    which: Images,
) -> Result<Result<Page<Image>, Error>, Fault> {
    // The sort value and name of each digest's first row. An untagged image is named by its digest.
    let mut first = BTreeMap::<String, (u64, String)>::new();
    let time = |unix_ms| {
        if listing.sort == Sort::Pushed {
            unix_ms
        } else {
            0
        }
    };
    if which.tagged {
        walk(
            view,
            Table::Tags,
            keys::tags(repository).bytes(),
            |[_, tag], row| {
                if contains(tag, &listing.text)
                    && (which.attachments || cosign_subject(tag).is_none())
                {
                    let row: Tag = decode(row)?;
                    let value = time(pushed_at(&row));
                    if first
                        .get(&row.digest)
                        .is_none_or(|other| listing.precedes(value, tag, other))
                    {
                        first.insert(row.digest, (value, tag.to_owned()));
                    }
                }
                Ok(())
            },
        )?;
    }
    if which.untagged {
        walk(
            view,
            Table::Manifests,
            keys::manifests(repository).bytes(),
            |[_, digest], row| {
                let row: Manifest = decode(row)?;
                if row.unheld_since_ms.is_some()
                    && !row.deleting
                    && digest.contains(&listing.text)
                    && (row.subject.is_empty()
                        || read::manifest(view, repository, &row.subject)?.is_none())
                {
                    let pushed_at = match activity::of(view, repository, digest)?.origin_unix_ms {
                        0 => row.pushed_at_unix_ms,
                        origin => origin.min(row.pushed_at_unix_ms),
                    };
                    first.insert(digest.to_owned(), (time(pushed_at), digest.to_owned()));
                }
                Ok(())
            },
        )?;
    }
    let mut selection = Selection::new(listing);
    let mut values = Values::new(view, repository, listing.sort);
    for (digest, (mut value, name)) in first {
        if values.are_needed() {
            value = values.of(&digest)?;
        }
        selection.offer(value, &name);
    }
    let page = selection.finish(|_, name| load(view, repository, name, &listing.text))?;
    Ok(values.check().map(|()| page))
}

fn load(
    view: &dyn View,
    repository: &str,
    name: &str,
    filter: &str,
) -> Result<Option<Image>, Fault> {
    let summary = if name.contains(':') {
        Summary::of_digest(view, repository, name)?
    } else {
        Summary::of_tag(view, repository, name)?
    };
    let Some(mut summary) = summary else {
        return Ok(None);
    };
    let tags = keys::tags_of(repository, &summary.digest);
    let (mut tag_count, immutability) = (0, policy::immutability(view, repository)?);
    let mut other_tags = Vec::<String>::new();
    let order = |a: &str, b: &str| {
        let by_filter = contains(b, filter).cmp(&contains(a, filter));
        by_filter.then_with(|| compare_versions(a, b))
    };
    walk(view, tags.table(), tags.bytes(), |[_, _, tag], _| {
        tag_count += 1;
        summary.is_immutable |= immutability.covers(tag);
        let position = other_tags.partition_point(|other| order(other, tag).is_lt());
        if tag != name && position < IMAGE_TAGS_MAX {
            other_tags.insert(position, tag.to_owned());
            other_tags.truncate(IMAGE_TAGS_MAX);
        }
        Ok(())
    })?;
    Ok(Some(Image {
        is_in_use: !image::users(view, repository, &summary.digest)?.is_empty(),
        summary,
        other_tags,
        tag_count,
        immutability,
    }))
}
