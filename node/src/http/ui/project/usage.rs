//! The tab with a project's usage over time.

use actix_web::HttpResponse;
use askama::Template;

use super::Frame;
use crate::http::ui::format::Number;
use crate::http::ui::usage::{Charts, Subject};
use crate::http::ui::{Layout, WebError, render};

#[derive(Template)]
#[template(path = "project/usage.html")]
struct UsagePage<'a> {
    layout: Layout,
    frame: &'a Frame<'a>,
    usage: Charts,
}

pub(super) async fn serve(frame: &Frame<'_>) -> Result<HttpResponse, WebError> {
    render(&UsagePage {
        layout: frame.layout(),
        frame,
        usage: Charts::load(frame.visit, Subject::Project(&frame.project.name)).await?,
    })
}
