//! A public `async fn` is boxed. Otherwise each crate that awaits it would compile it again.

use super::source::{File, assert_none, files, tokens};

/// Returns whether a function may stay unboxed, given its tokens from its name to its body.
fn is_exempt(signature: &[&str]) -> bool {
    // A generic function is compiled by its caller in any case.
    let is_generic =
        signature.contains(&"impl") || matches!(signature, [_, "<", first, ..] if *first != "'");
    // A boxed future would own only the fields that it uses, and the others would be dropped early.
    let takes_self = matches!(
        signature,
        [_, "(", "self", ..] | [_, "(", "mut", "self", ..]
    );
    is_generic || takes_self
}

fn unboxed(files: &[File]) -> Vec<String> {
    let mut violations = Vec::new();
    let is_product =
        |file: &&File| file.feature_crate().is_some() || file.path.starts_with("cluster/");
    for file in files
        .iter()
        .filter(|file| file.is_rust())
        .filter(is_product)
    {
        let code = file.production();
        for (start, keywords) in code.match_indices("pub async fn ") {
            let signature = code[start + keywords.len()..].split('{').next();
            let signature = tokens(signature.unwrap_or_default());
            let previous = code[..start].trim_end().lines().last().unwrap_or_default();
            if !previous.contains("#[boxed") && !is_exempt(&signature) {
                violations.push(format!(
                    "{}: add `#[boxed]` to `{}`",
                    file.path, signature[0]
                ));
            }
        }
    }
    violations
}

#[test]
fn public_futures_are_boxed() {
    assert_none(unboxed(&files()));
}

#[test]
fn unboxed_futures_are_detected() {
    for (code, violations) in [
        ("pub async fn f(&self) {}", 1),
        ("pub async fn f<'a>(a: &'a u8) {}", 1),
        ("#[boxed]\nfn g() {}\npub async fn f() {}", 1),
        ("#[boxed]\n    pub async fn f(&self) {}", 0),
        ("#[boxed(?Send)]\npub async fn f() {}", 0),
        ("pub(crate) async fn f() {}", 0),
        ("pub async fn f<T>(a: T) {}", 0),
        ("pub async fn f(a: impl Fn()) {}", 0),
        ("pub async fn f(\n    mut self,\n) {}", 0),
    ] {
        let found = unboxed(&[File::seeded("node/a/src/lib.rs", code)]);
        assert_eq!(found.len(), violations, "{code}");
    }
}
