//! Keeps replication from bringing back the tags that retention removed.

use roadstead_proto::rpc::policy::RetentionRule;
use roadstead_proto::rpc::state::Event;
use roadstead_proto::rpc::state::event::Kind;

use super::{Ranking, groups, is_pinned, push_time};
use crate::metadata::accounts::resources;
use crate::metadata::limits::ROWS_PER_SCAN;
use crate::metadata::policies::policy;
use crate::metadata::policies::retention::attached_to;
use crate::metadata::state::keys;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, View, events};
use crate::unix_ms;

/// The user to whom removals by retention are attributed.
pub const USER: &str = "system:retention";

/// Returns whether retention caused an event.
pub fn caused(event: &Event) -> bool {
    event.caller.as_ref().is_some_and(|it| it.user == USER)
}

/// Returns whether retention removed this exact push of a tag, and no rule would keep it now.
/// `pushed_unix_ms` is the push time, if known.
///
/// The check relies on the tag history. After the history is trimmed, the tag is copied and removed
/// once more.
pub fn has_expired(
    view: &dyn View,
    repository: &str,
    tag: &str,
    digest: &str,
    pushed_unix_ms: Option<u64>,
) -> Result<bool, Fault> {
    let Some(removal) = removal(view, repository, tag)? else {
        return Ok(false);
    };
    if removal.previous_digest != digest || pushed_unix_ms > Some(removal.at_unix_ms) {
        return Ok(false);
    }
    let global = policy::current(view)?;
    let projects = resources::policies(view, repository)?;
    // Only a later policy can have a longer window, so copying and expiring cannot alternate.
    let has_later_policy =
        global.applied_at_unix_ms.max(projects.changed_at_unix_ms()) > removal.at_unix_ms;
    let mut document = global.policy.unwrap_or_default();
    projects.add_to(&mut document);
    let mut rules = groups(&document, repository);
    rules.retain(|rule| rule.selector().selects(tag));
    let immutability = policy::immutability(view, repository)?;
    for rule in &rules {
        if is_pinned(rule, &immutability, tag)
            || has_later_policy && is_within_window(view, rule, &removal, pushed_unix_ms)?
            || has_free_slot(view, rule, &removal, pushed_unix_ms)?
        {
            return Ok(false);
        }
    }
    Ok(!rules.is_empty())
}

/// Returns the last change of a tag, if it is a removal by retention.
fn removal(view: &dyn View, repository: &str, tag: &str) -> Result<Option<Event>, Fault> {
    let last = events::tag_history(view, repository, tag, u64::MAX, 1)?.pop();
    Ok(last.filter(|it| it.kind() == Kind::TagDelete && caused(it)))
}

/// Returns whether `pushedwithin` would still keep a removed tag. The window starts at the tag's
/// arrival. The push time stands in for an arrival that the history does not show.
fn is_within_window(
    view: &dyn View,
    rule: &RetentionRule,
    removed: &Event,
    pushed_unix_ms: Option<u64>,
) -> Result<bool, Fault> {
    let earlier =
        events::tag_history(view, &removed.repository, &removed.tag, removed.sequence, 1)?;
    let arrived_unix_ms = earlier.first().map(|arrival| arrival.at_unix_ms);
    let start = arrived_unix_ms.max(pushed_unix_ms);
    Ok(start.is_some_and(|start| unix_ms().saturating_sub(start) < rule.keep_pushed_within_ms))
}

/// Returns whether `last` would keep a removed tag of this push time. Retention removes the oldest
/// tag first, so the tags that it removed later have the first claim to a slot.
fn has_free_slot(
    view: &dyn View,
    rule: &RetentionRule,
    removed: &Event,
    pushed_unix_ms: Option<u64>,
) -> Result<bool, Fault> {
    if rule.keep_last == 0 {
        return Ok(false);
    }
    let repository = removed.repository.as_str();
    let rivals = Ranking::of(rule).rivals(&removed.tag, pushed_unix_ms.unwrap_or(0));
    let Some(mut rivals) = rivals else {
        return Ok(true);
    };
    let is_rival = |tag: &str, digest: &str| {
        attached_to(tag).is_none() && !(rule.counts_images && digest == removed.previous_digest)
    };
    let (tags, mut from) = (keys::tags(repository), Vec::new());
    loop {
        let page = view.rows(&tags, &from, ROWS_PER_SCAN)?;
        let Some((last, _)) = page.last() else { break };
        from = keys::after(last);
        for (key, row) in &page {
            let tag = keys::last_part(key);
            // Every tag is newer than a removed one of unknown push time.
            let time = push_time(row).unwrap_or(u64::from(pushed_unix_ms.is_none()));
            if is_rival(&tag, &row.digest) && rivals.add(&tag, &row.digest, time) {
                return Ok(false);
            }
        }
    }
    if !rivals.leave_a_slot() {
        return Ok(false);
    }
    // Later tags usually have later names, so the first search ends soon.
    let changes = keys::repository_tag_changes(repository);
    for mut from in [
        keys::tag_changes(repository, &removed.tag).bytes().to_vec(),
        Vec::new(),
    ] {
        loop {
            let page = view.keys(&changes, &from, ROWS_PER_SCAN)?;
            let Some(last) = page.last() else { break };
            from = keys::after(last);
            for key in page
                .iter()
                .filter(|it| keys::tag_change_sequence(it) > removed.sequence)
            {
                let tag = keys::changed_tag(key);
                if let Some(later) = removal(view, repository, &tag)?
                    && is_rival(&tag, &later.previous_digest)
                    && rivals.add(&tag, &later.previous_digest, u64::MAX)
                {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}
