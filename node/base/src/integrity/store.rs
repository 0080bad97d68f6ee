//! Opens and names the object store of a driver configuration.

use roadstead_cluster::boxed;
use std::sync::Arc;

use roadstead_config::Driver;
use roadstead_storage::{BlobStore, Filesystem, Memory, S3, s3};

/// Opens the object store of a driver configuration.
///
/// # Errors
/// Fails if the store cannot be opened.
#[boxed]
pub async fn open(driver: Driver) -> roadstead_storage::Result<Arc<dyn BlobStore>> {
    let store: Arc<dyn BlobStore> = match driver {
        Driver::Filesystem { root } => Arc::new(Filesystem::open(root).await?),
        Driver::InMemory => Arc::new(Memory::new()),
        Driver::S3(options) => Arc::new(S3::open(*options).await?),
        Driver::Gcs(options) => roadstead_storage::gcs::open(*options).await?,
        Driver::Azure(options) => roadstead_storage::azure::open(*options).await?,
        Driver::Swift(options) => roadstead_storage::swift::open(*options).await?,
    };
    Ok(store)
}

/// Describes where a driver stores blobs. The text contains no credentials.
pub fn location(driver: &Driver) -> String {
    match driver {
        Driver::Filesystem { root } => {
            let absolute = std::path::absolute(root);
            absolute.as_ref().unwrap_or(root).display().to_string()
        }
        Driver::InMemory => "memory (not persistent)".to_owned(),
        Driver::S3(options) => bucket(options),
        Driver::Gcs(gcs) => format!("gs://{}/{}", gcs.bucket, gcs.root),
        Driver::Azure(azure) => format!(
            "azure://{}/{}/{}",
            azure.account, azure.container, azure.root
        ),
        Driver::Swift(swift) => format!("swift://{}/{}", swift.container, swift.prefix),
    }
}

/// Formats a bucket as an `s3://` URL with its endpoint or region.
fn bucket(options: &s3::Options) -> String {
    let s3::Options { bucket, root, .. } = options;
    let location = format!("s3://{bucket}/{root}");
    match (&options.endpoint, &options.region) {
        (Some(endpoint), _) => format!("{location} at {endpoint}"),
        (None, Some(region)) => format!("{location} in {region}"),
        (None, None) => location,
    }
}
