//! The program's help, which fits on one screen: the everyday commands by task, then the other names.

use std::fmt::Write;

use clap::Command;

use crate::limits::HELP_COLUMNS;

const GROUPS: [(&str, &str); 4] = [
    ("Start", "init serve login whoami doctor"),
    ("Images", "search repository tag image trash"),
    ("Teams", "project user group robot webhook"),
    ("Administration", "apply get policy audit cluster gc"),
];

pub(crate) fn attach(root: Command) -> Command {
    let (mut text, styles) = (String::new(), root.get_styles());
    let (header, literal) = (*styles.get_header(), *styles.get_literal());
    for (title, names) in GROUPS {
        let _ = writeln!(text, "{header}{title}:{header:#}");
        for command in names.split(' ').filter_map(|it| root.find_subcommand(it)) {
            let about = command.get_about().cloned().unwrap_or_default();
            let name = command.get_name();
            let _ = writeln!(text, "  {literal}{name:<11}{literal:#} {about}");
        }
        text.push('\n');
    }
    let others = closing_line(&root);
    root.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{text}\
         To try it on this machine, run `roadstead init --local`.\n\
         Every command has --help, with examples.\n\n{others}"
    ))
}

/// Names the commands that are in no group.
fn closing_line(root: &Command) -> String {
    let is_grouped = |name: &&str| {
        GROUPS
            .iter()
            .any(|it| it.1.split(' ').any(|it| it == *name))
    };
    let all = root.get_subcommands().map(Command::get_name);
    let mut names = Vec::from_iter(all.filter(|it| !is_grouped(it)));
    names.sort_unstable();
    let (mut text, mut line) = (String::new(), "Other commands:".to_owned());
    for word in names.join(", ").split(' ') {
        if line.len() + word.len() >= HELP_COLUMNS {
            let _ = writeln!(text, "{line}");
            " ".clone_into(&mut line);
        }
        let _ = write!(line, " {word}");
    }
    text + &line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grammar::tree;

    #[test]
    fn the_help_fits_on_one_screen() {
        let help = attach(tree()).render_long_help().to_string();
        assert!(help.lines().count() <= 40, "{help}");
        assert!(help.lines().all(|it| it.len() <= HELP_COLUMNS), "{help}");
    }

    #[test]
    fn the_help_names_every_command_once() {
        let root = tree();
        let closing = closing_line(&root).replace("Other commands:", "");
        let others = closing.split(',').map(str::trim);
        let grouped = GROUPS.iter().flat_map(|it| it.1.split(' '));
        let mut named = Vec::from_iter(grouped.chain(others));
        let mut commands = Vec::from_iter(root.get_subcommands().map(Command::get_name));
        named.sort_unstable();
        commands.sort_unstable();
        assert_eq!(named, commands);
    }
}
