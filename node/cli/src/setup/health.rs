//! `roadstead health`: checks the local node at the addresses in its configuration.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use roadstead_base::error::with_causes;
use roadstead_config::{Address, CertificateSource, HttpTls, NodeConfig};
use roadstead_proto::rpc::admin::GetQuorumRequest;
use roadstead_proto::rpc::admin::probe_client::ProbeClient;

use crate::connection::remote::{CliError, print};

/// Longer than the node waits for a quorum, and shorter than the image's health check timeout.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Runs the check. Every failure exits with status 1, the only status that Docker defines as
/// unhealthy.
pub(crate) async fn run(path: Option<PathBuf>) -> Result<(), CliError> {
    let loaded = crate::load(path).map_err(|error| CliError::general(error.to_string()))?;
    let reason = match tokio::time::timeout(TIMEOUT, check(&loaded.config)).await {
        Ok(Ok(())) => return print("ready"),
        Ok(Err(error)) => with_causes(error.as_ref()),
        Err(_) => format!("no response within {TIMEOUT:?}"),
    };
    Err(CliError::general(format!(
        "the node is not ready: {reason}"
    )))
}

async fn check(config: &NodeConfig) -> Result<(), Box<dyn Error>> {
    let http = &config.http;
    match (&http.debug, &http.tls) {
        (Some(debug), _) => check_ready("http", &debug.addr).await,
        _ if http.unix_socket.is_some() => check_quorum(config).await,
        (None, None) => check_ready("http", &http.addr).await,
        (None, Some(tls)) if accepts_probes(tls) => check_ready("https", &http.addr).await,
        (None, Some(_)) => check_quorum(config).await,
    }
}

/// Returns whether a handshake succeeds without a server name or a client certificate.
fn accepts_probes(tls: &HttpTls) -> bool {
    !matches!(tls.certificate, CertificateSource::Acme(_))
        && (tls.client_cas.is_empty() || !tls.client_auth.is_required)
}

async fn check_ready(scheme: &str, listener: &Address) -> Result<(), Box<dyn Error>> {
    let address = match listener.host() {
        None | Some("0.0.0.0") => Address::loopback(listener.port()).to_string(),
        Some("::") => format!("[::1]:{}", listener.port()),
        Some(_) => listener.to_string(),
    };
    // The certificate is for the public name, not this address. The request carries no credentials.
    let client = reqwest::Client::builder()
        .tls_danger_accept_invalid_certs(true)
        .no_proxy()
        .build()?;
    let request = client.get(format!("{scheme}://{address}/readyz"));
    request.send().await?.error_for_status()?;
    Ok(())
}

async fn check_quorum(config: &NodeConfig) -> Result<(), Box<dyn Error>> {
    let admin = &config.cluster.administration.addr;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{admin}"))?;
    let mut client = ProbeClient::new(endpoint.connect().await?);
    let probed = client.get_quorum(GetQuorumRequest {}).await?;
    if probed.get_ref().has_quorum {
        Ok(())
    } else {
        Err("the cluster has no quorum".into())
    }
}
