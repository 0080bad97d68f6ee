//! `roadstead credential-provider`: the kubelet's plugin that pulls with a pod's service account token.

use std::io::{self, IsTerminal, Read};

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use super::remote::{CliError, print};
use crate::limits::PROVIDER_REQUEST_BYTES_MAX;

const API_VERSION: &str = "credentialprovider.kubelet.k8s.io/v1";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Registry that gets the token, as written in image names. Repeatable.
    #[arg(long = "host", value_name = "HOST[:PORT]", required = true, value_parser = host)]
    hosts: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    api_version: String,
    image: String,
    #[serde(default)]
    service_account_token: String,
}

fn host(text: &str) -> Result<String, &'static str> {
    // The kubelet would read `*` and `?` in the response as wildcards.
    let is_plain = !text.contains(['/', '*', '?', '@', '#']);
    (is_plain && Url::parse(&format!("https://{text}")).is_ok())
        .then(|| text.to_owned())
        .ok_or(
            "expected a name such as registry.example.com:5000, without a scheme, path or wildcard",
        )
}

pub(crate) fn run(Arguments { hosts }: &Arguments) -> Result<(), CliError> {
    if io::stdin().is_terminal() {
        return Err(CliError::usage(
            "the kubelet runs this command, with a CredentialProviderRequest on standard input",
        ));
    }
    let input = io::read_to_string(io::stdin().take(PROVIDER_REQUEST_BYTES_MAX))
        .map_err(|error| CliError::general(format!("cannot read the request: {error}")))?;
    print(
        &respond(&input, hosts)
            .map_err(CliError::general)?
            .to_string(),
    )
}

/// The kubelet logs an error, so none may quote the token.
fn respond(input: &str, hosts: &[String]) -> Result<Value, String> {
    let request: Request = serde_json::from_str(input)
        .map_err(|_| "standard input is not a CredentialProviderRequest in JSON")?;
    if request.api_version != API_VERSION {
        return Err(format!("set the provider's `apiVersion` to {API_VERSION}"));
    }
    let host = request.image.split('/').next().unwrap_or_default();
    if !hosts.iter().any(|it| it.eq_ignore_ascii_case(host)) {
        return Err(format!(
            "{host:.255} gets no token, because no --host names it; make the provider's \
             `matchImages` and `args` agree"
        ));
    }
    if request.service_account_token.is_empty() {
        return Err(
            "the request has no service account token; set the provider's \
                    `tokenAttributes`, which needs Kubernetes 1.34 or later"
                .to_owned(),
        );
    }
    // With `cacheType: Token`, the kubelet uses a cached response only with the same token.
    Ok(json!({
        "apiVersion": API_VERSION,
        "kind": "CredentialProviderResponse",
        "cacheKeyType": "Registry",
        "auth": { host: { "username": "token", "password": request.service_account_token } },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(image: &str, token: &str) -> Result<Value, String> {
        let request =
            json!({ "apiVersion": API_VERSION, "image": image, "serviceAccountToken": token });
        respond(
            &request.to_string(),
            &["a.example".into(), "b.example:5000".into()],
        )
    }

    #[test]
    fn only_a_listed_host_gets_the_token() {
        assert_eq!(
            ask("b.example:5000/shop/web:1", "secret").unwrap()["auth"],
            json!({ "b.example:5000": { "username": "token", "password": "secret" } })
        );
        for image in [
            "b.example/web",
            "a.example:1/web",
            "a.example.org/web",
            "c/a.example/web",
            "",
        ] {
            let error = ask(image, "secret").unwrap_err();
            assert!(
                error.contains("--host") && !error.contains("secret"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_mistake_in_the_configuration_is_named() {
        assert!(
            ask("a.example/web", "")
                .unwrap_err()
                .contains("tokenAttributes")
        );
        let older = r#"{"apiVersion": "v1beta1", "image": "a"}"#;
        assert!(respond(older, &[]).unwrap_err().contains("apiVersion"));
        assert!(!respond(r#""secret""#, &[]).unwrap_err().contains("secret"));
        for text in [
            "https://a.example",
            "*.example",
            "a.example/shop",
            "a:b",
            "",
        ] {
            assert!(host(text).is_err(), "{text}");
        }
    }
}
