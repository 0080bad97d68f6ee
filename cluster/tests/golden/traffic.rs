//! The commands and rows of usage over time.

use std::collections::BTreeMap;

use expect_test::expect;
use roadstead_cluster::metadata::limits::{
    TRAFFIC_ACCOUNTS_MAX, TRAFFIC_DAYS, TRAFFIC_ENTRIES_MAX,
};
use roadstead_cluster::metadata::policies::traffic;
use roadstead_cluster::metadata::policies::traffic::{OTHER_ACCOUNTS, sizes};
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Reach, Table, View};
use roadstead_proto::rpc::metadata::FoundCluster;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::record_traffic::Repository;
use roadstead_proto::rpc::state::{
    AccountTraffic, RecordSizes, RecordTraffic, TrafficBatch, TrafficCounts,
};

use crate::golden::{hex, replay};

const COUNTS: TrafficCounts = TrafficCounts {
    pulls: 1,
    checks: 2,
    pushes: 3,
    sent_bytes: 4,
    redirected_bytes: 5,
    saved_bytes: 6,
    background_requests: 7,
    background_bytes: 8,
    last_used_day: 0,
};

fn repository(name: &str, accounts: usize) -> Repository {
    let accounts = (0..accounts).map(|it| AccountTraffic {
        account: format!("u{it:04}"),
        counts: Some(COUNTS),
    });
    Repository {
        name: name.into(),
        accounts: accounts.collect(),
        image_pulls: [("m".into(), 1)].into(),
    }
}

fn batch(node: u64, (boot, sequence): (u64, u64), day: u64, repository: Repository) -> Action {
    Action::RecordTraffic(RecordTraffic {
        node,
        batch: Some(TrafficBatch { boot, sequence }),
        day,
        repositories: vec![repository],
    })
}

/// Returns a batch with one pull.
pub(crate) fn pull(sequence: u64, day: u64) -> Action {
    batch(1, (2, sequence), day, repository("a", 1))
}

pub(crate) fn size(day: u64, bytes: u64) -> Action {
    Action::RecordSizes(RecordSizes {
        day,
        sizes: [("a/".into(), bytes)].into(),
        is_last: true,
    })
}

fn state(feature_level: u64, actions: impl IntoIterator<Item = Action>) -> Memory {
    let bootstrap = Action::FoundCluster(FoundCluster {
        cluster_id: "c".into(),
        grace_ms: 100,
        feature_level,
    });
    replay([bootstrap].into_iter().chain(actions)).0
}

fn rows(state: &Memory) -> String {
    let scan = |prefix: &str| {
        let rows = state.scan(Table::Counters, prefix.as_bytes(), &[], 99);
        rows.expect("readable rows")
    };
    let line = |(key, row): (Vec<u8>, Vec<u8>)| {
        let row = hex(&row).replace("\n    ", "");
        format!("{} = {row}\n", key.escape_ascii())
    };
    let rows = ["size", "traffic"].into_iter().flat_map(scan);
    rows.map(line).collect()
}

/// Returns the pulls of each account from `since` to `today`.
fn pulls(state: &Memory, since: u64, today: u64) -> BTreeMap<String, u64> {
    let mut pulls = BTreeMap::new();
    for period in traffic::periods(since..today + 1, today) {
        let visited = traffic::for_each(state, &period, &Reach::everything(), |_, row| {
            for entry in row.accounts {
                *pulls.entry(entry.account).or_default() += entry.counts.map_or(0, |it| it.pulls);
            }
            Ok(())
        });
        visited.expect("readable rows");
    }
    pulls
}

#[test]
fn rows_keep_their_encoding() {
    expect![[r#"
        sized_days = 084b104b
        sizes\x00a/ = 0a04084b1009
        traffic\x001\x00000075\x00a = 0a190a057530303030121008011002180320042805300638074008
        traffic\x0064\x00000064\x00a = 0a190a057530303030121008011002180320042805300638074008
        traffic\x008\x00000072\x00a = 0a190a057530303030121008011002180320042805300638074008
        traffic_batch\x001 = 08021003
        traffic_total\x00000075 = 0a10080110021803200428053006380740081001
    "#]]
    .assert_eq(&rows(&state(7, [pull(3, 75), size(75, 9)])));
}

#[test]
fn a_batch_counts_once_however_late_it_is_repeated() {
    let from = |node, number| batch(node, number, 9, repository("a", 1));
    let first = [from(1, (1, 1)), from(1, (1, 2)), from(2, (1, 1))];
    let restarted = [from(1, (2, 1))];
    let actions = [&first[..], &first, &restarted, &first, &restarted].concat();
    assert_eq!(pulls(&state(7, actions), 9, 9)["u0000"], 4);
}

#[test]
fn every_range_is_the_sum_of_its_days_in_few_periods() {
    let today = 1_000;
    let days = (500..=today).flat_map(|day| [pull(day, day), size(day, day / 100)]);
    let state = state(7, days);
    for since in today - TRAFFIC_DAYS..=today {
        assert_eq!(pulls(&state, since, today)["u0000"], today + 1 - since);
        assert!(traffic::periods(since..today + 1, today).count() <= 21);
        let closed = traffic::periods(since..today, today).flatten();
        assert!(closed.eq(since..today));
    }
    assert_eq!(pulls(&state, 0, today)["u0000"], today + 1 - 640);
    let history = sizes::history(&state, "a/").unwrap();
    let sizes = [600, 699, 700, today].map(|day| sizes::on(&history, day));
    assert_eq!(sizes, [6, 6, 7, 10]);
}

#[test]
fn everything_about_a_deleted_name_expires() {
    let end = 71 + TRAFFIC_DAYS + 1;
    let actions = [pull(1, 70), size(70, 9), size(71, 0), size(end, 0)];
    let expected = "sized_days = 084610d803\ntraffic_batch\\x001 = 08021001\n";
    assert_eq!(rows(&state(7, actions)), expected);
}

#[test]
fn accounts_beyond_a_limit_lose_their_names_but_no_counts() {
    let crowded = batch(1, (1, 1), 9, repository("a", TRAFFIC_ACCOUNTS_MAX + 5));
    let found = pulls(&state(7, [crowded]), 0, 9);
    assert_eq!(
        (found.len(), found[OTHER_ACCOUNTS]),
        (TRAFFIC_ACCOUNTS_MAX + 1, 5)
    );

    let repositories = 0..=TRAFFIC_ENTRIES_MAX / 500;
    let busy = repositories.map(|it| batch(1, (1, it), 9, repository(&format!("r{it}"), 500)));
    let state = state(7, busy);
    assert_eq!(pulls(&state, 0, 9)[OTHER_ACCOUNTS], 500);
    assert_eq!(
        traffic::total(&state, 9).unwrap().pulls,
        TRAFFIC_ENTRIES_MAX + 500
    );
}
