//! Keeps the scanner's vulnerability database up to date, from the registry or from its publisher.

use std::collections::HashMap;

use roadstead_proto::Digest;
use roadstead_storage::Backoff;
use tokio::time::timeout;

use super::Worker;
use super::limits::{RETRY_MIN, UPDATE_RETRY_MAX, UPDATE_TIMEOUT};

/// The installed files of mirrored databases, by media type.
type Installed = HashMap<String, Digest>;

impl Worker {
    /// Publishes the build time of each new database. A failed update keeps the previous one.
    pub(super) async fn maintain_database(&self) {
        let (mut installed, mut is_outdated) = (Installed::new(), false);
        let (mut failures, mut logged) = (0_u32, String::new());
        loop {
            let updated = timeout(UPDATE_TIMEOUT, self.update(&mut installed, is_outdated)).await;
            let mut delay = self.settings.update_interval;
            match updated.unwrap_or_else(|_| Err("the update timed out".to_owned())) {
                Ok(()) => (failures, logged) = (0, String::new()),
                Err(error) => {
                    if error != logged {
                        tracing::warn!(error, "cannot update the vulnerability database; retrying");
                    }
                    delay = delay.min(Backoff::new(RETRY_MIN, UPDATE_RETRY_MAX).delay(failures));
                    (failures, logged) = (failures.saturating_add(1), error);
                }
            }
            is_outdated = timeout(delay, self.outdated.notified()).await.is_ok();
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
        for database in mirrored {
            let (digest, media_type) = (database.layer.digest, database.layer.media_type);
            if installed.get(media_type.as_str()) != Some(&digest) {
                let failed = |error: String| format!("{}: {error}", database.repository);
                let directory = self.workspace.directory()?;
                let file = directory.path().join("download");
                let downloaded = self.client.download(None, &digest, &file, 0).await;
                downloaded.map_err(|error| failed(error.to_string()))?;
                program
                    .install(&file, media_type.as_str())
                    .await
                    .map_err(failed)?;
                installed.insert(media_type.to_string(), digest);
            }
        }
        let mut updated = Ok(());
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
        updated.and(built.map(drop))
    }
}
