//! The tree of commands, and the rules that apply to all of them.
//!
//! A command is `roadstead NOUN VERB`, and each job has one spelling.

pub(crate) mod examples;
pub(crate) mod groups;
pub(crate) mod guesses;
#[cfg(test)]
mod reference;
pub(crate) mod scope;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;

use clap::{Arg, ArgMatches, Command, CommandFactory, FromArgMatches};

use crate::Arguments;
use crate::accounts::resources::kinds;

/// Returns every command, without the examples and the groups of the help.
pub(crate) fn tree() -> Command {
    Arguments::command().mut_subcommands(complete)
}

/// Like [`tree`], but only the command `name` is complete, which takes much less time.
pub(crate) fn tree_for(name: &OsStr) -> Command {
    Arguments::command().mut_subcommands(|command| match command.get_name() == name {
        true => complete(command),
        false => command,
    })
}

fn complete(command: Command) -> Command {
    add_short_flags(kinds::attach(command), &[])
}

/// Returns the command that matches of [`tree`] select.
pub(crate) fn select(matches: &ArgMatches) -> Result<crate::Command, clap::Error> {
    match kinds::select(matches)? {
        Some(call) => Ok(crate::Command::Resource(call)),
        None => Ok(Arguments::from_arg_matches(matches)?.command),
    }
}

/// Returns the letter that stands for a flag in every command.
fn short_flag(argument: &Arg) -> Option<char> {
    match argument.get_long()? {
        "output" if !argument.get_possible_values().is_empty() => Some('o'),
        "yes" => Some('y'),
        _ => None,
    }
}

/// Gives each flag its letter, except in a command that uses the letter for something else.
///
/// `inherited` has the global flags of the parents, without their letters.
fn add_short_flags(command: Command, inherited: &[Arg]) -> Command {
    let taken = Vec::from_iter(command.get_arguments().filter_map(Arg::get_short));
    let is_taken = |flag: &&Arg| short_flag(flag).is_some_and(|letter| taken.contains(&letter));
    let is_own = |flag: &Arg| {
        command
            .get_arguments()
            .any(|it| it.get_id() == flag.get_id())
    };
    // A command's own copy of a flag takes the place of the inherited one.
    let copies = inherited.iter().filter(is_taken).filter(|it| !is_own(it));
    let copies = Vec::from_iter(copies.cloned());
    let globals = command
        .get_arguments()
        .filter(|it| it.is_global_set() && it.get_short().is_none() && short_flag(it).is_some());
    let inherited = Vec::from_iter(inherited.iter().chain(globals).cloned());
    command
        .mut_args(|argument| match short_flag(&argument) {
            Some(letter) if !taken.contains(&letter) => argument.short(letter),
            _ => argument,
        })
        .args(copies)
        .mut_subcommands(|child| add_short_flags(child, &inherited))
}
