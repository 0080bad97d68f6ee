//! The entry point of the state machine, which dispatches each command to its handler.

pub(crate) mod command_level;
mod request;

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{Command, Response};
use roadstead_proto::rpc::state::Clock;

use super::accounts::{robot, signing_key};
use super::content::{activity, blob, deletion, import, manifest, repository, upload};
use super::policies::scans::commands as scans;
use super::policies::{in_use, policy, retention, usage};
use super::recovery::trash;
use super::state::moment::Moment;
use super::state::refusal::refuse;
use super::state::transaction::Transaction;
use super::state::view::{Fault, View, ViewExt};
use super::state::{keys, read};
use super::upkeep::{collection, forced, membership};
use super::{accounts, events, level, pair};

/// Applies one command. The outcome depends only on the state and the command.
///
/// # Errors
/// Returns a [`Fault`] if the state is unreadable or corrupt, or the command is unknown. The node
/// must then stop without writing the transaction.
pub fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    command: &Command,
) -> Result<Response, Fault> {
    let Some(action) = &command.action else {
        return Err(Fault::UnknownCommand);
    };
    if !has_level(transaction, command_level::required_by(action))? {
        return Ok(refuse(Reason::FeatureLevel));
    }
    let moment = advance_clock(transaction, command)?;
    let user = command.caller.as_ref().map(|caller| caller.user.clone());
    (transaction.user, transaction.removal) = (user.unwrap_or_default(), None);
    (transaction.cause, transaction.forwarded) = (None, None);
    transaction.pull_rule = command.caller.as_ref().and_then(|caller| {
        let name = caller
            .credential
            .strip_prefix(manifest::PULL_RULE_CREDENTIAL);
        name.map(str::to_owned)
    });
    transaction.is_repair = command
        .caller
        .as_ref()
        .is_some_and(|it| it.credential == upload::REPAIR_CREDENTIAL);
    transaction.step_items = command.step_items;
    let response = execute_once(transaction, moment, command, action)?;
    events::append(transaction, moment, command.caller.as_deref())?;
    // Members on an older release would not write these rows, and the replicas would diverge.
    let written = transaction.take_written_level();
    if !has_level(transaction, written)? {
        return Err(Fault::Corrupt(format!(
            "a command changed a table of feature level {written} before that level was enabled"
        )));
    }
    Ok(response)
}

fn has_level<V: View + ?Sized>(view: &V, required: u64) -> Result<bool, Fault> {
    Ok(required <= level::BASE || required <= read::feature_level(view)?)
}

/// Executes a command, or returns the recorded response if it is a retry.
fn execute_once<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    command: &Command,
    action: &Action,
) -> Result<Response, Fault> {
    let Some(origin) = &command.origin else {
        return execute(transaction, moment, action);
    };
    if let Some(recorded) = request::admit(transaction, origin)? {
        return Ok(recorded);
    }
    let response = execute(transaction, moment, action)?;
    request::remember(transaction, origin, &response);
    Ok(response)
}

fn execute<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    action: &Action,
) -> Result<Response, Fault> {
    pair::departures::observe(transaction, moment, action, |transaction| {
        dispatch(transaction, moment, action)
    })
}

fn dispatch<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    action: &Action,
) -> Result<Response, Fault> {
    match action {
        Action::FoundCluster(bootstrap) => membership::bootstrap(transaction, bootstrap),
        Action::AdmitNode(admit) => membership::admit_node(transaction, admit),
        Action::RemoveNode(remove) => membership::remove_node(transaction, remove.node),
        Action::StartNode(start) => membership::start_node(transaction, start),
        Action::RestoreCluster(restore) => membership::restore(transaction, restore),
        Action::ConfirmVerified(confirm) => {
            membership::confirm_verified(transaction, confirm, moment)
        }
        Action::ConfirmMarker(confirm) => membership::confirm_marker(transaction, confirm),
        Action::ChangeSettings(change) => membership::change_settings(transaction, change),
        Action::RaiseFeatureLevel(raise) => {
            membership::raise_feature_level(transaction, moment, raise)
        }

        Action::BeginUpload(begin) => upload::begin(transaction, moment, begin),
        Action::CheckpointUpload(at) => upload::checkpoint(transaction, moment, at),
        Action::ReleaseUpload(release) => upload::release(transaction, moment, release),
        Action::ClaimUpload(claim) => upload::claim(transaction, moment, claim),
        Action::CommitUpload(commit) => upload::commit(transaction, moment, commit),
        Action::CancelUpload(cancel) => upload::cancel(transaction, moment, cancel),

        Action::MountBlob(mount) => blob::mount(transaction, moment, mount),
        Action::DeleteBlob(delete) => blob::delete(transaction, moment, delete),
        Action::RenewHold(renew) => blob::renew_hold(transaction, moment, renew),
        Action::MarkDamaged(mark) => blob::mark_damaged(transaction, mark),

        Action::PutManifest(put) => manifest::put(transaction, moment, put),
        Action::DeleteManifest(delete) => deletion::delete_manifest(transaction, moment, delete),
        Action::ContinueDeletion(step) => deletion::resume(transaction, moment, step),
        Action::DeleteTag(delete) => manifest::delete_tag(transaction, moment, delete),
        Action::DeleteRepository(delete) => repository::delete(transaction, moment, delete),
        Action::SetDescription(set) => super::content::description::set(transaction, moment, set),

        Action::Condemn(condemn) => collection::condemn(transaction, moment, condemn),
        Action::ForceCondemn(force) => forced::condemn(transaction, moment, force),
        Action::ForceExpireManifests(force) => forced::expire_manifests(transaction, moment, force),
        Action::Forget(forget) => collection::forget(transaction, forget),
        Action::ExpireUploads(expire) => collection::expire_uploads(transaction, moment, expire),
        Action::ExpireManifests(expire) => {
            collection::expire_manifests(transaction, moment, expire)
        }

        Action::CreateRobot(create) => robot::create(transaction, moment, create),
        Action::RotateRobot(rotate) => robot::rotate(transaction, rotate),
        Action::RevokeRobot(revoke) => robot::revoke(transaction, revoke),
        Action::PublishSigningKey(publish) => signing_key::publish(transaction, publish),
        Action::RecordUse(used) => super::accounts::last_use::record(transaction, moment, used),
        Action::ChangeAccount(change)
            if super::accounts::pushes::is_revocation(transaction, change)? =>
        {
            Ok(super::accounts::pushes::revoke(
                transaction,
                moment,
                &change.user,
            ))
        }
        Action::ChangeAccount(change) => accounts::change(transaction, change),
        Action::ChangeResources(change) => {
            super::accounts::resources::change::apply(transaction, moment, change)
        }
        Action::CopyAccounts(copy) => {
            super::accounts::resources::export::apply(transaction, moment, copy)
        }
        Action::ChangePair(change) => pair::change(transaction, moment, change),

        Action::OpenCursor(open) => events::open_cursor(transaction, &open.name),
        Action::AdvanceCursor(advance) => events::advance_cursor(transaction, advance),
        Action::AdvanceCursors(batch) => events::advance_cursors(transaction, &batch.cursors),
        Action::RecordComparison(record) => events::record_comparison(transaction, record),
        Action::DeleteCursor(delete) => events::delete_cursor(transaction, &delete.name),
        Action::RecordDeliveries(record) => super::events::deliveries::record(transaction, record),
        Action::RecordNotice(notice) => super::events::notices::record(transaction, notice),
        Action::TrimEvents(trim) => events::trim(transaction, trim),
        Action::EvictEvents(evict) => events::evict(transaction, evict),
        Action::RecordAdminCall(call) => Ok(events::record_admin_call(transaction, call)),
        Action::SetTag(set) => manifest::tag_undamaged(transaction, moment, set),

        Action::AdvanceImport(advance) => import::advance(transaction, advance),
        Action::ImportEntries(batch) => import::entries(transaction, moment, batch),
        Action::ReleaseImported(release) => import::release(transaction, moment, release),
        Action::ChangeMove(change) => {
            super::upkeep::store_move::change(transaction, moment, change)
        }

        Action::LeaseScan(request) => scans::lease(transaction, moment, request),
        Action::RenewScan(renew) => scans::renew(transaction, moment, renew),
        Action::FinishScan(finish) => scans::finish(transaction, moment, finish),
        Action::RequestScans(request) => scans::request(transaction, moment, request),

        Action::SetPolicy(document) => policy::set(transaction, moment, document),
        Action::RecordSighting(sighting) => {
            super::content::sightings::record(transaction, sighting)
        }
        Action::RecordRefusal(record) => manifest::record_refusal(transaction, record),
        Action::RecordPush(push) => super::accounts::pushes::record(transaction, moment, push),
        Action::RecordPulls(pulls) => activity::record_pulls(transaction, moment, pulls),
        Action::RecordTraffic(batch) => super::policies::traffic::record(transaction, batch),
        Action::RecordSizes(sizes) => super::policies::traffic::sizes::record(transaction, sizes),
        Action::ApplyRetention(plan) => retention::apply(transaction, moment, plan),
        Action::BackfillUsage(_) => usage::backfill::step(transaction),
        Action::RestoreTrash(items) => trash::restore::apply(transaction, moment, items),
        Action::PurgeTrash(items) => trash::destroy::purge(transaction, moment, items),
        Action::ExpireTrash(expire) => trash::destroy::expire(transaction, moment, expire),
        Action::RenewTrash(items) => trash::renew::apply(transaction, moment, items),
        Action::AcceptRestore(_) => Ok(super::recovery::carry::accept_review(transaction)),
        Action::DeleteLastBlob(delete) => blob::delete_last(transaction, moment, delete),
        Action::RecordScrub(progress) => Ok(super::upkeep::scrub::record(transaction, progress)),
        Action::ChangeInUse(change) => in_use::change(transaction, moment, change),
    }
}

/// Advances cluster time to the command's timestamp. Cluster time never decreases, even if a new
/// leader's clock is behind.
fn advance_clock<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    command: &Command,
) -> Result<Moment, Fault> {
    let last = transaction.row(&keys::clock())?.unwrap_or_default();
    if command.now_ms > last.now_ms {
        transaction.put(
            &keys::clock(),
            &Clock {
                now_ms: command.now_ms,
            },
        );
    }
    Ok(Moment {
        now_ms: command.now_ms.max(last.now_ms),
        unix_ms: command.unix_ms,
    })
}
