//! A crate in `node` exports only what another crate uses.
//!
//! The compiler reports no `pub` item as dead code. This rule requires `pub(crate)` for the functions,
//! constants and fields that no other crate names, so that the compiler checks those. It compares
//! names only, and so misses an item that shares its name with a used one. A field that
//! another crate fills only with `..` must be named there.

use std::collections::{BTreeSet, HashMap};

use super::source::{File, assert_none, files, tokens};

/// How often each crate names each identifier. The black-box tests do not count.
type Mentions<'a> = HashMap<String, HashMap<&'a str, usize>>;

fn mentions(files: &[File]) -> Mentions<'_> {
    let mut mentions = Mentions::new();
    for file in files {
        let is_program =
            file.path.starts_with("tests/fuzz/") || file.path.starts_with("tests/bench/");
        let Some(user) = file.feature_crate().or(is_program.then_some("tests")) else {
            continue;
        };
        // Templates and format strings name items too.
        if file.is_rust() || file.path.ends_with(".html") {
            let lines = file
                .text
                .lines()
                .filter(|line| !line.trim_start().starts_with("//"));
            for token in lines.flat_map(tokens) {
                *mentions
                    .entry(token.to_owned())
                    .or_default()
                    .entry(user)
                    .or_default() += 1;
            }
        }
    }
    mentions
}

/// A `pub` item, by its name.
enum Export<'a> {
    Value(&'a str),
    /// Another crate can use a type through a signature, without naming it.
    Type(&'a str),
}

fn export(line: &str) -> Option<Export<'_>> {
    match tokens(line)[..] {
        ["pub", "async" | "const", "fn", name, ..]
        | ["pub", "fn" | "const" | "static", name, ..]
        | ["pub", name, ":", ..] => Some(Export::Value(name)),
        ["pub", "struct" | "enum" | "trait" | "type", name, ..] => Some(Export::Type(name)),
        _ => None,
    }
}

fn unused(files: &[File]) -> Vec<String> {
    let mentions = mentions(files);
    let mut violations = BTreeSet::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let Some(owner) = file.feature_crate() else {
            continue;
        };
        for (index, line) in file.production().lines().enumerate() {
            let name = match export(line) {
                // A macro's parameter.
                Some(Export::Value("$") | Export::Type("$")) => continue,
                Some(Export::Value(name)) if mentions[name].keys().eq([&owner]) => name,
                Some(Export::Type(name)) if mentions[name].values().eq([&1]) => name,
                _ => continue,
            };
            violations.insert(format!(
                "{}:{}: no other crate uses `{name}`; make it `pub(crate)`",
                file.path,
                index + 1
            ));
        }
    }
    Vec::from_iter(violations)
}

#[test]
fn every_export_is_used_by_another_crate() {
    assert_none(unused(&files()));
}

#[test]
fn unused_exports_are_detected() {
    let library = "pub struct Used {\n    pub read: u8,\n    pub unread: u8,\n}\npub enum Unused {}\n\
                   pub async fn called() -> Used { uncalled() }\npub const fn uncalled() {}\n\
                   pub(crate) fn private() {}\n";
    let found = unused(&[
        File::seeded("node/a/src/lib.rs", library),
        File::seeded("node/b/src/lib.rs", "// uncalled\nfn f() { a::called() }"),
        File::seeded("node/b/templates/page.html", "{{ used.read }}"),
        File::seeded("tests/tests/a.rs", "unread"),
    ]);
    let names = Vec::from_iter(found.iter().filter_map(|line| line.split('`').nth(1)));
    assert_eq!(names, ["unread", "Unused", "uncalled"]);
}
