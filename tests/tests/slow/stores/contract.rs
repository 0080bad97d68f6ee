//! The contract suite, run with the driver for this store.

use std::sync::Arc;
use std::time::Duration;

use roadstead_storage::contract::{self, Differences};
use roadstead_storage::s3::{Credentials, Options};
use roadstead_storage::{BlobStore, Buffers, S3, Secret, azure, gcs, swift};
use roadstead_tests::{Bucket, BucketRoot};

use super::stage::PART_BYTES;

fn options(bucket_root: &BucketRoot) -> Options {
    let Bucket {
        server: _,
        endpoint,
        region,
        name,
        access_key,
        secret_key,
    } = bucket_root.bucket.clone();
    Options {
        bucket: name,
        region: Some(region),
        endpoint: Some(endpoint.parse().expect("the endpoint is a URL")),
        public_endpoint: None,
        force_path_style: true,
        credentials: Some(Credentials {
            access_key,
            secret_key,
            session_token: None,
        }),
        root: bucket_root.root.clone(),
        is_secure: false,
        skip_verify: false,
        encrypt: false,
        key_id: None,
        storage_class: None,
        object_acl: None,
        use_dual_stack: false,
        accelerate: false,
        user_agent: None,
        log_requests: false,
        chunk_bytes: PART_BYTES as u64,
        buffer_bytes: 64 << 20,
    }
}

pub(super) async fn open(bucket_root: BucketRoot) -> Arc<dyn BlobStore> {
    let BucketRoot { bucket, root } = bucket_root.clone();
    let url = |path| {
        format!("{}{path}", bucket_root.bucket.endpoint)
            .parse()
            .expect("a URL")
    };
    let buffers = Buffers {
        chunk_bytes: PART_BYTES as u64,
        total_bytes: 64 << 20,
    };
    let store = match bucket_root.bucket.driver() {
        "gcs" => {
            gcs::open(gcs::Options {
                bucket: bucket.name,
                root,
                endpoint: Some(url("")),
                credentials: gcs::Credentials::KeyFile(bucket.secret_key.into()),
                user_agent: None,
                buffers,
            })
            .await
        }
        "azure" => {
            azure::open(azure::Options {
                account: bucket.access_key,
                container: bucket.name,
                root,
                endpoint: url("/test"),
                credentials: azure::Credentials::SharedKey(Secret::new(bucket.secret_key)),
                skip_verify: false,
                retries: 5,
                retry_delay: Duration::from_millis(100),
                buffers,
            })
            .await
        }
        "swift" => {
            swift::open(swift::Options {
                login: swift::Login {
                    url: url("/auth/v1.0"),
                    username: bucket.access_key,
                    password: Secret::new(bucket.secret_key),
                    keystone: None,
                },
                container: bucket.name,
                prefix: root.trim_end_matches("/files").to_owned(),
                temp_url_key: Some(Secret::new("temp-url-key")),
                skip_verify: false,
                buffers,
            })
            .await
        }
        _ => S3::open(options(&bucket_root))
            .await
            .map(|s3| Arc::new(s3) as _),
    };
    store.expect("the store can be opened")
}

pub(super) const DIFFERENCES: Differences = Differences {
    refuses_used_keys: false,
    refuses_live_writers: false,
    gives_redirect_urls: true,
    seals_small_objects: true,
};

#[tokio::test(flavor = "multi_thread")]
async fn driver_keeps_the_contract() {
    contract::run_all(|| open(BucketRoot::fresh()), &DIFFERENCES).await;
}
