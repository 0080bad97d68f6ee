//! Refuses peer certificates that would cut this node off at its next connection.
//!
//! Files that fit each other can still come from the wrong CA. Each node therefore tells its peers
//! which CAs its files name, and a change of CA takes effect once the reachable members agree.

use std::sync::Mutex;

use roadstead_proto::Algorithm;
use roadstead_proto::rpc::peer::PeerTrust;
use roadstead_tls::{ClientVerifier, ServerVerifier};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error};
use x509_parser::parse_x509_certificate;

use crate::conditions::Board;
use crate::mutex::lock;

/// The certificates in one version of the files.
pub(super) struct Certificates {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

impl Certificates {
    /// Verifies the chain as a peer with the same CAs would, for a server at `host` and a client.
    pub(super) fn verify(&self, host: &str) -> Result<PeerTrust, String> {
        let name = ServerName::try_from(host).map_err(|error| error.to_string())?;
        let (leaf, rest) = self.chain.split_first().ok_or("the file is empty")?;
        let verify = |trusted: &[CertificateDer<'static>]| {
            let now = UnixTime::now();
            ServerVerifier::only(trusted)?.verify_server_cert(leaf, rest, &name, &[], now)?;
            ClientVerifier::new(trusted.to_vec())?.verify_client_cert(leaf, rest, now)
        };
        verify(&self.trusted).map_err(|error| explain(&error, host))?;
        let issuer = self.trusted.chunks(1).find(|it| verify(it).is_ok());
        Ok(PeerTrust {
            issuer: issuer
                .and_then(|it| fingerprint(&it[0]))
                .unwrap_or_default(),
            trusted: self.trusted.iter().filter_map(fingerprint).collect(),
        })
    }

    fn report_expiry(&self, board: &Board) {
        board.set_certificates("a certificate in `cluster.tls.ca`", false, &self.trusted);
        let intermediates = self.chain.get(1..).unwrap_or_default();
        board.set_certificates(
            "an intermediate in `cluster.tls.certificate`",
            true,
            intermediates,
        );
    }
}

/// Identifies a CA by its key, which a renewal of its certificate keeps.
fn fingerprint(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    Some(
        Algorithm::Sha256
            .digest(parsed.public_key().raw)
            .to_string(),
    )
}

/// The text omits the current time, so that a repeated failure is logged once.
fn explain(error: &Error, host: &str) -> String {
    use CertificateError as E;
    let Error::InvalidCertificate(error) = error else {
        return error.to_string();
    };
    let problem = match error {
        E::UnknownIssuer | E::BadSignature => {
            "is not signed by a CA in `cluster.tls.ca`".to_owned()
        }
        E::Expired | E::ExpiredContext { .. } => "has expired".to_owned(),
        E::NotValidYet | E::NotValidYetContext { .. } => "is not valid yet".to_owned(),
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            format!("is not valid for {host}, this node's advertised host")
        }
        other => format!("would be refused by peers: {other}"),
    };
    format!("the certificate {problem}")
}

/// Decides which versions of the files take effect.
#[derive(Debug)]
pub(crate) struct Renewals {
    state: Mutex<State>,
    board: Board,
}

#[derive(Debug, Default)]
struct State {
    /// The advertised host. Without one, the files belong to a client and are not checked.
    host: Option<String>,
    in_effect: PeerTrust,
    offered: Option<PeerTrust>,
    /// The name and offer of each reachable member. Release 0.3.0 and older report nothing.
    peers: Vec<(String, Option<PeerTrust>)>,
}

impl Renewals {
    pub(super) fn new(board: Board) -> Self {
        let state = Mutex::default();
        Self { state, board }
    }

    /// Starts to check later versions against `host` and the `current` version.
    pub(super) fn begin(&self, host: &str, current: &Certificates) {
        let verified = current.verify(host);
        if let Err(error) = &verified {
            tracing::error!(error, "peers may refuse `cluster.tls.certificate`");
        }
        current.report_expiry(&self.board);
        let mut state = lock(&self.state);
        state.host = Some(host.to_owned());
        state.offered = verified.ok();
        state.in_effect = state.offered.clone().unwrap_or_default();
    }

    /// Records that `next` takes effect, or returns why it must not.
    pub(super) fn admit(&self, next: &Certificates) -> Result<(), String> {
        let mut state = lock(&self.state);
        let Some(host) = &state.host else {
            return Ok(());
        };
        let verified = next.verify(host);
        state.offered = Some(verified.as_ref().unwrap_or(&state.in_effect).clone());
        let (new, old) = (verified?, &state.in_effect);
        for (node, theirs) in &state.peers {
            let theirs = theirs.as_ref().unwrap_or(old);
            if new.issuer != old.issuer && !theirs.trusted.contains(&new.issuer) {
                return Err(format!(
                    "the certificate is from a CA that is not in `cluster.tls.ca` on {node}"
                ));
            } else if old.trusted.contains(&theirs.issuer) && !new.trusted.contains(&theirs.issuer)
            {
                return Err(format!(
                    "`cluster.tls.ca` lacks the CA that {node} still uses"
                ));
            }
        }
        state.in_effect = new;
        next.report_expiry(&self.board);
        Ok(())
    }

    pub(crate) fn offered(&self) -> Option<PeerTrust> {
        lock(&self.state).offered.clone()
    }

    pub(crate) fn set_peers(&self, peers: Vec<(String, Option<PeerTrust>)>) {
        lock(&self.state).peers = peers;
    }
}
