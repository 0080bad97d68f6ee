//! Boilerplate for stores that wrap another store.

/// Implements `BlobStore` by forwarding to `self.inner`. The block supplies the redirect methods.
macro_rules! forward_to_inner {
    ($store:ty { $($redirects:tt)* }) => {
        const _: () = {
            use futures::stream::BoxStream;
            use $crate::{BlobReader, BlobWriter, Checkpoint, Marker, ObjectInfo};

            type Writer = Result<Box<dyn BlobWriter>>;
            type Range = Option<std::ops::Range<u64>>;

            #[async_trait::async_trait]
            impl BlobStore for $store {
                $($redirects)*

                fn name(&self) -> &'static str {
                    self.inner.name()
                }

                fn keeps_versions(&self) -> bool {
                    self.inner.keeps_versions()
                }

                fn serves_suffix_ranges(&self) -> bool {
                    self.inner.serves_suffix_ranges()
                }

                fn is_local(&self) -> bool {
                    self.inner.is_local()
                }

                async fn create(&self, key: &ObjectKey) -> Writer {
                    self.inner.create(key).await
                }

                async fn resume(&self, key: &ObjectKey, at: &Checkpoint) -> Writer {
                    self.inner.resume(key, at).await
                }

                async fn take_over(
                    &self,
                    from: &ObjectKey,
                    at: &Checkpoint,
                    to: &ObjectKey,
                ) -> Writer {
                    self.inner.take_over(from, at, to).await
                }

                async fn read(&self, key: &ObjectKey, range: Range) -> Result<BlobReader> {
                    self.inner.read(key, range).await
                }

                async fn size(&self, key: &ObjectKey) -> Result<u64> {
                    self.inner.size(key).await
                }

                async fn put(&self, key: &ObjectKey, bytes: bytes::Bytes) -> Result<()> {
                    self.inner.put(key, bytes).await
                }

                async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
                    self.inner.delete(keys).await
                }

                async fn delete_finished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
                    self.inner.delete_finished(keys).await
                }

                async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
                    self.inner.discard_unfinished(keys).await
                }

                fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
                    self.inner.list(prefix)
                }

                fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
                    self.inner.list_directories(parent)
                }

                async fn read_marker(&self) -> Result<Option<Marker>> {
                    self.inner.read_marker().await
                }

                async fn write_marker(&self, marker: &Marker) -> Result<()> {
                    self.inner.write_marker(marker).await
                }

                async fn check(&self) -> Result<()> {
                    self.inner.check().await
                }
            }
        };
    };
}

pub(crate) use forward_to_inner;
