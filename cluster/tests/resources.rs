//! The checks that `apply` makes for resources, which only a race reaches through the API.

use std::collections::BTreeMap;

use roadstead_cluster::metadata::limits::RESOURCE_JOURNAL_LENGTH;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Transaction, apply};
use roadstead_cluster::resources::{self, Snapshot};
use roadstead_cluster::{CommandError, expect_outcome, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::policy::{Policy, RetentionRule};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Change, ChangeResources, Kind, Project, Resource};

struct Machine(Memory);

impl Machine {
    fn at_level(feature_level: u64) -> Self {
        let mut machine = Self(Memory::default());
        let bootstrap = rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level,
        };
        assert_eq!(machine.refusal(Action::FoundCluster(bootstrap)), None);
        machine
    }

    /// Applies a command, and returns why it was refused.
    fn refusal(&mut self, action: Action) -> Option<Reason> {
        let command = Command {
            now_ms: 1,
            unix_ms: resources::revision(&self.0).expect("no fault") + 1,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&self.0);
        let response = apply(&mut transaction, &command).expect("no fault");
        self.0.write(transaction.into_changes());
        assert_eq!(invariant::check(&self.0).expect("no fault"), [""; 0]);
        let error = expect_outcome::<()>(response).err();
        error.as_ref().and_then(CommandError::reason)
    }

    fn change(&mut self, change: Change) -> Option<Reason> {
        self.refusal(Action::ChangeResources(ChangeResources {
            revision: resources::revision(&self.0).expect("no fault"),
            changes: vec![change],
        }))
    }

    fn push(&mut self, repository: &str) {
        let put = rpc::PutManifest {
            repository: repository.into(),
            digest: "m".into(),
            body: "{}".into(),
            tags: vec!["t".into()],
            ..rpc::PutManifest::default()
        };
        assert_eq!(self.refusal(Action::PutManifest(put)), None);
    }
}

/// Sets a project with this quota, or deletes it.
fn project(name: &str, quota: Option<u64>) -> Change {
    let spec = Project {
        quota,
        ..Project::default()
    };
    Change {
        kind: Kind::Project.into(),
        name: name.into(),
        resource: quota.map(|_| Resource {
            name: name.into(),
            spec: Some(Spec::Project(spec)),
        }),
        ..Change::default()
    }
}

#[test]
fn a_push_that_comes_first_defeats_a_claim() {
    let mut machine = Machine::at_level(3);
    machine.push("shop/app");
    let stale = Some(Reason::RevisionStale);
    for (name, refusal) in [("shop", stale), ("shop/app", stale), ("sho", None)] {
        let claim = Change {
            requires_empty: true,
            ..project(name, Some(1))
        };
        assert_eq!(machine.change(claim), refusal, "{name}");
    }
}

#[test]
fn a_retention_plan_ends_when_its_project_changes_the_policy() {
    for (changed, is_kept) in [("shop", true), ("shop/app", true), ("bank", false)] {
        let mut machine = Machine::at_level(3);
        machine.push("shop/app");
        assert_eq!(machine.change(project("shop", Some(1))), None);
        let plan = rpc::ApplyRetention {
            repository: "shop/app".into(),
            project_versions: resources::policies(&machine.0, "shop/app")
                .unwrap()
                .versions(),
            removals: vec![rpc::Removal {
                tag: "t".into(),
                digest: "m".into(),
                used_at_ms: 1,
                is_untagged: false,
            }],
            ..rpc::ApplyRetention::default()
        };
        assert_eq!(machine.change(project(changed, Some(2))), None);
        assert_eq!(machine.refusal(Action::ApplyRetention(plan)), None);
        let tag = read::tag(&machine.0, "shop/app", "t").unwrap();
        assert_eq!(tag.is_some(), is_kept, "{changed}");
    }
}

#[test]
fn a_snapshot_catches_up_from_any_earlier_revision() {
    let (mut machine, mut snapshots) = (Machine::at_level(3), vec![Snapshot::default()]);
    let mut expected = BTreeMap::new();
    for step in 0..RESOURCE_JOURNAL_LENGTH + 10 {
        let (name, quota) = (format!("p{}", step / 2), (step % 6 != 5).then_some(step));
        assert_eq!(machine.change(project(&name, quota)), None);
        expected.insert(name, quota);
        snapshots.push(snapshots.last().unwrap().updated(&machine.0).unwrap());
    }
    expected.retain(|_, quota| quota.is_some());
    for earlier in snapshots {
        let updated = earlier.updated(&machine.0).unwrap();
        let found = updated
            .projects()
            .map(|(entry, it)| (entry.name().to_owned(), it.quota));
        assert_eq!(BTreeMap::from_iter(found), expected, "from {earlier:?}");
    }
}

#[test]
fn the_deletion_of_a_project_with_rules_counts_as_a_change_of_policy() {
    let mut machine = Machine::at_level(3);
    machine.push("shop/app");
    let mut change = project("shop", Some(1));
    let spec = change.resource.as_mut().and_then(|it| it.spec.as_mut());
    let Some(Spec::Project(spec)) = spec else {
        panic!("expected a project");
    };
    spec.policy = Some(Policy {
        retention: vec![RetentionRule::default()],
        ..Policy::default()
    });
    assert_eq!(machine.change(change), None);
    assert_eq!(machine.change(project("shop", None)), None);
    let policies = resources::policies(&machine.0, "shop/app").unwrap();
    assert_eq!(policies.documents().count(), 0);
    assert_eq!(policies.changed_at_unix_ms(), 2);
}
