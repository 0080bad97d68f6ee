//! Decides which certificates of a setup to keep, and issues the others.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use rcgen::{ExtendedKeyUsagePurpose, KeyPair, PublicKeyData};
use roadstead_config::setup;
use roadstead_config::setup::{Layout, Settings};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use url::Url;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use super::Fallible;
use super::files::Files;
use crate::limits::{CERTIFICATE_DAYS, RENEWAL_DAYS};
use crate::operations::cluster::certs::{Authority, CLIENT, PEER, SERVER, signing_certificate};

/// The certificate files of a node.
pub(super) const OF_NODE: [&str; 4] = ["https.pem", "https.key", "peer.pem", "peer.key"];
pub(super) const OF_PROXY: &str = "registry.pem";

const RENEWAL: Duration = Duration::from_secs(RENEWAL_DAYS * 86_400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Proxy,
    Https,
    Peer,
    Operator,
}

impl Purpose {
    fn usages(self) -> &'static [ExtendedKeyUsagePurpose] {
        match self {
            Self::Proxy | Self::Https => SERVER,
            Self::Peer => PEER,
            Self::Operator => CLIENT,
        }
    }
}

/// Who signed a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Signer {
    /// The CA whose key is in the setup.
    Own,
    /// Another CA in the same file.
    Trusted,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
struct Facts {
    signer: Signer,
    has_names: bool,
    has_key: bool,
    /// Whether the file, or that of the CA, has the certificate that signed this one.
    has_issuer: bool,
    ends_soon: bool,
    has_ended: bool,
    ends_with_ca: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Action {
    Keep,
    Issue,
    /// Keep it, and tell the operator to get a new one from its CA.
    Warn,
    Refuse,
    /// No client would accept it.
    Unusable,
    /// Clients that lack an intermediate certificate would refuse it.
    Incomplete,
}

/// An HTTPS certificate from another CA is never replaced, because clients may trust only that CA.
fn decide(purpose: Purpose, facts: Facts) -> Action {
    let can_extend = facts.ends_soon && !facts.ends_with_ca;
    match (facts.signer, purpose) {
        (Signer::Own, _) if facts.has_names && facts.has_key && !can_extend => Action::Keep,
        (Signer::Unknown, Purpose::Https | Purpose::Peer) => Action::Refuse,
        (Signer::Own, _) | (_, Purpose::Peer | Purpose::Operator) => Action::Issue,
        (_, Purpose::Proxy) if facts.has_ended || !facts.has_names => Action::Unusable,
        (_, Purpose::Proxy) if !facts.has_issuer => Action::Incomplete,
        _ if facts.ends_soon || !facts.has_names => Action::Warn,
        _ => Action::Keep,
    }
}

struct Ca {
    path: String,
    authority: Authority,
    own: CertificateDer<'static>,
    trusted: Vec<CertificateDer<'static>>,
    expires: SystemTime,
}

impl Ca {
    fn examine(
        &self,
        pem: &[u8],
        key: Option<&[u8]>,
        names: &[String],
        now: SystemTime,
    ) -> Fallible<Facts> {
        let chain = roadstead_tls::certificates(pem)?;
        let leaf = chain.first().ok_or("it has no certificate")?;
        let (_, parsed) = parse_x509_certificate(leaf)?;
        let is_trusted =
            |link: &CertificateDer<'_>| self.trusted.iter().any(|ca| has_signed(ca, link));
        let signer = if has_signed(&self.own, leaf) {
            Signer::Own
        } else if chain.iter().any(is_trusted) {
            Signer::Trusted
        } else {
            Signer::Unknown
        };
        let expires = SystemTime::from(parsed.validity().not_after.to_datetime());
        let public_key = &parsed.public_key().subject_public_key.data;
        Ok(Facts {
            signer,
            has_names: names.iter().all(|name| is_valid_for(leaf, name)),
            has_key: key
                .and_then(private_key)
                .is_some_and(|key| *key.der_bytes() == **public_key),
            has_issuer: is_trusted(leaf) || chain.iter().any(|link| has_signed(link, leaf)),
            ends_soon: expires < now + RENEWAL,
            has_ended: expires < now,
            ends_with_ca: expires >= self.expires,
        })
    }
}

fn private_key(pem: &[u8]) -> Option<KeyPair> {
    let key = PrivateKeyDer::from_pem_slice(roadstead_tls::normalize(pem).as_bytes()).ok()?;
    KeyPair::try_from(&key).ok()
}

/// Returns whether `key` belongs to one of these CAs.
pub(super) fn can_sign(cas: &[u8], key: &[u8]) -> bool {
    let pair = roadstead_tls::certificates(cas).ok().zip(private_key(key));
    pair.is_some_and(|(cas, key)| signing_certificate(&cas, &key).is_some())
}

/// Returns the host names and IP addresses for which a certificate is valid.
fn names_in(pem: &[u8]) -> Option<Vec<String>> {
    let chain = roadstead_tls::certificates(pem).ok()?;
    let (_, leaf) = parse_x509_certificate(chain.first()?).ok()?;
    let names = &leaf.subject_alternative_name().ok()??.value.general_names;
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(octets) => {
            let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    };
    Some(names.iter().filter_map(text).collect())
}

fn has_signed(ca: &[u8], certificate: &[u8]) -> bool {
    match (
        parse_x509_certificate(ca),
        parse_x509_certificate(certificate),
    ) {
        (Ok((_, ca)), Ok((_, parsed))) => parsed.verify_signature(Some(ca.public_key())).is_ok(),
        _ => false,
    }
}

fn is_valid_for(certificate: &CertificateDer<'_>, name: &str) -> bool {
    match (
        ParsedCertificate::try_from(certificate),
        ServerName::try_from(name),
    ) {
        (Ok(parsed), Ok(name)) => verify_server_name(&parsed, &name).is_ok(),
        _ => false,
    }
}

/// The CAs, certificates and keys that a setup should have.
pub(super) struct Certificates {
    pub(super) files: Files,
    pub(super) warnings: Vec<String>,
    /// The names that an HTTPS certificate has, and its successor lacks.
    pub(super) lost_names: BTreeSet<String>,
    has_proxies: bool,
    now: SystemTime,
}

impl Certificates {
    pub(super) fn of(
        layout: &Layout,
        shared: &Settings,
        current: &Files,
        now: SystemTime,
    ) -> Fallible<Self> {
        let mut all = Self {
            files: Files::default(),
            warnings: Vec::new(),
            lost_names: BTreeSet::new(),
            has_proxies: !layout.proxies.is_empty(),
            now,
        };
        // The cluster's CA grants control of the cluster, so clients trust a different one.
        let https = all.ca(current, "HTTPS")?;
        let mut public = vec![layout.host.clone()];
        // Two sites have their own names, and a shared one for clients.
        let url = shared
            .text("http.host")
            .and_then(|text| Url::parse(text).ok());
        public.extend(url.and_then(|url| setup::host(url.host_str()?).ok()));
        public.dedup();
        all.provide(current, &https, Purpose::Proxy, "haproxy/registry", &public)?;
        for host in layout.hosts() {
            let mut names = [std::slice::from_ref(host), &public].concat();
            names.dedup();
            all.provide(
                current,
                &https,
                Purpose::Https,
                &format!("nodes/{host}/https"),
                &names,
            )?;
        }
        if layout.is_cluster() {
            let cluster = all.ca(current, "cluster")?;
            all.provide(
                current,
                &cluster,
                Purpose::Operator,
                "ca/operator",
                &["operator".to_owned()],
            )?;
            for host in &layout.nodes {
                let names = std::slice::from_ref(host);
                all.provide(
                    current,
                    &cluster,
                    Purpose::Peer,
                    &format!("nodes/{host}/peer"),
                    names,
                )?;
            }
        }
        Ok(all)
    }

    /// Loads a CA. It is generated only if the setup has no trace of an earlier one.
    fn ca(&mut self, current: &Files, purpose: &str) -> Fallible<Ca> {
        let name = format!("{}-ca", purpose.to_lowercase());
        let path = format!("ca/{name}.pem");
        let key_path = format!("ca/{name}.key");
        if current
            .iter()
            .any(|(other, _)| other == key_path || other.ends_with(&format!("/{name}.pem")))
        {
            self.files.add(&path, current.require(&path)?);
            self.files.add(&key_path, current.require(&key_path)?);
        } else {
            let (_, issued) = Authority::generate(purpose)?;
            self.files.add_pair(&format!("ca/{name}"), &issued);
        }
        let trusted = roadstead_tls::certificates(self.files.require(&path)?);
        let trusted = trusted.map_err(|error| format!("{path}: {error}"))?;
        let key = private_key(self.files.require(&key_path)?);
        let key = key.ok_or_else(|| format!("{key_path} has no unencrypted private key"))?;
        let (own, expires) = signing_certificate(&trusted, &key)
            .ok_or_else(|| format!("{path} has no CA certificate for the key {key_path}"))?;
        if expires < self.now + RENEWAL {
            self.warnings.push(format!(
                "the CA in {path} expires within {RENEWAL_DAYS} days, and so do its certificates; \
                 replace it (docs/guides/operations.md)"
            ));
        }
        Ok(Ca {
            authority: Authority::new(&path, own, key, expires)?,
            own: own.clone(),
            path,
            trusted,
            expires,
        })
    }

    fn provide(
        &mut self,
        current: &Files,
        ca: &Ca,
        purpose: Purpose,
        stem: &str,
        names: &[String],
    ) -> Fallible<()> {
        let path = format!("{stem}.pem");
        // HAProxy reads the certificate and its key from one file.
        let key_path = if purpose == Purpose::Proxy {
            path.clone()
        } else {
            format!("{stem}.key")
        };
        let facts = current
            .get(&path)
            .map(|pem| ca.examine(pem, current.get(&key_path), names, self.now));
        let mut facts = facts
            .transpose()
            .map_err(|error| format!("{path}: {error}; delete it to have a new one issued"))?;
        // Only a proxy needs the CA of a node's HTTPS certificate.
        if let Some(facts) = &mut facts
            && (purpose, facts.signer, self.has_proxies) == (Purpose::Https, Signer::Unknown, false)
        {
            facts.signer = Signer::Trusted;
        }
        match facts.map_or(Action::Issue, |facts| decide(purpose, facts)) {
            Action::Issue => {
                let issued = ca
                    .authority
                    .issue(names, purpose.usages(), CERTIFICATE_DAYS)?;
                if matches!(purpose, Purpose::Proxy | Purpose::Https) {
                    let kept = names_in(issued.certificate.as_bytes()).unwrap_or_default();
                    let old = current.get(&path).and_then(names_in).unwrap_or_default();
                    self.lost_names
                        .extend(old.into_iter().filter(|name| !kept.contains(name)));
                }
                if purpose == Purpose::Proxy {
                    self.files.add(path, issued.certificate + &issued.key);
                } else {
                    self.files.add_pair(stem, &issued);
                }
                return Ok(());
            }
            Action::Refuse => {
                return Err(format!(
                    "{path} is not signed by a CA in {}; add its CA to that file, and keep it there \
                     until every host has a certificate from the new one",
                    ca.path
                ).into());
            }
            Action::Unusable => {
                let names = names.join(" and ");
                return Err(
                    format!("{path} has expired or is not valid for {names}; replace it").into(),
                );
            }
            Action::Incomplete => {
                let remedy = "append the chain of its CA";
                return Err(
                    format!("{path} lacks the certificate that signed it; {remedy}").into(),
                );
            }
            Action::Warn => self.warnings.push(format!(
                "{path} is from another CA, and expires within {RENEWAL_DAYS} days or is not valid \
                 for {}; replace it",
                names.join(" and ")
            )),
            Action::Keep => {}
        }
        self.files.add(&path, current.require(&path)?);
        self.files.add(&key_path, current.require(&key_path)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: Facts = Facts {
        signer: Signer::Own,
        has_names: true,
        has_key: true,
        has_issuer: true,
        ends_soon: false,
        has_ended: false,
        ends_with_ca: false,
    };

    #[test]
    fn a_certificate_is_issued_again_only_if_that_improves_it() {
        let ending = Facts {
            ends_soon: true,
            ..GOOD
        };
        for (facts, action) in [
            (GOOD, Action::Keep),
            (ending, Action::Issue),
            (
                Facts {
                    ends_with_ca: true,
                    ..ending
                },
                Action::Keep,
            ),
            (
                Facts {
                    has_key: false,
                    ..GOOD
                },
                Action::Issue,
            ),
            (
                Facts {
                    has_names: false,
                    ..GOOD
                },
                Action::Issue,
            ),
        ] {
            assert_eq!(decide(Purpose::Https, facts), action, "{facts:?}");
        }
    }

    #[test]
    fn only_peer_certificates_move_to_a_new_ca() {
        for (purpose, signer, ends_soon, action) in [
            (Purpose::Peer, Signer::Trusted, false, Action::Issue),
            (Purpose::Peer, Signer::Unknown, false, Action::Refuse),
            (Purpose::Https, Signer::Trusted, true, Action::Warn),
            (Purpose::Https, Signer::Unknown, false, Action::Refuse),
            (Purpose::Proxy, Signer::Unknown, false, Action::Keep),
            (Purpose::Proxy, Signer::Unknown, true, Action::Warn),
        ] {
            let facts = Facts {
                signer,
                ends_soon,
                ..GOOD
            };
            assert_eq!(decide(purpose, facts), action, "{purpose:?} {facts:?}");
        }
    }
}
