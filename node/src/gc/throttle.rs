//! How fast collection goes: so many objects per second, fewer while requests are slow, and with
//! rests in between while there are any.
//!
//! Slowness is that of the requests that move few bytes (`Metrics::recent_latency`), since the time
//! of a large blob says nothing. Invariant: the factor stays between `PACE_FACTOR_MIN` and 1.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use roadstead_crash::bound;
use tokio::time::{Instant, sleep_until};

use super::limits::{
    AWAITED_AS_LATE_AS, COLLECTED_BESIDE_REQUESTS, LATE_FOR_HALF_RESTS, PACE_FACTOR_MIN, PACE_LOOK,
    REST_MAX_MS, REST_PER_WORK, SLOW_REQUEST, STEP_ALONE,
};
use crate::telemetry::Metrics;

mod line;

use line::{Delay, Line};

/// The pace. Workers that have clones of it keep to the rate together.
#[derive(Debug, Clone)]
pub struct Pace {
    rate: u32,
    rest_max: Duration,
    metrics: Arc<Metrics>,
    factor: Factor,
    taken: Arc<Mutex<Taken>>,
    line: Line,
    // Only of this clone.
    is_awaited: bool,
}

#[derive(Debug)]
struct Taken {
    looked: Instant,
    // When the objects that were taken so far are paid for.
    free_at: Instant,
}

/// Work that the pace allows, until it is dropped.
#[derive(Debug)]
#[must_use = "it lasts as long as the work"]
pub(super) struct Step {
    pace: Pace,
    began: Instant,
}

impl Step {
    /// Says that the work begins only now: what came before was no burden to anybody.
    pub(super) fn begin(&mut self) {
        self.began = Instant::now();
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.pace.rest(self.began.elapsed());
    }
}

/// The part of the rate that is allowed now.
#[derive(Debug, Clone)]
pub struct Factor(Arc<AtomicU64>);

impl Factor {
    /// From `PACE_FACTOR_MIN` to 1.
    pub fn get(&self) -> f64 {
        f64::from_bits(self.0.load(Ordering::Relaxed))
    }

    fn set(&self, factor: f64) {
        self.0.store(factor.to_bits(), Ordering::Relaxed);
    }
}

impl Pace {
    /// At most `rate` objects in a second.
    pub fn new(rate: u32, metrics: Arc<Metrics>) -> Self {
        let now = Instant::now();
        // A stress wants the collector in everybody's way.
        let rest_max_ms = bound("ROADSTEAD_GC_REST_MAX_MS", REST_MAX_MS);
        Self {
            rate: rate.max(1),
            rest_max: Duration::from_millis(rest_max_ms),
            metrics,
            factor: Factor(Arc::new(AtomicU64::new(1.0_f64.to_bits()))),
            taken: Arc::new(Mutex::new(Taken {
                looked: now,
                free_at: now,
            })),
            line: Line::new(),
            is_awaited: false,
        }
    }

    /// Whether somebody waits for what is done at this pace: then it rests less.
    pub(super) fn set_awaited(&mut self, is_awaited: bool) {
        self.is_awaited = is_awaited;
    }

    /// Objects that one step may take: what a tenth of a second allows, but at least one.
    pub(super) fn batch(&self, most: usize) -> usize {
        let allowed = f64::from(self.rate) * self.factor.get() / 10.0;
        (allowed as usize).clamp(1, most)
    }

    /// The same for a step that keeps this machine busy: few, while there are requests that would
    /// wait for it.
    pub(super) fn local_batch(&self, most: usize) -> usize {
        let is_serving = self.metrics.is_serving();
        self.batch(if is_serving {
            most.min(COLLECTED_BESIDE_REQUESTS)
        } else {
            most
        })
    }

    /// The part of the rate that is allowed now, for whoever asks later.
    pub fn factor(&self) -> Factor {
        self.factor.clone()
    }

    /// Waits until a step of `count` more objects is allowed, which should have gone `late` ago.
    /// Garbage that gets later all the time is more than rests let go, and so they get shorter.
    pub(super) async fn take(&self, count: usize, late: Duration) -> Step {
        let late = if self.is_awaited {
            late.max(AWAITED_AS_LATE_AS)
        } else {
            late
        };
        let patience = 1.0 / (1.0 + late.div_duration_f64(LATE_FOR_HALF_RESTS));
        sleep_until(self.free_after(count)).await;
        let _ticket = self.line.wait(patience).await;
        if self.metrics.is_serving() {
            // Two steps at once are what clients would notice.
            self.line.delay(Delay::Step(STEP_ALONE.min(self.rest_max)));
        }
        Step {
            pace: self.clone(),
            began: Instant::now(),
        }
    }

    /// After work there is rest while requests are served: those that come beside a step wait for
    /// the processor, the disk or the log that it uses, and so they are few.
    fn rest(&self, worked: Duration) {
        if self.metrics.is_serving() {
            let length = (worked * REST_PER_WORK).min(self.rest_max);
            self.line.delay(Delay::Rest(length));
        }
    }

    fn free_after(&self, count: usize) -> Instant {
        let now = Instant::now();
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        if now.duration_since(taken.looked) >= PACE_LOOK {
            taken.looked = now;
            self.adjust();
        }
        let rate = f64::from(self.rate) * self.factor.get();
        let cost = Duration::from_secs_f64(count as f64 / rate);
        // What was not used while there was nothing to do is not saved up.
        taken.free_at = taken.free_at.max(now) + cost;
        taken.free_at
    }

    /// Half as fast when requests are slow, a little faster when they are not.
    fn adjust(&self) {
        let is_slow = self
            .metrics
            .recent_latency()
            .is_some_and(|latency| latency > SLOW_REQUEST);
        let factor = self.factor.get() * if is_slow { 0.5 } else { 1.25 };
        self.factor.set(factor.clamp(PACE_FACTOR_MIN, 1.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORK: Duration = Duration::from_millis(10);

    /// A pace at which only rests count.
    fn beside_requests() -> Pace {
        let metrics = Arc::new(Metrics::new());
        metrics.note_served();
        Pace::new(1_000_000, metrics)
    }

    #[tokio::test(start_paused = true)]
    async fn no_more_than_the_rate_is_taken() {
        let pace = Pace::new(100, Arc::new(Metrics::new()));
        let other = pace.clone();
        let started = Instant::now();
        for _ in 0..25 {
            drop(pace.take(10, Duration::ZERO).await);
            drop(other.take(10, Duration::ZERO).await);
        }
        assert_eq!(started.elapsed().as_secs(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_requests_slow_it_down_and_it_recovers() {
        let metrics = Arc::new(Metrics::new());
        let pace = Pace::new(100, Arc::clone(&metrics));
        let factor = pace.factor();
        for _ in 0..20 {
            metrics.note_latency(SLOW_REQUEST * 3);
            tokio::time::advance(PACE_LOOK).await;
            drop(pace.take(1, Duration::ZERO).await);
        }
        assert!((factor.get() - PACE_FACTOR_MIN).abs() < f64::EPSILON);
        for _ in 0..200 {
            metrics.note_latency(Duration::ZERO);
            tokio::time::advance(PACE_LOOK).await;
            drop(pace.take(1, Duration::ZERO).await);
        }
        assert!((factor.get() - 1.0).abs() < f64::EPSILON);
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_takes_what_a_tenth_of_a_second_allows() {
        let metrics = Arc::new(Metrics::new());
        for (rate, batch) in [(1, 1), (100, 10), (100_000, 64)] {
            let pace = Pace::new(rate, Arc::clone(&metrics));
            assert_eq!([pace.batch(64), pace.local_batch(64)], [batch; 2]);
        }
        metrics.note_served();
        let pace = Pace::new(100_000, metrics);
        assert_eq!(pace.batch(64), 64);
        assert_eq!(pace.local_batch(64), COLLECTED_BESIDE_REQUESTS);
    }

    #[tokio::test(start_paused = true)]
    async fn work_is_followed_by_rest_while_there_are_requests() {
        let metrics = Arc::new(Metrics::new());
        let pace = Pace::new(1_000_000, Arc::clone(&metrics));
        let work = async |takes: Duration| {
            let step = pace.take(1, Duration::ZERO).await;
            tokio::time::advance(takes).await;
            drop(step);
            let rests = Instant::now();
            drop(pace.take(1, Duration::ZERO).await);
            rests.elapsed()
        };
        assert!(work(WORK).await < WORK, "nobody asks for anything");
        metrics.note_served();
        assert!(work(WORK).await >= WORK * REST_PER_WORK);
        let rest_max = Duration::from_millis(REST_MAX_MS);
        let rested = work(rest_max * 100).await;
        assert!(
            rested < rest_max * 2,
            "a store that stands still: {rested:?}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_later_garbage_is_the_shorter_are_the_rests() {
        let pace = beside_requests();
        for (late, rests) in [(0, 990), (1, 495), (4, 198), (98, 10)] {
            let late_for = LATE_FOR_HALF_RESTS * late;
            let step = pace.take(1, late_for).await;
            tokio::time::advance(WORK).await;
            drop(step);
            let ended = Instant::now();
            drop(pace.take(1, late_for).await);
            let rested = ended.elapsed().as_millis();
            assert!(rested.abs_diff(rests) <= 2, "{late}: {rested} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rest_is_a_part_of_what_the_rate_waits() {
        const WORK: Duration = Duration::from_micros(500);
        let metrics = Arc::new(Metrics::new());
        metrics.note_served();
        // Each step is paid for with longer than its rest.
        let pace = Pace::new(10, metrics);
        let started = Instant::now();
        for _ in 0..10 {
            let step = pace.take(1, Duration::ZERO).await;
            tokio::time::advance(WORK).await;
            drop(step);
        }
        let took = started.elapsed();
        assert!(took < Duration::from_millis(1_040), "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_waits_for_its_turn_rests_after_the_step_of_another() {
        let metrics = Arc::new(Metrics::new());
        metrics.note_served();
        let pace = Pace::new(100, metrics);
        let step = pace.take(1, Duration::ZERO).await;
        let other = pace.clone();
        let waiting = tokio::spawn(async move {
            drop(other.take(1, Duration::ZERO).await);
            Instant::now()
        });
        tokio::task::yield_now().await;
        tokio::time::advance(Duration::from_millis(9)).await;
        drop(step);
        let ended = Instant::now();
        let began = waiting.await.expect("it does not panic");
        assert!(began - ended >= Duration::from_millis(9) * REST_PER_WORK);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_awaited_rests_less_also_beside_another_worker() {
        let pace = beside_requests();
        let mut awaited = pace.clone();
        awaited.set_awaited(true);
        let mut ended = Instant::now();
        for (number, (worker, expected)) in [
            (&pace, 0),
            (&pace, 990),
            (&awaited, 495),
            (&awaited, 495),
            (&pace, 990),
        ]
        .into_iter()
        .enumerate()
        {
            let step = worker.take(1, Duration::ZERO).await;
            let waited = ended.elapsed().as_millis();
            assert!(waited.abs_diff(expected) <= 5, "{number}: {waited} ms");
            tokio::time::advance(WORK).await;
            drop(step);
            ended = Instant::now();
        }
    }

    /// Workers take five steps each, for garbage that is so late. Says of all steps, in their
    /// order, whose it was and how many milliseconds lay between it and the next.
    async fn steps_of(workers: &[Duration]) -> Vec<(usize, u128)> {
        let (pace, steps) = (beside_requests(), Mutex::new(Vec::new()));
        let work = async |(worker, late): (usize, &Duration)| {
            for _ in 0..5 {
                let _step = pace.take(1, *late).await;
                steps.lock().unwrap().push((worker, Instant::now()));
                sleep_until(Instant::now() + WORK).await;
            }
        };
        futures::future::join_all(workers.iter().enumerate().map(work)).await;
        let steps = steps.into_inner().unwrap();
        let rests = steps.array_windows().map(|&[(worker, began), (_, next)]| {
            (worker, next.duration_since(began + WORK).as_millis())
        });
        rests.collect()
    }

    #[tokio::test(start_paused = true)]
    async fn workers_take_their_steps_one_after_the_other_with_a_rest_after_each() {
        let steps = steps_of(&[Duration::ZERO; 3]).await;
        assert!(steps.iter().all(|(_, rest)| *rest >= 990), "{steps:?}");
    }

    /// Else no link would go while deletes catch up with an outage, or they would never catch up.
    #[tokio::test(start_paused = true)]
    async fn a_worker_in_a_hurry_neither_shuts_others_out_nor_waits_for_their_rests() {
        let steps = steps_of(&[LATE_FOR_HALF_RESTS * 9, Duration::ZERO, Duration::ZERO]).await;
        for (number, (worker, rest)) in steps[..12].iter().enumerate() {
            assert_eq!(*worker, number % 3, "{steps:?}");
            assert!(rest.abs_diff(99) <= 2, "{steps:?}");
        }
        assert!(steps[12].1 >= 990, "the hurry is over: {steps:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_that_never_ends_holds_others_up_for_a_moment() {
        let pace = beside_requests();
        let _hanging = pace.take(1, Duration::ZERO).await;
        let began = Instant::now();
        drop(pace.take(1, Duration::ZERO).await);
        assert_eq!(began.elapsed(), STEP_ALONE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_gives_up_waiting_leaves_its_place() {
        let pace = beside_requests();
        let step = pace.take(1, Duration::ZERO).await;
        let take = || tokio::time::timeout(WORK, pace.take(1, Duration::ZERO));
        assert!(take().await.is_err(), "a step is under way");
        drop(step);
        tokio::time::advance(WORK * REST_PER_WORK).await;
        assert!(take().await.is_ok());
    }
}
