//! Bounds on the parsed rules.

use std::num::NonZeroUsize;

/// Projects whose parsed rules a node keeps.
pub(super) const PROJECTS_CACHED: NonZeroUsize = NonZeroUsize::new(16_384).expect("not zero");
