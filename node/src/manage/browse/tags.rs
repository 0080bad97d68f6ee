//! The tag list of a repository.

use roadstead_cluster::activity;
use roadstead_cluster::metadata::{Fault, Table, View, keys};
use roadstead_proto::RepositoryName;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::state::Tag;

use super::limits::COMPUTED_SORT_MAX;
use super::paging::Selection;
use super::summary::pushed_at;
use super::text::contains;
use super::{Browser, Error, Listing, Page, Sort, Summary, decode, document, walk};
use crate::auth::Principal;

impl Browser {
    /// `with_attachments` includes the tags under which cosign stores signatures.
    pub(crate) async fn tags(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        listing: Listing,
        with_attachments: bool,
    ) -> Result<Page<Summary>, Error> {
        let repository = self.repository(principal, name).await?.name;
        let page = self.read(move |view| select(view, &repository, &listing, with_attachments));
        let mut page = page.await?.ok_or_else(|| {
            Error::Invalid(format!(
                "at most {COMPUTED_SORT_MAX} tags can be sorted by size or last pull; filter them first"
            ))
        })?;
        self.complete(name, &mut page.items).await;
        Ok(page)
    }
}

/// Returns `None` if too many tags match for the requested order.
fn select(
    view: &dyn View,
    repository: &str,
    listing: &Listing,
    with_attachments: bool,
) -> Result<Option<Page<Summary>>, Fault> {
    let mut selection = Selection::new(listing);
    let mut is_sortable = true;
    walk(
        view,
        Table::Tags,
        keys::tags(repository).bytes(),
        |[_, tag], row| {
            if !contains(tag, &listing.text) || !with_attachments && cosign_subject(tag).is_some() {
                return Ok(());
            }
            let row = || decode::<Tag>(row);
            let value = match listing.sort {
                Sort::Name | Sort::Version | Sort::Tags => 0,
                Sort::Pushed => pushed_at(&row()?),
                Sort::Size | Sort::Pulled if selection.total == COMPUTED_SORT_MAX => {
                    is_sortable = false;
                    return Ok(());
                }
                Sort::Size => document::size(view, repository, &row()?.digest)?.unwrap_or(0),
                Sort::Pulled => activity::of(view, repository, &row()?.digest)?.pulled_at_unix_ms,
            };
            selection.offer(value, tag);
            Ok(())
        },
    )?;
    let load = |_, tag: &str| Summary::of_tag(view, repository, tag);
    is_sortable.then(|| selection.finish(load)).transpose()
}
