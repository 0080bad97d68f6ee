//! Certificates from an ACME server, validated with TLS-ALPN-01 (RFC 8737).
//!
//! The cache has one file per host with the key and the chain, the layout Distribution uses.

mod client;

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use chrono::Utc;
use data_encoding::HEXLOWER;
use futures::future::join_all;
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, ChallengeType, Identifier, LetsEncrypt,
    NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use roadstead_cluster::conditions::Board;
use roadstead_config::Acme;
use roadstead_crash::bound;
use roadstead_storage::Backoff;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::server::ClientHello;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use url::Url;

use self::client::Client;
use super::certificate::Certificate;
use crate::conditions::{Dependency, Job};
use crate::error::with_causes;
use crate::runtime::task::spawn_blocking;

/// The ALPN protocol of validation handshakes.
const PROTOCOL: &[u8] = b"acme-tls/1";

/// Interval between expiry checks in milliseconds. It doubles after each failed order.
const CHECK_MS: u64 = 60_000;

/// Longest delay after a failed order.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60 * 60);

/// Time limit for one order.
const ORDER_TIME: Duration = Duration::from_secs(180);

const POLLING: RetryPolicy = RetryPolicy::new().timeout(ORDER_TIME);

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Keeps a current certificate for each configured host.
#[derive(Debug)]
pub(super) struct Issuer {
    board: Board,
    settings: Acme,
    hosts: Vec<Host>,
    /// Keeps concurrent orders from registering one account each.
    registration: Mutex<()>,
}

#[derive(Debug)]
struct Host {
    name: String,
    certificate: ArcSwapOption<Certificate>,
    challenge: ArcSwapOption<ServerConfig>,
}

impl Issuer {
    /// Loads cached certificates. Fails if the cache is not writable, because ordering at every
    /// start would exhaust the CA's rate limits.
    pub(super) fn open(board: &Board, settings: Acme) -> Result<Self, String> {
        let cache = &settings.cache;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(cache);
        created
            .and_then(|()| NamedTempFile::new_in(cache))
            .map_err(|error| {
                let cache = cache.display();
                format!("letsencrypt.cachefile {cache} is not a writable directory: {error}")
            })?;
        let hosts = settings.hosts.iter().map(|name| Host {
            name: name.clone(),
            certificate: ArcSwapOption::from_pointee(cached(&cache.join(name))),
            challenge: ArcSwapOption::empty(),
        });
        Ok(Self {
            board: board.clone(),
            hosts: hosts.collect(),
            settings,
            registration: Mutex::new(()),
        })
    }

    fn host(&self, name: Option<&str>) -> Option<&Host> {
        self.hosts
            .iter()
            .find(|host| Some(host.name.as_str()) == name)
    }

    /// Returns the certificate for a server name. Clients with an unknown name or none, such as
    /// probes, get the first host's.
    pub(super) fn certificate(&self, name: Option<&str>) -> Option<Arc<Certificate>> {
        self.host(name)
            .or(self.hosts.first())?
            .certificate
            .load_full()
    }

    /// Returns the handshake configuration, if the client is validating a pending challenge.
    pub(super) fn challenge(&self, hello: &ClientHello<'_>) -> Option<Arc<ServerConfig>> {
        hello.alpn()?.find(|protocol| *protocol == PROTOCOL)?;
        self.host(hello.server_name())?.challenge.load_full()
    }

    pub(super) fn expires(&self) -> i64 {
        let expiry = |host: &Host| Some(host.certificate.load_full()?.validity.end);
        self.hosts.iter().map(expiry).min().flatten().unwrap_or(0)
    }

    pub(super) async fn maintain(&self) {
        join_all(self.hosts.iter().map(|host| self.maintain_host(host))).await;
    }

    async fn maintain_host(&self, host: &Host) {
        let interval = Duration::from_millis(bound("ROADSTEAD_ACME_CHECK_MS", CHECK_MS));
        let backoff = Backoff::new(interval * 2, RETRY_DELAY_MAX);
        let mut failures = 0_u32;
        let summary = format!("ACME orders for {} fail", host.name);
        let remedy = "resolve the cause before the certificate expires; the node retries by itself";
        let orders = Dependency::new(&self.board, summary, remedy).called_every(RETRY_DELAY_MAX);
        let job = Job::of_node(&self.board, "ACME renewal");
        loop {
            let mut delay = interval;
            if host.certificate.load().as_deref().is_none_or(is_due) {
                let ordered = timeout(ORDER_TIME, Box::pin(self.order(host))).await;
                host.challenge.store(None);
                match ordered.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    Ok(()) => {
                        failures = 0;
                        orders.succeeded(0);
                        job.succeeded();
                        tracing::info!(host = host.name, "ACME certificate obtained");
                    }
                    Err(error) => {
                        delay = backoff.delay(failures);
                        failures = failures.saturating_add(1);
                        let error = with_causes(&*error);
                        orders.refused(0, &error);
                        job.failed(format!("{}: {error}", host.name));
                        tracing::error!(host = host.name, error, retry = ?delay, "ACME order failed");
                    }
                }
            }
            sleep(delay).await;
        }
    }

    async fn order(&self, host: &Host) -> Result<(), Error> {
        let identifiers = [Identifier::Dns(host.name.clone())];
        let order = self
            .account()
            .await?
            .new_order(&NewOrder::new(&identifiers))
            .await;
        if let Err(instant_acme::Error::Api(problem)) = &order
            && problem.r#type.as_deref() == Some("urn:ietf:params:acme:error:accountDoesNotExist")
        {
            // The next attempt registers again.
            tokio::fs::remove_file(self.account_path()).await?;
        }
        let mut order = order?;
        validate(&mut order, host).await?;
        let pem = order.finalize().await? + &order.poll_certificate(&POLLING).await?;
        let path = self.settings.cache.join(&host.name);
        let file = (path.as_path(), pem.as_bytes());
        host.certificate
            .store(Some(Arc::new(Certificate::parse(file, file)?)));
        self.save(path, pem).await
    }

    fn directory(&self) -> &str {
        self.settings
            .directory
            .as_ref()
            .map_or(LetsEncrypt::Production.url(), Url::as_str)
    }

    /// Returns the path of the account file. Each ACME server has its own account. The name cannot
    /// collide with a host's file, because no host name contains a `+`.
    fn account_path(&self) -> PathBuf {
        let server = HEXLOWER.encode(&Sha256::digest(self.directory())[..8]);
        self.settings.cache.join(format!("account+{server}.json"))
    }

    fn account_builder(&self) -> Result<AccountBuilder, Error> {
        let client = Client::new()?;
        Ok(Account::builder_with_http(Box::new(client)))
    }

    async fn account(&self) -> Result<Account, Error> {
        let _registration = self.registration.lock().await;
        let stored = tokio::fs::read(self.account_path()).await;
        if let Some(credentials) = stored
            .ok()
            .and_then(|json| serde_json::from_slice(&json).ok())
        {
            return Ok(self
                .account_builder()?
                .from_credentials(credentials)
                .await?);
        }
        let contact = self
            .settings
            .email
            .as_ref()
            .map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let request = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) = self
            .account_builder()?
            .create(&request, self.directory().to_owned(), None)
            .await?;
        self.save(self.account_path(), serde_json::to_string(&credentials)?)
            .await?;
        Ok(account)
    }

    /// Atomically replaces a cache file with one that only its owner can read.
    async fn save(&self, path: PathBuf, contents: String) -> Result<(), Error> {
        let (cache, target) = (self.settings.cache.clone(), path.clone());
        let saved = spawn_blocking(move || -> io::Result<()> {
            let mut file = NamedTempFile::new_in(cache)?;
            file.write_all(contents.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(target)?;
            Ok(())
        });
        saved
            .await?
            .map_err(|error| format!("cannot write {}: {error}", path.display()).into())
    }
}

fn cached(path: &Path) -> Option<Certificate> {
    let parsed = match fs::read(path) {
        Ok(pem) => Certificate::parse((path, &pem), (path, &pem)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    };
    parsed
        .inspect_err(|error| tracing::warn!(%error, "ignoring cached ACME certificate"))
        .ok()
}

/// Returns whether a certificate is due for renewal, which is in the last third of its lifetime.
fn is_due(Certificate { validity, .. }: &Certificate) -> bool {
    Utc::now().timestamp() >= validity.end - (validity.end - validity.start) / 3
}

/// Proves control of the host, unless the CA still has a valid authorization.
async fn validate(order: &mut Order, host: &Host) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Valid {
            continue;
        }
        let mut challenge = authorization
            .challenge(ChallengeType::TlsAlpn01)
            .ok_or("the CA offers no tls-alpn-01 challenge")?;
        let config = challenge_config(&host.name, challenge.key_authorization().digest().as_ref())?;
        host.challenge.store(Some(Arc::new(config)));
        challenge.set_ready().await?;
    }
    if order.poll_ready(&POLLING).await? == OrderStatus::Ready {
        return Ok(());
    }
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        let challenges = &authorization.refresh().await?.challenges;
        if let Some(problem) = challenges
            .iter()
            .find_map(|challenge| challenge.error.clone())
        {
            return Err(problem.into());
        }
    }
    Err("validation failed; check that port 443 of the host reaches this node".into())
}

fn challenge_config(host: &str, digest: &[u8]) -> Result<ServerConfig, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new([host.to_owned()])?;
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(digest)];
    let chain = vec![params.self_signed(&key)?.into()];
    let certified = CertifiedKey::new(chain, any_supported_type(&key.into())?);
    let mut config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(config)
}
