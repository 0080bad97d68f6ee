//! Certificates as OpenSSL creates them by default.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::tls::Authority;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConnection, StreamOwned};
use serde_json::json;
use tempfile::TempDir;

const LOOPBACK: &str = "-subj /CN=test -addext subjectAltName=IP:127.0.0.1";

/// The shortest time between two reads of a CA file.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// A directory of `NAME.crt` and `NAME.key` files.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn openssl(&self, arguments: &str) -> Option<String> {
        let mut command = Command::new("openssl");
        command
            .args(arguments.split(' '))
            .current_dir(self.0.path());
        let output = command.output().expect("OpenSSL is installed");
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn request(&self, name: &str, options: &str) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .expect("a key")
            .serialize_pem();
        fs::write(self.path(&format!("{name}.key")), key).expect("a writable directory");
        self.openssl(&format!("req -new -key {name}.key {options}"))
            .expect(options);
    }

    fn self_signed(&self, name: &str, options: &str) -> String {
        self.request(name, &format!("-x509 -out {name}.crt {options}"));
        self.path(&format!("{name}.crt"))
    }

    fn version_1(&self, name: &str, ca: &str) {
        self.request(name, &format!("-out {name}.csr -subj /CN={name}"));
        let options = format!("-in {name}.csr -CA {ca}.crt -CAkey {ca}.key -out {name}.crt");
        // OpenSSL 3.2 added the first form, and changed the second to version 3.
        self.openssl(&format!("req -x509v1 -config /dev/null {options}"))
            .or_else(|| self.openssl(&format!("x509 -req -CAcreateserial {options}")))
            .expect("a certificate");
        let text = self.openssl(&format!("x509 -text -in {name}.crt"));
        assert!(text.expect("a certificate").contains("Version: 1"));
    }

    /// Creates a self-signed CA certificate for the loopback address, with settings that OpenSSL
    /// lacks.
    fn adjusted(&self, name: &str, adjust: impl FnOnce(&mut CertificateParams)) -> String {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        adjust(&mut params);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        for (extension, pem) in [("crt", certificate.pem()), ("key", key.serialize_pem())] {
            fs::write(self.path(&format!("{name}.{extension}")), pem)
                .expect("a writable directory");
        }
        self.path(&format!("{name}.crt"))
    }

    fn load(&self, name: &str) -> (CertificateDer<'static>, PrivateKeyDer<'static>) {
        let certificate = CertificateDer::from_pem_file(self.path(&format!("{name}.crt")));
        let key = PrivateKeyDer::from_pem_file(self.path(&format!("{name}.key")));
        (certificate.expect("a certificate"), key.expect("a key"))
    }

    /// Starts an HTTPS server and returns it with its URL.
    fn serve(&self, name: &str, protocol: &str) -> (Receiver, String) {
        self.serve_with(name, protocol, || ())
    }

    fn serve_with(
        &self,
        name: &str,
        protocol: &str,
        before_handshake: impl Fn() + Send + 'static,
    ) -> (Receiver, String) {
        let (certificate, key) = self.load(name);
        let mut config = roadstead_tests::tls::server_config(certificate, key);
        config.alpn_protocols = vec![protocol.into()];
        let config = Arc::new(config);
        let receiver = Receiver::start_with(200, move |stream| {
            before_handshake();
            let session = ServerConnection::new(Arc::clone(&config));
            StreamOwned::new(session.expect("a TLS session"), stream)
        });
        let url = format!(
            "https://{}",
            receiver.url().split('/').nth(2).expect("a host")
        );
        (receiver, url)
    }
}

fn wait_for_request(receiver: &Receiver, what: &str) {
    until(what, LONG, || receiver.deliveries().pop());
}

#[test]
fn changed_ca_files_are_used_without_a_restart() {
    let files = Files::new();
    let ca = files.self_signed("former", LOOPBACK);
    let current = files.self_signed("server", LOOPBACK);
    let (provider, issuer) = files.serve("server", "http/1.1");
    let oidc = json!({"issuer": issuer, "clientid": "registry", "ca": ca});
    let (webhook, url) = files.serve("server", "http/1.1");
    let endpoints = json!([{"name": "ci", "url": url, "ca": ca, "timeout": "30s"}]);
    let rules = "rules: [{repositories: ['**'], actions: [push], anonymous: true}]";
    let setup = Setup::default()
        .with("auth", &format!("oidc: {oidc}"))
        .with("notifications", &format!("endpoints: {endpoints}"));
    let registry = Registry::start(setup.with("access", rules));
    fs::copy(current, ca).unwrap();
    registry.repository("app").push_image("v1", 1);
    wait_for_request(&webhook, "a webhook arrives");
    until("a discovery request arrives", LONG, || {
        registry.client().get("/ui/login/oidc");
        provider.deliveries().pop()
    });
}

#[test]
fn a_self_signed_certificate_works_for_every_service() {
    let files = Files::new();
    let ca = files.self_signed("server", LOOPBACK);
    let [webhook, upstream, provider, traces] = [(); 4].map(|()| files.serve("server", "http/1.1"));
    let endpoints = json!([{"name": "ci", "url": webhook.1, "ca": ca}]);
    let oidc = json!({"issuer": provider.1, "clientid": "registry", "ca": ca});
    let setup = Setup::default()
        .with("notifications", &format!("endpoints: {endpoints}"))
        .with("auth", &format!("oidc: {oidc}"))
        .with(
            "access",
            "rules: [{repositories: ['**'], actions: [push], anonymous: true}]",
        )
        .variable("OTEL_EXPORTER_OTLP_ENDPOINT", &traces.1)
        .variable("OTEL_EXPORTER_OTLP_CERTIFICATE", &ca)
        .variable("OTEL_BSP_SCHEDULE_DELAY", "50");
    let registry = Registry::start(setup);
    registry.repository("app").push_image("v1", 1);
    registry.client().get("/ui/login/oidc");
    wait_for_request(&webhook.0, "a webhook arrives");
    wait_for_request(&provider.0, "a discovery request arrives");
    wait_for_request(&traces.0, "spans arrive over HTTP");

    let (health, grpc) = (
        files.serve("server", "http/1.1"),
        files.serve("server", "h2"),
    );
    let setup = Setup::default()
        .with("proxy", &format!("remoteurl: {}", upstream.1))
        .with(
            "health",
            &format!("http: [{{uri: '{}', interval: 100ms}}]", health.1),
        )
        .variable("SSL_CERT_FILE", &ca)
        .variable("OTEL_EXPORTER_OTLP_ENDPOINT", &grpc.1)
        .variable("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
        .variable("OTEL_BSP_SCHEDULE_DELAY", "50");
    let cache = Registry::start(setup);
    cache.repository("app").get_manifest("v1");
    wait_for_request(&upstream.0, "the cache reaches its upstream");
    wait_for_request(&health.0, "a health check arrives");
    wait_for_request(&grpc.0, "spans arrive over gRPC");
}

#[test]
fn a_self_signed_certificate_works_for_the_store_and_acme() {
    let files = Files::new();
    let ca = files.self_signed("server", LOOPBACK);
    let acme = files.serve("server", "http/1.1");
    // The bundle gets the right certificate only after the node has loaded it.
    let bundle = files.self_signed("bundle", LOOPBACK);
    let replacement = files.path("replacement.crt");
    fs::copy(&ca, &replacement).unwrap();
    let store = files.serve_with("server", "http/1.1", move || {
        if fs::rename(&replacement, &bundle).is_ok() {
            let replaced = Instant::now();
            until("the next read is due", LONG, || {
                (replaced.elapsed() >= REREAD_INTERVAL).then_some(())
            });
        }
    });
    let s3 = json!({
        "regionendpoint": store.1, "region": "test", "bucket": "images", "forcepathstyle": true,
        "accesskey": "test", "secretkey": "test",
    });
    let mut stored = Registry::prepare(
        Setup::empty()
            .with("storage", &format!("s3: {s3}"))
            .with("cluster", "datadir: {folder}/metadata")
            .with("http", "addr: 127.0.0.1:{port}")
            .variable("AWS_CA_BUNDLE", &files.path("bundle.crt")),
    );
    stored.spawn();
    wait_for_request(&store.0, "an S3 request arrives");

    let settings = json!({
        "cachefile": files.path("cache"), "hosts": ["registry.example.test"], "directoryurl": acme.1,
    });
    let setup = Setup::default().with("http", &format!("tls: {{letsencrypt: {settings}}}"));
    let mut ordering = Registry::prepare(setup.variable("SSL_CERT_FILE", &ca));
    ordering.spawn();
    wait_for_request(&acme.0, "an ACME request arrives");
}

#[test]
fn nodes_can_share_a_self_signed_certificate() {
    let files = Files::new();
    let ca = files.self_signed("node", LOOPBACK);
    let tls = json!({"ca": ca, "certificate": ca, "key": files.path("node.key")});
    let mut group = Group::prepare_with(2, |_: &Path| format!("tls: {tls}"));
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    group.client(0).repository("app").push_image("v1", 1);
    group
        .client(1)
        .repository("app")
        .get_manifest("v1")
        .expect(200);
}

#[test]
fn a_trusted_certificate_must_match_and_be_valid() {
    let files = Files::new();
    let common = files.self_signed("common", "-subj /CN=127.0.0.1");
    files.self_signed("twin", "-subj /CN=127.0.0.1");
    let overridden = "-subj /CN=127.0.0.1 -addext subjectAltName=DNS:other.test";
    let year = |year| rcgen::date_time_ymd(year, 1, 1);
    let client_only = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let issuer = files.self_signed("issuer", "-subj /CN=issuer");
    let issued = "-CA issuer.crt -CAkey issuer.key -addext basicConstraints=CA:FALSE";
    files.request(
        "nameless",
        &format!("-out nameless.crt -subj /CN=127.0.0.1 {issued}"),
    );
    let cases = [
        ("common", common.clone(), ""),
        ("nameless", issuer, "has no subjectAltName; reissue it"),
        ("twin", common, "UnknownIssuer"),
        (
            "other",
            files.self_signed("other", "-subj /CN=other.test"),
            "NotValidForName",
        ),
        (
            "named",
            files.self_signed("named", overridden),
            "not valid for name",
        ),
        (
            "old",
            files.adjusted("old", |it| it.not_after = year(2001)),
            "Expired",
        ),
        (
            "new",
            files.adjusted("new", |it| it.not_before = year(2999)),
            "NotValidYet",
        ),
        (
            "client",
            files.adjusted("client", |it| it.extended_key_usages = client_only),
            "InvalidPurpose",
        ),
    ];
    let servers = cases
        .each_ref()
        .map(|(name, ..)| files.serve(name, "http/1.1"));
    let endpoints: Vec<_> = (cases.iter().zip(&servers))
        .map(|((name, ca, _), (_, url))| json!({"name": name, "url": url, "ca": ca, "timeout": "30s"}))
        .collect();
    let endpoints = format!("endpoints: {}", json!(endpoints));
    let registry = Registry::start(Setup::default().with("notifications", &endpoints));
    registry.repository("app").push_image("v1", 1);
    wait_for_request(&servers[0].0, "the common name is accepted");
    for ((name, _, error), (server, _)) in cases.iter().zip(&servers).skip(1) {
        registry.wait_for_log(&[name, error]);
        assert!(server.deliveries().is_empty(), "{name}");
    }
}

/// Creates version 1 certificates: `alice` from the CA, `mallory` from a CA with the same name, and
/// `eve` from `alice`.
fn version_1_certificates() -> Files {
    let files = Files::new();
    for (ca, name) in [("ca", "alice"), ("impostor", "mallory")] {
        files.self_signed(ca, "-subj /CN=ca");
        files.version_1(name, ca);
    }
    files.version_1("eve", "alice");
    files
}

#[test]
fn version_1_and_self_signed_client_certificates_identify_users() {
    let (files, server) = (version_1_certificates(), Authority::new());
    let trusted = json!([
        files.path("ca.crt"),
        files.self_signed("bob", "-subj /CN=bob"),
        files.path("alice.crt"),
        files.self_signed(
            "leaf",
            "-subj /CN=leaf -config /dev/null -addext basicConstraints=CA:FALSE"
        ),
        server.path()
    ]);
    let issued = "-CA leaf.crt -CAkey leaf.key -config /dev/null -addext basicConstraints=CA:FALSE";
    files.self_signed("forged", &format!("-subj /CN=bob {issued}"));
    let rules = "rules: [{repositories: [app], actions: [pull], users: ['cert:alice', 'cert:bob', 'cert:carol']}]";
    files.version_1("carol", "ca");
    files.version_1("dave", "ca");
    let setup = Setup::default()
        .with_tls(
            &server,
            &format!("clientcas: {trusted}\nclientauth: verify-client-cert-if-given"),
        )
        .with("access", &format!("clientcertificates: true\n{rules}"));
    let registry = Registry::start(setup);
    for version in ["1.2", "1.3"] {
        for (name, status) in [
            ("alice", "404"),
            ("bob", "404"),
            ("carol", "404"),
            ("dave", "403"),
            ("leaf", "403"),
            ("forged", "000"),
            ("mallory", "000"),
            ("eve", "000"),
        ] {
            let output = Command::new("curl")
                .args([
                    "-s",
                    "--noproxy",
                    "*",
                    "-o",
                    "/dev/null",
                    "-w",
                    "%{http_code}",
                ])
                .args([
                    "--tls-max",
                    version,
                    "--cert",
                    &files.path(&format!("{name}.crt")),
                ])
                .args(["--key", &files.path(&format!("{name}.key")), "--cacert"])
                .arg(server.path())
                .arg(format!("https://{}/v2/app/tags/list", registry.address()))
                .output();
            let found = output.expect("curl is installed").stdout;
            assert_eq!(
                String::from_utf8_lossy(&found),
                status,
                "{name}, TLS {version}"
            );
        }
    }
    registry.wait_for_log(&["TLS handshake failed", "version 1"]);
}

#[test]
fn a_version_1_certificate_signs_tokens() {
    let files = version_1_certificates();
    let token = json!({
        "realm": "https://auth.example.test", "service": "registry", "issuer": "auth",
        "rootcertbundle": files.path("ca.crt"),
    });
    let registry = Registry::start(Setup::default().with("auth", &format!("token: {token}")));
    let request = |chain: &[&str]| {
        let mut header = Header::new(Algorithm::ES256);
        header.x5c = Some(
            chain
                .iter()
                .map(|name| STANDARD.encode(files.load(name).0))
                .collect(),
        );
        let claims = json!({"iss": "auth", "aud": "registry", "sub": "a", "exp": get_current_timestamp() + 300});
        let key = EncodingKey::from_ec_der(files.load(chain[0]).1.secret_der());
        let token = jsonwebtoken::encode(&header, &claims, &key).unwrap();
        let request = registry.client().request("GET", "/v2/");
        request
            .header("authorization", &format!("Bearer {token}"))
            .send()
    };
    request(&["alice"]).expect(200);
    for chain in [["mallory", "impostor"], ["eve", "alice"]] {
        request(&chain)
            .expect_error(401, "UNAUTHORIZED")
            .mentions("version 1");
    }
}
