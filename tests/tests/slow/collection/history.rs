//! A log of requests and responses by digest, for failure messages.

use std::time::Instant;

use roadstead_proto::Digest;
use roadstead_tests::Recent;

/// The number of events to keep, which covers several minutes of a run.
const KEPT: usize = 200_000;
/// The maximum number of events shown for a failure.
const SHOWN: usize = 60;
/// The length of a digest, including the `sha256:` prefix.
const LENGTH: usize = 71;

/// One request and its response.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) sent: Instant,
    pub(super) answered: Instant,
    pub(super) repository: String,
    pub(super) what: &'static str,
    pub(super) digest: Digest,
    /// Other digests involved, such as the blobs of a manifest.
    pub(super) related: Vec<Digest>,
    /// The status code, or 0 if there was no response.
    pub(super) status: u16,
}

/// The recent events of all clients.
#[derive(Debug)]
pub(super) struct History(Recent<Event>);

impl History {
    pub(super) fn new() -> Self {
        Self(Recent::new(KEPT))
    }

    pub(super) fn began(&self) -> Instant {
        self.0.began()
    }

    pub(super) fn record(&self, event: Event) {
        self.0.record(event);
    }

    /// Formats the recent events for the digests that appear in `text`.
    pub(super) fn of_text(&self, text: &str) -> String {
        let begins = text.match_indices("sha256:");
        let named = begins.filter_map(|(start, _)| text.get(start..start + LENGTH)?.parse().ok());
        let mut digests: Vec<Digest> = named.collect();
        digests.sort();
        digests.dedup();
        self.of(&digests)
    }

    /// Formats the recent events for these digests, in all repositories.
    pub(super) fn of(&self, digests: &[Digest]) -> String {
        let is_about = |event: &Event| {
            digests.contains(&event.digest) || event.related.iter().any(|of| digests.contains(of))
        };
        let lines = self.0.last(SHOWN, |event| {
            if !is_about(event) {
                return None;
            }
            let [sent, answered] = [event.sent, event.answered].map(|at| self.0.milliseconds(at));
            let (repository, what, digest) = (&event.repository, event.what, short(&event.digest));
            let related: Vec<_> = event.related.iter().map(short).collect();
            Some(format!(
                "{sent:>8} to {answered:>8} {repository} {what} {digest} {}: {}\n",
                related.join(" "),
                event.status
            ))
        });
        let heading = "the history of what it is about, in milliseconds:\n";
        format!("{heading}{}", lines.concat())
    }
}

/// Abbreviates a digest to eight hex digits.
pub(super) fn short(digest: &Digest) -> String {
    digest.as_str().chars().skip(7).take(8).collect()
}
