//! Reports a deletion on the page that follows it, and offers to undo it.
//!
//! The page's address only names the deletion. The text and the button come from the trash, so an
//! old or forged link offers nothing but what it says.

use actix_web::HttpResponse;
use roadstead_cluster::metadata::View;
use roadstead_cluster::trash::{self, Selection};
use roadstead_cluster::{Metadata, read};
use roadstead_config::Action;
use roadstead_images::browse::{Page, Parameters};
use roadstead_proto::rpc::admin::TrashedItem;
use roadstead_proto::{Reference, RepositoryName, Tag};

use super::delete;
use crate::content::list_run;
use crate::ui::page::format::DigestText;
use crate::ui::{Visit, WebError, parse_target};

/// The tags and images that a notice names.
const NAMED_MAX: usize = 5;

pub(crate) struct Deleted {
    pub(crate) repository: RepositoryName,
    pub(crate) text: String,
    /// The fields of the form that restores it. Empty if the visitor cannot.
    pub(crate) undo: Vec<(&'static str, String)>,
}

/// The text of a notice, and the fields that restore what it names.
type Found = Option<(String, Vec<(&'static str, String)>)>;

/// Redirects to the page that follows the deletion of a tag.
pub(crate) fn after_tag(visit: &Visit<'_>, name: &RepositoryName, tag: &Reference) -> HttpResponse {
    visit.report_on(&format!("r/{name}"), &format!("deleted={name}:{tag}"))
}

/// Redirects to the page that follows the deletion of images. `run` is 0 without a trash.
pub(crate) fn after_images(visit: &Visit<'_>, name: &RepositoryName, run: u64) -> HttpResponse {
    visit.report_on(
        &format!("r/{name}"),
        &format!("deleted={name}&removal={run}"),
    )
}

/// Redirects to the page that follows the deletion of a repository, which the trash may have at a
/// time.
pub(crate) fn after_repository(
    visit: &Visit<'_>,
    name: &RepositoryName,
    at_ms: Option<u64>,
) -> HttpResponse {
    let at_ms = at_ms.unwrap_or_default();
    visit.report_on("", &format!("deleted={name}&at={at_ms}"))
}

/// Returns the time of the deletion that restoring a repository would undo.
pub(crate) async fn last_deletion(
    metadata: &Metadata,
    name: &RepositoryName,
) -> Result<Option<u64>, WebError> {
    let selection = metadata.read(|view| Selection::of_repository(view, name.as_str()));
    Ok(match selection.await? {
        Selection::Deletion(_, at_ms) => Some(at_ms),
        _ => None,
    })
}

/// Returns the deletion that the query names, unless it has been undone or is not the visitor's to see.
pub(crate) async fn deleted(visit: &Visit<'_>) -> Result<Option<Deleted>, WebError> {
    let Some(Ok((name, reference))) = visit.query.given("deleted").map(parse_target) else {
        return Ok(None);
    };
    if delete::authorize(visit, Action::Delete, &name).is_err() {
        return Ok(None);
    }
    let metadata = &visit.web.metadata;
    let number = |key: &str| visit.query.text(key).parse::<u64>().ok();
    let found = match (reference, number("removal"), number("at")) {
        (Some(Reference::Tag(tag)), ..) => of_tag(metadata, &name, &tag).await?,
        (None, Some(run), _) => Box::pin(of_images(visit, run)).await?,
        (None, None, Some(at_ms)) => of_repository(metadata, &name, at_ms).await?,
        _ => None,
    };
    let Some((mut text, mut undo)) = found else {
        return Ok(None);
    };
    if !undo.is_empty() && visit.editor()?.check_restore(&name).is_err() {
        text += " Someone who may also push here can undo this from the trash.";
        undo.clear();
    }
    Ok(Some(Deleted {
        repository: name,
        text,
        undo,
    }))
}

async fn of_tag(metadata: &Metadata, name: &RepositoryName, tag: &Tag) -> Result<Found, WebError> {
    let query = |view: &dyn View| {
        let exists = read::tag(view, name.as_str(), tag.as_str())?.is_some();
        Ok((
            exists,
            trash::removed_tag(view, name.as_str(), tag.as_str())?,
        ))
    };
    let (exists, digest) = metadata.read(query).await?;
    let undo = digest.map(|digest| ("restore", format!("{name}:{tag}@{digest}")));
    let text = format!("Deleted the tag {name}:{tag}.");
    Ok((!exists).then(|| (text, Vec::from_iter(undo))))
}

async fn of_images(visit: &Visit<'_>, run: u64) -> Result<Found, WebError> {
    if run == 0 {
        let text = "Deleted the selected images.".to_owned();
        return Ok(Some((text, Vec::new())));
    }
    let paging = Parameters {
        limit: Some(NAMED_MAX),
        ..Parameters::default()
    };
    let page = list_run(visit.web, visit.principal()?, run, &paging).await?;
    let text = format!("Deleted {}.", names(&page));
    Ok((!page.items.is_empty()).then(|| (text, vec![("run", run.to_string())])))
}

fn names(page: &Page<TrashedItem>) -> String {
    let name = |item: &TrashedItem| match item.tag.as_str() {
        "" => format!("{}@{}", item.repository, item.digest.short()),
        tag => format!("{}:{tag}", item.repository),
    };
    let named = Vec::from_iter(page.items.iter().map(name)).join(", ");
    match page.total.saturating_sub(page.items.len() as u64) {
        0 => named,
        more if page.is_partial => format!("{named} and at least {more} more"),
        more => format!("{named} and {more} more"),
    }
}

async fn of_repository(
    metadata: &Metadata,
    name: &RepositoryName,
    at_ms: u64,
) -> Result<Found, WebError> {
    let text = format!("Deleted the repository {name}.");
    if last_deletion(metadata, name).await? == Some(at_ms) {
        let undo = vec![("restore", name.to_string()), ("at", at_ms.to_string())];
        return Ok(Some((text, undo)));
    }
    let row = metadata.read(|view| read::repository(view, name.as_str()));
    Ok(row.await?.is_none().then(|| (text, Vec::new())))
}
