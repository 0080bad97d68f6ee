//! The background scrub: the leader hashes every blob once per period.
//!
//! Digests are uniformly distributed, so a blob is due when the elapsed share of the period reaches
//! its position among all possible digests. That spreads the reads without knowing their total.

pub mod metrics;

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_base::error::Source;
use roadstead_base::integrity::ownership;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::upkeep::scrub;
use roadstead_cluster::{Metadata, garbage, milliseconds, unix_ms};
use roadstead_proto::rpc::admin::ScrubStatus;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::{Blob, Scrub as Progress};
use tokio::time::Instant;

use self::metrics::Counters;
use super::damaged::Damaged;
use super::limits::{SCRUB_RECORD_MAX, SCRUB_RECORD_MIN};
use super::{Kind, RateLimiter, Verifier, VerifyError, VerifyOptions};

/// The state of this node's scrub and repairs. Clones share it.
#[derive(Clone)]
pub struct Scrub {
    metadata: Metadata,
    settings: roadstead_config::Scrub,
    /// This node's latest progress as the leader. It is recorded only at intervals.
    progress: Arc<Mutex<Option<Progress>>>,
    pub(super) counters: Arc<Counters>,
}

impl fmt::Debug for Scrub {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Scrub").finish_non_exhaustive()
    }
}

impl Scrub {
    pub fn new(metadata: Metadata, settings: roadstead_config::Scrub) -> Self {
        Self {
            metadata,
            settings,
            progress: Arc::default(),
            counters: Arc::default(),
        }
    }

    /// Returns the leader's worker, unless the scrub is disabled.
    pub fn worker(&self, verifier: Verifier) -> Option<Worker> {
        (!self.settings.period.is_zero()).then(|| Worker {
            scrub: self.clone(),
            verifier,
            limiter: RateLimiter::new(self.settings.bytes_per_second),
            interval: (self.settings.period / 100).clamp(SCRUB_RECORD_MIN, SCRUB_RECORD_MAX),
            is_new_term: true,
            recorded_at: Instant::now(),
        })
    }

    fn recorded(&self) -> Result<Option<Progress>, roadstead_cluster::Error> {
        self.metadata.read_local(scrub::progress)
    }

    pub fn status(&self) -> ScrubStatus {
        let period_ms = milliseconds(self.settings.period);
        let own = lock(&self.progress).clone();
        let progress = own
            .filter(|_| self.metadata.status().is_leader)
            .or_else(|| self.recorded().ok().flatten());
        let Some(progress) = progress.filter(|_| period_ms > 0) else {
            return ScrubStatus {
                period_ms,
                ..ScrubStatus::default()
            };
        };
        ScrubStatus {
            period_ms,
            progress: share(&progress.position),
            overdue_ms: unix_ms()
                .saturating_sub(progress.started_unix_ms.saturating_add(period_ms)),
            completed_unix_ms: progress.completed_unix_ms,
        }
    }
}

/// Returns the share of all possible digests of an algorithm that sort before this one.
fn share(digest: &str) -> f64 {
    let leading = digest.split_once(':').and_then(|(_, hex)| hex.get(..8));
    let leading = leading.and_then(|hex| u32::from_str_radix(hex, 16).ok());
    f64::from(leading.unwrap_or(0)) / f64::from(u32::MAX)
}

pub struct Worker {
    scrub: Scrub,
    verifier: Verifier,
    limiter: RateLimiter,
    /// The time between records of the progress, and the longest delay between steps.
    interval: Duration,
    is_new_term: bool,
    recorded_at: Instant,
}

impl LeaderWorker for Worker {
    const NAME: &'static str = "scrub";
    const HAS_LONG_STEPS: bool = true;
    const RETRY_MAX: Duration = Duration::from_secs(60);

    fn elected(&mut self) {
        self.is_new_term = true;
        self.recorded_at = Instant::now();
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        if ownership::check(&self.scrub.metadata).await.is_err() {
            return Ok(self.interval);
        }
        let mut progress = self.resume().await?;
        let delay = Box::pin(self.advance(&mut progress)).await?;
        *lock(&self.scrub.progress) = Some(progress.clone());
        self.record(progress).await?;
        Ok(delay.min(self.interval))
    }
}

impl Worker {
    async fn resume(&mut self) -> Result<Progress, VerifyError> {
        let mut recorded = None;
        if self.is_new_term {
            recorded = self.scrub.metadata.read(scrub::progress).await?;
            self.is_new_term = false;
        }
        let (mut own, now) = (lock(&self.scrub.progress), unix_ms());
        let mut progress = recorded.or_else(|| own.take()).unwrap_or(Progress {
            started_unix_ms: now,
            ..Progress::default()
        });
        // A clock that was set back must not postpone the pass.
        progress.started_unix_ms = progress.started_unix_ms.min(now);
        Ok(own.insert(progress).clone())
    }

    /// Checks the next blob or ends the pass. If that is not due yet, returns the time until it is.
    async fn advance(&mut self, progress: &mut Progress) -> Result<Duration, VerifyError> {
        let (metadata, period) = (&self.scrub.metadata, self.scrub.settings.period);
        let from = keys::blobs().start_after(&progress.position);
        let mut page = metadata.read_local(|view| garbage::blobs(view, &from, 1))?;
        let next = page.items.pop();
        let due = period.mul_f64(next.as_ref().map_or(1.0, |(digest, _)| share(digest)));
        let now = unix_ms();
        let elapsed = Duration::from_millis(now.saturating_sub(progress.started_unix_ms));
        if due > elapsed {
            return Ok(due - elapsed);
        }
        if let Some((digest, blob)) = next {
            self.check(&digest, blob).await?;
            progress.position = digest;
            return Ok(Duration::ZERO);
        }
        tracing::info!(?elapsed, "scrub pass complete");
        *progress = Progress {
            started_unix_ms: now,
            position: String::new(),
            completed_unix_ms: now,
        };
        Ok(SCRUB_RECORD_MIN)
    }

    async fn check(&mut self, digest: &str, blob: Blob) -> Result<(), VerifyError> {
        let options = VerifyOptions {
            hash: true,
            ..VerifyOptions::default()
        };
        let checked = self
            .verifier
            .check(digest.to_owned(), blob, options, &self.limiter)
            .await?;
        let counters = &self.scrub.counters;
        counters.bytes.inc_by(checked.bytes);
        match checked.finding {
            Some(finding) if finding.kind.is_damage() => {
                match finding.kind {
                    Kind::Unreadable => counters.unreadable.inc(),
                    _ => counters.damaged.inc(),
                };
                let metadata = &self.scrub.metadata;
                let damaged = metadata.read_local(|view| Damaged::read(view, digest))?;
                let images = damaged.map(|it| it.images.join(" ")).unwrap_or_default();
                let (object, reason) = (finding.object_key, finding.detail);
                tracing::error!(digest, object, reason, images, "scrub found a damaged blob");
            }
            Some(finding) if finding.kind == Kind::Throttled => {
                tracing::warn!(digest, reason = finding.detail, "scrub skipped a blob");
            }
            _ => {
                counters.intact.inc();
            }
        }
        Ok(())
    }

    async fn record(&mut self, progress: Progress) -> Result<(), VerifyError> {
        let metadata = &self.scrub.metadata;
        if self.recorded_at.elapsed() < self.interval
            || self.scrub.recorded()?.as_ref() == Some(&progress)
        {
            return Ok(());
        }
        metadata.propose(Action::RecordScrub(progress)).await?;
        self.recorded_at = Instant::now();
        Ok(())
    }
}
