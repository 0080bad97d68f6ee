//! Lists the project's files, and strips comments and strings from Rust code.
//!
//! This is not a parser. It recognizes just enough of Rust's tokens to distinguish code from text,
//! and test code from production code.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A file in the repository.
#[derive(Debug, Clone)]
pub(super) struct File {
    /// The path relative to the repository root, with `/` separators.
    pub(super) path: String,
    /// The file's content.
    pub(super) text: String,
}

/// Returns the repository root.
pub(super) fn root() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let found = git(&package, &["rev-parse", "--show-toplevel"]);
    PathBuf::from(found.trim_end())
}

/// Returns every text file that is tracked, or is untracked but not ignored.
pub(super) fn files() -> Vec<File> {
    let root = root();
    let arguments = [
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ];
    let listed = git(&root, &arguments);
    let mut paths: Vec<_> = listed.split('\0').filter(|path| !path.is_empty()).collect();
    paths.sort_unstable();
    paths.dedup();
    let read = |path: &str| {
        // Skip binary files, and tracked files whose deletion is not committed yet.
        let text = String::from_utf8(fs::read(root.join(path)).ok()?).ok()?;
        let path = path.to_owned();
        Some(File { path, text })
    };
    let files: Vec<_> = paths.into_iter().filter_map(read).collect();
    assert!(files.len() > 100, "only {} files were found", files.len());
    files
}

fn git(directory: &Path, arguments: &[&str]) -> String {
    let output = Command::new("git")
        .arg("-C")
        .arg(directory)
        .args(arguments)
        .output();
    let output = output.expect("git is there: `deploy/setup test` installs it");
    assert!(output.status.success(), "git {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).expect("paths are text")
}

/// Panics with all violations, if there are any.
#[track_caller]
pub(super) fn assert_none(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

impl File {
    /// Creates an in-memory file for testing a rule.
    #[cfg(test)]
    pub(super) fn seeded(path: &str, text: &str) -> Self {
        let (path, text) = (path.to_owned(), text.to_owned());
        Self { path, text }
    }

    pub(super) fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Returns the name of the directory in `node` that contains the file.
    pub(super) fn feature_crate(&self) -> Option<&str> {
        Some(self.path.strip_prefix("node/")?.split_once('/')?.0)
    }

    /// Returns whether the file contains only test code, judging by its path.
    pub(super) fn is_test(&self) -> bool {
        let path = &self.path;
        path.starts_with("tests/")
            || path.contains("/tests/")
            || path.ends_with("/tests.rs")
            || path.ends_with("/fuzzing.rs")
            || path.contains("/testing")
            || path.contains("/contract/")
            || path.ends_with("/contract.rs")
    }

    /// Returns the text with comments and literals blanked out. Every token keeps its position.
    pub(super) fn code(&self) -> String {
        Scan::of(&self.text).code
    }

    /// Returns the code without test-only items.
    pub(super) fn production(&self) -> String {
        if self.is_test() {
            return String::new();
        }
        without_tests(&self.code())
    }
}

/// Splits code into identifiers and single punctuation characters.
pub(super) fn tokens(code: &str) -> Vec<&str> {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    code.split_inclusive(is_separator)
        .flat_map(|part| {
            let word = part.trim_end_matches(is_separator);
            [word, part[word.len()..].trim()]
        })
        .filter(|token| !token.is_empty())
        .collect()
}

/// Returns the numbers of the lines in which `word` occurs as a whole word.
pub(super) fn lines_with(code: &str, word: &str) -> Vec<usize> {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    let has_word = |line: &str| {
        line.match_indices(word).any(|(start, found)| {
            let before = line[..start].chars().next_back();
            let after = line[start + found.len()..].chars().next();
            let begins = word.starts_with(is_part) && before.is_some_and(is_part);
            let continues = word.ends_with(is_part) && after.is_some_and(is_part);
            !begins && !continues
        })
    };
    let lines = code.lines().enumerate();
    lines
        .filter(|(_, line)| has_word(line))
        .map(|(index, _)| index + 1)
        .collect()
}

struct Scan {
    code: String,
}

impl Scan {
    fn of(text: &str) -> Self {
        let characters: Vec<char> = text.chars().collect();
        let mut scan = Self {
            code: String::with_capacity(text.len()),
        };
        let mut at = 0;
        while at < characters.len() {
            let end = match scan.token(&characters[at..]) {
                Token::Code => {
                    scan.code.push(characters[at]);
                    at += 1;
                    continue;
                }
                Token::Blank(length) => (at + length).min(characters.len()),
            };
            for character in &characters[at..end] {
                scan.code.push(if *character == '\n' { '\n' } else { ' ' });
            }
            at = end;
        }
        scan
    }

    /// Classifies the token at the start of `rest`.
    fn token(&self, rest: &[char]) -> Token {
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        match rest {
            ['/', '/', ..] => Token::Blank(find(rest, &['\n']).unwrap_or(rest.len())),
            ['/', '*', ..] => Token::Blank(block_comment(rest)),
            ['"', ..] => string(rest, 1),
            ['\'', '\\', _, tail @ ..] => {
                Token::Blank(3 + find(tail, &['\'']).unwrap_or(tail.len()) + 1)
            }
            ['\'', _, '\'', ..] => Token::Blank(3),
            ['r' | 'b' | 'c', ..] if !self.code.ends_with(is_word) => prefixed(rest),
            _ => Token::Code,
        }
    }
}

enum Token {
    Code,
    Blank(usize),
}

fn find(haystack: &[char], needle: &[char]) -> Option<usize> {
    haystack
        .windows(needle.len())
        .position(|window| window == needle)
}

fn block_comment(rest: &[char]) -> usize {
    let (mut depth, mut at) = (0, 0);
    while at < rest.len() {
        match rest[at..] {
            ['/', '*', ..] => (depth, at) = (depth + 1, at + 2),
            ['*', '/', ..] => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
        if depth == 0 {
            break;
        }
    }
    at
}

/// Scans a string with escapes whose content starts at `open`.
fn string(rest: &[char], open: usize) -> Token {
    let mut at = open;
    while at < rest.len() {
        match rest[at] {
            '\\' => at += 2,
            '"' => break,
            _ => at += 1,
        }
    }
    let length = at + 1;
    Token::Blank(length)
}

/// Scans a prefixed string such as `b"`, `c"`, `r"` or `br#"`, or an identifier that only starts
/// like one.
fn prefixed(rest: &[char]) -> Token {
    let letters = rest
        .iter()
        .take_while(|c| matches!(c, 'r' | 'b' | 'c'))
        .count();
    let hashes = rest[letters..].iter().take_while(|c| **c == '#').count();
    let open = letters + hashes + 1;
    if letters > 2 || rest.get(open - 1) != Some(&'"') {
        return Token::Code;
    }
    if rest[letters - 1] != 'r' {
        return if hashes == 0 {
            string(rest, open)
        } else {
            Token::Code
        };
    }
    let end: Vec<char> = std::iter::once('"')
        .chain(std::iter::repeat_n('#', hashes))
        .collect();
    let inner = find(&rest[open..], &end).unwrap_or(rest.len() - open);
    let length = open + inner + end.len();
    Token::Blank(length)
}

/// Blanks every item marked `#[cfg(test)]`, up to its semicolon or closing brace.
fn without_tests(code: &str) -> String {
    const MARK: &str = "#[cfg(test)]";
    let mut rest = code;
    let mut kept = String::with_capacity(code.len());
    while let Some(start) = rest.find(MARK) {
        kept.push_str(&rest[..start]);
        let item = &rest[start..];
        let end = item_end(&item[MARK.len()..]) + MARK.len();
        kept.extend(item[..end].chars().filter(|c| *c == '\n'));
        rest = &item[end..];
    }
    kept + rest
}

fn item_end(code: &str) -> usize {
    let mut depth = 0;
    for (at, character) in code.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 1 => return at + 1,
            '}' => depth -= 1,
            ';' if depth == 0 => return at + 1,
            _ => {}
        }
    }
    code.len()
}

#[test]
fn comments_and_strings_are_not_code() {
    let text = r##"let a = "x // y \" z"; // word
/* word /* word */ word */ let b = 'w'; let c: &'static str = r#"word "quoted""#;
let d = b"word"; let e = '\''; let word_like = 1; for_r"word""##;
    let scan = Scan::of(text);
    assert_eq!(scan.code.lines().count(), text.lines().count());
    assert!(lines_with(&scan.code, "word").is_empty(), "{}", scan.code);
    assert_eq!(lines_with(&scan.code, "static"), [2]);
    assert_eq!(lines_with(&scan.code, "word_like"), [3]);
}

#[test]
fn test_items_are_not_production_code() {
    let text = "use a;\n#[cfg(test)]\nmod tests {\n    fn f() { \"x\" }\n}\nfn g() { \"y\" }\n\
                #[cfg(test)]\nmod more;\nfn h() {}\n";
    let file = File::seeded("node/src/a.rs", text);
    let production = file.production();
    assert_eq!(production.lines().count(), text.lines().count());
    for (word, expected) in [
        ("f", vec![]),
        ("g", vec![6]),
        ("more", vec![]),
        ("h", vec![9]),
    ] {
        assert_eq!(lines_with(&production, word), expected, "{word}");
    }
    assert!(
        File::seeded("node/src/config/tests.rs", text)
            .production()
            .is_empty()
    );
}

#[test]
fn only_whole_words_match() {
    let code = "rand\nrandom\noperand\nrand::x\na.await;\nawaiting\n";
    assert_eq!(lines_with(code, "rand"), [1, 4]);
    assert_eq!(lines_with(code, "await"), [5]);
    assert_eq!(lines_with(code, "rand::"), [4]);
}

#[test]
fn files_of_the_project_are_found() {
    let files = files();
    for path in ["Cargo.toml", "tests/tests/tidy.rs", "proto/src/lib.rs"] {
        assert!(
            files.iter().any(|file| file.path == path),
            "{path} was not found"
        );
    }
    assert!(!files.iter().any(|file| file.path.starts_with("target/")));
}
