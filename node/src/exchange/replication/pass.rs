//! The bookkeeping of one pass over a rule.

use roadstead_proto::rpc::replication::Change;
use tokio::sync::mpsc;

use super::Error;
use super::copier::Outcome;
use super::differences::Differences;
use super::limits::MERGE_REPEATS_MAX;
use super::route::Route;

/// One reconciliation, or one batch of events.
pub(super) struct Pass<'a> {
    pub(super) rule: &'a Route,
    pub(super) is_dry_run: bool,
    /// Whether to wait for the end of a rate limit instead of failing.
    pub(super) is_patient: bool,
    pub(super) listener: Option<mpsc::Sender<Change>>,
    /// The first failure.
    pub(super) error: Option<String>,
    /// The image of the first failure, by its name at the target. Empty for the whole pass.
    pub(super) failed: String,
    /// The images whose failure may be temporary. An empty name stands for the whole pass.
    pub(super) retryable: Vec<String>,
    /// How often the current merge has been repeated.
    pub(super) merge_repeats: u32,
    /// What the target was found to keep or to leave out.
    pub(super) differences: Differences,
}

impl<'a> Pass<'a> {
    pub(super) fn new(rule: &'a Route) -> Self {
        Self {
            rule,
            is_dry_run: false,
            is_patient: false,
            listener: None,
            error: None,
            failed: String::new(),
            retryable: Vec::new(),
            merge_repeats: 0,
            differences: Differences::new(),
        }
    }

    /// Returns whether to repeat a step. If a rate limit stopped it, this waits for the limit to end.
    pub(super) async fn repeats(&mut self, result: &Result<Outcome, Error>) -> bool {
        if matches!(result, Err(Error::ListChanged)) && self.merge_repeats < MERGE_REPEATS_MAX {
            self.merge_repeats += 1;
            return true;
        }
        self.merge_repeats = 0;
        let delay = result.as_ref().err().and_then(Error::retry_after);
        let Some(delay) = delay.filter(|_| self.is_patient) else {
            return false;
        };
        tracing::warn!(
            rule = self.rule.config.name,
            ?delay,
            "replication is rate limited"
        );
        tokio::time::sleep(delay).await;
        true
    }

    /// Reports that the rule has nothing to copy, which is probably a mistake.
    pub(super) async fn warn(&mut self, reason: &str) {
        tracing::warn!(
            rule = self.rule.config.name,
            reason,
            "replication rule matches nothing"
        );
        let change = Change {
            error: reason.to_owned(),
            ..Change::default()
        };
        self.report("warn", change).await;
    }

    /// Records a result. Fails only for an outage, so that one bad image does not block the rest.
    pub(super) async fn note(
        &mut self,
        target: String,
        result: Result<Outcome, Error>,
    ) -> Result<(), Error> {
        let reason = match result {
            Ok(Outcome::Kept(reason)) => reason,
            _ => "",
        };
        let (action, bytes) = match result {
            Ok(Outcome::Unchanged) => return Ok(()),
            Ok(Outcome::Copied { bytes }) => ("copy", bytes),
            Ok(Outcome::Repaired { bytes }) => ("repair", bytes),
            Ok(Outcome::Deleted) => ("delete", 0),
            Ok(Outcome::Kept(_)) => ("keep", 0),
            Err(error) => {
                if self.rule.is_outage(&error).await {
                    return Err(error);
                }
                self.fail(target, error).await;
                return Ok(());
            }
        };
        if !self.is_dry_run {
            tracing::info!(
                rule = self.rule.config.name,
                action,
                image = target,
                bytes,
                "replicated"
            );
        }
        self.report(
            action,
            Change {
                target,
                bytes,
                error: reason.to_owned(),
                ..Change::default()
            },
        )
        .await;
        Ok(())
    }

    pub(super) async fn fail(&mut self, target: String, error: Error) {
        if error.is_outage() || matches!(&error, Error::Remote(it) if it.is_transient()) {
            self.retryable.push(target.clone());
        }
        let error = error.to_string();
        tracing::warn!(
            rule = self.rule.config.name,
            image = target,
            error,
            "replication failed"
        );
        let separator = if target.is_empty() { "" } else { ": " };
        if self.error.is_none() {
            self.error = Some(format!("{target}{separator}{error}"));
            self.failed.clone_from(&target);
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

    pub(super) async fn report(&mut self, action: &'static str, change: Change) {
        if !self.is_dry_run {
            self.rule.counters.count(action);
        }
        let change = Change {
            rule: self.rule.config.name.clone(),
            action: action.to_owned(),
            ..change
        };
        if let Some(listener) = &self.listener {
            // The pass continues without a client that has disconnected.
            let _ = listener.send(change).await;
        }
    }
}
