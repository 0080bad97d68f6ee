//! Sends ACME requests with the outbound client, so that the same certificates are trusted.

use bytes::Bytes;
use futures::future::BoxFuture;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};

use crate::base::net::outbound;

pub(super) struct Client(outbound::Client);

impl Client {
    pub(super) fn new() -> Result<Self, outbound::Error> {
        outbound::client(None, |builder| builder.https_only(true)).map(Self)
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let client = self.0.clone();
        let failed = |error: reqwest::Error| Error::Other(outbound::describe(error).into());
        Box::pin(async move {
            let request = reqwest::Request::try_from(request.map(reqwest::Body::wrap));
            let response = client.execute(request.map_err(failed)?).await;
            let response: http::Response<reqwest::Body> = response.map_err(failed)?.into();
            Ok(BytesResponse::from(response))
        })
    }
}
