//! Groups the commands in the program's help by task, with the everyday ones first.

use std::fmt::Write;

use clap::Command;

const GROUPS: [(&str, &str); 7] = [
    ("Start", "init serve login doctor"),
    ("Images", "search repository tag image trash usage"),
    (
        "Teams and access",
        "project user robot apply get delete access audit",
    ),
    (
        "Rules and scans",
        "policy retention vulnerabilities scanner in-use",
    ),
    (
        "Other registries",
        "upstream replication accounts notifications bundle import export",
    ),
    (
        "Operation",
        "backup cluster gc garbage-collect verify store cache upload config health",
    ),
    (
        "This program",
        "context logout htpasswd completions version",
    ),
];

pub(super) fn attach(root: Command) -> Command {
    let (mut text, styles) = (String::new(), root.get_styles());
    let (header, literal) = (*styles.get_header(), *styles.get_literal());
    for (title, names) in GROUPS {
        let _ = writeln!(text, "{header}{title}:{header:#}");
        for command in names.split(' ').filter_map(|it| root.find_subcommand(it)) {
            let names = Vec::from_iter(command.get_name_and_visible_aliases()).join(", ");
            let about = command.get_about().cloned().unwrap_or_default();
            let _ = writeln!(text, "  {literal}{names:<16}{literal:#} {about}");
        }
        text.push('\n');
    }
    root.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{text}{header}Options:{header:#}\n{{options}}\n\n\
         To try it on this machine, run `roadstead init --local`. Every command has --help."
    ))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Arguments;

    #[test]
    fn every_command_is_in_one_group() {
        let root = Arguments::command();
        let mut commands = Vec::from_iter(root.get_subcommands().map(Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|it| it.1.split(' ')));
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
