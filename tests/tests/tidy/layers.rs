//! The layers of `node` import only from lower layers, and the modules of a layer form no cycle.
//!
//! A layer is a top-level module. Its features are the modules directly in it.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_tests::release::FLOOR;

use super::source::{File, assert_none, files};

/// From highest to lowest.
const LAYERS: [&str; 13] = [
    "cli",
    "client",
    "server",
    "http",
    "admin",
    "manage",
    "supply_chain",
    "maintenance",
    "exchange",
    "content",
    "auth",
    "base",
    "config",
];

/// The layers that group several features. Each of the others is one feature.
const GROUPS: [&str; 7] = [
    "client",
    "manage",
    "supply_chain",
    "maintenance",
    "exchange",
    "content",
    "base",
];

/// The top-level modules that are not layers.
const EXEMPT: [&str; 3] = ["among", "fuzzing", "testing"];

/// For each pair of importing and imported module, one file that contains such an import.
type Imports<'a> = BTreeMap<(String, String), &'a str>;

/// Splits code into identifiers and single punctuation characters.
fn tokens(code: &str) -> Vec<&str> {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    code.split_inclusive(is_separator)
        .flat_map(|part| {
            let word = part.trim_end_matches(is_separator);
            [word, part[word.len()..].trim()]
        })
        .filter(|token| !token.is_empty())
        .collect()
}

/// Returns the paths that the code of `module` names through `crate` or `super`, from the root.
fn paths<'a>(code: &'a str, module: &[&'a str]) -> Vec<Vec<&'a str>> {
    let (tokens, mut paths) = (tokens(code), Vec::new());
    let mut rest = &tokens[..];
    while !rest.is_empty() {
        rest = match rest {
            ["crate" | "super", ":", ":", ..] => expand(rest, module.to_vec(), &mut paths),
            _ => &rest[1..],
        };
    }
    paths
}

/// Adds each path of a tree such as `a::{b::c, d}` to `paths`, and returns the tokens after it.
fn expand<'a, 'b>(
    mut rest: &'b [&'a str],
    mut path: Vec<&'a str>,
    paths: &mut Vec<Vec<&'a str>>,
) -> &'b [&'a str] {
    while let [segment, after @ ..] = rest {
        rest = after;
        match *segment {
            "{" => {
                while !matches!(rest, [] | ["}", ..]) {
                    rest = match rest {
                        ["as", _, after @ ..] | [",", after @ ..] => after,
                        _ => expand(rest, path.clone(), paths),
                    };
                }
                return rest.get(1..).unwrap_or_default();
            }
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" => {}
            name => path.push(name),
        }
        match rest {
            [":", ":", after @ ..] => rest = after,
            _ => break,
        }
    }
    paths.push(path);
    rest
}

fn reaches(imports: &Imports<'_>, start: &str, goal: &str) -> bool {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(module) = pending.pop() {
        if seen.insert(module) {
            let edges = imports.keys().filter(|(from, _)| from == module);
            pending.extend(edges.map(|(_, to)| to.as_str()));
        }
    }
    seen.contains(goal)
}

fn violations(files: &[File]) -> Vec<String> {
    let rank = |name: &str| LAYERS.iter().position(|layer| *layer == name);
    let mut violations = BTreeSet::new();
    // A cycle that spans layers contains an upward import, which is reported on its own.
    let mut within_layers = Imports::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let path = &file.path;
        let Some(relative) = path.strip_prefix("node/src/") else {
            continue;
        };
        let module: Vec<_> = relative.trim_end_matches(".rs").split('/').collect();
        let Some(own) = rank(module[0]) else {
            if !EXEMPT.contains(&module[0]) && !["lib", "main"].contains(&module[0]) {
                violations.insert(format!("{path}: {} is not in a layer", module[0]));
            }
            continue;
        };
        let text = (file.text).replace("#[cfg(any(test, fuzzing))]", "#[cfg(test)]");
        for imported in paths(&File::seeded(path, &text).production(), &module) {
            let layer = imported.first().copied().unwrap_or("crate");
            match (rank(layer), &module[..], &imported[..]) {
                (None, ..) if EXEMPT.contains(&layer) => {}
                (None, ..) => {
                    violations.insert(format!("{path}: imports {layer} without its layer"));
                }
                (Some(other), ..) if other < own => {
                    violations.insert(format!("{path}: imports {layer} from a higher layer"));
                }
                (Some(other), [_, from, ..], [_, to, ..])
                    if other == own && from != to && GROUPS.contains(&layer) =>
                {
                    let edge = (format!("{layer}::{from}"), format!("{layer}::{to}"));
                    within_layers.insert(edge, path);
                }
                _ => {}
            }
        }
    }
    for ((from, to), path) in &within_layers {
        if reaches(&within_layers, to, from) {
            violations.insert(format!("{path}: importing {to} forms a cycle"));
        }
    }
    Vec::from_iter(violations)
}

#[test]
fn node_modules_are_layered_and_acyclic() {
    assert_none(violations(&files()));
}

#[test]
fn layers_have_an_opening_comment_and_are_listed_in_order() {
    let files = files();
    let text = |path: &str| &files.iter().find(|it| it.path == path).expect(path).text;
    for layer in LAYERS {
        assert!(text(&format!("node/src/{layer}.rs")).starts_with("//! "));
    }
    let declared = tokens(text("node/src/lib.rs"));
    let declared = declared.windows(2).filter(|it| it[0] == "mod");
    let declared: Vec<_> = declared.map(|it| it[1]).collect();
    assert_eq!(declared, [&LAYERS[..], &EXEMPT].concat());
    let rows = text("ARCHITECTURE.md").lines();
    let mapped = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let mapped: Vec<_> = mapped.filter(|it| LAYERS.contains(it)).collect();
    assert_eq!(mapped, LAYERS);
}

#[test]
fn gc_workers_do_not_import_each_other() {
    let (files, workers) = (files(), ["scanner", "deleter", "sweeper"]);
    for worker in workers {
        let path = format!("node/src/maintenance/gc/{worker}.rs");
        let file = files.iter().find(|file| file.path == path);
        let code = file.expect("the worker's module exists").production();
        let mut imported = tokens(&code);
        // `Pass` contains all three workers.
        imported.retain(|name| *name == "Pass" || *name != worker && workers.contains(name));
        assert!(imported.is_empty(), "{path} imports {imported:?}");
    }
}

#[test]
fn feature_levels_are_in_one_module_that_imports_nothing() {
    let mut violations = Vec::new();
    for file in files() {
        let Some(name) = file.path.strip_prefix("cluster/src/metadata/") else {
            continue;
        };
        let forbidden: &[&str] = match name {
            "level.rs" | "moment.rs" => &["super::", "crate::"],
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
        ("node/src/a.rs", "if metadata.feature_level()? < 3 {", 1),
        (
            "node/src/a.rs",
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

fn check(sources: &[(&str, &str)]) -> Vec<String> {
    let files: Vec<_> = sources
        .iter()
        .map(|(path, text)| File::seeded(&format!("node/src/{path}"), text))
        .collect();
    violations(&files)
}

#[test]
fn upward_imports_are_detected() {
    for code in [
        "use crate::cli::Options;",
        "fn f() { crate::cli::run() }",
        "use crate::{\n    config::{X as Z, Y},\n    cli,\n};",
        "use super::super::cli;",
    ] {
        let expected = "node/src/base/a.rs: imports cli from a higher layer";
        assert_eq!(check(&[("base/a.rs", code)]), [expected], "{code}");
    }
}

#[test]
fn imports_without_a_layer_are_detected() {
    let expected = "node/src/base/a.rs: imports gc without its layer";
    assert_eq!(check(&[("base/a.rs", "use crate::gc::Pass;")]), [expected]);
}

#[test]
fn downward_imports_and_tests_are_allowed() {
    assert_none(check(&[
        ("cli.rs", "use crate::base;"),
        (
            "base/a.rs",
            "use crate::base::{a::X, b::{Y, cli}}; // crate::cli",
        ),
        ("base/a/x.rs", "use super::cli;"),
        ("base/a/tests.rs", "use crate::cli;"),
        ("base/b.rs", "#[cfg(test)]\nuse crate::cli;"),
        ("testing.rs", "use crate::cli;"),
    ]));
}

#[test]
fn indirect_cycles_are_detected() {
    let cycle = [
        ("base/a.rs", "use crate::base::b;"),
        ("base/b.rs", "use super::c::X;"),
        ("base/c/x.rs", "use crate::{base::{a::{self, Y}}, config};"),
    ];
    assert_none(check(&cycle[..2]));
    assert_eq!(check(&cycle).len(), 3);
}

#[test]
fn modules_outside_a_layer_are_detected() {
    let found = check(&[("stray.rs", "")]);
    assert_eq!(found, ["node/src/stray.rs: stray is not in a layer"]);
}
