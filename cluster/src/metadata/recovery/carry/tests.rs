//! The verdicts and names that a restore carries forward. Every change is followed by a check of
//! the invariants.

use roadstead_proto::rpc::metadata::change_account::{self, SignIn};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::finish_scan::Verdict;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Change, ChangeResources, Group, Kind, Resource, User};
use roadstead_proto::rpc::scans::{LeaseScan, Scan, Severity, Summary};
use roadstead_proto::rpc::state::{Credential, Standing};

use super::*;
use crate::metadata::accounts::resources;
use crate::metadata::limits::SCANNER_SEEN_MS;
use crate::metadata::state::invariant;
use crate::metadata::state::view::Memory;
use crate::metadata::{accounts, apply, level};

struct Cluster {
    state: Memory,
    now_ms: u64,
}

impl Cluster {
    /// Has the image `m` in the repository `a`, without findings in Trivy's database 1.
    fn scanned(feature_level: u64) -> Self {
        let (state, now_ms) = (Memory::default(), 0);
        let mut cluster = Self { state, now_ms };
        cluster.run(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level,
        }));
        cluster.push("a");
        cluster.find("trivy", 1, &[]);
        cluster
    }

    fn write(&mut self, changes: Changes) {
        self.state.write(changes);
        assert_eq!(invariant::check(&self.state).unwrap(), [""; 0]);
    }

    fn run(&mut self, action: Action) -> Option<Outcome> {
        self.now_ms += 1;
        let command = Command {
            now_ms: self.now_ms,
            unix_ms: self.now_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&self.state);
        let response = apply(&mut transaction, &command).unwrap();
        self.write(transaction.into_changes());
        response.outcome
    }

    fn push(&mut self, repository: &str) {
        self.run(Action::PutManifest(rpc::PutManifest {
            repository: repository.into(),
            digest: "m".into(),
            ..Default::default()
        }));
    }

    fn delete(&mut self, repository: &str) {
        self.run(Action::DeleteRepository(rpc::DeleteRepository {
            repository: repository.into(),
            purge: true,
        }));
    }

    /// Lets a scanner find `ids` in the next image that is due for it.
    fn find(&mut self, scanner: &str, database_unix_ms: u64, ids: &[&str]) {
        let leased = self.run(Action::LeaseScan(LeaseScan {
            scanner: scanner.into(),
            database_unix_ms,
            lease_ms: 1_000,
            accepts_retry: true,
        }));
        let Some(Outcome::Leased(leased)) = leased else {
            panic!("{leased:?}");
        };
        let findings = Vec::from_iter(ids.iter().map(|id| scans::Finding {
            id: (*id).into(),
            severity: Severity::High,
            is_fixable: true,
        }));
        let has_details = read::feature_level(&self.state).unwrap() >= level::SHARED_SCANS;
        let verdict = Summary {
            kind: if has_details { scanner } else { "" }.into(),
            fingerprint: ids.concat().bytes().map(u64::from).sum(),
            ..scans::encode(&findings).unwrap()
        };
        self.run(Action::FinishScan(Box::new(rpc::FinishScan {
            lease: leased.lease,
            verdict: Some(Verdict::Summary(verdict)),
            ..Default::default()
        })));
    }

    /// Stores the resource `n`, or deletes it.
    fn set(&mut self, kind: Kind, spec: Option<Spec>) {
        let change = Change {
            kind: kind.into(),
            name: "n".into(),
            resource: spec.map(|spec| Resource {
                name: "n".into(),
                spec: Some(spec),
            }),
            ..Change::default()
        };
        let revision = resources::revision(&self.state).unwrap();
        self.run(Action::ChangeResources(ChangeResources {
            revision,
            changes: vec![change],
        }));
    }

    fn sign_in(&mut self, user: &str, subject: &str) {
        let sign_in = SignIn {
            subject: subject.into(),
            session: Some(Credential::default()),
            ..SignIn::default()
        };
        self.run(Action::ChangeAccount(rpc::ChangeAccount {
            user: user.into(),
            change: Some(change_account::Change::SignIn(sign_in)),
        }));
    }

    fn carry(&mut self, later: &Self) -> Vec<String> {
        let mut amendment = Amendment::new(&self.state, later.now_ms).unwrap();
        let carried = amendment.carry_trust(&later.state).unwrap();
        self.write(amendment.into_changes());
        carried
    }

    fn row(&self) -> Scan {
        scans::scan(&self.state, "a", "m").unwrap().unwrap()
    }

    fn found(&self) -> Vec<String> {
        let row = self.row();
        Vec::from_iter(scans::findings(&scans::union(&row).unwrap()).map(|it| it.id))
    }
}

#[test]
fn only_newer_verdicts_are_carried_and_their_images_are_queued() {
    for level in [3, 4, level::FLOOR] {
        let [mut restored, mut later] = [level; 2].map(Cluster::scanned);
        assert_eq!(restored.carry(&later), [""; 0]);
        later.find("trivy", 2, &["A"]);
        assert_eq!(later.carry(&restored), [""; 0]);
        assert_eq!(
            restored.carry(&later),
            ["the newer scan verdict of 1 image"]
        );
        assert_eq!(restored.found(), ["A"]);
        assert!(restored.row().job.is_some());
        assert_eq!(restored.carry(&later), [""; 0]);
    }
}

#[test]
fn carried_verdicts_survive_a_worker_with_the_restored_database() {
    let [mut restored, mut later] = [4; 2].map(Cluster::scanned);
    later.find("trivy", 2, &["A"]);
    later.find("grype", 1, &["B"]);
    restored.carry(&later);
    restored.now_ms += SCANNER_SEEN_MS;
    restored.find("trivy", 1, &[]);
    assert_eq!(restored.found(), ["A", "B"]);
    restored.find("trivy", 3, &[]);
    assert_eq!(restored.found(), ["B"]);
}

#[test]
fn a_restore_does_not_claim_that_the_newest_database_is_lost() {
    let [mut restored, mut later] = [4; 2].map(Cluster::scanned);
    later.find("trivy", 2, &["A"]);
    restored.carry(&later);
    let database = scans::status(&restored.state).unwrap().unwrap().databases["trivy"];
    assert_eq!((database.built_unix_ms, database.lost_unix_ms), (2, 0));
}

#[test]
fn an_older_state_is_raised_and_gets_the_findings_of_all_scanners() {
    let [mut restored, mut later] = [3; 2].map(Cluster::scanned);
    later.run(Action::RaiseFeatureLevel(rpc::RaiseFeatureLevel {
        level: 4,
    }));
    later.find("trivy", 2, &["A"]);
    later.find("grype", 1, &["B"]);
    restored.carry(&later);
    assert_eq!(restored.found(), ["A", "B"]);
    assert_eq!(read::feature_level(&restored.state).unwrap(), level::FLOOR);
}

#[test]
fn a_verdict_is_carried_if_either_state_has_deleted_the_image() {
    let [mut restored, mut emptied, mut later] = [4; 3].map(Cluster::scanned);
    later.find("trivy", 2, &["A"]);
    emptied.delete("a");
    emptied.carry(&later);
    emptied.push("a");
    assert_eq!(emptied.found(), ["A"]);
    later.delete("a");
    restored.carry(&later);
    assert_eq!(restored.found(), ["A"]);
}

#[test]
fn deleted_names_are_carried_even_into_an_older_state() {
    let user = User {
        password_hash: "h".into(),
        ..User::default()
    };
    for (kind, spec) in [
        (Kind::User, Spec::User(user)),
        (Kind::Group, Spec::Group(Group::default())),
    ] {
        let [mut older, mut restored, mut later] = [4, 5, 5].map(Cluster::scanned);
        later.set(kind, Some(spec));
        later.set(kind, None);
        older.carry(&later);
        restored.carry(&later);
        let row = |cluster: &Cluster| resources::deleted::get(&cluster.state, kind, "n").unwrap();
        assert!(row(&later).is_some());
        assert_eq!(row(&restored), row(&later));
        assert_eq!(row(&older), row(&later));
    }
}

#[test]
fn a_name_stays_bound_to_its_later_subject_without_credentials() {
    let [mut restored, mut later] = [4; 2].map(Cluster::scanned);
    later.sign_in("oidc:sam", "first");
    later.sign_in("local", "");
    assert_eq!(
        restored.carry(&later),
        ["the binding of oidc:sam to its OpenID Connect subject"]
    );
    assert_eq!(restored.carry(&later), [""; 0]);
    restored.sign_in("oidc:sam", "second");
    let account = accounts::get(&restored.state, "oidc:sam").unwrap().unwrap();
    assert_eq!(account.subject, "first");
    assert!(account.sessions.is_empty());
}

#[test]
fn a_later_refusal_by_the_identity_provider_stays_in_force() {
    let [mut restored, mut later] = [7, 7].map(Cluster::scanned);
    for cluster in [&mut restored, &mut later] {
        cluster.sign_in("oidc:sam", "first");
    }
    let account = |cluster: &Cluster| accounts::get(&cluster.state, "oidc:sam").unwrap().unwrap();
    let mut refused = account(&later);
    refused.standing = Some(Standing {
        is_refused: true,
        ..Standing::default()
    });
    let mut transaction = Transaction::new(&later.state);
    transaction.put(&keys::accounts::account("oidc:sam"), &refused);
    later.write(transaction.into_changes());

    assert_eq!(
        restored.carry(&later),
        ["the identity provider's refusal of oidc:sam"]
    );
    assert_eq!(account(&restored), refused);
}

#[test]
fn an_ldap_account_that_was_tied_later_keeps_its_credentials() {
    let [mut restored, mut later] = [4, 5].map(Cluster::scanned);
    restored.sign_in("ldap:sam", "");
    later.sign_in("ldap:sam", "");
    later.sign_in("ldap:sam", "ldap#1");
    assert_eq!(restored.carry(&later), [""; 0]);
    let account = accounts::get(&restored.state, "ldap:sam").unwrap().unwrap();
    assert_eq!(account.subject, "");
    assert_eq!(account.sessions.len(), 1);
}

#[test]
fn a_robot_loses_its_secret_if_the_audit_log_cannot_rule_out_its_revocation() {
    let trim = Action::TrimEvents(rpc::TrimEvents {
        before_ms: 0,
        keep_max: 1,
    });
    let evict = |cluster: &Cluster| {
        let sequences = vec![events::bounds(&cluster.state).unwrap().last - 1];
        Action::EvictEvents(rpc::EvictEvents { sequences })
    };
    for loss in ["none", "trimmed", "evicted"] {
        let [mut newer, mut between] = [0; 2].map(|_| Cluster::scanned(level::FEATURE_LEVEL));
        newer.run(Action::CreateRobot(rpc::CreateRobot {
            name: "ci".into(),
            secret_hash: "hash".into(),
            credential_id: "id".into(),
            ..Default::default()
        }));
        for repository in ["b", "c", "d"] {
            newer.push(repository);
        }
        between.now_ms += 100;
        between.push("e");
        between.push("f");
        match loss {
            "trimmed" => between.run(trim.clone()),
            "evicted" => between.run(evict(&between)),
            _ => None,
        };

        let carried = newer.carry(&between);
        let robot = read::robot(&newer.state, "ci").unwrap().unwrap();
        assert_eq!(robot.credential_id == "id", loss == "none", "{loss}");
        assert_eq!(carried.is_empty(), loss == "none", "{carried:?}");
    }
}
