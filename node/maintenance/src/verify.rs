//! Online verification of the object store against the metadata.
//!
//! It finds what the registry's own rules cannot prevent: objects that the store lost or changed,
//! and orphans. It marks damaged blobs, so that the next push of the digest repairs them, and
//! deletes nothing. Each finding is rechecked against the metadata before it counts, because pushes
//! and GC run concurrently.

pub mod damaged;
pub mod images;
pub mod limits;
pub mod recent;
pub mod repair;
pub mod scrub;

pub mod metrics;
mod report;

use futures::{StreamExt, stream};
use roadstead_base::error::{outcome, with_causes};
use roadstead_base::integrity::divergence;
use roadstead_base::integrity::marker::{GuardError, StoreGuard, marker_of};
use roadstead_base::runtime::byte_rate::RateLimiter;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{garbage, read};
use roadstead_proto::Digest;
use roadstead_proto::digest::Hasher;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ConfirmVerified, MarkDamaged};
use roadstead_proto::rpc::state::{Blob, Settings};
use roadstead_storage::{Error as StoreError, ObjectInfo, ObjectKey, path};
use tokio::sync::mpsc;

use self::limits::{
    RESTORE_CHECK_CONCURRENCY, VERIFIED_PER_STEP, VERIFY_BYTES_PER_SECOND,
    VERIFY_REPOSITORIES_NAMED,
};
pub use self::report::{Event, Finding, Kind, Report};
use crate::gc::limits::VERIFY_CONCURRENCY;
use crate::gc::{CollectionError, Tools};
use crate::{archive, gc};

/// Compares the object store with the metadata.
#[derive(Debug, Clone)]
pub struct Verifier {
    pub tools: Tools,
    // Whether the store belongs to this cluster. If so, its marker is checked, and a completed
    // verification lets a restored cluster delete again.
    is_owned: bool,
    /// Whether the operator gives up the objects that diverged metadata does not know.
    pub discards_unknown: bool,
}

/// The options of a verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerifyOptions {
    /// Whether to read every object and compare its digest. Otherwise only its existence and size
    /// are checked.
    pub hash: bool,
    /// The maximum rate of hashing, in bytes per second.
    pub bytes_per_second: u64,
}

impl Default for VerifyOptions {
    fn default() -> Self {
        Self {
            hash: false,
            bytes_per_second: VERIFY_BYTES_PER_SECOND,
        }
    }
}

/// The reason a verification did not complete.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The caller stopped receiving events.
    #[error("the client disconnected")]
    Abandoned,
    /// The store does not belong to this cluster.
    #[error("{0}")]
    Alarm(String),
    /// Another cluster uses the store with a copy of the metadata.
    #[error(
        "another node uses the object store with a copy of this metadata; stop one of the two, \
         then run `roadstead verify` on the other"
    )]
    Outrun,
    /// The metadata has diverged, and confirming it would make garbage of newer pushes.
    #[error(
        "this metadata is a copy or was rolled back, and the store has objects that it does not \
         know, so garbage collection stays suspended. To recover their images, stop the nodes and \
         run `roadstead cluster restore --from-store`. To give them up, run `roadstead verify \
         --discard-unknown`"
    )]
    Diverged,
    /// A metadata read or proposal failed.
    #[error("metadata error: {0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// An object store request failed.
    #[error("object store error: {0}")]
    Store(#[from] StoreError),
}

impl From<GuardError> for VerifyError {
    fn from(error: GuardError) -> Self {
        match error {
            GuardError::Alarm(reason) => Self::Alarm(reason),
            GuardError::Metadata(error) => Self::Metadata(error),
            GuardError::Store(error) => Self::Store(error),
        }
    }
}

impl From<CollectionError> for VerifyError {
    fn from(error: CollectionError) -> Self {
        match error {
            CollectionError::Metadata(error) => Self::Metadata(error),
            CollectionError::Store(error) => Self::Store(error),
            other => Self::Alarm(other.to_string()),
        }
    }
}

/// The result of checking one blob.
struct Checked {
    bytes: u64,
    finding: Option<Finding>,
    is_marked: bool,
}

impl Verifier {
    /// Creates a verifier for a store that this cluster owns.
    pub fn new(tools: Tools) -> Self {
        Self {
            tools,
            is_owned: true,
            discards_unknown: false,
        }
    }

    /// Creates a verifier for metadata that is being restored and does not own the store yet. The
    /// marker does not match, and no operator has reviewed the findings.
    pub fn for_restore(tools: Tools) -> Self {
        Self {
            is_owned: false,
            ..Self::new(tools)
        }
    }

    /// Checks every blob, then scans for orphans, and streams findings to `events`. A restore skips
    /// the orphan scan, because startup would have to wait for it.
    ///
    /// # Errors
    /// Returns [`VerifyError`]. Findings that were already reported remain valid.
    #[boxed]
    pub async fn run(
        &self,
        options: VerifyOptions,
        events: &mpsc::Sender<Event>,
    ) -> Result<(), VerifyError> {
        self.report(options, events).await.map(drop)
    }

    /// Like [`Self::run`], but also returns the final report.
    #[boxed]
    pub async fn report(
        &self,
        options: VerifyOptions,
        events: &mpsc::Sender<Event>,
    ) -> Result<Report, VerifyError> {
        let before = self.wait_for_others(events).await?;
        let mut report = Report::default();
        self.blobs(options, &mut report, events).await?;
        if self.is_owned {
            let unreadable_blobs = report.unreadable;
            self.objects(&mut report, events).await?;
            // Those blobs are marked damaged, but a failed listing leaves the comparison incomplete.
            if report.unreadable == unreadable_blobs {
                self.confirm(&before, &report).await?;
            }
        }
        emit(events, Event::Report(report)).await?;
        Ok(report)
    }

    pub fn guard(&self) -> &StoreGuard {
        &self.tools.guard
    }

    /// Reads the metadata archive back. Returns a description of any damage, and requests a repair
    /// if this node is the leader.
    #[boxed]
    pub async fn check_archive(&self) -> Result<Option<String>, VerifyError> {
        let metadata = &self.tools.metadata;
        let marker = marker_of(&metadata.settings().await?);
        let Some(marker) = marker.filter(|_| metadata.archive().is_enabled()) else {
            return Ok(None);
        };
        let damage = match Box::pin(archive::inspect(self.tools.store.as_ref(), marker)).await {
            Ok(Some(damage)) => damage,
            Ok(None) => return Ok(None),
            Err(error) => return Ok(Some(with_causes(&error))),
        };
        let next = if metadata.status().is_leader {
            metadata.archive().request_repair();
            "a repair has started; verify again"
        } else {
            "run `roadstead verify` against the leader to repair it"
        };
        Ok(Some(format!("{damage}; {next}")))
    }

    /// Waits long enough to detect another cluster that uses the store with a copy of the metadata,
    /// because an orphan here may be in use there. Returns the settings at the start of the
    /// verification.
    async fn wait_for_others(&self, events: &mpsc::Sender<Event>) -> Result<Settings, VerifyError> {
        if !self.is_owned {
            return Ok(self.tools.metadata.settings().await?);
        }
        // Heartbeats written before now do not show that the other cluster is still running.
        let settings = self.compare_heartbeats().await?;
        if !settings.verify_due || settings.outruns == 0 {
            return Ok(settings);
        }
        let phase = "whether others use the store";
        emit(events, Event::Progress(phase, Report::default())).await?;
        let mut now = settings.clone();
        for _ in 0..3 {
            tokio::time::sleep(divergence::interval()).await;
            now = self.compare_heartbeats().await?;
            if now.outruns != settings.outruns {
                return Err(VerifyError::Outrun);
            }
        }
        Ok(now)
    }

    /// Runs the divergence check. A read-only node neither writes nor checks heartbeats, so
    /// verification must do it.
    async fn compare_heartbeats(&self) -> Result<Settings, VerifyError> {
        let (settings, _keys) = divergence::compare(&self.tools.guard).await?;
        Ok(settings)
    }

    async fn check_marker(&self) -> Result<(), GuardError> {
        if self.is_owned {
            self.tools.guard.recheck().await?;
        }
        Ok(())
    }

    /// Records a successful verification, which a restored cluster needs before it deletes
    /// anything. Records nothing if verification became due only during the run.
    async fn confirm(&self, before: &Settings, report: &Report) -> Result<(), VerifyError> {
        let outruns = before.outruns;
        if self.compare_heartbeats().await?.outruns != outruns {
            return Err(VerifyError::Outrun);
        }
        if !before.verify_due {
            return Ok(());
        }
        if outruns > 0 && report.orphans > 0 && !self.discards_unknown {
            return Err(VerifyError::Diverged);
        }
        let confirm = Action::ConfirmVerified(ConfirmVerified { outruns });
        let response = self.tools.metadata.propose(confirm).await?;
        outcome(response).map_err(|_refused| VerifyError::Outrun)?;
        tracing::info!("verification complete; resuming garbage collection");
        Ok(())
    }

    async fn blobs(
        &self,
        options: VerifyOptions,
        report: &mut Report,
        events: &mpsc::Sender<Event>,
    ) -> Result<(), VerifyError> {
        let limiter = RateLimiter::new(options.bytes_per_second);
        let concurrency = if self.is_owned {
            VERIFY_CONCURRENCY
        } else {
            RESTORE_CHECK_CONCURRENCY
        };
        let mut from = Vec::new();
        loop {
            let inspect = |view: &dyn View| garbage::blobs(view, &from, VERIFIED_PER_STEP);
            let found = self.tools.metadata.read(inspect).await?;
            let mut checked = stream::iter(found.items)
                .map(|(digest, blob)| self.check(digest, blob, options, &limiter))
                .buffer_unordered(concurrency);
            while let Some(checked) = checked.next().await {
                let checked = checked?;
                report.blobs += 1;
                report.bytes += checked.bytes;
                report.marked_now += u64::from(checked.is_marked);
                if let Some(finding) = checked.finding {
                    // When hashing, the mark has been cleared, so it no longer counts as a problem.
                    if finding.kind != Kind::Marked || !options.hash {
                        finding.kind.count(report);
                    }
                    emit(events, Event::Finding(finding)).await?;
                }
            }
            emit(events, Event::Progress("blobs", *report)).await?;
            match found.next {
                Some(next) => from = next,
                None => return Ok(()),
            }
        }
    }

    /// Any lasting error is damage, provided that the marker can show that the store serves others.
    fn is_damage(&self, kind: Kind) -> bool {
        kind.is_damage() && (self.is_owned || kind != Kind::Unreadable)
    }

    /// Compares one blob with its object.
    async fn check(
        &self,
        digest: String,
        blob: Blob,
        options: VerifyOptions,
        limiter: &RateLimiter,
    ) -> Result<Checked, VerifyError> {
        let (mut bytes, mut problem) = self.inspect(&digest, &blob, options, limiter).await;
        if problem
            .as_ref()
            .is_some_and(|(kind, _)| self.is_damage(*kind))
        {
            // Recheck before marking anything: an unmounted store appears empty, and a disk error
            // may be transient.
            self.check_marker().await?;
            (bytes, problem) = self.inspect(&digest, &blob, options, limiter).await;
        }
        let no_finding = Checked {
            bytes,
            finding: None,
            is_marked: false,
        };
        let marked = || {
            let detail = if options.hash {
                "intact; damage mark cleared"
            } else {
                "size matches; verify with --hash, or push it again"
            };
            (Kind::Marked, detail.to_owned())
        };
        let Some((kind, detail)) = problem.or_else(|| blob.damaged.then(marked)) else {
            return Ok(no_finding);
        };
        let inspect = |view: &dyn View| {
            let again = garbage::blob(view, &digest)?;
            let holders = read::holders_of_blob(view, &digest, VERIFY_REPOSITORIES_NAMED)?;
            Ok((again, holders))
        };
        let (again, repositories) = self.tools.metadata.read(inspect).await?;
        // The blob was collected or pushed again since its record was read, so the finding is
        // obsolete.
        let Some(again) = again.filter(|again| again.object_key == blob.object_key) else {
            return Ok(no_finding);
        };
        if kind == Kind::Marked && options.hash {
            self.mark(&digest, &blob, true).await?;
        }
        if matches!(kind, Kind::Unreadable | Kind::Throttled) {
            // An outage may have begun since the last check.
            self.check_marker().await?;
        }
        let is_marked =
            self.is_damage(kind) && !again.damaged && self.mark(&digest, &blob, false).await?;
        Ok(Checked {
            bytes,
            finding: Some(Finding {
                kind,
                digest,
                object_key: blob.object_key,
                detail,
                repositories,
            }),
            is_marked,
        })
    }

    async fn inspect(
        &self,
        digest: &str,
        blob: &Blob,
        options: VerifyOptions,
        limiter: &RateLimiter,
    ) -> (u64, Option<(Kind, String)>) {
        let key = match blob.object_key.parse::<ObjectKey>() {
            Ok(key) => key,
            Err(error) => return (0, Some((Kind::Missing, error.to_string()))),
        };
        let size = match self.tools.store.size(&key).await {
            Ok(size) => size,
            Err(error) => return (0, Some(problem(&error))),
        };
        if size != blob.size {
            let detail = format!("{size} bytes instead of {}", blob.size);
            return (0, Some((Kind::WrongSize, detail)));
        }
        if !options.hash {
            return (size, None);
        }
        match self.hash(digest, &key, limiter).await {
            Ok(found) if found.as_deref() == Some(digest) => (size, None),
            Ok(Some(found)) => (size, Some((Kind::WrongHash, format!("hashes to {found}")))),
            Ok(None) => {
                let detail = "unsupported digest algorithm".to_owned();
                (size, Some((Kind::Unreadable, detail)))
            }
            // The size was correct, so the content is what is damaged.
            Err(error @ StoreError::Corrupt { .. }) => {
                (0, Some((Kind::WrongHash, error.to_string())))
            }
            Err(error) => (0, Some(problem(&error))),
        }
    }

    /// Hashes the object with the algorithm of `digest`. Returns `None` if the digest cannot be
    /// parsed.
    async fn hash(
        &self,
        digest: &str,
        key: &ObjectKey,
        limiter: &RateLimiter,
    ) -> Result<Option<String>, StoreError> {
        let Ok(expected) = digest.parse::<Digest>() else {
            return Ok(None);
        };
        let mut hasher = Hasher::new(expected.algorithm());
        let mut chunks = self.tools.store.read(key, None).await?.into_chunks();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk?;
            limiter.take(chunk.len()).await;
            hasher.update(&chunk);
        }
        Ok(Some(hasher.finish().to_string()))
    }

    /// Marks the blob damaged, or clears the mark if `sound` is set. Returns `false` if its record
    /// has changed meanwhile.
    async fn mark(&self, digest: &str, blob: &Blob, sound: bool) -> Result<bool, VerifyError> {
        let mark = MarkDamaged {
            digest: digest.to_owned(),
            object_key: blob.object_key.clone(),
            sound,
        };
        let response = self
            .tools
            .metadata
            .propose(Action::MarkDamaged(mark))
            .await?;
        Ok(outcome(response).is_ok())
    }

    /// Hashes a blob whose size was right, but of which the store has a better copy.
    async fn report_wrong_hash(
        &self,
        digest: &Digest,
        report: &mut Report,
        events: &mpsc::Sender<Event>,
    ) -> Result<(), VerifyError> {
        let blob = self
            .tools
            .metadata
            .read(|view| garbage::blob(view, digest.as_str()))
            .await?;
        let Some(blob) = blob.filter(|it| !it.damaged) else {
            return Ok(());
        };
        let options = VerifyOptions {
            hash: true,
            ..VerifyOptions::default()
        };
        let limiter = RateLimiter::new(options.bytes_per_second);
        let checked = self
            .check(digest.to_string(), blob, options, &limiter)
            .await?;
        report.marked_now += u64::from(checked.is_marked);
        if let Some(finding) = checked.finding {
            finding.kind.count(report);
            emit(events, Event::Finding(finding)).await?;
        }
        Ok(())
    }

    /// Scans for orphans. They are only reported; the sweep deletes them.
    async fn objects(
        &self,
        report: &mut Report,
        events: &mpsc::Sender<Event>,
    ) -> Result<(), VerifyError> {
        let mut listed = self.tools.store.list(path::OBJECTS_PREFIX);
        let mut orphans = gc::Orphans::default();
        let mut step: Vec<ObjectInfo> = Vec::with_capacity(VERIFIED_PER_STEP);
        loop {
            let entry = listed.next().await;
            let is_end = entry.is_none();
            match entry {
                Some(Ok(info)) if info.key.is_of_upload() => step.push(info),
                // The registry did not create this object. The sweep counts such objects.
                Some(Ok(_)) => {}
                Some(Err(StoreError::InvalidKey { .. })) => {}
                // An unreadable directory must not prevent the others from being scanned.
                Some(Err(error)) => {
                    Kind::Unreadable.count(report);
                    let finding = Finding {
                        kind: Kind::Unreadable,
                        digest: String::new(),
                        object_key: path::OBJECTS_PREFIX.to_owned(),
                        detail: error.to_string(),
                        repositories: Vec::new(),
                    };
                    emit(events, Event::Finding(finding)).await?;
                }
                None => {}
            }
            if step.len() < VERIFIED_PER_STEP && !is_end {
                continue;
            }
            report.objects += step.len() as u64;
            for orphan in orphans.among(&self.tools, &step).await? {
                Kind::Orphan.count(report);
                let prefix = if orphan.unfinished {
                    "unfinished, "
                } else {
                    ""
                };
                let finding = Finding {
                    kind: Kind::Orphan,
                    digest: String::new(),
                    object_key: orphan.key.to_string(),
                    detail: format!("{prefix}{} bytes", orphan.size),
                    repositories: Vec::new(),
                };
                emit(events, Event::Finding(finding)).await?;
            }
            step.clear();
            for digest in std::mem::take(&mut orphans.damaged) {
                Box::pin(self.report_wrong_hash(&digest, report, events)).await?;
            }
            emit(events, Event::Progress("objects", *report)).await?;
            if is_end {
                return Ok(());
            }
        }
    }
}

/// Classifies a store error for a blob.
fn problem(error: &StoreError) -> (Kind, String) {
    let kind = match error {
        StoreError::NotFound { .. } => Kind::Missing,
        StoreError::Corrupt { .. } => Kind::WrongSize,
        StoreError::Throttled { .. } => Kind::Throttled,
        _ => Kind::Unreadable,
    };
    (
        kind,
        if matches!(kind, Kind::Unreadable | Kind::Throttled) {
            with_causes(error)
        } else {
            error.to_string()
        },
    )
}

async fn emit(events: &mpsc::Sender<Event>, event: Event) -> Result<(), VerifyError> {
    let sent = events.send(event).await;
    sent.map_err(|_closed| VerifyError::Abandoned)
}
