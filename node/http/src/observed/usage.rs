//! Decides what a finished request adds to the usage statistics.

use actix_web::http::Method;
use actix_web::http::header::HeaderValue;
use actix_web::{HttpMessage, HttpRequest};
use roadstead_auth::Principal;
use roadstead_base::net::agent::Product;
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::rpc::state::TrafficCounts;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::meter::{Served, Use, today};

use super::Finished;
use crate::request::Query;
use crate::request::routes::Endpoint;

const ANONYMOUS: &str = "(anonymous)";
const SCANNER: &str = "(scanner)";

/// A request extension: the bytes that the client was told to download from the store.
pub(crate) struct Redirected(pub(crate) u64);

/// A request extension: a cache had the blob.
pub(crate) struct CacheHit;

/// A request extension: the repository from which the built-in scanner reads a blob.
pub struct Scanned(pub RepositoryName);

/// Counts a successful request for a manifest, or the download of a blob.
pub(crate) fn count(finished: &Finished, status: u16, sent_bytes: u64) {
    let (shared, request) = (&finished.shared, &finished.request);
    let (true, Some(endpoint)) = (status < 400, &finished.endpoint) else {
        return;
    };
    let extensions = request.extensions();
    let mut account = extensions.get().and_then(Principal::name);
    let (repository, mut counts) = match endpoint {
        Endpoint::Manifest(name, reference) => match of_manifest(request, reference, status) {
            Some(counts) => (name, counts),
            None => return,
        },
        Endpoint::Blob(name, _) if request.method() == Method::GET => {
            (name, TrafficCounts::default())
        }
        Endpoint::Scanner(_) => {
            let Some(Scanned(name)) = extensions.get() else {
                return;
            };
            account = Some(SCANNER);
            (name, TrafficCounts::default())
        }
        _ => return,
    };
    let redirected_bytes = extensions.get().map_or(0, |it: &Redirected| it.0);
    let agent = crate::request::agent::of(request);
    if matches!(endpoint, Endpoint::Scanner(_))
        || agent.is_copier()
        || agent.product == Product::Signer
        || shared.is_watcher(request)
    {
        counts = TrafficCounts {
            background_requests: matches!(endpoint, Endpoint::Manifest(..)).into(),
            background_bytes: sent_bytes + redirected_bytes,
            ..TrafficCounts::default()
        };
    } else {
        (counts.sent_bytes, counts.redirected_bytes) = (sent_bytes, redirected_bytes);
        if request.method().is_safe() {
            counts.last_used_day = today();
        }
        if extensions.contains::<CacheHit>() {
            counts.saved_bytes = sent_bytes + redirected_bytes;
        }
    }
    let digest = finished.manifest.as_ref().filter(|_| counts.pulls > 0);
    let served = digest.map(HeaderValue::as_bytes).map(|digest| Served {
        digest: str::from_utf8(digest).unwrap_or_default(),
        is_by_tag: matches!(endpoint, Endpoint::Manifest(_, Reference::Tag(_))),
    });
    shared.registry.count(&Use {
        repository: repository.as_str(),
        account: account.unwrap_or(ANONYMOUS),
        counts,
        served,
    });
}

/// A push sets a tag, so the platforms of an index do not count. Neither does a signature's tag.
fn of_manifest(request: &HttpRequest, reference: &Reference, status: u16) -> Option<TrafficCounts> {
    let mut counts = TrafficCounts::default();
    let count = match (request.method().as_str(), reference) {
        ("HEAD", _) => &mut counts.checks,
        ("GET", _) if status == 304 => &mut counts.checks,
        ("GET", _) => &mut counts.pulls,
        ("PUT", Reference::Digest(_)) if Query::of(request).get("tag").is_none() => return None,
        ("PUT", _) => &mut counts.pushes,
        _ => return None,
    };
    *count = u64::from(!matches!(reference, Reference::Tag(it) if is_attachment_tag(it.as_str())));
    Some(counts)
}
