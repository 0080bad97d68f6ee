//! Points from commands that newcomers guess to those that exist.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Replaces the similar names in the error for an unknown command, if its intent is clear.
pub(crate) fn explain(error: &mut Error, arguments: &[OsString]) {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return;
    }
    let words = Vec::from_iter(arguments.iter().filter_map(|word| word.to_str()));
    let tip = match words.as_slice() {
        [_, "restore", ..] => "use `roadstead trash restore` for a deleted image, or `roadstead \
                               cluster restore` for a backup"
            .to_owned(),
        [
            _,
            "cache",
            verb @ ("list" | "show" | "create" | "delete" | "test"),
            ..,
        ] => {
            format!("use `roadstead upstream {verb}` for a pull-through cache")
        }
        [
            _,
            noun @ ("user" | "project" | "group" | "robot"),
            "remove",
            ..,
        ] => {
            format!("use `roadstead {noun} delete NAME`")
        }
        _ => return,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    let tips = ContextValue::StyledStrs(vec![tip.into()]);
    error.insert(ContextKind::Suggested, tips);
}
