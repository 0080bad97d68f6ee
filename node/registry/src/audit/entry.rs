//! Converts an event to the entry that the audit log shows.

use roadstead_cluster::metadata::events::notices::EXCEPTION_EXPIRING;
use roadstead_proto::rpc::events::AuditEntry;
use roadstead_proto::rpc::state::Event;

pub fn entry(event: Event) -> AuditEntry {
    let action = super::action(&event);
    let cause = super::Cause::of(&event).map_or("", super::Cause::as_str);
    let caller = event.caller.unwrap_or_default();
    let mut call = event.admin_call.unwrap_or_default();
    if let Some(notice) = event.notice.filter(|it| it.action == EXCEPTION_EXPIRING) {
        let text = |key: &str| notice.texts.get(key).map_or("", String::as_str);
        call.arguments = format!("id={} repositories={}", text("id"), text("repositories"));
    }
    // Stored entries of earlier releases have the paths.
    if call.method.ends_with("Webhook") {
        call.arguments = super::hide_paths(&call.arguments);
    }
    AuditEntry {
        sequence: event.sequence,
        at_unix_ms: event.at_unix_ms,
        action,
        cause: cause.to_owned(),
        repository: event.repository,
        tag: event.tag,
        digest: event.digest,
        previous_digest: event.previous_digest,
        detail: match event.from_repository.as_str() {
            "" => call.arguments,
            from => format!("from={from}"),
        },
        error: call.error,
        user: caller.user,
        credential: caller.credential,
        address: caller.address,
        user_agent: caller.user_agent,
        request_id: caller.request_id,
    }
}
