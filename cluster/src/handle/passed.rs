//! Lets a request use the read barrier of its authentication for its lookup too.
//!
//! A barrier that began after a request arrived makes every later read of that request
//! linearizable. Only the first lookup reuses it, because a later one may wait for a change.

use std::cell::Cell;

tokio::task_local! {
    static CURRENT: Scope;
}

struct Scope {
    passed: Cell<Passed>,
    is_recording: bool,
}

/// The read barrier that a request has passed, if any, with the cluster time that it supplied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Passed(Option<u64>);

impl Passed {
    /// Runs work that changes nothing, so that all its reads can share one barrier.
    pub async fn record<F: Future>(work: F) -> (F::Output, Self) {
        let scope = Scope {
            passed: Cell::default(),
            is_recording: true,
        };
        let recorded = async { (work.await, CURRENT.with(|it| it.passed.get())) };
        CURRENT.scope(scope, recorded).await
    }

    /// Runs later work of the same request, whose first read then needs no barrier.
    pub fn reuse<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        let scope = Scope {
            passed: Cell::new(self),
            is_recording: false,
        };
        CURRENT.scope(scope, work)
    }
}

/// Returns the cluster time of a barrier that this task may reuse.
pub(super) fn take() -> Option<u64> {
    let take = |scope: &Scope| match scope.is_recording {
        true => scope.passed.get(),
        false => scope.passed.take(),
    };
    CURRENT.try_with(take).unwrap_or_default().0
}

/// Notes that this task has passed a barrier.
pub(super) fn note(now_ms: u64) {
    let _outside = CURRENT.try_with(|scope| {
        if scope.is_recording {
            scope.passed.set(Passed(Some(now_ms)));
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_recorded_barrier_serves_one_later_read() {
        let (seen, passed) = Passed::record(async {
            let before = take();
            note(7);
            [before, take(), take()]
        })
        .await;
        assert_eq!(seen, [None, Some(7), Some(7)]);
        assert_eq!(take(), None);
        let later = passed.reuse(async {
            let first = take();
            note(8);
            [first, take()]
        });
        assert_eq!(later.await, [Some(7), None]);
    }
}
