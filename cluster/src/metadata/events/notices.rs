//! Notices: events that webhooks report, but that change no image.

use prost::Message;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{QuotaExcess, Response};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Event, Notice};

use super::event;
use crate::metadata::level;
use crate::metadata::limits::NOTICE_BYTES_MAX;
use crate::metadata::state::read;
use crate::metadata::state::refusal::{done, refuse};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View};

/// A push, a mount or a cache fill was refused because of a quota.
pub const QUOTA_EXCEEDED: &str = "quota.exceeded";

/// A replication rule has started to fail, or fails for another reason.
pub const REPLICATION_FAILED: &str = "replication.failed";

/// The scan of an image has ended.
pub const SCAN_FINISHED: &str = "scan.finished";

/// A robot or a personal token that is in use will expire soon, or has just expired.
pub const CREDENTIAL_EXPIRING: &str = "credential.expiring";

/// An exception to a vulnerability rule that images need will expire soon, or has just expired.
pub const EXCEPTION_EXPIRING: &str = "exception.expiring";

/// The pull gate refuses an image that is in use.
pub const IMAGE_REFUSED: &str = "image.refused";

/// The actions that webhooks can select.
pub const ACTIONS: &[&str] = &[
    QUOTA_EXCEEDED,
    REPLICATION_FAILED,
    SCAN_FINISHED,
    CREDENTIAL_EXPIRING,
    EXCEPTION_EXPIRING,
    IMAGE_REFUSED,
];

/// Adds a notice to the event log. Does nothing below [`level::NOTICES`].
pub(in crate::metadata) fn emit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    notice: Notice,
) -> Result<(), Fault> {
    if read::feature_level(transaction)? >= level::NOTICES {
        // The event has no tag, which keeps it out of the tag history.
        let event = event(Kind::Notice, &notice.repository, &notice.digest);
        transaction.emit(Event {
            notice: Some(notice),
            ..event
        });
    }
    Ok(())
}

pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    notice: &Notice,
) -> Result<Response, Fault> {
    if notice.encoded_len() > NOTICE_BYTES_MAX {
        return Ok(refuse(Reason::LimitExceeded));
    }
    emit(transaction, notice.clone())?;
    Ok(done())
}

/// Returns the notice for content that does not fit into a quota.
pub fn quota_exceeded(repository: &str, digest: &str, excess: &QuotaExcess) -> Notice {
    let numbers = [
        ("used", excess.used_bytes),
        ("limit", excess.limit_bytes),
        ("requested", excess.added_bytes),
    ];
    Notice {
        action: QUOTA_EXCEEDED.to_owned(),
        repository: repository.to_owned(),
        digest: digest.to_owned(),
        tag: String::new(),
        scope: excess.prefix.clone(),
        texts: [("prefix".to_owned(), excess.prefix.clone())].into(),
        numbers: numbers.map(|(key, bytes)| (key.to_owned(), bytes)).into(),
    }
}

/// Reports the refusal of a quota check, and returns it.
pub(in crate::metadata) fn report_quota<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    response: Response,
) -> Result<Response, Fault> {
    if let Some(Outcome::Refusal(refusal)) = &response.outcome
        && let Some(excess) = &refusal.quota
    {
        emit(transaction, quota_exceeded(repository, digest, excess))?;
    }
    Ok(response)
}
