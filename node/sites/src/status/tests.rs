use super::*;

const NOW: u64 = 100 * OVERWRITTEN_MS;

/// Returns east's view of a healthy pair.
fn healthy() -> (Pair, Report) {
    let position = |role: Role, version, applied| Position {
        term: 2,
        role: role.into(),
        version,
        applied,
        ..Position::default()
    };
    let report = Report {
        image_lag_ms: Some(0),
        settings: [ACCESS, "the webhooks"]
            .map(|it| (it.to_owned(), "a".to_owned()))
            .into(),
        ..Report::default()
    };
    let pair = Pair {
        name: "east".to_owned(),
        other_name: "west".to_owned(),
        position: Some(position(Role::Primary, 50, 0)),
        other: Some(Report {
            position: Some(position(Role::Follower, 7, 50)),
            ..report.clone()
        }),
        heard_at_unix_ms: NOW,
        ..Pair::default()
    };
    (pair, report)
}

fn own(pair: &mut Pair) -> &mut Position {
    pair.position.as_mut().unwrap()
}

fn report(pair: &mut Pair) -> &mut Report {
    pair.other.as_mut().unwrap()
}

fn other(pair: &mut Pair) -> &mut Position {
    report(pair).position.as_mut().unwrap()
}

#[test]
fn each_fault_is_one_problem() {
    type Edit = fn(&mut Pair);
    let cases: [(Edit, Option<&str>); 11] = [
        (|it| report(it).obstacle.push('x'), Some("west can neither")),
        (|_| {}, None),
        (
            |it| (own(it).version, own(it).unconfirmed_since_unix_ms) = (NOW, NOW - 1_000),
            None,
        ),
        (
            |it| (own(it).version, own(it).unconfirmed_since_unix_ms) = (NOW, NOW - 60_000),
            Some("west lacks"),
        ),
        (|it| other(it).set_role(Role::Primary), Some("both sites")),
        (|it| own(it).set_role(Role::Follower), Some("restored")),
        (
            |it| own(it).set_role(Role::Yielding),
            Some("has not finished"),
        ),
        (
            |it| other(it).warnings.push("x".to_owned()),
            Some("at west differ"),
        ),
        (
            |it| report(it).rule_error.push('x'),
            Some("from west to east fails"),
        ),
        (
            |it| report(it).image_lag_ms = Some(3_600_000),
            Some("at east are 1 hour behind"),
        ),
        (
            |it| report(it).settings.values_mut().for_each(String::clear),
            Some("`access` section differs"),
        ),
    ];
    for (edit, expected) in cases {
        let (mut pair, own) = healthy();
        edit(&mut pair);
        let problems = assess(&pair, &own, None, NOW).problems;
        assert_eq!(problems.len(), expected.iter().len(), "{problems:?}");
        assert!(
            problems
                .iter()
                .zip(expected)
                .all(|(it, words)| it.cause.contains(words)),
            "{problems:?}"
        );
    }
}

#[test]
fn a_follower_dates_its_copy_by_the_last_report_of_a_lost_primary() {
    let (mut pair, report) = healthy();
    std::mem::swap(
        &mut pair.position,
        &mut pair.other.as_mut().unwrap().position,
    );
    pair.heard_at_unix_ms = NOW - 500_000;
    self::report(&mut pair).image_lag_ms = Some(2_000);
    let failure = Failure::Silent {
        site: "west".to_owned(),
        error: "timed out".to_owned(),
    };
    let found = assess(&pair, &report, Some(&failure), NOW);
    assert_eq!(found.sites[0].accounts_as_of_unix_ms, NOW - 500_000);
    assert_eq!(found.sites[0].images_as_of_unix_ms, NOW - 502_000);
    assert!(
        found.problems[0]
            .remedy
            .contains("promote --force --context east")
    );
}
