//! The policy of the whole registry.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_proto::rpc::policy::Policy;

use crate::console::Console;
use crate::ui::page::feedback::{Changed, Feedback};
use crate::ui::page::format::{DigestText, Number};
use crate::ui::policy::{Editor, Target, edit};
use crate::ui::{Layout, Visit, WebError};

#[derive(Template)]
#[template(path = "admin/policy.html")]
struct PolicyPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
    editor: Editor,
    is_from_file: bool,
}

struct Registry<'a> {
    console: &'a Console<'a>,
    may_change: bool,
}

impl Target for Registry<'_> {
    fn project(&self) -> Option<&str> {
        None
    }

    fn may_change(&self) -> bool {
        self.may_change
    }

    async fn load(&self) -> Result<(Policy, u64), WebError> {
        self.console.policy().await
    }

    async fn save(&self, policy: Policy) -> Changed {
        self.console.apply_policy(policy).await
    }
}

pub(super) async fn serve(
    visit: &Visit<'_>,
    console: &Console<'_>,
) -> Result<HttpResponse, WebError> {
    let is_from_file = visit.web.resources.policy_file().is_some();
    let registry = Registry {
        console,
        may_change: visit.principal()?.is_admin() && !is_from_file,
    };
    let (feedback, Some(editor)) = edit(visit, &registry).await? else {
        return Ok(visit.redirect("admin/policy?saved=true"));
    };
    feedback.render(&PolicyPage {
        layout: visit.layout("Policy"),
        feedback: &feedback,
        editor,
        is_from_file,
    })
}
