//! Matches a node's `storage` and `storage.next` with the latest move, at startup and in a restore.

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_base::error::with_causes;
use roadstead_base::integrity::store;
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::upkeep::store_move;
use roadstead_config::{Driver, NodeConfig};
use roadstead_proto::rpc::metadata::change_move::{Change, Restore};
use roadstead_proto::rpc::state::StoreMove;
use roadstead_proto::rpc::state::store_move::Phase;
use roadstead_storage::{BlobStore, Error as StoreError};

use super::label::{Label, Role, Side, timely};
use super::{Configured, Error, Pair, propose};

const GUIDE: &str = "see docs/guides/storage/moving.md";

/// Makes `storage.next` the main driver if a move has ended there. Returns the former main driver,
/// which may be switched off.
#[boxed]
pub async fn resolve(config: &mut NodeConfig) -> Option<Driver> {
    let next = config.storage.next.clone()?;
    let label = match label_of(&next).await {
        Ok(label) => label.filter(|label| label.role == Role::Current)?,
        Err(error) => {
            tracing::warn!(error = with_causes(&error), "cannot read `storage.next`");
            return None;
        }
    };
    // Without this, the store could be another cluster's, or the main one under another name.
    let main = &config.storage.driver;
    let is_left = |it: Label| it.id == label.id && it.side != label.side;
    let has_left_main = label.side.other().location(&label.to_state()) == store::location(main)
        || label_of(main).await.ok().flatten().is_some_and(is_left);
    has_left_main.then(|| config.storage.promote_next())?
}

async fn label_of(driver: &Driver) -> Result<Option<Label>, StoreError> {
    // Opening would create a directory that the operator has removed.
    if matches!(driver, Driver::Filesystem { root } if matches!(root.try_exists(), Ok(false))) {
        return Ok(None);
    }
    let store = timely(Box::pin(store::open(driver.clone()))).await?;
    Label::read(store.as_ref()).await
}

/// Opens the store that has the marker and the archive, for a command that needs nothing else.
#[boxed]
pub async fn open_main(config: &NodeConfig) -> Result<Arc<dyn BlobStore>, StoreError> {
    let mut config = Box::new(config.clone());
    resolve(&mut config).await;
    Box::pin(store::open(config.storage.driver.clone())).await
}

/// Opens the store for a restore. During a move, that is both stores.
#[boxed]
pub async fn open_for_restore(
    config: &NodeConfig,
    is_rehearsal: bool,
) -> Result<Arc<dyn BlobStore>, StoreError> {
    let refused = |reason: String| StoreError::Unsuitable {
        subject: "cannot restore".to_owned(),
        reason,
        source: None,
    };
    // Nothing can prove that `storage.next` is a copy too.
    if is_rehearsal && config.storage.next.is_some() {
        return Err(refused(format!(
            "a rehearsal would take over `storage.next`; remove it ({GUIDE})"
        )));
    }
    let main = Box::pin(open_main(config)).await?;
    let label = Label::read(main.as_ref()).await?;
    let Some(label) = label.filter(|label| label.role == Role::Moving) else {
        return Ok(main);
    };
    let needs_both = || refused(needs_both(&label.to_state()));
    let next = config
        .storage
        .next
        .as_ref()
        .filter(|_| label.side == Side::Source);
    let next = next.ok_or_else(needs_both)?;
    let pair = Pair::new(main, next.clone(), |store| store);
    let found = Label::read(pair.open_target().await?.as_ref()).await?;
    if !found.is_some_and(|it| it.id == label.id && it.is(Side::Target, Role::Moving)) {
        return Err(needs_both());
    }
    Ok(Arc::new(pair))
}

/// Gives restored metadata the move that its stores are in. The restored point may be from before
/// that move, or from the middle of one that has ended.
#[boxed]
pub async fn adopt(metadata: &Metadata, store: &dyn BlobStore) -> Result<(), Error> {
    let restored = metadata.read(|view| store_move::state(view)).await?;
    let label = Label::read(store).await.map_err(Error::refused)?;
    let found = label.as_ref().map(Label::to_state);
    let is_consistent = match (&restored, &found) {
        (None, None) => true,
        (Some(restored), None) => restored.phase() == Phase::Ended,
        (Some(restored), Some(found)) if restored.id == found.id => {
            found.phase() == Phase::Copying
                || (restored.phase() != Phase::Copying
                    && restored.is_returning == found.is_returning)
        }
        _ => false,
    };
    if is_consistent {
        return Ok(());
    }
    propose(metadata, 0, Change::Restore(Restore { state: found })).await
}

/// Refuses settings that lack a store which the registry uses. `main` may be unreachable.
///
/// A node must repeat this after it has registered its start. A move that begins later checks the
/// node itself.
#[boxed]
pub async fn check(
    metadata: &Metadata,
    main: &dyn BlobStore,
    configured: &Configured,
) -> Result<(), Error> {
    let pair = configured.pair.as_deref();
    if let Some(pair) = pair {
        pair.attach(metadata);
    }
    let state = metadata.read(|view| store_move::state(view)).await?;
    let label = Label::read(main).await.ok().flatten();
    let Some(current) = state else {
        return match label.filter(|it| it.is(Side::Target, Role::Moving)) {
            Some(label) => Err(Error::Refused(wrong_main(&label.source))),
            None => Ok(()),
        };
    };
    let (destination, has_ended) = (Side::destination(&current), current.phase() == Phase::Ended);
    let is_in_main = match &label {
        Some(label) if label.role == Role::Current => has_ended || label.id == current.id,
        Some(label) => has_ended && label.id != current.id && label.is(Side::Source, Role::Moving),
        None => has_ended && configured.location != destination.other().location(&current),
    };
    if is_in_main {
        if let Some(pair) = pair {
            pair.settled.get_or_init(|| current.id);
        }
        return Ok(());
    }
    let is_swapped = label.is_some_and(|it| it.id == current.id && it.side == Side::Target);
    match pair {
        Some(pair) if !is_swapped && has_target(pair, &current).await => Ok(()),
        _ if has_ended => Err(Error::Refused(wrong_main(destination.location(&current)))),
        _ => Err(Error::Refused(needs_both(&current))),
    }
}

/// Returns whether `storage.next` is the new store. A node may start while that store is failing,
/// because the operator needs it to abort the move.
async fn has_target(pair: &Pair, current: &StoreMove) -> bool {
    let label = match pair.open_target().await {
        Ok(target) => Label::read(target.as_ref()).await,
        Err(error) => Err(error),
    };
    let is_in_progress = current.phase() != Phase::Ended;
    match label {
        Ok(Some(label)) if label.id == current.id => {
            label.side == Side::Target && (is_in_progress || label.role == Role::Current)
        }
        _ => is_in_progress && store::location(&pair.next) == current.target,
    }
}

fn needs_both(current: &StoreMove) -> String {
    format!(
        "the registry is moving between two stores, and needs both; set the driver in `storage` \
         to {} and `storage.next` to {}. If one of them is lost, {GUIDE}",
        current.source, current.target
    )
}

fn wrong_main(location: &str) -> String {
    format!(
        "outdated settings: the registry's data is in {location}; make that store the driver in \
         `storage` and remove `storage.next` ({GUIDE})"
    )
}
