//! Notices when the scheduled backups of this machine stop.
//!
//! The audit log cannot tell: it records the request, but not whether the file was written, or
//! whether another backup is meant to follow.

use std::time::Duration;

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::BACKUP_OVERDUE;
use roadstead_base::conditions::{Found, THIS_NODE};
use roadstead_base::format::duration;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::milliseconds;
use tokio::time::sleep;

use crate::limits::{BACKLOG_INTERVAL, BACKUP_AGE_MAX};

/// `roadstead-backup.service` creates it at its first attempt, and touches it after each success.
const STAMP: &str = "/var/lib/roadstead-backup";

pub(crate) async fn watch_backups(board: Board) {
    loop {
        let stamp = tokio::fs::metadata(STAMP).await;
        let touched = stamp.and_then(|stamp| stamp.modified()).ok();
        let age = touched.and_then(|time| time.elapsed().ok());
        conditions::raise(&board, "backups", check(age));
        sleep(BACKLOG_INTERVAL).await;
    }
}

/// `age` is absent if no backup has ever been scheduled.
fn check(age: Option<Duration>) -> Found {
    let mut found = Found::default();
    if let Some(age) = age.filter(|age| *age > BACKUP_AGE_MAX) {
        let age = duration(milliseconds(age));
        let cause = format!("no scheduled backup has succeeded for {age}");
        found.add(&BACKUP_OVERDUE, THIS_NODE, cause);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missed_backup_is_overdue() {
        let raised = |hours: Option<u64>| check(hours.map(Duration::from_hours)).0.len();
        assert_eq!([None, Some(26), Some(37)].map(raised), [0, 0, 1]);
    }
}
