//! The policy of a project.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_projects::Operation;
use roadstead_proto::rpc::policy::Policy;

use super::Frame;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::format::{DigestText, Number};
use crate::ui::policy::{Editor, Target, edit};
use crate::ui::{Layout, WebError};

#[derive(Template)]
#[template(path = "project/policy.html")]
struct PolicyPage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    feedback: &'a Feedback<'a>,
    editor: Editor,
    /// The projects around this one that have a policy.
    enclosing: Vec<&'a str>,
}

impl Target for Frame<'_> {
    fn project(&self) -> Option<&str> {
        Some(&self.project.name)
    }

    fn may_change(&self) -> bool {
        self.allows(Operation::ChangePolicy)
    }

    async fn load(&self) -> Result<(Policy, u64), WebError> {
        let (project, version) = Frame::load(self).await?;
        Ok((project.policy.unwrap_or_default(), version))
    }

    async fn save(&self, policy: Policy) -> Changed {
        let change = self.change(|project| {
            project.policy = Some(policy);
            Ok(())
        });
        change.await
    }
}

pub(super) async fn serve(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    let (feedback, Some(editor)) = edit(frame.visit, frame).await? else {
        return Ok(frame.saved().await);
    };
    let (name, snapshot) = (&frame.project.name, frame.visit.web.metadata.resources()?);
    let projects = snapshot
        .projects_of(name)
        .filter(|it| it.1.policy.is_some());
    let enclosing = projects.map(|it| it.0.name()).filter(|it| it != name);
    feedback.render(&PolicyPage {
        layout: frame.layout(),
        frame,
        feedback: &feedback,
        editor,
        enclosing: enclosing.collect(),
    })
}
