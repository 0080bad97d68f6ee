//! Decides when a node counts as sick, and which members can take over from it.

use std::time::Duration;

use roadstead_cluster::milliseconds;
use roadstead_proto::rpc::admin::{ClusterStatus, Member};
use roadstead_proto::rpc::peer::{Condition, NodeReport};
use tokio::time::Instant;

use crate::base::conditions::limits::APPLY_LAG_MAX;
use crate::base::conditions::members::{link, statuses};
use crate::server::limits::{HANDOVER_DELAY_MAX, HANDOVER_DELAY_MIN, SICK_AFTER, WELL_AFTER};

/// Damps a node's changes between sick and well.
#[derive(Debug, Default)]
pub(super) struct Sickness {
    /// The name of the condition for which the node counts as sick.
    name: Option<String>,
    /// Since when the observations contradict that.
    changing_since: Option<Instant>,
    /// The last handover: its time, the delay before another, and its condition.
    handover: Option<(Instant, Duration, String)>,
}

impl Sickness {
    /// Takes the node's present sickness, and returns the one that it acts on.
    pub(super) fn observe(&mut self, present: Option<&Condition>) -> Option<&str> {
        if present.is_some() != self.name.is_some() {
            let lasted = self
                .changing_since
                .get_or_insert_with(Instant::now)
                .elapsed();
            match present {
                Some(it) if lasted >= SICK_AFTER => {
                    tracing::warn!(condition = it.name, cause = it.cause, "node is sick");
                }
                None if lasted >= WELL_AFTER => tracing::info!("node is healthy again"),
                _ => return self.name.as_deref(),
            }
        }
        (self.name, self.changing_since) = (present.map(|it| it.name.clone()), None);
        self.name.as_deref()
    }

    /// Returns whether a handover is due, and records that it starts.
    pub(super) fn start_handover(&mut self) -> bool {
        let Some(name) = &self.name else { return false };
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

/// Returns the members that have just told the responding node that they can do its work.
pub(super) fn fit_peers(cluster: &ClusterStatus) -> impl Iterator<Item = (&Member, &NodeReport)> {
    let own = statuses(cluster).find(|it| it.node == cluster.answered_by);
    cluster.members.iter().filter_map(move |member| {
        let (own, status) = (own?, member.status.as_ref()?);
        let report = status.report.as_deref()?;
        let is_fresh = link(own, member.node)?.age_ms <= milliseconds(SICK_AFTER);
        let does_as_much = !report.is_read_only || own.report.as_ref()?.is_read_only;
        (report.is_fit && !status.is_draining && is_fresh && does_as_much)
            .then_some((member, report))
    })
}

/// Returns the addresses of the fit members to which the responding node can open a tunnel.
pub(super) fn forwarding_targets(cluster: &ClusterStatus) -> Vec<String> {
    let own = statuses(cluster).find(|it| it.node == cluster.answered_by);
    let targets = fit_peers(cluster).filter_map(|(member, report)| {
        let can_connect = link(own?, member.node)?.error.is_empty();
        (can_connect && report.accepts_forwarded).then(|| member.address.clone())
    });
    targets.collect()
}

/// Returns a fit voter that has caught up, preferably one that reaches all others.
pub(super) fn successor(cluster: &ClusterStatus) -> Option<u64> {
    let candidates = fit_peers(cluster).filter_map(|(member, report)| {
        let applied = member.status.as_ref()?.last_applied_index;
        let links = report.links.iter().filter(|it| it.error.is_empty()).count();
        (member.is_voter && report.apply_lag <= APPLY_LAG_MAX).then_some((
            links,
            applied,
            member.node,
        ))
    });
    candidates.max().map(|(_, _, node)| node)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::base::conditions::tests::{cluster, report, status};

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
            fault(&mut cluster);
            assert_eq!(fit_peers(&cluster).count(), 0, "{index}");
        }
        let mut lagging = cluster(2);
        report(&mut lagging, 2).apply_lag = 5_000;
        assert_eq!(
            (fit_peers(&lagging).count(), successor(&lagging)),
            (1, None)
        );
    }
}
