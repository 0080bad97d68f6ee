//! Names that production code must not use: impure operations in `apply`, and unbounded queues.

use super::source::{File, assert_none, files, lines_with, tokens};

/// Returns whether a path is `base.rs` or is under the directory `base/`.
fn is_in_module(path: &str, base: &str) -> bool {
    let rest = path.strip_prefix(base);
    rest.is_some_and(|rest| rest == ".rs" || rest.starts_with('/'))
}

/// Words that the code under a path must not use, and the reason.
struct Ban {
    base: &'static str,
    words: &'static [&'static str],
    reason: &'static str,
}

const BANS: [Ban; 2] = [
    Ban {
        base: "cluster/src/metadata",
        words: &[
            "SystemTime",
            "Instant",
            "std::time",
            "HashMap",
            "HashSet",
            "RandomState",
            "rand",
            "random",
            "Uuid",
            "async",
            "await",
            "std::fs",
            "std::env",
            "std::io",
            "std::net",
            "std::process",
            "std::thread",
            "tokio",
            "rustix",
            "tracing",
            "println",
        ],
        reason: "`apply` is a pure function: no clock, randomness, I/O, await or hash order",
    },
    Ban {
        base: "proto/src",
        words: &[
            "SystemTime",
            "Instant",
            "std::fs",
            "std::env",
            "std::io",
            "std::net",
            "std::process",
            "std::thread",
            "async",
            "tokio",
            "println",
        ],
        reason: "`proto` does no I/O and reads no clock",
    },
];

fn bans(files: &[File]) -> Vec<String> {
    let mut violations = Vec::new();
    for ban in &BANS {
        let below: Vec<_> = files
            .iter()
            .filter(|file| file.is_rust() && is_in_module(&file.path, ban.base))
            .collect();
        if below.is_empty() {
            violations.push(format!("no source files in {}", ban.base));
        }
        for file in below {
            let code = file.production();
            for word in ban.words {
                for line in lines_with(&code, word) {
                    let (path, reason) = (&file.path, ban.reason);
                    violations.push(format!("{path}:{line}: {word}: {reason}"));
                }
            }
        }
    }
    violations
}

/// Finds unbounded queues anywhere in production code.
fn queues(files: &[File]) -> Vec<String> {
    const WORDS: [&str; 4] = [
        "unbounded_channel",
        "unbounded",
        "std::sync::mpsc::channel",
        "UnboundedSender",
    ];
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let code = file.production();
        for word in WORDS {
            for line in lines_with(&code, word) {
                let path = &file.path;
                violations.push(format!("{path}:{line}: {word}: queues must be bounded"));
            }
        }
    }
    violations
}

#[test]
fn apply_is_pure_and_proto_does_no_io() {
    assert_none(bans(&files()));
}

#[test]
fn every_queue_has_a_bound() {
    assert_none(queues(&files()));
}

#[test]
fn forbidden_names_are_detected_in_production_code_only() {
    for (path, code) in [
        ("cluster/src/metadata/tag.rs", "SystemTime::now();"),
        ("cluster/src/metadata.rs", "use std::collections::HashMap;"),
        ("proto/src/digest.rs", "std::fs::read(path);"),
        ("node/src/actor.rs", "mpsc::unbounded_channel();"),
    ] {
        let text = format!("// {code}\n{code}\n#[cfg(test)]\nmod tests {{ {code} }}\n");
        let files = [
            File::seeded(path, &text),
            File::seeded("cluster/src/metadata/other.rs", ""),
            File::seeded("proto/src/other.rs", ""),
        ];
        let found = [bans(&files), queues(&files)].concat();
        assert_eq!(found.len(), 1, "{code}: {found:?}");
        assert!(found[0].starts_with(&format!("{path}:2:")), "{found:?}");
    }
}

#[test]
fn moved_directories_are_detected() {
    assert_eq!(bans(&[]).len(), BANS.len());
}

#[test]
fn gc_workers_do_not_import_each_other() {
    let (files, workers) = (files(), ["scanner", "deleter", "sweeper"]);
    for worker in workers {
        let path = format!("node/maintenance/src/gc/{worker}.rs");
        let file = files.iter().find(|file| file.path == path);
        let code = file.expect("the worker's module exists").production();
        let mut imported = tokens(&code);
        // `Pass` contains all three workers.
        imported.retain(|name| *name == "Pass" || *name != worker && workers.contains(name));
        assert!(imported.is_empty(), "{path} imports {imported:?}");
    }
}
