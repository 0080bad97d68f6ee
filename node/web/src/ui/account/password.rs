//! The page where local users change their own password.

use actix_web::HttpResponse;
use askama::Template;
use roadstead_proto::rpc::admin::ChangePasswordRequest;

use crate::ui::page::feedback::Feedback;
use crate::ui::page::layout::Layout;
use crate::ui::{Visit, WebError};

const CHANGED: &str = "login?done=password";

#[derive(Template)]
#[template(path = "account/password.html")]
struct PasswordPage<'a> {
    layout: Layout,
    feedback: &'a Feedback<'a>,
}

pub(crate) async fn serve(visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
    // The change ends the session that submitted it.
    if visit.earlier_entry().await?.is_some() {
        return Ok(visit.redirect(CHANGED));
    }
    visit.editor()?;
    let change = async {
        let [current, password, repeated] = ["current", "password", "repeated"]
            .map(|it| visit.form.get(it).unwrap_or_default().to_owned());
        if password != repeated {
            return Err(WebError::BadRequest("the new passwords differ".to_owned()));
        }
        if password == current {
            let message = "the new password is the same as the current one; nothing was changed";
            return Err(WebError::BadRequest(message.to_owned()));
        }
        let client = visit.shared.guard.client(visit.request);
        visit
            .web
            .resources
            .change_password(
                visit.principal()?,
                client,
                ChangePasswordRequest { current, password },
            )
            .await?;
        Ok(Vec::new())
    };
    let feedback = Feedback::of(visit, change).await?;
    if feedback.is_done() {
        return Ok(visit.redirect(CHANGED));
    }
    feedback.render(&PasswordPage {
        layout: visit.layout("Change password"),
        feedback: &feedback,
    })
}
