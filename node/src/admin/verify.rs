//! The `Verify` call: compares the object store with the metadata and streams the findings.

use std::sync::Arc;

use roadstead_proto::rpc::admin::verify_event::Event as Told;
use roadstead_proto::rpc::admin::{
    Finding, VerifyEvent, VerifyProgress, VerifyReport, VerifyRequest, finding,
};
use tokio::sync::{mpsc, watch};
use tonic::Status;

use super::Tools;
use super::events::{Events, Teller, events};
use super::limits::EVENTS_WAITING;
use crate::telemetry::Metrics;
use crate::verify::images::Scan;
use crate::verify::limits::VERIFY_BYTES_PER_SECOND;
use crate::verify::{self, Event, Kind, Report, Verifier, VerifyError, Wanted};

pub(super) fn verify(
    tools: &Tools,
    stopped: &watch::Receiver<bool>,
    request: &VerifyRequest,
) -> Events<VerifyEvent> {
    let bytes_per_second = match request.bytes_per_second {
        0 => VERIFY_BYTES_PER_SECOND,
        asked => asked,
    };
    let wanted = Wanted {
        hash: request.hash,
        bytes_per_second,
    };
    let (verifier, metrics) = (tools.verifier.clone(), Arc::clone(&tools.metrics));
    events(stopped, move |teller| {
        run(verifier, metrics, wanted, teller)
    })
}

/// Runs the verification until it finishes or the client disconnects.
async fn run(
    verifier: Verifier,
    metrics: Arc<Metrics>,
    wanted: Wanted,
    teller: Teller<VerifyEvent>,
) {
    let ended = tokio::select! {
        ended = check_all(&verifier, &metrics, wanted, &teller) => ended,
        // Without a client, further reads would load the store for nothing.
        () = teller.closed() => return,
    };
    if let Err(error) = ended {
        // The client may have disconnected.
        let _ = teller.send(Err(status(error))).await;
    }
}

/// Checks the blobs, the images and the archive, and then sends the report.
async fn check_all(
    verifier: &Verifier,
    metrics: &Metrics,
    wanted: Wanted,
    teller: &Teller<VerifyEvent>,
) -> Result<(), VerifyError> {
    let report = check_blobs(verifier, wanted, teller).await?;
    metrics.verified(report);
    let mut report = report_of(&report);
    let mut scan = Scan::default();
    while let Some(images) = scan.step(verifier.guard().metadata()).await? {
        for image in images {
            report.incomplete += 1;
            let finding = Finding {
                kind: finding::Kind::Incomplete.into(),
                digest: image.digest,
                detail: image.detail,
                repositories: vec![image.repository],
                tag: image.tag,
                ..Finding::default()
            };
            send(teller, Told::Finding(finding)).await?;
        }
    }
    if let Some(detail) = verifier.check_archive().await? {
        report.is_archive_damaged = true;
        let finding = Finding {
            kind: finding::Kind::Archive.into(),
            detail,
            ..Finding::default()
        };
        send(teller, Told::Finding(finding)).await?;
    }
    send(teller, Told::Report(report)).await
}

async fn check_blobs(
    verifier: &Verifier,
    wanted: Wanted,
    teller: &Teller<VerifyEvent>,
) -> Result<Report, VerifyError> {
    let (sender, mut found) = mpsc::channel(EVENTS_WAITING);
    let working = async move { verifier.report(wanted, &sender).await };
    let forwarding = async {
        while let Some(event) = found.recv().await {
            if let Some(event) = told(event)
                && send(teller, event).await.is_err()
            {
                // Closing the channel ends the work.
                found.close();
            }
        }
    };
    tokio::join!(working, forwarding).0
}

async fn send(teller: &Teller<VerifyEvent>, event: Told) -> Result<(), VerifyError> {
    let sent = teller.send(Ok(VerifyEvent { event: Some(event) })).await;
    sent.map_err(|_closed| VerifyError::Abandoned)
}

fn status(error: VerifyError) -> Status {
    match error {
        VerifyError::Abandoned => Status::cancelled(error.to_string()),
        VerifyError::Alarm(_) | VerifyError::Outrun => {
            Status::failed_precondition(error.to_string())
        }
        VerifyError::Metadata(error) => super::status::of_metadata(error),
        VerifyError::Store(_) => Status::unavailable(error.to_string()),
    }
}

/// Converts a verifier event to its gRPC form. Returns `None` for the report, which is sent only
/// after later checks have added to it.
fn told(event: Event) -> Option<Told> {
    Some(match event {
        Event::Progress(phase, report) => Told::Progress(VerifyProgress {
            phase: phase.to_owned(),
            blobs: report.blobs,
            bytes: report.bytes,
            objects: report.objects,
        }),
        Event::Finding(finding) => Told::Finding(finding_of(finding)),
        Event::Report(_) => return None,
    })
}

fn finding_of(finding: verify::Finding) -> Finding {
    let kind = match finding.kind {
        Kind::Missing => finding::Kind::Missing,
        Kind::WrongSize => finding::Kind::WrongSize,
        Kind::WrongHash => finding::Kind::WrongHash,
        Kind::Unreadable => finding::Kind::Unreadable,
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

fn report_of(report: &Report) -> VerifyReport {
    VerifyReport {
        blobs: report.blobs,
        bytes: report.bytes,
        objects: report.objects,
        missing: report.missing,
        wrong_size: report.wrong_size,
        wrong_hash: report.wrong_hash,
        unreadable: report.unreadable,
        orphans: report.orphans,
        marked_before: report.marked_before,
        marked_now: report.marked_now,
        ..VerifyReport::default()
    }
}
