//! Makes this site the primary.

use roadstead_base::error::OperationError;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::pair;
use roadstead_proto::rpc::sites::change_pair::Change;
use roadstead_proto::rpc::sites::{
    News, Pair, PromoteSiteRequest, PromoteSiteResponse, Report, Role, SiteRequest,
};
use roadstead_proto::rpc::state::Presence;
use tokio::time::{Instant, sleep};

use crate::exchange::{Failure, is_following};
use crate::limits::{PROMOTION_WAIT, RETRY_DELAY};
use crate::{Sites, levels};

/// What a promotion without `--force` does next.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Done,
    Compare,
    Wait(String),
    /// It may go away by itself.
    Obstacle(String),
    Refuse(String),
    TakeOver,
}

/// `pair` is the result of an exchange. `comparison` is the one that this promotion has requested, or 0.
fn next_step(pair: &Pair, own_obstacle: &str, comparison: u64) -> Step {
    let (own, other, name) = (pair::own(pair), pair::other(pair), &pair.other_name);
    let refuse = |state: &str| {
        Step::Refuse(format!(
            "{state}; add --force to replace the accounts at {name} with those of {}",
            pair.name
        ))
    };
    match (own.role(), other.role()) {
        (Role::Primary, Role::Follower) => return Step::Done,
        // It still has the newest accounts.
        (Role::Yielding, Role::Follower) => return Step::TakeOver,
        (Role::Follower, Role::Follower) => return refuse("no site is the primary"),
        (Role::Follower, _) => {}
        _ => return refuse("both sites are the primary"),
    }
    if let Some(report) = pair.other.as_ref().filter(|it| !it.obstacle.is_empty()) {
        return Step::Obstacle(format!("{name} sends no accounts: {}", report.obstacle));
    } else if !own_obstacle.is_empty() {
        return Step::Obstacle(own_obstacle.to_owned());
    } else if !own.warnings.is_empty() {
        return Step::Obstacle(own.warnings.join("; "));
    } else if comparison == 0 {
        return Step::Compare;
    }
    for (source, target, position) in [(name, &pair.name, other), (&pair.name, name, own)] {
        if position.compared < comparison {
            return Step::Wait(format!("the images from {source} to {target}"));
        } else if !position.difference.is_empty() {
            return Step::Obstacle(format!(
                "{target} differs from {source}: {}",
                position.difference
            ));
        }
    }
    Step::TakeOver
}

/// Refuses to promote a follower whose accounts the other site could not apply.
fn refusal_for_level(pair: &Pair, own: &Report) -> Option<Step> {
    let other = pair.other.as_ref()?;
    let gap = levels::gap((&pair.name, own), (&pair.other_name, other))?;
    let is_follower = pair::own(pair).role() == Role::Follower;
    is_follower.then(|| Step::Refuse(format!("{}; {}", gap.cause, gap.remedy)))
}

impl Sites {
    #[boxed]
    pub async fn promote(
        &self,
        request: PromoteSiteRequest,
    ) -> Result<PromoteSiteResponse, OperationError> {
        if self.pair().await?.is_none() {
            return Err(not_paired());
        } else if request.force {
            return self.force().await;
        }
        let deadline = Instant::now() + PROMOTION_WAIT;
        let mut response = PromoteSiteResponse {
            comparison: request.comparison,
            ..PromoteSiteResponse::default()
        };
        while Instant::now() < deadline {
            let (pair, step) = match self.exchange().await {
                Ok(pair) => {
                    let own = self.report(&pair).await?;
                    let step = refusal_for_level(&pair, &own)
                        .unwrap_or_else(|| next_step(&pair, &own.obstacle, response.comparison));
                    (pair, step)
                }
                Err(failure) => (Pair::default(), Step::Obstacle(failure.to_string())),
            };
            match step {
                Step::Compare => {
                    self.change(Change::RequestComparison(Presence {})).await?;
                    let pair = self.pair().await?.ok_or_else(not_paired)?;
                    response.comparison = pair::own(&pair).requested;
                    continue;
                }
                Step::Wait(waiting) => {
                    response.waiting = waiting;
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                Step::Refuse(reason) => return Err(OperationError::Conflict(reason)),
                Step::Obstacle(obstacle) => response.obstacle = obstacle,
                Step::Done => response.term = pair::own(&pair).term,
                Step::TakeOver => match self.relieve(&pair).await {
                    Ok(()) => response.term = self.take_over(&pair).await?,
                    Err(failure) => response.obstacle = failure.to_string(),
                },
            }
            break;
        }
        Ok(response)
    }

    async fn force(&self) -> Result<PromoteSiteResponse, OperationError> {
        let exchanged = self.exchange().await;
        let relieved = match &exchanged {
            Ok(pair) => self.relieve(pair).await.err().map(|it| it.to_string()),
            Err(failure) => Some(failure.to_string()),
        };
        let pair = self.pair().await?.ok_or_else(not_paired)?;
        let is_alone = matches!(exchanged, Err(Failure::Silent { .. } | Failure::Unknown(_)));
        if pair::lacks_revocations(&pair, &pair::other(&pair)) && !is_alone {
            let (own, other) = (&pair.name, &pair.other_name);
            return Err(OperationError::Conflict(format!(
                "{own} was restored without the latest revocations, and would undo them at {other}; run \
                 `roadstead site promote --force --context {other}`, or to keep the restored accounts, \
                 run `roadstead site unpair` and pair the sites again"
            )));
        }
        let (own, other) = (pair::own(&pair), pair::other(&pair));
        // A repeated command must not raise the term again, or it could outbid a promotion at the other
        // site without a conflict.
        let is_settled = match exchanged {
            Ok(_) => other.role() == Role::Follower,
            Err(_) => other.term < own.term,
        };
        Ok(PromoteSiteResponse {
            term: match own.role() {
                Role::Primary if is_settled => own.term,
                _ => self.take_over(&pair).await?,
            },
            obstacle: relieved.unwrap_or_default(),
            ..PromoteSiteResponse::default()
        })
    }

    /// Stops the changes at the primary, and fetches the last of them.
    async fn relieve(&self, pair: &Pair) -> Result<(), Failure> {
        if !is_following(pair) {
            return Ok(());
        }
        let news = News {
            asks_to_yield: true,
            ..News::default()
        };
        let request = SiteRequest {
            news: Some(news),
            ..SiteRequest::default()
        };
        Box::pin(self.send(request)).await?;
        let pair = self.exchange().await?;
        Box::pin(self.follow_descriptions(&pair)).await?;
        // Later changes are queued ones, which arrive under any term.
        let other = pair::other(&pair);
        if !is_following(&pair) || other.role() != Role::Yielding {
            return Err(Failure::Local(format!(
                "{} has not yielded",
                pair.other_name
            )));
        }
        Ok(())
    }

    async fn take_over(&self, pair: &Pair) -> Result<u64, OperationError> {
        let term = pair::own(pair).term + 1;
        match self.change(Change::Promote(term)).await {
            Err(error) if error.reason().is_some() => {
                let reason = "another promotion came first; see `roadstead site status`";
                return Err(OperationError::Conflict(reason.to_owned()));
            }
            result => result?,
        }
        tracing::info!(term, "site promoted to primary");
        Ok(term)
    }
}

fn not_paired() -> OperationError {
    OperationError::Conflict("this site is not paired; see `roadstead site pair`".to_owned())
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::sites::{Position, Report};

    use super::*;

    fn step(roles: [Role; 2], compared: [u64; 2], difference: &str, comparison: u64) -> Step {
        let position = |index: usize| Position {
            role: roles[index].into(),
            compared: compared[index],
            difference: difference.to_owned(),
            ..Position::default()
        };
        let pair = Pair {
            position: Some(position(0)),
            other: Some(Report {
                position: Some(position(1)),
                ..Report::default()
            }),
            ..Pair::default()
        };
        next_step(&pair, "", comparison)
    }

    #[test]
    fn a_follower_takes_over_only_after_both_comparisons_of_this_promotion() {
        for other in [Role::Primary, Role::Yielding] {
            let roles = [Role::Follower, other];
            assert_eq!(step(roles, [4, 4], "", 0), Step::Compare);
            assert!(matches!(step(roles, [5, 4], "", 5), Step::Wait(_)));
            assert!(matches!(step(roles, [4, 5], "", 5), Step::Wait(_)));
            assert!(matches!(step(roles, [5, 5], "app:1", 5), Step::Obstacle(_)));
            assert_eq!(step(roles, [5, 6], "", 5), Step::TakeOver);
        }
    }

    #[test]
    fn a_conflict_needs_a_decision() {
        for role in [Role::Primary, Role::Follower] {
            assert!(matches!(step([role, role], [5, 5], "", 5), Step::Refuse(_)));
        }
        assert_eq!(
            step([Role::Primary, Role::Follower], [0, 0], "", 0),
            Step::Done
        );
    }
}
