//! Keeps the scanner's vulnerability database up to date, from the registry or from its publisher.

use std::collections::HashMap;

use roadstead_base::format::age;
use roadstead_cluster::milliseconds;
use roadstead_gate::scan_queue::limits::DATABASE_AGE_MAX;
use roadstead_gate::scan_queue::protocol::Database;
use roadstead_proto::Digest;
use roadstead_storage::Backoff;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::Worker;
use crate::limits::{
    DOWNLOAD_INTERVAL, RETRY_MIN, UPDATE_FAILURES_MAX, UPDATE_RETRY_MAX, UPDATE_TIMEOUT,
    UPDATE_WAIT,
};

/// The installed files of mirrored databases, by media type.
type Installed = HashMap<String, Digest>;

impl Worker {
    /// Publishes the build time of each new database. A failed update keeps the previous one.
    pub(crate) async fn maintain_database(&self) {
        let (mut installed, mut is_outdated) = (Installed::new(), false);
        let (mut failures, mut logged) = (0_u32, String::new());
        let mut downloaded_at = Instant::now();
        loop {
            let waiter = self.update_waiter.take();
            is_outdated |= waiter.is_some() || downloaded_at.elapsed() >= DOWNLOAD_INTERVAL;
            let updated = timeout(UPDATE_TIMEOUT, self.update(&mut installed, is_outdated)).await;
            let mut delay = self.settings.update_interval;
            let updated = updated.unwrap_or_else(|_| Err("the update timed out".to_owned()));
            match updated.clone() {
                Ok(()) => {
                    if std::mem::take(&mut is_outdated) {
                        downloaded_at = Instant::now();
                    }
                    (failures, logged) = (0, String::new());
                    self.client.report_update(None).await;
                }
                Err(error) => {
                    if error != logged {
                        tracing::warn!(error, "cannot update the vulnerability database; retrying");
                    }
                    if failures >= UPDATE_FAILURES_MAX {
                        self.client.report_update(Some(&error)).await;
                    }
                    delay = delay.min(Backoff::new(RETRY_MIN, UPDATE_RETRY_MAX).delay(failures));
                    (failures, logged) = (failures.saturating_add(1), error);
                }
            }
            if let Some(waiter) = waiter {
                let _ = waiter.send(updated);
            }
            is_outdated |= timeout(delay, self.outdated.notified()).await.is_ok();
        }
    }

    /// Installs the current databases, including a mirrored one that arrives meanwhile.
    pub(crate) async fn update_now(&self) {
        let before = self.mirrored_digests().await;
        self.wait_for_update().await;
        // A bundle brings Trivy's two databases one after the other.
        if self.mirrored_digests().await != before {
            self.wait_for_update().await;
        }
    }

    async fn mirrored_digests(&self) -> Vec<Digest> {
        let mirrored = self.client.databases().await.unwrap_or_default();
        Vec::from_iter(mirrored.into_iter().map(|database| database.layer.digest))
    }

    /// Starts an update, and waits for it unless the publisher is slow.
    async fn wait_for_update(&self) {
        let wait = match self.program.is_mirrored.get() {
            true => UPDATE_TIMEOUT,
            false => UPDATE_WAIT,
        };
        let (waiter, updated) = oneshot::channel();
        self.update_waiter.set(Some(waiter));
        self.outdated.notify_one();
        // The registry would otherwise take the next request for a job as a sign of success.
        if let Ok(Ok(Err(error))) = timeout(wait, updated).await
            && self.program.is_mirrored.get()
        {
            self.client.report_update(Some(&error)).await;
        }
    }

    async fn update(&self, installed: &mut Installed, is_outdated: bool) -> Result<(), String> {
        let mirrored = self.client.databases().await;
        let mut mirrored = mirrored.map_err(|error| error.to_string())?;
        let (program, is_mirrored) = (&self.program, !mirrored.is_empty());
        if program.is_mirrored.replace(is_mirrored) != is_mirrored {
            self.database.send_replace(None);
        }
        mirrored.retain(|it| program.accepts(it.layer.media_type.as_str()));
        if is_mirrored && mirrored.is_empty() {
            let scanner = self.settings.kind.name();
            return Err(format!(
                "`scanning.databases` has no database for {scanner}"
            ));
        }
        let mut updated = Ok(());
        for database in &mirrored {
            if let Err(error) = self.install(database, installed).await {
                updated = Err(format!("{}: {error}", database.repository));
            }
        }
        if !program.is_offline() {
            updated = program
                .update(self.workspace.directory()?.path(), is_outdated)
                .await;
        }
        let built = program.database_unix_ms().await;
        let current = built.as_ref().ok().copied();
        if self.database.send_replace(current) != current && current.is_some() {
            tracing::info!(built_unix_ms = current, "vulnerability database ready");
        }
        self.check_java_database(updated.and(built)?).await
    }

    async fn install(&self, database: &Database, installed: &mut Installed) -> Result<(), String> {
        let digest = &database.layer.digest;
        let media_type = database.layer.media_type.as_str();
        if installed.get(media_type) == Some(digest) {
            return Ok(());
        }
        let directory = self.workspace.directory()?;
        let file = directory.path().join("download");
        let downloaded = self.client.download(None, digest, &file, 0).await;
        downloaded.map_err(|error| error.to_string())?;
        self.program.install(&file, media_type).await?;
        installed.insert(media_type.to_owned(), digest.clone());
        Ok(())
    }

    /// Fails if Trivy's Java database has fallen behind. The registry knows only the main one's age.
    async fn check_java_database(&self, main_unix_ms: u64) -> Result<(), String> {
        // Otherwise Trivy updates it when a scan needs it.
        if !self.program.is_offline() {
            return Ok(());
        }
        let java_unix_ms = self.program.origin().await.unwrap_or_default().java_unix_ms;
        let lag_ms = main_unix_ms.saturating_sub(java_unix_ms);
        if java_unix_ms == 0 || lag_ms <= milliseconds(DATABASE_AGE_MAX) {
            return Ok(());
        }
        let lag = age(lag_ms);
        Err(format!(
            "the Java database is {lag} older than the main one; copy a newer one"
        ))
    }
}
