//! Builds a registry's configuration, as a file with sections or as environment variables only.
//!
//! All values may contain these placeholders:
//!
//! - `{folder}`: the registry's private directory.
//! - `{port}`: the registry port.
//! - `{debug}`: the debug port.
//! - `{host}`: the listen address, which is loopback unless the registry runs on a test network.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use crate::BucketRoot;
use crate::network::Host;
use crate::tls::Authority;

/// A configuration builder.
#[derive(Debug, Clone)]
pub struct Setup {
    // `None` means that there is no file, only the environment.
    sections: Option<BTreeMap<&'static str, Vec<String>>>,
    environment: Vec<(String, String)>,
    descriptors_max: Option<u32>,
    is_unprivileged: bool,
    has_default_admin_address: bool,
    bucket_root: Option<BucketRoot>,
    host: Option<Host>,
    pub(crate) authority: Option<Authority>,
}

impl Default for Setup {
    /// Returns a file-based setup with deletes enabled, which most tests need.
    fn default() -> Self {
        Self::plain().with("storage", "delete:\n  enabled: true")
    }
}

impl Setup {
    /// Returns a file-based setup with only a storage directory and a listen address.
    pub fn plain() -> Self {
        Self::empty()
            .with("storage", "filesystem:\n  rootdirectory: {folder}/data")
            .with("http", "addr: 127.0.0.1:{port}")
    }

    /// Returns a file-based setup with only the version.
    pub fn empty() -> Self {
        Self {
            sections: Some(BTreeMap::new()),
            environment: Vec::new(),
            descriptors_max: None,
            is_unprivileged: false,
            has_default_admin_address: false,
            bucket_root: None,
            host: None,
            authority: None,
        }
    }

    /// Returns a setup without a file. It sets the listen address, because each test needs its own
    /// port.
    pub fn without_file() -> Self {
        Self {
            sections: None,
            ..Self::empty()
        }
        .variable("REGISTRY_HTTP_ADDR", "127.0.0.1:{port}")
    }

    /// Adds lines to a section of the file.
    pub fn with(mut self, section: &'static str, lines: &str) -> Self {
        let sections = self.sections.get_or_insert_default();
        let lines = lines.lines().map(str::to_owned);
        sections.entry(section).or_default().extend(lines);
        self
    }

    /// Stores all data under `directory`. If this run uses a bucket, only the metadata is stored
    /// there.
    pub fn with_data_in(self, directory: &str) -> Self {
        match BucketRoot::if_enabled() {
            None => self.with(
                "storage",
                &format!("filesystem:\n  rootdirectory: {directory}"),
            ),
            Some(bucket_root) => {
                // The same path as with the filesystem driver.
                let metadata = format!("datadir: {directory}/roadstead/metadata");
                // The suites test the registry's own responses, not the store's.
                self.with("cluster", &metadata)
                    .with("storage", "redirect:\n  disable: true")
                    .with_blobs_in(bucket_root)
            }
        }
    }

    /// Stores blobs in a bucket.
    pub fn with_blobs_in(self, bucket_root: BucketRoot) -> Self {
        let mut setup = self.with("storage", &bucket_root.storage());
        setup.bucket_root = Some(bucket_root);
        setup
    }

    /// Serves HTTPS with the authority's server certificate. `lines` are added to `http.tls`.
    pub fn with_tls(mut self, authority: &Authority, lines: &str) -> Self {
        self.authority = Some(authority.clone());
        let [certificate, key] = ["tls.crt", "tls.key"].map(|name| authority.file(name));
        let (certificate, key) = (certificate.display(), key.display());
        let section = format!("tls:\ncertificate: {certificate}\nkey: {key}\n{lines}");
        self.with("http", &section.replace('\n', "\n  "))
    }

    pub(crate) fn bucket_root(&self) -> Option<&BucketRoot> {
        self.bucket_root.as_ref()
    }

    /// Enables the debug listener, with metrics, on a second port.
    pub fn with_debug(self) -> Self {
        let lines = "debug:\n  addr: {host}:{debug}\n  prometheus:\n    enabled: true";
        self.with("http", lines)
    }

    /// Runs the process on a host of a test network. `{host}` expands to its address.
    pub fn on(mut self, host: Host) -> Self {
        self.host = Some(host);
        self
    }

    pub(crate) fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    /// Sets an environment variable.
    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Offsets the process's wall clock by the content of `file`, such as `-1d` for one day behind.
    ///
    /// Uses libfaketime, because a test must not set the system clock.
    pub fn with_clock(self, file: &Path) -> Self {
        self.variable("LD_PRELOAD", &faketime().display().to_string())
            .variable("FAKETIME_TIMESTAMP_FILE", &file.display().to_string())
            .variable("FAKETIME_NO_CACHE", "1")
            // Timers use the monotonic clock, which cannot be set.
            .variable("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    }

    /// Limits the number of file descriptors that the process may open.
    pub fn descriptors(mut self, max: u32) -> Self {
        self.descriptors_max = Some(max);
        self
    }

    /// Runs the process as a non-root user.
    pub fn unprivileged(mut self) -> Self {
        self.is_unprivileged = true;
        self
    }

    /// Serves the admin API on its default address, which only one process can use at a time.
    /// Otherwise it gets a free port.
    pub fn default_admin_address(mut self) -> Self {
        self.has_default_admin_address = true;
        self
    }

    pub(crate) fn has_default_admin_address(&self) -> bool {
        self.has_default_admin_address
    }

    pub(crate) fn environment(&self) -> &[(String, String)] {
        &self.environment
    }

    pub(crate) fn descriptors_max(&self) -> Option<u32> {
        self.descriptors_max
    }

    pub(crate) fn is_unprivileged(&self) -> bool {
        self.is_unprivileged
    }

    /// Returns the content of the configuration file, if this setup has one.
    pub(crate) fn file(&self) -> Option<String> {
        let mut text = String::from("version: 0.1\n");
        for (section, lines) in self.sections.as_ref()? {
            let _ = writeln!(text, "{section}:");
            for line in lines {
                let _ = writeln!(text, "  {line}");
            }
        }
        Some(text)
    }
}

/// Finds libfaketime in `/usr/lib*` and the subdirectories of `/usr/lib`, as `deploy/setup` does.
///
/// Only the `MT` build is thread-safe. The other one returns the real time to some concurrent calls.
pub fn faketime() -> PathBuf {
    let within = |directory: &str| {
        let entries = fs::read_dir(directory).into_iter().flatten();
        entries.filter_map(Result::ok).map(|entry| entry.path())
    };
    let is_library_directory =
        |directory: &PathBuf| directory.display().to_string().starts_with("/usr/lib");
    let directories = within("/usr").filter(is_library_directory);
    let directories = directories.chain(within("/usr/lib"));
    let mut paths = directories.map(|directory| directory.join("faketime/libfaketimeMT.so.1"));
    let found = paths.find(|path| path.is_file());
    found.expect("libfaketime is installed (`deploy/setup test` does)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_for_one_section_are_merged() {
        let setup = Setup::empty()
            .with("http", "addr: a\nprefix: b")
            .with("http", "headers:\n  X: [y]");
        let expected = "version: 0.1\nhttp:\n  addr: a\n  prefix: b\n  headers:\n    X: [y]\n";
        assert_eq!(setup.file().as_deref(), Some(expected));
    }

    #[test]
    fn setup_without_a_file_renders_nothing() {
        assert_eq!(Setup::without_file().file(), None);
    }
}
