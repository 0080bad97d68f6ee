//! The part of `roadstead config check` that opens certificates and keys.

use std::path::PathBuf;

use roadstead_base::net::tls::Acceptor;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Connector, Metadata, Tls, TlsFiles};
use roadstead_config::{Address, CertificateSource, DataDirectory, NodeConfig};
use rustls::CertificateError::{BadSignature, UnknownIssuer};
use tokio::runtime::Builder;
use tokio::time::timeout;
use tonic::codegen::Service;

use crate::limits::CONNECT_TIMEOUT;
use crate::print_note;

/// Loads the files as a starting node would.
pub(crate) fn check(config: &NodeConfig) -> Result<(), String> {
    if let Some(group) = &config.cluster.group
        && let Some(tls) = &group.tls
        && all_exist("cluster.tls", [&tls.ca, &tls.certificate, &tls.key])
    {
        let opened = Tls::open(
            &Board::default(),
            TlsFiles {
                ca: tls.ca.clone(),
                certificate: tls.certificate.clone(),
                key: tls.key.clone(),
            },
        );
        let host = group.advertise.host();
        let tls = opened
            .and_then(|tls| host.map_or(Ok(()), |it| tls.verify(it)).map(|()| tls))
            .map_err(|error| format!("`cluster.tls`: {error}; {}", error.remedy()))?;
        if matches!(&config.cluster.data, DataDirectory::At(it) if Metadata::has_joined(it))
            && has_another_ca(tls, &group.advertise) == Some(true)
        {
            return Err(format!(
                "`cluster.tls`: the node that runs at {} has a certificate from a CA that is not \
                 in `cluster.tls.ca`; use the cluster's CA, or replace it on all nodes \
                 (docs/guides/operations.md#renew-certificates)",
                group.advertise
            ));
        }
    }
    for (setting, tls) in [
        ("http.tls", &config.http.tls),
        ("cluster.admin.tls", &config.cluster.admin_access.tls),
    ] {
        if let Some(tls) = tls
            && let CertificateSource::Files { certificate, key } = &tls.certificate
            && all_exist(setting, tls.client_cas.iter().chain([certificate, key]))
        {
            Acceptor::open(&Board::default(), tls)
                .map_err(|error| format!("`{setting}`: {error}"))?;
        }
    }
    Ok(())
}

/// Files that fit each other can still be from the wrong CA, which only the running node reveals.
/// Returns `None` if the handshake succeeds, or fails for a reason other than TLS.
fn has_another_ca(tls: Tls, node: &Address) -> Option<bool> {
    let runtime = Builder::new_current_thread().enable_all().build().ok()?;
    let connect = Connector::new(Some(tls.into())).call(format!("http://{node}").parse().ok()?);
    let connected = runtime.block_on(async { timeout(CONNECT_TIMEOUT, connect).await });
    Some(matches!(
        connected.ok()?.err()?.get_ref()?.downcast_ref()?,
        rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature)
    ))
}

/// A missing file is only a warning, because configurations are also checked on other machines.
fn all_exist<'a>(setting: &str, paths: impl IntoIterator<Item = &'a PathBuf>) -> bool {
    let mut paths = paths.into_iter();
    let Some(missing) = paths.find(|path| matches!(path.try_exists(), Ok(false))) else {
        return true;
    };
    let warning = format!(
        "warning: {setting} was not checked, because {} does not exist",
        missing.display()
    );
    print_note(&warning);
    false
}
