//! The values and links that every page needs.

use roadstead_auth::Principal;
use roadstead_cluster::resources::KINDS;
use roadstead_cluster::scans;
use roadstead_config::Role;
use roadstead_http::request::Query;
use roadstead_images::browse::{Kind, Listing, Summary};
use roadstead_proto::selector::Version;
use url::form_urlencoded::Serializer;
use url::{Position, Url};

use super::origin;
use crate::console::Condition;
use crate::session;
use crate::ui::Visit;

/// The parameters that links to the same page keep. A cursor is never kept.
pub(crate) const KEPT: [&str; 18] = [
    "q",
    "sort",
    "order",
    "limit",
    "attachments",
    "untagged",
    "in_use",
    "severity",
    "namespace",
    "tab",
    "run",
    "repository",
    "user",
    "action",
    "since",
    "until",
    "layers",
    "scanner",
];

pub(crate) struct Layout {
    pub(crate) title: String,
    /// The absolute paths of the UI and the API, each with a trailing slash.
    pub(crate) root: String,
    pub(crate) api: String,
    /// This page, relative to `root`.
    pub(crate) path: String,
    /// The registry's host and port, as registry clients write it.
    pub(crate) host: String,
    pub(crate) csrf: String,
    pub(crate) nonce: String,
    /// The page to which this one's forms return.
    pub(crate) origin: String,
    /// Why a form or a search of this page was refused.
    pub(crate) mistake: Option<String>,
    /// The fields of that form.
    input: Option<Query>,
    pub(crate) user: Option<String>,
    /// The sign-in URL, for an anonymous client.
    pub(crate) login: Option<String>,
    pub(crate) is_signed_in: bool,
    pub(crate) is_viewer: bool,
    pub(crate) is_operator: bool,
    pub(crate) is_admin: bool,
    pub(crate) may_browse: bool,
    pub(crate) has_trash: bool,
    /// Whether the built-in scanner is or was in use.
    pub(crate) has_scans: bool,
    pub(crate) has_projects: bool,
    /// The conditions that are errors, for a client who has an administrative role.
    pub(crate) errors: Vec<Condition>,
    /// Elsewhere, a proxy may have removed TLS without saying so.
    is_local_http: bool,
    /// A form posts to its page, whose query may still report an earlier action.
    is_get: bool,
    query: Query,
}

impl Visit<'_> {
    pub(crate) fn layout(&self, title: &str) -> Layout {
        let Self {
            shared, request, ..
        } = *self;
        let url = Url::parse(&shared.locations.external(request, ""));
        let host = url.as_ref().map_or("localhost", |url| {
            &url[Position::BeforeHost..Position::AfterPort]
        });
        let role = self.principal.as_ref().and_then(Principal::role);
        let offers_login = self.offers_sign_in() && self.path != "login";
        let standing = self.principal.as_ref().and_then(Principal::standing);
        let has_standing = standing.is_some_and(|it| it.user.is_some());
        let mut errors = Vec::new();
        if role.is_some() {
            let facts = self.web.metadata.board().facts();
            let found = facts.current.iter().filter(|condition| condition.is_error);
            errors.extend(found.cloned().map(Condition::from));
        }
        Layout {
            errors,
            is_get: request.method().is_safe(),
            is_local_http: url.as_ref().is_ok_and(|url| {
                url.scheme() == "http" && matches!(url.host_str(), Some("localhost" | "127.0.0.1"))
            }),
            title: title.to_owned(),
            root: shared.locations.path("ui/"),
            api: shared.locations.path("api/v1/"),
            path: self.path.to_owned(),
            host: host.to_owned(),
            csrf: session::csrf_token(shared, request),
            nonce: self.new_nonce().unwrap_or_default(),
            origin: origin::place(self.path, &self.query),
            mistake: self.mistake.as_ref().map(|it| it.message.clone()),
            input: self.mistake.as_ref().map(|it| it.input.clone()),
            user: self.user().map(str::to_owned),
            login: offers_login.then(|| session::login_url(shared, request)),
            is_signed_in: session::is_signed_in(request),
            is_viewer: role >= Some(Role::Viewer),
            is_operator: role >= Some(Role::Operator),
            is_admin: role >= Some(Role::Admin),
            may_browse: self.principal.is_some(),
            has_scans: matches!(
                self.web.metadata.read_rows(|view| scans::status(view)),
                Ok(Some(_))
            ),
            has_trash: !self.offers_sign_in(),
            has_projects: has_standing,
            // A refused search is shown without its parameters, but its fields keep them.
            query: match request.method().is_safe() {
                true => Query::of(request),
                false => self.query.clone(),
            },
        }
    }

    /// For a page that is only a form. It returns to the page that led to it, or else to `back`.
    pub(crate) fn form_layout(&self, title: &str, back: &str) -> Layout {
        Layout {
            origin: self.origin_or(back),
            ..self.layout(title)
        }
    }
}

impl Layout {
    pub(crate) fn parameter(&self, name: &str) -> &str {
        self.query.text(name)
    }

    /// Returns what the user entered in a form that was refused, or else `initial`.
    pub(crate) fn entered<'s>(&'s self, name: &str, initial: &'s str) -> &'s str {
        let entered = self.input.as_ref().and_then(|form| form.get(name));
        entered.unwrap_or(initial)
    }

    /// Returns the result of the form that has led to this page.
    pub(crate) fn done(&self) -> Option<&'static str> {
        origin::notice(self.parameter("done")).filter(|_| self.is_get)
    }

    /// Returns the kind of resource whose deletion has led to this page.
    pub(crate) fn removed(&self) -> Option<&'static str> {
        let mut nouns = KINDS.iter().map(|kind| super::format::noun(*kind));
        nouns.find(|noun| self.is_get && *noun == self.parameter("removed"))
    }

    /// Returns a link to this page with one parameter changed.
    pub(crate) fn link(&self, name: &str, value: &str) -> String {
        self.link_with(&[(name, value)])
    }

    /// Returns a link to this page sorted by `column`, or in reverse order if it is already sorted
    /// by it.
    pub(crate) fn sort_link(&self, listing: &Listing, column: &str) -> String {
        let order = match listing.direction(column) {
            None => "",
            Some(_) if listing.is_descending => "asc",
            Some(_) => "desc",
        };
        self.link_with(&[("sort", column), ("order", order)])
    }

    /// Like [`Self::link`], for a target in which the limit of this page has another meaning.
    pub(crate) fn unlimited_link(&self, name: &str, value: &str) -> String {
        self.link_with(&[(name, value), ("limit", "")])
    }

    fn link_with(&self, changes: &[(&str, &str)]) -> String {
        let kept = KEPT
            .into_iter()
            .filter(|name| changes.iter().all(|it| it.0 != *name));
        let pairs = kept
            .map(|name| (name, self.parameter(name)))
            .chain(changes.iter().copied());
        Serializer::for_suffix("?".to_owned(), 1)
            .extend_pairs(pairs.filter(|(_, value)| !value.is_empty()))
            .finish()
    }

    /// Returns the command that pulls an artifact. It uses only validated names, tags and digests,
    /// so it is safe to paste into a shell.
    pub(crate) fn pull_command(&self, repository: &str, summary: &Summary) -> String {
        let name = format!("{}/{repository}", self.host);
        let reference = match &summary.tag {
            Some(tag) if summary.kind != Kind::Chart => format!(":{tag}"),
            Some(tag) if is_chart_version(tag) => format!(" --version {}", tag.replace('_', "+")),
            _ => format!("@{}", summary.digest),
        };
        let option = if self.is_local_http {
            " --plain-http"
        } else {
            ""
        };
        match summary.kind {
            Kind::Image | Kind::Index => format!("docker pull {name}{reference}"),
            Kind::Chart => format!("helm pull oci://{name}{reference}{option}"),
            Kind::Model if summary.is_docker_model() => {
                format!("docker model pull {name}{reference}")
            }
            Kind::Model => format!("modctl pull {name}{reference}{option}"),
            _ => format!("oras pull {name}{reference}{option}"),
        }
    }
}

/// Helm pulls by tag only if that is a version, in which `_` stands for the `+` before a build.
fn is_chart_version(tag: &str) -> bool {
    let (release, build) = tag.split_once('_').unwrap_or((tag, ""));
    let numbers = release.split('-').next().unwrap_or_default();
    let mut parts = numbers.trim_start_matches('v').split('.');
    Version::parse(numbers).is_some()
        && parts.all(|number| number == "0" || !number.starts_with('0'))
        && !build.contains('_')
}
