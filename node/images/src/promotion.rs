//! Copies an image to another repository or tag of this registry.
//!
//! A copy is a pull of the source and a push to the target by the caller. `source` reads the whole
//! image through the pull gate, and `target` checks all of it before the first write, so that a
//! refusal leaves nothing behind. The target's tag is a new push, with the time of the copy.

mod attachments;
mod limits;
mod names;
mod repositories;
mod source;
mod target;

use std::fmt;

use futures::future::BoxFuture;
use roadstead_auth::Principal;
use roadstead_base::error::policy::conceal_quota;
use roadstead_base::error::{OperationError, RegistryError, with_causes};
use roadstead_cache::{Cache, CachedRepository};
use roadstead_cluster::metadata::content::import;
use roadstead_cluster::{RequestContext, read};
use roadstead_config::Action;
use roadstead_distribution::import::Importer;
use roadstead_gate::manifest_pull::Puller;
use roadstead_gate::scan_queue::Updates;
use roadstead_gate::{Admission, Decision, Gate, missing_platforms};
use roadstead_projects::ResourceError;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::import::Phase;
use roadstead_proto::{Digest, Reference, RepositoryName, Tag};
use roadstead_registry::audit::Cause;
use roadstead_registry::limits::CAPACITY_TIMEOUT;
use roadstead_registry::manifests::image_deletion::{Target, Version};
use roadstead_registry::{Registry, Transfers};
use roadstead_webhooks::Notifier;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use url::Url;
use utoipa::ToSchema;

use self::limits::COPIES_MAX;

/// The result of a copy.
#[derive(Debug, Serialize, ToSchema)]
pub struct ImageCopy {
    /// The repository that was read.
    pub source: String,
    /// The repository that was written.
    pub repository: String,
    pub tag: String,
    pub(crate) digest: String,
    /// The image that the tag pointed to before, if it was another one.
    pub previous_digest: Option<String>,
    /// False if the target already had the tag, the image and all its attachments.
    pub is_changed: bool,
    /// The image, its platforms and its attachments.
    pub(crate) manifests: usize,
    /// Those of them that the target did not have.
    pub(crate) added_manifests: usize,
    /// The manifests that an index lists but the source lacks, where validation allows that.
    pub missing_manifests: Vec<String>,
    /// The attachments in the target that the source has deleted, as a whole or in part. A copy
    /// does not remove them.
    pub revoked_in_source: Vec<String>,
    /// The attachments that were not copied, as a whole or in part, because the target has deleted them.
    pub left_out: Vec<String>,
    /// What the target's pull gate does now, or would do after the copy.
    pub pull: Decision,
    /// The platform manifest that `pull` is about, if the gate stops it but serves its index.
    pub(crate) stopped_platform: Option<String>,
    /// Whether the other fields describe what a copy would do.
    pub(crate) is_dry_run: bool,
}

/// How to copy.
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyOptions {
    pub is_dry_run: bool,
    /// Whether to fail if the target's pull gate would refuse the image. A pending scan is a failure
    /// only if the tag has another image.
    pub requires_pullable: bool,
}

impl CopyOptions {
    /// Fails if the image must be pullable but is refused. The reason continues `message`.
    fn check(self, pull: &Decision, message: &str) -> Result<(), RegistryError> {
        match pull.why_stopped() {
            Some(reason) if self.requires_pullable && pull.result == Admission::Refused => {
                Err(RegistryError::denied(format!("{message} {reason}")))
            }
            _ => Ok(()),
        }
    }
}

/// Copies images for the CLI, the JSON API and the web UI.
pub struct Promoter {
    transfers: Transfers,
    gate: Gate,
    updates: Updates,
    puller: Puller,
    cache: Option<Cache>,
    importer: Importer,
    notifier: Notifier,
    slots: Semaphore,
    /// `http.host`
    host: Option<Url>,
}

impl fmt::Debug for Promoter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Promoter").finish_non_exhaustive()
    }
}

fn may(principal: &Principal, action: Action, name: &RepositoryName) -> bool {
    principal.is_admin() || principal.may(action, name.as_str())
}

/// Also the error for an image that the caller may not see.
fn not_found(source: &Target) -> OperationError {
    OperationError::NotFound(format!(
        "image {source} does not exist, or you do not have access to it"
    ))
}

impl Promoter {
    pub fn new(
        transfers: Transfers,
        gate: Gate,
        updates: Updates,
        cache: Option<Cache>,
        importer: Importer,
        notifier: Notifier,
        host: Option<Url>,
    ) -> Self {
        Self {
            host,
            puller: Puller::new(transfers.registry.clone(), gate.clone()),
            transfers,
            gate,
            updates,
            cache,
            importer,
            notifier,
            slots: Semaphore::new(COPIES_MAX),
        }
    }

    fn registry(&self) -> &Registry {
        &self.transfers.registry
    }

    /// Copies an image with its platforms and attachments, and then tags it.
    pub fn copy<'a>(
        &'a self,
        principal: &'a Principal,
        source: &'a Target,
        target: &'a Target,
        options: CopyOptions,
    ) -> BoxFuture<'a, Result<ImageCopy, ResourceError>> {
        Box::pin(async move {
            let (version, tag) = names::versions(source, target)?;
            let name = &target.repository;
            if !may(principal, Action::Push, name) {
                return Err(ResourceError::Forbidden(format!(
                    "copying an image to {name} requires push access to it"
                )));
            }
            if !may(principal, Action::Pull, &source.repository) {
                return Err(not_found(source).into());
            }
            let copy = self.run(principal, (source, version), (name, tag), options);
            let mut copied = Cause::Copy.scope(Box::pin(copy)).await;
            if let Err(OperationError::Registry(error)) = &mut copied {
                conceal_quota(error, |prefix| principal.may_see_usage(prefix));
            }
            Ok(copied?)
        })
    }

    async fn run(
        &self,
        principal: &Principal,
        (source, version): (&Target, &Version),
        (name, tag): (&RepositoryName, &Tag),
        options: CopyOptions,
    ) -> Result<ImageCopy, OperationError> {
        let (registry, from) = (self.registry(), &source.repository);
        let push = registry.push_as(principal)?;
        let slot = timeout(CAPACITY_TIMEOUT, self.slots.acquire()).await;
        let _slot = slot.map_err(|_| RegistryError::TooMany("image copies"))?;
        registry.check_metadata().await?;
        if self.cached(name).await?.is_some() {
            return Err(RegistryError::CacheReadOnly.into());
        }
        names::check_not_a_host(registry, name)?;
        self.check_imported(from).await?;
        let reference = match version {
            Version::Tag(tag) => Reference::Tag(tag.clone()),
            Version::Digest(short) => {
                let digest = short.in_repository(registry.metadata(), from).await?;
                Reference::Digest(digest.parse().map_err(RegistryError::from)?)
            }
        };
        let reading = source::read(self, principal, from, &reference, options.is_dry_run);
        let mut image = Box::pin(reading).await?.ok_or_else(|| not_found(source))?;
        let differences =
            Box::pin(attachments::compare(registry, [from, name], &mut image)).await?;
        let digest = &image.root().digest;
        if options.requires_pullable && image.root().omits_everything() {
            return Err(OperationError::Conflict(format!(
                "{name}:{tag} was not changed, because this site copies none of the image's platforms"
            )));
        }
        // This precedes the forecast, so that a scan that ends in between still counts.
        let must_wait = options.requires_pullable && self.must_wait(from, name, tag, digest)?;
        let mut forecast = None;
        if options.is_dry_run || options.requires_pullable {
            forecast = Some(Box::pin(self.forecast(from, name, &image)).await?);
        }
        if let Some(forecast) = &forecast {
            options.check(
                forecast,
                &format!("{name}:{tag} was not changed, because pulls would be"),
            )?;
        }
        if must_wait {
            return Err(OperationError::Conflict(format!(
                "{name}:{tag} was not changed, because the image has yet to be scanned with the \
                 current database; repeat the copy after that scan, or after `roadstead \
                 vulnerabilities scan {source} --wait`"
            )));
        }
        let writer = target::Writer {
            transfers: &self.transfers,
            push,
            from,
            name,
            times: None,
            left_out: &image.left_out,
            is_dry_run: options.is_dry_run,
        };
        let written = Box::pin(writer.write(&image, Some(tag))).await?;
        let digest = digest.to_string();
        let pull = match forecast.filter(|_| options.is_dry_run) {
            Some(forecast) => forecast,
            None => {
                self.record_pull(from, &reference, &digest);
                Box::pin(self.decision(name, tag, &digest)).await
            }
        };
        options.check(&pull, &format!("{name}:{tag} was copied, but pulls are"))?;
        Ok(ImageCopy {
            source: from.to_string(),
            repository: name.to_string(),
            tag: tag.to_string(),
            digest,
            previous_digest: written.previous_digest,
            is_changed: written.is_changed,
            manifests: image.parts.len(),
            added_manifests: written.manifests,
            missing_manifests: image.missing,
            revoked_in_source: differences.kept,
            left_out: differences.left_out,
            stopped_platform: pull.stopped_platform(),
            pull,
            is_dry_run: options.is_dry_run,
        })
    }

    /// Returns whether a tag would leave its image for one that the gate may refuse after a pending scan.
    fn must_wait(
        &self,
        from: &RepositoryName,
        name: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let current = self
            .registry()
            .read_local(|view| read::tag(view, name.as_str(), tag.as_str()))?;
        if current.is_none_or(|row| row.digest == digest.as_str()) {
            return Ok(false);
        }
        self.gate
            .awaits_scan(Some(from), name, digest, &self.updates)
    }

    async fn forecast(
        &self,
        from: &RepositoryName,
        name: &RepositoryName,
        image: &source::Image,
    ) -> Result<Decision, RegistryError> {
        let digest = &image.root().digest;
        let copied = attachments::remaining(self.registry(), from, image).await?;
        let mut forecast = self
            .gate
            .forecast_of_copy(from, name, digest, copied.as_deref())
            .await?;
        if image.is_partial && forecast.serves() {
            forecast.result = Admission::Unknown;
            forecast.missing_platforms = self
                .registry()
                .read_local(|view| missing_platforms(view, from.as_str(), digest.as_str()))?;
        }
        Ok(forecast)
    }

    /// The copy has succeeded even if this fails.
    async fn decision(&self, name: &RepositoryName, tag: &Tag, digest: &str) -> Decision {
        let decided = async {
            self.registry().check_metadata().await?;
            let tag = Reference::Tag(tag.clone());
            self.gate.decision(name, &tag, digest).await
        };
        decided.await.unwrap_or_else(|error| {
            tracing::warn!(
                error = with_causes(&error),
                "cannot apply the pull gate to a copied image"
            );
            Decision::UNKNOWN
        })
    }

    async fn cached(
        &self,
        name: &RepositoryName,
    ) -> Result<Option<CachedRepository>, RegistryError> {
        match &self.cache {
            Some(cache) => cache.current_repository(name).await,
            None => Ok(None),
        }
    }

    /// Fails while an import may still add signatures or platforms to a repository.
    async fn check_imported(&self, name: &RepositoryName) -> Result<(), RegistryError> {
        let import = self.registry().read_rows(|view| import::state(view))?;
        if import.phase() == Phase::Images {
            let tree = self.importer.tree(&import);
            let is_pending = tree.has_directory(name.as_str()).await;
            if is_pending.map_err(RegistryError::store)? {
                return Err(RegistryError::Importing);
            }
        }
        Ok(())
    }

    /// Tells retention and webhooks that the source was pulled.
    fn record_pull(&self, name: &RepositoryName, reference: &Reference, digest: &str) {
        self.registry().pulls().record(name.as_str(), digest);
        if self.notifier.wants_pulls() {
            self.notifier.pulled(Event {
                kind: Kind::ManifestPull.into(),
                caller: RequestContext::current().caller.as_deref().cloned(),
                repository: name.to_string(),
                digest: digest.to_owned(),
                tag: match reference {
                    Reference::Tag(tag) => tag.to_string(),
                    Reference::Digest(_) => String::new(),
                },
                ..Event::default()
            });
        }
    }
}
