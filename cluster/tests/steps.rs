//! Long operations take steps whose size does not depend on the size of a repository.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use roadstead_cluster::FEATURE_LEVEL;
use roadstead_cluster::metadata::state::invariant;
use roadstead_cluster::metadata::state::step_bytes;
use roadstead_cluster::metadata::state::view::{Fault, Memory, Row};
use roadstead_cluster::metadata::upkeep::garbage;
use roadstead_cluster::metadata::{Table, Transaction, View, apply};
use roadstead_cluster::trash::{self, Cursor, Selection};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Change, ChangeResources, Kind, Resource};

/// The rows that one step may read and write together.
const ROWS_MAX: usize = 6_000;

/// The number and size of large manifests.
const LARGE: usize = 20;
const MIB: usize = 1 << 20;

const GRACE_MS: u64 = 1_000_000;

fn digest(number: usize) -> String {
    format!("sha256:{number:064x}")
}

#[derive(Default)]
struct Machine {
    state: Memory,
    now_ms: u64,
    step_items: u32,
    rows: Cell<usize>,
    /// The rows of the largest step, and of all.
    cost: (usize, usize),
    /// The most bytes that one step has written.
    bytes: usize,
    /// The keys of the large rows that the current step has read, and the most of any step.
    large: (RefCell<BTreeSet<Vec<u8>>>, usize),
}

impl View for Machine {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.rows.set(self.rows.get() + 1);
        let row = self.state.get(table, key)?;
        Ok(row.inspect(|row| self.note_read(key, row)))
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        let rows = self.state.scan(table, prefix, from, limit)?;
        self.rows.set(self.rows.get() + rows.len().max(1));
        for (key, row) in &rows {
            self.note_read(key, row);
        }
        Ok(rows)
    }
}

impl Machine {
    fn note_read(&self, key: &[u8], row: &[u8]) {
        if row.len() >= MIB {
            self.large.0.borrow_mut().insert(key.to_vec());
        }
    }

    fn apply(&mut self, action: Action) -> Outcome {
        self.now_ms += 1;
        let command = Command {
            now_ms: self.now_ms,
            unix_ms: self.now_ms,
            step_items: self.step_items,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&*self);
        let response = apply(&mut transaction, &command).expect("no fault");
        let changes = transaction.into_changes();
        let rows = self.rows.take() + changes.len();
        self.cost = (self.cost.0.max(rows), self.cost.1 + rows);
        self.bytes = self
            .bytes
            .max(changes.values().flatten().map(Vec::len).sum());
        self.large.1 = self.large.1.max(self.large.0.take().len());
        self.state.write(changes);
        let outcome = response.outcome.expect("an outcome");
        assert!(!matches!(outcome, Outcome::Refusal(_)), "{outcome:?}");
        outcome
    }

    /// Returns a repository of images that share five layers.
    fn with_images(count: usize) -> Self {
        let mut machine = Self::default();
        machine.apply(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: GRACE_MS,
            feature_level: FEATURE_LEVEL,
        }));
        let layers = ["l1", "l2", "l3", "l4", "l5"];
        for layer in layers {
            for line in [
                format!("begin u{layer} in a at k{layer}"),
                format!("commit u{layer} 1 as {layer} in a"),
            ] {
                let command = crate::apply::notation::parse(&line, 0);
                machine.apply(command.action.expect("an action"));
            }
        }
        let content = |digest: &str| rpc::Content {
            digest: digest.into(),
            is_required: true,
            ..rpc::Content::default()
        };
        for number in 0..count {
            machine.apply(Action::PutManifest(rpc::PutManifest {
                repository: "a".into(),
                digest: digest(number * 7_919 % count),
                body: "{}".into(),
                contents: layers.map(content).into(),
                tags: vec![format!("v{number}")],
                ..rpc::PutManifest::default()
            }));
        }
        machine
    }

    /// Returns a repository of manifests that consist of one large annotation.
    fn with_large_manifests(feature_level: u64, change: fn(&mut rpc::PutManifest)) -> Self {
        let mut machine = Self::default();
        machine.apply(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: GRACE_MS,
            feature_level,
        }));
        for number in 0..LARGE {
            let mut put = rpc::PutManifest {
                repository: "a".into(),
                digest: digest(number),
                body: vec![b'x'; MIB].into(),
                annotations: [("text".into(), "x".repeat(MIB))].into(),
                tags: vec![format!("v{number}")],
                ..rpc::PutManifest::default()
            };
            change(&mut put);
            machine.apply(Action::PutManifest(put));
        }
        machine
    }

    fn delete(&mut self) {
        let mut outcome = self.apply(Action::DeleteRepository(rpc::DeleteRepository {
            repository: "a".into(),
            purge: false,
        }));
        while matches!(outcome, Outcome::Deletion(it) if !it.is_finished) {
            outcome = self.apply(Action::ContinueDeletion(rpc::ContinueDeletion {
                repository: "a".into(),
                digest: String::new(),
            }));
        }
    }

    fn for_items(&mut self, selection: &Selection, command: fn(Vec<rpc::TrashItem>) -> Action) {
        let mut next = Some(Cursor::default());
        while let Some(cursor) = next {
            let page;
            (page, next) = trash::next_items(&self.state, selection, &cursor).expect("no fault");
            let mut items = Vec::from_iter(page.into_iter().map(|it| it.1));
            while !items.is_empty() {
                let Outcome::TrashChanged(changed) = self.apply(command(items.clone())) else {
                    panic!("the trash did not change");
                };
                assert_eq!(changed.problems, []);
                items.drain(..changed.handled as usize);
            }
        }
    }

    fn restore(&mut self) {
        let selection = Selection::of_repository(&self.state, "a").expect("no fault");
        self.for_items(&selection, |items| {
            let repository = "a".into();
            Action::RestoreTrash(rpc::RestoreTrash { repository, items })
        });
    }

    fn renew(&mut self) {
        let selection = Selection::of_repository(&self.state, "a").expect("no fault");
        self.for_items(&selection, |items| {
            let repository = "a".into();
            Action::RenewTrash(rpc::RenewTrash { repository, items })
        });
    }

    fn purge(&mut self) {
        self.for_items(&Selection::Everything("a".into()), |items| {
            let repository = "a".into();
            Action::PurgeTrash(rpc::PurgeTrash { repository, items })
        });
    }

    fn expire(&mut self) {
        self.now_ms += 3 * GRACE_MS;
        let step = || Action::ExpireTrash(rpc::ExpireTrash::default());
        while matches!(self.apply(step()), Outcome::TrashChanged(it) if it.has_more) {}
    }
}

#[test]
fn deleting_restoring_and_destroying_take_linear_work_in_short_steps() {
    for destroy in [Machine::expire, Machine::purge] {
        let operations = [Machine::delete, Machine::restore, Machine::delete, destroy];
        let [small, large] = [500, 2_000].map(|count| {
            let mut machine = Machine::with_images(count);
            let costs = operations.map(|operation| {
                machine.cost = (0, 0);
                operation(&mut machine);
                machine.cost
            });
            let left = trash::entries(&machine.state, &[], u64::MAX).expect("no fault");
            assert_eq!(left.items, []);
            assert_eq!(invariant::check(&machine.state).expect("no fault"), [""; 0]);
            costs
        });
        for (small, large) in small.into_iter().zip(large) {
            assert!(large.0 <= ROWS_MAX, "{large:?}");
            assert!(large.1 <= small.1 * 9 / 2, "{small:?} {large:?}");
        }
    }
}

#[test]
fn the_proposer_can_shrink_every_step() {
    for destroy in [Machine::expire, Machine::purge] {
        let operations = [Machine::delete, Machine::restore, Machine::delete, destroy];
        let [full, small] = [0, 12].map(|step_items| {
            let mut machine = Machine::with_images(200);
            machine.step_items = step_items;
            let largest = operations.map(|operation| {
                machine.cost = (0, 0);
                operation(&mut machine);
                machine.cost.0
            });
            let left = trash::entries(&machine.state, &[], u64::MAX).expect("no fault");
            assert_eq!(left.items, []);
            assert_eq!(invariant::check(&machine.state).expect("no fault"), [""; 0]);
            largest
        });
        for (full, small) in full.into_iter().zip(small) {
            assert!(3 * small < full, "{small} {full}");
        }
    }
}

#[test]
fn level_5_ignores_the_proposers_step_size_as_its_release_does() {
    let [full, small] = [0, 1].map(|step_items| {
        let mut machine = Machine::with_large_manifests(5, |_| ());
        machine.step_items = step_items;
        machine.delete();
        machine.state
    });
    assert!(full == small);
}

#[test]
fn large_manifests_are_deleted_and_restored_in_small_steps() {
    let mut machine = Machine::with_large_manifests(FEATURE_LEVEL, |_| ());
    machine.delete();
    machine.restore();
    let left = trash::entries(&machine.state, &[], u64::MAX).expect("no fault");
    assert!(left.items.iter().all(|it| it.digest.is_empty()));
    machine.delete();
    machine.renew();
    assert!(machine.bytes < 7 * MIB, "{}", machine.bytes);
    assert_eq!(invariant::check(&machine.state).expect("no fault"), [""; 0]);
}

#[test]
fn a_step_reads_few_large_manifests() {
    for destroy in [Machine::expire, Machine::purge] {
        let mut machine = Machine::with_large_manifests(FEATURE_LEVEL, |_| ());
        for operation in [Machine::delete, Machine::restore, Machine::delete, destroy] {
            machine.large.1 = 0;
            operation(&mut machine);
            // One step can remove the last tags and the first manifests, and looks ahead.
            assert!((2..=8).contains(&machine.large.1), "{}", machine.large.1);
        }
        let left = trash::entries(&machine.state, &[], u64::MAX).expect("no fault");
        assert_eq!(left.items, []);
        assert_eq!(invariant::check(&machine.state).expect("no fault"), [""; 0]);
    }
}

#[test]
fn level_4_deletes_large_manifests_in_one_step_as_its_release_does() {
    let mut machine = Machine::with_large_manifests(4, |_| ());
    machine.delete();
    assert!(machine.bytes > 2 * LARGE * MIB, "{}", machine.bytes);
}

#[test]
fn large_referrers_are_released_in_small_steps() {
    let mut machine = Machine::with_large_manifests(FEATURE_LEVEL, |put| {
        if put.digest != digest(0) {
            (put.subject, put.tags) = (digest(0), Vec::new());
        }
    });
    let mut outcome = machine.apply(Action::DeleteManifest(rpc::DeleteManifest {
        repository: "a".into(),
        digest: digest(0),
        ..rpc::DeleteManifest::default()
    }));
    while matches!(outcome, Outcome::Deletion(it) if !it.is_finished) {
        outcome = machine.apply(Action::ContinueDeletion(rpc::ContinueDeletion {
            repository: "a".into(),
            digest: digest(0),
        }));
    }
    assert!(machine.bytes < 7 * MIB, "{}", machine.bytes);
    assert_eq!(invariant::check(&machine.state).expect("no fault"), [""; 0]);
}

#[test]
fn expiry_and_retention_plan_small_steps_for_large_manifests() {
    let state = Machine::with_large_manifests(FEATURE_LEVEL, |put| put.tags.clear()).state;
    let (mut next, mut found) = (Some(Vec::new()), Vec::new());
    while let Some(from) = next {
        let page = garbage::unheld(&state, &from, u64::MAX, 32, |_| true).expect("no fault");
        assert_eq!(page.items.len(), 2);
        found.extend(page.items.into_iter().map(|it| it.digest));
        next = page.next;
    }
    assert_eq!(found, Vec::from_iter((0..LARGE).map(digest)));

    let mut tags = found.into_iter().map(|digest| {
        vec![rpc::Removal {
            digest,
            ..rpc::Removal::default()
        }]
    });
    let step = step_bytes::next_removals(&state, "a", &mut tags, 64).expect("no fault");
    assert_eq!((step.len(), tags.len()), (2, LARGE - 2));
}

#[test]
fn creating_many_webhooks_does_not_count_the_cursors_for_each() {
    let webhook = |number| Change {
        kind: Kind::Webhook.into(),
        name: format!("w{number}"),
        resource: Some(Resource {
            name: format!("w{number}"),
            spec: Some(Spec::Webhook(Default::default())),
        }),
        ..Change::default()
    };
    let mut machine = Machine::with_images(0);
    machine.apply(Action::ChangeResources(ChangeResources {
        revision: 0,
        changes: (0..500).map(webhook).collect(),
    }));
    assert!(machine.cost.0 <= ROWS_MAX, "{:?}", machine.cost);
}
