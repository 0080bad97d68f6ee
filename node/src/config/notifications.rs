//! The `notifications` section: webhook endpoints.

mod format;

use std::fmt;
use std::time::Duration;

use roadstead_cluster::metadata::notices;
use roadstead_proto::RepositoryGlob;
use url::Url;

pub(crate) use self::format::WebhookFormat;
use super::ca::{CA, Ca};
use super::destinations::{self, Destinations};
use super::headers::{self, Header};
use super::reader::{Section, expected};
use super::schema::{Key, Shape};

const ENDPOINTS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 128;
pub(super) const THRESHOLD: u32 = 10;

/// Distribution's actions. An endpoint in the file receives no others unless it lists them, because
/// its receiver may not expect them.
const ACTIONS: [&str; 4] = ["push", "pull", "mount", "delete"];

pub(super) const KEYS: &[Key] = &[
    Key::section("events", EVENTS).field("eventconfig"),
    Key::list("endpoints", &Shape::Section(ENDPOINT)),
    Key::section("allow", destinations::KEYS),
];

const EVENTS: &[Key] = &[Key::boolean(
    "includereferences",
    "List what a manifest refers to in its events.",
)
.default("false")];

pub(super) const ENDPOINT: &[Key] = &[
    Key::string(
        "name",
        "Unique name that identifies the endpoint's backlog. Required.",
    ),
    Key::boolean("disabled", "Send nothing to this endpoint.").default("false"),
    Key::string(
        "url",
        "`http` or `https` URL that receives events. Required.",
    ),
    Key::string(
        "format",
        "Format of the requests: `distribution`, `harbor`, `slack`, `teams` or `cloudevents`.",
    )
    .default("distribution"),
    Key::headers("headers", "Request headers."),
    Key::duration(
        "timeout",
        "Timeout of one request. With a `format` other than `distribution`, the default is 10s.",
    )
    .default("1s"),
    Key::integer(
        "threshold",
        "Consecutive failures before `backoff` applies.",
    )
    .default("10"),
    Key::duration(
        "backoff",
        "Delay between attempts after `threshold` failures.",
    )
    .default("1s"),
    Key::strings(
        "actions",
        "Actions to send: `push`, `pull`, `mount`, `delete`, `quota.exceeded`, \
         `replication.failed`, `scan.finished`, `credential.expiring`, `exception.expiring` or \
         `image.refused`. With a `format` other than `distribution`, the default is `push`.",
    )
    .default("the first four"),
    Key::strings("ignoredmediatypes", "Same as `ignore.mediatypes`."),
    Key::section("ignore", IGNORE),
    Key::strings(
        "repositories",
        "Send events only for repositories that match one of these globs.",
    ),
    Key::string(
        "secret",
        "Key for the HMAC-SHA256 signature of each request.",
    ),
    CA,
];

const IGNORE: &[Key] = &[
    Key::strings("mediatypes", "Target media types to exclude."),
    Key::strings("actions", "Actions to exclude."),
    Key::strings("repositories", "Repository globs to exclude."),
];

/// Webhook settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notifications {
    pub(crate) includes_references: bool,
    /// The endpoints that are not disabled.
    pub(crate) endpoints: Vec<Webhook>,
    pub(crate) allowed: Destinations,
}

/// One endpoint. The URL, headers and secret are confidential.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Webhook {
    pub(crate) name: String,
    pub(crate) url: Url,
    pub(crate) format: WebhookFormat,
    pub(crate) headers: Vec<Header>,
    pub(crate) secret: Option<String>,
    pub(crate) ca: Option<Ca>,
    pub(crate) timeout: Duration,
    pub(crate) threshold: u32,
    pub(crate) backoff: Duration,
    pub(crate) repositories: Vec<RepositoryGlob>,
    pub(crate) ignored_repositories: Vec<RepositoryGlob>,
    pub(crate) ignored_media_types: Vec<String>,
    /// The actions to send.
    pub(crate) actions: Vec<String>,
}

impl fmt::Debug for Webhook {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Webhook")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Notifications {
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("notifications");
        let mut endpoints: Vec<Webhook> = Vec::new();
        for mut item in section.sections("endpoints") {
            if item.boolean("disabled", false) {
                // The other values may be placeholders.
                for key in ENDPOINT {
                    item.entry(key.name);
                }
                continue;
            }
            let Some(endpoint) = endpoint(&mut item, &ACTIONS) else {
                continue;
            };
            if endpoints.iter().any(|other| other.name == endpoint.name) {
                invalid(&mut item, "name", "is already used by another endpoint");
            }
            endpoints.push(endpoint);
        }
        if endpoints.len() > ENDPOINTS_MAX {
            invalid(
                &mut section,
                "endpoints",
                &format!("has more than {ENDPOINTS_MAX} entries"),
            );
        }
        Self {
            includes_references: section
                .section("events")
                .boolean("includereferences", false),
            endpoints,
            allowed: Destinations::read(&mut section.section("allow")),
        }
    }
}

/// Returns every action that an endpoint can receive.
pub(super) fn all_actions() -> Vec<&'static str> {
    [&ACTIONS[..], notices::ACTIONS].concat()
}

/// Reads an endpoint. In Distribution's format, it receives `default_actions` unless it lists its
/// own.
pub(super) fn endpoint(section: &mut Section<'_>, default_actions: &[&str]) -> Option<Webhook> {
    let (name, url) = (name(section), url(section));
    let format = WebhookFormat::read(section);
    // Argo CD Image Updater and Kargo reject everything but a push.
    let default_actions = match format {
        WebhookFormat::Distribution => default_actions,
        _ => &["push"],
    };
    let wanted = expected("a list of media types", "[application/octet-stream]");
    let mut ignore = section.section("ignore");
    let mut ignored_media_types = section.strings("ignoredmediatypes", wanted);
    ignored_media_types.extend(ignore.strings("mediatypes", wanted));
    let (mut actions, ignored_actions) = (actions(section), actions(&mut ignore));
    if actions.is_empty() {
        invalid(
            section,
            "actions",
            "lists no action; add one or remove the key",
        );
        actions.extend(default_actions.iter().map(|it| (*it).to_owned()));
    }
    actions.retain(|it| !ignored_actions.contains(it));
    if let Some(action) = actions.iter().find(|it| !format.has(it)) {
        let problem = format!("contains {action:?}, which this format cannot send");
        invalid(section, "actions", &problem);
    }
    let timeout = section.interval("timeout", Duration::from_secs(1));
    let is_default = section.node("timeout").is_none();
    let wanted = expected("a non-negative integer", "10");
    let threshold = section.integer("threshold", 0..=u32::MAX, THRESHOLD, wanted);
    Some(Webhook {
        headers: headers::read(section, "headers"),
        secret: secret(section),
        ca: Ca::read(section),
        format,
        timeout: format.timeout().filter(|_| is_default).unwrap_or(timeout),
        threshold: if threshold == 0 { THRESHOLD } else { threshold },
        backoff: section.interval("backoff", Duration::from_secs(1)),
        repositories: globs(section),
        ignored_repositories: globs(&mut ignore),
        ignored_media_types,
        actions,
        // Last, so that every key is checked even if these are invalid.
        name: name?,
        url: url?,
    })
}

fn actions(section: &mut Section<'_>) -> Vec<String> {
    let known = all_actions();
    let actions = section.strings("actions", expected("a list of actions", "[pull]"));
    for action in actions.iter().filter(|it| !known.contains(&it.as_str())) {
        let problem = format!("contains {action:?}; expected {}", known.join(", "));
        invalid(section, "actions", &problem);
    }
    actions
}

fn name(section: &mut Section<'_>) -> Option<String> {
    let wanted = expected(
        "up to 128 bytes without quotes, backslashes or control characters",
        "scanner",
    );
    if section.node("name").is_none() {
        section.missing("name", wanted);
    }
    // The name is used as a metric label value.
    let is_unsafe = |it: char| it.is_control() || matches!(it, '"' | '\\');
    section.parsed("name", wanted, |name| {
        (name.len() <= NAME_BYTES_MAX && !name.contains(is_unsafe)).then(|| name.to_owned())
    })
}

fn url(section: &mut Section<'_>) -> Option<Url> {
    let wanted = expected("an http or https URL", "https://ci.example.com/events");
    if section.node("url").is_none() {
        section.missing("url", wanted);
    }
    let url = Url::parse(&section.string("url", wanted)?).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
    if url.is_none() {
        invalid(section, "url", "is not an http or https URL");
    }
    url
}

/// Reads the signing secret. An empty value is an error, because it would silently turn signing
/// off.
fn secret(section: &mut Section<'_>) -> Option<String> {
    if let Some(entry) = section.entry("secret")
        && entry.node.is_null()
    {
        let name = section.name("secret");
        let message = format!(
            "{name} is empty; set it, in quotes if it starts with punctuation, or remove it"
        );
        section.report().error(&entry.origin, message);
    }
    section.string("secret", expected("a string", "a long random value"))
}

fn globs(section: &mut Section<'_>) -> Vec<RepositoryGlob> {
    let mut globs = Vec::new();
    for text in section.strings("repositories", expected("a list of globs", "[\"prod/**\"]")) {
        match text.parse() {
            Ok(glob) => globs.push(glob),
            Err(error) => invalid(section, "repositories", &format!("is invalid: {error}")),
        }
    }
    globs
}

/// Reports a problem without quoting the value.
fn invalid(section: &mut Section<'_>, key: &'static str, problem: &str) {
    if let Some(node) = section.node(key) {
        section
            .report()
            .error(&node.origin, format!("{} {problem}", section.name(key)));
    }
}
