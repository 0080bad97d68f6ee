//! The `Verify` call: compares the object store with the metadata and streams the findings.

use std::sync::Arc;

use roadstead_base::integrity::ownership;
use roadstead_base::net::admin_api::EVENTS_BUFFERED;
use roadstead_base::telemetry::Metrics;
pub(crate) use roadstead_maintenance::verify;
use roadstead_maintenance::verify::images::Scan;
use roadstead_maintenance::verify::limits::VERIFY_BYTES_PER_SECOND;
use roadstead_maintenance::verify::metrics::show_report;
use roadstead_maintenance::verify::{Event, Kind, Report, Verifier, VerifyError, VerifyOptions};
use roadstead_proto::rpc::admin::verify_event::Event as RpcEvent;
use roadstead_proto::rpc::admin::{Finding, VerifyEvent, VerifyProgress, VerifyRequest, finding};
use tokio::sync::{mpsc, watch};
use tonic::Status;

use crate::Tools;
use crate::events::{EventSender, Events, events};

pub(crate) fn verify(
    tools: &Tools,
    stopped: &watch::Receiver<bool>,
    request: &VerifyRequest,
) -> Events<VerifyEvent> {
    let bytes_per_second = match request.bytes_per_second {
        0 => VERIFY_BYTES_PER_SECOND,
        requested => requested,
    };
    let wanted = VerifyOptions {
        hash: request.hash,
        bytes_per_second,
    };
    let (mut verifier, metrics) = (tools.verifier.clone(), Arc::clone(&tools.metrics));
    verifier.discards_unknown = request.discard_unknown;
    events(stopped, move |client| {
        run(verifier, metrics, wanted, client)
    })
}

/// Runs the verification until it finishes or the client disconnects.
async fn run(
    verifier: Verifier,
    metrics: Arc<Metrics>,
    wanted: VerifyOptions,
    client: EventSender<VerifyEvent>,
) {
    let ended = tokio::select! {
        ended = check_all(&verifier, &metrics, wanted, &client) => ended,
        // Without a client, further reads would load the store for nothing.
        () = client.closed() => return,
    };
    if let Err(error) = ended {
        // The client may have disconnected.
        let _ = client.send(Err(status(error))).await;
    }
}

/// Checks the blobs, the images and the archive, and then sends the report.
async fn check_all(
    verifier: &Verifier,
    metrics: &Metrics,
    wanted: VerifyOptions,
    client: &EventSender<VerifyEvent>,
) -> Result<(), VerifyError> {
    let metadata = verifier.guard().metadata();
    let was_due = metadata.settings().await?.verify_due;
    let mut report = check_blobs(verifier, wanted, client).await?;
    show_report(metrics, report);
    report.has_completed_restore =
        was_due && ownership::check_settings(&metadata.settings().await?).is_ok();
    let mut scan = Scan::default();
    while let Some(images) = scan.step(metadata).await? {
        for image in images {
            if image.is_omission {
                report.sparse += 1;
                continue;
            }
            report.incomplete += 1;
            let finding = Finding {
                kind: finding::Kind::Incomplete.into(),
                digest: image.digest,
                detail: image.detail,
                repositories: vec![image.repository],
                tag: image.tag,
                ..Finding::default()
            };
            send(client, RpcEvent::Finding(finding)).await?;
        }
    }
    if let Some(detail) = verifier.check_archive().await? {
        report.is_archive_damaged = true;
        let finding = Finding {
            kind: finding::Kind::Archive.into(),
            detail,
            ..Finding::default()
        };
        send(client, RpcEvent::Finding(finding)).await?;
    }
    send(client, RpcEvent::Report(report)).await
}

async fn check_blobs(
    verifier: &Verifier,
    wanted: VerifyOptions,
    client: &EventSender<VerifyEvent>,
) -> Result<Report, VerifyError> {
    let (sender, mut found) = mpsc::channel(EVENTS_BUFFERED);
    let working = async move { verifier.report(wanted, &sender).await };
    let forwarding = async {
        while let Some(event) = found.recv().await {
            if let Some(event) = to_rpc_event(event)
                && send(client, event).await.is_err()
            {
                // Closing the channel ends the work.
                found.close();
            }
        }
    };
    tokio::join!(working, forwarding).0
}

async fn send(client: &EventSender<VerifyEvent>, event: RpcEvent) -> Result<(), VerifyError> {
    let sent = client.send(Ok(VerifyEvent { event: Some(event) })).await;
    sent.map_err(|_closed| VerifyError::Abandoned)
}

fn status(error: VerifyError) -> Status {
    match error {
        VerifyError::Abandoned => Status::cancelled(error.to_string()),
        VerifyError::Alarm(_) | VerifyError::Outrun | VerifyError::Diverged => {
            Status::failed_precondition(error.to_string())
        }
        VerifyError::Metadata(error) => roadstead_base::error::status::of_metadata(error),
        VerifyError::Store(_) => Status::unavailable(error.to_string()),
    }
}

/// Converts a verifier event to its gRPC form. Returns `None` for the report, which is sent only
/// after later checks have added to it.
fn to_rpc_event(event: Event) -> Option<RpcEvent> {
    Some(match event {
        Event::Progress(phase, report) => RpcEvent::Progress(VerifyProgress {
            phase: phase.to_owned(),
            blobs: report.blobs,
            bytes: report.bytes,
            objects: report.objects,
        }),
        Event::Finding(finding) => RpcEvent::Finding(finding_of(finding)),
        Event::Report(_) => return None,
    })
}

fn finding_of(finding: verify::Finding) -> Finding {
    let kind = match finding.kind {
        Kind::Missing => finding::Kind::Missing,
        Kind::WrongSize => finding::Kind::WrongSize,
        Kind::WrongHash => finding::Kind::WrongHash,
        Kind::Unreadable | Kind::Throttled => finding::Kind::Unreadable,
        Kind::Marked => finding::Kind::Marked,
        Kind::Orphan => finding::Kind::Orphan,
    };
    Finding {
        kind: kind.into(),
        digest: finding.digest,
        object_key: finding.object_key,
        detail: finding.detail,
        repositories: finding.repositories,
        ..Finding::default()
    }
}
