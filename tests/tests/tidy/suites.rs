//! Every test is one that `make test` or a slow suite runs: it is in a test binary, and no doctest.

use super::source::{File, assert_none, files};

fn undeclared(files: &[File]) -> Vec<String> {
    let mut violations = Vec::new();
    for directory in ["cluster/tests/", "tests/tests/"] {
        let (roots, suites): (Vec<_>, Vec<_>) = files
            .iter()
            .filter_map(|it| Some((it.path.strip_prefix(directory)?.strip_suffix(".rs")?, it)))
            .filter(|(name, _)| !name.contains('/'))
            .partition(|(name, _)| name.ends_with("_suites"));
        for (name, File { path, .. }) in suites {
            let declaration = format!("mod {name};");
            let mut lines = roots.iter().flat_map(|(_, root)| root.text.lines());
            if !lines.any(|line| line == declaration) {
                violations.push(format!("{path}: declare it in {directory}*_suites.rs"));
            }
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
        File::seeded("tests/tests/a.rs", ""),
        File::seeded("tests/tests/a/inner.rs", ""),
        File::seeded("tests/tests/b.rs", ""),
    ]);
    let expected = "tests/tests/b.rs: declare it in tests/tests/*_suites.rs";
    assert_eq!(found, [expected]);
}
