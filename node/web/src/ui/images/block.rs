//! Blocks and unblocks an image, and lists those that are blocked.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::policy;
use roadstead_config::Action;
use roadstead_images::blocking;
use roadstead_policy::blocks;
use roadstead_proto::rpc::admin::BlockImageRequest;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::manifests::image_deletion::{Target, Version};
use roadstead_registry::policy::gate_rules::metrics::Outcome;

use crate::console::Console;
use crate::limits::BLOCKED_HOLDERS_MAX;
use crate::ui::page::confirm::Question;
use crate::ui::page::feedback::Feedback;
use crate::ui::page::format::DigestText;
use crate::ui::{Layout, Visit, WebError, render};

#[derive(Template)]
#[template(path = "images/block.html")]
struct BlockPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    image: &'a Target,
    effect: roadstead_proto::rpc::admin::BlockImageResponse,
}

#[derive(Template)]
#[template(path = "admin/blocked.html")]
struct ListPage {
    layout: Layout,
    images: Vec<Blocked>,
    may_unblock: bool,
}

struct Blocked {
    digest: String,
    reason: String,
    repositories: Vec<RepositoryName>,
}

fn may_change(visit: &Visit<'_>) -> Result<bool, WebError> {
    let is_writable = visit.shared.registry.policy().check_write().is_ok();
    Ok(is_writable && visit.editor().is_ok() && visit.principal()?.is_admin())
}

/// Returns the first repositories that have an image, without those that the visitor may not see.
fn holders(visit: &Visit<'_>, digest: &str) -> Result<Vec<RepositoryName>, WebError> {
    let (metadata, principal) = (&visit.web.metadata, visit.principal()?);
    let prefix = keys::holders_of_manifest(digest);
    let found = metadata.read_local(|view| view.keys(&prefix, &[], BLOCKED_HOLDERS_MAX))?;
    let names = found.iter().flat_map(|key| keys::last_part(key).parse());
    let mut names = Vec::<RepositoryName>::from_iter(names);
    names.retain(|name| principal.may(Action::Pull, name.as_str()));
    Ok(names)
}

pub(crate) async fn list(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    let (policy, _) = console.policy().await?;
    let mut images = Vec::new();
    for entry in policy.blocklist.into_iter().rev() {
        // The entries of its platforms have the mark of the image, and not their own.
        if let Some(reason) = entry.reason.strip_suffix(&blocks::mark(&entry.digest)) {
            images.push(Blocked {
                reason: reason.to_owned(),
                repositories: holders(visit, &entry.digest)?,
                digest: entry.digest,
            });
        }
    }
    render(&ListPage {
        layout: visit.layout("Blocked images"),
        images,
        may_unblock: may_change(visit)?,
    })
}

/// Returns whether `image block` has blocked the image, if the visitor may change that.
pub(crate) fn state(visit: &Visit<'_>, digest: &str) -> Result<Option<bool>, WebError> {
    if !may_change(visit)? {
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

pub(crate) async fn block(visit: &Visit<'_>, image: &str) -> Result<HttpResponse, WebError> {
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

/// Returns why pulls of an image would still fail without its block.
async fn other_refusals(visit: &Visit<'_>, digest: &Digest) -> Result<Vec<String>, WebError> {
    let (reference, digest) = (Reference::Digest(digest.clone()), digest.as_str());
    let (gate, mark, mut refusals) = (&visit.shared.gate, blocks::mark(digest), Vec::new());
    for name in holders(visit, digest)? {
        let decision = Box::pin(gate.decision(&name, &reference, digest)).await?;
        let other = decision.violations.into_iter().find(|breach| {
            matches!(breach.result, Outcome::Denied | Outcome::Waiting)
                && !breach.reason.contains(&mark)
        });
        refusals.extend(other.map(|breach| {
            format!(
                "pulls from {name} will still fail, because the image {}",
                breach.reason
            )
        }));
    }
    Ok(refusals)
}

/// `image` is `NAME@DIGEST` on the page of an image, and only the digest in the list.
pub(crate) async fn unblock(visit: &Visit<'_>, image: &str) -> Result<HttpResponse, WebError> {
    let console = Console::open(visit.shared, visit.web, visit.principal()?)?;
    let (digest, back) = match image.contains('@') {
        true => (open(visit, image)?.2, format!("r/{image}")),
        false => (image.to_owned(), "admin/blocked".to_owned()),
    };
    let (Ok(digest), true) = (digest.parse::<Digest>(), visit.principal()?.is_admin()) else {
        return Err(WebError::NotFound);
    };
    let question = Question {
        action: "Unblock image",
        subject: image,
        consequence: "This removes the block of this image and its platforms, in every repository. The other rules of the pull gate still apply.",
        warnings: other_refusals(visit, &digest).await?,
        back: &back,
        ..Question::default()
    };
    if !question.is_confirmed(visit) {
        return question.ask(visit);
    }
    visit.once(console.unblock(image.to_owned())).await?;
    Ok(visit.finish(question.back, "unblocked"))
}
