//! `roadstead cluster certs`: generates a CA and issues certificates for nodes and operators.
//!
//! The CA is created once in the output directory and then reused. Its key is all that is needed to
//! join the cluster, so it belongs with the backups and not on the nodes.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

use uuid::Uuid;

use crate::cli::limits::{CA_DAYS, CERTIFICATE_DAYS};
use crate::cli::remote::{CliError, print};

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Output directory. An existing CA in it is reused.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    folder: PathBuf,
    /// Validity of node and operator certificates in days.
    #[arg(
        long,
        default_value_t = CERTIFICATE_DAYS,
        value_parser = clap::value_parser!(u32).range(1..=CA_DAYS as i64)
    )]
    days: u32,
    /// Host name or IP address of each node, as in `cluster.advertise`. Separate several names of
    /// one node with commas. Use `operator` for a CLI client certificate.
    #[arg(required = true, value_name = "HOST")]
    hosts: Vec<String>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CliError> {
    make(arguments).map_err(|error| CliError::general(error.to_string()))?;
    Ok(())
}

fn make(arguments: &Arguments) -> Result<(), Box<dyn std::error::Error>> {
    let folder = &arguments.folder;
    let named = |error: io::Error| format!("{}: {error}", folder.display());
    fs::create_dir_all(folder).map_err(named)?;
    let issuer = authority(folder)?;
    for hosts in &arguments.hosts {
        let names: Vec<String> = hosts.split(',').map(str::to_owned).collect();
        let Some(name) = names.first().filter(|name| is_safe_file_name(name)) else {
            return Err(format!("invalid host name {hosts:?}").into());
        };
        if name == "ca" {
            return Err(
                "the name `ca` is reserved for the CA files, which are created automatically; \
                 list another name of the host first"
                    .into(),
            );
        }
        let mut params = CertificateParams::new(names.clone())?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if name != "operator" {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        valid_for(&mut params, arguments.days);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &issuer)?;
        save(&files(folder, name), &certificate, &key)?;
    }
    Ok(())
}

/// Returns whether `name` is a file name that cannot escape its directory.
fn is_safe_file_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\\', '\0'])
}

fn files(folder: &Path, name: &str) -> (PathBuf, PathBuf) {
    (
        folder.join(format!("{name}.pem")),
        folder.join(format!("{name}.key")),
    )
}

/// Sets the validity period. It starts one day in the past to tolerate clock skew.
fn valid_for(params: &mut CertificateParams, days: u32) {
    let now = SystemTime::now();
    params.not_before = (now - DAY).into();
    params.not_after = (now + DAY * days).into();
}

/// Loads the CA from the directory, or creates one if there is none.
fn authority(folder: &Path) -> Result<Issuer<'static, KeyPair>, Box<dyn std::error::Error>> {
    let files = files(folder, "ca");
    let (path, key_path) = &files;
    match (fs::read_to_string(path), fs::read_to_string(key_path)) {
        (Ok(certificate), Ok(key)) => {
            let key = KeyPair::from_pem(&key)
                .map_err(|error| format!("{}: {error}", key_path.display()))?;
            let issuer = Issuer::from_ca_cert_pem(&certificate, key)
                .map_err(|error| format!("{}: {error}", path.display()))?;
            return Ok(issuer);
        }
        (Err(one), Err(other))
            if one.kind() == io::ErrorKind::NotFound && other.kind() == io::ErrorKind::NotFound => {
        }
        (Err(error), _) => return Err(format!("{}: {error}", path.display()).into()),
        (_, Err(error)) => return Err(format!("{}: {error}", key_path.display()).into()),
    }
    let mut params = CertificateParams::default();
    params.distinguished_name.push(
        DnType::CommonName,
        format!("Roadstead cluster CA {}", Uuid::new_v4()),
    );
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    valid_for(&mut params, CA_DAYS);
    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?;
    save(&files, &certificate, &key)?;
    Ok(Issuer::new(params, key))
}

/// Saves a certificate and its key, and prints their paths.
fn save(
    (path, key_path): &(PathBuf, PathBuf),
    certificate: &Certificate,
    key: &KeyPair,
) -> Result<(), Box<dyn std::error::Error>> {
    write(key_path, &key.serialize_pem(), 0o600)?;
    write(path, &certificate.pem(), 0o644)?;
    let saved = print(&format!("{} and {}", path.display(), key_path.display()));
    saved.map_err(|_| "standard output is closed")?;
    Ok(())
}

/// Replaces a file atomically, because a node may be reading the previous version.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), Box<dyn std::error::Error>> {
    let partial = path.with_extension("partial");
    let named = |error: io::Error| format!("{}: {error}", path.display());
    match fs::remove_file(&partial) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(named(error).into()),
        _ => {}
    }
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&partial)
        .map_err(named)?;
    file.write_all(text.as_bytes()).map_err(named)?;
    file.sync_all().map_err(named)?;
    fs::rename(&partial, path).map_err(named)?;
    Ok(())
}
