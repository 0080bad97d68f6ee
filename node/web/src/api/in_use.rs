//! `PUT /api/v1/in-use/NAME`: the report of an in-use source.

use std::io::{self, Read};

use actix_web::dev::Payload;
use actix_web::{HttpRequest, HttpResponse};
use bytes::{Buf, Bytes};
use futures::StreamExt;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_http::limits::BODY_IDLE;
use roadstead_http::request::Query;
use roadstead_http::{Shared, guard};
use roadstead_proto::rpc::admin::ReportInUseRequest;
use roadstead_registry::in_use;
use roadstead_registry::in_use::Report;
use roadstead_registry::in_use::limits::REPORT_TIMEOUT;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::WebError;

pub(crate) async fn report(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    source: &str,
) -> Result<HttpResponse, RegistryError> {
    submit(shared, request, payload, source)
        .await
        .or_else(super::problem)
}

async fn submit(
    shared: &Shared,
    request: &HttpRequest,
    payload: &mut Payload,
    name: &str,
) -> Result<HttpResponse, WebError> {
    let (metadata, principal) = (shared.registry.metadata(), guard::principal(request)?);
    let is_bound = in_use::find(metadata, name).await?.is_some_and(|source| {
        // Without authentication, any client can already delete any image.
        shared.guard.authenticator.is_none()
            || !principal.is_scoped() && principal.name() == Some(&source.identity)
    });
    if !is_bound {
        return Err(WebError::Forbidden(format!(
            "no in-use source of this name is bound to `{}`; see `roadstead in-use bind`",
            principal.name().unwrap_or("anonymous")
        )));
    }
    let _permit = shared
        .report_permits
        .try_acquire()
        .map_err(|_| RegistryError::TooMany("in-use reports"))?;
    let parsed = timeout(REPORT_TIMEOUT, receive(payload)).await;
    let mut parsed =
        parsed.map_err(|_| WebError::BadRequest("the report timed out".to_owned()))??;
    parsed.allow_empty = Query::of(request).text("allow_empty") == "true";
    let (unread, access) = (
        parsed.unread.clone(),
        shared.registry.policy().write_access().ok(),
    );
    let result = Report::new(parsed)?.submit(metadata, name, access).await?;
    Ok(HttpResponse::Ok().json(json!({
        "images": result.images,
        "added": result.added,
        "removed": result.removed,
        "unresolved": result.unresolved,
        "trashed": result.trashed,
        "restored": result.restored,
        "unread": unread,
    })))
}

/// Parses the body on a blocking thread as it arrives.
async fn receive(payload: &mut Payload) -> Result<ReportInUseRequest, OperationError> {
    let (sender, chunks) = mpsc::channel(1);
    let body = Body {
        chunks,
        chunk: Some(Bytes::new()),
    };
    let parsed = spawn_blocking(move || in_use::report::parse(body));
    while let Ok(next) = timeout(BODY_IDLE, payload.next()).await
        && let Ok(chunk) = next.transpose()
    {
        let is_end = chunk.is_none();
        if sender.send(chunk).await.is_err() || is_end {
            break;
        }
    }
    drop(sender);
    parsed.await?.map_err(OperationError::Invalid)
}

/// A request body. `None` marks its end, so that an interrupted list is not taken for a short one.
struct Body {
    chunks: mpsc::Receiver<Option<Bytes>>,
    chunk: Option<Bytes>,
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(chunk) = &mut self.chunk {
            if !chunk.is_empty() {
                return chunk.reader().read(buffer);
            }
            self.chunk = self
                .chunks
                .blocking_recv()
                .ok_or_else(|| io::Error::other("the body was interrupted"))?;
        }
        Ok(0)
    }
}
