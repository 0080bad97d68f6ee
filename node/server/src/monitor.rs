//! Keeps this node's report current, evaluates the conditions, and acts when the node is sick.

mod backlogs;
mod backups;
pub(crate) mod probes;
mod progress;
mod sickness;
pub(crate) mod writes;

use std::sync::Arc;

use roadstead_admin::cluster_status;
use roadstead_base::conditions;
use roadstead_base::conditions::catalog::{
    DISK_LOW, DISK_SLOW, DISK_UNWRITABLE, LOG_STALLED, NODE_DRAINING, NODE_FAILED,
};
use roadstead_base::conditions::limits::DISK_LOW_PERCENT;
use roadstead_base::conditions::{Found, THIS_NODE, service};
use roadstead_base::error::with_causes;
use roadstead_base::format::size;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::net::tls::Acceptor;
use roadstead_base::net::traffic::Route;
use roadstead_base::runtime::polling::next_poll;
use roadstead_base::runtime::task::spawn;
use roadstead_base::secrets::Keyring;
use roadstead_cluster::Metadata;
use roadstead_http::Shared;
use roadstead_maintenance::store_move::Pair;
use roadstead_proto::rpc::admin::ClusterStatus;
use roadstead_proto::rpc::peer::{Condition, Service};
use tokio::time::sleep;

pub(crate) use self::backlogs::watch_backlogs;
pub(crate) use self::backups::watch_backups;
use self::probes::{Failure, Probe};
use self::progress::Progress;
use self::sickness::{Sickness, forwarding_targets, has_better_peer, service_with, successor};
use self::writes::Writes;
use crate::limits::{FSYNC_TIME_MAX, HEALTH_INTERVAL, LAST_REPORT_TIME, LOG_STALL_TIME};

/// The parts of a node whose health is observed.
pub(crate) struct Monitor {
    pub(crate) guard: StoreGuard,
    pub(crate) pair: Option<Arc<Pair>>,
    pub(crate) store: Probe,
    pub(crate) writes: Arc<Writes>,
    pub(crate) disk: Probe,
    pub(crate) tls: Option<Acceptor>,
    pub(crate) keyring: Keyring,
    pub(crate) is_read_only: bool,
    /// `cluster.forward`
    pub(crate) forwards: bool,
}

impl Monitor {
    /// Reports this node's health now, and returns a task that updates it.
    pub(crate) fn start(self, shared: &Arc<Shared>) -> impl Future<Output = ()> + Send + use<> {
        // The first evaluation already depends on it.
        self.guard.metadata().board().facts().report.is_read_only = self.is_read_only;
        let (mut sickness, mut progress) = (Sickness::default(), Progress::default());
        self.update(shared, &mut sickness, &mut progress);
        let shared = Arc::downgrade(shared);
        async move {
            loop {
                next_poll(HEALTH_INTERVAL).await;
                let Some(shared) = shared.upgrade() else {
                    return;
                };
                if let Some(to) = self.update(&shared, &mut sickness, &mut progress) {
                    spawn(hand_over(self.guard.metadata().clone(), to));
                }
            }
        }
    }

    /// Returns the member to which this node should give its leadership now.
    fn update(
        &self,
        shared: &Shared,
        sickness: &mut Sickness,
        progress: &mut Progress,
    ) -> Option<u64> {
        let metadata = self.guard.metadata();
        let node = metadata.identity().node;
        let is_leader = metadata.status().is_leader;
        self.observe(shared, progress);
        conditions::expire(metadata.board());
        conditions::raise_stuck_jobs(metadata.board(), is_leader);
        let cluster = cluster_status(metadata.polled_members().ok()?, metadata);
        let own = service::worst_sickness(&cluster, node);
        let sick_of = sickness.observe(own);
        let is_leaving = shared.is_draining() || shared.traffic.is_withdrawn();
        let is_serving = shared.check_serving().is_ok() && !is_leaving;
        // Clients still arrive for a while, and a sick node that is leaving would fail them.
        let route = sick_of
            .filter(|_| is_serving || is_leaving)
            .map(|sickness| self.route(&cluster, shared, sickness));
        shared.traffic.set_route(route.unwrap_or_default());
        // Peers learn of a decline before this node acts on it, so two never defer to each other.
        let is_proven = self.store.has_passed() || cluster.members.len() == 1;
        let service = if is_serving && is_proven && cluster.has_quorum {
            service_with(own).min(service_with(sick_of))
        } else {
            Service::Nothing
        };
        let mut facts = metadata.board().facts();
        let report = &mut facts.report;
        report.set_service(service);
        report.is_fit = service == Service::Everything;
        report.is_deferring = shared.traffic.is_deferring();
        report.accepts_forwarded = shared.traffic.has_tunnels();
        report.secrets_keys = self.keyring.get().fingerprints();
        let to = successor(&cluster).filter(|_| {
            is_leader && cluster.has_quorum && own.is_some() && sickness.start_handover()
        });
        facts.current = cluster.conditions;
        to
    }

    /// Returns where the clients of this node go while it is sick.
    fn route(&self, cluster: &ClusterStatus, shared: &Shared, sickness: &Condition) -> Route {
        let forwards = self.forwards && shared.traffic.has_tunnels();
        let targets = forwarding_targets(cluster, sickness);
        if forwards && !targets.is_empty() {
            Route::Through(targets)
        } else if has_better_peer(cluster, sickness) {
            Route::Elsewhere(sickness.name.clone())
        } else {
            Route::Here
        }
    }

    fn observe(&self, shared: &Shared, progress: &mut Progress) {
        let expires = self.tls.as_ref().map(Acceptor::expires);
        let space = shared.registry.space();
        let space_error = space.check().err().map(|error| with_causes(&error));
        let store_error = self
            .guard
            .alarm()
            .or_else(|| Some(self.store.failure()?.to_string()));
        let store_error = store_error.or_else(|| self.pair.as_ref()?.upload_error());
        if store_error.is_some() || space_error.is_some() {
            self.writes.forget_failures();
        }
        let allows_anonymous_writes = shared.guard.allows_anonymous_writes();
        let not_ready = shared.check_in_service().err().map(|it| it.to_string());
        let board = self.guard.metadata().board();
        {
            let health = &mut board.facts().health;
            health.not_ready_reason = not_ready.unwrap_or_default();
            health.http_certificate_expires = expires;
            health.space_error = space_error.unwrap_or_default();
            health.store_error = store_error.unwrap_or_default();
            health.allows_anonymous_writes = allows_anonymous_writes;
        }
        let mut found = Found::default();
        match self.disk.failure() {
            Some(Failure::Slow(_)) => {
                let cause =
                    format!("fsync on the metadata disk takes more than {FSYNC_TIME_MAX:?}");
                found.add(&DISK_SLOW, THIS_NODE, cause);
            }
            Some(missing @ Failure::Missing(_)) => add_damage(&missing.to_string(), &mut found),
            Some(error) if space.check().is_ok() => {
                let cause = format!("cannot create a file on the metadata disk: {error}");
                found.add(&DISK_UNWRITABLE, THIS_NODE, cause);
            }
            _ => {}
        }
        if let Some(disk) = space
            .blob_disk()
            .filter(|it| it.free < it.total / 100 * DISK_LOW_PERCENT)
        {
            let (free, total) = (size(disk.free), size(disk.total));
            let cause = format!("the blob disk has {free} of {total} free");
            let condition = found.add(&DISK_LOW, THIS_NODE, cause);
            (condition.key, condition.remedy) = ("blobs".to_owned(), disk.advice().to_owned());
        }
        self.check_log(progress, &mut found);
        if let Some(damage) = self.guard.metadata().file_damage() {
            add_damage(&damage, &mut found);
        }
        self.writes.check(&mut found);
        if shared.traffic.is_withdrawn() {
            found
                .add(&NODE_DRAINING, THIS_NODE, "it is being removed")
                .remedy =
                "wait; if the removal is interrupted, the node takes clients again".to_owned();
        }
        if let Some(tls) = &self.tls {
            tls.check(&mut found);
        }
        conditions::raise(board, "monitor", found);
    }

    fn check_log(&self, progress: &mut Progress, found: &mut Found) {
        let metadata = self.guard.metadata();
        let (status, statistics) = (metadata.status(), metadata.statistics());
        let applied = status.last_applied_index;
        // A quorum that acknowledges heartbeats should also commit the leader's entries.
        let lag = if status.is_leader && statistics.has_leader {
            status.last_log_index.saturating_sub(applied)
        } else {
            statistics.apply_lag
        };
        // A slow disk has its own condition, and leaves the node its pulls.
        if progress.observe(applied, lag) >= metadata.allow(LOG_STALL_TIME)
            && self.disk.failure().is_none()
        {
            let cause = format!("its log has stalled at entry {applied}");
            found.add(&LOG_STALLED, THIS_NODE, cause);
        }
    }
}

/// A node with damaged files keeps running, so that it can report them.
fn add_damage(damage: &str, found: &mut Found) {
    let cause = format!("its metadata is damaged: {damage}");
    let remedy = "check the metadata disk, and replace the node (docs/guides/recovery.md); \
        recover a single node with `roadstead cluster restore`. A restart repairs nothing";
    found.add(&NODE_FAILED, THIS_NODE, cause).remedy = remedy.to_owned();
}

async fn hand_over(metadata: Metadata, to: u64) {
    tracing::warn!(to, "leader is sick; transferring leadership");
    if let Err(status) = metadata.transfer_leadership(to).await {
        tracing::warn!(reason = status.message(), "leadership transfer failed");
    }
}

/// Gives the other members time to learn why this node exits.
pub(crate) async fn report_failure(metadata: &Metadata, cause: &str) {
    if metadata.statistics().voters > 1 {
        let mut found = Found::default();
        found.add(&NODE_FAILED, THIS_NODE, cause);
        conditions::raise(metadata.board(), "failure", found);
        sleep(LAST_REPORT_TIME).await;
    }
}
