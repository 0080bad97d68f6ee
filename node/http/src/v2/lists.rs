//! Handlers that list tags (end-8), referrers (end-12) and repositories, either paginated or
//! streamed.

use std::collections::BTreeSet;

use actix_web::http::header::{CONTENT_TYPE, LINK};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use futures::stream;
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::Product;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::read::{NamedManifest, Page};
use roadstead_cluster::scans;
use roadstead_proto::media_type::OCI_IMAGE_INDEX;
use roadstead_proto::{Digest, RepositoryName, Tag};
use roadstead_registry::Registry;
use serde_json::{Value, json};
use url::form_urlencoded;

use crate::limits::{
    CATALOG_PAGE, QUOTED_MAX, REFERRERS_BYTES_MAX, REFERRERS_ENVELOPE_BYTES, REFERRERS_PER_PAGE,
    REFERRERS_PER_READ, REFERRERS_SCANNED_MAX, TAGS_PER_READ,
};
use crate::request::{Query, agent};
use crate::response::OCI_FILTERS;
use crate::{Shared, guard};

/// Returns the requested page size, if there is one.
fn page_size(query: &Query, max: usize) -> Result<Option<usize>, RegistryError> {
    let Some(text) = query.given("n") else {
        return Ok(None);
    };
    // Accept only digits, because `parse` would also accept a sign. A value that overflows is
    // treated as the maximum.
    if !text.bytes().all(|b| b.is_ascii_digit()) {
        let found = text.chars().take(QUOTED_MAX).collect();
        return Err(RegistryError::PageInvalid { found, max });
    }
    Ok(Some(text.parse().unwrap_or(usize::MAX)))
}

/// Builds the `Link` header value for the next page.
fn next_link(path: &str, parameters: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(parameters)
        .finish();
    format!("<{path}?{query}>; rel=\"next\"")
}

/// Lists repositories.
pub(crate) async fn catalog(
    shared: &Shared,
    request: &HttpRequest,
) -> Result<HttpResponse, RegistryError> {
    let query = Query::of(request);
    let max = shared.registry.policy().catalog_entries_max;
    let size = page_size(&query, max)?.unwrap_or(CATALOG_PAGE.min(max));
    if size > max {
        return Err(RegistryError::PageInvalid {
            found: size.to_string(),
            max,
        });
    }
    let principal = guard::principal(request)?;
    let page = shared
        .registry
        .catalog_for(&principal, query.get("last"), size)
        .await?;
    let mut response = HttpResponse::Ok();
    if let Some(last) = page.items.last().filter(|_| page.has_more) {
        let path = shared.locations.path("v2/_catalog");
        let size = size.to_string();
        response.insert_header((LINK, next_link(&path, &[("last", last), ("n", &size)])));
    }
    Ok(response.json(json!({ "repositories": page.items })))
}

/// Lists tags: all of them as a stream (end-8a), or one page (end-8b).
pub(crate) async fn tags(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
) -> Result<HttpResponse, RegistryError> {
    let query = Query::of(request);
    let max = shared.registry.policy().tags_max;
    let last = query.get("last").map(str::to_owned);
    let Some(size) = page_size(&query, max)? else {
        return all_tags(&shared.registry, name, last).await;
    };
    let size = size.min(max);
    let page = shared.registry.tags(name, last.as_deref(), size).await?;
    Ok(tag_page(shared, name, &page, size))
}

/// Like [`tags`], but serves an upstream's list.
pub(super) fn tags_from(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    tags: &BTreeSet<Tag>,
) -> Result<HttpResponse, RegistryError> {
    let query = Query::of(request);
    let max = shared.registry.policy().tags_max;
    let size = page_size(&query, max)?.map_or(usize::MAX, |size| size.min(max));
    let last = query.get("last").unwrap_or_default();
    let mut rest = tags.iter().skip_while(|tag| tag.as_str() <= last);
    let items = rest.by_ref().take(size).map(Tag::to_string).collect();
    let has_more = rest.next().is_some();
    Ok(tag_page(shared, name, &Page { items, has_more }, size))
}

fn tag_page(
    shared: &Shared,
    name: &RepositoryName,
    page: &Page<String>,
    size: usize,
) -> HttpResponse {
    let mut response = HttpResponse::Ok();
    if let Some(last) = page.items.last().filter(|_| page.has_more) {
        let path = shared.locations.path(&format!("v2/{name}/tags/list"));
        let size = size.to_string();
        response.insert_header((LINK, next_link(&path, &[("last", last), ("n", &size)])));
    }
    response.json(json!({ "name": name.as_str(), "tags": page.items }))
}

/// Streams all tags one page at a time, so that memory use does not grow with the list.
async fn all_tags(
    registry: &Registry,
    name: &RepositoryName,
    last: Option<String>,
) -> Result<HttpResponse, RegistryError> {
    let first = registry.tags(name, last.as_deref(), TAGS_PER_READ).await?;
    let mut head = format!("{{\"name\":{},\"tags\":[", Value::from(name.as_str()));
    let mut next = list_part(&first, true, &mut head);
    let (registry, name) = (registry.clone(), name.clone());
    let rest = stream::unfold(next.take(), move |last| {
        let (registry, name) = (registry.clone(), name.clone());
        async move {
            let last = last?;
            match registry.tags(&name, Some(&last), TAGS_PER_READ).await {
                Ok(page) => {
                    let mut text = String::new();
                    let next = list_part(&page, false, &mut text);
                    Some((Ok(Bytes::from(text)), next))
                }
                // Abort the connection, so that the client cannot mistake a partial list for a
                // complete one.
                Err(error) => Some((Err(error), None)),
            }
        }
    });
    let whole = futures::StreamExt::chain(stream::iter([Ok(Bytes::from(head))]), rest);
    Ok(HttpResponse::Ok()
        .insert_header((CONTENT_TYPE, "application/json"))
        .streaming(whole))
}

/// Appends the tags of a page to `text`, and closes the list after the last page. Returns the
/// cursor of the next page.
fn list_part(page: &Page<String>, is_first: bool, text: &mut String) -> Option<String> {
    for (index, tag) in page.items.iter().enumerate() {
        if index > 0 || !is_first {
            text.push(',');
        }
        text.push_str(&Value::from(tag.as_str()).to_string());
    }
    if page.has_more {
        return page.items.last().cloned();
    }
    text.push_str("]}");
    None
}

/// Lists the manifests that refer to `subject` (end-12).
pub(crate) async fn referrers(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    subject: &Digest,
) -> Result<HttpResponse, RegistryError> {
    let query = Query::of(request);
    let wanted = query.given("artifactType");
    let mut last = query.get("last").map(str::to_owned);
    let (mut manifests, mut bytes, mut scanned) = (Vec::new(), REFERRERS_ENVELOPE_BYTES, 0);
    // With a filter, a read may yield no matches, so keep scanning until the page is full.
    let has_more = 'pages: loop {
        let page = shared
            .registry
            .referrers(name, subject, last.as_deref(), REFERRERS_PER_READ);
        let page = page.await?;
        let hides_scans = wanted.is_none() && would_break_oras(shared, request, name, subject)?;
        let is_wanted = |found: &NamedManifest| {
            wanted.is_none_or(|wanted| found.manifest.artifact_type == wanted)
                && !(hides_scans && scans::is_own(&found.manifest))
        };
        for found in page.items {
            let digest = found.digest.clone();
            if is_wanted(&found) {
                let mut descriptor = descriptor_of(found);
                bytes += descriptor.to_string().len() + 1;
                let is_full = bytes > REFERRERS_BYTES_MAX || manifests.len() >= REFERRERS_PER_PAGE;
                if is_full && !manifests.is_empty() {
                    break 'pages true;
                }
                if is_full && let Some(fields) = descriptor.as_object_mut() {
                    // This descriptor is too large for any page, and would keep clients from
                    // reading past it.
                    fields
                        .retain(|name, _| !matches!(name.as_str(), "annotations" | "artifactType"));
                }
                manifests.push(descriptor);
            }
            last = Some(digest);
            scanned += 1;
        }
        if !page.has_more || scanned >= REFERRERS_SCANNED_MAX {
            break page.has_more;
        }
        // Metadata reads run inline, so yield to other tasks between them.
        tokio::task::yield_now().await;
    };
    let mut response = HttpResponse::Ok();
    response.insert_header((CONTENT_TYPE, OCI_IMAGE_INDEX));
    let mut parameters = Vec::new();
    if let Some(wanted) = wanted {
        response.insert_header((OCI_FILTERS, "artifactType"));
        parameters.push(("artifactType", wanted));
    }
    if let Some(last) = last.as_deref().filter(|_| has_more) {
        let path = shared
            .locations
            .path(&format!("v2/{name}/referrers/{subject}"));
        parameters.push(("last", last));
        response.insert_header((LINK, next_link(&path, &parameters)));
    }
    let index = json!({
        "schemaVersion": 2,
        "mediaType": OCI_IMAGE_INDEX,
        "manifests": manifests,
    });
    Ok(response.body(index.to_string()))
}

/// Before 1.3, `oras cp -r` does not copy an index if only its platforms have referrers. The
/// registry's own reports and SBOMs must not cause that.
fn would_break_oras(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    subject: &Digest,
) -> Result<bool, RegistryError> {
    if agent::of(request).product != Product::OldOras {
        return Ok(false);
    }
    shared.registry.read_local(|view| {
        for index in &scans::with_indexes(view, name.as_str(), subject.as_str())?[1..] {
            if !view.any(&keys::referrers(name.as_str(), index))? {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Builds the descriptor of a referrer.
fn descriptor_of(found: NamedManifest) -> Value {
    let NamedManifest { digest, manifest } = found;
    let mut descriptor = json!({
        "mediaType": manifest.media_type,
        "digest": digest,
        "size": manifest.size,
    });
    if !manifest.artifact_type.is_empty() {
        descriptor["artifactType"] = Value::from(manifest.artifact_type);
    }
    if !manifest.annotations.is_empty() {
        descriptor["annotations"] = json!(manifest.annotations);
    }
    descriptor
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_parameters_are_escaped() {
        let link = next_link(
            "/v2/a/referrers/x",
            &[("artifactType", "a/b;c=\"d\""), ("last", "e")],
        );
        let expected = "</v2/a/referrers/x?artifactType=a%2Fb%3Bc%3D%22d%22&last=e>; rel=\"next\"";
        assert_eq!(link, expected);
    }

    #[test]
    fn streamed_pages_form_one_json_list() {
        let page = |items: &[&str], has_more| Page {
            items: items.iter().map(|item| (*item).to_owned()).collect(),
            has_more,
        };
        let mut text = "[".to_owned();
        assert_eq!(
            list_part(&page(&["a", "b"], true), true, &mut text).as_deref(),
            Some("b")
        );
        assert_eq!(list_part(&page(&["c"], false), false, &mut text), None);
        assert_eq!(text, r#"["a","b","c"]}"#);
        let mut text = "[".to_owned();
        assert_eq!(list_part(&page(&[], false), true, &mut text), None);
        assert_eq!(text, "[]}");
    }
}
