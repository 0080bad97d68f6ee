//! Buckets with Object Lock and a default retention period.
//!
//! MinIO verifies `Content-MD5` but does not require it, so a front server adds Amazon S3's rule.

mod minio {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use roadstead_tests::cli::run_cli;
    use roadstead_tests::fixture::{digest, random};
    use roadstead_tests::tree::assert_serves;
    use roadstead_tests::{BucketRoot, Registry};

    use super::super::front::{Request, behind, response};
    use super::super::stage::{BucketRootExt, PART_BYTES};

    const RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
        <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
        </ObjectLockConfiguration>";
    const RETENTION_MD5: &str = "bAtV4GhRHjlhyrqo+OfhYg==";

    /// Returns a root in a new bucket that supports Object Lock.
    fn lockable(name: &str) -> BucketRoot {
        let mut bucket_root = BucketRoot::fresh();
        bucket_root.bucket.name = format!("{name}-{}", std::process::id());
        put_with(
            &bucket_root,
            "x-amz-bucket-object-lock-enabled: true",
            &[],
            "",
        );
        bucket_root
    }

    fn lock(bucket_root: &BucketRoot) {
        let header = format!("Content-MD5: {RETENTION_MD5}");
        put_with(bucket_root, &header, &[("object-lock", "")], RETENTION);
    }

    fn put_with(bucket_root: &BucketRoot, header: &str, query: &[(&str, &str)], body: &str) {
        let header = format!("\r\n{header}");
        let front = behind(bucket_root, move |mut request| {
            request.head += &header;
            request.forward()
        });
        front
            .bucket
            .request("PUT", "", query, body.as_bytes())
            .expect(200);
    }

    fn as_amazon(request: &Request) -> Vec<u8> {
        let is_upload =
            request.head.starts_with("PUT ") && request.header("x-amz-copy-source").is_none();
        if is_upload && request.header("content-md5").is_none() {
            let body = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- \
                        HTTP header is required for Put Object requests with Object Lock \
                        parameters</Message></Error>";
            return response("400 Bad Request", body);
        }
        request.forward()
    }

    #[test]
    fn a_collection_says_that_a_versioned_bucket_frees_nothing() {
        for (root, is_versioned) in [(lockable("versioned"), true), (BucketRoot::fresh(), false)] {
            let registry = Registry::start(root.setup());
            registry.repository("app").push_blob(b"garbage");
            for flag in ["--dry-run", "--yes"] {
                let run =
                    run_cli(&registry, &["gc", "run", "--older-than=0s", flag]).expect_exit(0);
                assert_eq!(
                    run.stdout.contains("nothing: the bucket keeps versions"),
                    is_versioned,
                    "{run:?}"
                );
            }
            let status = run_cli(&registry, &["gc", "status"]).expect_exit(0);
            assert_eq!(status.stdout.contains("keeps versions"), is_versioned);
            assert!(
                !run_cli(&registry, &["doctor"])
                    .expect_exit(0)
                    .stdout
                    .contains("keeps versions")
            );
        }
    }

    #[test]
    fn a_registry_runs_on_a_locked_bucket() {
        let bucket_root = lockable("locked");
        lock(&bucket_root);
        let mut registry =
            Registry::start(behind(&bucket_root, |request| as_amazon(&request)).setup());
        let image = registry.repository("app").push_image("v1", 1);
        let content = random(2, 2 * PART_BYTES + 1);
        let large = registry.repository("app").push_blob(&content);
        registry.restart();
        let app = registry.repository("app");
        assert_serves(&app, "v1", &image);
        assert!(app.get_blob(&large).expect(200).body == content);
        run_cli(&registry, &["verify", "--hash"]).expect_exit(0);
        for object in bucket_root.objects() {
            let retention =
                bucket_root
                    .bucket
                    .request("GET", &object.key, &[("retention", "")], b"");
            assert!(String::from_utf8_lossy(&retention.body).contains("COMPLIANCE"));
        }
        assert_eq!(bucket_root.objects().len(), 3);
    }

    /// Release 0.2.0 sent no checksums, like this one before the bucket is locked.
    #[test]
    fn an_upload_begun_without_checksums_continues_after_locking() {
        let bucket_root = lockable("locked-later");
        let (is_locked, early) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicU32::new(0)),
        );
        let front = behind(&bucket_root, {
            let (is_locked, early) = (Arc::clone(&is_locked), Arc::clone(&early));
            move |request| {
                if is_locked.load(Ordering::SeqCst) {
                    return as_amazon(&request);
                }
                let has_checksum = request.header("content-md5").is_some();
                early.fetch_add(has_checksum.into(), Ordering::SeqCst);
                request.forward()
            }
        });
        let registry = Registry::start(front.setup());
        let (app, content) = (registry.repository("app"), random(1, 3 * PART_BYTES));
        let (first, rest) = content.split_at(PART_BYTES + 1000);
        let mut upload = app.start_upload();
        upload.patch(first).expect(202);
        assert_eq!(early.load(Ordering::SeqCst), 0);
        lock(&bucket_root);
        is_locked.store(true, Ordering::SeqCst);
        upload.patch(rest).expect(202);
        upload.put(digest(&content).as_str(), b"").expect(201);
        assert!(app.get_blob(&digest(&content)).expect(200).body == content);
    }
}
