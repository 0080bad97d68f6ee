//! Runs the passes of rules between three sites, each with the real state machine in memory.
//!
//! Clients act at random, and [`book`] checks the six rules of the replication guide from what each
//! command has changed. A seed reproduces a run: set `SIMULATION_SEED` and `SIMULATION_SEEDS`.

mod book;
mod clients;
mod site;
mod world;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::BoxFuture;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::{changes, events};
use roadstead_config::resources::settings;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{AdvanceCursor, OpenCursor};
use roadstead_proto::rpc::replication::Change;
use serde_json::json;
use tokio::sync::mpsc;

use self::clients::Clients;
use self::site::Handle;
use self::world::{Edge, Flaw, SITES, Who, World};
use crate::rule::forwarding;
use crate::rule::route::Route;
use crate::workers::pass::Pass;
use crate::{Error, cursor_name};

const STEPS: usize = 40;
const ROUNDS_MAX: usize = 12;

/// The source, the target and the direction of each rule.
const TOPOLOGIES: &[&[(usize, usize, &str)]] = &[
    &[(0, 1, "push")],
    &[(0, 1, "pull")],
    &[(0, 1, "push"), (1, 0, "push")],
    &[(0, 1, "pull"), (1, 0, "pull")],
    &[(0, 1, "push"), (1, 0, "pull")],
    &[(0, 1, "push"), (1, 2, "push")],
    &[(0, 1, "pull"), (1, 2, "pull")],
    &[(0, 1, "push"), (1, 2, "pull")],
    &[(0, 1, "pull"), (2, 1, "push")],
    &[
        (0, 1, "push"),
        (1, 0, "push"),
        (1, 2, "push"),
        (2, 1, "push"),
    ],
];

/// SplitMix64, so that a seed means the same with every version of the dependencies.
#[derive(Default)]
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items = Vec::from_iter(items);
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len())))
    }
}

/// What happens to a batch of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Sent,
    /// The next leader sends them again.
    Repeated,
    /// They have left a full log.
    Dropped,
}

struct Simulation {
    world: Arc<Mutex<World>>,
    routes: Vec<Route>,
    random: Random,
}

/// Polls a future that waits for nothing but its own yields.
fn complete<T>(future: impl Future<Output = T>) -> T {
    let mut future = Box::pin(future);
    loop {
        if let Some(result) = future.as_mut().now_or_never() {
            return result;
        }
    }
}

/// Stores what a rule's workers store before its cursor moves, and after a pass has found its `peer`.
fn record_forwarding(world: &mut World, rule: usize, peer: Option<String>) {
    let edge = world.edges[rule].clone();
    let (site, name) = (edge.owner(), cursor_name(&edge.config.name));
    let mut forwarding = forwarding::of(&world.sites[site].rows, &edge.config).unwrap();
    forwarding.peer = peer.unwrap_or(forwarding.peer);
    forwarding.after = forwarding.after.min(world.now_ms);
    let advance = AdvanceCursor {
        name,
        forwarding: Some(forwarding),
        ..AdvanceCursor::default()
    };
    world
        .apply(site, Who::Operator, Action::AdvanceCursor(advance))
        .unwrap();
}

impl Simulation {
    fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let (mut random, mut world) = (Random(seed), World::new(flaw));
        for (number, (source, target, direction)) in TOPOLOGIES[random.below(TOPOLOGIES.len())]
            .iter()
            .enumerate()
        {
            let mut keys = json!({
                "direction": direction, "url": "https://site.example.com", "repositories": ["app"],
                "delete": random.below(5) > 0,
            });
            if random.below(3) == 0 {
                keys["tags"] = json!(["v*"]);
            }
            let config = settings::rule(&format!("rule{number}"), &keys.to_string()).unwrap();
            world.log(format!("rule{number}: {source} to {target}, {keys}"));
            let edge = Edge {
                source: *source,
                target: *target,
                config,
            };
            let name = cursor_name(&edge.config.name);
            world
                .apply(
                    edge.owner(),
                    Who::Operator,
                    Action::OpenCursor(OpenCursor { name }),
                )
                .unwrap();
            world.edges.push(edge);
            record_forwarding(&mut world, number, None);
        }
        world.network = Random(seed);
        let (rules, world) = (world.edges.len(), Arc::new(Mutex::new(world)));
        let routes = Vec::from_iter((0..rules).map(|rule| Self::route(&world, rule)));
        Self {
            world,
            routes,
            random,
        }
    }

    fn route(world: &Arc<Mutex<World>>, rule: usize) -> Route {
        let edge = lock(world).edges[rule].clone();
        let handle = |site| Handle {
            world: Arc::clone(world),
            site,
            rule,
        };
        let remote = edge.source + edge.target - edge.owner();
        Route::new(
            &edge.config,
            Box::new(handle(edge.owner())),
            Arc::new(handle(remote)),
        )
    }

    /// Runs a pass, and returns what it has reported unless an outage has ended it.
    fn pass<'a>(
        &'a self,
        rule: usize,
        work: impl FnOnce(Pass<'a>) -> BoxFuture<'a, Result<(), Error>>,
    ) -> Option<Vec<Change>> {
        let (sender, mut receiver) = mpsc::channel(10_000);
        let tally = complete(Pass::run(&self.routes[rule], (false, Some(sender)), work));
        let changes = Vec::from_iter(std::iter::from_fn(|| receiver.try_recv().ok()));
        for change in changes.iter().filter(|it| it.action == "fail") {
            lock(&self.world).log(format!("  failed: {} {}", change.target, change.error));
        }
        let peer = lock(&self.routes[rule].progress).peer.clone();
        record_forwarding(&mut lock(&self.world), rule, peer);
        tally.retryable.is_empty().then_some(changes)
    }

    /// Processes up to `limit` events.
    fn follow(&self, rule: usize, limit: usize, fate: Fate) {
        let mut world = lock(&self.world);
        let (edge, name) = (
            world.edges[rule].clone(),
            cursor_name(&self.routes[rule].config.name),
        );
        let rows = &world.sites[edge.source].rows;
        let Some(cursor) = events::cursor(rows, &name)
            .unwrap()
            .filter(|_| edge.is_push())
        else {
            return;
        };
        let batch = events::after(rows, cursor.position, limit).unwrap();
        let Some(position) = batch.last().map(|it| it.sequence) else {
            return;
        };
        world.log(format!("rule{rule} has {} events {fate:?}", batch.len()));
        drop(world);
        let names = changes::names(&batch);
        if fate != Fate::Dropped
            && (self
                .pass(rule, |pass| async move { pass.follow(names).await }.boxed())
                .is_none()
                || fate == Fate::Repeated)
        {
            return;
        }
        let mut world = lock(&self.world);
        let mut forwarding = forwarding::of(&world.sites[edge.source].rows, &edge.config).unwrap();
        if let (Some(Flaw::RefusalsAreForgotten), Fate::Sent)
        | (Some(Flaw::EventsDecide), Fate::Dropped) = (world.flaw, fate)
        {
            forwarding.after = position;
        }
        for forwarding in [Some(forwarding), None] {
            let advance = AdvanceCursor {
                name: name.clone(),
                position,
                forwarding,
                ..AdvanceCursor::default()
            };
            world
                .apply(edge.source, Who::Operator, Action::AdvanceCursor(advance))
                .unwrap();
        }
    }

    fn reconcile(&self, rule: usize) -> Option<Vec<Change>> {
        lock(&self.world).log(format!("rule{rule} reconciles"));
        self.pass(rule, |pass| async move { pass.reconcile().await }.boxed())
    }

    fn replicate(&mut self) {
        let rule = self.random.below(self.routes.len());
        if self.random.below(5) == 0 {
            lock(&self.world).requests_left = Some(self.random.below(12));
        }
        let (is_failover, limit) = (self.random.below(8) == 0, 6 + self.random.below(30));
        let fate = match self.random.below(8) {
            _ if is_failover => Fate::Repeated,
            0 => Fate::Dropped,
            _ => Fate::Sent,
        };
        match self.routes[rule].is_push() && self.random.below(4) > 0 {
            true => self.follow(rule, limit, fate),
            false => drop(self.reconcile(rule)),
        }
        if is_failover {
            self.routes[rule] = Self::route(&self.world, rule);
        }
        lock(&self.world).requests_left = None;
    }

    /// Runs all rules until they change nothing, and returns the reports of their last runs.
    fn settle(&self) -> Option<Vec<Vec<Change>>> {
        for _ in 0..ROUNDS_MAX {
            let before = lock(&self.world).events();
            let rules = 0..self.routes.len();
            for rule in rules.clone() {
                self.follow(rule, usize::MAX, Fate::Sent);
            }
            let reports = Vec::from_iter(rules.map(|rule| self.reconcile(rule).unwrap()));
            if lock(&self.world).events() == before {
                return Some(reports);
            }
        }
        None
    }

    fn run(mut self) -> World {
        let mut clients = Clients::new(&lock(&self.world));
        for _ in 0..STEPS {
            clients.act(&mut lock(&self.world), &mut self.random);
            for _ in 0..self.random.below(3) {
                self.replicate();
            }
        }
        for site in 0..SITES {
            clients::freeze(&mut lock(&self.world), site, false);
            lock(&self.world).end_protection(site);
        }
        match self.settle() {
            Some(reports) => book::check_quiet(&mut lock(&self.world), &reports),
            None => lock(&self.world).fail("quiet", "the rules never stop".to_owned()),
        }
        drop(self.routes);
        Arc::into_inner(self.world).unwrap().into_inner().unwrap()
    }
}

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn quiet_sites_follow_the_six_rules() {
    let first = number("SIMULATION_SEED", 0);
    let (mut failed, mut log) = (Vec::new(), None);
    for seed in first..first + number("SIMULATION_SEEDS", 100) {
        let world = Simulation::new(seed, None).run();
        if let Some((rule, text)) = world.violations.first() {
            failed.push(format!("seed {seed}: {rule}: {text}"));
            log.get_or_insert_with(|| world.lines.join("\n"));
        }
    }
    assert!(
        failed.is_empty(),
        "{}\n\n{}",
        log.unwrap(),
        failed.join("\n")
    );
}

#[test]
fn a_seed_reproduces_its_run() {
    let [first, second] = [(); 2].map(|()| Simulation::new(7, None).run());
    assert_eq!(first.lines, second.lines);
    assert!(
        first
            .sites
            .iter()
            .zip(&second.sites)
            .all(|(a, b)| a.rows == b.rows)
    );
}

#[test]
fn known_faults_are_found() {
    // The search starts at a seed that has revealed the flaw, and continues if that one no longer does.
    for (flaw, first, expected) in [
        (Flaw::DigestsReturn, 8, &["no return"][..]),
        (Flaw::OnlyTagsCount, 16, &["every digest"]),
        (Flaw::RefusalsAreForgotten, 8, &["no return"]),
        (Flaw::EventsDecide, 90, &["every deletion"]),
        (Flaw::AbsenceCounts, 149, &["rule 4"]),
    ] {
        let mut missing = BTreeSet::from_iter(expected);
        for seed in first..first + 1_000 {
            for (rule, _) in Simulation::new(seed, Some(flaw)).run().violations {
                missing.remove(&rule);
            }
            if missing.is_empty() {
                break;
            }
        }
        assert!(missing.is_empty(), "{flaw:?} does not violate {missing:?}");
    }
}
