//! Judges a manifest by when the registry first saw it.

use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::task::spawn;
use roadstead_cluster::metadata::content::sightings;
use roadstead_cluster::scans;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::policy::RecordSighting;

use super::results::{Proof, Subject};
use crate::{Gate, Violation};

impl Gate {
    /// A platform is as old as the oldest index that lists it, because a pull-through cache fetches
    /// it only after that index has passed.
    pub(crate) fn judge_age(
        &self,
        age_ms: u64,
        subject: &Subject<'_>,
        now_unix_ms: u64,
    ) -> Result<Result<Proof, Violation>, RegistryError> {
        let repository = subject.repository.as_str();
        let (first, is_recorded) = self.registry.read_local(|view| {
            let mut first = now_unix_ms;
            for digest in scans::with_indexes(view, repository, subject.digest)? {
                let seen = sightings::first_seen(view, repository, &digest)?;
                first = seen.map_or(first, |seen| seen.min(first));
                if now_unix_ms - first >= age_ms {
                    break;
                }
            }
            Ok((first, sightings::recorded(view, subject.digest)?.is_some()))
        })?;
        if !is_recorded && subject.is_pulled {
            self.record_sighting(subject);
        }
        if now_unix_ms - first >= age_ms {
            return Ok(Ok(Proof::at(now_unix_ms)));
        }
        Ok(Err(too_new(first, age_ms)))
    }

    /// Proposes a sighting in the background, so that pulls do not depend on a quorum.
    fn record_sighting(&self, subject: &Subject<'_>) {
        let Ok(permit) = Arc::clone(&self.sightings).try_acquire_owned() else {
            return;
        };
        let metadata = self.registry.metadata().clone();
        let action = Action::RecordSighting(RecordSighting {
            repository: subject.repository.to_string(),
            digest: subject.digest.to_owned(),
            kept_until_unix_ms: 0,
        });
        spawn(async move {
            if let Err(error) = metadata.propose(action).await {
                tracing::debug!(%error, "cannot record when a manifest was first seen");
            }
            drop(permit);
        });
    }
}

pub(crate) fn too_new(first_unix_ms: u64, age_ms: u64) -> Violation {
    Violation::Other(format!(
        "is too new: the registry first saw it at {}, and the policy admits it at {}",
        time(first_unix_ms),
        time(first_unix_ms.saturating_add(age_ms))
    ))
}

fn time(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis);
    let time = time.unwrap_or(DateTime::<chrono::Utc>::MAX_UTC);
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}
