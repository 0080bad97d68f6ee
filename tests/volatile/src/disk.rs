//! The simulated disk: files and directories by inode number, with their visible and durable state.
//!
//! This module is independent of FUSE. Every call is atomic, and errors are `errno` values.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::time::SystemTime;

use fuser::Errno;

use crate::directory::Directory;
use crate::file::File;
use crate::rng::Rng;

/// The inode number of a file or directory. Numbers are never reused.
pub(crate) type Inode = u64;

/// The root directory of the file system.
pub(crate) const ROOT: Inode = 1;

/// The data that a power failure destroys.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Loss {
    /// Everything that was not synced.
    Everything,
    /// Some of the unsynced changes, chosen by the seed.
    Some { seed: u64 },
}

/// A rule that ignores matching fsyncs, to simulate a program that omits them.
#[derive(Debug)]
pub(crate) struct IgnoredSync {
    /// Whether the rule applies to directories rather than files.
    pub(crate) is_directory: bool,
    /// The path relative to the root. `*` matches any text.
    pub(crate) pattern: String,
}

/// The content of an inode.
#[derive(Debug)]
pub(crate) enum Content {
    File(File),
    Directory(Directory),
}

/// A file or directory.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) content: Content,
    pub(crate) mode: u16,
    pub(crate) owner: (u32, u32),
    pub(crate) links: u32,
    pub(crate) modified: SystemTime,
    // The parent directory and name that the node was given most recently.
    location: (Inode, OsString),
}

#[derive(Debug)]
pub(crate) struct Disk {
    nodes: BTreeMap<Inode, Node>,
    last: Inode,
    ignored_syncs: Vec<IgnoredSync>,
    ignored: u64,
    // Files whose reads fail with `EIO`.
    damaged: BTreeSet<Inode>,
}

impl Default for Disk {
    fn default() -> Self {
        let root = Node::new(Content::Directory(Directory::default()), 0o755, (0, 0));
        Self {
            nodes: BTreeMap::from([(ROOT, root)]),
            last: ROOT,
            ignored_syncs: Vec::new(),
            ignored: 0,
            damaged: BTreeSet::new(),
        }
    }
}

impl Node {
    fn new(content: Content, mode: u16, owner: (u32, u32)) -> Self {
        let links = if matches!(content, Content::File(_)) {
            1
        } else {
            2
        };
        Self {
            content,
            mode,
            owner,
            links,
            modified: SystemTime::now(),
            location: (ROOT, OsString::new()),
        }
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.content, Content::Directory(_))
    }
}

impl Disk {
    pub(crate) fn node(&self, number: Inode) -> Result<&Node, Errno> {
        self.nodes.get(&number).ok_or(Errno::ENOENT)
    }

    pub(crate) fn node_mut(&mut self, number: Inode) -> Result<&mut Node, Errno> {
        self.nodes.get_mut(&number).ok_or(Errno::ENOENT)
    }

    pub(crate) fn file(&self, number: Inode) -> Result<&File, Errno> {
        match &self.node(number)?.content {
            Content::File(file) => Ok(file),
            Content::Directory(_) => Err(Errno::EISDIR),
        }
    }

    /// Returns the file for reading, or `EIO` if it is damaged.
    pub(crate) fn readable(&self, number: Inode) -> Result<&File, Errno> {
        if self.damaged.contains(&number) {
            return Err(Errno::EIO);
        }
        self.file(number)
    }

    /// Returns the file for writing, and updates its modification time.
    pub(crate) fn file_mut(&mut self, number: Inode) -> Result<&mut File, Errno> {
        let node = self.node_mut(number)?;
        node.modified = SystemTime::now();
        match &mut node.content {
            Content::File(file) => Ok(file),
            Content::Directory(_) => Err(Errno::EISDIR),
        }
    }

    pub(crate) fn directory(&self, number: Inode) -> Result<&Directory, Errno> {
        match &self.node(number)?.content {
            Content::Directory(directory) => Ok(directory),
            Content::File(_) => Err(Errno::ENOTDIR),
        }
    }

    fn directory_mut(&mut self, number: Inode) -> Result<&mut Directory, Errno> {
        let node = self.node_mut(number)?;
        node.modified = SystemTime::now();
        match &mut node.content {
            Content::Directory(directory) => Ok(directory),
            Content::File(_) => Err(Errno::ENOTDIR),
        }
    }

    pub(crate) fn lookup(&self, parent: Inode, name: &OsStr) -> Result<Inode, Errno> {
        self.directory(parent)?.get(name).ok_or(Errno::ENOENT)
    }

    pub(crate) fn create(
        &mut self,
        parent: Inode,
        name: &OsStr,
        content: Content,
        mode: u16,
        owner: (u32, u32),
    ) -> Result<Inode, Errno> {
        if self.directory(parent)?.get(name).is_some() {
            return Err(Errno::EEXIST);
        }
        self.last += 1;
        let number = self.last;
        self.nodes.insert(number, Node::new(content, mode, owner));
        self.name(parent, name, number)?;
        Ok(number)
    }

    fn name(&mut self, parent: Inode, name: &OsStr, number: Inode) -> Result<(), Errno> {
        let step = vec![(name.to_owned(), Some(number))];
        self.directory_mut(parent)?.change(step);
        self.node_mut(number)?.location = (parent, name.to_owned());
        Ok(())
    }

    pub(crate) fn link(&mut self, number: Inode, parent: Inode, name: &OsStr) -> Result<(), Errno> {
        self.file(number)?;
        if self.directory(parent)?.get(name).is_some() {
            return Err(Errno::EEXIST);
        }
        self.node_mut(number)?.links += 1;
        self.name(parent, name, number)
    }

    pub(crate) fn unlink(&mut self, parent: Inode, name: &OsStr) -> Result<(), Errno> {
        let number = self.lookup(parent, name)?;
        // Keep the content: processes may have the file open, and a power failure can restore its
        // name.
        self.file(number)?;
        let node = self.node_mut(number)?;
        node.links = node.links.saturating_sub(1);
        self.directory_mut(parent)?
            .change(vec![(name.to_owned(), None)]);
        Ok(())
    }

    pub(crate) fn remove_directory(&mut self, parent: Inode, name: &OsStr) -> Result<(), Errno> {
        let number = self.lookup(parent, name)?;
        if !self.directory(number)?.is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        self.directory_mut(parent)?
            .change(vec![(name.to_owned(), None)]);
        Ok(())
    }

    pub(crate) fn rename(
        &mut self,
        from: (Inode, &OsStr),
        to: (Inode, &OsStr),
        may_replace: bool,
    ) -> Result<(), Errno> {
        let number = self.lookup(from.0, from.1)?;
        if let Some(replaced) = self.directory(to.0)?.get(to.1) {
            if !may_replace {
                return Err(Errno::EEXIST);
            }
            if replaced == number {
                return Ok(());
            }
            match (
                self.node(number)?.is_directory(),
                &self.node(replaced)?.content,
            ) {
                (true, Content::File(_)) => return Err(Errno::ENOTDIR),
                (false, Content::Directory(_)) => return Err(Errno::EISDIR),
                (_, Content::Directory(directory)) if !directory.is_empty() => {
                    return Err(Errno::ENOTEMPTY);
                }
                _ => {}
            }
            let node = self.node_mut(replaced)?;
            node.links = node.links.saturating_sub(1);
        }
        let removed = (from.1.to_owned(), None);
        let added = (to.1.to_owned(), Some(number));
        if from.0 == to.0 {
            self.directory_mut(from.0)?.change(vec![removed, added]);
        } else {
            let (left, entered) = (self.directory_mut(from.0)?, to.0);
            left.change(vec![removed]);
            left.joined.insert(entered);
            let entered = self.directory_mut(to.0)?;
            entered.change(vec![added]);
            entered.joined.insert(from.0);
        }
        self.node_mut(number)?.location = (to.0, to.1.to_owned());
        Ok(())
    }

    /// Implements fsync and fdatasync: makes a file's content or a directory's entries durable.
    pub(crate) fn sync(&mut self, number: Inode) -> Result<(), Errno> {
        if self.ignores_sync(number)? {
            self.ignored += 1;
            return Ok(());
        }
        match &mut self.node_mut(number)?.content {
            Content::File(file) => file.sync(),
            Content::Directory(_) => {
                for joined in self.joined(number)? {
                    self.sync_names(joined)?;
                }
            }
        }
        Ok(())
    }

    fn sync_names(&mut self, number: Inode) -> Result<(), Errno> {
        if let Content::Directory(directory) = &mut self.node_mut(number)?.content {
            directory.sync();
        }
        Ok(())
    }

    /// Returns the directory and all directories that pending renames connect it to.
    fn joined(&self, number: Inode) -> Result<BTreeSet<Inode>, Errno> {
        let mut found = BTreeSet::new();
        let mut left = vec![number];
        while let Some(next) = left.pop() {
            if found.insert(next) {
                left.extend(&self.directory(next)?.joined);
            }
        }
        Ok(found)
    }

    pub(crate) fn ignore(&mut self, rule: IgnoredSync) {
        self.ignored_syncs.push(rule);
    }

    /// Makes all further reads of the file fail.
    pub(crate) fn damage(&mut self, number: Inode) {
        self.damaged.insert(number);
    }

    pub(crate) fn ignored(&self) -> u64 {
        self.ignored
    }

    fn ignores_sync(&self, number: Inode) -> Result<bool, Errno> {
        if self.ignored_syncs.is_empty() {
            return Ok(false);
        }
        let is_directory = self.node(number)?.is_directory();
        let path = self.path(number)?;
        let hits = |rule: &IgnoredSync| {
            rule.is_directory == is_directory && matches_pattern(&rule.pattern, &path)
        };
        Ok(self.ignored_syncs.iter().any(hits))
    }

    /// Returns the node's most recent path, relative to the root.
    fn path(&self, number: Inode) -> Result<String, Errno> {
        let mut parts = Vec::new();
        let mut at = number;
        while at != ROOT {
            let (parent, name) = &self.node(at)?.location;
            parts.push(name.to_string_lossy());
            at = *parent;
        }
        parts.reverse();
        Ok(parts.join("/"))
    }

    /// Simulates a power failure that loses all or some unsynced changes. No process may have files
    /// open.
    pub(crate) fn lose_power(&mut self, loss: Loss) {
        let mut rng = match loss {
            Loss::Everything => None,
            Loss::Some { seed } => Some(Rng::new(seed)),
        };
        for node in self.nodes.values_mut() {
            match (&mut node.content, &mut rng) {
                (Content::File(file), None) => file.lose_everything(),
                (Content::File(file), Some(rng)) => file.lose_some(rng),
                (Content::Directory(directory), None) => directory.lose_everything(),
                (Content::Directory(directory), Some(rng)) => directory.lose_some(rng),
            }
        }
        self.drop_unreachable();
    }

    /// Drops unreachable nodes, and recomputes the link counts and locations of the rest.
    fn drop_unreachable(&mut self) {
        let mut locations: BTreeMap<Inode, Vec<(Inode, OsString)>> = BTreeMap::new();
        let mut left = vec![ROOT];
        while let Some(parent) = left.pop() {
            let Ok(directory) = self.directory(parent) else {
                continue;
            };
            for (name, number) in directory.names() {
                let of_number = locations.entry(number).or_default();
                if of_number.is_empty() {
                    left.push(number);
                }
                of_number.push((parent, name.clone()));
            }
        }
        self.nodes
            .retain(|number, _| *number == ROOT || locations.contains_key(number));
        for (number, names) in locations {
            let Some(node) = self.nodes.get_mut(&number) else {
                continue;
            };
            if !node.is_directory() {
                node.links = u32::try_from(names.len()).unwrap_or(u32::MAX);
            }
            if let Some(location) = names.into_iter().next() {
                node.location = location;
            }
        }
    }
}

/// Returns whether `text` matches `pattern`, in which `*` matches any text.
fn matches_pattern(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((begin, rest)) => text.strip_prefix(begin).is_some_and(|text| {
            let ends = text.char_indices().map(|(at, _)| at).chain([text.len()]);
            ends.into_iter()
                .any(|at| matches_pattern(rest, &text[at..]))
        }),
    }
}

#[cfg(test)]
mod tests;
