//! Limits of health checks.

use std::time::Duration;

/// How long a check of health may take that has no limit in the configuration.
pub const HEALTH_CHECK_TIME: Duration = Duration::from_secs(10);
