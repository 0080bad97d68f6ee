//! The files of a setup directory in memory, and the only code that reads or writes them.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::Path;

use roadstead_proto::Algorithm;

use super::Fallible;
use crate::operations::cluster::certs;
use crate::operations::cluster::certs::Issued;

pub(super) const CHECKSUMS: &str = ".checksums.json";
pub(super) const GITIGNORE: &str = ".gitignore";
/// It is in `shared/`, so that no copy gets it without the passwords that it vouches for.
pub(super) const HISTORY: &str = "shared/.history";
/// `PATH=CHECKSUM` of what `init` wrote. The playbooks append what they install.
pub(super) const INSTALLED: &str = "shared/.installed";
pub(super) const PASSWORD: &str = "admin-password";
pub(super) const INVENTORY: &str = "inventory.yml";
pub(super) const README: &str = "README.txt";
pub(super) const SCHEMA: &str = "setup.schema.json";
pub(super) const TARGETS: &str = "prometheus/roadstead.json";

/// Contents by path below the directory.
#[derive(Clone, Default)]
pub(super) struct Files(BTreeMap<String, Vec<u8>>);

impl Files {
    pub(super) fn add(&mut self, path: impl Into<String>, contents: impl AsRef<[u8]>) {
        self.0.insert(path.into(), contents.as_ref().to_vec());
    }

    pub(super) fn add_pair(&mut self, stem: &str, issued: &Issued) {
        self.add(format!("{stem}.pem"), &issued.certificate);
        self.add(format!("{stem}.key"), &issued.key);
    }

    pub(super) fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.clone());
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.0.retain(|path, _| keeps(path));
    }

    pub(super) fn get(&self, path: &str) -> Option<&[u8]> {
        self.0.get(path).map(Vec::as_slice)
    }

    pub(super) fn require(&self, path: &str) -> Result<&[u8], String> {
        self.get(path)
            .ok_or_else(|| format!("{path} is missing; restore it from your backup of the setup"))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.below("")
    }

    /// Returns the files whose paths start with `prefix`, by the rest of their paths.
    pub(super) fn below<'a>(&'a self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        self.0
            .iter()
            .filter_map(move |(path, contents)| Some((path.strip_prefix(prefix)?, &contents[..])))
    }

    /// Returns the hosts that have a configuration.
    pub(super) fn nodes(&self) -> Vec<&str> {
        let paths = self.below("nodes/").map(|(path, _)| path);
        paths
            .filter_map(|path| path.strip_suffix("/config.yml"))
            .collect()
    }

    pub(super) fn checksums(&self, prefix: &str) -> BTreeMap<&str, String> {
        self.below(prefix)
            .map(|(path, contents)| (path, checksum(contents)))
            .collect()
    }

    /// Reads the files that belong to a setup. The directory may also hold packages or data.
    pub(super) fn load(root: &Path) -> Fallible<Self> {
        let mut paths = Vec::from(
            [
                roadstead_config::setup::FILE,
                CHECKSUMS,
                GITIGNORE,
                HISTORY,
                INSTALLED,
                INVENTORY,
                PASSWORD,
                README,
                SCHEMA,
                TARGETS,
            ]
            .map(String::from),
        );
        let mut directories = Vec::from(["ca", "shared", "haproxy"].map(String::from));
        directories.extend(list(root, "nodes")?);
        directories.extend(list(root, "proxies")?);
        for directory in directories {
            paths.extend(list(root, &directory)?);
        }
        let mut files = Self::default();
        for path in paths {
            match fs::read(root.join(&path)) {
                Ok(contents) => files.add(path, contents),
                Err(error) if is_absent(&error) && !is_shared(&path) => {}
                Err(error) => return Err(named(&root.join(path), &error).into()),
            }
        }
        Ok(files)
    }

    /// Writes each file atomically. `mode` gives the permissions for a path.
    pub(super) fn save(&self, root: &Path, mode: fn(&str) -> u32) -> Fallible<()> {
        for (name, contents) in self.iter() {
            let path = root.join(name);
            let parent = path.parent().unwrap_or(root);
            let created = DirBuilder::new().recursive(true).mode(0o700).create(parent);
            created.map_err(|error| named(parent, &error))?;
            certs::write(&path, contents, mode(name))?;
        }
        Ok(())
    }

    /// Takes the secrets from other users, to whom a copy or a clone may have opened them.
    /// Returns what it could not change.
    pub(super) fn protect(&self, root: &Path) -> Vec<String> {
        let names = self.iter().map(|(name, _)| name);
        let private = names.filter(|name| mode(name) == 0o600);
        let restrict = |name: &str| {
            let path = root.join(name);
            let found = fs::symlink_metadata(&path).ok()?;
            let bits = found.permissions().mode();
            if found.is_symlink() || bits & 0o077 == 0 {
                return None;
            }
            let error =
                fs::set_permissions(&path, fs::Permissions::from_mode(bits & 0o700)).err()?;
            Some(format!("other users can read {}", named(&path, &error)))
        };
        private
            .chain(["hosts", "nodes", "replaced"])
            .filter_map(restrict)
            .collect()
    }
}

/// Refuses every user but the directory's owner, who could not read their private files.
pub(super) fn check_owner(root: &Path) -> Fallible<()> {
    match root.metadata().map(|found| found.uid()) {
        Ok(owner) if owner != rustix::process::geteuid().as_raw() => Err(format!(
            "{} belongs to another user, who could not read the files that you write; \
             continue as that user, with `sudo -iu '#{owner}'`",
            root.display()
        )
        .into()),
        _ => Ok(()),
    }
}

/// Removes a file, and its subdirectory if that is then empty.
pub(super) fn remove(root: &Path, name: &str) -> Fallible<()> {
    let path = &root.join(name);
    fs::remove_file(path).map_err(|error| named(path, &error))?;
    match path
        .parent()
        .filter(|_| name.contains('/'))
        .map(fs::remove_dir)
    {
        Some(Err(error)) if error.kind() != io::ErrorKind::DirectoryNotEmpty => {
            Err(named(path, &error).into())
        }
        _ => Ok(()),
    }
}

/// Returns the permissions of a file in the setup of a server.
pub(super) fn mode(path: &str) -> u32 {
    match file_name(path) {
        README | SCHEMA | GITIGNORE | "roadstead.service" | "roadstead.json" | "haproxy.cfg"
        | "https-ca.pem" | "cluster-ca.pem" | "operator.pem" | "https.pem" | "peer.pem" => 0o644,
        _ => 0o600,
    }
}

/// Returns whether every node gets a copy of this file.
pub(super) fn is_shared(path: &str) -> bool {
    path.starts_with("shared/") && !path.starts_with("shared/.")
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

pub(super) fn checksum(contents: &[u8]) -> String {
    Algorithm::Sha256.digest(contents).hex().to_owned()
}

/// Lists a directory, without hidden files and what editors or an interrupted run leave behind.
fn list(root: &Path, directory: &str) -> Result<Vec<String>, String> {
    let path = root.join(directory);
    let entries = match fs::read_dir(&path).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if is_absent(&error) => Vec::new(),
        result => result.map_err(|error| named(&path, &error))?,
    };
    let names = entries
        .iter()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    let names = names.filter(|name| {
        !name.starts_with(['.', '#']) && !name.ends_with('~') && !name.ends_with(".partial")
    });
    Ok(names.map(|name| format!("{directory}/{name}")).collect())
}

fn is_absent(error: &io::Error) -> bool {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
    matches!(error.kind(), NotFound | IsADirectory | NotADirectory)
}

fn named(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}
