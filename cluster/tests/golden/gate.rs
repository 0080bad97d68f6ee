//! The policy sections, command and rows of the pull gate.

use expect_test::expect;
use prost::Message;
use roadstead_cluster::metadata::content::sightings;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::policy::{
    Allowance, BlockRule, MinimumAgeRule, Policy, RecordRefusal, RecordSighting, ScopedAllowance,
    VulnerabilityRule,
};
use roadstead_proto::rpc::state::Counter;

use crate::golden::{encoded, hex};

pub(crate) fn sighting(repository: &str, kept_until_unix_ms: u64) -> Action {
    Action::RecordSighting(RecordSighting {
        repository: repository.into(),
        digest: "m".into(),
        kept_until_unix_ms,
    })
}

/// One document for each section.
fn documents() -> [Policy; 3] {
    let mut documents = <[Policy; 3]>::default();
    documents[0].vulnerabilities.push(VulnerabilityRule {
        repositories: vec!["a".into()],
        audit: true,
        exempt: vec!["e".into()],
        allows_in_use: true,
        in_use_sources: Vec::new(),
        deny: "low".into(),
        only_fixable: true,
        allows_unscanned: true,
        allow: vec![Allowance {
            id: "i".into(),
            expires_at_unix_ms: 2,
            reason: "r".into(),
        }],
        scoped_allow: Vec::new(),
    });
    documents[1].blocklist.push(BlockRule {
        repositories: vec!["a".into()],
        audit: true,
        digest: "d".into(),
        reason: "r".into(),
    });
    documents[2].minimum_age.push(MinimumAgeRule {
        repositories: vec!["a".into()],
        audit: true,
        exempt: vec!["e".into()],
        allows_in_use: true,
        in_use_sources: Vec::new(),
        age_ms: 3,
    });
    documents
}

/// Applies the actions to a new cluster, one millisecond apart. Returns the last outcome.
fn run(feature_level: u64, actions: Vec<Action>) -> (Memory, Option<Outcome>) {
    let bootstrap = Action::FoundCluster(rpc::FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 100,
        feature_level,
    });
    let mut state = Memory::default();
    let outcome = resume(&mut state, [vec![bootstrap], actions].concat());
    (state, outcome)
}

fn resume(state: &mut Memory, actions: Vec<Action>) -> Option<Outcome> {
    let mut outcome = None;
    for (now_ms, action) in (1..).zip(actions) {
        let command = Command {
            now_ms,
            unix_ms: now_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&*state);
        outcome = apply(&mut transaction, &command)
            .expect("a valid command")
            .outcome;
        state.write(transaction.into_changes());
    }
    outcome
}

fn put(repository: &str, digest: &str) -> Action {
    Action::PutManifest(rpc::PutManifest {
        repository: repository.into(),
        digest: digest.into(),
        ..Default::default()
    })
}

#[test]
fn the_sections_keep_their_encoding() {
    expect![[r#"
        b21d1d0a016110011a016520012a036c6f77300138014208
            0a016910021a0172
        ba1d0b0a016110011a0164220172
        c21d0c0a016110011a016520012803"#]]
    .assert_eq(&documents().map(|it| encoded(&it)).join("\n"));
}

#[test]
fn an_exception_for_some_repositories_keeps_its_encoding() {
    let rule = VulnerabilityRule {
        scoped_allow: vec![ScopedAllowance {
            repositories: vec!["a".into()],
            allowance: Some(Allowance {
                id: "i".into(),
                ..Allowance::default()
            }),
        }],
        ..VulnerabilityRule::default()
    };
    expect!["4a080a016112030a0169"].assert_eq(&encoded(&rule));
}

#[test]
fn a_sighting_has_the_earliest_arrival_and_keeps_its_encoding() {
    let actions = vec![
        put("a", "m"),
        put("b", "m"),
        sighting("b", 9),
        sighting("b", 0),
    ];
    let rows = run(3, actions).0.scan(Table::Counters, b"sighting", &[], 9);
    let line = |(key, row): (Vec<u8>, Vec<u8>)| format!("{} = {}\n", key.escape_ascii(), hex(&row));
    expect![[r#"
        sighting\x00m = 08021009
        sighting_slot\x000 = 0a016d
        sightings = 0801
    "#]]
    .assert_eq(&String::from_iter(rows.unwrap().into_iter().map(line)));
}

#[test]
fn the_oldest_sighting_is_forgotten_after_a_million() {
    let (mut state, _) = run(3, vec![put("a", "m"), put("a", "n"), sighting("a", 0)]);
    let key = (Table::Counters, keys::counter("sightings").bytes().to_vec());
    state.write([(key, Some(Counter { value: 1_000_000 }.encode_to_vec()))].into());
    let next = RecordSighting {
        repository: "a".into(),
        digest: "n".into(),
        kept_until_unix_ms: 0,
    };
    resume(&mut state, vec![Action::RecordSighting(next)]);
    let is_known = |digest| sightings::recorded(&state, digest).unwrap().is_some();
    assert_eq!([is_known("m"), is_known("n")], [false, true]);
}

pub(super) fn refusal() -> Action {
    Action::RecordRefusal(RecordRefusal {
        repository: "a".into(),
        digests: vec!["m".into()],
        reason: Some("r".into()),
    })
}
