//! Inspects GCS, Azure and Swift stores without using the drivers under test.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Bucket, HTTP, Object, StoreResponse, element, elements, percent_encoded, variable};

pub(super) fn send(
    bucket: &Bucket,
    method: &str,
    key: &str,
    query: &str,
    body: &[u8],
) -> StoreResponse {
    let (name, token) = (&bucket.name, variable("TOKEN"));
    let (path, segment) = (percent_encoded(key, "/"), percent_encoded(key, ""));
    let (method, target) = match (bucket.driver(), method) {
        ("gcs", "PUT") => (
            "POST",
            format!("upload/storage/v1/b/{name}/o?uploadType=media&name={segment}"),
        ),
        ("gcs", _) if key.is_empty() => (method, format!("storage/v1/b/{name}/o?{query}")),
        ("gcs", _) => (method, format!("storage/v1/b/{name}/o/{segment}?alt=media")),
        ("azure", _) => (method, format!("test/{name}/{path}?{token}&{query}")),
        _ => (method, format!("v1/AUTH_test/{name}/{path}?{query}")),
    };
    let response = HTTP
        .request(
            method.parse().expect("a method"),
            format!("{}/{target}", bucket.endpoint),
        )
        .header("x-auth-token", token)
        .header("x-ms-blob-type", "BlockBlob")
        .body(body.to_vec())
        .send()
        .expect("the store responds");
    StoreResponse {
        status: response.status().as_u16(),
        body: response.bytes().expect("a complete response").to_vec(),
    }
}

/// Lists one page of objects. A page holds at least 5,000, which is enough for every test. Swift
/// segments count as part of their object if that exists.
pub(super) fn objects(bucket: &Bucket, prefix: &str) -> Vec<Object> {
    let list = |first, second| {
        bucket
            .request("GET", "", &[("prefix", prefix), first, second], b"")
            .xml(200)
    };
    let object = |key: &str, size: &str| Object {
        key: key.to_owned(),
        size: size.trim_matches('"').parse().expect("a size"),
    };
    if bucket.driver() == "azure" {
        let text = list(("restype", "container"), ("comp", "list"));
        let blobs = elements(&text, "Blob").into_iter();
        return blobs
            .map(|blob| object(&element(blob, "Name"), &element(blob, "Content-Length")))
            .collect();
    }
    let page: Value = list(("format", "json"), ("maxResults", "10000"))
        .parse()
        .expect("JSON");
    let is_swift = bucket.driver() == "swift";
    let (items, size) = if is_swift {
        (&page, "bytes")
    } else {
        (&page["items"], "size")
    };
    let items = items.as_array().into_iter().flatten();
    let mut found: Vec<_> = items
        .map(|item| {
            object(
                item["name"].as_str().expect("a name"),
                &item[size].to_string(),
            )
        })
        .collect();
    if is_swift {
        let keys: BTreeSet<_> = found.iter().map(|one| one.key.clone()).collect();
        found.retain(|one| {
            one.key
                .split_once(".part-")
                .is_none_or(|(owner, _)| !keys.contains(owner))
        });
    }
    found
}
