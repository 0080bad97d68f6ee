//! Remembers what the pull gate of a Roadstead upstream refuses, until it serves the image again.
//!
//! A refusal is stored in the manifest's row. A local file holds it until that is committed, which
//! takes a quorum.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io, iter};

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::{read, scans};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::RecordRefusal;
use roadstead_proto::{Algorithm, Digest, Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::Upstreams;
use roadstead_remote::Error::Refused;
use roadstead_remote::Head;
use tokio::time::Instant;

use crate::limits::{OUTAGE_KEPT, OUTAGE_WAIT, STALE_AFTER};
use crate::{CacheError, CachedRepository, Lookup};

pub(crate) fn denial(reason: &str) -> RegistryError {
    RegistryError::denied(format!("at the upstream registry, {reason}"))
}

impl Upstreams for crate::State {
    fn refusal(
        self: Arc<Self>,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Option<String>, RegistryError> {
        let Some(cached) = crate::Cache(self).repository(repository) else {
            return Ok(None);
        };
        let (registry, name) = (cached.registry(), repository.as_str());
        let platforms = registry.read_local(|view| scans::platforms(view, name, digest))?;
        for part in iter::once(digest).chain(platforms.iter().map(String::as_str)) {
            let row = registry.read_rows(|view| read::manifest(view, name, part))?;
            if let Some(reason) =
                row.and_then(|it| cached.local_refusal(part).or(it.upstream_refusal))
            {
                let reason = format!("is refused by the upstream registry: {reason}");
                return Ok(Some(match part == digest {
                    true => reason,
                    false => format!("includes {part}, which {reason}"),
                }));
            }
        }
        Ok(None)
    }
}

impl CachedRepository {
    /// Fails if the upstream refuses a stored manifest, or did so when it last responded.
    pub(crate) async fn check_refusal(
        &self,
        reference: &Reference,
        lookup: Lookup,
    ) -> Result<(), CacheError> {
        let Some(stored) = self.stored(reference, 0).await? else {
            return Ok(());
        };
        let (name, digest) = (self.name.as_str(), stored.digest.as_str());
        let row = self
            .registry()
            .read_rows(|view| read::manifest(view, name, digest))?
            .unwrap_or_default();
        let known = self.local_refusal(digest).or(row.upstream_refusal);
        let is_due = known.is_some()
            || row.is_cached && lookup != Lookup::Fetched && !self.is_admitted(digest);
        if is_due && lookup != Lookup::Stale {
            let (this, wanted) = (self.clone(), digest.to_owned());
            let request = async move {
                this.ask_gate(&wanted, None).await?;
                Ok(Lookup::Hit.into())
            };
            let (mut waiter, failed) = (self.clone(), *lock(&self.link().gate_failed));
            // The request continues, so its response ends the outage however late it is.
            if known.is_none() && failed.is_some_and(|at| at.elapsed() < OUTAGE_KEPT) {
                waiter.deadline = self.deadline.min(Instant::now() + OUTAGE_WAIT);
            }
            let response = waiter.shared(format!("gate {name}@{digest}"), true, request);
            if response.await?.lookup == Lookup::Hit {
                return Ok(());
            } else if Instant::now() >= self.deadline {
                *lock(&self.link().gate_failed) = Some(Instant::now());
            }
        }
        // A request that timed out may have got as far as the file.
        let reason = known.or_else(|| self.local_refusal(digest).filter(|_| is_due));
        reason.map_or(Ok(()), |reason| Err(denial(&reason).into()))
    }

    /// Returns whether the upstream has no gate, or served the manifest during this request or
    /// within `tagttl`.
    pub(crate) fn is_admitted(&self, digest: &str) -> bool {
        if *lock(&self.link().has_gate) == Some(false) {
            return true;
        }
        let key = format!("{}@{digest}", self.name);
        let served = lock(&self.link().fresh_tags).get(&key).copied();
        served.is_some_and(|(at, _)| {
            at + STALE_AFTER >= self.deadline || at.elapsed() < self.upstream().tag_ttl
        })
    }

    /// Notes that the upstream has served a manifest.
    pub(crate) fn note_served(&self, reference: &Reference, head: &Head) {
        let mut has_gate = lock(&self.link().has_gate);
        // Only the response for a tag identifies Roadstead.
        if matches!(reference, Reference::Tag(_)) {
            *has_gate = (*has_gate).max(Some(head.tag_time.is_some()));
        }
        if *has_gate != Some(false) {
            let key = format!("{}@{}", self.name, head.digest);
            lock(&self.link().fresh_tags).put(key, (Instant::now(), Lookup::Hit));
        }
    }

    /// Requests a manifest's digest, and remembers the response. `presumed` is the refusal that
    /// applies if the upstream fails.
    pub(crate) async fn ask_gate(
        &self,
        digest: &str,
        presumed: Option<&str>,
    ) -> Result<(), CacheError> {
        let (client, name) = self.origin()?;
        let reference = Reference::Digest(digest.parse::<Digest>().map_err(RegistryError::from)?);
        let response = client.resolve(&name, &reference).await;
        let is_outage =
            matches!(&response, Err(it) if it.is_transient() && !matches!(it, Refused { .. }));
        *lock(&self.link().gate_failed) = is_outage.then(Instant::now);
        let reason = match &response {
            Ok(head) => {
                self.note_served(&reference, head);
                None
            }
            // A wait for a scan says nothing about the image.
            Err(error @ Refused { .. }) if !error.is_forbidden() => {
                return Err(error.clone().into());
            }
            Err(Refused { reason, .. }) => Some(reason.as_str()),
            Err(error) if presumed.is_some() && !error.is_not_found() => presumed,
            Err(error) => return Err(error.clone().into()),
        };
        if let Err(error) = Box::pin(self.remember(digest, reason)).await {
            self.report(&error.into());
        }
        Ok(response.map(drop)?)
    }

    /// Records or clears the refusal of a manifest and its platforms.
    async fn remember(&self, digest: &str, reason: Option<&str>) -> Result<(), RegistryError> {
        let (registry, name) = (self.registry(), self.name.as_str());
        let row = registry.read_rows(|view| read::manifest(view, name, digest))?;
        let recorded = row.and_then(|row| row.upstream_refusal);
        if recorded.as_deref() == reason && self.local_refusal(digest).is_none() {
            return Ok(());
        }
        let mut digests = registry.read_local(|view| scans::platforms(view, name, digest))?;
        digests.push(digest.to_owned());
        digests.dedup();
        self.store_locally(&digests, reason).await;
        let record = Action::RecordRefusal(RecordRefusal {
            repository: name.to_owned(),
            digests: digests.clone(),
            reason: reason.map(str::to_owned),
        });
        registry.metadata().execute::<()>(record).await?;
        self.store_locally(&digests, None).await;
        Ok(())
    }

    fn refusal_file(&self, digest: &str) -> PathBuf {
        let key = Algorithm::Sha256.digest(format!("{}@{digest}", self.name).as_bytes());
        self.state.directory.join(format!("refusal-{}", key.hex()))
    }

    fn local_refusal(&self, digest: &str) -> Option<String> {
        fs::read_to_string(self.refusal_file(digest)).ok()
    }

    async fn store_locally(&self, digests: &[String], reason: Option<&str>) {
        let files = Vec::from_iter(digests.iter().map(|digest| self.refusal_file(digest)));
        let reason = reason.map(str::to_owned);
        let stored = spawn_blocking(move || -> io::Result<()> {
            files.iter().try_for_each(|file| match &reason {
                Some(reason) => fs::write(file, reason),
                None if file.exists() => fs::remove_file(file),
                None => Ok(()),
            })
        });
        if let Ok(Err(error)) = stored.await {
            tracing::warn!(%error, "cannot record an upstream's refusal");
        }
    }
}
