//! The part of `roadstead config check` that opens certificates and keys.

use std::io;
use std::path::PathBuf;

use roadstead_cluster::{Tls, TlsFiles};

use super::write_line;
use crate::base::net::tls::Acceptor;
use crate::config::{CertificateSource, NodeConfig};

/// Loads the files as a starting node would.
pub(super) fn check(config: &NodeConfig) -> Result<(), String> {
    if let Some(group) = &config.cluster.group
        && let Some(tls) = &group.tls
        && all_exist("cluster.tls", [&tls.ca, &tls.certificate, &tls.key])
    {
        let opened = Tls::open(TlsFiles {
            ca: tls.ca.clone(),
            certificate: tls.certificate.clone(),
            key: tls.key.clone(),
        });
        opened
            .and_then(|tls| group.advertise.host().map_or(Ok(()), |it| tls.check(it)))
            .map_err(|error| format!("`cluster.tls`: {error}; {}", error.remedy()))?;
    }
    for (setting, tls) in [
        ("http.tls", &config.http.tls),
        ("cluster.admin.tls", &config.cluster.admin_access.tls),
    ] {
        if let Some(tls) = tls
            && let CertificateSource::Files { certificate, key } = &tls.certificate
            && all_exist(setting, tls.client_cas.iter().chain([certificate, key]))
        {
            Acceptor::open(tls).map_err(|error| format!("`{setting}`: {error}"))?;
        }
    }
    Ok(())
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
    write_line(io::stderr(), &warning);
    false
}
