//! Finds the mirrored databases for workers, and raises a condition while an update fails.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;

use roadstead_base::conditions::Dependency;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cache::Cache;
use roadstead_cluster::scans::SCANNERS;
use roadstead_config::Scanning;
use roadstead_proto::{Manifest, Reference, RepositoryName, Tag};
use roadstead_registry::Registry;

use super::protocol::{self, Database};
use super::updates::FAILURE_PREFIX;

/// An entry of `scanning.databases`.
struct Mirror {
    name: RepositoryName,
    tag: Tag,
    lookups: Dependency,
}

pub struct Databases {
    registry: Registry,
    mirrors: Vec<Mirror>,
    /// What the workers of each scanner report.
    updates: BTreeMap<&'static str, Dependency>,
}

impl Databases {
    pub(crate) fn new(config: &Scanning, registry: Registry) -> Self {
        let dependency = |database: &str, remedy: &str| {
            let summary =
                format!("{FAILURE_PREFIX} {database} fail, so scans miss new vulnerabilities");
            Dependency::new(registry.metadata().board(), summary, remedy)
        };
        let mirrors = Vec::from_iter(config.databases.iter().map(|(name, tag)| Mirror {
            name: name.clone(),
            tag: tag.clone(),
            lookups: dependency(&format!("{name}:{tag}"), "check `scanning.databases`"),
        }));
        let updates = BTreeMap::from(SCANNERS.map(|scanner| {
            let remedy = "read the log of `roadstead scanner`";
            (scanner, dependency(&format!("of {scanner}"), remedy))
        }));
        Self {
            registry,
            mirrors,
            updates,
        }
    }

    /// Returns the mirrored databases that exist. Fails if none does, because an empty list sends
    /// workers to the publisher.
    #[boxed]
    pub async fn list(&self, cache: Option<&Cache>) -> Result<Vec<Database>, OperationError> {
        let mut found = Vec::new();
        let mut failure = None;
        for mirror in &self.mirrors {
            match Box::pin(self.resolve(mirror, cache)).await {
                Ok(database) => {
                    mirror.lookups.succeeded(0);
                    found.push(database);
                }
                Err(error @ OperationError::NotFound(_)) => {
                    mirror.lookups.refused(0, &error);
                    failure = Some(error);
                }
                // This may pass, and a worker retries sooner after an error.
                Err(error) => return Err(error),
            }
        }
        match failure {
            Some(error) if found.is_empty() => Err(error),
            _ => Ok(found),
        }
    }

    /// This counts as a pull, so that retention and cache eviction see that the database is needed.
    async fn resolve(
        &self,
        mirror: &Mirror,
        cache: Option<&Cache>,
    ) -> Result<Database, OperationError> {
        let Mirror { name, tag, .. } = mirror;
        let missing = |error| match error {
            RegistryError::ManifestUnknown(_) => OperationError::NotFound(format!(
                "{name}:{tag} of `scanning.databases` does not exist; push it"
            )),
            error => error.into(),
        };
        let mut reference = Reference::Tag(tag.clone());
        if let Some(cached) = cache.and_then(|cache| cache.repository(name)) {
            let refreshed = Box::pin(cached.refresh_manifest(&reference)).await;
            let newer = refreshed.map_err(missing)?.newer;
            reference = newer.map_or(reference, Reference::Digest);
        }
        let stored = self.registry.manifest(name, &reference, u64::MAX).await;
        let stored = stored.map_err(missing)?;
        self.registry.pulls().record(name.as_str(), &stored.digest);
        let manifest = Manifest::parse(&stored.body, None).map_err(RegistryError::from)?;
        let [layer] = manifest.layers() else {
            return Err(OperationError::NotFound(format!(
                "{name}:{tag} of `scanning.databases` must consist of exactly one file"
            )));
        };
        Ok(Database::new(name, layer))
    }

    /// Records why the updates of a worker keep failing, or that one has succeeded.
    pub fn record_update(&self, scanner: &str, failure: Option<&str>) {
        let Some(updates) = self.updates.get(scanner) else {
            return;
        };
        match failure {
            Some(reason) => updates.refused(0, protocol::reason(reason)),
            None => updates.succeeded(0),
        }
    }
}
