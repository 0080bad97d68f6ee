//! Every test is one that `make test` or a slow suite runs: it is in a test binary, and no doctest.

use super::source::{File, assert_none, files};

/// Finds the test files that no module of their test binary declares.
fn undeclared(files: &[File]) -> Vec<String> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let is_test = ["cluster/tests/", "tests/tests/"]
            .iter()
            .any(|root| file.path.starts_with(root));
        let Some((directory, name)) = file.path.rsplit_once('/') else {
            continue;
        };
        if !is_test || name.ends_with("_suites.rs") {
            continue;
        }
        let declaration = format!("mod {};", name.trim_end_matches(".rs"));
        let is_parent = |other: &&File| match other.path.strip_prefix(directory) {
            Some(rest) => rest == ".rs" || rest.ends_with("_suites.rs"),
            None => false,
        };
        let mut lines = files
            .iter()
            .filter(is_parent)
            .flat_map(|parent| parent.text.lines());
        if !lines.any(|line| line.ends_with(&declaration) && !line.starts_with("//")) {
            violations.push(format!("{}: add `{declaration}` to its parent", file.path));
        }
    }
    violations
}

/// Returns the files with a code block that rustdoc would treat as a test.
fn doctests(files: &[File]) -> Vec<String> {
    let has_doctest = |file: &&File| {
        let lines = file.text.lines().map(str::trim_start);
        let docs = lines.filter_map(|it| it.strip_prefix("///").or(it.strip_prefix("//!")));
        let fences = docs.filter_map(|it| it.trim_start().strip_prefix("```"));
        (fences.step_by(2)).any(|it| matches!(it, "" | "rust" | "no_run" | "should_panic"))
    };
    let found = files.iter().filter(|it| it.is_rust()).filter(has_doctest);
    Vec::from_iter(found.map(|it| format!("{}: doctests are not run; write a test", it.path)))
}

#[test]
fn there_are_no_doctests() {
    assert_none(doctests(&files()));
    let count = |text| doctests(&[File::seeded("a.rs", text)]).len();
    assert_eq!(count("//! ```text\n//! a\n//! ```\n"), 0);
    assert_eq!(count("/// ```\n/// a\n/// ```\n"), 1);
}

#[test]
fn every_suite_is_in_a_test_binary() {
    assert_none(undeclared(&files()));
}

#[test]
fn undeclared_suites_are_detected() {
    let found = undeclared(&[
        File::seeded("tests/tests/node_suites.rs", "mod a;\n// mod b;\n"),
        File::seeded("tests/tests/a.rs", "pub(crate) mod inner;"),
        File::seeded("tests/tests/a/inner.rs", ""),
        File::seeded("tests/tests/b.rs", ""),
    ]);
    let expected = "tests/tests/b.rs: add `mod b;` to its parent";
    assert_eq!(found, [expected]);
}
