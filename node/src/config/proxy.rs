//! The `proxy` section: the upstreams of the pull-through cache.

use std::time::Duration;

use roadstead_proto::RepositoryGlob;

use super::reader::{Section, expected};
use super::remote::{self, Remote, invalid};
use super::schema::{Key, Shape};

pub(crate) const UPSTREAMS_MAX: usize = 100;
const TTL: Duration = Duration::from_secs(168 * 60 * 60);

/// The defaults of `ttl` and `tagttl`.
pub(super) const TTLS: (Duration, Duration) = (TTL, Duration::ZERO);

const SPOOL_BYTES: u64 = 10 << 30;

pub(super) const KEYS: &[Key] = &[
    Key::string(
        "remoteurl",
        "Upstream registry for every repository that is not below a prefix in `upstreams`.",
    ),
    remote::USERNAME,
    remote::PASSWORD,
    remote::EXEC,
    remote::CA,
    remote::TRUSTED_REALMS,
    NAMESPACES.default("any, or the upstream's host if `upstreams` is set"),
    KEEP_DELETED,
    Key::duration(
        "ttl",
        "Evict images that were not pulled for this long. `0` keeps them.",
    )
    .default("168h"),
    Key::duration(
        "tagttl",
        "How long a tag is served without checking the upstream.",
    )
    .default("0s"),
    Key::size(
        "maxsize",
        "Evict the least recently used images above this total size.",
    )
    .default("no limit"),
    Key::size(
        "spoolsize",
        "Space in `cluster.datadir` for streaming blobs while they are fetched.",
    )
    .default("10GiB"),
    Key::strings(
        "localrepositories",
        "Globs of repositories that accept pushes and are never fetched.",
    ),
    Key::list("upstreams", &Shape::Section(UPSTREAM)),
    Key::ignored("cachewritetimeout", "a fetch times out only when it stalls"),
];

const KEEP_DELETED: Key = Key::boolean(
    "keepdeleted",
    "Serve cached tags that the registry at `remoteurl` has deleted, until they are evicted.",
)
.default("false");

const NAMESPACES: Key = Key::strings(
    "namespaces",
    "Values of containerd's `ns` parameter that select this upstream.",
);

pub(super) const UPSTREAM: &[Key] = &[
    Key::string(
        "prefix",
        "Repository prefix under which the upstream appears. Required.",
    ),
    Key::string("remoteurl", "URL of the upstream registry. Required."),
    remote::USERNAME,
    remote::PASSWORD,
    remote::EXEC,
    remote::CA,
    remote::TRUSTED_REALMS,
    NAMESPACES.default("the upstream's host"),
    KEEP_DELETED,
    Key::duration("ttl", "Overrides `proxy.ttl`."),
    Key::duration("tagttl", "Overrides `proxy.tagttl`."),
];

/// Pull-through cache settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proxy {
    /// The upstream without a prefix, if any, is last.
    pub(crate) upstreams: Vec<Upstream>,
    pub(crate) bytes_max: Option<u64>,
    pub(crate) spool_bytes: u64,
    local_repositories: Vec<RepositoryGlob>,
    /// The defaults of each upstream's `ttl` and `tagttl`.
    pub(super) ttls: (Duration, Duration),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Upstream {
    /// Empty, or ends with a slash.
    pub(crate) prefix: String,
    pub(crate) remote: Remote,
    /// If empty, the `ns` parameter is ignored.
    pub(crate) namespaces: Vec<String>,
    /// Zero disables eviction by age.
    pub(crate) ttl: Duration,
    pub(crate) tag_ttl: Duration,
    pub(crate) keeps_deleted: bool,
}

impl Upstream {
    /// The name by which commands and conditions refer to it.
    pub(crate) fn name(&self) -> &str {
        self.prefix.strip_suffix('/').unwrap_or("proxy")
    }
}

impl Proxy {
    /// Returns whether a repository is never cached, whichever upstream covers its name.
    pub(crate) fn is_local(&self, repository: &str) -> bool {
        let mut globs = self.local_repositories.iter();
        globs.any(|glob| glob.matches(repository))
    }

    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("proxy");
        let ttl = remote::duration(&mut section, "ttl", TTL);
        let tag_ttl = remote::duration(&mut section, "tagttl", Duration::ZERO);
        let mut upstreams: Vec<Upstream> = Vec::new();
        for mut item in section.sections("upstreams") {
            let upstream = upstream(&mut item, (ttl, tag_ttl), &upstreams);
            upstreams.extend(upstream);
        }
        if upstreams.len() > UPSTREAMS_MAX {
            invalid(
                &mut section,
                "upstreams",
                &format!("has more than {UPSTREAMS_MAX} entries"),
            );
        }
        let remote = Remote::read(&mut section, "remoteurl");
        // Distribution ignores `ns`, and its upstream may itself be a mirror of any registry.
        let default = remote.as_ref().filter(|_| !upstreams.is_empty());
        let namespaces = namespaces(&mut section, default, &upstreams);
        let keeps_deleted = section.boolean("keepdeleted", false);
        upstreams.extend(remote.map(|remote| Upstream {
            prefix: String::new(),
            remote,
            namespaces,
            ttl,
            tag_ttl,
            keeps_deleted,
        }));
        Self {
            upstreams,
            bytes_max: remote::size(&mut section, "maxsize").filter(|bytes| *bytes > 0),
            spool_bytes: remote::size(&mut section, "spoolsize").unwrap_or(SPOOL_BYTES),
            local_repositories: remote::globs(&mut section, "localrepositories"),
            ttls: (ttl, tag_ttl),
        }
    }
}

/// Reads an upstream that has a prefix, and checks it against the `others`.
pub(super) fn upstream(
    section: &mut Section<'_>,
    (ttl, tag_ttl): (Duration, Duration),
    others: &[Upstream],
) -> Option<Upstream> {
    if !remote::is_set(section, "prefix") {
        section.missing("prefix", expected("a repository prefix", "docker.io"));
    }
    let prefix = remote::prefix(section, "prefix");
    let ttl = remote::duration(section, "ttl", ttl);
    let tag_ttl = remote::duration(section, "tagttl", tag_ttl);
    let keeps_deleted = section.boolean("keepdeleted", false);
    let remote = Remote::require(section, "remoteurl");
    let namespaces = namespaces(section, remote.as_ref(), others);
    let remote = remote.filter(|_| !prefix.is_empty())?;
    let mut prefixes = others
        .iter()
        .map(|it| &it.prefix)
        .filter(|it| !it.is_empty());
    if let Some(other) = prefixes.find(|it| it.starts_with(&prefix) || prefix.starts_with(*it)) {
        let problem = format!("overlaps the prefix of another upstream, {other}");
        invalid(section, "prefix", &problem);
    }
    Some(Upstream {
        prefix,
        remote,
        namespaces,
        ttl,
        tag_ttl,
        keeps_deleted,
    })
}

fn namespaces(
    section: &mut Section<'_>,
    default: Option<&Remote>,
    others: &[Upstream],
) -> Vec<String> {
    let is_given = section.node("namespaces").is_some();
    let mut namespaces = match default.filter(|_| !is_given) {
        Some(remote) if remote.is_docker_hub() => vec!["docker.io".to_owned()],
        Some(remote) => vec![remote.url.authority().to_owned()],
        None => section.strings(
            "namespaces",
            expected("a list of registry hosts", "[docker.io]"),
        ),
    };
    for namespace in &mut namespaces {
        namespace.make_ascii_lowercase();
        if namespace.contains('/') {
            invalid(
                section,
                "namespaces",
                "must list hosts without a scheme or path",
            );
        } else if others
            .iter()
            .any(|other| other.namespaces.contains(namespace))
        {
            let key = section.name("namespaces");
            let message = format!(
                "two upstreams serve the namespace {namespace}; set {key} to other hosts or []"
            );
            section.report().error(section.origin(), message);
        }
    }
    namespaces
}
