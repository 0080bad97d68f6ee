//! Decides what a site's role becomes when it hears from the other site.

use roadstead_proto::rpc::sites::{Pair, Position, Report, Role};

/// Returns the highest version whose revocations this site has.
pub(super) fn newest_version(pair: &Pair) -> u64 {
    pair.offered.max(pair.received)
}

/// Returns whether this site was restored without changes that both sites had, and that may have been
/// revocations.
pub fn lacks_revocations(pair: &Pair, theirs: &Position) -> bool {
    theirs.shared > newest_version(pair)
}

/// Updates a site for the other's position. It never makes a site the primary.
pub(super) fn observe(pair: &mut Pair, theirs: &Position, asks_to_yield: bool, unix_ms: u64) {
    let confirmed = super::other(pair).applied;
    let is_outdated = lacks_revocations(pair, theirs);
    let own = pair.position.get_or_insert_default();
    own.shared = own.shared.max(theirs.applied);
    if theirs.term > own.term {
        // A successor reports no applied version, but a yielding site has sent it everything.
        if own.role() == Role::Primary && pair.last_reserved > confirmed {
            pair.overwritten_at_unix_ms = unix_ms;
        }
        own.term = theirs.term;
        step_down(own);
        (pair.applying, pair.last_reserved) = (0, 0);
    } else if is_outdated && own.role() != Role::Follower {
        // Its transfer would undo the revocations, even if it was promoted while the other site was silent.
        step_down(own);
    } else if theirs.term == own.term
        && own.role() != Role::Follower
        && theirs.role() == Role::Follower
    {
        if theirs.applied > pair.offered {
            // This site was restored or rolled back, and must not rewind the other.
            step_down(own);
        } else if theirs.applied == own.version {
            own.unconfirmed_since_unix_ms = 0;
        } else {
            // A version is also a time, up to which the follower has every change.
            own.unconfirmed_since_unix_ms = own.unconfirmed_since_unix_ms.max(theirs.applied);
        }
        if asks_to_yield && own.role() == Role::Primary {
            own.set_role(Role::Yielding);
        }
    }
}

/// Returns whether the other site may have lost state since its last report.
pub(super) fn is_restored(pair: &Pair, report: &Report) -> bool {
    let Some(last) = &pair.other else {
        return false;
    };
    // A rollback keeps the incarnation, but is an obstacle until it is verified.
    last.incarnation != report.incarnation || last.obstacle != report.obstacle
}

fn step_down(own: &mut Position) {
    own.set_role(Role::Follower);
    (own.applied, own.unconfirmed_since_unix_ms) = (0, 0);
}
