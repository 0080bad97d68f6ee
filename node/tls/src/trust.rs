//! Trusted certificates, which follow the files that they come from.
//!
//! A handshake rereads them, so a client needs no task and keeps its connection pool.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::pki_types::CertificateDer;
use rustls::{Error, RootCertStore};
use sha2::{Digest, Sha256};

use crate::certificate::anchors;
use crate::pem::read_certificates;

/// Shortest time between two reads of a file.
const FILE_INTERVAL: Duration = Duration::from_secs(1);

/// The same for the system's certificates, which are hundreds of files.
const SYSTEM_INTERVAL: Duration = Duration::from_secs(30);

/// The certificates of a source at one time.
#[derive(Debug, Clone)]
pub(crate) struct Trusted {
    pub(crate) roots: RootCertStore,
    fingerprints: HashSet<[u8; 32]>,
    /// Why the file's current contents are not in use.
    pub(crate) reload_error: Option<String>,
}

impl Trusted {
    fn new(roots: RootCertStore, certificates: &[CertificateDer<'_>]) -> Self {
        Self {
            roots,
            fingerprints: certificates.iter().map(fingerprint).collect(),
            reload_error: None,
        }
    }

    fn of_file(path: &Path) -> io::Result<Self> {
        let certificates = read_certificates(path)?;
        let roots = anchors(&certificates).map_err(io::Error::other)?;
        Ok(Self::new(roots, &certificates))
    }

    fn of_system() -> Self {
        let certificates = rustls_native_certs::load_native_certs().certs;
        let mut trusted = Self::new(RootCertStore::empty(), &certificates);
        trusted.roots.add_parsable_certificates(certificates);
        trusted
    }

    pub(crate) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.fingerprints.contains(&fingerprint(certificate))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fingerprints.is_empty()
    }
}

fn fingerprint(certificate: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

#[derive(Debug)]
enum Origin {
    Fixed,
    File(PathBuf),
    System,
}

/// Provides the last valid certificates of one origin.
#[derive(Debug)]
pub(crate) struct Source {
    origin: Origin,
    trusted: Mutex<Arc<Trusted>>,
    /// Locked during a read. Other handshakes use the previous certificates meanwhile.
    read_at: Mutex<Instant>,
}

impl Source {
    fn new(origin: Origin, trusted: Trusted) -> Arc<Self> {
        Arc::new(Self {
            origin,
            trusted: Mutex::new(Arc::new(trusted)),
            read_at: Mutex::new(Instant::now()),
        })
    }

    pub(crate) fn fixed(certificates: &[CertificateDer<'_>]) -> Result<Arc<Self>, Error> {
        let trusted = Trusted::new(anchors(certificates)?, certificates);
        Ok(Self::new(Origin::Fixed, trusted))
    }

    pub(crate) fn file(path: &Path) -> io::Result<Arc<Self>> {
        // A pipe can be read only once.
        let origin = if path.is_file() {
            Origin::File(path.to_owned())
        } else {
            Origin::Fixed
        };
        Ok(Self::new(origin, Trusted::of_file(path)?))
    }

    /// All clients share one copy of the system's certificates.
    pub(crate) fn system() -> Arc<Self> {
        static SYSTEM: LazyLock<Arc<Source>> =
            LazyLock::new(|| Source::new(Origin::System, Trusted::of_system()));
        Arc::clone(&SYSTEM)
    }

    /// Returns the certificates, after rereading them if that is due.
    pub(crate) fn current(&self) -> Arc<Trusted> {
        let stored = || self.trusted.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = Arc::clone(&stored());
        let Ok(mut read_at) = self.read_at.try_lock() else {
            return previous;
        };
        let reread = match &self.origin {
            Origin::File(path) if read_at.elapsed() >= FILE_INTERVAL => Trusted::of_file(path)
                .unwrap_or_else(|error| Trusted {
                    reload_error: Some(format!("cannot reload {}: {error}", path.display())),
                    ..Trusted::clone(&previous)
                }),
            Origin::System if read_at.elapsed() >= SYSTEM_INTERVAL => Trusted::of_system(),
            _ => return previous,
        };
        *read_at = Instant::now();
        if reread.is_empty() {
            return previous;
        }
        let reread = Arc::new(reread);
        *stored() = Arc::clone(&reread);
        reread
    }
}
