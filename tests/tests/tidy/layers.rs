//! The top-level modules of `node` form no import cycle and never import from a higher layer.
//!
//! `node/src/lib.rs` assigns each module to a layer by declaring it under a `// Layer` comment.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{File, assert_none, files};

/// From highest to lowest.
const LAYERS: [&str; 8] = [
    "Entry", "Process", "Adapters", "Features", "Core", "Guards", "Base", "Settings",
];

/// For each pair of importing and imported module, one file that contains such an import.
type Imports<'a> = BTreeMap<(&'a str, &'a str), &'a str>;

/// Maps each production module to its index in `LAYERS`, if it is declared in a layer.
fn modules(lib: &File) -> BTreeMap<String, Option<usize>> {
    let (mut modules, mut layer) = (BTreeMap::new(), None);
    for (line, code) in lib.text.lines().zip(lib.production().lines()) {
        let heading = line.strip_prefix("// ");
        if let Some(index) = LAYERS.iter().position(|name| Some(*name) == heading) {
            layer = Some(index);
        } else if line.is_empty() {
            layer = None;
        } else if let [.., "mod", name, ";"] = tokens(code)[..] {
            modules.insert(name.to_owned(), layer);
        }
    }
    modules.remove("compat");
    modules
}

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

/// Returns the names that code `depth` modules below the crate root imports from that root.
fn root_names(code: &str, depth: usize) -> Vec<&str> {
    let tokens = tokens(code);
    let roots = [vec!["crate", ":", ":"], ["super", ":", ":"].repeat(depth)];
    let mut names = Vec::new();
    for start in 0..tokens.len() {
        let rest = &tokens[start..];
        match roots.iter().find_map(|root| rest.strip_prefix(&root[..])) {
            Some(group @ ["{", ..]) => names.extend(first_segments(group)),
            Some([name, ..]) => names.push(*name),
            _ => {}
        }
    }
    names
}

/// Returns `a` and `d` for tokens that start with `{a::{b, c}, d}`.
fn first_segments<'a>(group: &[&'a str]) -> Vec<&'a str> {
    let (mut names, mut nesting) = (Vec::new(), 0);
    for pair in group.windows(2) {
        nesting += i32::from(pair[0] == "{") - i32::from(pair[0] == "}");
        match (nesting, pair[0]) {
            (0, _) => break,
            (1, "{" | ",") => names.push(pair[1]),
            _ => {}
        }
    }
    names
}

fn reaches(imports: &Imports<'_>, start: &str, goal: &str) -> bool {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(module) = pending.pop() {
        if seen.insert(module) {
            let edges = imports.keys().filter(|(from, _)| *from == module);
            pending.extend(edges.map(|(_, to)| *to));
        }
    }
    seen.contains(goal)
}

fn violations(files: &[File]) -> Vec<String> {
    let lib = files.iter().find(|file| file.path == "node/src/lib.rs");
    let modules = modules(lib.expect("node/src/lib.rs exists"));
    assert!(!modules.is_empty(), "node/src/lib.rs declares no modules");
    let mut violations: Vec<_> = modules
        .iter()
        .filter(|(_, layer)| layer.is_none())
        .map(|(name, _)| format!("node/src/lib.rs: {name} is not in a layer"))
        .collect();
    let layer = |name: &str| {
        let (name, layer) = modules.get_key_value(name)?;
        Some((name.as_str(), (*layer)?))
    };

    // A cycle that spans layers contains an upward import, which is reported on its own.
    let mut within_layers = Imports::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let path = &file.path;
        let Some(relative) = path.strip_prefix("node/src/") else {
            continue;
        };
        let segments: Vec<_> = relative.trim_end_matches(".rs").split('/').collect();
        let Some((from, from_layer)) = layer(segments[0]) else {
            continue;
        };
        let code = file.production();
        let names = BTreeSet::from_iter(root_names(&code, segments.len()));
        for (to, to_layer) in names.into_iter().filter_map(layer) {
            if to_layer < from_layer {
                violations.push(format!("{path}: imports {to} from a higher layer"));
            } else if to_layer == from_layer && to != from {
                within_layers.insert((from, to), path);
            }
        }
    }
    for ((from, to), path) in &within_layers {
        if reaches(&within_layers, to, from) {
            violations.push(format!("{path}: importing {to} forms a cycle"));
        }
    }
    violations
}

#[test]
fn node_modules_are_layered_and_acyclic() {
    assert_none(violations(&files()));
}

#[test]
fn gc_workers_do_not_import_each_other() {
    let (files, workers) = (files(), ["scanner", "deleter", "sweeper"]);
    for worker in workers {
        let path = format!("node/src/gc/{worker}.rs");
        let file = files.iter().find(|file| file.path == path);
        let code = file.expect("the worker's module exists").production();
        let mut imported = tokens(&code);
        // `Pass` contains all three workers.
        imported.retain(|name| *name == "Pass" || *name != worker && workers.contains(name));
        assert!(imported.is_empty(), "{path} imports {imported:?}");
    }
}

fn check(sources: &[(&str, &str)]) -> Vec<String> {
    let lib = "// Entry\npub mod cli;\n\n// Base\nmod a;\nmod b;\nmod c;\n\n\
               mod compat;\n#[cfg(test)]\nmod testing;\n";
    let files: Vec<_> = sources
        .iter()
        .chain(&[("lib.rs", lib)])
        .map(|(path, text)| File::seeded(&format!("node/src/{path}"), text))
        .collect();
    violations(&files)
}

#[test]
fn upward_imports_are_detected() {
    for code in [
        "use crate::cli::Options;",
        "fn f() { crate::cli::run() }",
        "use crate::{\n    b::{X, Y},\n    cli,\n};",
        "use super::super::cli;",
    ] {
        let expected = "node/src/a/x.rs: imports cli from a higher layer";
        assert_eq!(check(&[("a/x.rs", code)]), [expected], "{code}");
    }
}

#[test]
fn downward_imports_tests_and_reexports_are_allowed() {
    assert_none(check(&[
        ("cli.rs", "use crate::a;"),
        ("a.rs", "use crate::{a::X, b::{Y, cli}}; // crate::cli"),
        ("a/x.rs", "use super::cli; pub use crate::compat::Old;"),
        ("a/tests.rs", "use crate::cli;"),
        ("b.rs", "#[cfg(test)]\nuse crate::cli;"),
        ("compat.rs", "pub use crate::cli;"),
        ("testing.rs", "use crate::cli;"),
    ]));
}

#[test]
fn indirect_cycles_are_detected() {
    let cycle = [
        ("a.rs", "use crate::b;"),
        ("b.rs", "use crate::c;"),
        ("c.rs", "use crate::a;"),
    ];
    assert_none(check(&cycle[..2]));
    assert_eq!(check(&cycle).len(), 3);
}

#[test]
fn modules_outside_a_layer_are_detected() {
    let found = check(&[("lib.rs", "// Base\nmod a;\n\nmod stray;\n")]);
    assert_eq!(found, ["node/src/lib.rs: stray is not in a layer"]);
}
