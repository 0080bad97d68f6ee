//! The file of saved connections, which `roadstead login` writes.

use std::collections::BTreeMap;
use std::env;
use std::fs::{self, DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use roadstead_client::connection::{Target, unusable};
use roadstead_config::text::decode;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::remote::CliError;

/// The saved connections by name.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Contexts {
    pub(crate) current: Option<String>,
    pub(crate) contexts: BTreeMap<String, Target>,
}

/// Returns the value of an environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn location() -> Option<PathBuf> {
    let path = |name| {
        env::var_os(name)
            .filter(|it| !it.is_empty())
            .map(PathBuf::from)
    };
    path("ROADSTEAD_CONTEXTS").or_else(|| {
        let directory = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")))?;
        Some(directory.join("roadstead/contexts.json"))
    })
}

impl Contexts {
    /// Reads the file. There are no contexts if it does not exist.
    pub(crate) fn load() -> Result<Self, CliError> {
        let Some(path) = location().filter(|path| path.exists()) else {
            return Ok(Self::default());
        };
        let bytes = fs::read(&path).map_err(unusable(&path))?;
        match decode(&bytes).trim() {
            "" => Ok(Self::default()),
            // The parser's own message could quote a secret.
            text => serde_json::from_str(text).map_err(|error| {
                let line = error.line();
                unusable(&path)(format!(
                    "line {line} is not valid; correct or delete the file"
                ))
            }),
        }
    }

    /// Changes the file atomically. Only its owner can read it.
    pub(crate) fn update<T>(
        change: impl FnOnce(&mut Self) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let path = location().ok_or_else(|| {
            CliError::general("cannot save the context; set HOME or ROADSTEAD_CONTEXTS")
        })?;
        // Replace the target of a symbolic link, not the link.
        let path = fs::canonicalize(&path).unwrap_or(path);
        let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
        let directory = directory.unwrap_or(Path::new("."));
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory);
        let lock = created.and_then(|()| File::open(directory));
        let lock = lock.map_err(unusable(directory))?;
        // Some network filesystems cannot lock a directory. The file is still replaced atomically.
        let _ = lock.lock();
        let mut contexts = Self::load()?;
        let result = change(&mut contexts)?;
        let text = serde_json::to_string_pretty(&contexts).map_err(unusable(&path))?;
        let mut file = NamedTempFile::new_in(directory).map_err(unusable(directory))?;
        let written = writeln!(file, "{text}").and_then(|()| file.as_file().sync_all());
        written.map_err(unusable(&path))?;
        file.persist(&path).map_err(unusable(&path))?;
        Ok(result)
    }

    /// Returns the name of the context that commands use by default.
    pub(crate) fn selected(&self) -> Option<String> {
        variable("ROADSTEAD_CONTEXT").or_else(|| self.current.clone())
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Target, CliError> {
        self.contexts.get(name).ok_or_else(|| {
            CliError::usage(format!(
                "there is no context {name:?}; see `roadstead context list`, or run `roadstead login`"
            ))
        })
    }

    /// Returns the context that was saved for an address, preferring the selected one.
    pub(crate) fn at(&self, address: &str) -> Option<&Target> {
        let selected = self.selected().and_then(|name| self.contexts.get(&name));
        let mut candidates = selected.into_iter().chain(self.contexts.values());
        candidates.find(|target| target.address == address)
    }
}
