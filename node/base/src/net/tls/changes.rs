//! Notices an HTTPS certificate that loads, but that clients may refuse.
//!
//! A node does not know which CAs and names its clients use. It therefore serves the new
//! certificate, and reports how it differs from the one that they accepted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chrono::Utc;
use tokio::time::Instant;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

use super::certificate::Certificate;
use crate::conditions::catalog::{CERTIFICATE_CHANGED, CERTIFICATE_NOT_YET_VALID};
use crate::conditions::{Found, THIS_NODE};

/// How long a change is reported before it counts as intended.
const NOTICE: Duration = Duration::from_hours(24);

#[derive(Debug, Default)]
pub(super) struct Changes {
    accepted: Option<Arc<Certificate>>,
    differs_since: Option<Instant>,
}

impl Changes {
    pub(super) fn check(&mut self, served: Arc<Certificate>, found: &mut Found) {
        if served.validity.start > Utc::now().timestamp() {
            let cause = "the HTTPS certificate is not valid yet";
            found.add(&CERTIFICATE_NOT_YET_VALID, THIS_NODE, cause);
        }
        let former = self
            .accepted
            .as_ref()
            .filter(|it| !Arc::ptr_eq(it, &served));
        if let Some(difference) = former.and_then(|it| difference(it, &served))
            && self
                .differs_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                < NOTICE
        {
            let cause = format!("the new HTTPS certificate {difference}");
            found.add(&CERTIFICATE_CHANGED, THIS_NODE, cause);
        } else {
            (self.accepted, self.differs_since) = (Some(served), None);
        }
    }
}

fn difference(old: &Certificate, new: &Certificate) -> Option<String> {
    let [before, after] = [old, new].map(|it| names(it).unwrap_or_default());
    match before.difference(&after).next() {
        Some(name) => Some(format!("no longer names {name}")),
        None => (root(old) != root(new)).then(|| "is from another CA".to_owned()),
    }
}

fn names(certificate: &Certificate) -> Option<BTreeSet<String>> {
    let (_, leaf) = parse_x509_certificate(certificate.key.cert.first()?).ok()?;
    let names = &leaf.subject_alternative_name().ok()??.value.general_names;
    Some(names.iter().map(ToString::to_string).collect())
}

/// Returns the name and key ID of the CA at the end of the chain. Intermediates change routinely.
fn root(certificate: &Certificate) -> Option<(String, Option<Vec<u8>>)> {
    let (_, last) = parse_x509_certificate(certificate.key.cert.last()?).ok()?;
    let key = last
        .extensions()
        .iter()
        .find_map(|it| match it.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => {
                Some(id.key_identifier.as_ref()?.0.to_vec())
            }
            _ => None,
        });
    Some((last.issuer().to_string(), key))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rcgen::{CertificateParams, Issuer, KeyPair, date_time_ymd};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_renewal_is_reported_if_clients_may_refuse_it() {
        let key = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let [ours, other] =
            [key(), key()].map(|key| Issuer::new(CertificateParams::default(), key));
        let mut changes = Changes::default();
        for (hours, issuer, names, year, expected) in [
            (0, &ours, "a", 2000, ""),
            (0, &ours, "a b", 2000, ""),
            (0, &ours, "a", 2000, "no longer names DNSName(b)"),
            (0, &ours, "a b", 2200, "not valid yet"),
            (0, &other, "a b", 2000, "is from another CA"),
            (25, &other, "a b", 2000, ""),
        ] {
            tokio::time::advance(Duration::from_hours(hours)).await;
            let names = Vec::from_iter(names.split(' ').map(String::from));
            let (mut params, key) = (CertificateParams::new(names).unwrap(), key());
            params.not_before = date_time_ymd(year, 1, 1);
            params.use_authority_key_identifier_extension = true;
            let pem = params.signed_by(&key, issuer).unwrap().pem() + &key.serialize_pem();
            let (file, mut found) = ((Path::new("tls.pem"), pem.as_bytes()), Found::default());
            changes.check(Certificate::parse(file, file).unwrap().into(), &mut found);
            let causes = String::from_iter(found.0.into_iter().map(|it| it.cause));
            assert!(causes.ends_with(expected), "{causes}");
            assert_eq!(causes.is_empty(), expected.is_empty(), "{causes}");
        }
    }
}
