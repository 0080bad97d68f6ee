//! `roadstead init --update`: brings a setup in line with the files that people edit.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use roadstead_config::setup;
use serde_json::json;

use super::certificates::OF_NODE;
use super::derive::{derive, schema};
use super::files::{self, CHECKSUMS, Files, GITIGNORE, HISTORY, INVENTORY, PASSWORD};
use super::plan::{self, Plan};
use super::{Fallible, adopt, failure, installed, report, templates};
use crate::connection::remote::{CliError, Output, print_either};
use crate::{print_note, print_warning};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Derive the files of an existing setup from its setup.yml, and renew its certificates.
    #[arg(long, conflicts_with_all = super::NOT_LOCAL, conflicts_with_all = super::NOT_UPDATED)]
    pub(super) update: bool,
    /// With --update, print the changes without making them.
    #[arg(long)]
    dry_run: bool,
    /// With --update, take the passwords and keys from this copy of the hosts' files, and print
    /// the other differences.
    #[arg(long, value_name = "DIR")]
    adopt: Option<PathBuf>,
    /// With --update, confirm that clients no longer use these names.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    drop_name: Vec<String>,
    /// Output format of --update.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

impl Options {
    /// Clap's `requires` would not apply together with an option that conflicts with `--update`.
    pub(super) fn need_update(&self) -> bool {
        self.dry_run
            || self.adopt.is_some()
            || !self.drop_name.is_empty()
            || self.output != Output::Table
    }
}

pub(super) fn run(directory: &Path, options: &Options) -> Result<(), CliError> {
    if !options.dry_run {
        files::check_owner(directory).map_err(failure)?;
    }
    let current = Files::load(directory).map_err(failure)?;
    let outcome = if current.get(setup::FILE).is_none() && options.adopt.is_none() {
        describe(&current)
    } else {
        let hosts = options.adopt.as_deref().map(Files::load).transpose();
        hosts.and_then(|hosts| update(&current, hosts.as_ref(), options))
    };
    let mut outcome = outcome.map_err(failure)?;
    if options.dry_run {
        print_note("Dry run: no file is changed.");
    } else {
        apply(directory, &outcome.plan).map_err(failure)?;
        outcome.warnings.extend(current.protect(directory));
    }
    for warning in &outcome.warnings {
        print_warning(warning);
    }
    print_either(options.output, &outcome.document, &outcome.text)?;
    if outcome.hosts_differ {
        return Err(CliError::found());
    }
    Ok(())
}

#[derive(Default)]
struct Outcome {
    plan: Plan,
    text: String,
    document: serde_json::Value,
    warnings: Vec<String>,
    hosts_differ: bool,
}

/// Adds the editable files to a directory from release 0.5 or older, and changes no other.
fn describe(current: &Files) -> Fallible<Outcome> {
    let mut plan = Plan {
        written: adopt::describe(current)?,
        ..Plan::default()
    };
    let mut described = current.clone();
    described.extend(&plan.written);
    // The next run reports an error, when the file that it names exists.
    if let Ok(derived) = derive(&described, SystemTime::now()) {
        let mut unedited = Files::default();
        for (path, old) in current.iter() {
            if derived
                .files
                .get(path)
                .is_some_and(|new| plan::difference(path, old, new).is_none())
            {
                unedited.add(path, old);
            }
        }
        plan.record.add(CHECKSUMS, plan::record(&unedited));
    }
    plan.record
        .extend(&installed::record(current, &[&plan.written]));
    described.extend(&plan.record);
    plan.written.extend(&additions(&described)?);
    plan.written.extend(&schema(&described));
    let changes = report::changes(current, &plan);
    Ok(Outcome {
        text: format!(
            "{}\n\nThe hosts may have newer passwords and settings than this directory. Check the \
             nodes and proxies in setup.yml, and run the playbook adopt.yml (docs/guides/ansible.md).",
            changes.join("\n")
        ),
        document: json!({ "changes": changes }),
        plan,
        ..Outcome::default()
    })
}

/// Returns the files that a directory from an earlier release lacks.
fn additions(current: &Files) -> Fallible<Files> {
    let mut added = Files::default();
    if current.get(INVENTORY).is_none() {
        added.add(INVENTORY, templates::INVENTORY);
    }
    let ignored = String::from_utf8_lossy(current.get(GITIGNORE).unwrap_or_default());
    if !ignored
        .lines()
        .any(|line| Some(line) == templates::IGNORED.lines().next())
    {
        added.add(
            GITIGNORE,
            format!("{ignored}\n{}", templates::IGNORED).trim_start(),
        );
    }
    // A host that release 0.6 installed knows only the checksums of its files.
    if current.get(HISTORY).is_none() {
        let checksums = BTreeSet::from_iter(plan::recorded(current)?.into_values());
        let lines = String::from_iter(checksums.into_iter().map(|checksum| checksum + "\n"));
        added.add(HISTORY, format!("{}{lines}", templates::HISTORY));
    }
    Ok(added)
}

fn update(current: &Files, hosts: Option<&Files>, options: &Options) -> Fallible<Outcome> {
    let adopted = hosts.map(|hosts| adopt::take(current, hosts)).transpose()?;
    let adopted = adopted.unwrap_or_default();
    if let Some(hosts) = options.adopt.as_deref().zip(hosts) {
        installed::check(current, &adopted.files, hosts)?;
    }
    let mut sources = additions(current)?;
    sources.extend(&adopted.files);
    let mut input = current.clone();
    // A node that supplied no certificates needs new ones from the new CA.
    input.retain(|path| adopted.losses.is_empty() || !OF_NODE.contains(&files::file_name(path)));
    input.extend(&sources);
    let derived = derive(&input, SystemTime::now())?;
    let lost_names = &derived.certificates.lost_names;
    if !lost_names
        .iter()
        .all(|name| options.drop_name.contains(name))
    {
        let names = Vec::from_iter(lost_names.iter().cloned()).join(",");
        return Err(format!(
            "nothing was changed, because clients that use {names} would no longer accept the \
             certificate. Check `host` and `config.http.host` in setup.yml. To give up the name, \
             pass --drop-name {names}, or to a playbook -e roadstead_drop_name={names}"
        )
        .into());
    }
    let mut plan = plan::plan(current, &sources, &derived)?;
    plan.written.extend(&schema(&input));
    if adopted.is_rebuilt
        && let Some(password) = current.get(PASSWORD)
    {
        plan.preserved.add(format!("replaced/{PASSWORD}"), password);
        plan.removed.push(PASSWORD.to_owned());
    }
    let record = installed::record(current, &[&adopted.files, &plan.written]);
    plan.record.extend(&record);
    if !plan.edited.is_empty() {
        return Err(format!(
            "nothing was changed, because these generated files were edited:\n  {}\nMake each \
             change in setup.yml, shared/ or ca/ instead. Delete a generated file to discard its edit.",
            plan.edited.join("\n  ")
        ).into());
    }
    let differences = hosts.map(|hosts| adopt::differences(hosts, &sources, &derived.all_files()));
    let differences = differences.unwrap_or_default();
    let mut text = report::text(current, &plan, &derived);
    if !differences.is_empty() {
        text += "\n\nThese files of the hosts differ from the setup. Move what you want to keep to \
                 setup.yml, shared/ or ca/:";
        text.extend(
            differences
                .values()
                .flat_map(|difference| ["\n  ", difference.as_str()]),
        );
    }
    let warnings = [adopted.losses, derived.all_warnings()].concat();
    Ok(Outcome {
        document: report::document(current, &plan, &derived, &differences, &warnings),
        text,
        plan,
        warnings,
        hosts_differ: !differences.is_empty(),
    })
}

/// In this order, an interruption loses nothing, and the next run completes the work.
fn apply(directory: &Path, plan: &Plan) -> Fallible<()> {
    plan.preserved.save(directory, files::mode)?;
    plan.written.save(directory, files::mode)?;
    for path in &plan.removed {
        files::remove(directory, path)?;
    }
    plan.record.save(directory, files::mode)
}
