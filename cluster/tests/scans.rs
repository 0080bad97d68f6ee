//! The scan queue, with a clock that the tests control. Every command is followed by a check of the
//! invariants.

mod verdicts;

use std::collections::BTreeSet;

use roadstead_cluster::metadata::limits::{ROWS_PER_SCAN, SCAN_RETRY_MIN_MS, SCANNER_SEEN_MS};
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_cluster::scans::{self, Finding, Query, State};
use roadstead_cluster::{CommandError, FromOutcome, expect_outcome};
use roadstead_proto::rpc::metadata::change_in_use::{Bind, Change, Step};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::finish_scan::Verdict;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::scans::{Lease, LeaseScan, Leased, RequestScans, Severity, Summary};

const LEASE_MS: u64 = 1_000;

struct Cluster {
    state: Memory,
    now_ms: u64,
}

impl Cluster {
    fn at_level(feature_level: u64) -> Self {
        let (state, now_ms) = (Memory::default(), 0);
        let mut cluster = Self { state, now_ms };
        cluster.run(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level,
        }));
        cluster
    }

    fn apply(&mut self, action: Action) -> rpc::Response {
        self.now_ms += 1;
        let command = Command {
            now_ms: self.now_ms,
            unix_ms: self.now_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&self.state);
        let response = apply(&mut transaction, &command).expect("no fault");
        self.state.write(transaction.into_changes());
        response
    }

    fn execute<T: FromOutcome>(&mut self, action: Action) -> Result<T, CommandError> {
        let response = self.apply(action);
        assert_eq!(invariant::check(&self.state).expect("no fault"), [""; 0]);
        expect_outcome(response)
    }

    fn run(&mut self, action: Action) {
        self.execute::<()>(action).expect("success");
    }

    fn push(&mut self, digest: &str) {
        self.apply(Action::PutManifest(rpc::PutManifest {
            repository: "a".into(),
            digest: digest.into(),
            ..Default::default()
        }));
    }

    fn lease(&mut self, database_unix_ms: u64) -> Option<Lease> {
        let leased = self.execute::<Leased>(lease(database_unix_ms));
        leased.expect("success").lease
    }

    fn finish(&mut self, lease: &Lease, verdict: Verdict) -> Option<Reason> {
        let finish = Action::FinishScan(Box::new(rpc::FinishScan {
            lease: Some(lease.clone()),
            verdict: Some(verdict),
            ..Default::default()
        }));
        self.execute::<()>(finish).err()?.reason()
    }

    /// Scans every due image, and returns their digests in order.
    fn drain(&mut self, database_unix_ms: u64) -> Vec<String> {
        let mut order = Vec::new();
        while let Some(lease) = self.lease(database_unix_ms) {
            assert_eq!(self.finish(&lease, clean()), None);
            order.push(lease.digest);
        }
        order
    }

    fn use_image(&mut self, digest: &str) {
        let bind = Change::Bind(Bind {
            repositories: vec!["**".into()],
            ..Bind::default()
        });
        let step = Change::Step(Step {
            added: [(digest.into(), Default::default())].into(),
            ..Step::default()
        });
        for change in [bind, step] {
            self.run(Action::ChangeInUse(rpc::ChangeInUse {
                source: "s".into(),
                change: Some(change),
            }));
        }
    }

    fn state(&self, digest: &str) -> State {
        scans::state(&self.state, "a", digest).expect("no fault")
    }

    fn rows(&self, prefix: &str) -> usize {
        let rows = self
            .state
            .scan(Table::Counters, prefix.as_bytes(), &[], usize::MAX);
        rows.expect("no fault").len()
    }
}

fn lease(database_unix_ms: u64) -> Action {
    Action::LeaseScan(LeaseScan {
        scanner: "trivy".into(),
        database_unix_ms,
        lease_ms: LEASE_MS,
        accepts_retry: true,
    })
}

fn request(digest: &str, only_waiting: bool) -> Action {
    Action::RequestScans(RequestScans {
        repository: "a".into(),
        digests: vec![digest.into()],
        only_waiting,
        ..RequestScans::default()
    })
}

fn clean() -> Verdict {
    Verdict::Summary(Summary::default())
}

fn scanning(digests: &[&str]) -> Cluster {
    let mut cluster = Cluster::at_level(3);
    assert_eq!(cluster.lease(1), None);
    digests.iter().for_each(|digest| cluster.push(digest));
    cluster
}

#[test]
fn nothing_is_written_before_a_worker_connects() {
    let mut cluster = Cluster::at_level(3);
    cluster.push("m");
    assert_eq!(
        (cluster.rows("scan"), cluster.state("m")),
        (0, State::Waiting)
    );
    let refusal = cluster
        .execute::<()>(lease(1))
        .err()
        .and_then(|it| it.reason());
    assert_eq!(refusal, None);
    assert_ne!(cluster.rows("scan"), 0);
}

#[test]
fn a_new_database_scans_requested_images_then_those_in_use_then_new_ones() {
    let mut cluster = scanning(&["a", "b", "c", "d"]);
    assert_eq!(cluster.drain(1), ["a", "b", "c", "d"]);
    cluster.use_image("c");
    cluster.push("new");
    cluster.push("wanted");
    cluster.run(request("wanted", true));
    cluster.run(request("b", true));
    cluster.run(request("d", false));
    assert_eq!(cluster.drain(2), ["wanted", "d", "c", "new", "a", "b"]);
    assert_eq!(cluster.drain(2), [""; 0]);
}

#[test]
fn routine_scans_wait_until_the_sweep_has_found_the_images_in_use() {
    let mut cluster = Cluster::at_level(3);
    (0..2 * ROWS_PER_SCAN).for_each(|number| cluster.push(&format!("m{number}")));
    cluster.push("z");
    cluster.use_image("z");
    assert_eq!([cluster.lease(1), cluster.lease(1)], [None, None]);
    assert_eq!(cluster.lease(1).unwrap().digest, "z");
    assert_eq!(cluster.rows("scan_job"), 2 * ROWS_PER_SCAN + 1);
}

#[test]
fn a_scan_that_began_before_a_database_change_is_repeated() {
    let mut cluster = scanning(&["m"]);
    let old = cluster.lease(1).unwrap();
    assert_eq!(cluster.lease(2), None);
    cluster.finish(&old, clean());
    assert!(matches!(cluster.state("m"), State::Scanned(it) if it.database_unix_ms == 1));
    assert_eq!(cluster.drain(2), ["m"]);
}

#[test]
fn an_older_database_gets_jobs_only_once_the_newer_one_is_gone() {
    let mut cluster = scanning(&["m"]);
    assert_eq!(cluster.drain(2), ["m"]);
    cluster.push("n");
    assert_eq!(cluster.lease(1), None);
    cluster.now_ms += SCANNER_SEEN_MS;
    assert_eq!(cluster.drain(1), ["n", "m"]);
}

#[test]
fn an_expired_lease_moves_to_another_worker_and_fails_the_third_time() {
    let mut cluster = scanning(&["m"]);
    let first = cluster.lease(1).unwrap();
    assert_eq!(cluster.lease(1), None);
    for _ in 0..2 {
        cluster.now_ms += LEASE_MS;
        assert_ne!(cluster.lease(1).unwrap(), first);
        assert_eq!(cluster.finish(&first, clean()), Some(Reason::LeaseEnded));
        assert_eq!(cluster.state("m"), State::Waiting);
    }
    cluster.now_ms += LEASE_MS;
    assert_eq!(cluster.lease(1), None);
    assert_eq!(
        cluster.state("m"),
        State::Failed("the scanner stopped responding".into())
    );
}

#[test]
fn failures_are_retried_ever_later_and_keep_the_last_verdict() {
    let mut cluster = scanning(&["m"]);
    cluster.drain(1);
    let verdict = cluster.state("m");
    cluster.run(request("m", false));
    for factor in [1, 2, 4] {
        let lease = cluster.lease(1).unwrap();
        cluster.finish(&lease, Verdict::Error("crash".into()));
        assert_eq!(cluster.state("m"), verdict);
        cluster.run(request("m", true));
        cluster.now_ms += factor * SCAN_RETRY_MIN_MS - 3;
        assert_eq!(cluster.lease(1), None);
    }
    assert_eq!(cluster.drain(1), ["m"]);
    assert_eq!(scans::status(&cluster.state).unwrap().unwrap().failed, 0);
}

#[test]
fn rows_and_leases_end_with_their_image() {
    let mut cluster = scanning(&["scanned"]);
    cluster.drain(1);
    cluster.push("running");
    let running = cluster.lease(1).unwrap();
    cluster.push("waiting");
    cluster.run(Action::DeleteRepository(rpc::DeleteRepository {
        repository: "a".into(),
        purge: false,
    }));
    assert_eq!([cluster.rows("scan\0"), cluster.rows("scan_job")], [0, 0]);
    cluster.push("running");
    assert_eq!(cluster.finish(&running, clean()), Some(Reason::LeaseEnded));
}

fn finding(id: &str, severity: Severity, is_fixable: bool) -> Finding {
    Finding {
        id: id.into(),
        severity,
        is_fixable,
    }
}

#[test]
fn every_id_survives_the_encoding() {
    let ids = [
        "CVE-1999-0001",
        "CVE-2021-44228",
        "CVE-2021-99999999",
        "CVE-2021-100000000",
        "CVE-2021-044228",
        "CVE-2021-+4228",
        "CVE-65535-4294967295",
        "GHSA-jfh8-c2jp-5v3q",
        "ÄÖÜ",
        "",
    ];
    let both = |id| {
        [
            finding(id, Severity::High, false),
            finding(id, Severity::Low, true),
        ]
    };
    let findings = BTreeSet::from_iter(ids.into_iter().flat_map(both));
    let summary = scans::encode(&findings).unwrap();
    assert_eq!(BTreeSet::from_iter(scans::findings(&summary)), findings);
    for id in ids.map(str::to_ascii_lowercase) {
        let found = Query::new(&id).find(&summary);
        assert_eq!(found, Some(finding(&id, Severity::High, true)));
    }
    for id in ["CVE-2021-4422", "CVE-2022-0000", "GHSA"] {
        assert_eq!(Query::new(id).find(&summary), None);
    }
}

#[test]
fn findings_are_small_and_never_truncated() {
    let cve = |n: usize| format!("CVE-{}-{}", 2015 + n % 12, 1_000 + n * 7_919 % 50_000);
    let typical = Vec::from_iter((0..200).map(|n| finding(&cve(n), Severity::Low, false)));
    assert!(scans::encode(&typical).unwrap().cves.len() <= 600);
    let huge =
        Vec::from_iter((0..30_000).map(|n| finding(&format!("GHSA-{n}"), Severity::Low, false)));
    assert_eq!(scans::encode(&huge), None);
}
