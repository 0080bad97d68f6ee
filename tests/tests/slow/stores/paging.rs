//! Listings with short, empty and missing pages. The pages follow each service's API reference.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::TryStreamExt;
use roadstead_storage::{Error, ObjectInfo};
use roadstead_tests::cli::run_cli;
use roadstead_tests::tree::{Tree, assert_serves, image};
use roadstead_tests::{BucketRoot, Registry};
use serde_json::{Value, json};

use super::contract::open;
use super::front::{Request, behind, response};
use super::stage::BucketRootExt;

/// The names on each page.
const PAGES: [&[&str]; 5] = [&[], &["a"], &[], &["b", "c"], &["d"]];

fn tagged(tag: &str, value: impl std::fmt::Display) -> String {
    format!("<{tag}>{value}</{tag}>")
}

/// Formats one page of objects or directories as the driver's service would.
fn page(driver: &str, names: &[String], is_delimited: bool, next: Option<&str>) -> String {
    let each = |entry: fn(&String) -> String| names.iter().map(entry).collect::<String>();
    match driver {
        "swift" if is_delimited => {
            Value::from_iter(names.iter().map(|it| json!({ "subdir": it }))).to_string()
        }
        "swift" => {
            Value::from_iter(names.iter().map(|it| json!({ "name": it, "bytes": 1 }))).to_string()
        }
        "gcs" => {
            let mut page = json!({ "kind": "storage#objects" });
            if let Some(next) = next {
                page["nextPageToken"] = next.into();
            }
            if is_delimited && !names.is_empty() {
                page["prefixes"] = json!(names);
            } else if !names.is_empty() {
                let items = names.iter().map(|it| json!({ "name": it, "size": "1" }));
                page["items"] = items.collect();
            }
            page.to_string()
        }
        "azure" => {
            let entries = each(if is_delimited {
                |it| tagged("BlobPrefix", tagged("Name", it))
            } else {
                |it| {
                    let properties = tagged("Properties", tagged("Content-Length", 1));
                    tagged("Blob", tagged("Name", it) + &properties)
                }
            });
            let next = tagged("NextMarker", next.unwrap_or_default());
            tagged("EnumerationResults", tagged("Blobs", entries) + &next)
        }
        _ => {
            let entries = each(if is_delimited {
                |it| tagged("CommonPrefixes", tagged("Prefix", it))
            } else {
                |it| tagged("Contents", tagged("Key", it) + &tagged("Size", 1))
            });
            s3_page("ListBucketResult", &entries, "NextContinuationToken", next)
        }
    }
}

fn s3_page(root: &str, entries: &str, marker: &str, next: Option<&str>) -> String {
    let is_truncated = tagged("IsTruncated", next.is_some());
    let next = next.map(|next| tagged(marker, next)).unwrap_or_default();
    tagged(root, format!("{is_truncated}{next}{entries}"))
}

/// Returns the page that a request selects with one of these parameters, and the token of the next.
fn position(request: &Request, parameters: &[&str], is_stuck: bool) -> (usize, Option<String>) {
    let token = parameters.iter().find_map(|name| request.query(name));
    let number = token.map_or(0, |token| token.parse().expect("one of our tokens"));
    let next = if is_stuck { 1 } else { number + 1 };
    (number, (next < PAGES.len()).then(|| next.to_string()))
}

/// Returns a store that lists `PAGES` under `paged/`. If `is_stuck`, it never gets past the second
/// page.
fn paged(is_stuck: bool) -> BucketRoot {
    let bucket_root = BucketRoot::fresh();
    let driver = bucket_root.bucket.driver().to_owned();
    behind(&bucket_root, move |request| {
        let prefix = request.query("prefix").unwrap_or_default();
        if !prefix.ends_with("/paged/") || request.query("uploads").is_some() {
            return request.forward();
        }
        let is_delimited = request.query("delimiter").is_some();
        let slash = if is_delimited { "/" } else { "" };
        let full = |name: &&str| format!("{prefix}{name}{slash}");
        let (names, next): (Vec<_>, _) = if driver == "swift" {
            // Swift has no token. The client sends the last name, and an empty page is the end.
            let marker = request.query("marker").filter(|_| !is_stuck);
            let names = PAGES.into_iter().flatten().map(full);
            let rest = names.filter(|name| Some(name) > marker.as_ref());
            (rest.take(1).collect(), None)
        } else {
            let parameters = ["continuation-token", "pageToken", "marker"];
            let (number, next) = position(&request, &parameters, is_stuck);
            (PAGES[number].iter().map(full).collect(), next)
        };
        response(
            "200 OK",
            &page(&driver, &names, is_delimited, next.as_deref()),
        )
    })
}

async fn list(bucket_root: BucketRoot) -> (Result<Vec<String>, Error>, Result<Vec<String>, Error>) {
    let store = open(bucket_root).await;
    let name = |object: ObjectInfo| object.key.as_str().replace("paged/", "");
    let objects = store.list("paged/").map_ok(name).try_collect().await;
    let parent = "paged".parse().expect("a key");
    let directories = store.list_directories(&parent).try_collect().await;
    (objects, directories)
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_continue_past_short_and_empty_pages() {
    let (objects, directories) = list(paged(false)).await;
    assert_eq!(objects.unwrap(), PAGES.concat());
    assert_eq!(directories.unwrap(), PAGES.concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_that_does_not_advance_fails() {
    let (objects, directories) = list(paged(true)).await;
    for result in [objects, directories] {
        assert!(
            matches!(result, Err(Error::Unavailable { .. })),
            "{result:?}"
        );
    }
}

const REPOSITORIES: [&str; 6] = ["app-a", "app-b", "app-c", "app-d", "app-e", "app-f"];

fn distribution_tree() -> BucketRoot {
    let (bucket_root, directory) = (
        BucketRoot::fresh(),
        tempfile::tempdir().expect("a directory"),
    );
    let tree = Tree::under(directory.path());
    for (seed, name) in (0..).zip(REPOSITORIES) {
        tree.image(name, "v1", seed);
    }
    for (path, content) in tree.files() {
        let key = format!("{}/docker/registry/v2/{path}", bucket_root.root);
        bucket_root.bucket.put(&key, &content);
    }
    bucket_root
}

fn finalize_and_check(registry: &Registry) {
    run_cli(registry, &["import"]).expect_exit(0);
    run_cli(registry, &["import", "finalize"]).expect_exit(0);
    run_cli(registry, &["gc", "run"]).expect_exit(0);
    for (seed, name) in (0..).zip(REPOSITORIES) {
        assert_serves(&registry.repository(name), "v1", &image(seed));
    }
}

#[test]
fn finalizing_refuses_while_a_listing_omits_a_repository() {
    for is_delimited in [true, false] {
        let bucket_root = distribution_tree();
        let hidden = Arc::new(AtomicBool::new(true));
        let is_hidden = Arc::clone(&hidden);
        let front = behind(&bucket_root, move |request| {
            let is_affected = request.query("delimiter").is_some() == is_delimited
                && request
                    .query("prefix")
                    .is_some_and(|it| it.ends_with("/repositories/"))
                && is_hidden.load(Ordering::SeqCst);
            if !is_affected {
                return request.forward();
            }
            // Substitute a name of the same length that is not a repository.
            let listing = String::from_utf8(request.forward()).expect("text");
            listing.replace("/app-d/", "/_none/").into()
        });
        let registry = Registry::start(front.setup().with("gc", "readingdelay: 0s"));
        run_cli(&registry, &["import"]).expect_exit(0);
        for flags in [&[][..], &["--discard-skipped"]] {
            let refused =
                run_cli(&registry, &[&["import", "finalize"], flags].concat()).expect_exit(7);
            assert!(refused.stderr.contains("complete listings"), "{refused:?}");
        }
        hidden.store(false, Ordering::SeqCst);
        finalize_and_check(&registry);
    }
}

mod swift {
    use super::*;

    /// Like Ceph RGW, the server returns fewer entries than the driver requested.
    #[test]
    fn an_import_finds_every_repository_on_short_pages() {
        let front = behind(&distribution_tree(), |mut request| {
            request.head = request.head.replace("limit=1000", "limit=3");
            request.forward()
        });
        finalize_and_check(&Registry::start(
            front.setup().with("gc", "readingdelay: 0s"),
        ));
    }
}

mod s3 {
    use std::sync::Mutex;

    use super::*;

    /// Discards the uploads of a key whose uploads and parts are both listed in `PAGES`. Upload `d`
    /// has no parts, and only it may be aborted. Returns the result and the aborted uploads.
    async fn discard(stuck: &'static str) -> (Result<(), Error>, Vec<String>) {
        let (bucket_root, aborted) = (BucketRoot::fresh(), Arc::<Mutex<Vec<String>>>::default());
        let (key, log) = (format!("{}/paged", bucket_root.root), Arc::clone(&aborted));
        let front = behind(&bucket_root, move |request| {
            let upload = request.query("uploadId").filter(|id| id.len() == 1);
            let body = if let Some(upload) = upload {
                if request.head.starts_with("DELETE ") {
                    log.lock().expect("no panic").push(upload);
                    return response("204 No Content", "");
                }
                let (number, next) = position(&request, &["part-number-marker"], stuck == "parts");
                let has_part = upload != "d" && number == PAGES.len() - 1;
                let part = has_part.then(|| tagged("Part", tagged("PartNumber", 9)));
                let (part, marker) = (part.unwrap_or_default(), "NextPartNumberMarker");
                s3_page("ListPartsResult", &part, marker, next.as_deref())
            } else if request.query("uploads").is_some()
                && request.query("prefix").as_ref() == Some(&key)
            {
                let (number, next) = position(&request, &["upload-id-marker"], stuck == "uploads");
                let upload = |id| tagged("Upload", tagged("Key", &key) + &tagged("UploadId", id));
                let uploads: String = PAGES[number].iter().map(upload).collect();
                let entries = tagged("NextKeyMarker", &key) + &uploads;
                let root = "ListMultipartUploadsResult";
                s3_page(root, &entries, "NextUploadIdMarker", next.as_deref())
            } else {
                return request.forward();
            };
            response("200 OK", &body)
        });
        let keys = ["paged".parse().expect("a key")];
        let result = open(front).await.discard_unfinished(&keys).await.remove(0);
        let aborted = aborted.lock().expect("no panic").clone();
        (result, aborted)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn uploads_and_parts_are_listed_to_the_end_or_fail() {
        let (result, aborted) = discard("").await;
        result.unwrap();
        assert_eq!(aborted, ["d"]);
        for stuck in ["uploads", "parts"] {
            let (result, aborted) = discard(stuck).await;
            assert!(matches!(result, Err(Error::Unavailable { .. })), "{stuck}");
            assert_eq!(aborted, [""; 0]);
        }
    }
}
