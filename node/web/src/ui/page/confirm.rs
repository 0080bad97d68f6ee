//! The confirmation that precedes a destructive action.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use askama::Template;
use roadstead_proto::Algorithm;

use crate::ui::{Layout, Visit, WebError, render, with_status};

#[derive(Default)]
pub(crate) struct Question<'a> {
    pub(crate) action: &'a str,
    pub(crate) subject: &'a str,
    pub(crate) consequence: &'a str,
    /// Facts that the user should read first.
    pub(crate) details: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// Whether the user must type the subject.
    pub(crate) is_typed: bool,
    /// The name, label and initial value of a whole number that the action needs.
    pub(crate) number: Option<(&'a str, &'a str, u16)>,
    /// Where Cancel leads if the origin is unknown, relative to the UI's root.
    pub(crate) back: &'a str,
}

#[derive(Template)]
#[template(path = "page/confirm.html")]
struct ConfirmPage<'a> {
    layout: Layout,
    question: &'a Question<'a>,
    number: Option<(&'a str, &'a str, String)>,
    is_mismatch: bool,
    is_outdated: bool,
}

impl Question<'_> {
    pub(crate) fn is_confirmed(&self, visit: &Visit<'_>) -> bool {
        visit.form.get("confirm").map(str::trim) == Some(self.subject)
    }

    /// Identifies the details, so that an answer holds only for those that the user has seen.
    fn fingerprint(&self) -> String {
        Algorithm::Sha256
            .digest(self.details.join("\n").as_bytes())
            .to_string()
    }

    /// Returns whether the details have changed since the form was shown.
    pub(crate) fn is_outdated(&self, visit: &Visit<'_>) -> bool {
        let shown = visit.form.get("shown");
        shown.is_some_and(|shown| shown != self.fingerprint())
    }

    pub(crate) fn ask(&self, visit: &Visit<'_>) -> Result<HttpResponse, WebError> {
        let is_mismatch = visit.is_post();
        let page = render(&ConfirmPage {
            layout: visit.form_layout(self.action, self.back),
            question: self,
            number: self.number.map(|(name, label, value)| {
                let typed = visit.mistake.as_ref().map_or(&visit.form, |it| &it.input);
                let value = typed.get(name).map_or(value.to_string(), str::to_owned);
                (name, label, value)
            }),
            is_mismatch,
            is_outdated: self.is_confirmed(visit),
        })?;
        Ok(if is_mismatch {
            with_status(StatusCode::BAD_REQUEST, page)
        } else {
            page
        })
    }
}
