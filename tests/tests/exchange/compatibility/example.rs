//! Registries that are configured with the examples in `docs/guides/sign-in.md`.

use std::fs;

use roadstead_tests::{Registry, Setup};

/// The public URL. Tests act as its load balancer, and never connect to it.
pub(super) const HOST: &str = "https://registry.example.test";

/// Prepares the example under `heading`, with another issuer and the client secret `secret`.
pub(super) fn registry(heading: &str, issuer: &str) -> Registry {
    let page = include_str!("../../../../docs/guides/sign-in.md");
    let (_, section) = page.split_once(&format!("### {heading}\n")).expect(heading);
    let yaml = section.split("```").nth(1).expect("an example");
    let (_, sections) = yaml.split_once("auth:\n").expect("an auth section");
    let (auth, access) = sections.split_once("access:\n").expect("an access section");
    let mut registry =
        Registry::prepare(Setup::default().with("auth", auth).with("access", access));
    let secret = registry.directory().join("secret");
    fs::write(&secret, "secret").expect("a writable directory");
    registry.variable(
        "REGISTRY_AUTH_OIDC_CLIENTSECRETFILE",
        &secret.to_string_lossy(),
    );
    registry.variable("REGISTRY_AUTH_OIDC_ISSUER", issuer);
    registry.variable("REGISTRY_HTTP_HOST", HOST);
    registry
}
