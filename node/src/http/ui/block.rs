//! Blocks and unblocks an image.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::policy;
use roadstead_proto::rpc::admin::BlockImageRequest;

use super::confirm::Question;
use super::feedback::Feedback;
use super::format::DigestText;
use super::{Layout, Visit, WebError};
use crate::content::image_deletion::{Target, Version};
use crate::http::web::console::Console;
use crate::maintenance::repository_policy::blocks;
use crate::manage::blocking;

#[derive(Template)]
#[template(path = "block.html")]
struct BlockPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    image: &'a Target,
    effect: roadstead_proto::rpc::admin::BlockImageResponse,
}

/// Returns whether `image block` has blocked the image, if the visitor may change that.
pub(super) fn state(visit: &Visit<'_>, digest: &str) -> Result<Option<bool>, WebError> {
    let is_writable = visit.shared.registry.policy().check_write().is_ok();
    if !is_writable || visit.editor().is_err() || !visit.principal()?.is_admin() {
        return Ok(None);
    }
    let stored = visit
        .web
        .metadata
        .read_local(|view| policy::current(view))?;
    Ok(Some(
        blocks::images(&stored.policy.unwrap_or_default()).any(|it| it == digest),
    ))
}

/// `image` has a digest, so that the image which the user saw is blocked even if its tag has moved.
fn open<'a>(visit: &'a Visit<'_>, image: &str) -> Result<(Console<'a>, Target, String), WebError> {
    let console = Console::open(visit.shared, visit.web, visit.principal()?)?;
    let target: Target = image.parse()?;
    let (Some(Version::Digest(digest)), true) = (&target.version, visit.principal()?.is_admin())
    else {
        return Err(WebError::NotFound);
    };
    let digest = digest.to_string();
    Ok((console, target, digest))
}

pub(super) async fn block(visit: &Visit<'_>, image: &str) -> Result<HttpResponse, WebError> {
    let (console, target, digest) = open(visit, image)?;
    let mut feedback = Feedback::none(visit);
    if visit.is_post() {
        let request = BlockImageRequest {
            image: image.to_owned(),
            reason: visit.field("reason").to_owned(),
            dry_run: false,
        };
        match visit.once(console.block(request)).await {
            Ok(_) => return Ok(visit.finish(&format!("r/{image}"), "blocked")),
            Err(failure) => feedback = Feedback::failed(visit, &failure),
        }
    }
    let name = target.repository.as_str();
    feedback.render(&BlockPage {
        layout: visit.form_layout("Block image", &format!("r/{image}")),
        feedback: &feedback,
        image: &target,
        effect: visit
            .web
            .metadata
            .read(|view| blocking::describe(view, name, &digest))
            .await?,
    })
}

pub(super) async fn unblock(visit: &Visit<'_>, image: &str) -> Result<HttpResponse, WebError> {
    let (console, ..) = open(visit, image)?;
    let question = Question {
        action: "Unblock image",
        subject: image,
        consequence: "Clients can pull this image and its platforms again, from every repository.",
        back: &format!("r/{image}"),
        ..Question::default()
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    visit.once(console.unblock(image.to_owned())).await?;
    Ok(visit.finish(question.back, "unblocked"))
}
