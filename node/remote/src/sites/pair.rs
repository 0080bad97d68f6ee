//! The request with which the two sites of a pair exchange their state.

use roadstead_cluster::boxed;
use std::time::Duration;

use prost::Message;
use reqwest::Method;
use reqwest::header::HeaderValue;
use roadstead_config::Login;
use roadstead_proto::rpc::sites::{SiteRequest, SiteResponse};
use tokio::time::timeout;

use super::sync::PATH;
use crate::limits::PAIR_RESPONSE_BYTES_MAX;
use crate::transport::response::{body, successful};
use crate::{Client, Error};

impl Client {
    /// Sends the request once, and waits at most `limit` for the start of the response.
    ///
    /// The secret is the bearer token, because a token service may wait for this exchange.
    #[boxed]
    pub async fn exchange(
        &self,
        request: &SiteRequest,
        limit: Duration,
    ) -> Result<SiteResponse, Error> {
        self.authorizer.check_unlocked()?;
        let Login::Password { password, .. } = &self.authorizer.remote().login else {
            return Err(Error::Login("the rule has no password".to_owned()));
        };
        let mut secret = HeaderValue::try_from(format!("Bearer {password}"))
            .map_err(|_| Error::Login("the rule's password is invalid".to_owned()))?;
        secret.set_sensitive(true);
        let mut call = self.call_with_scope(Method::POST, &format!("{PATH}/pair"), String::new());
        call.body = request.encode_to_vec().into();
        let sent = timeout(limit, Box::pin(self.redirected(&call, Some(&secret)))).await;
        let response = successful(sent.map_err(|_| Error::Timeout)??).await?;
        let message = body(response, PAIR_RESPONSE_BYTES_MAX).await?;
        let response = SiteResponse::decode(message).ok();
        let response = response.filter(|it| it.news.is_some());
        response.ok_or_else(|| Error::invalid("it is not from a site of a pair"))
    }
}
