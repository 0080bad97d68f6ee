//! The public items of `roadstead_storage` in release 0.4.0 that the earlier lists lack.

use roadstead_storage::*;

members! {
    batch_delete::BatchDeleter { delete_with_finished };
}
