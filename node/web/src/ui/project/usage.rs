//! The tab with a project's usage over time.

use actix_web::HttpResponse;
use askama::Template;

use super::Frame;
use crate::ui::images::usage::{Charts, Subject};
use crate::ui::page::format::Number;
use crate::ui::{Layout, WebError, render};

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
