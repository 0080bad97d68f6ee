//! The description of a repository, and its editor.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_projects::descriptions;
use roadstead_proto::RepositoryName;

use super::heading::Heading;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::format::Number;
use crate::ui::{Layout, Visit, WebError, render};

#[derive(Template)]
#[template(path = "images/description.html")]
struct DescriptionPage {
    layout: Layout,
    heading: Heading,
    html: String,
    updated_at_unix_ms: u64,
    may_edit: bool,
}

#[derive(Template)]
#[template(path = "images/describe.html")]
struct EditorPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    name: &'a RepositoryName,
    stored: &'a str,
    text: &'a str,
    version: u64,
    preview: Option<String>,
}

pub(crate) fn may_edit(visit: &Visit<'_>, name: &RepositoryName) -> bool {
    visit.editor().is_ok()
        && visit
            .principal()
            .is_ok_and(|it| descriptions::check_editor(it, name).is_ok())
}

pub(crate) async fn show(
    visit: &Visit<'_>,
    name: &RepositoryName,
) -> Result<HttpResponse, WebError> {
    let stored = descriptions::get(&visit.web.metadata, visit.principal()?, name).await?;
    render(&DescriptionPage {
        layout: visit.layout(name.as_str()),
        heading: Heading::load(visit, name, "description").await?,
        html: descriptions::to_html(&stored.text),
        updated_at_unix_ms: stored.updated_at_unix_ms,
        may_edit: may_edit(visit, name),
    })
}

pub(crate) async fn edit(
    visit: &Visit<'_>,
    name: &RepositoryName,
) -> Result<HttpResponse, WebError> {
    visit.editor()?;
    let (metadata, principal) = (&visit.web.metadata, visit.principal()?);
    descriptions::check_editor(principal, name)?;
    let is_preview = visit.field("action") == "preview";
    let entered = visit.form.get("text");
    let checked = descriptions::normalize(entered.unwrap_or_default());
    let (feedback, preview) = match checked {
        Ok(text) if is_preview => (Feedback::none(visit), Some(descriptions::to_html(&text))),
        Ok(text) => (Feedback::of(visit, save(visit, name, &text)).await?, None),
        Err(error) => (Feedback::failed(visit, &error.into()), None),
    };
    if feedback.is_done() && !is_preview {
        return Ok(visit.report_on(&format!("r/{name}?tab=description"), "done=described"));
    }
    let stored = descriptions::get(metadata, principal, name).await?;
    feedback.render(&EditorPage {
        layout: visit.layout("Edit description"),
        feedback: &feedback,
        name,
        text: entered.unwrap_or(&stored.text),
        version: feedback.next_version(stored.version),
        stored: &stored.text,
        preview,
    })
}

async fn save(visit: &Visit<'_>, name: &RepositoryName, text: &str) -> Changed {
    let access = visit.shared.registry.policy().write_access()?;
    let (metadata, version) = (&visit.web.metadata, Some(visit.version()?));
    descriptions::set(access, metadata, visit.principal()?, name, text, version).await?;
    Ok(Vec::new())
}
