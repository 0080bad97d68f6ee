//! The query parameters that pages and the JSON API read alike.

use roadstead_http::request::Query;
use roadstead_images::browse::{Parameters, present};

use crate::WebError;

pub(crate) trait Options {
    /// Reads an option strictly, so that a misspelled `dry_run=ture` changes nothing.
    fn flag(&self, name: &str) -> Result<bool, WebError>;

    fn paging(&self) -> Parameters<'_>;
}

impl Options for Query {
    fn flag(&self, name: &str) -> Result<bool, WebError> {
        match self.get(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(WebError::BadRequest(format!(
                "the parameter `{name}` must be `true` or `false`"
            ))),
        }
    }

    fn paging(&self) -> Parameters<'_> {
        Parameters {
            text: self.text("q"),
            sort: self.text("sort"),
            order: self.text("order"),
            cursor: self.text("cursor"),
            // Zero is out of range, so text that is not a number gets the same error.
            limit: present(self.text("limit")).map(|text| text.parse().unwrap_or(0)),
        }
    }
}
