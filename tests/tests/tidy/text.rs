//! Text that no file in the repository may contain.

use super::source::{File, assert_none, files};

/// Package registry hosts. Their standard clients need no explicit URL.
const REGISTRIES: [&str; 9] = [
    concat!("crates", ".io"),
    concat!("py", "pi.org"),
    concat!("python", "hosted.org"),
    concat!("proxy.go", "lang.org"),
    concat!("sum.go", "lang.org"),
    concat!("npm", "js.org"),
    concat!("npm", "js.com"),
    concat!("ruby", "gems.org"),
    concat!("maven", ".org"),
];

/// Machine-specific directories.
const MACHINE: [&str; 3] = [
    concat!("/wo", "rk"),
    concat!("/ro", "ot"),
    concat!("/ho", "me"),
];

fn is_generated(file: &File) -> bool {
    file.path.ends_with(".lock")
}

fn each_line(files: &[File], check: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| !is_generated(file)) {
        for (index, line) in file.text.lines().enumerate() {
            if let Some(what) = check(line) {
                violations.push(format!("{}:{}: {what}", file.path, index + 1));
            }
        }
    }
    violations
}

fn registries(files: &[File]) -> Vec<String> {
    each_line(files, |line| {
        let found = REGISTRIES.iter().find(|host| line.contains(*host));
        found.map(|host| format!("{host}: package registries are not named here"))
    })
}

/// Finds absolute paths that start with a machine-specific directory. Matches inside a longer path
/// are allowed.
fn machine_paths(files: &[File]) -> Vec<String> {
    let begins = |before: Option<char>| {
        before.is_none_or(|c| !(c.is_alphanumeric() || "._-}>)*$/]".contains(c)))
    };
    let ends =
        |after: Option<char>| after.is_none_or(|c| !(c.is_alphanumeric() || "_-.".contains(c)));
    each_line(files, |line| {
        MACHINE.iter().find_map(|directory| {
            let mut occurrences = line.match_indices(directory);
            let found = occurrences.any(|(start, found)| {
                let before = line[..start].chars().next_back();
                let after = line[start + found.len()..].chars().next();
                begins(before) && ends(after)
            });
            found.then(|| format!("{directory}: a path of one machine"))
        })
    })
}

#[test]
fn no_package_registry_is_named() {
    assert_none(registries(&files()));
}

#[test]
fn no_machine_specific_path_is_named() {
    assert_none(machine_paths(&files()));
}

#[test]
fn each_kind_of_forbidden_text_is_detected() {
    type Rule = fn(&[File]) -> Vec<String>;
    let host = format!("a {} b", REGISTRIES[0]);
    let [work, root, home] = MACHINE;
    let table: [(Rule, String, String); 4] = [
        (registries, host, "a crate of io".to_owned()),
        (
            machine_paths,
            format!("cd {work}/main"),
            "<root>/work/main".to_owned(),
        ),
        (
            machine_paths,
            format!("\"{root}/a\""),
            format!("x{root}/a <root>/a ${{r}}{root}"),
        ),
        (
            machine_paths,
            format!("{home}/somebody"),
            "$HOME/.cargo".to_owned(),
        ),
    ];
    for (rule, bad, good) in table {
        let with = |text: &str| rule(&[File::seeded("a.md", &format!("x\n{text}\n"))]);
        let violations = with(&bad);
        assert_eq!(violations.len(), 1, "{bad:?}: {violations:?}");
        assert!(violations[0].starts_with("a.md:2:"), "{violations:?}");
        assert_eq!(with(&good), [""; 0], "{good:?}");
    }
}
