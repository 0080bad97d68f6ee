//! The page to which a form returns, and what that page then says.
//!
//! Every address here is relative to the UI's root.

use actix_web::HttpResponse;
use actix_web::http::header::REFERER;
use roadstead_http::request::Query;
use url::form_urlencoded::Serializer;
use url::{Position, Url};

use super::layout::KEPT;
use crate::ui::Visit;

/// Each value of the parameter `done`, and what a page says for it.
const NOTICES: [(&str, &str); 19] = [
    ("blocked", "The image was blocked."),
    ("copied", "The image was copied."),
    ("described", "The description was saved."),
    ("excused", "The exception was saved."),
    ("freed", "Freeing space was started."),
    ("password", "Your password was changed. Sign in again."),
    ("pause", "Garbage collection was paused."),
    ("project", "The project was created."),
    ("purged", "The items were purged from the trash."),
    ("renewed", "The expiry was changed."),
    ("rescan", "A new scan was requested."),
    ("restored", "The items were restored from the trash."),
    ("resume", "Garbage collection was resumed."),
    ("revoked", "The token was revoked."),
    ("skip", "The event was skipped."),
    (
        "superseded",
        "This form was already submitted. Its secret has since been replaced or revoked.",
    ),
    ("test", "The endpoint accepted the test event."),
    ("unblocked", "The image was unblocked."),
    ("unexcused", "The exception was removed."),
];

pub(crate) fn notice(done: &str) -> Option<&'static str> {
    NOTICES.iter().find(|it| it.0 == done).map(|it| it.1)
}

pub(crate) fn split(address: &str) -> (&str, Query) {
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    (path, Query::parse(query.as_bytes()))
}

/// Returns the address of a page with its filter, order and position, but without its notices.
pub(crate) fn place(path: &str, query: &Query) -> String {
    let names = KEPT.into_iter().chain(["cursor"]);
    let pairs = names.filter_map(|name| Some((name, query.given(name)?)));
    let query = Serializer::new(String::new()).extend_pairs(pairs).finish();
    format!("{path}?{query}").trim_end_matches('?').to_owned()
}

fn is_same_page(one: &str, other: &str) -> bool {
    let (one, other) = (split(one), split(other));
    one.0 == other.0 && one.1.text("tab") == other.1.text("tab")
}

/// Adds parameters to an address.
pub(crate) fn with(address: &str, parameters: &str) -> String {
    let separator = if address.contains('?') { '&' } else { '?' };
    format!("{address}{separator}{parameters}")
}

impl Visit<'_> {
    /// Returns the page on which the user chose the action.
    pub(crate) fn origin(&self) -> Option<String> {
        let (path, query) = match &self.mistake {
            Some(mistake) => split(mistake.input.get("origin")?),
            None if self.is_post() => split(self.form.get("origin")?),
            None => return self.referrer(),
        };
        Some(place(path, &query))
    }

    fn referrer(&self) -> Option<String> {
        let url = Url::parse(self.request.headers().get(REFERER)?.to_str().ok()?).ok()?;
        let root = format!("{}ui/", self.shared.locations.prefix());
        let address = url[Position::BeforePath..Position::AfterQuery].strip_prefix(&root)?;
        let (path, query) = split(address);
        (!path.starts_with("login")).then(|| place(path, &query))
    }

    pub(crate) fn origin_or(&self, page: &str) -> String {
        self.origin().unwrap_or_else(|| page.to_owned())
    }

    /// Returns `page`, as the user left it. For an action that may remove the origin itself.
    pub(crate) fn as_left(&self, page: &str) -> String {
        let origin = self.origin().filter(|origin| is_same_page(origin, page));
        origin.unwrap_or_else(|| page.to_owned())
    }

    /// Redirects to `page` as the user left it, with parameters that report the result.
    pub(crate) fn report_on(&self, page: &str, result: &str) -> HttpResponse {
        self.redirect(&with(&self.as_left(page), result))
    }

    /// Redirects to the origin, or else to `page`, with one of the [`NOTICES`].
    pub(crate) fn finish(&self, page: &str, done: &str) -> HttpResponse {
        self.redirect(&with(&self.origin_or(page), &format!("done={done}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_keeps_the_view_and_drops_notices_and_actions() {
        for (address, expected) in [
            ("r/a?deleted=a:1&cursor=c&q=x%26y", "r/a?q=x%26y&cursor=c"),
            ("admin/users?delete=bob&saved=true", "admin/users"),
            ("?done=test", ""),
        ] {
            let (path, query) = split(address);
            assert_eq!(place(path, &query), expected);
        }
    }

    #[test]
    fn a_tab_is_a_page_of_its_own() {
        assert!(is_same_page("p/a?q=x&tab=robots", "p/a?tab=robots"));
        assert!(!is_same_page("r/a?tab=description", "r/a"));
        assert!(!is_same_page("r/a:1", "r/a"));
    }
}
