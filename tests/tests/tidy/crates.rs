//! The direction of dependencies between crates, according to `cargo metadata`.

use std::process::Command;

use serde_json::{Value, json};

use super::source::{assert_none, root};

/// Each package, with the workspace packages that it may depend on.
const ALLOWED_DEPENDENCIES: [(&str, &[&str]); 10] = [
    ("roadstead-crash", &[]),
    ("roadstead-fuzz", &["roadstead"]),
    ("roadstead-malloc", &[]),
    ("roadstead-proto", &["roadstead-sha256"]),
    ("roadstead-sha256", &[]),
    ("roadstead-tls", &[]),
    (
        "roadstead-storage",
        &["roadstead-proto", "roadstead-crash", "roadstead-tls"],
    ),
    (
        "roadstead-cluster",
        &["roadstead-proto", "roadstead-crash", "roadstead-tls"],
    ),
    (
        "roadstead",
        &[
            "roadstead-crash",
            "roadstead-malloc",
            "roadstead-tls",
            "roadstead-proto",
            "roadstead-storage",
            "roadstead-cluster",
        ],
    ),
    (
        "roadstead-tests",
        &[
            "roadstead-crash",
            "roadstead-proto",
            "roadstead-storage",
            "roadstead-cluster",
        ],
    ),
];

/// External libraries, with the only packages that may depend on them.
const OWNERS: [(&str, &[&str]); 3] = [
    ("openraft", &["roadstead-cluster"]),
    ("rocksdb", &["roadstead-cluster"]),
    ("actix-web", &["roadstead"]),
];

/// Returns the violations of the dependency rules.
fn dependency_violations(metadata: &Value) -> Vec<String> {
    let mut violations = Vec::new();
    let none = Vec::new();
    let packages = metadata["packages"].as_array().unwrap_or(&none);
    if packages.len() != ALLOWED_DEPENDENCIES.len() {
        violations.push(format!(
            "{} packages, and {} are known",
            packages.len(),
            ALLOWED_DEPENDENCIES.len()
        ));
    }
    for package in packages {
        let name = package["name"].as_str().unwrap_or_default();
        let Some((_, allowed)) = ALLOWED_DEPENDENCIES
            .iter()
            .find(|(known, _)| *known == name)
        else {
            violations.push(format!(
                "{name} is a new package: list its allowed dependencies"
            ));
            continue;
        };
        for dependency in package["dependencies"].as_array().unwrap_or(&none) {
            let dependency = dependency["name"].as_str().unwrap_or_default();
            let is_own = dependency.starts_with("roadstead");
            if is_own && !allowed.contains(&dependency) {
                violations.push(format!("{name} must not depend on {dependency}"));
            }
            let owners = OWNERS.iter().find(|(library, _)| *library == dependency);
            if owners.is_some_and(|(_, owners)| !owners.contains(&name)) {
                violations.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    violations
}

#[test]
fn packages_have_only_allowed_dependencies() {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args([
            "metadata",
            "--no-deps",
            "--offline",
            "--format-version",
            "1",
        ])
        .current_dir(root())
        .output()
        .expect("cargo is there");
    assert!(output.status.success(), "{output:?}");
    assert_none(dependency_violations(
        &serde_json::from_slice(&output.stdout).expect("metadata is JSON"),
    ));
}

#[test]
fn forbidden_dependencies_are_detected() {
    let package = |name: &str, dependencies: &[&str]| {
        let dependencies: Vec<_> = dependencies
            .iter()
            .map(|name| json!({ "name": name }))
            .collect();
        json!({ "name": name, "dependencies": dependencies })
    };
    let with = |storage: &[&str], proto: &[&str]| {
        json!({ "packages": [
            package("roadstead-crash", &[]),
            package("roadstead-fuzz", &["roadstead"]),
            package("roadstead-malloc", &[]),
            package("roadstead-proto", proto),
            package("roadstead-sha256", &[]),
            package("roadstead-tls", &[]),
            package("roadstead-storage", storage),
            package("roadstead-cluster", &["roadstead-proto", "openraft", "rocksdb"]),
            package("roadstead", &["roadstead-storage", "roadstead-cluster", "actix-web"]),
            package("roadstead-tests", &["roadstead-proto", "reqwest"]),
        ]})
    };
    assert!(dependency_violations(&with(&["roadstead-proto", "tokio"], &["serde"])).is_empty());
    for (storage, proto, expected) in [
        (
            &["roadstead-cluster"][..],
            &[][..],
            "roadstead-storage must not depend on roadstead-cluster",
        ),
        (
            &["openraft"],
            &[],
            "roadstead-storage must not depend on openraft",
        ),
        (
            &[],
            &["roadstead-storage"],
            "roadstead-proto must not depend on roadstead-storage",
        ),
    ] {
        assert_eq!(dependency_violations(&with(storage, proto)), [expected]);
    }
    let more = json!({ "packages": [package("roadstead-extra", &[])] });
    assert_eq!(dependency_violations(&more).len(), 2);
}
