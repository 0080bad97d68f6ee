//! Links between pages lead somewhere, as do the page names in messages and comments.

use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{Event, Parser, Tag, TagEnd};

use super::source::{File, assert_none, files, root};

const INDEX: &str = "docs/README.md";

#[derive(Default)]
struct Page {
    anchors: BTreeSet<String>,
    /// Paths from the repository root, each with an optional `#anchor`.
    targets: Vec<String>,
}

fn parse(file: &File) -> Page {
    let (mut page, mut text) = (Page::default(), String::new());
    for event in Parser::new(&file.text) {
        match event {
            Event::Start(Tag::Heading { .. }) => text.clear(),
            Event::Text(part) | Event::Code(part) => text += &part,
            Event::End(TagEnd::Heading(_)) => _ = page.anchors.insert(anchor(&text)),
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                if !dest_url.contains(':') =>
            {
                page.targets.push(resolve(&file.path, &dest_url));
            }
            _ => {}
        }
    }
    page
}

/// Returns the anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || "-_".contains(c));
    anchor
}

fn resolve(from: &str, link: &str) -> String {
    if link.starts_with('#') {
        return format!("{from}{link}");
    }
    let mut segments: Vec<_> = from.split('/').collect();
    segments.pop();
    for segment in link.split('/') {
        match segment {
            ".." if segments.pop().is_some() => {}
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

/// Returns the words that name a page of the manual from the repository root.
fn mentions(file: &File) -> Vec<String> {
    let words = file
        .text
        .split(|c: char| !c.is_alphanumeric() && !"/.#-_".contains(c));
    let is_page = |word: &&str| word.starts_with("docs/") && word.contains(".md");
    let pages = words.filter(is_page).map(|word| word.trim_end_matches('.'));
    pages.map(str::to_owned).collect()
}

fn broken(files: &[File], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let markdown = files.iter().filter(|file| file.path.ends_with(".md"));
    let pages: BTreeMap<_, _> = markdown.map(|it| (it.path.as_str(), parse(it))).collect();
    let is_valid = |target: &str| match target.split_once('#') {
        Some((path, anchor)) => pages
            .get(path)
            .is_some_and(|it| it.anchors.contains(anchor)),
        None => exists(target),
    };
    let mut violations = Vec::new();
    for file in files {
        let targets = match pages.get(file.path.as_str()) {
            Some(page) => page.targets.clone(),
            // Tests also cite the documentation of other projects.
            None if file.is_test() => continue,
            None => mentions(file),
        };
        for target in targets.iter().filter(|it| !is_valid(it)) {
            violations.push(format!("{}: {target} does not exist", file.path));
        }
    }
    violations
}

#[test]
fn every_link_has_a_target() {
    let root = root();
    assert_none(broken(&files(), |path| root.join(path).exists()));
}

#[test]
fn the_index_lists_every_page() {
    let files = files();
    let index = files.iter().find(|file| file.path == INDEX);
    let listed = parse(index.expect("the index exists")).targets;
    let unlisted = files.iter().map(|file| file.path.clone()).filter(|path| {
        let is_page = path.starts_with("docs/") && path.ends_with(".md");
        is_page && path != INDEX && !listed.contains(path)
    });
    assert_none(unlisted.collect());
}

#[test]
fn missing_pages_and_anchors_are_detected() {
    let check = |path: &str, text: &str| {
        let target = File::seeded("docs/b.md", "# The `gc` rule, again");
        broken(&[target, File::seeded(path, text)], |it| it == "docs/b.md").len()
    };
    for (path, good, bad) in [
        ("docs/x/a.md", "[b](../b.md)", "[b](b.md)"),
        (
            "a.md",
            "[b](docs/b.md#the-gc-rule-again)",
            "[b](docs/b.md#gc)",
        ),
        ("a.md", "# A\n[a](#a)", "# A\n[a](#b)"),
        ("node/src/a.rs", "// See docs/b.md.", "// See docs/c.md."),
    ] {
        assert_eq!([check(path, good), check(path, bad)], [0, 1], "{bad}");
    }
}
