//! Finds and reads the files that `roadstead apply` is given.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use roadstead_config::resources::limits::FILE_BYTES_MAX;
use roadstead_config::resources::{Contents, parse};
use serde_json::Value;

use crate::connection::remote::CliError;

const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

const TRUSTED_ROOT: &str = "application/vnd.dev.sigstore.trustedroot";

/// Reads every document. The error lists the problems of all files.
pub(crate) fn load(paths: &[PathBuf]) -> Result<Contents, CliError> {
    let (mut files, mut seen) = (Vec::new(), BTreeSet::new());
    for path in paths {
        find(path, &mut seen, &mut files)?;
    }
    let (mut all, mut problems) = (Contents::default(), Vec::new());
    for path in files {
        let (name, bytes) = read(&path)?;
        match parse(&name, &bytes, Some(path.parent().unwrap_or(Path::new("")))) {
            Ok(found) => {
                all.documents.extend(found.documents);
                all.policies.extend(found.policies);
                all.warnings.extend(found.warnings);
            }
            Err(error) => problems.push(error.to_string()),
        }
    }
    if let [(first, _), (second, _), ..] = &all.policies[..] {
        problems.push(format!(
            "{second}: the policy is defined twice; see {first}"
        ));
    }
    if problems.is_empty() {
        Ok(all)
    } else {
        Err(CliError::config(problems.join("\n")))
    }
}

/// Returns the name of a file for messages, and its contents.
pub(super) fn read(path: &Path) -> Result<(String, Vec<u8>), CliError> {
    let (name, input): (_, Box<dyn Read>) = if is_standard_input(path) {
        ("standard input".to_owned(), Box::new(io::stdin()))
    } else {
        let file = File::open(path).map_err(|error| unreadable(path, &error))?;
        (path.display().to_string(), Box::new(file))
    };
    let mut bytes = Vec::new();
    let read = input
        .take(FILE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes);
    read.map_err(|error| unreadable(path, &error))?;
    Ok((name, bytes))
}

fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns whether a file is a Sigstore trusted root, which a policy names with `trustedroot`.
fn is_trusted_root(path: &Path) -> bool {
    let mut bytes = Vec::new();
    let read = |file: File| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes);
    if !path.is_file() || File::open(path).and_then(read).is_err() {
        return false;
    }
    let content: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let media_type = content["mediaType"].as_str().unwrap_or_default();
    media_type.starts_with(TRUSTED_ROOT)
}

fn unreadable(path: &Path, error: &io::Error) -> CliError {
    CliError::config(format!("{}: cannot be read: {error}", path.display()))
}

/// Collects a file, or the documents below a directory in name order. Skips hidden entries, such as
/// `.git`, trusted roots, and whatever a link or another argument has already led to.
fn find(
    path: &Path,
    seen: &mut BTreeSet<PathBuf>,
    files: &mut Vec<PathBuf>,
) -> Result<(), CliError> {
    // A pipe has no canonical path.
    if !seen.insert(path.canonicalize().unwrap_or_else(|_| path.to_owned())) {
        return Ok(());
    }
    if is_standard_input(path) || !path.is_dir() {
        files.push(path.to_owned());
        return Ok(());
    }
    let entries = fs::read_dir(path).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
    let entries: BTreeSet<PathBuf> = entries.map_err(|error| unreadable(path, &error))?;
    for entry in entries {
        let is_hidden = entry
            .file_name()
            .is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
        let is_document = entry
            .extension()
            .is_some_and(|found| EXTENSIONS.iter().any(|it| found.eq_ignore_ascii_case(it)));
        if entry
            .file_name()
            .is_some_and(|it| it == "kustomization.yaml" || it == "kustomization.yml")
        {
            crate::print_error(&format!(
                "note: skipped {}, which belongs to Kustomize",
                entry.display()
            ));
        } else if !is_hidden && (is_document && !is_trusted_root(&entry) || entry.is_dir()) {
            find(&entry, seen, files)?;
        } else if !is_hidden && entry.is_symlink() {
            // A broken link may stand for a directory, whose resources `--prune` would delete.
            fs::metadata(&entry).map_err(|error| unreadable(&entry, &error))?;
        }
    }
    Ok(())
}
