//! The commands, responses and rows of scanning.

use expect_test::expect;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_cluster::scans::{Details, Finding, encode};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::finish_scan::Verdict;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::scans::{Lease, LeaseScan, RenewScan, RequestScans, Severity, Summary};

use crate::golden::{encoded, hex};

fn lease(digest: &str, id: u64) -> Option<Lease> {
    Some(Lease {
        repository: "a".into(),
        digest: digest.into(),
        id,
    })
}

fn manifest(digest: &str, subject: &str, body: &'static str) -> rpc::PutManifest {
    rpc::PutManifest {
        repository: "a".into(),
        digest: digest.into(),
        subject: subject.into(),
        body: body.into(),
        ..Default::default()
    }
}

fn summary() -> Summary {
    let findings = [
        ("CVE-2021-44228", Severity::Critical, true),
        ("CVE-2021-45046", Severity::Low, false),
        ("GHSA-x", Severity::High, true),
    ];
    let findings = findings.map(|(id, severity, is_fixable)| Finding {
        id: id.into(),
        severity,
        is_fixable,
    });
    Summary {
        scanner: "s".into(),
        counts: vec![0, 1, 0, 1, 1],
        fixable: 2,
        fingerprint: 3,
        ..encode(&findings).expect("a summary")
    }
}

fn finish(lease: Option<Lease>, verdict: Verdict) -> Action {
    let artifact = r#"{"schemaVersion":2,"config":{"mediaType":"a/b","digest":"sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"}}"#;
    let file = |digest| Some(manifest(digest, "m", artifact));
    Action::FinishScan(Box::new(rpc::FinishScan {
        lease,
        verdict: Some(verdict),
        report: file("r"),
        sbom: file("s"),
        is_postponed: false,
    }))
}

pub(crate) fn actions() -> Vec<Action> {
    vec![
        Action::LeaseScan(LeaseScan {
            scanner: "trivy".into(),
            database_unix_ms: 7,
            lease_ms: 100,
            accepts_retry: true,
        }),
        Action::RenewScan(RenewScan {
            lease: lease("m", 5),
            lease_ms: 200,
            scanner: "trivy".into(),
        }),
        Action::FinishScan(Box::new(rpc::FinishScan {
            lease: lease("m", 5),
            verdict: Some(Verdict::Summary(summary())),
            report: Some(manifest("r", "m", "")),
            sbom: Some(manifest("s", "m", "")),
            is_postponed: false,
        })),
        Action::RequestScans(RequestScans {
            repository: "a".into(),
            digests: vec!["o".into()],
            only_waiting: true,
            all: true,
            ..RequestScans::default()
        }),
    ]
}

/// Returns the response to each action, followed by the rows of scanning.
fn run(actions: impl IntoIterator<Item = Action>) -> String {
    let (mut state, mut lines) = (Memory::default(), String::new());
    for (now_ms, action) in (1..).zip(actions) {
        let command = Command {
            now_ms,
            unix_ms: now_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&state);
        let response = apply(&mut transaction, &command).expect("no fault");
        lines += &format!("{}\n", encoded(&response));
        state.write(transaction.into_changes());
    }
    let rows = state.scan(Table::Counters, b"scan", &[], usize::MAX);
    for (key, row) in rows.expect("no fault") {
        lines += &format!("{} = {}\n", key.escape_ascii(), hex(&row)).replace(" \n", "\n");
    }
    lines
}

#[test]
fn the_rows_and_responses_of_scans_keep_their_encoding() {
    let [lease_scan, renew, _, request]: [Action; 4] = actions().try_into().unwrap();
    let actions = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 3,
        }),
        Action::PutManifest(manifest("m", "", "{}")),
        Action::PutManifest(manifest("n", "", "{}")),
        Action::PutManifest(manifest("o", "", "{}")),
        lease_scan.clone(),
        renew.clone(),
        finish(lease("m", 5), Verdict::Summary(summary())),
        renew,
        lease_scan.clone(),
        finish(lease("n", 9), Verdict::Error("e".into())),
        lease_scan,
        request,
    ];
    let lines = run(actions);
    expect![[r#"
        1200
        1200
        1200
        1200
        921c0a0a080a016112016d1805
        1200
        1200
        0a0308c203
        921c0a0a080a016112016e1809
        1200
        921c0a0a080a016112016f180b
        1200
        scan\x00a\x00m = 0a350a01731007180720022a05000100010130023a08c9b8
            fc8c8e5e996642080706474853412d784903000000000000
            005201725a0173
        scan\x00a\x00n = 12016518012206080310baea01
        scan\x00a\x00o = 2208106f180b20022807
        scan_job\x003\x00000000000000753a\x00a\x00n =
        scan_job\x005\x00000000000000006f\x00a\x00o =
        scan_queue = 0a0f0a05747269767912060807100b180b10031a00200b2a
            02100b2a02100b2a02100b2a040801100b2a0210052a0408
            01100b30013801
        scan_revision = 0802
    "#]]
    .assert_eq(&lines);
}

#[test]
fn the_verdicts_of_level_4_keep_their_encoding() {
    let lease_for = |scanner: &str| {
        Action::LeaseScan(LeaseScan {
            scanner: scanner.into(),
            database_unix_ms: 7,
            lease_ms: 100,
            accepts_retry: true,
        })
    };
    let verdict = |kind: &str| {
        let mut details = Details::default();
        let finding = roadstead_cluster::scans::findings(&summary())
            .next()
            .unwrap();
        details.add(&finding, "p", &["DSA-1".into()]);
        Verdict::Summary(Summary {
            kind: kind.into(),
            unsupported_os: "o".into(),
            ..details.encode(summary()).unwrap()
        })
    };
    let copy = rpc::PutManifest {
        repository: "b".into(),
        ..manifest("m", "", "{}")
    };
    let delete = |repository: &str| {
        Action::DeleteRepository(rpc::DeleteRepository {
            repository: repository.into(),
            purge: true,
        })
    };
    let actions = [
        Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: 4,
        }),
        Action::PutManifest(manifest("m", "", "{}")),
        lease_for("trivy"),
        finish(lease("m", 3), verdict("trivy")),
        lease_for("grype"),
        finish(lease("m", 5), verdict("grype")),
        delete("a"),
        Action::PutManifest(copy),
        lease_for("trivy"),
        Action::FinishScan(Box::new(rpc::FinishScan {
            lease: lease("m", 9).map(|it| Lease {
                repository: "b".into(),
                ..it
            }),
            verdict: Some(Verdict::Error("e".into())),
            is_postponed: true,
            ..Default::default()
        })),
    ];
    expect![[r#"
        1200
        1200
        921c0a0a080a016112016d1803
        1200
        921c0a0a080a016112016d1805
        1200
        2a020801
        1200
        921c0a0a080a016212016d1809
        1200
        scan\x00b\x00m = 0a590a0173100718082a05000100010130023a08c9b8fc8c
            8e5e996642080706474853412d78490300000000000000d2
            28056772797065da281700054453412d31010e4356452d32
            3032312d3434323238e22803090170ea28016f1201651801
            2206080310baea01d228590a0173100718082a0500010001
            0130023a08c9b8fc8c8e5e996642080706474853412d7849
            0300000000000000d228057472697679da28170005445341
            2d31010e4356452d323032312d3434323238e22803090170
            ea28016fd82801
        scan_job\x003\x00000000000000753a\x00b\x00m =
        scan_kept_slot\x0000000000 = 0a016d
        scan_kept_total = 0801
        scan_queue = 0a0f0a05677279706512060807100518050a0f0a05747269
            76791206080710091809100320092a0210092a0210092a02
            10082a04080110052a0210052a0210092a0210092a021009
            2a0210032a0210032a002a0210052a0210052a0210052a02
            10052a02100530013801
        scan_revision = 0804
    "#]]
    .assert_eq(&run(actions));
}

#[test]
fn the_fields_of_level_5_keep_their_encoding() {
    let verdict = Summary {
        has_sources: true,
        lacks_packages: true,
        ..Summary::default()
    };
    expect!["e02b01e82b01"].assert_eq(&encoded(&verdict));
}
