//! How to reach another registry: the keys that `proxy` and `replication` share.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use roadstead_proto::{RepositoryGlob, RepositoryName};
use url::{Origin, Url};

pub(super) use super::ca::CA;
use super::ca::Ca;
use super::reader::{Section, expected};
use super::schema::Key;

const DOCKER_HUB: [&str; 3] = [
    "registry-1.docker.io",
    "index.docker.io",
    "registry.hub.docker.com",
];

pub(super) const USERNAME: Key = Key::string("username", "User name at the remote registry.");
pub(super) const PASSWORD: Key = Key::string("password", "Password or access token.");
pub(super) const EXEC: Key = Key::section(
    "exec",
    &[
        Key::string(
            "command",
            "Docker credential helper to run instead of using `username` and `password`.",
        ),
        Key::duration("lifetime", "How long the helper's credentials are reused.")
            .default("until rejected"),
    ],
);
pub(super) const TRUSTED_REALMS: Key = Key::strings(
    "trustedrealms",
    "URLs of token servers outside the remote registry's domain.",
);

/// Another registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    /// Ends with a slash, and contains no credentials.
    pub(crate) url: Url,
    pub(crate) login: Login,
    pub(crate) ca: Option<Ca>,
    pub(crate) trusted_realms: Vec<Origin>,
}

/// The source of the credentials for a [`Remote`].
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Login {
    Anonymous,
    Password {
        username: String,
        password: String,
    },
    Helper {
        command: PathBuf,
        lifetime: Duration,
    },
    /// The password is stored, but this node cannot decrypt it for the given reason.
    Locked(String),
}

impl fmt::Debug for Login {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Login").finish_non_exhaustive()
    }
}

impl Remote {
    pub(crate) fn is_docker_hub(&self) -> bool {
        self.url
            .host_str()
            .is_some_and(|host| DOCKER_HUB.contains(&host))
    }

    /// Returns `None` if the URL is absent, empty or invalid.
    pub(super) fn read(section: &mut Section<'_>, url_key: &'static str) -> Option<Self> {
        let login = login(section);
        let ca = Ca::read(section);
        let wanted = expected("a list of URLs", "[https://auth.example.com]");
        let realms = section.strings("trustedrealms", wanted);
        let realms = realms
            .iter()
            .filter_map(|realm| url(section, "trustedrealms", realm));
        let trusted_realms = realms.map(|realm| realm.origin()).collect();
        let address = text(section, url_key)?;
        let url = url(section, url_key, &address)?;
        Some(Self {
            url,
            login,
            ca,
            trusted_realms,
        })
    }

    /// Like [`Self::read`], but an absent URL is an error.
    pub(super) fn require(section: &mut Section<'_>, url_key: &'static str) -> Option<Self> {
        if !is_set(section, url_key) {
            section.missing(
                url_key,
                expected("an http or https URL", "https://registry.example.com"),
            );
        }
        Self::read(section, url_key)
    }
}

fn url(section: &mut Section<'_>, key: &'static str, text: &str) -> Option<Url> {
    let parsed = Url::parse(text).ok();
    let Some(mut url) = parsed.filter(|url| matches!(url.scheme(), "http" | "https")) else {
        invalid(section, key, "is not an http or https URL");
        return None;
    };
    if url.authority().contains('@') || url.query().is_some() || url.fragment().is_some() {
        invalid(
            section,
            key,
            "must not contain credentials, a query or a fragment",
        );
        return None;
    }
    // `docker.io` appears in image references but does not serve the registry API.
    if url.host_str() == Some("docker.io") {
        url.set_host(Some(DOCKER_HUB[0])).ok()?;
    }
    let path = format!(
        "{}/",
        url.path().trim_end_matches('/').trim_end_matches("/v2")
    );
    url.set_path(&path);
    Some(url)
}

fn login(section: &mut Section<'_>) -> Login {
    let (username, password) = (text(section, "username"), text(section, "password"));
    let mut exec = section.section("exec");
    let lifetime = duration(&mut exec, "lifetime", Duration::MAX);
    match (text(&mut exec, "command"), username, password) {
        (Some(command), ..) => Login::Helper {
            command: command.into(),
            lifetime,
        },
        (None, Some(username), Some(password)) => Login::Password { username, password },
        (None, None, None) => Login::Anonymous,
        (None, ..) => {
            let (username, password) = (section.name("username"), section.name("password"));
            let message = format!("only one of {username} and {password} is set; it is ignored");
            section.report().warn(section.origin(), message);
            Login::Anonymous
        }
    }
}

/// Returns whether a key has a value. Templates for Distribution write an empty string for an unset
/// key.
pub(super) fn is_set(section: &mut Section<'_>, key: &'static str) -> bool {
    section.node(key).is_some_and(|node| node.takes_effect())
}

fn text(section: &mut Section<'_>, key: &'static str) -> Option<String> {
    is_set(section, key).then(|| section.string(key, expected("a string", "text in quotes")))?
}

pub(super) fn duration(
    section: &mut Section<'_>,
    key: &'static str,
    default: Duration,
) -> Duration {
    if is_set(section, key) {
        section.duration(key, Duration::ZERO, default)
    } else {
        default
    }
}

pub(super) fn size(section: &mut Section<'_>, key: &'static str) -> Option<u64> {
    section.parsed(key, expected("a size", "500MiB"), super::size::bytes)
}

/// Reads leading path components and adds a trailing slash. Returns an empty string if the key is
/// unset.
pub(super) fn prefix(section: &mut Section<'_>, key: &'static str) -> String {
    let parse = |text: &str| text.trim_end_matches('/').parse::<RepositoryName>().ok();
    let wanted = expected("the start of a repository name", "mirror/hub");
    let name = is_set(section, key).then(|| section.parsed(key, wanted, parse));
    name.flatten()
        .map(|name| format!("{name}/"))
        .unwrap_or_default()
}

pub(super) fn globs(section: &mut Section<'_>, key: &'static str) -> Vec<RepositoryGlob> {
    let mut globs = Vec::new();
    for text in section.strings(key, expected("a list of globs", "[\"prod/**\"]")) {
        match text.parse() {
            Ok(glob) => globs.push(glob),
            Err(error) => invalid(section, key, &format!("is invalid: {error}")),
        }
    }
    globs
}

/// Reports a problem without quoting the value.
pub(super) fn invalid(section: &mut Section<'_>, key: &'static str, problem: &str) {
    if let Some(node) = section.node(key) {
        section
            .report()
            .error(&node.origin, format!("{} {problem}", section.name(key)));
    }
}
