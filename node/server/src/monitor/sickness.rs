//! Decides when a node counts as sick, and which members can take over from it.

use std::time::Duration;

use roadstead_base::conditions::limits::APPLY_LAG_MAX;
use roadstead_base::conditions::members::{link, statuses};
use roadstead_base::conditions::{service, slow_links};
use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::{ClusterStatus, Member};
use roadstead_proto::rpc::peer::{Condition, Link, NodeReport, NodeStatus, Service};
use tokio::time::Instant;

use crate::limits::{
    FRESH_ROUND_TRIPS, HANDOVER_DELAY_MAX, HANDOVER_DELAY_MIN, SICK_AFTER, WELL_AFTER,
};

/// Damps a node's changes between sick and well, and between degrees of sickness.
#[derive(Debug, Default)]
pub(super) struct Sickness {
    /// The condition for which the node counts as sick.
    acted_on: Option<Condition>,
    /// Since when the observations contradict that.
    changing_since: Option<Instant>,
    /// The last handover: its time, the delay before another, and its condition.
    handover: Option<(Instant, Duration, String)>,
}

/// Returns what a node with this sickness, if any, can serve.
pub(super) fn service_with(sickness: Option<&Condition>) -> Service {
    sickness.map_or(Service::Everything, service::left_by)
}

impl Sickness {
    /// Takes the node's present sickness, and returns the one that it acts on.
    pub(super) fn observe(&mut self, present: Option<&Condition>) -> Option<&Condition> {
        let change = service_with(present).cmp(&service_with(self.acted_on.as_ref()));
        if change.is_ne() {
            let since = self.changing_since.get_or_insert_with(Instant::now);
            if since.elapsed()
                < if change.is_lt() {
                    SICK_AFTER
                } else {
                    WELL_AFTER
                }
            {
                return self.acted_on.as_ref();
            }
            match present {
                Some(it) => tracing::warn!(condition = it.name, cause = it.cause, "node is sick"),
                None => tracing::info!("node is healthy again"),
            }
        }
        (self.acted_on, self.changing_since) = (present.cloned(), None);
        self.acted_on.as_ref()
    }

    /// Returns whether a handover is due, and records that it starts.
    pub(super) fn start_handover(&mut self) -> bool {
        let Some(Condition { name, .. }) = &self.acted_on else {
            return false;
        };
        let delay = match self.handover.as_ref().filter(|it| it.2 == *name) {
            Some((at, delay, _)) if at.elapsed() < *delay => return false,
            Some((at, delay, _)) if at.elapsed() < HANDOVER_DELAY_MAX * 2 => {
                HANDOVER_DELAY_MAX.min(*delay * 2)
            }
            _ => HANDOVER_DELAY_MIN,
        };
        self.handover = Some((Instant::now(), delay, name.clone()));
        true
    }
}

/// A member that has just reported to the responding node.
struct Peer<'a> {
    member: &'a Member,
    status: &'a NodeStatus,
    report: &'a NodeReport,
    link: &'a Link,
    /// Whether it is well, and does all that the responding node does when that is well.
    is_fit: bool,
    service: Service,
}

fn own_status(cluster: &ClusterStatus) -> Option<&NodeStatus> {
    statuses(cluster).find(|it| it.node == cluster.answered_by)
}

fn within_mode(service: Service, report: &NodeReport) -> Service {
    if report.is_read_only {
        service.min(Service::Pulls)
    } else {
        service
    }
}

fn peers(cluster: &ClusterStatus) -> impl Iterator<Item = Peer<'_>> {
    let own = own_status(cluster);
    cluster.members.iter().filter_map(move |member| {
        let (own, status) = (own?, member.status.as_ref()?);
        let (report, link) = (status.report.as_deref()?, link(own, member.node)?);
        let age_max_ms = milliseconds(SICK_AFTER) + link.round_trip_ms * FRESH_ROUND_TRIPS;
        let does_as_much = !report.is_read_only || own.report.as_ref()?.is_read_only;
        (link.age_ms <= age_max_ms && !status.is_draining).then(|| Peer {
            member,
            status,
            report,
            link,
            is_fit: report.is_fit && does_as_much,
            service: within_mode(service::of(cluster, status), report),
        })
    })
}

/// Returns the best of the members that serve more than the responding node does with `sickness`.
fn better_peers<'a>(cluster: &'a ClusterStatus, sickness: &Condition) -> Vec<Peer<'a>> {
    let Some(report) = own_status(cluster).and_then(|it| it.report.as_ref()) else {
        return Vec::new();
    };
    let own = within_mode(service::left_by(sickness), report);
    let mut better = Vec::from_iter(peers(cluster).filter(|it| it.is_fit || it.service > own));
    let best = better.iter().map(|it| (it.is_fit, it.service)).max();
    better.retain(|it| Some((it.is_fit, it.service)) == best);
    better
}

/// Returns whether the responding node should leave its clients to another member.
pub(super) fn has_better_peer(cluster: &ClusterStatus, sickness: &Condition) -> bool {
    !better_peers(cluster, sickness).is_empty()
}

/// Returns the addresses of the better members to which the responding node can open a tunnel.
pub(super) fn forwarding_targets(cluster: &ClusterStatus, sickness: &Condition) -> Vec<String> {
    let is_quick = |link| own_status(cluster).is_some_and(|own| !slow_links::is_slow(own, link));
    let better = better_peers(cluster, sickness).into_iter();
    let usable = better
        .filter(|it| it.report.accepts_forwarded && it.link.error.is_empty() && is_quick(it.link));
    usable.map(|peer| peer.member.address.clone()).collect()
}

/// Returns a voter that has caught up and would lead better, preferably one that reaches all others.
/// A sick one does only if the responding node's own sickness harms the whole cluster.
pub(super) fn successor(cluster: &ClusterStatus) -> Option<u64> {
    let is_urgent = service::is_bad_leader(cluster, cluster.answered_by);
    let is_able = |peer: &Peer<'_>| {
        peer.report.has_leader && !service::is_bad_leader(cluster, peer.member.node)
    };
    let candidates = peers(cluster)
        .filter(|peer| peer.member.is_voter && peer.report.apply_lag <= APPLY_LAG_MAX)
        .filter(|peer| peer.is_fit || (is_urgent && is_able(peer)));
    let best = candidates.max_by_key(|peer| {
        let links = peer.report.links.iter().filter(|it| it.error.is_empty());
        let applied = peer.status.last_applied_index;
        (peer.is_fit, peer.service, links.count(), applied)
    });
    best.map(|peer| peer.member.node)
}

#[cfg(test)]
mod tests {
    use roadstead_base::conditions::catalog::{
        CLOCK_WRONG, DISK_FULL, DISK_SLOW, STORE_UNAVAILABLE,
    };
    use roadstead_base::testing::statuses::{cluster, report, sicken, status};
    use tokio::time::advance;

    use super::*;

    fn steps_aside(cluster: &ClusterStatus) -> bool {
        has_better_peer(cluster, service::worst_sickness(cluster, 1).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn short_changes_are_ignored_in_both_directions() {
        let (mut sickness, condition) = (Sickness::default(), Condition::default());
        let mut acted = String::new();
        for second in "xx.xxxx...x.......".chars() {
            let is_sick = sickness
                .observe((second == 'x').then_some(&condition))
                .is_some();
            acted.push(if is_sick { 'x' } else { '.' });
            advance(Duration::from_secs(1)).await;
        }
        assert_eq!(acted, "......xxxxxxxxxx..");
    }

    #[tokio::test(start_paused = true)]
    async fn handovers_for_one_sickness_become_rarer() {
        let (mut sickness, mut seconds) = (Sickness::default(), Vec::new());
        for second in 0..100 {
            sickness.observe(Some(&Condition::default()));
            seconds.extend(sickness.start_handover().then_some(second));
            advance(Duration::from_secs(1)).await;
        }
        assert_eq!(seconds, [3, 8, 18, 38, 78]);
    }

    #[test]
    fn only_a_fit_member_with_a_fresh_report_takes_over() {
        assert_eq!(successor(&cluster(2)), Some(2));
        let faults: [fn(&mut ClusterStatus); 6] = [
            |it| report(it, 2).is_fit = false,
            |it| report(it, 2).is_read_only = true,
            |it| report(it, 1).links[0].age_ms = 3_000,
            |it| status(it, 2).is_draining = true,
            |it| status(it, 2).report = None,
            |it| it.members[1].status = None,
        ];
        for (index, fault) in faults.into_iter().enumerate() {
            let mut cluster = cluster(2);
            sicken(&mut cluster, 1, &DISK_FULL);
            fault(&mut cluster);
            assert_eq!(
                (steps_aside(&cluster), successor(&cluster)),
                (false, None),
                "{index}"
            );
        }
        let mut lagging = cluster(2);
        sicken(&mut lagging, 1, &DISK_FULL);
        report(&mut lagging, 2).apply_lag = 5_000;
        assert_eq!((steps_aside(&lagging), successor(&lagging)), (true, None));
    }

    #[test]
    fn a_node_without_the_store_gives_way_to_one_that_can_read_it() {
        let mut cluster = cluster(2);
        sicken(&mut cluster, 1, &STORE_UNAVAILABLE);
        sicken(&mut cluster, 2, &STORE_UNAVAILABLE);
        assert!(!steps_aside(&cluster));
        cluster.conditions.last_mut().unwrap().cause = service::ONLY_WRITES_FAIL.to_owned();
        assert!(steps_aside(&cluster));
    }

    #[test]
    fn a_sick_node_gives_way_to_one_that_is_less_sick() {
        for (own, other, expected) in [
            (STORE_UNAVAILABLE, DISK_FULL, (true, None)),
            (DISK_FULL, STORE_UNAVAILABLE, (false, None)),
            (DISK_FULL, DISK_FULL, (false, None)),
            (CLOCK_WRONG, STORE_UNAVAILABLE, (false, None)),
            (DISK_SLOW, STORE_UNAVAILABLE, (false, Some(2))),
            (DISK_SLOW, DISK_SLOW, (false, None)),
        ] {
            let mut cluster = cluster(2);
            sicken(&mut cluster, 1, &own);
            sicken(&mut cluster, 2, &other);
            let found = (steps_aside(&cluster), successor(&cluster));
            assert_eq!(found, expected, "{} beside {}", own.name, other.name);
        }
    }
}
