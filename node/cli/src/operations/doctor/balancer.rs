//! Checks the certificate of the load balancer, which no node sees.

use reqwest::tls::TlsInfo;
use roadstead_base::conditions::catalog::{CERTIFICATE_EXPIRED, CERTIFICATE_EXPIRING};
use roadstead_base::conditions::limits::CERTIFICATE_NOTICE;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::format::age;
use roadstead_base::net::outbound;
use roadstead_client::connection::Target;
use roadstead_cluster::{milliseconds, unix_ms};
use roadstead_proto::rpc::admin::GetIdentityRequest;
use roadstead_proto::rpc::admin::sessions_client::SessionsClient;
use url::Url;
use x509_parser::parse_x509_certificate;

use crate::connection::remote::Node;
use crate::limits::CONNECT_TIMEOUT;

/// Reports the certificate at the registry's URL if it has expired or expires soon.
pub(super) async fn check(node: &Node, target: &Target) -> Found {
    let mut found = Found::default();
    let Some(url) = registry_url(node, target).await else {
        return found;
    };
    let (kind, state) = match expiry_unix_ms(&url, target)
        .await
        .map(|it| it.checked_sub(unix_ms()))
    {
        Some(None) => (CERTIFICATE_EXPIRED, "has expired".to_owned()),
        Some(Some(left)) if left < milliseconds(CERTIFICATE_NOTICE) => {
            (CERTIFICATE_EXPIRING, format!("expires in {}", age(left)))
        }
        _ => return found,
    };
    let condition = found.add(&kind, CLUSTER, format!("the certificate at {url} {state}"));
    condition.key = url.into();
    "replace it on the load balancer, if there is one, and reload that"
        .clone_into(&mut condition.remedy);
    found
}

/// Returns the registry's HTTPS URL, but only on the host that the command addresses anyway.
async fn registry_url(node: &Node, target: &Target) -> Option<Url> {
    let mut client = SessionsClient::new(node.channel.clone());
    let identity = client.get_identity(GetIdentityRequest {}).await.ok()?;
    let url = Url::parse(&identity.get_ref().registry_url).ok()?;
    let admin = Url::parse(&target.url()).ok()?;
    (target.tls && url.scheme() == "https" && url.host() == admin.host()).then_some(url)
}

/// Returns 0 for an expired certificate, and `None` if the handshake fails for another reason.
async fn expiry_unix_ms(url: &Url, target: &Target) -> Option<u64> {
    let client = outbound::client(target.ca.as_deref(), |it| {
        it.tls_info(true).timeout(CONNECT_TIMEOUT)
    });
    match client.ok()?.head(url.clone()).send().await {
        Ok(response) => {
            let der = response.extensions().get::<TlsInfo>()?.peer_certificate()?;
            let (_, certificate) = parse_x509_certificate(der).ok()?;
            let seconds = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
            Some(seconds.saturating_mul(1_000))
        }
        Err(error) => outbound::describe(error)
            .to_lowercase()
            .contains("expired")
            .then_some(0),
    }
}
