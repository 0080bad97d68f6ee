use roadstead_proto::Algorithm;

use super::*;

const DELETES: Powers = Powers {
    deletes: true,
    replaces: true,
    forces: false,
};

const KEPT: Image = Image {
    is_kept: true,
    dropped_at: None,
};
const DROPPED: Image = Image {
    is_kept: false,
    dropped_at: Some(7),
};

fn own(since: u64) -> Option<Trace> {
    Some(Trace::Present {
        since: Some(since),
        is_copy: false,
    })
}

fn copy(since: u64) -> Option<Trace> {
    Some(Trace::Present {
        since: Some(since),
        is_copy: true,
    })
}

fn deleted(at: u64) -> Option<Trace> {
    Some(Trace::Deleted {
        at,
        by_rule: false,
        is_replaced: false,
        since: None,
    })
}

fn passed_on(at: u64) -> Option<Trace> {
    Some(Trace::Deleted {
        at,
        by_rule: true,
        is_replaced: false,
        since: None,
    })
}

fn removed(is_clean_up: bool) -> Option<Trace> {
    Some(Trace::Removed { at: 5, is_clean_up })
}

#[test]
fn each_pair_of_traces_has_its_action() {
    use Action::{Copy, Delete, Ignore, Keep, Leave, LeaveOut, Restore};
    for (source, target, expected) in [
        (own(1), copy(0), Leave),
        (own(1), None, Copy),
        (own(1), removed(true), Copy),
        (own(1), Some(Trace::Omitted), Copy),
        (own(9), deleted(5), LeaveOut),
        (own(1), passed_on(5), LeaveOut),
        (own(9), passed_on(5), Copy),
        (deleted(5), own(1), Delete),
        (deleted(5), copy(9), Delete),
        (deleted(5), own(9), Keep(Reason::Newer)),
        (passed_on(5), copy(0), Delete),
        (passed_on(5), copy(9), Keep(Reason::Newer)),
        (None, copy(0), Keep(Reason::NoRecord)),
        (Some(Trace::Omitted), own(1), Keep(Reason::NoRecord)),
        (removed(true), copy(0), Keep(Reason::ImageStays)),
        (removed(true), passed_on(6), Restore),
        (
            removed(true),
            passed_on(9).map(|it| it.after(copy(7).unwrap())),
            Ignore,
        ),
        (removed(false), passed_on(6), Ignore),
        (removed(true), deleted(6), Ignore),
    ] {
        let action = decide(source, target, KEPT, DELETES);
        assert_eq!(action, expected, "{source:?} {target:?}");
    }
}

#[test]
fn an_attachment_follows_an_image_that_the_target_has_dropped() {
    assert_eq!(
        decide(removed(true), copy(6), DROPPED, DELETES),
        Action::Delete
    );
    let action = decide(removed(true), passed_on(6), DROPPED, DELETES);
    assert_eq!(action, Action::Ignore);
}

#[test]
fn two_rules_do_not_fight_over_an_image_that_the_target_has_dropped() {
    assert_eq!(
        decide(deleted(5), copy(0), DROPPED, DELETES),
        Action::Delete
    );
    assert_eq!(
        decide(deleted(5), copy(9), DROPPED, DELETES),
        Action::Keep(Reason::Newer)
    );
}

#[test]
fn a_rule_that_does_not_delete_still_copies_a_replacement() {
    let may = Powers {
        deletes: false,
        ..DELETES
    };
    let replaced = Trace::Deleted {
        at: 5,
        by_rule: false,
        is_replaced: true,
        since: None,
    };
    assert_eq!(decide(Some(replaced), copy(0), KEPT, may), Action::Delete);
    assert_eq!(
        decide(deleted(5), copy(0), KEPT, may),
        Action::Keep(Reason::MayNotDelete)
    );
}

#[test]
fn only_a_copy_that_may_delete_removes_or_restores() {
    let may = Powers::default();
    let kept = Action::Keep(Reason::MayNotDelete);
    assert_eq!(decide(deleted(5), copy(0), KEPT, may), kept);
    assert_eq!(
        decide(removed(true), passed_on(6), KEPT, may),
        Action::Ignore
    );
}

#[test]
fn a_list_that_cannot_be_read_covers_the_signatures_of_its_time() {
    let mut source = Side {
        digest: Some(Algorithm::Sha256.digest(b"longer")),
        ..Side::default()
    };
    for (key, trace) in [("old", own(1)), ("new", own(9))] {
        source.history.traces.insert(key.to_owned(), trace.unwrap());
    }
    let mut target = Side::default();
    target.history.unread = deleted(5);
    let plan = Plan::of(&source, &target, DELETES);
    assert_eq!(plan.action("old"), Some(Action::LeaveOut));
    assert_eq!(plan.action("new"), Some(Action::Copy));
}

#[test]
fn what_the_source_deletes_during_a_copy_undoes_no_deletion() {
    let digest = Algorithm::Sha256.digest(b"signature");
    let history = |trace: Option<Trace>| History {
        traces: BTreeMap::from_iter(trace.map(|it| (digest.to_string(), it))),
        ..History::default()
    };
    for (source, target, expected) in [
        (deleted(9), deleted(5), Action::LeaveOut),
        (deleted(9), passed_on(5), Action::LeaveOut),
        (removed(false), passed_on(5), Action::LeaveOut),
        (own(9), passed_on(5), Action::Copy),
        (None, None, Action::Copy),
    ] {
        let ours = Side::offering(&digest, None, history(source));
        let theirs = Side::new(None, None, history(target));
        let action = Plan::of(&ours, &theirs, Powers::default()).action(digest.as_str());
        assert_eq!(action, Some(expected), "{source:?} {target:?}");
    }
}
