//! Limits the load of garbage collection with `gc.rate` and `gc.dutycycle`.
//!
//! All workers share the rate. The duty cycle applies to each worker separately, so a stalled store
//! delays only the workers that use it. Steps take longer on a busy node, and so do the delays.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_base::runtime::mutex::lock;
use tokio::time::{Instant, sleep_until};

use crate::gc::limits::STEP_DELAY_MAX;

/// The throttle of one worker. Each clone is another worker that shares the rate.
#[derive(Debug)]
pub(crate) struct Throttle {
    rate: u32,
    duty_cycle: u32,
    /// The time at which the items taken so far fit within the rate.
    rate_until: Arc<Mutex<Instant>>,
    /// The end of the delay after this worker's last step.
    idle_until: Arc<Mutex<Instant>>,
}

impl Clone for Throttle {
    fn clone(&self) -> Self {
        Self {
            rate_until: Arc::clone(&self.rate_until),
            ..Self::with_limits(self.rate, self.duty_cycle)
        }
    }
}

impl Throttle {
    /// Allows `rate` items per second, and work for `duty_cycle` percent of the time.
    pub(crate) fn with_limits(rate: u32, duty_cycle: u32) -> Self {
        Self {
            rate: rate.max(1),
            duty_cycle: duty_cycle.clamp(1, 100),
            rate_until: Arc::new(Mutex::new(Instant::now())),
            idle_until: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Returns the items per step: as many as the rate allows in 100 ms, from 1 to `max`.
    pub(crate) fn batch(&self, max: usize) -> usize {
        (self.rate as usize / 10).clamp(1, max)
    }

    /// Waits until a step of `count` items is allowed.
    pub(crate) async fn take(&self, count: usize) -> Step {
        let cost = Duration::from_secs_f64(count as f64 / f64::from(self.rate));
        // An idle collector accumulates no allowance.
        let rate_until = update(&self.rate_until, |at| at.max(Instant::now()) + cost);
        sleep_until(update(&self.idle_until, |at| at.max(rate_until))).await;
        Step {
            duty_cycle: self.duty_cycle,
            idle_until: Arc::clone(&self.idle_until),
            started: Instant::now(),
        }
    }
}

/// Work in progress. Dropping it starts the delay before the worker's next step.
#[derive(Debug)]
#[must_use = "it measures the work until it is dropped"]
pub(crate) struct Step {
    duty_cycle: u32,
    idle_until: Arc<Mutex<Instant>>,
    started: Instant,
}

impl Drop for Step {
    fn drop(&mut self) {
        let delay = self.started.elapsed() * (100 - self.duty_cycle) / self.duty_cycle;
        update(&self.idle_until, |_| {
            Instant::now() + delay.min(STEP_DELAY_MAX)
        });
    }
}

fn update(deadline: &Mutex<Instant>, next: impl FnOnce(Instant) -> Instant) -> Instant {
    let mut deadline = lock(deadline);
    *deadline = next(*deadline);
    *deadline
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn work(throttle: &Throttle, milliseconds: u64) {
        let _step = throttle.take(0).await;
        tokio::time::advance(Duration::from_millis(milliseconds)).await;
    }

    async fn next_delay(throttle: &Throttle) -> u128 {
        let started = Instant::now();
        drop(throttle.take(0).await);
        started.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn workers_share_the_rate() {
        let throttle = Throttle::with_limits(100, 100);
        let work = async |worker: Throttle| {
            for _ in 0..25 {
                drop(worker.take(10).await);
            }
        };
        let started = Instant::now();
        tokio::join!(work(throttle.clone()), work(throttle));
        assert_eq!(started.elapsed().as_secs(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn the_duty_cycle_sets_the_delay_after_a_step() {
        for (duty_cycle, step, delay) in [
            (100, 20, 0),
            (50, 20, 20),
            (10, 20, 180),
            (1, 60_000, 5_000),
        ] {
            let throttle = Throttle::with_limits(500, duty_cycle);
            work(&throttle, step).await;
            assert_eq!(next_delay(&throttle).await, delay, "{duty_cycle} %");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_worker_does_not_delay_another() {
        let slow = Throttle::with_limits(500, 10);
        let other = slow.clone();
        work(&slow, 1_000).await;
        assert_eq!(next_delay(&other).await, 0);
    }

    #[test]
    fn a_batch_is_a_tenth_of_the_rate() {
        for (rate, batch) in [(1, 1), (100, 10), (100_000, 64)] {
            assert_eq!(Throttle::with_limits(rate, 50).batch(64), batch);
        }
    }
}
