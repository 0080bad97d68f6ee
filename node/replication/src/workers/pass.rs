//! The bookkeeping of one pass over a rule.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::changes::Names;
use roadstead_proto::rpc::replication::Change;
use tokio::sync::mpsc;

use crate::Error;
use crate::compare::differences::Differences;
use crate::copy::copier::{Copier, Outcome, Traffic};
use crate::limits::{MERGE_REPEATS_MAX, REPORTS_AHEAD_MAX};
use crate::rule::route::Route;

/// What a pass leaves to later ones.
#[derive(Default)]
pub(crate) struct Tally {
    /// The first failure.
    pub(crate) error: Option<String>,
    /// The image of the first failure, by its name at the target. Empty for the whole pass.
    pub(crate) failed: String,
    /// The images whose failure may be temporary. An empty name stands for the whole pass.
    pub(crate) retryable: Vec<String>,
    /// What the target was found to keep or to leave out.
    pub(crate) differences: Differences,
    /// The names at the source that must be compared again, even if neither site changes them.
    pub(crate) unsettled: Names,
    /// Whether the source has a selected repository, a tag in one, and a selected tag.
    pub(crate) found: [bool; 3],
}

/// One reconciliation, or one batch of changes. Its concurrent steps each have a clone.
#[derive(Clone)]
pub(crate) struct Pass<'a> {
    pub(crate) rule: &'a Route,
    pub(crate) copier: Copier<'a>,
    /// Whether an operator waits for it. It then fails instead of waiting out a rate limit.
    pub(crate) is_requested: bool,
    pub(crate) tally: Arc<Mutex<Tally>>,
    reports: Option<mpsc::Sender<Change>>,
}

impl<'a> Pass<'a> {
    /// Runs `work`, and sends its reports to the operator's `listener`.
    pub(crate) async fn run(
        rule: &'a Route,
        (is_dry_run, listener): (bool, Option<mpsc::Sender<Change>>),
        work: impl FnOnce(Self) -> BoxFuture<'a, Result<(), Error>>,
    ) -> Tally {
        let mut pass = Self {
            rule,
            copier: Copier::of_rule(rule, is_dry_run),
            is_requested: listener.is_some(),
            tally: Arc::default(),
            reports: listener,
        };
        let result = match rule.remote.recognize().await {
            Ok(has_listings) => {
                pass.copier.traffic = Traffic::new(has_listings);
                work(pass.clone()).await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            pass.fail(String::new(), error).await;
        }
        std::mem::take(&mut lock(&pass.tally))
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.copier.is_dry_run
    }

    /// Runs `limit` steps at a time, and keeps their reports in the order of `items`. A step may
    /// have to wait for those before it when it reports, so it must hold no permit then.
    pub(crate) async fn each<'s, T: Send + 's>(
        &'s self,
        items: Vec<T>,
        limit: usize,
        step: impl Fn(Self, T) -> BoxFuture<'s, Result<(), Error>> + Send + Sync + 's,
    ) -> Result<(), Error> {
        let (lanes, mut queue) = mpsc::channel(REPORTS_AHEAD_MAX);
        let open = move |item| {
            let (mut pass, lanes) = (self.clone(), lanes.clone());
            async move {
                if let Some(reports) = &mut pass.reports {
                    let (sender, lane) = mpsc::channel(REPORTS_AHEAD_MAX);
                    *reports = sender;
                    let _ = lanes.send(lane).await;
                }
                (pass, item)
            }
        };
        let run = async move {
            let steps = stream::iter(items)
                .then(open)
                .map(|(pass, item)| step(pass, item));
            steps
                .buffer_unordered(limit)
                .boxed()
                .try_collect::<()>()
                .await
        };
        let forward = async {
            while let Some(mut lane) = queue.recv().await {
                while let Some(change) = lane.recv().await {
                    self.send(change).await;
                }
            }
        };
        tokio::join!(run.boxed(), forward.boxed()).0
    }

    async fn send(&self, change: Change) {
        if let Some(reports) = &self.reports {
            // The pass continues without a client that has disconnected.
            let _ = reports.send(change).await;
        }
    }

    /// Runs a step again if a list has changed under it, or after a rate limit has ended an upload.
    pub(crate) async fn repeating<'s>(
        &self,
        step: impl Fn() -> BoxFuture<'s, Result<Outcome, Error>>,
    ) -> Result<Outcome, Error> {
        let mut merges = 0;
        loop {
            self.rule.local.check_current()?;
            match step().await {
                Err(Error::ListChanged) if merges < MERGE_REPEATS_MAX => merges += 1,
                Err(error)
                    if let Some(delay) = error.retry_after().filter(|_| !self.is_requested) =>
                {
                    tokio::time::sleep(delay).await;
                }
                result => return result,
            }
        }
    }

    /// Records a result. Fails only for an outage, so that one bad image does not block the rest.
    pub(crate) async fn note(
        &self,
        target: String,
        result: Result<Outcome, Error>,
    ) -> Result<(), Error> {
        let (action, bytes, reason) = match result {
            Ok(Outcome::Unchanged) => return Ok(()),
            Ok(Outcome::Copied { bytes }) => ("copy", bytes, ""),
            Ok(Outcome::Repaired { bytes }) => ("repair", bytes, ""),
            Ok(Outcome::Deleted) => ("delete", 0, ""),
            Ok(Outcome::Kept(reason)) => ("keep", 0, reason),
            Err(error) if self.rule.is_outage(&error).await => return Err(error),
            Err(error) => {
                self.fail(target, error).await;
                return Ok(());
            }
        };
        if !self.is_dry_run() {
            tracing::info!(
                rule = self.rule.config.name,
                action,
                image = target,
                bytes,
                "replicated"
            );
        }
        let change = Change {
            target,
            bytes,
            error: reason.to_owned(),
            ..Change::default()
        };
        self.report(action, change).await;
        Ok(())
    }

    async fn fail(&self, target: String, error: Error) {
        let is_temporary =
            error.is_outage() || matches!(&error, Error::Remote(it) if it.is_transient());
        let error = error.to_string();
        tracing::warn!(
            rule = self.rule.config.name,
            image = target,
            error,
            "replication failed"
        );
        {
            let (mut tally, separator) =
                (lock(&self.tally), if target.is_empty() { "" } else { ": " });
            tally.retryable.extend(is_temporary.then(|| target.clone()));
            if tally.error.is_none() {
                tally.error = Some(format!("{target}{separator}{error}"));
                tally.failed.clone_from(&target);
            }
        }
        self.report(
            "fail",
            Change {
                target,
                error,
                ..Change::default()
            },
        )
        .await;
    }

    pub(crate) async fn report(&self, action: &'static str, change: Change) {
        if !self.is_dry_run() {
            self.rule.counters.count(action);
        }
        let change = Change {
            rule: self.rule.config.name.clone(),
            action: action.to_owned(),
            ..change
        };
        self.send(change).await;
    }
}
