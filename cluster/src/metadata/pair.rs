//! A pair of sites. `docs/design/sites.md` explains the protocol.
//!
//! The primary's accounts replace the follower's in a *transfer*. What withdraws trust, and what users
//! do for themselves, also enters a *queue* at either site. A transfer applies only while both queues
//! are empty, so it cannot undo a queued change.

pub mod accounts;
mod arrivals;
pub(super) mod departures;
pub mod queue;
pub(super) mod revocations;
mod terms;
#[cfg(test)]
mod tests;

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::{Kind, TransferBasis};
use roadstead_proto::rpc::sites::change_pair::{Change, Follow};
use roadstead_proto::rpc::sites::{ChangePair, News, Pair, Position, Role, queued_change};

pub use self::departures::refusal;
pub use self::terms::lacks_revocations;
use super::accounts::resources::export::last_applied;
use super::content::activity;
use super::limits::PAIR_REPORT_MS;
use super::policies::policy;
use super::state::keys;
use super::state::moment::Moment;
use super::state::refusal::{done, refuse};
use super::state::transaction::Transaction;
use super::state::view::{Fault, View, ViewExt};

/// The user who applies what the other site sends.
pub const USER: &str = "system:site";

/// The user who applies `policy.file`, which each site has for itself.
pub const POLICY_FILE_USER: &str = "system:policy";

/// The robot as which the other site copies images. No stored robot can have this name.
pub const ROBOT: &str = "_site";

/// Returns the pair, if this site belongs to one.
pub fn get<V: View + ?Sized>(view: &V) -> Result<Option<Pair>, Fault> {
    view.row(&keys::pair::pair())
}

/// Returns the position of this site.
pub fn own(pair: &Pair) -> Position {
    pair.position.clone().unwrap_or_default()
}

/// Returns the position that the other site has reported last.
pub fn other(pair: &Pair) -> Position {
    let report = pair.other.as_ref();
    report
        .and_then(|it| it.position.clone())
        .unwrap_or_default()
}

/// Returns whether a message must be committed. Those of an idle pair rarely are.
pub fn is_news(pair: &Pair, news: &News, now_unix_ms: u64) -> bool {
    let (own, report) = (own(pair), news.report.clone().unwrap_or_default());
    news.asks_to_yield
        || report.serial > own.seen
        || report.position != Some(other(pair))
        || terms::is_restored(pair, &report)
        || own.role() != Role::Follower && pair.offered < own.version
        || now_unix_ms.abs_diff(pair.heard_at_unix_ms) >= PAIR_REPORT_MS
}

/// Returns the next version or serial.
fn after(last: u64, moment: Moment) -> u64 {
    moment.unix_ms.max(last + 1)
}

/// Records that the accounts have changed.
fn advance(position: &mut Position, moment: Moment) {
    position.version = after(position.version, moment);
    if position.unconfirmed_since_unix_ms == 0 && position.role() != Role::Follower {
        position.unconfirmed_since_unix_ms = moment.unix_ms;
    }
}

/// Returns whether this site may apply an export, or a transfer with this basis.
pub(super) fn accepts<V: View + ?Sized>(
    view: &V,
    basis: Option<&TransferBasis>,
) -> Result<bool, Fault> {
    Ok(match (get(view)?, basis) {
        (None, None) => true,
        (Some(pair), Some(basis)) => {
            let own = own(&pair);
            (own.role(), own.term) == (Role::Follower, basis.term)
                && basis.version >= pair.applying
                && basis.serial >= own.seen
                && basis.seen >= queue::serial(view)?
        }
        _ => false,
    })
}

pub(super) fn begin_transfer<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    basis: &TransferBasis,
) -> Result<(), Fault> {
    if let Some(mut pair) = get(transaction)? {
        pair.applying = basis.version;
        transaction.put(&keys::pair::pair(), &pair);
    }
    Ok(())
}

pub(super) fn change<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    command: &ChangePair,
) -> Result<Response, Fault> {
    let change = command.change.as_ref().ok_or(Fault::UnknownCommand)?;
    let pair = match (change, get(transaction)?) {
        (Change::Join(wanted), former) => Some(join(transaction, moment, former, wanted)?),
        (Change::Leave(_), former) => return leave(transaction, moment, former),
        (_, None) => None,
        (Change::Receive(news), Some(pair)) => Some(receive(transaction, moment, pair, news)?),
        (Change::Follow(part), Some(pair)) => follow(transaction, pair, part)?,
        (Change::Promote(term), Some(pair)) => promote(transaction, moment, pair, *term)?,
        (Change::RequestComparison(_), Some(mut pair)) => {
            let own = pair.position.get_or_insert_default();
            own.requested = after(own.requested, moment);
            Some(pair)
        }
        (Change::Compared(result), Some(mut pair)) => {
            let own = pair.position.get_or_insert_default();
            own.compared = result.requested;
            own.difference.clone_from(&result.difference);
            Some(pair)
        }
    };
    let Some(pair) = pair else {
        return Ok(refuse(Reason::RevisionStale));
    };
    transaction.put(&keys::pair::pair(), &pair);
    Ok(done())
}

/// No revocation is lost: a site that is paired again keeps its queue, and a new follower queues what it
/// has blocked and revoked.
fn join<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    former: Option<Pair>,
    wanted: &Pair,
) -> Result<Pair, Fault> {
    let is_first = former.is_none();
    let former = former.unwrap_or_default();
    let is_same_site = former.other_cluster_id == wanted.other_cluster_id;
    let mut position = Position {
        term: own(wanted).term,
        role: own(wanted).role,
        version: own(&former).version,
        seen: if is_same_site { own(&former).seen } else { 0 },
        ..Position::default()
    };
    advance(&mut position, moment);
    let is_follower = position.role() == Role::Follower;
    let mut pair = Pair {
        name: wanted.name.clone(),
        other_name: wanted.other_name.clone(),
        other_cluster_id: wanted.other_cluster_id.clone(),
        rule: wanted.rule.clone(),
        secret_hash: wanted.secret_hash.clone(),
        credential_id: wanted.credential_id.clone(),
        paired_at_unix_ms: moment.unix_ms,
        position: Some(position),
        offered: former.offered,
        received: former.received,
        queued: former.queued,
        ..Pair::default()
    };
    if !is_same_site {
        // The new site gets these changes with its first transfer.
        queue::trim(transaction, &mut pair, u64::MAX)?;
    }
    if is_first && is_follower {
        let policy = policy::current(transaction)?.policy.unwrap_or_default();
        let blocks = policy.blocklist.into_iter();
        let blocks = blocks.map(|it| queue::entry("", 0, queued_change::Change::Block(it)));
        let revoked = revocations::all(transaction)?
            .into_iter()
            .map(|(user, time)| {
                queue::entry(&user, 0, queued_change::Change::RevokeUntilUnixMs(time))
            });
        for change in blocks.chain(revoked) {
            queue::push(transaction, moment, &mut pair, change)?;
        }
    }
    expect_no_exports(transaction)?;
    Ok(pair)
}

fn leave<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    pair: Option<Pair>,
) -> Result<Response, Fault> {
    if let Some(mut pair) = pair {
        queue::trim(transaction, &mut pair, u64::MAX)?;
        transaction.delete(&keys::pair::pair());
        if transaction.has(&keys::resources::entry(Kind::ReplicationRule, &pair.rule))? {
            arrivals::put_resource(transaction, moment, Kind::ReplicationRule, &pair.rule, None)?;
        }
    }
    expect_no_exports(transaction)?;
    Ok(done())
}

fn expect_no_exports<V: View + ?Sized>(transaction: &mut Transaction<'_, V>) -> Result<(), Fault> {
    let mut last = last_applied(transaction)?;
    if std::mem::take(&mut last.interval_ms) > 0 {
        transaction.put(&keys::resources::applied_export(), &last);
    }
    Ok(())
}

fn receive<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    mut pair: Pair,
    news: &News,
) -> Result<Pair, Fault> {
    let report = news.report.clone().unwrap_or_default();
    let theirs = report.position.clone().unwrap_or_default();
    terms::observe(&mut pair, &theirs, news.asks_to_yield, moment.unix_ms);
    let mut own = own(&pair);
    for change in news.changes.iter().filter(|it| it.serial > own.seen) {
        arrivals::apply(transaction, moment, &pair, change)?;
    }
    if news.changes.iter().any(|it| it.serial > own.seen) {
        // A change that had no effect here must be undone at the follower.
        advance(&mut own, moment);
    }
    own.seen = own.seen.max(report.serial);
    own.requested = own.requested.max(theirs.requested);
    if terms::is_restored(&pair, &report) {
        // This site's rule cannot know that its target has lost images.
        own.requested = after(own.requested, moment);
        pair.refill = own.requested;
    }
    match own.role() {
        // Clients pull at the other site, so this one knows too little for retention.
        Role::Follower => activity::restart(transaction, moment),
        Role::Primary | Role::Yielding => pair.offered = own.version,
    }
    queue::trim(transaction, &mut pair, theirs.seen)?;
    // A restore sets the serial back, and the other site would take every transfer for outdated.
    queue::raise_serial(transaction, theirs.seen)?;
    Ok(Pair {
        position: Some(own),
        other: Some(report),
        heard_at_unix_ms: moment.unix_ms,
        ..pair
    })
}

fn follow<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    mut pair: Pair,
    part: &Follow,
) -> Result<Option<Pair>, Fault> {
    let basis = part.basis.unwrap_or_default();
    let mut users = part.accounts.keys();
    if !accepts(transaction, Some(&basis))? || !users.all(|it| keys::is_valid_part(it)) {
        return Ok(None);
    }
    for (user, theirs) in &part.accounts {
        let own = super::accounts::get(transaction, user)?.unwrap_or_default();
        super::accounts::store(transaction, user, &accounts::following(own, theirs))?;
    }
    pair.applying = basis.version;
    if part.is_last {
        let own = pair.position.get_or_insert_default();
        own.applied = basis.version;
        own.shared = own.shared.max(basis.version);
        own.warnings.clone_from(&part.warnings);
        pair.received = pair.received.max(basis.version);
    }
    Ok(Some(pair))
}

fn promote<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    mut pair: Pair,
    term: u64,
) -> Result<Option<Pair>, Fault> {
    let own = pair.position.get_or_insert_default();
    if term <= own.term {
        return Ok(None);
    }
    if own.role() == Role::Follower {
        super::accounts::restart_grace(transaction, moment)?;
        activity::restart(transaction, moment);
    }
    own.set_role(Role::Primary);
    (own.term, own.applied, own.warnings) = (term, 0, Vec::new());
    // Versions must rise across terms, even if this site's clock is behind.
    own.version = own.version.max(own.shared).max(pair.received);
    advance(own, moment);
    Ok(Some(pair))
}

/// Keeps a state that is being restored from accepting a secret that has ended since, and from
/// forgetting a revocation.
pub(super) fn carry<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    later: &dyn View,
) -> Result<(), Fault> {
    let Some(mut pair) = get(transaction)? else {
        return Ok(());
    };
    let Some(newer) = get(later)?.filter(|it| it.other_cluster_id == pair.other_cluster_id) else {
        queue::trim(transaction, &mut pair, u64::MAX)?;
        transaction.delete(&keys::pair::pair());
        return Ok(());
    };
    pair.received = pair.received.max(terms::newest_version(&newer));
    (pair.secret_hash, pair.credential_id) = (newer.secret_hash, newer.credential_id);
    queue::carry(transaction, &mut pair, later)?;
    transaction.put(&keys::pair::pair(), &pair);
    Ok(())
}
