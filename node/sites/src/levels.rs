//! Keeps the feature levels of a pair compatible.
//!
//! A site refuses the accounts of a site with a higher level. Both must therefore support a level
//! before either raises it, and the follower raises it first.

use roadstead_base::error::OperationError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::{level, pair};
use roadstead_proto::rpc::sites::{Pair, Report, Role, SiteRequest};

use crate::Sites;

/// Returns a site's feature level. A site that reports none runs the previous release.
fn level_of(report: &Report) -> u64 {
    report.feature_level.max(level::FLOOR)
}

/// Why one site cannot follow the other.
pub(crate) struct Gap {
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

/// Returns why the target would refuse the accounts of the source. Both are a name and a report.
pub(crate) fn gap(source: (&str, &Report), target: (&str, &Report)) -> Option<Gap> {
    let (required, current) = (level_of(source.1), level_of(target.1));
    let (source, target) = (source.0, target.0);
    (current < required).then(|| Gap {
        cause: format!(
            "{target} cannot follow {source}, because its feature level is {current} instead of \
             {required}"
        ),
        remedy: format!(
            "upgrade {target} if necessary, and run `roadstead cluster raise-feature-level \
             {required}` there"
        ),
    })
}

/// Returns why this site must not raise its level. `pair` has the other site's current report.
fn objection(pair: &Pair, wanted: u64) -> Option<String> {
    let (other, name) = (pair.other.clone().unwrap_or_default(), &pair.other_name);
    if other.feature_level_max < wanted {
        Some(format!(
            "the paired site {name} does not support feature level {wanted}; upgrade all its nodes \
             first and check that `cluster.featurelevel` allows it"
        ))
    } else if pair::own(pair).role() != Role::Follower && level_of(&other) < wanted {
        Some(format!(
            "the follower of a pair raises its level first; run `roadstead cluster \
             raise-feature-level {wanted}` at {name}"
        ))
    } else {
        None
    }
}

impl Sites {
    /// Refuses a raise of the feature level that could break the pair. It contacts the other site.
    #[boxed]
    pub async fn check_raise(&self, wanted: u64) -> Result<(), OperationError> {
        let is_paired = self.pair().await?.is_some();
        let supported = self.metadata.feature_level_max();
        if !is_paired || wanted <= self.metadata.feature_level()? || wanted > supported {
            return Ok(());
        }
        // A whole exchange would fail at a follower that is already below its primary.
        let refusal = match Box::pin(self.send(SiteRequest::default())).await {
            Ok((pair, _)) => objection(&pair, wanted),
            Err(failure) => Some(format!(
                "cannot check the feature level of the paired site: {failure}; see `roadstead site \
                 status`, or run `roadstead site unpair` if that site is lost"
            )),
        };
        refusal.map_or(Ok(()), |reason| Err(OperationError::Conflict(reason)))
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::sites::Position;

    use super::*;

    #[test]
    fn both_sites_must_support_a_level_and_the_follower_raises_it_first() {
        let (old, new) = (level::FLOOR, level::FEATURE_LEVEL);
        for (role, feature_level, feature_level_max, is_allowed) in [
            (Role::Follower, 0, 0, false),
            (Role::Follower, old, old, false),
            (Role::Follower, old, new, true),
            (Role::Follower, new, new, true),
            (Role::Primary, 0, 0, false),
            (Role::Primary, old, new, false),
            (Role::Yielding, old, new, false),
            (Role::Primary, new, new, true),
        ] {
            let pair = Pair {
                position: Some(Position {
                    role: role.into(),
                    ..Position::default()
                }),
                other: Some(Report {
                    feature_level,
                    feature_level_max,
                    ..Report::default()
                }),
                ..Pair::default()
            };
            assert_eq!(objection(&pair, new).is_none(), is_allowed, "{pair:?}");
        }
    }
}
