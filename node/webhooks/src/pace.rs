//! When a receiver is ready for the next request.

use std::collections::VecDeque;
use std::time::Duration;

use reqwest::StatusCode;
use roadstead_config::WebhookFormat;
use tokio::time::Instant;

use crate::limits::{BUSY_DELAY_MAX, GONE_DELAY_MAX, REFUSAL_DELAY_MIN, SLACK_RATE, TEAMS_RATES};

/// A number of requests, and the time in which a receiver accepts no more than those.
pub(crate) type Rate = (usize, Duration);

#[derive(Debug, Default)]
pub(crate) struct Pace {
    rates: &'static [Rate],
    /// When the last requests were answered, newest first.
    answered: VecDeque<Instant>,
    /// Consecutive responses that asked for a pause.
    refusals: u32,
    not_before: Option<Instant>,
}

impl Pace {
    pub(crate) fn of(format: WebhookFormat) -> Self {
        let rates: &[Rate] = match format {
            WebhookFormat::Slack => &[SLACK_RATE],
            WebhookFormat::Teams => &TEAMS_RATES,
            _ => &[],
        };
        Self {
            rates,
            ..Self::default()
        }
    }

    /// Returns how long the next request must wait, if at all.
    pub(crate) fn wait(&self, now: Instant) -> Option<Duration> {
        let free_at = |(count, time): &Rate| Some(*self.answered.get(count - 1)? + *time);
        let ready_at = self.rates.iter().filter_map(free_at).chain(self.not_before);
        Some(ready_at.max()? - now).filter(|it| !it.is_zero())
    }

    pub(crate) fn record(&mut self, now: Instant, status: StatusCode, asked: Option<Duration>) {
        self.answered.push_front(now);
        let kept = self.rates.iter().map(|(count, _)| *count).max();
        self.answered.truncate(kept.unwrap_or(0));
        let doubled = REFUSAL_DELAY_MIN.saturating_mul(2_u32.saturating_pow(self.refusals));
        let pause = match status {
            _ if status.is_success() => None,
            StatusCode::FORBIDDEN | StatusCode::NOT_FOUND | StatusCode::GONE => {
                asked.max(Some(doubled.min(GONE_DELAY_MAX)))
            }
            _ if asked.is_some_and(|it| !it.is_zero()) => asked,
            StatusCode::TOO_MANY_REQUESTS => Some(doubled.min(BUSY_DELAY_MAX)),
            _ => None,
        };
        self.refusals = pause.map_or(0, |_| self.refusals.saturating_add(1));
        self.not_before = pause.map(|it| now + it);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends as early as the pace allows, and returns the second of each request.
    fn seconds(format: WebhookFormat, responses: &[(u16, Option<u64>)]) -> Vec<u64> {
        let (mut pace, start) = (Pace::of(format), Instant::now());
        let mut now = start;
        let send = |(status, asked): &(u16, Option<u64>)| {
            now += pace.wait(now).unwrap_or_default();
            let status = StatusCode::from_u16(*status).unwrap();
            pace.record(now, status, asked.map(Duration::from_secs));
            (now - start).as_secs()
        };
        responses.iter().map(send).collect()
    }

    #[test]
    fn chats_get_what_they_accept() {
        let accepted = [(200, None); 51];
        assert_eq!(seconds(WebhookFormat::Harbor, &accepted)[50], 0);
        assert_eq!(seconds(WebhookFormat::Slack, &accepted)[50], 50);
        let teams = seconds(WebhookFormat::Teams, &accepted);
        assert_eq!([teams[24], teams[25], teams[50]], [6, 300, 600]);
    }

    #[test]
    fn a_refusal_sets_the_pause() {
        let of = |responses: &[_]| seconds(WebhookFormat::Distribution, responses);
        let told = [(429, Some(30)), (503, Some(5)), (200, Some(9)), (500, None)];
        assert_eq!(of(&told), [0, 30, 35, 35]);
        assert_eq!(of(&[(429, Some(0)); 9])[5..], [31, 63, 123, 183]);
        for status in [403, 404, 410] {
            assert_eq!(of(&[(status, Some(1)); 13])[10..], [1023, 1623, 2223]);
        }
        assert_eq!(of(&[(410, None), (200, None), (200, None)]), [0, 1, 1]);
    }
}
