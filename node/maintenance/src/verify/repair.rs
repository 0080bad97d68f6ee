//! Replaces damaged blobs with intact copies, whether the scrub, a pull or `verify` marked them.
//!
//! Every node offers the copies in its own blob cache. The leader also tries orphans, upstreams and
//! replication remotes. A copy is stored by an upload, so it must match its digest.

use futures::{StreamExt, TryStreamExt};
use roadstead_base::conditions;
use roadstead_base::conditions::{Found, Job, content};
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::integrity::ownership;
use roadstead_base::runtime::mutex::lock;
use roadstead_cache::Cache;
use roadstead_cluster::boxed;
use roadstead_cluster::{Error, Metadata, read};
use roadstead_proto::rpc::metadata::DeleteBlob;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Blob;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_registry::Transfers;
use roadstead_registry::blobs::recheck;
use roadstead_replication::Replicator;
use roadstead_storage::Backoff;
use tokio::time::{Instant, sleep};

use super::damaged::{Damaged, Scan, Survey, survey};
use super::limits::{
    DAMAGED_LISTED_MAX, REPAIR_RETRY_MAX, REPAIR_RETRY_MIN, SURVEY_DELAY_MIN, SURVEY_DELAY_PER_BLOB,
};
use super::scrub::Scrub;

/// The source that stores its copy as any other cache fill, which links it.
const UPSTREAM: &str = "upstream";

pub struct Repairer {
    pub guard: StoreGuard,
    pub scrub: Scrub,
    pub transfers: Transfers,
    pub upstreams: Option<Cache>,
    pub replicator: Replicator,
}

/// When the next round of repairs is due.
struct Schedule {
    /// The number of damaged blobs after the last round, and whether this node was the leader.
    left: (u64, bool),
    failures: u32,
    retry_at: Instant,
}

impl Repairer {
    fn metadata(&self) -> &Metadata {
        self.transfers.metadata()
    }

    /// Counts and repairs damaged blobs until Raft stops.
    #[boxed]
    pub async fn run(self) {
        let mut schedule = Schedule {
            left: (0, false),
            failures: 0,
            retry_at: Instant::now(),
        };
        let (mut blobs, mut clean_at) = (0, None);
        loop {
            sleep(SURVEY_DELAY_MIN + SURVEY_DELAY_PER_BLOB * blobs).await;
            let applied = Some(self.metadata().status().last_applied_index);
            if clean_at == applied {
                continue;
            }
            let step = Box::pin(self.step(&mut schedule));
            let result = self.transfers.repair_context().scope(step).await;
            Job::of_node(self.metadata().board(), "blob repair").record(&result);
            match result {
                Ok(survey) => {
                    blobs = survey.blobs;
                    clean_at = applied.filter(|_| survey.listed.is_empty());
                }
                Err(Error::Stopped(_) | Error::Removed(_)) => return,
                Err(error) => tracing::warn!(%error, "search for damaged blobs failed"),
            }
        }
    }

    async fn survey(&self) -> Result<Survey, Error> {
        let survey = survey(self.metadata()).await?;
        self.scrub.counters.in_images.set(survey.in_images);
        self.scrub.counters.in_trash.set(survey.in_trash);
        let (mut found, total) = (Found::default(), survey.in_images + survey.in_trash);
        content::damage(&survey.summaries(), total, &mut found);
        conditions::raise(self.metadata().board(), "damaged blobs", found);
        Ok(survey)
    }

    async fn step(&self, schedule: &mut Schedule) -> Result<Survey, Error> {
        let survey = self.survey().await?;
        let is_leader = self.metadata().status().is_leader;
        let state = |survey: &Survey| (survey.in_images + survey.in_trash, is_leader);
        if state(&survey) != schedule.left {
            (schedule.left, schedule.failures) = (state(&survey), 0);
            schedule.retry_at = Instant::now();
        }
        let mut digests = survey
            .listed
            .iter()
            .flat_map(|blob| blob.digest.parse::<Digest>());
        let has_spare = digests.any(|digest| lock(&self.guard.spares).contains_key(&digest));
        if survey.listed.is_empty() || !has_spare && Instant::now() < schedule.retry_at {
            return Ok(survey);
        }
        self.round(is_leader).await?;
        let survey = self.survey().await?;
        let backoff = Backoff::new(REPAIR_RETRY_MIN, REPAIR_RETRY_MAX);
        *schedule = Schedule {
            left: state(&survey),
            failures: schedule.failures.saturating_add(1),
            retry_at: Instant::now() + backoff.delay(schedule.failures),
        };
        Ok(survey)
    }

    /// Tries to repair each damaged blob once, unless the leader can read it again.
    async fn round(&self, is_leader: bool) -> Result<(), Error> {
        let (mut scan, mut failed) = (Scan::new(), 0);
        while let Some(damaged) = scan.next(self.metadata()).await? {
            if is_leader
                && let Ok(digest) = damaged.digest.parse()
                && recheck::retry(&self.guard, &digest, &damaged.blob).await
            {
                continue;
            }
            if ownership::check(self.metadata()).await.is_err()
                || self.transfers.registry.check_push().is_err()
            {
                continue;
            }
            let (digest, images) = (&damaged.digest, damaged.images.join(" "));
            match self.repair(&damaged, is_leader).await {
                Ok(source) => {
                    self.scrub.counters.repaired.inc();
                    tracing::info!(digest, source, images, "damaged blob repaired");
                }
                Err(failures) if is_leader && failed < DAMAGED_LISTED_MAX => {
                    failed += 1;
                    let (trash, failures) = (damaged.trash.join(" "), failures.join("; "));
                    tracing::warn!(
                        digest,
                        images,
                        trash,
                        failures,
                        "no intact copy of a damaged blob was found; push the images again"
                    );
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns the kind of source that had a copy, or why each one failed.
    async fn repair(&self, damaged: &Damaged, is_leader: bool) -> Result<&str, Vec<String>> {
        let digest = damaged.digest.parse::<Digest>();
        let digest = digest.map_err(|error| vec![error.to_string()])?;
        let linked = damaged.linked.iter().map(|name| (name, true));
        let trashed = damaged
            .trash
            .iter()
            .filter(|it| !damaged.linked.contains(it));
        let mut failures = Vec::new();
        for (text, is_linked) in linked.chain(trashed.map(|name| (name, false))) {
            let Ok(name) = text.parse() else { continue };
            let found = self
                .metadata()
                .read_local(|view| read::repository(view, text));
            let was_deleted = matches!(found, Ok(None));
            let copied = self.copy(&name, &digest, &damaged.blob, is_leader, &mut failures);
            let Some(source) = copied.await else { continue };
            if !is_linked && source == UPSTREAM {
                self.unlink(&name, &digest, was_deleted).await;
            }
            return Ok(source);
        }
        Err(failures)
    }

    /// Stores the first copy that is found for one repository.
    async fn copy(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        blob: &Blob,
        is_leader: bool,
        failures: &mut Vec<String>,
    ) -> Option<&'static str> {
        if let Some(reader) = self.transfers.registry.open_cached(blob, digest).await {
            let chunks = reader.into_chunks().map_err(RegistryError::store).boxed();
            match self.transfers.write(name, digest, blob.size, chunks).await {
                Ok(()) => return Some("blob cache"),
                Err(error) => failures.push(format!("blob cache: {}", with_causes(&error))),
            }
        }
        let spare = lock(&self.guard.spares).remove(digest);
        if let Some(key) = spare {
            match self.transfers.write_from_store(name, digest, &key).await {
                Ok(()) => return Some("orphan"),
                Err(error) => failures.push(format!("orphan: {}", with_causes(&error))),
            }
        }
        if !is_leader {
            return None;
        }
        if let Some(cached) = self.upstreams.as_ref().and_then(|it| it.repository(name)) {
            match cached.store_blob(digest).await {
                Ok(()) => return Some(UPSTREAM),
                Err(error) => failures.push(format!("upstream: {}", with_causes(&error))),
            }
        }
        match self.replicator.repair(name, digest).await {
            Ok(()) => return Some("replication"),
            Err(errors) => failures.extend(errors),
        }
        None
    }

    /// Removes the link that the upload created, so that trashed content stays absent for clients.
    /// If this fails, garbage collection removes the link after its hold.
    async fn unlink(&self, name: &RepositoryName, digest: &Digest, was_deleted: bool) {
        let blob = DeleteBlob {
            repository: name.to_string(),
            digest: digest.to_string(),
        };
        let delete = if was_deleted {
            Action::DeleteLastBlob(blob)
        } else {
            Action::DeleteBlob(blob)
        };
        if let Err(error) = self.metadata().execute::<()>(delete).await {
            tracing::debug!(repository = %name, %digest, %error, "repaired blob stays linked");
        }
    }
}
