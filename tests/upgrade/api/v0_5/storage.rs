//! The public items of `roadstead_storage` in release 0.5.0 that the earlier lists lack.

use roadstead_storage::*;

members! {
    Deferred { record_failure };
}
