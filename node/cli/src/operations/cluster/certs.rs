//! `roadstead cluster certs`: generates a CA and issues certificates for nodes and operators.
//!
//! The CA is created once in the output directory and then reused. Its key is all that is needed to
//! join the cluster, so it belongs with the backups and not on the nodes.

use std::error::Error;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData,
};
use roadstead_config::text::decode;
use rustls::pki_types::CertificateDer;
use uuid::Uuid;
use x509_parser::parse_x509_certificate;

use crate::connection::remote::{CliError, print};
use crate::limits::{CA_DAYS, CERTIFICATE_DAYS};
use crate::{print_note, print_warning};

const DAY: Duration = Duration::from_secs(86_400);
const REPLACE_CA: &str = "replace the CA (docs/guides/operations.md)";

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Output directory. An existing CA in it is reused.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    folder: PathBuf,
    /// Sign with this existing CA certificate instead of the one in --folder.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Private key of --ca. Defaults to the file of the same name that ends in `.key`.
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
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

fn make(arguments: &Arguments) -> Result<(), Box<dyn Error>> {
    let folder = &arguments.folder;
    let names = arguments.hosts.iter().map(|hosts| names_of(hosts));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    let given = match (&arguments.ca, &arguments.ca_key) {
        (Some(ca), Some(key)) => Some(Authority::load(ca, key)?),
        (Some(ca), None) => Some(Authority::load(ca, &key_of(ca, folder)?)?),
        (None, Some(_)) => return Err("--ca-key requires --ca".into()),
        (None, None) => None,
    };
    fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let authority = given.map_or_else(|| authority(folder), Ok)?;
    let remaining = authority.expires.duration_since(SystemTime::now());
    let days = remaining
        .unwrap_or_default()
        .as_secs()
        .div_ceil(DAY.as_secs());
    if days < u64::from(arguments.days) {
        print_warning(&format!(
            "the CA expires within {days}d, and so do the new certificates; {REPLACE_CA}"
        ));
    }
    for names in names {
        let usages = if names[0] == "operator" { CLIENT } else { PEER };
        let issued = authority.issue(&names, usages, arguments.days)?;
        save(&files(folder, &names[0]), &issued)?;
    }
    Ok(())
}

/// Splits the names of one host. The first becomes the name of its files.
fn names_of(hosts: &str) -> Result<Vec<String>, String> {
    let names: Vec<String> = hosts.split(',').map(str::to_owned).collect();
    match names.first().filter(|name| is_safe_file_name(name)) {
        None => Err(format!("invalid host name {hosts:?}")),
        Some(name) if name == "ca" => Err(
            "the name `ca` is reserved for the CA files, which are created automatically; \
             list another name of the host first"
                .to_owned(),
        ),
        Some(_) => Ok(names),
    }
}

/// Finds the key of a CA: next to its certificate, or in `folder` if that has the same CA.
fn key_of(ca: &Path, folder: &Path) -> Result<PathBuf, String> {
    let contents = fs::read(ca).map_err(|error| format!("{}: {error}", ca.display()))?;
    let (sibling, (own, own_key)) = (ca.with_extension("key"), files(folder, "ca"));
    if sibling.exists() {
        Ok(sibling)
    } else if fs::read(own).is_ok_and(|own| own == contents) {
        Ok(own_key)
    } else {
        Err(format!(
            "the CA's private key is not at {}; pass it with --ca-key",
            sibling.display()
        ))
    }
}

/// The purposes of the certificates of an operator, an HTTPS server and a cluster member.
pub(crate) const CLIENT: &[ExtendedKeyUsagePurpose] = &[ExtendedKeyUsagePurpose::ClientAuth];
pub(crate) const SERVER: &[ExtendedKeyUsagePurpose] = &[ExtendedKeyUsagePurpose::ServerAuth];
pub(crate) const PEER: &[ExtendedKeyUsagePurpose] = &[
    ExtendedKeyUsagePurpose::ClientAuth,
    ExtendedKeyUsagePurpose::ServerAuth,
];

/// A certificate and its private key in PEM format.
pub(crate) struct Issued {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// A CA that can sign certificates.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    expires: SystemTime,
}

impl Authority {
    /// Generates a CA. `purpose` becomes part of its name.
    pub(crate) fn generate(purpose: &str) -> Result<(Self, Issued), rcgen::Error> {
        let mut params = CertificateParams::default();
        let name = format!("Roadstead {purpose} CA {}", Uuid::new_v4());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        valid_for(&mut params, CA_DAYS);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let issued = Issued {
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        };
        let expires = params.not_after.into();
        let issuer = Issuer::new(params, key);
        Ok((Self { issuer, expires }, issued))
    }

    /// Loads a key, and the certificate that belongs to it from a file that may have several.
    fn load(path: &Path, key_path: &Path) -> Result<Self, String> {
        let (name, key_name) = (path.display(), key_path.display());
        let certificates = roadstead_tls::read_certificates(path);
        let certificates = certificates.map_err(|error| format!("{name}: {error}"))?;
        let key = fs::read(key_path).map_err(|error| format!("{key_name}: {error}"))?;
        let key = KeyPair::from_pem(&decode(&key));
        let key = key.map_err(|error| format!("{key_name}: {error}"))?;
        let (certificate, expires) = signing_certificate(&certificates, &key)
            .ok_or_else(|| format!("{name} has no CA certificate for the key {key_name}"))?;
        Self::new(&name.to_string(), certificate, key, expires)
    }

    /// Fails if the CA has expired. `name` is its file.
    pub(crate) fn new(
        name: &str,
        certificate: &CertificateDer<'_>,
        key: KeyPair,
        expires: SystemTime,
    ) -> Result<Self, String> {
        if expires <= SystemTime::now() {
            return Err(format!("the CA in {name} has expired; {REPLACE_CA}"));
        }
        let issuer = Issuer::from_ca_cert_der(certificate, key);
        let issuer = issuer.map_err(|error| format!("{name}: {error}"))?;
        Ok(Self { issuer, expires })
    }

    /// Issues a certificate for `names`, which must not be empty. It does not outlive the CA.
    pub(crate) fn issue(
        &self,
        names: &[String],
        usages: &[ExtendedKeyUsagePurpose],
        days: u32,
    ) -> Result<Issued, rcgen::Error> {
        let mut params = CertificateParams::new(names)?;
        params
            .distinguished_name
            .push(DnType::CommonName, &names[0]);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        valid_for(&mut params, days);
        params.not_after = params.not_after.min(self.expires.into());
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Returns the CA certificate for `key` that lasts longest, and its end.
pub(crate) fn signing_certificate<'a>(
    certificates: &'a [CertificateDer<'static>],
    key: &KeyPair,
) -> Option<(&'a CertificateDer<'static>, SystemTime)> {
    let candidates = certificates.iter().filter_map(|der| {
        let (_, parsed) = parse_x509_certificate(der).ok()?;
        // Older self-signed CAs have no basic constraints.
        let is_ca = parsed.is_ca() || parsed.subject() == parsed.issuer();
        let has_key = *parsed.public_key().subject_public_key.data == *key.der_bytes();
        let expires = SystemTime::from(parsed.validity().not_after.to_datetime());
        (is_ca && has_key).then_some((der, expires))
    });
    candidates.max_by_key(|(_, expires)| *expires)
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
fn authority(folder: &Path) -> Result<Authority, Box<dyn Error>> {
    let files = files(folder, "ca");
    let is_absent = |path: &Path| matches!(path.try_exists(), Ok(false));
    if !is_absent(&files.0) || !is_absent(&files.1) {
        return Ok(Authority::load(&files.0, &files.1)?);
    }
    let (authority, issued) = Authority::generate("cluster")?;
    save(&files, &issued)?;
    print_note(
        "created a new CA; to issue certificates for an existing cluster, pass its CA with --ca",
    );
    Ok(authority)
}

/// Saves a certificate and its key, and prints their paths.
fn save((path, key_path): &(PathBuf, PathBuf), issued: &Issued) -> Result<(), Box<dyn Error>> {
    write(key_path, &issued.key, 0o600)?;
    write(path, &issued.certificate, 0o644)?;
    let saved = print(&format!("{} and {}", path.display(), key_path.display()));
    saved.map_err(|_| "standard output is closed")?;
    Ok(())
}

/// Replaces a file atomically, because a node may be reading the previous version.
pub(crate) fn write(
    path: &Path,
    contents: impl AsRef<[u8]>,
    mode: u32,
) -> Result<(), Box<dyn Error>> {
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
    file.write_all(contents.as_ref()).map_err(named)?;
    file.sync_all().map_err(named)?;
    fs::rename(&partial, path).map_err(named)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_ends_with_its_ca_and_an_expired_ca_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (path, key_path) = files(directory.path(), "ca");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        fs::write(&key_path, key.serialize_pem()).unwrap();
        let load = |days| {
            let mut params = CertificateParams::default();
            valid_for(&mut params, days);
            fs::write(&path, params.self_signed(&key).unwrap().pem()).unwrap();
            Authority::load(&path, &key_path)
        };
        assert!(load(0).is_err_and(|error| error.contains("has expired")));

        let authority = load(3).unwrap();
        let issued = authority.issue(&["host".to_owned()], PEER, 365).unwrap();
        let chain = roadstead_tls::certificates(issued.certificate.as_bytes()).unwrap();
        let (_, parsed) = parse_x509_certificate(&chain[0]).unwrap();
        let expires = SystemTime::from(parsed.validity().not_after.to_datetime());
        assert_eq!(expires, authority.expires);
    }
}
