//! The pull-through cache.
//!
//! Cached content is stored in ordinary repositories and served by the ordinary handlers. This
//! crate fetches what is missing, revalidates tags and evicts unused images.

mod age;
mod blobs;
mod deleted;
mod eviction;
mod flights;
mod limits;
mod manifests;
pub mod metrics;
mod pushed;
mod quota;
mod referrers;
mod refusals;
mod running;
mod spool;
mod tag_lists;
mod tags;
mod unreferenced;

use roadstead_cluster::boxed;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use lru::LruCache;
use roadstead_base::conditions::Dependency;
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::live_settings::{Live, Source, Version};
use roadstead_base::net::agent::CACHE_AGENT;
use roadstead_base::runtime::leader;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::RequestContext;
use roadstead_config::resources::settings;
use roadstead_config::{Proxy, Upstream};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_registry::{Registry, Transfers};
use roadstead_remote::Client;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use self::blobs::Progress;
use self::eviction::Evictor;
use self::flights::Flights;
use self::limits::{
    BLOB_FETCHES_MAX, COMPLETIONS_MAX, FRESH_TAGS_MAX, MANIFEST_FETCHES_MAX, STALE_AFTER,
    TAG_LISTS_MAX,
};
pub use self::manifests::{Lookup, Resolution};
use self::metrics::Counters;
use self::referrers::EmptyLists;
pub use self::running::{TagRules, Upgrade};
use self::spool::Spools;
use self::tag_lists::{KeptLists, TagList};
use self::tags::PendingTags;

/// What [`RegistryError::Unavailable`] names when an upstream fails.
pub const UPSTREAM: &str = "the upstream registry";

/// Why a fetch failed. Every request that waited for it gets a copy.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CacheError {
    #[error(transparent)]
    Upstream(#[from] roadstead_remote::Error),
    #[error("{}", with_causes(&**.0))]
    Local(Arc<RegistryError>),
}

impl From<RegistryError> for CacheError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::DigestMismatch { expected, .. } => roadstead_remote::Error::Invalid(
                format!("blob {expected} does not match its digest"),
            )
            .into(),
            error => Self::Local(Arc::new(error)),
        }
    }
}

impl CacheError {
    fn is_absence(&self) -> bool {
        matches!(self, Self::Upstream(error) if error.is_not_found() || error.is_denied())
    }

    /// The error for a client. `unknown` applies if the upstream does not have the content.
    fn into_error(self, unknown: RegistryError) -> RegistryError {
        let what = match &self {
            Self::Upstream(error @ roadstead_remote::Error::Refused { reason, .. }) => {
                if error.is_forbidden() {
                    return refusals::denial(reason);
                }
                "the upstream's vulnerability scan of this image"
            }
            _ if self.is_absence() => return unknown,
            Self::Upstream(roadstead_remote::Error::Throttled(pause)) => {
                return RegistryError::UpstreamThrottled(pause.as_secs() + 1);
            }
            Self::Upstream(_) => UPSTREAM,
            Self::Local(error) => match &**error {
                RegistryError::TooMany(what) => return RegistryError::TooMany(what),
                RegistryError::Denied(reason) => return RegistryError::Denied(reason.clone()),
                _ => "the cache",
            },
        };
        RegistryError::Unavailable {
            what,
            source: self.into(),
        }
    }
}

/// Creates a client for each upstream. Sends nothing.
pub fn clients(config: &Proxy) -> Result<Vec<Arc<Client>>, String> {
    config
        .upstreams
        .iter()
        .map(|it| Client::new(&it.remote, CACHE_AGENT).map(Arc::new))
        .collect()
}

/// The client and the fetches of one upstream, so that a silent upstream delays no other.
struct Link {
    upstream: Upstream,
    /// `None` for an upstream of the file.
    version: Option<Version>,
    client: Arc<Client>,
    /// Judges content, by its size. The client judges only the status of a response.
    downloads: Dependency,
    blobs: Flights<Progress>,
    manifests: Flights<Option<Result<Resolution, CacheError>>>,
    tag_lists: Flights<Option<Result<TagList, CacheError>>>,
    kept_lists: Mutex<KeptLists>,
    /// Checks of whether the upstream is silent.
    probes: Flights<Option<Result<bool, CacheError>>>,
    /// Fetches of the remaining platforms of a moved tag.
    completions: Flights<()>,
    pending_tags: PendingTags,
    /// When this node last revalidated each tag or digest and with what result, for `tagttl`.
    fresh_tags: Mutex<LruCache<String, (Instant, Lookup)>>,
    /// Whether the upstream is Roadstead, once that is known.
    has_gate: Mutex<Option<bool>>,
    /// When the gate last failed to respond, unless it has responded since.
    gate_failed: Mutex<Option<Instant>>,
    /// When this node last reported that a blob does not fit into a quota.
    quota_reported: Mutex<Option<Instant>>,
}

impl Link {
    fn new(
        upstream: Upstream,
        client: &Client,
        registry: &Registry,
        (runtime, context): &(Handle, RequestContext),
    ) -> Self {
        if let Some(resolution) = eviction::resolution(&upstream) {
            registry.pulls().limit_resolution(resolution);
        }
        let name = upstream.name();
        let [requests, downloads] = ["requests to", "downloads from"].map(|calls| {
            Dependency::new(
                registry.metadata().board(),
                format!("{calls} the upstream `{name}` fail; cached images are still served"),
                format!("run `roadstead upstream test {name}`"),
            )
        });
        Self {
            upstream,
            version: None,
            client: Arc::new(client.reporting_to(requests)),
            downloads,
            blobs: Flights::new(BLOB_FETCHES_MAX, runtime, context),
            manifests: Flights::new(MANIFEST_FETCHES_MAX, runtime, context),
            tag_lists: Flights::new(TAG_LISTS_MAX, runtime, context),
            kept_lists: Mutex::new(KeptLists::new()),
            probes: Flights::new(1, runtime, context),
            completions: Flights::new(COMPLETIONS_MAX, runtime, context),
            pending_tags: PendingTags::new(),
            fresh_tags: Mutex::new(LruCache::sparse(FRESH_TAGS_MAX)),
            has_gate: Mutex::new(None),
            gate_failed: Mutex::new(None),
            quota_reported: Mutex::new(None),
        }
    }
}

struct State {
    config: Proxy,
    links: Live<Link>,
    transfers: Transfers,
    counters: Counters,
    directory: PathBuf,
    spools: Spools,
    empty_lists: EmptyLists,
    tag_rules: TagRules,
    /// Whether the imported tree was that of a cache, once this is known.
    was_mirror: OnceCell<bool>,
}

impl State {
    /// Returns the upstream that a repository caches. One without a prefix comes last.
    fn link_of<'a>(&self, links: &'a [Arc<Link>], repository: &str) -> Option<&'a Arc<Link>> {
        let covering = links.iter();
        let covering = covering.filter(|it| repository.starts_with(&it.upstream.prefix));
        let link = covering.min_by_key(|it| it.upstream.prefix.is_empty());
        link.filter(|_| !self.config.is_local(repository))
    }
}

/// The handle to this node's cache.
#[derive(Clone)]
pub struct Cache(Arc<State>);

impl fmt::Debug for Cache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Cache").finish_non_exhaustive()
    }
}

impl Cache {
    /// Starts eviction on `runtime`. Blobs in transit are spooled in `directory`.
    pub fn start(
        config: Proxy,
        (clients, source): (&[Arc<Client>], Option<Source>),
        mut transfers: Transfers,
        directory: PathBuf,
        tag_rules: TagRules,
        runtime: &Handle,
    ) -> Self {
        let context = transfers.context(CACHE_AGENT);
        // Read-only mode stops garbage collection, so eviction would free nothing.
        let evicts = transfers.registry.policy().check_write().is_ok();
        transfers.registry = transfers.registry.writable();
        if config.bytes_max.is_some() {
            (transfers.registry.pulls()).limit_resolution(limits::SIZE_RESOLUTION);
        }
        let (registry, tasks) = (
            transfers.registry.clone(),
            (runtime.clone(), context.clone()),
        );
        let files = config
            .upstreams
            .iter()
            .zip(clients)
            .map(|(upstream, client)| {
                Arc::new(Link::new(upstream.clone(), client, &registry, &tasks))
            });
        let (files, defaults) = (files.collect(), config.clone());
        let links = Live::new(source, Kind::Upstream, files, move |opened| {
            let mut upstream = settings::upstream(opened.name, &opened.json, &defaults, &[])?;
            opened.lock(&mut upstream.remote);
            let client = Client::new(&upstream.remote, CACHE_AGENT)?;
            Ok(Some(Link {
                version: Some(opened.version),
                ..Link::new(upstream, &client, &registry, &tasks)
            }))
        });
        // Upstreams have no tasks, but their conditions must follow changes on an idle node too.
        runtime.spawn_boxed(links.clone().supervise(|_| async {}));
        let state = Arc::new(State {
            links,
            empty_lists: EmptyLists::new(&directory),
            spools: Spools::new(directory.clone(), config.spool_bytes),
            directory,
            counters: Counters::default(),
            tag_rules,
            was_mirror: OnceCell::new(),
            config,
            transfers,
        });
        let weak = Arc::downgrade(&state);
        let _ = state.transfers.registry.pull_rules().upstreams.set(weak);
        if evicts {
            let metadata = state.transfers.metadata().clone();
            runtime.spawn_boxed(
                context.scope(leader::run(metadata, Evictor::new(Arc::clone(&state)))),
            );
        }
        Self(state)
    }

    /// The local name of a repository that containerd requested for the registry `namespace`.
    pub fn local_name(
        &self,
        name: &RepositoryName,
        namespace: &str,
    ) -> Result<RepositoryName, RegistryError> {
        let (links, namespace) = (self.0.links.get(), namespace.to_ascii_lowercase());
        let wanted = links
            .iter()
            .find(|it| it.upstream.namespaces.contains(&namespace));
        let prefix = wanted.map_or("", |it| &it.upstream.prefix);
        let local: RepositoryName = format!("{prefix}{name}").parse()?;
        let actual = self.0.link_of(&links, local.as_str());
        let actual = actual.filter(|it| !it.upstream.namespaces.is_empty());
        // The same name at another registry is a different image.
        if actual.map(Arc::as_ptr) != wanted.map(Arc::as_ptr) {
            return Err(RegistryError::NameUnknown(name.clone()));
        }
        Ok(local)
    }

    /// The upstreams in effect.
    pub fn upstreams(&self) -> Vec<Upstream> {
        let links = self.0.links.get();
        links.iter().map(|link| link.upstream.clone()).collect()
    }

    /// Whether a repository caches one of an upstream.
    pub fn covers(&self, repository: &str) -> bool {
        self.0.link_of(&self.0.links.get(), repository).is_some()
    }

    /// `None` for an ordinary repository, according to this node's state.
    pub fn repository(&self, name: &RepositoryName) -> Option<CachedRepository> {
        let link = Arc::clone(self.0.link_of(&self.0.links.get(), name.as_str())?);
        Some(CachedRepository {
            state: Arc::clone(&self.0),
            link,
            name: name.clone(),
            deadline: Instant::now() + STALE_AFTER,
        })
    }

    /// Like [`Self::repository`], but never returns an upstream that has been changed or deleted.
    #[boxed]
    pub async fn current_repository(
        &self,
        name: &RepositoryName,
    ) -> Result<Option<CachedRepository>, RegistryError> {
        match self.repository(name) {
            Some(cached) if cached.link.version.is_some() => {
                let transfers = &self.0.transfers;
                let local_after = transfers.registry.policy().reads().local_after;
                let barrier = transfers.metadata().read_immutable(local_after, |_| Ok(()));
                barrier.await.map_err(RegistryError::metadata)?;
                Ok(self.repository(name))
            }
            cached => Ok(cached),
        }
    }
}

/// A repository that caches one of an upstream, for the duration of one request.
#[derive(Clone)]
pub struct CachedRepository {
    state: Arc<State>,
    link: Arc<Link>,
    name: RepositoryName,
    deadline: Instant,
}

impl CachedRepository {
    pub fn name(&self) -> &RepositoryName {
        &self.name
    }

    pub fn counters(&self) -> &Counters {
        &self.state.counters
    }

    /// When the request stops waiting for the upstream, if cached content can answer it.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    fn registry(&self) -> &Registry {
        &self.state.transfers.registry
    }

    fn link(&self) -> &Link {
        &self.link
    }

    fn upstream(&self) -> &Upstream {
        &self.link.upstream
    }

    /// The upstream's client, and the repository's name there.
    fn origin(&self) -> Result<(&Client, RepositoryName), RegistryError> {
        let upstream = self.upstream();
        let name = &self.name.as_str()[upstream.prefix.len()..];
        let is_hub = upstream.remote.is_docker_hub()
            || upstream.namespaces.iter().any(|it| it == "docker.io");
        let library = if is_hub && !name.contains('/') {
            "library/"
        } else {
            ""
        };
        Ok((&self.link().client, format!("{library}{name}").parse()?))
    }

    /// Denies a blocked digest before it is requested from the upstream.
    fn check_fetch(&self, digest: &Digest) -> Result<(), RegistryError> {
        let rules = self.registry().pull_rules();
        // An entry in audit mode is logged when the content is served.
        if rules.is_blocked(&self.name, digest)? {
            return rules.check_digest(&self.name, digest);
        }
        Ok(())
    }

    /// Logs and counts a failed fetch once, however many requests waited for it.
    fn report(&self, failure: &CacheError) {
        let upstream = self.upstream().remote.url.authority();
        if failure.is_absence() {
            tracing::debug!(upstream, repository = %self.name, error = %failure, "content not found upstream");
        } else {
            tracing::warn!(upstream, repository = %self.name, error = %failure, "cache fetch failed");
            self.counters().failed(upstream);
        }
    }
}
