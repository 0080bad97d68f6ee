//! The public items of `roadstead_storage` in release 0.3.0 that the earlier list lacks.

use roadstead_storage::*;

names! {
    roadstead_storage::{Backoff};
    roadstead_storage::faulty::{InjectedError};
    roadstead_storage::limits::{SINGLE_READ_BYTES_MAX};
    roadstead_storage::path::{MOVE_KEY};
}

variants! {
    Action { Create, Resume, TakeOver, Write, Checkpoint, CheckpointApplied, Finish, Read, ReadBody,
        Size, Delete, DiscardUnfinished, List, RedirectUrl, ReadMarker, WriteMarker, Check, Put };
    Error { NotFound { subject, source }, AlreadyExists { subject, source }, Busy { key },
        Unavailable { subject, source }, NoMemory { subject }, NoSpace { subject, source },
        PermissionDenied { subject, source }, InvalidKey { key, reason, source }, InvalidCheckpoint
        { reason }, RangeUnsatisfiable { requested, size }, Corrupt { subject, reason }, Stopped {
        subject }, Sealed { key }, Unsuitable { subject, reason, source } };
    Outcome { Succeeded, Failed(_), Abandoned };
    azure::Credentials { SharedKey(_), ClientSecret { tenant_id, client_id, secret }, Default };
    faulty::Failure { Unavailable, NoSpace, PermissionDenied, NotFound, Corrupt };
    faulty::Fault { Fail(_), FailAfter(_), Delay(_) };
    gcs::Credentials { KeyFile(_), Key(_), Default };
    middleware::Middleware { Redirect(_), Rewrite(_), CloudFront(_) };
}

members! {
    Backoff { delay, new, nominal };
    Marker { encode_moved };
    path::distribution::Layout { tag_record };
}
