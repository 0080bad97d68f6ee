//! From feature level 4, a verdict belongs to a digest and a scanner.

use roadstead_cluster::scans::{Class, Details};

use super::*;

impl Cluster {
    fn lease_for(&mut self, scanner: &str, database_unix_ms: u64) -> Option<Lease> {
        let leased = self.execute::<Leased>(Action::LeaseScan(LeaseScan {
            scanner: scanner.into(),
            database_unix_ms,
            lease_ms: LEASE_MS,
            accepts_retry: true,
        }));
        leased.expect("success").lease
    }

    /// Lets a scanner find `ids` in every image that is due for it. Returns how many it scanned.
    fn find(&mut self, scanner: &str, database_unix_ms: u64, ids: &[&str]) -> usize {
        let findings = Vec::from_iter(ids.iter().map(|id| finding(id, Severity::High, true)));
        let verdict = Summary {
            kind: scanner.into(),
            fingerprint: ids.concat().bytes().map(u64::from).sum(),
            ..scans::encode(&findings).expect("a summary")
        };
        let mut scanned = 0;
        while let Some(lease) = self.lease_for(scanner, database_unix_ms) {
            assert_eq!(self.finish(&lease, Verdict::Summary(verdict.clone())), None);
            scanned += 1;
            assert!(scanned < 10, "the queue never empties");
        }
        scanned
    }

    fn copy_to(&mut self, repository: &str) {
        self.run(Action::PutManifest(rpc::PutManifest {
            repository: repository.into(),
            digest: "m".into(),
            ..Default::default()
        }));
    }

    /// Returns the findings of the image `m`, and whether they are outdated.
    fn found(&self, repository: &str) -> (String, bool) {
        let row = scans::scan(&self.state, repository, "m").expect("no fault");
        let (row, queue) = (
            row.expect("a row"),
            scans::status(&self.state).expect("no fault"),
        );
        let union = scans::union(&row).expect("a verdict");
        let ids = Vec::from_iter(scans::findings(&union).map(|it| it.id));
        (
            ids.join(" "),
            scans::is_outdated(&queue.expect("a queue"), &row),
        )
    }
}

fn scanned(ids: &[&str]) -> Cluster {
    let mut cluster = Cluster::at_level(4);
    cluster.push("m");
    assert_eq!(cluster.find("trivy", 5, ids), 1);
    cluster
}

#[test]
fn a_second_scanner_adds_findings_until_it_is_retired() {
    let mut cluster = scanned(&["A"]);
    assert_eq!(cluster.find("grype", 1, &["B"]), 1);
    assert_eq!(cluster.found("a"), ("A B".into(), false));
    cluster.run(request("m", false));
    assert_eq!(cluster.find("grype", 1, &[]), 1);
    assert_eq!(cluster.found("a").0, "A");
    assert_eq!(cluster.find("trivy", 5, &["A"]), 1);

    cluster.run(Action::RequestScans(RequestScans {
        retired_scanner: "trivy".into(),
        sweeps: true,
        ..RequestScans::default()
    }));
    assert_eq!(cluster.found("a"), (String::new(), false));
}

#[test]
fn an_image_keeps_the_verdict_of_a_retired_scanner_until_it_has_another() {
    let mut cluster = scanned(&["A"]);
    cluster.run(Action::RequestScans(RequestScans {
        retired_scanner: "trivy".into(),
        sweeps: true,
        ..RequestScans::default()
    }));
    assert_eq!(cluster.found("a"), ("A".into(), true));
    assert_eq!(cluster.find("grype", 1, &["B"]), 1);
    assert_eq!(cluster.found("a"), ("B".into(), false));
}

#[test]
fn an_older_database_scans_new_images_but_replaces_no_verdict() {
    let mut cluster = scanned(&["A"]);
    cluster.now_ms += SCANNER_SEEN_MS;
    cluster.push("n");
    assert_eq!(cluster.find("trivy", 4, &[]), 1);
    cluster.run(request("m", false));
    cluster.find("trivy", 4, &[]);
    assert_eq!(cluster.found("a"), ("A".into(), false));
    assert_eq!(cluster.find("trivy", 6, &[]), 2);
    assert_eq!(cluster.found("a"), (String::new(), false));
}

#[test]
fn a_verdict_follows_its_digest_to_a_copy_and_past_a_deletion() {
    let mut cluster = scanned(&["A"]);
    cluster.copy_to("b");
    assert_eq!(cluster.found("b").0, "A");
    for repository in ["a", "b"] {
        cluster.run(Action::DeleteRepository(rpc::DeleteRepository {
            repository: repository.into(),
            purge: true,
        }));
    }
    cluster.copy_to("c");
    cluster.copy_to("d");
    assert_eq!([cluster.found("c").0, cluster.found("d").0], ["A", "A"]);

    let lease = cluster.lease_for("trivy", 6).unwrap();
    assert_eq!(cluster.found("d"), ("A".into(), true));
    let verdict = Summary {
        kind: "trivy".into(),
        ..scans::encode(&[finding("B", Severity::Low, false)]).unwrap()
    };
    cluster.finish(&lease, Verdict::Summary(verdict));
    assert_eq!([cluster.found("c").0, cluster.found("d").0], ["B", "B"]);
}

#[test]
fn a_postponed_scan_keeps_waiting() {
    let mut cluster = Cluster::at_level(4);
    cluster.push("m");
    let finish = Action::FinishScan(Box::new(rpc::FinishScan {
        lease: cluster.lease(1),
        verdict: Some(Verdict::Error("the upstream is down".into())),
        is_postponed: true,
        ..Default::default()
    }));
    let refusal = cluster
        .execute::<()>(finish)
        .err()
        .and_then(|it| it.reason());
    assert_eq!(refusal, None);
    assert_eq!(cluster.state("m"), State::Waiting);
}

#[test]
fn a_search_finds_aliases_and_parts_of_package_names() {
    let [a, b] = [
        ("CVE-2099-0001", Severity::Low),
        ("CVE-2099-0002", Severity::High),
    ]
    .map(|(id, severity)| finding(id, severity, false));
    let mut details = Details::default();
    details.add(&a, "libssl3", &["DSA-1-1".into()]);
    details.add(&b, "zlib", &["DSA-1-1".into(), "GHSA-x".into()]);
    let summary = details.encode(scans::encode([&a, &b]).unwrap()).unwrap();
    let search = |text| {
        Query::new(text)
            .search(&summary)
            .map(|it| (it.severity, it.packages.len()))
    };
    assert_eq!(search("dsa-1-1"), Some((Severity::High, 0)));
    assert_eq!(search("SSL"), Some((Severity::Low, 1)));
    assert_eq!(search("lib"), Some((Severity::High, 2)));
    assert_eq!([search("dsa-1"), search("CVE-2099-0003")], [None, None]);
}

#[test]
fn only_what_every_runtime_refuses_is_inert() {
    let class = |config: &str, layer: &str| {
        let blob = |kind| format!(r#"{{"mediaType":"{kind}","digest":"sha256:{:064}"}}"#, 1);
        let (config, layer) = (blob(config), blob(layer));
        let body = format!(r#"{{"schemaVersion":2,"config":{config},"layers":[{layer}]}}"#);
        scans::classify(
            roadstead_proto::media_type::OCI_IMAGE_MANIFEST,
            body.as_bytes(),
        )
    };
    for config in [
        "application/vnd.docker",
        "application/vnd.oci.image.example",
        "APPLICATION/JSON",
        "appl\u{130}cation/json",
        ".x",
    ] {
        assert_eq!(class(config, "a/b"), Class::Image, "{config}");
    }
    assert_eq!(class("application/vnd.dockerx", "a/b"), Class::Inert);
    assert_eq!(
        class("a/b", "application/vnd.oci.image.layer.v1.tar"),
        Class::Ambiguous
    );
    for layer in [
        "application/vnd.sylabs.sif.layer.v1.sif",
        "application/wasm",
    ] {
        assert!(
            matches!(class("a/b", layer), Class::Unscannable(_)),
            "{layer}"
        );
    }
}

#[test]
fn raising_a_level_without_inventories_scans_each_image_once_more() {
    for (level, rescans) in [(4, 1), (5, 0)] {
        let mut cluster = Cluster::at_level(level);
        cluster.push("m");
        assert_eq!(cluster.find("trivy", 5, &["A"]), 1);
        cluster.run(Action::RaiseFeatureLevel(rpc::RaiseFeatureLevel {
            level: 6,
        }));
        assert_eq!(cluster.found("a").0, "A");
        assert_eq!(cluster.find("trivy", 5, &["A"]), rescans);
        assert_eq!(cluster.find("trivy", 5, &["A"]), 0);
    }
}
