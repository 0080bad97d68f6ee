//! Asks each question through every interface, and requires the same answer.

mod access;
mod configuration;
mod images;
mod space;

use roadstead_tests::Registry;
use roadstead_tests::visitor::text;
use serde_json::Value;

fn api(registry: &Registry, path: &str) -> Value {
    registry
        .client()
        .get(&format!("/api/v1/{path}"))
        .expect(200)
        .json()
}

fn page(registry: &Registry, path: &str) -> String {
    text(&registry.client().get(&format!("/ui/{path}")).expect(200)).to_owned()
}

/// Writes a file beside the registry's, and returns its path.
fn file(registry: &Registry, contents: &str) -> String {
    let path = registry.directory().join("input.yml");
    std::fs::write(&path, contents).expect("a writable directory");
    path.display().to_string()
}
