//! Copies the garbage collection ages from a node's configuration to the cluster settings.
//!
//! When a node starts, each value that its configuration specifies replaces the cluster's setting.
//! An omitted value leaves the setting unchanged. A change therefore takes effect when the first
//! node restarts with it, and nodes that omit the key do not revert it.

use roadstead_cluster::boxed;
use std::time::Duration;

use roadstead_cluster::{Metadata, milliseconds};
use roadstead_config::{CollectionConfig, Untagged, UploadPurging};
use roadstead_proto::rpc::metadata::ChangeSettings;
use roadstead_proto::rpc::state::{self, Settings};
use roadstead_registry::limits::READING_DELAY;

use super::{CollectionError, change_settings};

/// Applies the configured values to the cluster settings, and the defaults to settings that were
/// never set.
///
/// # Errors
/// [`CollectionError`] if the settings cannot be read or changed.
#[boxed]
pub async fn sync_ages(
    metadata: &Metadata,
    collection: &CollectionConfig,
    purging: &UploadPurging,
) -> Result<(), CollectionError> {
    let change = settings_change(&metadata.settings().await?, collection, purging);
    if change == ChangeSettings::default() {
        return Ok(());
    }
    let former_ms = metadata.settings().await?.backup_retention_ms;
    if let Some(new_ms) = change.backup_retention_ms.filter(|it| *it < former_ms) {
        tracing::warn!(
            former_ms,
            new_ms,
            "this node's configuration shortens gc.backupretention for the whole cluster"
        );
    }
    tracing::debug!(?change, "updating cluster settings");
    change_settings(metadata, change).await
}

/// Returns the change for the settings that differ from a configured value or are not set yet.
fn settings_change(
    settings: &Settings,
    collection: &CollectionConfig,
    purging: &UploadPurging,
) -> ChangeSettings {
    let differs = |current: Option<u64>, configured: Option<Duration>, default: Duration| {
        let wanted = match (current, configured) {
            (Some(_), None) => return None,
            (_, Some(configured)) => milliseconds(configured),
            (None, None) => milliseconds(default),
        };
        (current != Some(wanted)).then_some(wanted)
    };
    // A dry run must remove nothing, so it disables expiry with an age of zero.
    let purges = purging.is_enabled && !purging.is_dry_run;
    let age = if purges { purging.age } else { Duration::ZERO };
    let untagged = collection.untagged.as_ref().map(|untagged| match untagged {
        Untagged::Keep => state::Untagged::default(),
        Untagged::Expire { age, repositories } => state::Untagged {
            age_ms: milliseconds(*age),
            repositories: repositories.clone(),
        },
    });
    let grace = collection.grace.map(milliseconds);
    ChangeSettings {
        grace_ms: grace.filter(|grace_ms| *grace_ms != settings.grace_ms),
        reading_delay_ms: differs(
            settings.reading_delay_ms,
            collection.reading_delay,
            READING_DELAY,
        ),
        backup_retention_ms: differs(
            Some(settings.backup_retention_ms),
            collection.backup_retention,
            Duration::ZERO,
        ),
        upload_age_ms: differs(settings.upload_age_ms, purging.is_given.then_some(age), age),
        untagged: untagged.filter(|untagged| settings.untagged.as_ref() != Some(untagged)),
        collection_paused: None,
        heartbeat: None,
        outrun: false,
        trash_ms: None,
    }
}

/// Applies `gc.trash`.
#[boxed]
pub async fn sync_trash(metadata: &Metadata, period: Duration) -> Result<(), CollectionError> {
    let (settings, trash_ms) = (metadata.settings().await?, Some(milliseconds(period)));
    if settings.trash_ms != trash_ms {
        let change = ChangeSettings {
            trash_ms,
            ..ChangeSettings::default()
        };
        change_settings(metadata, change).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use roadstead_cluster::read;

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn default_config() -> (CollectionConfig, UploadPurging) {
        let collection = CollectionConfig {
            grace: None,
            reading_delay: None,
            backup_retention: None,
            untagged: None,
            rate: 500,
            duty_cycle: 50,
            sweep: DAY,
            trash: None,
        };
        let purging = UploadPurging {
            is_enabled: true,
            age: 7 * DAY,
            interval: DAY,
            is_dry_run: false,
            is_given: false,
        };
        (collection, purging)
    }

    #[test]
    fn defaults_apply_only_to_settings_that_were_never_set() {
        let (collection, purging) = default_config();
        let change = settings_change(&Settings::default(), &collection, &purging);
        assert_eq!(change.reading_delay_ms, Some(milliseconds(READING_DELAY)));
        assert_eq!(change.upload_age_ms, Some(milliseconds(7 * DAY)));
        assert_eq!((change.grace_ms, change.untagged), (None, None));
        let settings = Settings {
            reading_delay_ms: Some(5),
            upload_age_ms: Some(6),
            ..Settings::default()
        };
        let change = settings_change(&settings, &collection, &purging);
        assert_eq!(change, ChangeSettings::default());
    }

    #[test]
    fn configured_values_are_proposed_only_while_they_differ() {
        let (mut collection, mut purging) = default_config();
        collection.grace = Some(Duration::from_secs(1));
        collection.reading_delay = Some(Duration::ZERO);
        collection.backup_retention = Some(DAY);
        collection.untagged = Some(Untagged::Expire {
            age: DAY,
            repositories: vec!["ci/.*".to_owned()],
        });
        (purging.is_given, purging.is_enabled) = (true, false);
        let mut settings = Settings {
            reading_delay_ms: Some(5),
            upload_age_ms: Some(6),
            ..Settings::default()
        };
        let change = settings_change(&settings, &collection, &purging);
        assert_eq!(change.grace_ms, Some(1_000));
        assert_eq!(change.reading_delay_ms, Some(0));
        assert_eq!(change.backup_retention_ms, Some(86_400_000));
        assert_eq!(change.upload_age_ms, Some(0));
        let untagged = change.untagged.clone().expect("a policy");
        assert_eq!(untagged.age_ms, 86_400_000);
        settings.grace_ms = 1_000;
        settings.reading_delay_ms = change.reading_delay_ms;
        settings.backup_retention_ms = 86_400_000;
        settings.upload_age_ms = change.upload_age_ms;
        settings.untagged = change.untagged;
        let change = settings_change(&settings, &collection, &purging);
        assert_eq!(change, ChangeSettings::default());
    }

    #[test]
    fn the_longer_of_reading_delay_and_backup_retention_applies() {
        let (mut collection, purging) = default_config();
        let mut settings = Settings {
            reading_delay_ms: Some(5),
            backup_retention_ms: 7,
            ..Settings::default()
        };
        assert_eq!(read::reading_delay_ms(&settings), Some(7));
        collection.reading_delay = Some(Duration::from_millis(6));
        let change = settings_change(&settings, &collection, &purging);
        assert_eq!(
            (change.reading_delay_ms, change.backup_retention_ms),
            (Some(6), None)
        );
        settings.reading_delay_ms = Some(8);
        assert_eq!(read::reading_delay_ms(&settings), Some(8));
        settings.reading_delay_ms = None;
        assert_eq!(read::reading_delay_ms(&settings), None);
    }

    #[test]
    fn a_purge_dry_run_disables_upload_expiry() {
        let (collection, mut purging) = default_config();
        (purging.is_given, purging.is_dry_run) = (true, true);
        let change = settings_change(&Settings::default(), &collection, &purging);
        assert_eq!(change.upload_age_ms, Some(0));
    }
}
