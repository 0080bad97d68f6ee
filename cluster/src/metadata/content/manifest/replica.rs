//! Decides what a replicated push changes, and which times and rules it records.

use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::state::Tag;
use roadstead_proto::rpc::state::trash_record::Cause;

use super::set_tag;
use crate::metadata::limits::PULL_RULES_PER_ROW;
use crate::metadata::recovery::{deleted, trash};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View};
use crate::metadata::state::{keys, read};

/// Returns the time of a replicated tag, unless the copy is forced.
pub(super) fn tag_time(put: &PutManifest, moment: Moment) -> Option<u64> {
    let unix_ms = put.replica_unix_ms.filter(|it| *it != u64::MAX)?;
    Some(deleted::plausible(unix_ms, moment))
}

/// Returns whether a replicated push contains nothing newer. Such a push emits no event, which ends
/// any loop between sites. Equal times are ordered by digest, so that all sites choose the same
/// value.
pub(super) fn is_superseded<V: View + ?Sized>(
    view: &V,
    put: &PutManifest,
    is_stored: bool,
) -> Result<bool, Fault> {
    let Some(unix_ms) = put.replica_unix_ms else {
        return Ok(false);
    };
    let wins = |row: Tag| {
        row.digest == put.digest || (row.updated_at_unix_ms, &row.digest) > (unix_ms, &put.digest)
    };
    for tag in &put.tags {
        if !read::tag(view, &put.repository, tag)?.is_some_and(wins) {
            return Ok(false);
        }
    }
    Ok(is_stored || !put.tags.is_empty())
}

/// Applies a later push time to tags that already have the digest. If the earlier time was known,
/// the image was pushed again, so it also arrives again and other sites must learn of it.
pub(super) fn update_push_time<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    put: &PutManifest,
) -> Result<(), Fault> {
    let time = put.origin_unix_ms.min(moment.unix_ms);
    for tag in &put.tags {
        let row = read::tag(transaction, &put.repository, tag)?;
        let Some(mut row) = row.filter(|row| row.digest == put.digest) else {
            continue;
        };
        let earlier = crate::retention::push_time(&row);
        if time <= earlier.unwrap_or(0) {
            continue;
        }
        row.origin_unix_ms = Some(time);
        if earlier.is_some() {
            row.updated_at_unix_ms = row.updated_at_unix_ms.max(time);
            row.pushed_at_ms = Some(moment.now_ms);
            row.arrived_unix_ms = moment.unix_ms;
            set_tag(transaction, moment, &put.repository, tag, &row)?;
        } else {
            transaction.put(&keys::tag(&put.repository, tag), &row);
        }
    }
    Ok(())
}

/// Records the proposing pull rule in a replicated referrer, and in the replicated tags that already
/// have the digest.
pub(super) fn add_pull_rule<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    put: &PutManifest,
) -> Result<(), Fault> {
    let Some(rule) = transaction.pull_rule.clone() else {
        return Ok(());
    };
    let add = |rules: &mut Vec<String>| {
        let is_new = !rules.contains(&rule);
        if is_new {
            rules.insert(0, rule.clone());
            rules.truncate(PULL_RULES_PER_ROW);
        }
        is_new
    };
    if let Some(mut row) = read::manifest(transaction, &put.repository, &put.digest)?
        && row.has_pull_rules
        && add(&mut row.pull_rules)
    {
        transaction.put(&keys::manifest(&put.repository, &put.digest), &row);
    }
    for tag in &put.tags {
        if let Some(mut row) = read::tag(transaction, &put.repository, tag)?
            && row.digest == put.digest
            && row.has_pull_rules
            && add(&mut row.pull_rules)
        {
            transaction.put(&keys::tag(&put.repository, tag), &row);
        }
    }
    Ok(())
}

/// Returns whether a referrer is in the trash because a rule deleted it, or without its subject.
pub(super) fn undoes_revocation(view: &dyn View, put: &PutManifest) -> Result<bool, Fault> {
    let Some(removal) = trash::removal_of(view, &put.repository, &put.digest)? else {
        return Ok(false);
    };
    let subject = read::manifest(view, &put.repository, &put.subject)?;
    Ok(removal.cause() == Cause::Replication
        || subject.is_some_and(|row| row.pushed_at_unix_ms <= removal.at_unix_ms))
}
