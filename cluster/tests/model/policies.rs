//! Random histories under changing policies, compared with a model that recomputes everything.

mod oracle;

use std::collections::BTreeSet;

use proptest::prelude::any;
use proptest::test_runner::TestRunner;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::{policy, read, retention, usage};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::policy::{ImmutabilityRule, Policy, Quota, RetentionRule};

use self::oracle::{BLOBS, GRACE_MS, MANIFESTS, Oracle, digest, signature_tag};
use crate::model::facts::Facts;
use crate::model::universe::pick;

const REPOSITORIES: [&str; 5] = ["a/x", "a/x", "a/x", "a", "a-b"];
const PREFIXES: [&str; 4] = ["", "a", "a/x", "a-b"];

#[derive(Default)]
struct History {
    state: Memory,
    oracle: Oracle,
    commands: Vec<Command>,
    /// A plan that will be applied after other commands, and the time at which it was made.
    delayed: Option<(rpc::ApplyRetention, u64)>,
    reached: BTreeSet<String>,
}

fn document(bits: u8, size: u8) -> Policy {
    let has = |bit: u8| bits >> bit & 1 == 1;
    let mut policy = Policy::default();
    policy.immutability.extend(has(0).then(|| ImmutabilityRule {
        repositories: vec!["a/**".into()],
        tags: vec!["v*".into()],
        except: vec!["v2".into()],
        ..ImmutabilityRule::default()
    }));
    for (bit, prefix) in [(1, "a"), (2, "a/x")] {
        policy.quotas.extend(has(bit).then(|| Quota {
            prefix: prefix.into(),
            size: u64::from(size % 16),
        }));
    }
    policy.retention.push(RetentionRule {
        repositories: vec!["**".into()],
        keep_last: u32::from(has(3)),
        keep_pushed_within_ms: if has(4) { 50 } else { 1 },
        keep_pulled_within_ms: if has(5) { 200 } else { 0 },
        keep_tags: Vec::from_iter(has(6).then(|| "x".to_owned())),
        keep_nothing: false,
        ..RetentionRule::default()
    });
    policy
}

impl History {
    fn apply(&mut self, action: Action) -> Outcome {
        self.oracle.now_ms += 10;
        let now_ms = self.oracle.now_ms;
        let command = Command {
            now_ms,
            unix_ms: now_ms,
            action: Some(action),
            ..Command::default()
        };
        let response = crate::model::apply_one(&mut self.state, &command);
        self.commands.push(command);
        response.outcome.expect("an outcome")
    }

    fn check(&mut self, action: Action) {
        let refusal = match self.apply(action.clone()) {
            Outcome::Refusal(refusal) => Some(refusal.reason()),
            _ => None,
        };
        assert_eq!(refusal, self.oracle.execute(&action).err(), "{action:?}");
        let debug = format!("{action:?}");
        let name = debug.split('(').next().unwrap_or_default();
        self.reached
            .extend(refusal.map(|reason| format!("{name} {reason:?}")));
    }

    fn step(&mut self, [kind, repository_index, item, extra]: [u8; 4]) {
        let repository = pick(&REPOSITORIES, repository_index).to_owned();
        let (blob, size) = pick(&BLOBS, item);
        let (blob, manifest) = (digest(blob), digest(pick(&MANIFESTS, item).0));
        let tag = pick(&["v1", "v2", "x", "y", &signature_tag()], extra).to_owned();
        let is_raised = self.oracle.is_raised;
        let action = match kind % 32 {
            0..=4 => {
                let upload = self.commands.len().to_string();
                self.apply(Action::BeginUpload(rpc::BeginUpload {
                    upload: upload.clone(),
                    object_key: upload.clone(),
                    repository: repository.clone(),
                    ..Default::default()
                }));
                Action::CommitUpload(rpc::CommitUpload {
                    upload,
                    epoch: 1,
                    digest: blob,
                    size,
                    repository,
                })
            }
            5..=6 => Action::MountBlob(rpc::MountBlob {
                repository,
                from: pick(&REPOSITORIES, extra).to_owned(),
                digest: blob,
            }),
            7 => Action::DeleteBlob(rpc::DeleteBlob {
                repository,
                digest: blob,
            }),
            8..=9 => Action::DeleteManifest(rpc::DeleteManifest {
                repository,
                digest: manifest,
                cause: 0,
                forwarded: None,
            }),
            10 => Action::DeleteTag(rpc::DeleteTag {
                repository,
                tag,
                cause: 0,
                forwarded: None,
            }),
            11 if item < 100 => Action::DeleteRepository(rpc::DeleteRepository {
                repository,
                purge: false,
            }),
            12 if is_raised => Action::SetTag(rpc::SetTag {
                repository,
                tag,
                digest: manifest,
            }),
            13..=14 if is_raised => Action::RecordPulls(rpc::RecordPulls {
                manifests: vec![rpc::ManifestName {
                    repository,
                    digest: manifest,
                }],
                is_incomplete: extra < 16,
                ..Default::default()
            }),
            15..=16 if is_raised => Action::SetPolicy(document(item, extra)),
            17 if is_raised => return self.run_retention(&repository),
            18..=20 if is_raised => return self.delay_retention(&repository),
            19..=20 => return self.raise(),
            _ => Action::PutManifest(oracle::put(
                repository,
                item,
                Vec::from_iter((extra < 220).then_some(tag)),
            )),
        };
        self.check(action);
    }

    fn raise(&mut self) {
        self.check(Action::RaiseFeatureLevel(rpc::RaiseFeatureLevel {
            level: 2,
        }));
        while !usage::is_complete(&self.state).expect("a read") {
            self.apply(Action::BackfillUsage(rpc::BackfillUsage {}));
        }
    }

    /// Returns the retention command for a repository, and the bytes that its preview reports.
    fn plan(&self, repository: &str) -> (rpc::ApplyRetention, u64) {
        let now = retention::Now {
            cluster_ms: self.oracle.now_ms,
            unix_ms: self.oracle.now_ms,
        };
        let plan =
            retention::plan(&self.state, &self.oracle.policy, repository, now).expect("a plan");
        let bytes = plan.iter().map(|it| it.tag.size).sum();
        let command = rpc::ApplyRetention {
            revision: policy::revision(&self.state).expect("a read"),
            repository: repository.to_owned(),
            removals: plan.into_iter().flat_map(|it| it.removals).collect(),
            requested: String::new(),
            project_versions: Vec::new(),
            run: 0,
        };
        (command, bytes)
    }

    /// Checks that a fresh plan removes exactly what the rules do not keep, and that its preview is
    /// exact.
    fn run_retention(&mut self, repository: &str) {
        let (plan, bytes) = self.plan(repository);
        let before = self.oracle.size(|name| name == repository);
        self.oracle.run_retention(repository);
        assert_eq!(bytes, before - self.oracle.size(|name| name == repository));
        let planned = plan.removals.len() as u64;
        if plan.removals.iter().any(|it| it.tag == signature_tag()) {
            self.reached.insert("signature removed".into());
        }
        let outcome = self.apply(Action::ApplyRetention(plan));
        assert!(matches!(outcome, Outcome::Removed(it) if it.tags + it.manifests == planned));
    }

    /// Checks that a stale plan removes nothing that has since been used or become protected.
    fn delay_retention(&mut self, repository: &str) {
        let Some((plan, planned_ms)) = self.delayed.take() else {
            self.delayed = Some((self.plan(repository).0, self.oracle.now_ms));
            return;
        };
        let (repository, planned) = (plan.repository.clone(), plan.removals.len() as u64);
        let outcome = self.apply(Action::ApplyRetention(plan));
        if matches!(outcome, Outcome::Removed(it) if (1..planned).contains(&(it.tags + it.manifests)))
        {
            self.reached.insert("plan partly skipped".into());
        }
        self.oracle
            .accept_removals(&repository, &Facts::of(&self.state), planned_ms);
    }

    fn compare(&self) {
        assert_eq!(invariant::check(&self.state).expect("a read"), [""; 0]);
        self.oracle.assert_content(&Facts::of(&self.state));
        if !self.oracle.is_raised {
            return;
        }
        for prefix in PREFIXES {
            let found = usage::prefix(&self.state, prefix).expect("a read");
            assert_eq!(found.size, self.oracle.usage(prefix), "prefix {prefix:?}");
            let row = read::repository(&self.state, prefix).expect("a read");
            assert_eq!(
                row.unwrap_or_default().size,
                self.oracle.size(|name| name == prefix)
            );
        }
    }
}

#[test]
fn policies_hold_in_random_histories() {
    let reached = std::cell::RefCell::new(BTreeSet::new());
    let histories = proptest::collection::vec(any::<[u8; 4]>(), 0..150);
    let result = TestRunner::new(crate::model::configuration(256)).run(&histories, |steps| {
        let mut history = History::default();
        history.apply(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: GRACE_MS,
            feature_level: 1,
        }));
        for step in steps {
            history.step(step);
            history.compare();
        }
        assert_eq!(
            crate::model::apply_all(Memory::default(), &history.commands, &[7]),
            history.state
        );
        reached.borrow_mut().extend(history.reached);
        Ok(())
    });
    result.unwrap();
    for case in [
        "CommitUpload QuotaExceeded",
        "MountBlob QuotaExceeded",
        "PutManifest QuotaExceeded",
        "PutManifest Immutable",
        "SetTag Immutable",
        "DeleteTag Immutable",
        "DeleteManifest Immutable",
        "DeleteRepository Immutable",
        "signature removed",
        "plan partly skipped",
    ] {
        assert!(reached.borrow().contains(case), "never reached: {case}");
    }
}

#[test]
fn repairing_a_truncated_blob_corrects_every_size() {
    let mut history = History::default();
    history.apply(Action::FoundCluster(rpc::FoundCluster {
        feature_level: 2,
        ..Default::default()
    }));
    for (repository, size) in [("a/x", 3), ("a/y", 3), ("b", 8)] {
        let name = || repository.to_owned();
        history.apply(Action::BeginUpload(rpc::BeginUpload {
            upload: name(),
            object_key: name(),
            repository: name(),
            ..Default::default()
        }));
        history.apply(Action::CommitUpload(rpc::CommitUpload {
            upload: name(),
            epoch: 1,
            digest: digest('d'),
            size,
            repository: name(),
        }));
        history.apply(Action::MarkDamaged(rpc::MarkDamaged {
            digest: digest('d'),
            object_key: name(),
            sound: false,
        }));
        assert_eq!(usage::prefix(&history.state, "a").unwrap().size, size);
    }
    assert_eq!(invariant::check(&history.state).unwrap(), [""; 0]);
}

#[test]
fn the_backfill_counts_more_rows_than_one_step_visits() {
    let mut history = History::default();
    history.apply(Action::FoundCluster(rpc::FoundCluster {
        cluster_id: "c".into(),
        grace_ms: GRACE_MS,
        feature_level: 1,
    }));
    for number in 0..300 {
        let upload = number.to_string();
        history.apply(Action::BeginUpload(rpc::BeginUpload {
            upload: upload.clone(),
            object_key: upload.clone(),
            repository: "many".into(),
            ..Default::default()
        }));
        history.apply(Action::CommitUpload(rpc::CommitUpload {
            digest: upload.clone(),
            upload: upload.clone(),
            epoch: 1,
            size: 1_000,
            repository: "many".into(),
        }));
        history.apply(Action::PutManifest(rpc::PutManifest {
            repository: "many".into(),
            digest: format!("m{number}"),
            contents: vec![rpc::Content {
                digest: upload,
                ..Default::default()
            }],
            ..Default::default()
        }));
    }
    history.raise();
    assert_eq!(
        usage::prefix(&history.state, "many").expect("a read").size,
        300_000
    );
}
