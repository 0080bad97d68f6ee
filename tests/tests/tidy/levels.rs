//! Feature levels are declared in one place, and only the state machine knows those of older releases.

use roadstead_tests::release::FLOOR;

use super::source::{File, assert_none, files, tokens};

#[test]
fn feature_levels_are_in_one_module_that_imports_nothing() {
    let mut violations = Vec::new();
    for file in files() {
        let Some(name) = file.path.strip_prefix("cluster/src/metadata/") else {
            continue;
        };
        let forbidden: &[&str] = match name {
            "level.rs" | "state/moment.rs" => &["use ", "super::"],
            _ => &["LEVEL: u64", "::apply::"],
        };
        let code = file.production();
        let found = forbidden.iter().filter(|text| code.contains(**text));
        violations.extend(found.map(|text| format!("{}: contains {text}", file.path)));
    }
    assert_none(violations);
}

/// Finds the levels of older releases outside the state machine, as a constant or as a number.
fn old_levels(files: &[File]) -> Vec<String> {
    let is_old = |token: &str| matches!(token.parse(), Ok(1..=FLOOR));
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let is_table = file.path == "cluster/src/metadata/level.rs";
        let is_node = file.path.starts_with("node/") || file.path.starts_with("cluster/src/");
        if !is_table && (!is_node || file.path.starts_with("cluster/src/metadata/")) {
            continue;
        }
        for line in file.production().lines() {
            let mut words = tokens(line);
            words.retain(|it| it.starts_with(char::is_alphanumeric));
            let is_violation = match words[..] {
                ["pub", "const", "FLOOR", ..] | ["pub", "super", ..] if is_table => false,
                ["pub", .., value] if is_table => is_old(value),
                _ => words
                    .windows(2)
                    .any(|it| it[0].ends_with("feature_level") && is_old(it[1])),
            };
            if is_violation {
                violations.push(format!("{}: {}", file.path, line.trim()));
            }
        }
    }
    violations
}

#[test]
fn only_the_state_machine_knows_the_levels_of_older_releases() {
    assert_none(old_levels(&files()));
    for (path, code, violations) in [
        ("node/a/src/a.rs", "if metadata.feature_level()? < 3 {", 1),
        (
            "node/a/src/a.rs",
            "metadata.require_feature_level(6).await?;",
            1,
        ),
        (
            "cluster/src/metadata/a.rs",
            "if read::feature_level < 3 {",
            0,
        ),
        (
            "cluster/src/metadata/level.rs",
            "pub const TRASH: u64 = 3;",
            1,
        ),
        (
            "cluster/src/metadata/level.rs",
            "pub(crate) const TRASH: u64 = 3;",
            1,
        ),
        (
            "cluster/src/metadata/level.rs",
            "pub(super) const TRASH: u64 = 3;",
            0,
        ),
        (
            "cluster/src/metadata/level.rs",
            "pub const NEW: u64 = 8;",
            0,
        ),
    ] {
        assert_eq!(
            old_levels(&[File::seeded(path, code)]).len(),
            violations,
            "{code}"
        );
    }
}
