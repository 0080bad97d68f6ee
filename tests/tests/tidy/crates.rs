//! The rules for crates that Cargo does not enforce: their size, and who may use which library.

use std::collections::BTreeMap;

use super::source::{File, assert_none, files};

/// The compiler's memory and the time of a rebuild grow with a crate.
const LINES_MAX: usize = 25_000;

/// External libraries, with the only manifests that may name them.
const OWNERS: [(&str, &[&str]); 4] = [
    (
        "actix-web",
        &["node/http/Cargo.toml", "node/web/Cargo.toml"],
    ),
    ("aws-sdk-s3", &["storage/Cargo.toml"]),
    ("openraft", &["cluster/Cargo.toml"]),
    ("rocksdb", &["cluster/Cargo.toml"]),
];

fn foreign_libraries(files: &[File]) -> Vec<String> {
    let mut violations = Vec::new();
    for file in files
        .iter()
        .filter(|file| file.path.ends_with("/Cargo.toml"))
    {
        for (library, owners) in OWNERS {
            let mut keys = file
                .text
                .lines()
                .filter_map(|line| line.split(['.', ' ']).next());
            if keys.any(|key| key == library) && !owners.contains(&file.path.as_str()) {
                violations.push(format!("{} must not depend on {library}", file.path));
            }
        }
    }
    violations
}

fn oversized(files: &[File]) -> Vec<String> {
    let mut sizes = BTreeMap::<_, usize>::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        if let Some(name) = file.feature_crate() {
            *sizes.entry(name).or_default() += file.text.lines().count();
        }
    }
    let large = sizes.into_iter().filter(|(_, lines)| *lines > LINES_MAX);
    Vec::from_iter(large.map(|(name, lines)| format!("node/{name} has {lines} lines; split it")))
}

#[test]
fn each_technology_stays_in_its_crates() {
    assert_none(foreign_libraries(&files()));
    let manifest = |path| File::seeded(path, "[dependencies]\nopenraft.workspace = true\n");
    let found = foreign_libraries(&["cluster/Cargo.toml", "storage/Cargo.toml"].map(manifest));
    assert_eq!(found, ["storage/Cargo.toml must not depend on openraft"]);
}

#[test]
fn no_feature_crate_is_too_large() {
    assert_none(oversized(&files()));
    let full = |path| File::seeded(path, &"\n".repeat(LINES_MAX));
    let paths = ["node/a/src/lib.rs", "node/b/src/lib.rs", "node/b/src/c.rs"];
    assert_eq!(
        oversized(&paths.map(full)),
        ["node/b has 50000 lines; split it"]
    );
}

#[test]
fn every_feature_crate_is_described() {
    let files = files();
    let architecture = files.iter().find(|file| file.path == "ARCHITECTURE.md");
    let table = &architecture.expect("the page exists").text;
    for root in files
        .iter()
        .filter(|file| file.path.ends_with("/src/lib.rs"))
    {
        if let Some(name) = root.feature_crate() {
            assert!(
                root.text.starts_with("//! "),
                "{} has no opening comment",
                root.path
            );
            assert!(
                table.contains(&format!("\n| `{name}` |")),
                "ARCHITECTURE.md omits {name}"
            );
        }
    }
}
