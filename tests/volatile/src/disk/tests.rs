//! Tests which changes survive a power failure, without mounting a file system.

use super::*;

fn name(text: &str) -> &OsStr {
    OsStr::new(text)
}

impl Disk {
    fn new_file(&mut self, parent: Inode, text: &str, bytes: &[u8]) -> Inode {
        let content = Content::File(File::default());
        let number = self.create(parent, name(text), content, 0o644, (0, 0));
        let number = number.unwrap();
        self.file_mut(number).unwrap().write(0, bytes);
        number
    }

    fn new_directory(&mut self, parent: Inode, text: &str) -> Inode {
        let content = Content::Directory(Directory::default());
        let number = self.create(parent, name(text), content, 0o755, (0, 0));
        number.unwrap()
    }

    /// Returns every path with its content. Directories end with `/`.
    fn tree(&self) -> String {
        let mut lines = Vec::new();
        let mut left = vec![(ROOT, String::new())];
        while let Some((parent, path)) = left.pop() {
            for (name, number) in self.directory(parent).unwrap().names() {
                let path = format!("{path}{}", name.to_string_lossy());
                match &self.node(number).unwrap().content {
                    Content::File(file) => {
                        let text = String::from_utf8_lossy(file.read(0, usize::MAX));
                        lines.push(format!("{path}={text}"));
                    }
                    Content::Directory(_) => {
                        lines.push(format!("{path}/"));
                        left.push((number, format!("{path}/")));
                    }
                }
            }
        }
        lines.sort();
        lines.join(" ")
    }

    fn after_loss(&mut self) -> String {
        self.lose_power(Loss::Everything);
        self.tree()
    }
}

#[test]
fn directory_sync_keeps_names_and_file_sync_keeps_content() {
    let mut disk = Disk::default();
    let both = disk.new_file(ROOT, "both", b"1");
    let named = disk.new_file(ROOT, "named", b"1");
    disk.sync(both).unwrap();
    disk.sync(ROOT).unwrap();
    let nameless = disk.new_file(ROOT, "nameless", b"1");
    disk.sync(nameless).unwrap();
    assert_eq!(disk.tree(), "both=1 named=1 nameless=1");
    assert_eq!(disk.after_loss(), "both=1 named=");
    assert_eq!(disk.node(named).unwrap().links, 1);
    assert!(disk.node(nameless).is_err());
}

#[test]
fn file_is_lost_unless_its_whole_path_is_synced() {
    let mut disk = Disk::default();
    let directory = disk.new_directory(ROOT, "a");
    let file = disk.new_file(directory, "b", b"1");
    disk.sync(file).unwrap();
    disk.sync(directory).unwrap();
    assert_eq!(disk.after_loss(), "");

    let directory = disk.new_directory(ROOT, "a");
    let file = disk.new_file(directory, "b", b"1");
    disk.sync(file).unwrap();
    disk.sync(ROOT).unwrap();
    assert_eq!(disk.after_loss(), "a/");
}

#[test]
fn rename_is_atomic() {
    let mut disk = Disk::default();
    let old = disk.new_file(ROOT, "a", b"old");
    disk.sync(old).unwrap();
    let new = disk.new_file(ROOT, "a.new", b"new");
    disk.sync(new).unwrap();
    disk.sync(ROOT).unwrap();
    disk.rename((ROOT, name("a.new")), (ROOT, name("a")), true)
        .unwrap();
    assert_eq!(disk.tree(), "a=new");
    assert_eq!(disk.after_loss(), "a.new=new a=old");
    disk.rename((ROOT, name("a.new")), (ROOT, name("a")), true)
        .unwrap();
    disk.sync(ROOT).unwrap();
    assert_eq!(disk.after_loss(), "a=new");
}

#[test]
fn rename_across_directories_is_atomic() {
    for synced in [false, true] {
        let mut disk = Disk::default();
        let (a, b) = (disk.new_directory(ROOT, "a"), disk.new_directory(ROOT, "b"));
        let file = disk.new_file(a, "x", b"1");
        for number in [file, a, b, ROOT] {
            disk.sync(number).unwrap();
        }
        disk.rename((a, name("x")), (b, name("y")), true).unwrap();
        if synced {
            disk.sync(b).unwrap();
        }
        let expected = if synced { "a/ b/ b/y=1" } else { "a/ a/x=1 b/" };
        assert_eq!(disk.after_loss(), expected);
    }
}

#[test]
fn removed_names_return_unless_the_directory_is_synced() {
    let mut disk = Disk::default();
    let directory = disk.new_directory(ROOT, "a");
    let file = disk.new_file(directory, "b", b"1");
    for number in [file, directory, ROOT] {
        disk.sync(number).unwrap();
    }
    disk.unlink(directory, name("b")).unwrap();
    assert_eq!(disk.file(file).unwrap().read(0, 9), b"1", "it may be open");
    disk.remove_directory(ROOT, name("a")).unwrap();
    assert_eq!(disk.tree(), "");
    assert_eq!(disk.after_loss(), "a/ a/b=1");
    disk.unlink(directory, name("b")).unwrap();
    disk.sync(directory).unwrap();
    assert_eq!(disk.after_loss(), "a/");
}

#[test]
fn links_share_bytes_and_have_names_of_their_own() {
    let mut disk = Disk::default();
    let file = disk.new_file(ROOT, "a", b"1");
    disk.sync(ROOT).unwrap();
    disk.link(file, ROOT, name("b")).unwrap();
    disk.sync(file).unwrap();
    assert_eq!(disk.node(file).unwrap().links, 2);
    assert_eq!(disk.tree(), "a=1 b=1");
    assert_eq!(disk.after_loss(), "a=1");
    assert_eq!(disk.node(file).unwrap().links, 1);
}

#[test]
fn invalid_operations_return_the_right_errno() {
    let mut disk = Disk::default();
    let directory = disk.new_directory(ROOT, "a");
    let file = disk.new_file(directory, "b", b"1");
    let refused = |result: Result<(), Errno>, expected: Errno| {
        assert_eq!(result.unwrap_err().code(), expected.code());
    };
    refused(disk.remove_directory(ROOT, name("a")), Errno::ENOTEMPTY);
    refused(disk.unlink(ROOT, name("a")), Errno::EISDIR);
    refused(disk.link(directory, ROOT, name("c")), Errno::EISDIR);
    refused(disk.link(file, ROOT, name("a")), Errno::EEXIST);
    refused(disk.sync(99), Errno::ENOENT);
    let from = (directory, name("b"));
    refused(disk.rename(from, (ROOT, name("a")), true), Errno::EISDIR);
    refused(disk.rename(from, (ROOT, name("a")), false), Errno::EEXIST);
}

#[test]
fn partial_loss_keeps_a_prefix_of_directory_changes() {
    let mut seen = BTreeSet::new();
    for seed in 0..100 {
        let mut disk = Disk::default();
        for text in ["a", "b", "c"] {
            let number = disk.new_file(ROOT, text, b"");
            disk.sync(number).unwrap();
        }
        disk.lose_power(Loss::Some { seed });
        seen.insert(disk.tree());
    }
    assert_eq!(Vec::from_iter(seen), ["", "a=", "a= b=", "a= b= c="]);
}

#[test]
fn ignored_sync_does_nothing_and_is_counted() {
    let mut disk = Disk::default();
    let directory = disk.new_directory(ROOT, "log");
    disk.sync(ROOT).unwrap();
    disk.ignore(IgnoredSync {
        is_directory: false,
        pattern: "log/*.log".to_owned(),
    });
    for text in ["1.log", "1.sst"] {
        let number = disk.new_file(directory, text, b"x");
        disk.sync(number).unwrap();
    }
    disk.sync(directory).unwrap();
    assert_eq!(disk.ignored(), 1);
    assert_eq!(disk.after_loss(), "log/ log/1.log= log/1.sst=x");
}

#[test]
fn wildcard_patterns_match() {
    for (pattern, text, expected) in [
        ("a", "a", true),
        ("a", "ab", false),
        ("*", "", true),
        ("a*c", "abbc", true),
        ("a*c", "abb", false),
        ("*/MANIFEST-*", "state/1/MANIFEST-5", true),
        ("log/*", "state/log", false),
    ] {
        assert_eq!(matches_pattern(pattern, text), expected, "{pattern} {text}");
    }
}
