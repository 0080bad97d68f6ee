//! The repository list, the tag list and search results.

use std::collections::{BTreeMap, BTreeSet};

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_images::browse::limits::PAGE_MAX;
use roadstead_images::browse::{Hit, Image, Images, Listing, Page, Repository, Sort};
use roadstead_proto::{Digest, RepositoryName};
use url::form_urlencoded::byte_serialize;

use super::heading::Heading;
use super::undo::{Deleted, deleted};
use crate::parameters::Options;
use crate::ui::page::format::{DigestText, Number};
use crate::ui::{Layout, Visit, WebError, render};

#[derive(Template)]
#[template(path = "images/repositories.html")]
struct Repositories {
    layout: Layout,
    listing: Listing,
    page: Page<Repository>,
    deleted: Option<Deleted>,
    /// The namespace that is shown, or an empty string.
    namespace: String,
    /// Its child namespaces, with the number of repositories in each.
    children: BTreeMap<String, u64>,
}

impl Repositories {
    /// Returns the last component and the full name of the namespace and of each of its parents.
    fn ancestors(&self) -> Vec<(&str, &str)> {
        let name = self.namespace.as_str();
        let ends = name
            .match_indices('/')
            .map(|(end, _)| end)
            .chain([name.len()]);
        ends.map(|end| {
            (
                name[..end].rsplit('/').next().unwrap_or_default(),
                &name[..end],
            )
        })
        .collect()
    }
}

pub(crate) async fn repositories(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let listing = visit.query.paging().listing(Sort::REPOSITORIES)?;
    let namespace = visit.query.text("namespace").trim_end_matches('/');
    if !namespace.is_empty() {
        namespace.parse::<RepositoryName>()?;
    }
    let (page, children) = visit
        .web
        .browser
        .namespace(visit.principal()?, namespace, listing.clone())
        .await?;
    render(&Repositories {
        layout: visit.layout("Repositories"),
        namespace: namespace.to_owned(),
        deleted: Box::pin(deleted(visit)).await?,
        children,
        listing,
        page,
    })
}

#[derive(Template)]
#[template(path = "images/tags.html")]
struct Tags {
    layout: Layout,
    listing: Listing,
    heading: Heading,
    page: Page<Image>,
    deleted: Option<Deleted>,
    which: Images,
    has_attachment_tags: bool,
    /// The digests of the images that the visitor can delete.
    deletable: BTreeSet<String>,
}

pub(crate) async fn tags(
    visit: &Visit<'_>,
    name: &RepositoryName,
) -> Result<HttpResponse, WebError> {
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let listing = visit.query.paging().listing(Sort::TAGS)?;
    let untagged = visit.query.text("untagged") == "true";
    let which = Images {
        tagged: !untagged,
        untagged,
        attachments: visit.query.text("attachments") == "true",
    };
    let page = browser
        .images(principal, name, listing.clone(), which)
        .await?;
    let tab = if untagged { "untagged" } else { "tagged" };
    let heading = Heading::load(visit, name, tab).await?;
    let mut deletable = BTreeSet::new();
    if heading.may_delete_tags {
        let images = page.items.iter().map(|image| &image.summary);
        deletable = browser.deletable_images(principal, name, images).await?;
    }
    render(&Tags {
        layout: visit.layout(name.as_str()),
        heading,
        deleted: Box::pin(deleted(visit)).await?,
        which,
        has_attachment_tags: visit
            .web
            .metadata
            .read_local(|view| view.any(&keys::tags_beginning(name.as_str(), "sha256-")))?,
        deletable,
        listing,
        page,
    })
}

#[derive(Template)]
#[template(path = "images/image_tags.html")]
struct ImageTags<'a> {
    layout: Layout,
    name: &'a str,
    digest: &'a str,
    page: Page<String>,
}

pub(crate) async fn image_tags(
    visit: &Visit<'_>,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<HttpResponse, WebError> {
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let mut paging = visit.query.paging();
    paging.limit = paging.limit.or(Some(PAGE_MAX));
    let listing = paging.listing(Sort::TAGS_OF_IMAGE)?;
    render(&ImageTags {
        layout: visit.layout(&format!("Tags of {name}@{}", digest.as_str().short())),
        page: browser.tags_of(principal, name, digest, listing).await?,
        name: name.as_str(),
        digest: digest.as_str(),
    })
}

#[derive(Template)]
#[template(path = "images/search.html")]
struct Search {
    layout: Layout,
    page: Page<Hit>,
}

pub(crate) async fn search(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    let layout = visit.layout("Search");
    let mut listing = visit.query.paging().listing(Sort::SEARCH)?;
    listing.text = visit.without_host(&listing.text).to_owned();
    if visit.mistake.is_some() {
        return Box::pin(repositories(visit)).await;
    } else if listing.text.is_empty() {
        return Ok(visit.redirect(""));
    }
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let page = browser.search(principal, listing.clone()).await?;
    let is_advisory = ["cve-", "ghsa-"].map(|it| listing.text.starts_with(it));
    let has_findings = async {
        let found = browser.affected(principal, listing, "", false).await;
        found.is_ok_and(|affected| affected.images.total > 0)
    };
    if page.total == 0
        && (is_advisory.contains(&true) || layout.has_scans && Box::pin(has_findings).await)
    {
        let query = String::from_iter(byte_serialize(layout.parameter("q").as_bytes()));
        return Ok(visit.redirect(&format!("vulnerabilities?q={query}")));
    }
    render(&Search { layout, page })
}
