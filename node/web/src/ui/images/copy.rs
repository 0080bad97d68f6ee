//! Copies an image to another repository or tag.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_images::promotion::{CopyOptions, ImageCopy};
use roadstead_registry::manifests::image_deletion::{Target, Version};

use crate::ui::page::feedback::Feedback;
use crate::ui::page::format::DigestText;
use crate::ui::{Layout, Visit, WebError};

#[derive(Template)]
#[template(path = "images/copy.html")]
struct CopyPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    source: &'a Target,
    digest: String,
    copied: Option<ImageCopy>,
}

pub(crate) fn is_offered(visit: &Visit<'_>) -> bool {
    visit.editor().is_ok() && visit.shared.registry.policy().check_write().is_ok()
}

/// `source` has a digest, so that the image which the user saw is copied even if its tag has moved.
pub(crate) async fn serve(visit: &Visit<'_>, source: &str) -> Result<HttpResponse, WebError> {
    visit.editor()?;
    let source: Target = source.parse()?;
    let Some(Version::Digest(digest)) = &source.version else {
        return Err(WebError::NotFound);
    };
    let (mut feedback, mut copied) = (Feedback::none(visit), None);
    if visit.is_post() {
        match visit.once(copy(visit, &source)).await {
            Ok(None) => return Ok(visit.finish(&format!("r/{source}"), "copied")),
            Ok(result) => copied = result,
            Err(failure) => feedback = Feedback::failed(visit, &failure),
        }
    }
    feedback.render(&CopyPage {
        layout: visit.form_layout("Copy image", &format!("r/{source}")),
        feedback: &feedback,
        source: &source,
        digest: digest.to_string(),
        copied,
    })
}

async fn copy(visit: &Visit<'_>, source: &Target) -> Result<ImageCopy, WebError> {
    let (principal, target) = (visit.principal()?, visit.field("target").parse()?);
    let (promoter, options) = (&visit.web.promoter, CopyOptions::default());
    Ok(promoter.copy(principal, source, &target, options).await?)
}
