//! The policy of a project, with a preview of its retention rules.

use actix_web::HttpResponse;
use askama::Template;

use super::Frame;
use crate::config::policy_document::to_yaml;
use crate::config::resources::policy_from_text;
use crate::http::ui::feedback::{Changed, Feedback};
use crate::http::ui::format::{DigestText, Number};
use crate::http::ui::{Layout, WebError};
use crate::http::web::projects::Preview;
use crate::manage::resources::Operation;

#[derive(Template)]
#[template(path = "project/policy.html")]
struct PolicyPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    stored: &'a str,
    /// The projects around this one that have a policy.
    enclosing: Vec<&'a str>,
    text: &'a str,
    version: u64,
    preview: Option<Preview>,
    may_change: bool,
    may_preview: bool,
}

impl Preview {
    fn size(&self) -> u64 {
        self.items.iter().map(|it| it.size).sum()
    }
}

pub(super) async fn serve(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let visit = frame.visit;
    let entered = visit.form.get("policy");
    let is_preview = visit.field("action") == "preview";
    let (feedback, preview) = if is_preview {
        match preview(frame, entered).await {
            Ok(preview) => (Feedback::none(visit), Some(preview)),
            Err(failure) => (Feedback::failed(visit, &failure), None),
        }
    } else {
        (Feedback::of(visit, save(frame, entered)).await?, None)
    };
    if feedback.is_done() && !is_preview {
        return Ok(frame.saved().await);
    }
    let (project, version) = frame.load().await?;
    let stored = project.policy.as_ref().map(to_yaml).unwrap_or_default();
    let (name, snapshot) = (&frame.project.name, visit.web.metadata.resources()?);
    let projects = snapshot
        .projects_of(name)
        .filter(|it| it.1.policy.is_some());
    let enclosing = projects.map(|it| it.0.name()).filter(|it| it != name);
    feedback.render(&PolicyPage {
        layout: frame.layout(),
        frame,
        feedback: &feedback,
        stored: &stored,
        enclosing: enclosing.collect(),
        text: entered.unwrap_or(&stored),
        version: feedback.next_version(version),
        preview,
        may_change: frame.allows(Operation::ChangePolicy),
        may_preview: frame.allows(Operation::PreviewRetention),
    })
}

async fn save(frame: &Frame<'_>, text: Option<&str>) -> Changed {
    let missing = || WebError::BadRequest("the form has no policy".to_owned());
    let mut warnings = Vec::new();
    let change = frame.change(|project| {
        let policy;
        (policy, warnings) = policy_from_text(text.ok_or_else(missing)?)?;
        project.policy = Some(policy);
        Ok(())
    });
    let of_change = change.await?;
    Ok([warnings, of_change].concat())
}

async fn preview(frame: &Frame<'_>, text: Option<&str>) -> Result<Preview, WebError> {
    let Frame { visit, project, .. } = frame;
    let policy = text.map(policy_from_text).transpose()?;
    let policy = policy.map(|(policy, _)| policy);
    let principal = visit.principal()?;
    visit.web.preview(principal, &project.name, policy).await
}
