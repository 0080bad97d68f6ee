//! No container runtime gets a refused image, even with the account that has just pushed it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_proto::media_type::{OCI_IMAGE_INDEX as INDEX, OCI_IMAGE_MANIFEST as MANIFEST};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::*;
use super::vulnerabilities::denying;
use crate::policy::scanning::scenario::image;
use crate::policy::signatures::fixture::{key, rule};

pub(super) const TRACE: &str = "00-301cbf8ba717cc6cde4768f4ce7f2bbb-e3e70635af9f9896-01";
const UNVERSIONED: &str = "containerd/2.2.3+unknown";
const BUILD_HOST: &str = "docker/28.2.2 kernel/6.1.0 UpstreamClient(moby-client/v0.4.1)";
const RUNTIMES: [&str; 8] = [
    "containerd/v2.2.0",
    UNVERSIONED,
    "cri-o/1.33.4 os/linux arch/amd64",
    "containers/5.39.2 (github.com/containers/image)",
    "docker/28.2.2 kernel/6.1.0 UpstreamClient(Docker-Client/28.2.2)",
    "docker/28.2.2 kernel/6.1.0 UpstreamClient(Go-http-client/1.1)",
    "docker/28.2.2 kernel/6.8.0 UpstreamClient(moby-client/v0.4.1)",
    "ollama/0.24.0",
];

#[test]
fn the_pushing_account_builds_but_does_not_deploy() {
    let mut registry = Registry::start(Setup::default());
    let manifest = image(&registry.repository("prod/app"), "clean");
    let rules = json!([{"repositories": ["**"], "actions": ["pull", "push"], "users": ["ci"]}]);
    restrict(&mut registry, &["ci"], &rules);
    registry.restart();
    let (app, digest) = (registry.repository("prod/app"), manifest.digest());
    let credentials = format!("Basic {}", STANDARD.encode("ci:secret"));
    let request = |method, reference: &str, agent: &str| {
        let request = app.request(method, &format!("manifests/{reference}"));
        let request = request.header("authorization", &credentials);
        request.header("user-agent", agent)
    };
    let push = request("PUT", "v1", BUILD_HOST).header("content-type", MANIFEST);
    push.body(manifest.bytes()).send().expect(201);
    let (one, several) = (format!("{MANIFEST}, */*"), format!("{MANIFEST}, {INDEX}"));
    let signed = json!({"signatures": [rule(&key())]});
    for (policy, status) in [(signed, 403), (aging(), 403), (denying(json!({})), 429)] {
        apply(&registry, &policy);
        for reference in ["v1", digest.as_str()] {
            for (method, accept) in [("HEAD", &several), ("GET", &several), ("GET", &one)] {
                let pull = |agent| request(method, reference, agent).header("accept", accept);
                // A cache has its own status for a waiting image.
                let cache = (status == 403).then_some("roadstead-cache");
                for agent in RUNTIMES.into_iter().chain(cache) {
                    pull(agent).send().expect(status);
                }
                pull(BUILD_HOST).send().expect(200);
                pull("buildkit/v0.35").send().expect(200);
                let buildx = pull(UNVERSIONED).header("traceparent", TRACE);
                buildx.send().expect(200);
            }
            let check = || request("HEAD", reference, "docker/28.2.2");
            check().header("accept", &one).send().expect(200);
            // Docker confirms a manifest that it has from another repository without naming a type.
            check().header("accept", "").send().expect(status);
        }
    }
}
