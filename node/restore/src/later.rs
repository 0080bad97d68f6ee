//! The archived states that follow the restored one, and the trust that they have withdrawn.

use std::collections::BTreeSet;
use std::io;

use roadstead_base::error::with_causes;
use roadstead_base::integrity::divergence;
use roadstead_cluster::metadata::recovery::carry::Amendment;
use roadstead_cluster::metadata::recovery::{carry, review};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Replay, milliseconds, unix_ms};
use roadstead_maintenance::archive;
use roadstead_maintenance::archive::{Catalog, Rebuilt, Recovery};
use roadstead_projects::export::reversal::Reversal;
use roadstead_storage::Error as StoreError;

use crate::absent_signatures::States;
use crate::limits::{archive_silence, review_items_max};
use crate::signatures::Deleted;
use crate::{absent_signatures, signatures};

/// What is known of the time after a state.
#[derive(Default)]
pub(crate) struct Later {
    /// The latest state comes last. If an earlier restore has separated it from the restored one, or
    /// has rewound it, the ends of the incarnations since the restored one precede it.
    pub(crate) states: Vec<Rebuilt>,
    /// Why some later changes are unknown.
    pub(crate) gap: Option<String>,
    /// Whether a restore with `--rewind-all` has undone some of the later changes.
    was_rewound: bool,
}

/// Runs a query on another state from within a query.
pub(crate) fn read<T>(
    state: &Rebuilt,
    query: impl FnOnce(&dyn View) -> Result<T, Fault>,
) -> Result<T, Fault> {
    state
        .replay
        .read(query)
        .map_err(|error| Fault::Read(error.into()))
}

/// Whether the store refused a read or did not respond, which says nothing about the object.
fn is_withheld(error: &StoreError) -> bool {
    matches!(error, StoreError::PermissionDenied { .. }) || error.is_outage() && !error.is_damage()
}

impl Later {
    /// Fails if the store withholds an archive that may be intact.
    pub(crate) async fn load(state: &Rebuilt, recovery: &Recovery<'_>) -> Result<Self, StoreError> {
        let mut later = Self::default();
        // A backup must stay restorable when the archive is lost or damaged.
        match Box::pin(later.replay(state, recovery)).await {
            Ok(()) => {}
            Err(archive::Error::Empty) => {
                later.gap = Some("the store has no metadata archive".to_owned())
            }
            Err(archive::Error::Store(error)) if is_withheld(&error) => return Err(error),
            Err(error) => {
                later.gap = Some(format!(
                    "cannot read the latest archived state, which may be newer and may have garbage \
                 collection paused: {}",
                    with_causes(&error)
                ))
            }
        }
        Ok(later)
    }

    async fn replay(
        &mut self,
        state: &Rebuilt,
        recovery: &Recovery<'_>,
    ) -> Result<(), archive::Error> {
        // Before the catalog, because a heartbeat is archived before it appears in the store.
        let heartbeat = divergence::last_heartbeat(recovery.store, &recovery.marker).await?;
        let catalog = Catalog::load(recovery.store, recovery.marker.cluster_id).await?;
        let last = recovery.last_state(&catalog).await?;
        if heartbeat > last.replay.settings()?.heartbeat || !last.warnings.is_empty() {
            self.gap = Some(format!(
                "the archive may lack changes after {}",
                archive::timestamp(last.position.unix_ms)
            ));
        } else if unix_ms().saturating_sub(last.position.unix_ms) > milliseconds(archive_silence())
        {
            // A copy has its own heartbeats, so only its age sets it apart.
            self.gap = Some(format!(
                "the archive ends at {}; if the registry ran after that, this store is a copy \
                 that lacks its later changes",
                archive::timestamp(last.position.unix_ms)
            ));
        }
        if !is_later(&last, state)? {
            return Ok(());
        }
        let (fork, was_rewound) = state.replay.read(|own| {
            read(&last, |other| {
                Ok((
                    carry::fork_unix_ms(own, other)?,
                    carry::was_rewound(own, other)?,
                ))
            })
        })?;
        self.was_rewound = was_rewound;
        let latest = last.position.incarnation;
        self.states.push(last);
        if fork.is_none() && !was_rewound {
            return Ok(());
        }
        let own = state.position.incarnation;
        let between = catalog
            .incarnations()
            .filter(|it| (own..latest).contains(it));
        for incarnation in BTreeSet::from_iter(between.chain([own])) {
            match recovery.last_state_in(&catalog, incarnation).await {
                Ok(end) if is_later(&end, state)? => self.states.insert(self.states.len() - 1, end),
                Ok(_) => {}
                Err(archive::Error::Empty) => {
                    self.gap = Some(
                        "the archive no longer has what directly followed this state".to_owned(),
                    )
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Describes what could not be checked.
    pub(crate) fn warning(&self) -> Option<String> {
        Some(format!(
            "{}. Credentials that were revoked or changed since then, deleted signatures, blocks \
             and scan verdicts could not be checked, so old credentials may work and denied images \
             may be served; in-use sources may be missing",
            self.gap.as_ref()?
        ))
    }

    /// Amends `state`. Returns what was carried forward, and what goes back.
    pub(crate) fn carry(
        &self,
        state: &Replay,
        rewinds_all: bool,
    ) -> io::Result<(Vec<String>, Reversal)> {
        let Some(latest) = self.states.last() else {
            return Ok(Default::default());
        };
        let carry = |amendment: &mut Amendment<'_>| {
            let mut carried = BTreeSet::new();
            for later in &self.states {
                carried.extend(read(later, |view| amendment.carry_trust(view))?);
            }
            Ok(carried)
        };
        let mut carried = if rewinds_all {
            state.read(|view| carry(&mut Amendment::new(view, unix_ms())?))?
        } else {
            state.amend(carry)?
        };
        let mut reversal = state.read(|own| read(latest, |it| Reversal::between(it, own)))?;
        let purged = state.read(|own| read(latest, |it| crate::purges::undone(it, own)))?;
        reversal.widened.extend(purged);
        let lost = state.read(|own| read(latest, |it| signatures::lost(it, own)))?;
        reversal.warnings.extend(lost);
        if rewinds_all {
            reversal.widened.extend(
                std::mem::take(&mut carried)
                    .iter()
                    .map(|it| format!("undone: {it}")),
            );
        } else if self.was_rewound && !carried.is_empty() {
            let secrets = carried.iter().filter(|it| review::is_secret(it));
            (reversal.widened).extend(secrets.map(|it| format!("carried forward again: {it}")));
            reversal.widened.push(
                "the passwords and secrets that an earlier `--rewind-all` had undone are carried \
                 forward again; if an intruder set them, repeat this restore with `--rewind-all`"
                    .to_owned(),
            );
        }
        let (revoked, revived) = self.carry_signatures(state, latest, rewinds_all)?;
        carried.extend(revoked);
        reversal.widened.extend(revived);
        Ok((carried.into_iter().collect(), reversal))
    }

    /// Returns what was carried forward, and what needs a review. This must be the last amendment
    /// that compares states, because its events would look like those of an earlier restore.
    fn carry_signatures(
        &self,
        state: &Replay,
        latest: &Rebuilt,
        rewinds_all: bool,
    ) -> io::Result<(BTreeSet<String>, BTreeSet<String>)> {
        let mut revoked = Vec::new();
        for later in self.states.iter().filter(|_| !rewinds_all) {
            revoked.extend(state.read(|own| read(later, |it| signatures::deleted(it, own)))?);
        }
        revoked.retain(|signature| signature.is_revoked);
        let names = BTreeSet::from_iter(revoked.iter().map(Deleted::name));

        let mut absent = Vec::new();
        for later in &self.states {
            absent.extend(state.read(|restored| {
                read(later, |later| {
                    read(latest, |latest| {
                        States {
                            restored,
                            later,
                            latest,
                        }
                        .find(&names)
                    })
                })
            })?);
        }
        let mut revived = state.read(|own| read(latest, |it| signatures::deleted(it, own)))?;
        revived.retain(|signature| !names.contains(&signature.name()));
        let mut review = BTreeSet::from_iter(revived.iter().map(Deleted::describe_return));
        review.extend(absent.iter().filter_map(|it| it.review(rewinds_all)));

        let mut carried = signatures::revoke(state, &revoked)?;
        if !rewinds_all {
            carried.extend(absent_signatures::revoke(state, &absent)?);
        }
        Ok((carried, review))
    }

    /// Stores the risks for review, with what an earlier restore has left. Returns whether anything
    /// was stored.
    pub(crate) fn request_review(&self, state: &Replay, reversal: &Reversal) -> io::Result<bool> {
        let latest = self.states.last().map_or(state, |it| &it.replay);
        let mut items = BTreeSet::from_iter(latest.read(carry::review)?.items);
        items.extend(
            reversal
                .widened
                .iter()
                .chain(&reversal.warnings)
                .cloned()
                .chain(self.warning()),
        );
        let items = review::shorten(&items, review_items_max());
        let has_items = !items.is_empty();
        // The restored state may have a review of its own, which was accepted later.
        if has_items || !state.read(carry::review)?.items.is_empty() {
            state.amend(|it| {
                it.request_review(items);
                Ok(())
            })?;
        }
        Ok(has_items)
    }
}

fn is_later(last: &Rebuilt, state: &Rebuilt) -> io::Result<bool> {
    let (own, archived) = (state.position, last.position);
    // The time also counts, because a rolled-back node continues from a lower index.
    let is_later = (archived.incarnation, archived.index) > (own.incarnation, own.index)
        || archived.incarnation == own.incarnation
            && archived.index != own.index
            && archived.unix_ms > own.unix_ms;
    // Refused starts add log entries to an outdated directory, but no events.
    let changes = |it: &Rebuilt| {
        it.replay
            .read(|view| Ok(roadstead_cluster::events::bounds(view)?.last))
    };
    let has_more_changes =
        archived.incarnation == own.incarnation && changes(last)? > changes(state)?;
    Ok(is_later || has_more_changes)
}
