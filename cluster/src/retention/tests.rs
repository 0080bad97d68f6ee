//! The slots of `last`, as the planner assigns them and as other sites predict them.

use std::collections::BTreeSet;

use proptest::prelude::*;
use roadstead_proto::rpc::policy::{Per, RetentionRule};

use super::Ranking;
use super::order::beyond_last;
use crate::image::graph::{Graph, Tagged};

fn rule(pattern: &str, last: u32, by_version: bool, per: Per, groups: u32) -> RetentionRule {
    RetentionRule {
        tags: vec![pattern.to_owned()],
        keep_last: last,
        orders_by_version: by_version,
        per: per.into(),
        keep_groups: groups,
        ..RetentionRule::default()
    }
}

fn beyond<'a>(
    rule: &RetentionRule,
    tags: impl Iterator<Item = (&'a str, Option<u64>)>,
) -> BTreeSet<String> {
    let mut graph = Graph::default();
    let tags = Vec::from_iter(tags.map(|(name, time)| Tagged::sample(&mut graph, name, time)));
    let beyond = beyond_last(&Ranking::of(rule), tags, &graph);
    beyond.into_iter().map(|tag| tag.name).collect()
}

#[test]
fn last_applies_to_each_group_in_its_order() {
    let (builds, suffixes) = (
        r"/^(?<group>\w+)-\d+$/",
        r"/^(?<version>\d+)-(?<group>\w+)$/",
    );
    // Tags are listed in the order of their pushes. `?` marks an unknown push time.
    for (rule, tags, expected) in [
        (
            rule("*", 2, true, Per::Repository, 0),
            "2.0.0 2.1.0 1.9.9 1.9.10",
            "1.9.10 1.9.9",
        ),
        (
            rule("*", 1, true, Per::Minor, 0),
            "1.9.10 2.0.0 2.0.1 1.9.9",
            "1.9.9 2.0.0",
        ),
        (
            rule("*", 1, true, Per::Major, 1),
            "2.0.0 2.1.0 1.9.0",
            "1.9.0 2.0.0",
        ),
        (
            rule("*", 1, false, Per::Major, 0),
            "1.2.0 1.1.0 2.0.0",
            "1.2.0",
        ),
        (
            rule("*", 2, true, Per::Repository, 0),
            "1.0.0 1.0.1 v1.0.2 1.0.2",
            "1.0.0",
        ),
        (
            rule("*", 1, true, Per::Minor, 0),
            "1 1.2 1.2.1 1.2.2 latest 1.2.1-rc1",
            "1.2.1",
        ),
        (
            rule("*", 1, true, Per::Repository, 0),
            "1.0.0 1.1 1.2 1234567",
            "1.1",
        ),
        (
            rule("*", 1, true, Per::Repository, 0),
            "?1.0.0 ?2.0.0",
            "1.0.0",
        ),
        (
            rule(builds, 2, false, Per::Group, 2),
            "a-1 b-1 c-1 a-2 c-2 c-3",
            "b-1 c-1",
        ),
        (
            rule(builds, 1, false, Per::Group, 1),
            "?a-1 ?b-1 b-2 c-1",
            "b-2",
        ),
        (
            rule(suffixes, 1, true, Per::Group, 1),
            "3-amd 3-arm 2-arm 2-ppc",
            "2-arm 2-ppc",
        ),
    ] {
        let dated = tags
            .split(' ')
            .zip(1..)
            .map(|(tag, time)| match tag.strip_prefix('?') {
                Some(tag) => (tag, None),
                None => (tag, Some(time)),
            });
        assert_eq!(
            Vec::from_iter(beyond(&rule, dated)).join(" "),
            expected,
            "{tags}"
        );
    }
}

proptest! {
    #[test]
    fn another_site_predicts_the_plan_and_a_second_run_removes_nothing(
        tags in prop::collection::btree_map(r"v?[0-2](\.[0-2]){0,2}(-[ab])?|x-[ab]", 1..9_u64, 1..24),
        last in 1..3_u32,
        by_version: bool,
        per in prop::sample::select(&[Per::Repository, Per::Major, Per::Minor, Per::Group][..]),
        groups in 0..3_u32,
    ) {
        let rule = rule("/^(?<version>[^-]+)(-(?<group>.))?$/", last, by_version, per, groups);
        let all = || tags.iter().map(|(tag, time)| (tag.as_str(), Some(*time)));
        let expired = beyond(&rule, all());
        for (tag, time) in &tags {
            let is_kept = Ranking::of(&rule).rivals(tag, *time).is_none_or(|mut rivals| {
                for (other, time) in &tags {
                    rivals.add(other, other, *time);
                }
                rivals.leave_a_slot()
            });
            prop_assert_eq!(is_kept, !expired.contains(tag), "{}", tag);
        }
        let remaining = all().filter(|(tag, _)| !expired.contains(*tag));
        prop_assert_eq!(beyond(&rule, remaining), BTreeSet::new());
    }
}
