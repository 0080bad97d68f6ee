//! Renders the command definitions as Markdown.

use clap::{Arg, Command};
use roadstead_base::testing::check_reference;

use crate::grammar::tree;

const INTRODUCTION: &str = "\
| Exit code | Meaning |
|---|---|
| 0 | Success |
| 1 | Failure |
| 2 | Invalid usage |
| 3 | Invalid configuration, or the node is no longer a member of its cluster |
| 4 | The node could not start |
| 5 | Not found |
| 6 | The node is unreachable |
| 7 | Refused, for example because a role is missing or the node is read-only |
| 8 | The command completed but found problems, such as missing blobs |
";

fn render() -> String {
    let mut root = tree().disable_help_subcommand(true);
    root.build();
    let admin = root.find_subcommand("cluster").expect("a cluster command");
    let shared: Vec<_> = admin
        .get_arguments()
        .filter(|argument| argument.is_global_set())
        .collect();
    let commands = root
        .get_subcommands()
        .map(|command| section(command, &shared));
    format!(
        "## Admin options\n\nCommands that connect to a running node accept these options.\n\
         `-o` is short for `--output`, and `-y` for `--yes`; only in `bundle create` is `-o` short for `--to`.\n\
         With `--output json`, long-running commands print one event per line.\n{}{}",
        table(shared.iter().copied()),
        commands.collect::<String>()
    )
}

fn section(command: &Command, shared: &[&Arg]) -> String {
    let mut children = Vec::from_iter(command.get_subcommands());
    children.sort_by_key(|child| child.get_display_order());
    let children: String = children
        .iter()
        .map(|child| section(child, shared))
        .collect();
    if command.is_subcommand_required_set() {
        return children;
    }
    let name = command.get_bin_name().expect("a built command");
    let about = command.get_long_about().or(command.get_about());
    let about = sentence(&about.expect("every command has help").to_string());
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ");
    let own = command.get_arguments().filter(|argument| {
        let is_shared = argument.is_global_set() && shared.contains(argument);
        !is_shared && argument.get_id() != "help"
    });
    let own = table(own);
    format!("\n## {name}\n\n{about}\n\n```text\n{usage}\n```\n{own}{children}")
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = arguments.map(row).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("\n| Argument | Description |\n|---|---|\n{rows}")
}

fn row(argument: &Arg) -> String {
    let help = argument.get_help().expect("every argument has help");
    let mut notes = vec![sentence(&help.to_string())];
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<_> = values.iter().map(|value| value.get_name()).collect();
        if !values.is_empty() {
            notes.push(format!("One of `{}`.", values.join("`, `")));
        }
        if let Some(default) = argument.get_default_values().first() {
            notes.push(format!("Default: `{}`.", default.to_string_lossy()));
        }
    }
    if let Some(variable) = argument.get_env() {
        notes.push(format!("Variable: `{}`.", variable.to_string_lossy()));
    }
    format!(
        "| `{argument}` | {} |\n",
        notes.join(" ").replace('|', "\\|")
    )
}

fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}

#[test]
fn cli_page_matches_make_docs() {
    check_reference("cli.md", "Command line", INTRODUCTION, &render());
}
