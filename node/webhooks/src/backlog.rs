//! Counts the events that wait for each endpoint. The log also holds those of everyone else.

use std::sync::Arc;

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::cursors::WEBHOOK_PREFIX;
use roadstead_cluster::{events, unix_ms};
use roadstead_proto::rpc::state::{Cursor, Event};

use crate::endpoint::Endpoint;
use crate::limits::{TALLY_READ_EVENTS, TALLY_READS_MAX};

/// The replicated delivery state of an endpoint.
#[derive(Debug, Default)]
pub struct Backlog {
    pub endpoint: String,
    pub cursor: Cursor,
    /// The waiting events. It includes every log entry that this node has not yet checked against
    /// the endpoint's filters.
    pub length: u64,
    pub oldest_age_ms: u64,
    /// The newest event of the log.
    pub(crate) last: u64,
}

/// What has been counted behind a cursor, so that a stuck endpoint's backlog is read only once.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// The cursor's position and dropped events.
    start: (u64, u64),
    read: u64,
    wanted: u64,
    oldest_unix_ms: Option<u64>,
}

impl Tally {
    fn at(cursor: &Cursor) -> Self {
        Self {
            start: (cursor.position, cursor.dropped),
            read: cursor.position,
            ..Self::default()
        }
    }

    fn add(&mut self, endpoint: &Endpoint, batch: &[Event]) {
        for event in &batch[batch.partition_point(|it| it.sequence <= self.read)..] {
            if endpoint.wants(event) {
                self.wanted += 1;
                self.oldest_unix_ms.get_or_insert(event.at_unix_ms);
            }
            self.read = event.sequence;
        }
    }
}

/// Returns the backlog of every endpoint that any node has registered.
pub(crate) fn read(view: &dyn View, endpoints: &[Arc<Endpoint>]) -> Result<Vec<Backlog>, Fault> {
    let last = events::bounds(view)?.last;
    // Most cursors are near the end of the log, and share one read.
    let (recent_start, mut recent) = (last.saturating_sub(TALLY_READ_EVENTS as u64), None);
    let (mut backlogs, mut reads) = (Vec::new(), 0);
    for (name, cursor) in events::cursors(view)? {
        let Some(name) = name.strip_prefix(WEBHOOK_PREFIX) else {
            continue;
        };
        let fresh = Tally::at(&cursor);
        let (mut length, mut read, mut oldest_unix_ms) = (0, cursor.position, None);
        if let Some(endpoint) = endpoints.iter().find(|it| it.name() == name) {
            let mut tally = lock(&endpoint.tally);
            if tally.start != fresh.start {
                *tally = fresh;
            }
            while tally.read < recent_start && reads < TALLY_READS_MAX {
                let batch = events::after(view, tally.read, TALLY_READ_EVENTS)?;
                tally.add(endpoint, &batch);
                reads += 1;
            }
            if (recent_start..last).contains(&tally.read) {
                if recent.is_none() {
                    recent = Some(events::after(view, recent_start, TALLY_READ_EVENTS)?);
                }
                tally.add(endpoint, recent.as_deref().unwrap_or_default());
            }
            (length, read, oldest_unix_ms) = (tally.wanted, tally.read, tally.oldest_unix_ms);
        }
        if oldest_unix_ms.is_none() && read < last {
            oldest_unix_ms = events::after(view, read, 1)?.pop().map(|it| it.at_unix_ms);
        }
        backlogs.push(Backlog {
            endpoint: name.to_owned(),
            length: length + last.saturating_sub(read),
            oldest_age_ms: oldest_unix_ms.map_or(0, |it| unix_ms().saturating_sub(it)),
            cursor,
            last,
        });
    }
    Ok(backlogs)
}
