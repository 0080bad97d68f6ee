//! What the signature of an upload says about its body.
//!
//! TLS protects the body, so the signature then leaves it out. Without TLS, the signature covers the
//! body's hash. The SDK would compute that on the runtime's thread, again for each attempt, and at
//! half the speed of AWS-LC on CPUs without SHA instructions.

use aws_lc_rs::digest::{SHA256, digest};
use aws_runtime::auth::PayloadSigningOverride;
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::BeforeTransmitInterceptorContextMut;
use aws_smithy_runtime_api::client::interceptors::{Intercept, dyn_dispatch_hint};
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;
use bytes::Bytes;
use data_encoding::HEXLOWER;

use crate::error::{Error, Result};
use crate::limits::INLINE_HASH_BYTES_MAX;

/// Tells the SDK's signer how to treat the body of one request.
#[derive(Clone, Debug)]
pub(super) struct Payload(PayloadSigningOverride);

impl Payload {
    pub(super) async fn of(body: &Bytes, is_encrypted: bool) -> Result<Self> {
        if is_encrypted {
            return Ok(Self(PayloadSigningOverride::UnsignedPayload));
        }
        let (is_small, body) = (body.len() <= INLINE_HASH_BYTES_MAX, body.clone());
        let hash = move || HEXLOWER.encode(digest(&SHA256, &body).as_ref());
        let hash = if is_small {
            hash()
        } else {
            let hashed = tokio::task::spawn_blocking(hash).await;
            hashed.map_err(|error| Error::unavailable("hash a request", error))?
        };
        Ok(Self(PayloadSigningOverride::Precomputed(hash)))
    }
}

#[dyn_dispatch_hint]
impl Intercept for Payload {
    fn name(&self) -> &'static str {
        "payload"
    }

    fn modify_before_signing(
        &self,
        _context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _components: &RuntimeComponents,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        config.interceptor_state().store_put(self.0.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use aws_sdk_s3::config::{BehaviorVersion, Credentials, Region};
    use aws_sdk_s3::{Client, Config};
    use aws_smithy_runtime_api::client::http::{
        HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
    };
    use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
    use aws_smithy_types::body::SdkBody;

    use super::*;

    /// Accepts every request, and keeps the hashes that they sign.
    #[derive(Clone, Debug, Default)]
    struct Signed(Arc<Mutex<Vec<String>>>);

    impl HttpConnector for Signed {
        fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
            let hash = request.headers().get("x-amz-content-sha256").unwrap();
            self.0.lock().unwrap().push(hash.to_owned());
            let response = HttpResponse::new(200.try_into().unwrap(), SdkBody::empty());
            HttpConnectorFuture::ready(Ok(response))
        }
    }

    /// Each request sends another body than the one that was hashed, which shows that the SDK does
    /// not hash it again.
    #[tokio::test]
    async fn the_sdk_signs_the_given_hash() {
        let signed = Signed::default();
        let connector = SharedHttpConnector::new(signed.clone());
        let config = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new("test"))
            .credentials_provider(Credentials::new("key", "secret", None, None, "test"))
            .http_client(http_client_fn(move |_, _| connector.clone()));
        let client = Client::from_conf(config.build());
        let million = Bytes::from(vec![b'a'; 1_000_000]);
        for (body, is_encrypted) in [
            ("abc".into(), false),
            (million, false),
            ("abc".into(), true),
        ] {
            let payload = Payload::of(&body, is_encrypted).await.unwrap();
            let put = client.put_object().bucket("bucket").key("key");
            let put = put.body(b"other".to_vec().into()).customize();
            put.interceptor(payload).send().await.unwrap();
        }
        // The hashes are the examples of FIPS 180-2.
        let expected = [
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
            "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0",
            "UNSIGNED-PAYLOAD",
        ];
        assert_eq!(*signed.0.lock().unwrap(), expected);
    }
}
