//! Helpers shared by the tests of several modules.

pub(crate) mod fuzz;
pub(crate) mod state;

use std::time::Duration;

use tokio::time::{sleep, timeout};

/// A timeout far longer than any operation needs. Reaching it indicates a hang.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// Polls `condition` until it returns `true`. Panics after `LONG`.
pub(crate) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(timeout(LONG, waiting).await.is_ok(), "never: {what}");
}
