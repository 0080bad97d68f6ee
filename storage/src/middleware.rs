//! Distribution's storage middleware, which changes where clients are redirected for blobs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use url::{Position, Url};

use crate::error::{Error, Result};
use crate::forward::forward_to_inner;
use crate::path::ObjectKey;
use crate::rest::join;
use crate::store::BlobStore;

mod aws_ranges;
mod cloudfront;

pub use aws_ranges::IpFilter;
pub use cloudfront::CloudFront;

/// One entry of `middleware.storage`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Middleware {
    /// `redirect`: send clients to the object's key under this URL, without a signature.
    Redirect(Url),
    /// `rewrite`: edit the URL that the store issued.
    Rewrite(Rewrite),
    /// `cloudfront`: send clients to a signed CloudFront URL.
    CloudFront(Box<CloudFront>),
}

/// The options of the `rewrite` middleware.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rewrite {
    /// `scheme`.
    pub scheme: Option<String>,
    /// `host`, with an optional port.
    pub host: Option<String>,
    /// `trimpathprefix`.
    pub trim_path_prefix: String,
}

impl Middleware {
    /// Applies the middleware to a store. Must be called on a tokio runtime.
    ///
    /// # Errors
    ///
    /// [`Error::Unsuitable`] if a key file cannot be loaded.
    pub fn wrap(self, inner: Arc<dyn BlobStore>) -> Result<Arc<dyn BlobStore>> {
        let rule = match self {
            Self::Redirect(base) => Rule::Redirect(base),
            Self::Rewrite(rewrite) => Rule::Rewrite(rewrite),
            Self::CloudFront(options) => Rule::CloudFront(cloudfront::Signer::new(options)?),
        };
        Ok(Arc::new(Redirected { inner, rule }))
    }
}

impl Rewrite {
    fn apply(&self, url: &Url) -> Result<Url> {
        let scheme = self.scheme.as_deref().unwrap_or(url.scheme());
        let host = self.host.as_deref().unwrap_or(url.authority());
        let path = url.path().strip_prefix(&self.trim_path_prefix);
        let path = path.unwrap_or(url.path()).trim_start_matches('/');
        let query = &url[Position::AfterPath..];
        Url::parse(&format!("{scheme}://{host}/{path}{query}"))
            .map_err(|error| Error::misconfigured("rewrite middleware", error.to_string(), None))
    }
}

#[derive(Debug)]
enum Rule {
    Redirect(Url),
    Rewrite(Rewrite),
    CloudFront(cloudfront::Signer),
}

#[derive(Debug)]
struct Redirected {
    inner: Arc<dyn BlobStore>,
    rule: Rule,
}

forward_to_inner!(Redirected {
    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.redirect_url_for(key, valid_for, None).await
    }

    async fn redirect_url_for(
        &self,
        key: &ObjectKey,
        valid_for: Duration,
        client: Option<IpAddr>,
    ) -> Result<Option<Url>> {
        let issued = self.inner.redirect_url_for(key, valid_for, client);
        match &self.rule {
            Rule::Redirect(base) => Ok(Some(join(base, key.as_str()))),
            Rule::Rewrite(rewrite) => issued.await?.map(|url| rewrite.apply(&url)).transpose(),
            Rule::CloudFront(signer) if signer.is_bypassed_by(client) => issued.await,
            Rule::CloudFront(signer) => signer.sign(key, valid_for).map(Some),
        }
    }
});

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Memory;
    use crate::contract::{Differences, run_all};

    #[test]
    fn rewrite_changes_only_what_is_set() {
        let url = Url::parse("http://store:9000/bucket/a%20b?sig=x%2By").unwrap();
        assert_eq!(Rewrite::default().apply(&url).unwrap(), url);
        for prefix in ["/bucket", "/bucket/"] {
            let rewrite = Rewrite {
                scheme: Some("https".to_owned()),
                host: Some("cdn".to_owned()),
                trim_path_prefix: prefix.to_owned(),
            };
            let rewritten = rewrite.apply(&url).unwrap();
            assert_eq!(rewritten.as_str(), "https://cdn/a%20b?sig=x%2By");
        }
    }

    #[tokio::test]
    async fn wrapped_store_keeps_the_contract() {
        let rewrite = || Middleware::Rewrite(Rewrite::default());
        let store = || async { rewrite().wrap(Arc::new(Memory::new())).unwrap() };
        run_all(store, &Differences::NONE).await;
    }
}
