//! Tests of whole configurations, from text and environment to types, warnings and errors.

mod drivers;
mod environment;
mod file;
mod group;
mod hostile;
mod refusals;
mod s3;
mod spellings;

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, process};

use crate::{ConfigError, LoadedConfig, NodeConfig};

/// The smallest valid file, three lines long.
const SMALLEST: &str = "version: 0.1\nstorage:\n  filesystem:\n";

/// A temporary directory for one test, removed on drop.
struct TestDirectory(PathBuf);

impl TestDirectory {
    fn new() -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("roadstead-config-{}-{count}", process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn file(&self) -> PathBuf {
        self.0.join("config.yml")
    }

    fn load(&self, environment: &[(&str, &str)]) -> Result<LoadedConfig, ConfigError> {
        let path = self.file();
        NodeConfig::load(Some(&path), variables(environment))
    }

    /// Removes the directory's path, which differs between runs, from `text`.
    fn strip_path(&self, text: &str) -> String {
        text.replace(&format!("{}/", self.0.display()), "")
    }
}

impl Drop for TestDirectory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn variables(environment: &[(&str, &str)]) -> impl Iterator<Item = (String, String)> {
    let owned: Vec<(String, String)> = environment
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    owned.into_iter()
}

/// Loads a configuration from a file with this content.
fn with_file(content: impl AsRef<[u8]>, environment: &[(&str, &str)]) -> (TestDirectory, Outcome) {
    let directory = TestDirectory::new();
    fs::write(directory.file(), content).unwrap();
    let outcome = directory.load(environment);
    (directory, outcome)
}

type Outcome = Result<LoadedConfig, ConfigError>;

/// Loads a configuration from the environment alone.
fn without_file(environment: &[(&str, &str)]) -> Outcome {
    NodeConfig::load(None, variables(environment))
}

/// Formats the outcome as `ok` or the problems, followed by the warnings.
fn show(outcome: &Outcome) -> String {
    let (head, warnings) = match outcome {
        Ok(loaded) => ("ok".to_owned(), loaded.warnings.as_slice()),
        Err(error) => (error.to_string(), error.warnings()),
    };
    let warnings = warnings.iter().map(|warning| format!("warning: {warning}"));
    std::iter::once(head)
        .chain(warnings)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Loads a file with an empty environment and formats the outcome.
fn show_file(content: &str) -> String {
    show_with(content, &[])
}

/// Loads a file with environment overrides and formats the outcome.
fn show_with(content: &str, environment: &[(&str, &str)]) -> String {
    let (directory, outcome) = with_file(content, environment);
    directory.strip_path(&show(&outcome))
}

/// Loads a file and panics if it is invalid.
fn config(content: &str) -> NodeConfig {
    let (_directory, outcome) = with_file(content, &[]);
    outcome.unwrap().config
}
