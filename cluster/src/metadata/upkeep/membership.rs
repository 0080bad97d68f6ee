//! Commands for the cluster itself: bootstrap, membership and settings.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    AdmitNode, Admitted, ChangeSettings, ConfirmMarker, ConfirmVerified, FoundCluster,
    RaiseFeatureLevel, Response, RestoreCluster, StartNode, Started,
};
use roadstead_proto::rpc::state::{Member, Settings};

use crate::metadata::accounts::signing_key;
use crate::metadata::level;
use crate::metadata::policies::usage;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{done, refuse, respond};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// The ID of the node that bootstraps a cluster.
const BOOTSTRAP_NODE_ID: u64 = 1;

/// Bootstraps the cluster. This is the first command; a repeat with the same cluster ID is a retry.
pub(in crate::metadata) fn bootstrap<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    bootstrap: &FoundCluster,
) -> Result<Response, Fault> {
    match transaction.row(&keys::settings())? {
        Some(settings) if settings.cluster_id == bootstrap.cluster_id => Ok(done()),
        Some(_) => Ok(refuse(Reason::IdentityMismatch)),
        None => {
            let settings = Settings {
                cluster_id: bootstrap.cluster_id.clone(),
                incarnation: 1,
                marker_written: false,
                feature_level: bootstrap.feature_level,
                grace_ms: bootstrap.grace_ms,
                ..Settings::default()
            };
            transaction.put(&keys::settings(), &settings);
            Ok(done())
        }
    }
}

/// Assigns a new node an ID that has never been used. The bootstrap node has the first ID.
pub(in crate::metadata) fn admit_node<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    admit: &AdmitNode,
) -> Result<Response, Fault> {
    let level = transaction
        .row(&keys::settings())?
        .unwrap_or_default()
        .feature_level;
    if admit.feature_level_max < level {
        return Ok(refuse(Reason::FeatureLevel));
    }
    let mut highest = BOOTSTRAP_NODE_ID;
    for (node, member) in read::members(transaction)? {
        if member.instance == admit.instance {
            return Ok(if member.removed {
                refuse(Reason::IdentityMismatch)
            } else {
                respond(Outcome::Admitted(Admitted { node }))
            });
        }
        if !member.removed && member.address == admit.address {
            // Two data directories cannot share an address, so the old member must be removed
            // first.
            return Ok(refuse(Reason::IdentityMismatch));
        }
        highest = highest.max(node);
    }
    let node = highest + 1;
    let member = Member {
        instance: admit.instance.clone(),
        address: admit.address.clone(),
        feature_level_max: admit.feature_level_max,
        version: admit.version.clone(),
        ..Member::default()
    };
    transaction.put(&keys::member(node), &member);
    Ok(respond(Outcome::Admitted(Admitted { node })))
}

/// Marks a member as removed. From then on, commands with its origin are refused, no peer responds
/// to it, and its address can be reused. Its pending upload commands are fenced by upload epochs.
pub(in crate::metadata) fn remove_node<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    node: u64,
) -> Result<Response, Fault> {
    let key = keys::member(node);
    let Some(member) = transaction.row(&key)? else {
        return Ok(refuse(Reason::IdentityMismatch));
    };
    let removed = Member {
        removed: true,
        ..member
    };
    transaction.put(&key, &removed);
    signing_key::remove(transaction, node)?;
    Ok(done())
}

/// Starts a new incarnation of the cluster from a backup, and removes all previous members.
pub(in crate::metadata) fn restore<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    restore: &RestoreCluster,
) -> Result<Response, Fault> {
    let mut settings = transaction.row(&keys::settings())?.unwrap_or_default();
    if settings.cluster_id != restore.cluster_id || restore.incarnation < settings.incarnation {
        return Ok(refuse(Reason::IdentityMismatch));
    }
    if settings.incarnation == restore.incarnation {
        // A retry must not remove the members that have joined since.
        return Ok(done());
    }
    if transaction.row(&keys::member(restore.node))?.is_some() {
        return Ok(refuse(Reason::IdentityMismatch));
    }
    settings.incarnation = restore.incarnation;
    settings.marker_written = false;
    (settings.verify_due, settings.outruns) = (true, 0);
    transaction.put(&keys::settings(), &settings);
    for (node, member) in read::members(transaction)? {
        let removed = Member {
            removed: true,
            ..member
        };
        transaction.put(&keys::member(node), &removed);
        signing_key::remove(transaction, node)?;
    }
    // Register the restored node before its first start, so that no other node gets its ID.
    let member = Member {
        instance: restore.instance.clone(),
        address: restore.address.clone(),
        ..Member::default()
    };
    transaction.put(&keys::member(restore.node), &member);
    Ok(done())
}

/// Records that the store was verified against the metadata, which allows deletions to resume.
/// Refuses the command if another divergence was detected since the verification began.
pub(in crate::metadata) fn confirm_verified<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    confirm: &ConfirmVerified,
    moment: Moment,
) -> Result<Response, Fault> {
    let mut settings = transaction.row(&keys::settings())?.unwrap_or_default();
    if settings.outruns != confirm.outruns {
        return Ok(refuse(Reason::Outrun));
    }
    settings.verify_due = false;
    settings.verified_ms = moment.now_ms;
    transaction.put(&keys::settings(), &settings);
    Ok(done())
}

/// Records the start of a node and increments its boot number. From then on, commands with an
/// earlier boot in their origin are refused. Pending upload commands of earlier boots are fenced by
/// upload epochs.
pub(in crate::metadata) fn start_node<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    start: &StartNode,
) -> Result<Response, Fault> {
    let level = transaction
        .row(&keys::settings())?
        .unwrap_or_default()
        .feature_level;
    if start.feature_level_max < level {
        return Ok(refuse(Reason::FeatureLevel));
    }
    let key = keys::member(start.node);
    let former = transaction.row(&key)?;
    let is_mismatch = |former: &Member| former.removed || former.instance != start.instance;
    if former.as_ref().is_some_and(is_mismatch) {
        return Ok(refuse(Reason::IdentityMismatch));
    }
    let former = former.unwrap_or_default();
    let boot = former.boot + 1;
    let member = Member {
        instance: start.instance.clone(),
        address: start.address.clone(),
        boot,
        lowest_serial: 0,
        feature_level_max: start.feature_level_max,
        version: start.version.clone(),
        removed: false,
        dropped_boot: former.dropped_boot,
        dropped_serial: former.dropped_serial,
    };
    transaction.put(&key, &member);
    Ok(respond(Outcome::Started(Started { boot })))
}

/// Records that the marker was written. From then on, a missing marker raises an alarm.
pub(in crate::metadata) fn confirm_marker<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    confirm: &ConfirmMarker,
) -> Result<Response, Fault> {
    let mut settings = transaction.row(&keys::settings())?.unwrap_or_default();
    if settings.cluster_id != confirm.cluster_id || settings.incarnation != confirm.incarnation {
        return Ok(refuse(Reason::IdentityMismatch));
    }
    settings.marker_written = true;
    transaction.put(&keys::settings(), &settings);
    Ok(done())
}

/// Changes the settings that the command specifies, and leaves the others unchanged.
pub(in crate::metadata) fn change_settings<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    change: &ChangeSettings,
) -> Result<Response, Fault> {
    let mut settings = transaction.row(&keys::settings())?.unwrap_or_default();
    if let Some(grace_ms) = change.grace_ms {
        settings.grace_ms = grace_ms;
    }
    if let Some(reading_delay_ms) = change.reading_delay_ms {
        settings.reading_delay_ms = Some(reading_delay_ms);
    }
    if let Some(backup_retention_ms) = change.backup_retention_ms {
        settings.backup_retention_ms = backup_retention_ms;
    }
    settings.trash_ms = change.trash_ms.or(settings.trash_ms);
    if change.outrun {
        settings.verify_due = true;
        settings.outruns += 1;
    }
    // The counter never decreases, because a command from a former leader may arrive late.
    settings.heartbeat = settings.heartbeat.max(change.heartbeat.unwrap_or_default());
    if let Some(upload_age_ms) = change.upload_age_ms {
        settings.upload_age_ms = Some(upload_age_ms);
    }
    if let Some(untagged) = &change.untagged {
        settings.untagged = Some(untagged.clone());
    }
    if let Some(collection_paused) = change.collection_paused {
        settings.collection_paused = collection_paused;
    }
    transaction.put(&keys::settings(), &settings);
    Ok(done())
}

/// Raises the feature level if every current member supports the new level.
pub(in crate::metadata) fn raise_feature_level<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    raise: &RaiseFeatureLevel,
) -> Result<Response, Fault> {
    let settings = transaction.row(&keys::settings())?.unwrap_or_default();
    if raise.level < settings.feature_level {
        return Ok(refuse(Reason::FeatureLevel));
    }
    let members = read::members(transaction)?;
    let can_apply = |member: &Member| member.removed || member.feature_level_max >= raise.level;
    if !members.iter().all(|(_, member)| can_apply(member)) {
        return Ok(refuse(Reason::FeatureLevel));
    }
    set_feature_level(transaction, moment, settings, raise.level)?;
    Ok(done())
}

/// Stores a higher feature level, and starts the background work of the levels that it passes.
pub(in crate::metadata) fn set_feature_level<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    mut settings: Settings,
    raised: u64,
) -> Result<(), Fault> {
    let former = std::mem::replace(&mut settings.feature_level, raised);
    let is_reached = |level| former < level && raised >= level;
    if is_reached(level::POLICIES) {
        usage::backfill::begin(transaction, moment)?;
    }
    transaction.put(&keys::settings(), &settings);
    if is_reached(level::SHARED_SCANS) || is_reached(level::INVENTORIES) {
        crate::metadata::policies::scans::queue::raised(transaction, moment)?;
    }
    if is_reached(level::DELETED_ROWS) {
        crate::metadata::recovery::deleted::raised(transaction)?;
    }
    if is_reached(level::PROVIDER_CHECKS) {
        crate::metadata::accounts::restart_grace(transaction, moment)?;
    }
    Ok(())
}
