//! `roadstead cluster create-secret`: stores a peer certificate, the scanners' secret or the
//! administrator's password in a Kubernetes Secret.
//!
//! The Helm chart runs it in a Job, so that rendering the chart does not generate a new secret.

use std::path::{Path, PathBuf};
use std::{env, fs};

use clap::Args;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use roadstead_base::error::with_causes;
use roadstead_tls::{ServerVerifier, read_certificates};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Output, print_either};
use crate::limits::{KUBERNETES_ERROR_BYTES_MAX, KUBERNETES_TIMEOUT};
use crate::setup::htpasswd;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Name of the Secret, in the pod's namespace.
    name: String,
    /// CA certificate to store as `ca.crt`.
    #[arg(long, value_name = "FILE", required_unless_present = "instead")]
    ca: Option<PathBuf>,
    /// Certificate to store as `tls.crt`.
    #[arg(long, value_name = "FILE", required_unless_present = "instead")]
    certificate: Option<PathBuf>,
    /// Private key to store as `tls.key`.
    #[arg(long, value_name = "FILE", required_unless_present = "instead")]
    key: Option<PathBuf>,
    /// Scanner secret to store as `secret`, instead of a certificate.
    #[arg(long, value_name = "FILE", group = "instead", conflicts_with_all = ["ca", "certificate", "key"])]
    scanner_secret: Option<PathBuf>,
    /// Password of the user `admin` to store as `password` and `htpasswd`, instead of a certificate.
    #[arg(long, value_name = "FILE", group = "instead", conflicts_with_all = ["ca", "certificate", "key"])]
    admin_password: Option<PathBuf>,
    /// Directory with the service account's `token`, `ca.crt` and `namespace`.
    #[arg(
        long,
        value_name = "DIRECTORY",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

pub(super) async fn run(output: Output, arguments: Arguments) -> Result<(), CliError> {
    let (name, account) = (&arguments.name, &arguments.service_account);
    let server = api_server()?;
    let secret = document(&arguments)?;
    let namespace = read(&account.join("namespace"))?;
    let url = format!("{server}/api/v1/namespaces/{}/secrets", namespace.trim());
    let failed =
        |reason: String| CliError::general(format!("cannot create Secret {name}: {reason}"));
    let request = client(&account.join("ca.crt")).map_err(failed)?.post(url);
    let request = request.bearer_auth(read(&account.join("token"))?.trim());
    let response = request.json(&secret).send().await;
    let mut response = response.map_err(|error| failed(with_causes(&error)))?;
    let (is_created, text) = match response.status() {
        StatusCode::CREATED => (true, format!("created Secret {name}")),
        StatusCode::CONFLICT => (false, format!("Secret {name} already exists")),
        status => {
            let mut body = Vec::new();
            while body.len() < KUBERNETES_ERROR_BYTES_MAX
                && let Ok(Some(chunk)) = response.chunk().await
            {
                body.extend_from_slice(&chunk);
            }
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            let message = body["message"].as_str().unwrap_or("no message");
            return Err(failed(format!(
                "the API server returned {status}: {message}"
            )));
        }
    };
    print_either(
        output,
        &json!({ "secret": name, "created": is_created }),
        &text,
    )
}

fn document(arguments: &Arguments) -> Result<Value, CliError> {
    let mut data = json!({});
    for (key, file) in [
        ("ca.crt", &arguments.ca),
        ("tls.crt", &arguments.certificate),
        ("tls.key", &arguments.key),
        ("secret", &arguments.scanner_secret),
    ] {
        if let Some(file) = file {
            data[key] = json!(read(file)?);
        }
    }
    if let Some(file) = &arguments.admin_password {
        let input = read(file)?;
        data["password"] = json!(htpasswd::password(&input)?);
        data["htpasswd"] = json!(htpasswd::entry("admin", &input)? + "\n");
    }
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "type": if arguments.key.is_some() { "kubernetes.io/tls" } else { "Opaque" },
        "metadata": { "name": arguments.name },
        "stringData": data,
    }))
}

fn api_server() -> Result<String, CliError> {
    let variable = |name: &str| {
        let missing = |_| CliError::usage(format!("{name} is not set; run this command in a pod"));
        env::var(name).map_err(missing)
    };
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    Ok(if host.contains(':') {
        format!("https://[{host}]:{port}")
    } else {
        format!("https://{host}:{port}")
    })
}

/// Builds a client that sends the key only to a server that `ca` vouches for.
fn client(ca: &Path) -> Result<Client, String> {
    let unusable = |reason: String| format!("cannot use {}: {reason}", ca.display());
    let trusted = read_certificates(ca).map_err(|error| unusable(error.to_string()))?;
    let tls = ServerVerifier::only(&trusted).and_then(|verifier| verifier.config(&["http/1.1"]));
    Client::builder()
        .tls_backend_preconfigured(tls.map_err(|error| unusable(error.to_string()))?)
        .no_proxy()
        .redirect(Policy::none())
        .timeout(KUBERNETES_TIMEOUT)
        .build()
        .map_err(|error| with_causes(&error))
}

fn read(path: &Path) -> Result<String, CliError> {
    fs::read_to_string(path)
        .map_err(|error| CliError::general(format!("cannot read {}: {error}", path.display())))
}
