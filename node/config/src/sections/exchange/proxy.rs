//! The `proxy` section: the upstreams of the pull-through cache.

use std::time::Duration;

use roadstead_proto::RepositoryGlob;
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::finish_all;
use super::remote::{Limit, Prefix, RegistryUrl, Remote, RemoteKeys, warn_of_half_login};
use crate::reading::{As, Place, form};
use crate::values::{Glob, Size};

pub const UPSTREAMS_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Proxy {
    /// The upstream without a prefix, if any, is last.
    #[serde(skip)]
    pub upstreams: Vec<Upstream>,
    /// Evict the least recently used images above this total size.
    #[serde(rename = "maxsize", with = "As::<Limit>")]
    #[schemars(extend("otherwise" = "no limit"))]
    pub bytes_max: Option<u64>,
    /// Space in `cluster.datadir` for streaming blobs while they are fetched.
    #[serde(rename = "spoolsize", with = "As::<Size>")]
    #[schemars(extend("default" = "10GiB"))]
    pub spool_bytes: u64,
    /// Globs of repositories that accept pushes and are never fetched.
    #[serde(rename = "localrepositories", with = "As::<Vec<Glob>>")]
    local_repositories: Vec<RepositoryGlob>,
    /// Evict images that were not pulled for this long. `0` keeps them.
    #[schemars(extend("default" = "168h", "unset" = "false"))]
    ttl: Duration,
    /// How long a tag is served without checking the upstream.
    #[serde(rename = "tagttl")]
    #[schemars(extend("default" = "0s", "unset" = "false"))]
    tag_ttl: Duration,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("ignored" = {"cachewritetimeout": "a fetch times out only when it stalls"}))]
pub(crate) struct ProxyKeys {
    #[serde(rename = "..proxy")]
    proxy: Proxy,
    /// Upstream registry for every repository that is not below a prefix in `upstreams`.
    #[serde(with = "As::<Option<RegistryUrl>>")]
    #[schemars(extend("unset" = "false"))]
    remoteurl: Option<Url>,
    #[serde(rename = "..remote")]
    remote: RemoteKeys,
    /// Values of containerd's `ns` parameter that select this upstream.
    #[serde(with = "As::<Option<Vec<Namespace>>>")]
    #[schemars(extend("otherwise" = "any, or the upstream's host if `upstreams` is set"))]
    namespaces: Option<Vec<String>>,
    /// Serve cached tags that the registry at `remoteurl` has deleted, until they are evicted.
    keepdeleted: bool,
    upstreams: Vec<UpstreamKeys>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct UpstreamKeys {
    /// Repository prefix under which the upstream appears.
    #[serde(with = "As::<Prefix>")]
    prefix: String,
    /// URL of the upstream registry.
    #[serde(with = "As::<RegistryUrl>")]
    remoteurl: Url,
    #[serde(rename = "..remote")]
    remote: RemoteKeys,
    /// Values of containerd's `ns` parameter that select this upstream.
    #[serde(with = "As::<Option<Vec<Namespace>>>")]
    #[schemars(extend("otherwise" = "the upstream's host"))]
    namespaces: Option<Vec<String>>,
    /// Serve cached tags that the registry at `remoteurl` has deleted, until they are evicted.
    keepdeleted: bool,
    /// Overrides `proxy.ttl`.
    #[schemars(extend("unset" = "false"))]
    ttl: Option<Duration>,
    /// Overrides `proxy.tagttl`.
    #[schemars(extend("unset" = "false"))]
    tagttl: Option<Duration>,
}

form!(Namespace: String => String, |host| {
    let problem = "must be a host without a scheme or path";
    (!host.contains('/')).then(|| host.to_ascii_lowercase()).ok_or(problem.to_owned())
});

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Empty, or ends with a slash.
    pub prefix: String,
    pub remote: Remote,
    /// If empty, the `ns` parameter is ignored.
    pub namespaces: Vec<String>,
    /// Zero disables eviction by age.
    pub ttl: Duration,
    pub tag_ttl: Duration,
    pub keeps_deleted: bool,
}

impl Upstream {
    /// The name by which commands and conditions refer to it.
    pub fn name(&self) -> &str {
        self.prefix.strip_suffix('/').unwrap_or("proxy")
    }
}

impl Proxy {
    /// Returns whether a repository is never cached, whichever upstream covers its name.
    pub fn is_local(&self, repository: &str) -> bool {
        let mut globs = self.local_repositories.iter();
        globs.any(|glob| glob.matches(repository))
    }
}

impl ProxyKeys {
    pub(crate) fn finish(self, at: &Place<'_>) -> Proxy {
        let mut proxy = self.proxy;
        let finish = |keys: UpstreamKeys, at: &Place<'_>, others: &[Upstream]| {
            Some(keys.finish(at, Some(&proxy), others))
        };
        let mut upstreams = finish_all(&at.at("upstreams"), self.upstreams, UPSTREAMS_MAX, finish);
        let fallback = self.remoteurl.map(|remoteurl| UpstreamKeys {
            prefix: String::new(),
            remoteurl,
            remote: self.remote,
            // Distribution ignores `ns`, and its upstream may itself be a mirror of any registry.
            namespaces: self.namespaces.or(upstreams.is_empty().then(Vec::new)),
            keepdeleted: self.keepdeleted,
            ttl: None,
            tagttl: None,
        });
        upstreams.extend(fallback.and_then(|keys| finish(keys, at, &upstreams)));
        proxy.upstreams = upstreams;
        proxy
    }
}

impl UpstreamKeys {
    /// Checks the upstream against the `others`. Without `defaults`, the result is only for checks.
    pub(crate) fn finish(
        self,
        at: &Place<'_>,
        defaults: Option<&Proxy>,
        others: &[Upstream],
    ) -> Upstream {
        warn_of_half_login(at);
        let (prefix, remote) = (self.prefix, self.remote.at(self.remoteurl));
        let host = if remote.is_docker_hub() {
            "docker.io"
        } else {
            remote.url.authority()
        };
        let namespaces = self.namespaces.unwrap_or(vec![host.to_owned()]);
        let is_served = |it: &&String| others.iter().any(|other| other.namespaces.contains(it));
        if let Some(namespace) = namespaces.iter().find(is_served) {
            let key = at.at("namespaces");
            key.error(format!(
                "two upstreams serve the namespace {namespace}; set {key} to other hosts or []"
            ));
        }
        let overlaps = |other: &&String| {
            let is_nested = other.starts_with(&prefix) || prefix.starts_with(*other);
            is_nested && !other.is_empty() && !prefix.is_empty()
        };
        if let Some(other) = others.iter().map(|it| &it.prefix).find(overlaps) {
            at.refuse(
                "prefix",
                format!("overlaps the prefix of another upstream, {other}"),
            );
        }
        Upstream {
            prefix,
            remote,
            namespaces,
            ttl: self.ttl.or(defaults.map(|it| it.ttl)).unwrap_or_default(),
            tag_ttl: self
                .tagttl
                .or(defaults.map(|it| it.tag_ttl))
                .unwrap_or_default(),
            keeps_deleted: self.keepdeleted,
        }
    }
}
