//! Browser sessions and personal tokens.

use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::state::{invariant, keys};
use roadstead_cluster::metadata::{accounts, limits};
use roadstead_proto::rpc::metadata::change_account::{
    Change, CreateToken, Delete, RecordCheck, RevokeAll, SignIn,
};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ChangeAccount, Command};
use roadstead_proto::rpc::state::{Admission, Counter, Credential, Standing};

use crate::apply::machine::Machine;
use crate::apply::render;

const LEVEL_2: &str = "start 1 instance1 2\nstart 2 instance2 2\nlevel 2";

fn change(machine: &mut Machine, user: &str, change: Change) -> String {
    let action = Action::ChangeAccount(ChangeAccount {
        user: user.to_owned(),
        change: Some(change),
    });
    render::response(&machine.execute(&Command {
        action: Some(action),
        ..Command::default()
    }))
}

fn credential(id: &str) -> Option<Credential> {
    Some(Credential {
        id: id.to_owned(),
        ..Credential::default()
    })
}

fn sign_in(subject: &str, session: &str) -> Change {
    Change::SignIn(SignIn {
        subject: subject.to_owned(),
        groups: Vec::new(),
        session: credential(session),
        admission: None,
        standing: None,
    })
}

fn create(session: &str, token: &str) -> Change {
    Change::CreateToken(CreateToken {
        session_id: session.to_owned(),
        token: credential(token),
    })
}

#[test]
fn tokens_need_a_live_session_and_a_name_keeps_its_subject() {
    let mut machine = Machine::after(LEVEL_2);
    for (step, expected) in [
        (create("s1", "t1"), "refused CREDENTIAL_UNKNOWN"),
        (sign_in("one", "s1"), "done"),
        (create("s1", "t1"), "done"),
        (Change::RevokeAll(RevokeAll {}), "done"),
        (create("s1", "t2"), "refused CREDENTIAL_UNKNOWN"),
        (
            Change::RevokeToken("t1".to_owned()),
            "refused CREDENTIAL_UNKNOWN",
        ),
        (sign_in("two", "s2"), "refused IDENTITY_MISMATCH"),
        (Change::Delete(Delete {}), "done"),
        (sign_in("two", "s2"), "done"),
    ] {
        assert_eq!(
            change(&mut machine, "a", step.clone()),
            expected,
            "{step:?}"
        );
        assert_eq!(invariant::check(&machine.state).unwrap(), [""; 0]);
    }
}

#[test]
fn sessions_tokens_and_accounts_are_bounded() {
    let mut machine = Machine::after(LEVEL_2);
    for id in (0..limits::ACCOUNT_TOKENS_MAX).map(|id| id.to_string()) {
        assert_eq!(change(&mut machine, "a", sign_in("", &id)), "done");
        assert_eq!(change(&mut machine, "a", create(&id, &id)), "done");
    }
    let account = accounts::get(&machine.state, "a").unwrap().unwrap();
    assert_eq!(account.sessions.len(), limits::ACCOUNT_SESSIONS_MAX);
    machine.put(
        &keys::accounts::count(),
        &Counter {
            value: limits::ACCOUNTS_MAX,
        },
    );
    for (user, step, expected) in [
        ("a", sign_in("", "s"), "done"),
        ("a", create("s", "t"), "refused LIMIT_EXCEEDED"),
        ("b", sign_in("", "s"), "refused LIMIT_EXCEEDED"),
        ("a\0", sign_in("", "s"), "refused INVALID"),
    ] {
        assert_eq!(change(&mut machine, user, step), expected);
    }
}

fn standing(asked_at_unix_ms: u64) -> Option<Standing> {
    Some(Standing {
        asked_at_unix_ms,
        sealed_token: "t".into(),
        ..Standing::default()
    })
}

#[test]
fn a_check_needs_level_7_and_loses_against_later_changes() {
    let at_provider = |time| {
        Change::SignIn(SignIn {
            session: credential("s"),
            standing: standing(time),
            ..SignIn::default()
        })
    };
    let check = |from, to, group: &str| {
        Change::RecordCheck(RecordCheck {
            asked_at_unix_ms: from,
            standing: standing(to),
            admission: (!group.is_empty()).then(Admission::default),
            groups: vec![group.to_owned()],
        })
    };
    let mut machine = Machine::after("start 1 instance1 7\nstart 2 instance2 7\nlevel 6");
    let grace_start = keys::accounts::grace_start();
    assert!(!machine.state.has(&grace_start).unwrap());
    machine.given("level 7");
    assert!(machine.state.has(&grace_start).unwrap());
    let lost = "refused CREDENTIAL_UNKNOWN";
    for (step, expected, groups) in [
        (at_provider(1), "done", ""),
        (sign_in("", "cli"), "done", ""),
        (check(1, 2, "new"), "done", "new"),
        (check(1, 3, "other"), lost, "new"),
        (check(2, 3, ""), "done", "new"),
        (at_provider(4), "done", ""),
        (check(3, 5, "other"), lost, ""),
        (Change::RevokeAll(RevokeAll {}), "done", ""),
        (check(4, 5, "other"), lost, ""),
    ] {
        let outcome = change(&mut machine, "a", step.clone());
        let account = accounts::get(&machine.state, "a").unwrap().unwrap();
        assert_eq!(outcome, expected, "{step:?}");
        assert_eq!(account.groups.concat(), groups, "{step:?}");
    }
}

#[test]
fn an_account_of_level_2_is_adopted_once() {
    let mut machine = Machine::after(LEVEL_2);
    assert_eq!(change(&mut machine, "a", sign_in("one", "s1")), "done");
    machine.given("start 1 instance1 6\nstart 2 instance2 6\nlevel 6");
    let admission = |claim: &str| Admission {
        groups_claim: claim.to_owned(),
        ..Admission::default()
    };
    for claim in ["first", "second"] {
        assert_eq!(
            change(&mut machine, "a", Change::Adopt(admission(claim))),
            "done"
        );
        let account = accounts::get(&machine.state, "a").unwrap().unwrap();
        assert_eq!(account.admission, Some(admission("first")));
    }
}
