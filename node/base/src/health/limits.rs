//! Limits of health checks.

use std::time::Duration;

/// Timeout of the health checks that have no configurable timeout.
pub(crate) const HEALTH_CHECK_TIME: Duration = Duration::from_secs(10);
