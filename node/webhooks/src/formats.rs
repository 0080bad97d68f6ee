//! The formats that report tags instead of every manifest and blob.

pub(crate) mod chat;
pub(crate) mod cloudevents;
pub(crate) mod harbor;

use roadstead_base::net::agent::CACHE_AGENT;
use roadstead_config::NodeConfig;
use roadstead_proto::digest_tag::DigestTag;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;
use url::{Position, Url};

/// Stands for the registry if its name is unknown. Without one, receivers would assume Docker Hub.
const UNKNOWN_REGISTRY: &str = "registry.invalid";

/// The image of a test event. Receivers that accept only pushes require one.
const TEST_REPOSITORY: &str = "webhook-test";
const TEST_TAG: &str = "test";
const TEST_DIGEST: &str = "sha256:0000000000000000000000000000000000000000000000000000000000000000";

/// Whether these formats report an event.
pub(crate) fn reports(event: &Event) -> bool {
    // A client can send any user agent, but it always has an address.
    let caller = event.caller.as_ref();
    let is_cache = caller.is_some_and(|it| it.user_agent == CACHE_AGENT && it.address.is_empty());
    match event.kind() {
        Kind::ManifestPush | Kind::TagDelete if is_cache => false,
        Kind::ManifestPush => is_chosen(&event.tag) && event.digest != event.previous_digest,
        Kind::ManifestPull | Kind::TagDelete => is_chosen(&event.tag),
        Kind::Notice => true,
        _ => false,
    }
}

/// Whether a person chose a tag. Tools name the tags of signatures and referrers after a digest.
fn is_chosen(tag: &str) -> bool {
    !tag.is_empty() && DigestTag::parse(tag).is_none()
}

/// How others reach the registry.
#[derive(Debug, Clone, Default)]
pub(crate) struct Site {
    url: Option<Url>,
    has_ui: bool,
}

impl Site {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self {
            url: config.http.host.clone(),
            has_ui: config.ui.is_enabled,
        }
    }
}

/// What the formats say about one event. Fields that do not apply are empty.
pub(crate) struct Report<'a> {
    event: &'a Event,
    site: &'a Site,
    repository: String,
    tag: &'a str,
    /// After a delete, what the tag pointed to.
    digest: &'a str,
    user: &'a str,
}

impl<'a> Report<'a> {
    /// `project` is the project of the webhook.
    pub(crate) fn new(event: &'a Event, site: &'a Site, project: Option<&str>) -> Self {
        let mut report = Self {
            event,
            site,
            repository: event.repository.clone(),
            tag: crate::envelope::tag(event),
            digest: &event.digest,
            user: event.caller.as_ref().map_or("", |it| &it.user),
        };
        match event.kind() {
            Kind::TagDelete => report.digest = &event.previous_digest,
            Kind::Unspecified => {
                let prefix = project.map(|it| format!("{it}/")).unwrap_or_default();
                report.repository = prefix + TEST_REPOSITORY;
                (report.tag, report.digest) = (TEST_TAG, TEST_DIGEST);
            }
            _ => {}
        }
        report
    }

    /// Returns `NAME:TAG`, `NAME@DIGEST` or `NAME`.
    fn reference(&self) -> String {
        match (self.tag, self.digest) {
            ("", "") => self.repository.clone(),
            ("", digest) => format!("{}@{digest}", self.repository),
            (tag, _) => format!("{}:{tag}", self.repository),
        }
    }

    /// Returns the host and port with which the names of images begin.
    fn registry(&self) -> String {
        let authority = |url: &Url| url[Position::BeforeHost..Position::AfterPort].to_owned();
        let requested = || {
            let caller = self.event.caller.as_ref()?;
            let url = Url::parse(&caller.base_url);
            let name = url.map_or_else(|_| caller.host.clone(), |it| authority(&it));
            let is_valid = |it: char| it.is_ascii_alphanumeric() || ".-:[]".contains(it);
            (!name.is_empty() && name.chars().all(is_valid)).then_some(name)
        };
        let name = self.site.url.as_ref().map(authority).or_else(requested);
        name.unwrap_or_else(|| UNKNOWN_REGISTRY.to_owned())
    }

    /// Returns the page of the UI for the event. It needs `http.host`, because a client could make
    /// the request's headers name any site.
    fn link(&self) -> Option<String> {
        let url = self.site.url.as_ref().filter(|_| self.site.has_ui)?;
        let is_scan = self.action() == roadstead_cluster::metadata::events::notices::SCAN_FINISHED;
        let page = match self.event.kind() {
            Kind::ManifestPush | Kind::ManifestPull => format!("r/{}", self.reference()),
            Kind::TagDelete => format!("r/{}", self.repository),
            Kind::Notice if is_scan => format!("r/{}@{}", self.repository, self.digest),
            _ => String::new(),
        };
        let root = url[..Position::AfterPath].trim_end_matches('/');
        Some(format!("{root}/ui/{page}"))
    }

    fn action(&self) -> &str {
        crate::envelope::action(self.event).unwrap_or(crate::envelope::TEST)
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::state::Caller;

    use super::*;

    #[test]
    fn a_cache_fill_is_no_push_but_a_client_cannot_pose_as_the_cache() {
        for (address, is_reported) in [("", false), ("192.0.2.1", true)] {
            let event = Event {
                kind: Kind::ManifestPush.into(),
                tag: "v1".into(),
                digest: TEST_DIGEST.into(),
                caller: Some(Caller {
                    user_agent: CACHE_AGENT.into(),
                    address: address.into(),
                    ..Caller::default()
                }),
                ..Event::default()
            };
            assert_eq!(reports(&event), is_reported);
        }
    }
}
