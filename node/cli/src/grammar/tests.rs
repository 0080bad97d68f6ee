use std::collections::BTreeMap;

use roadstead_cluster::resources::{KINDS, kind_name};

use super::*;

/// The commands that are no `NOUN VERB`, because they act on files, the program or the whole registry.
const WITHOUT_NOUN: &str = "apply completions credential-provider doctor export garbage-collect get \
    health htpasswd init login logout scanner search serve usage verify version whoami";

/// Words for what the grammar calls `list`, `show`, `create`, `update` and `delete`.
const SYNONYMS: &str = "ls get describe info inspect view add new destroy drop remove rm edit set";

/// Returns each command with its words.
fn walk() -> Vec<(String, Command)> {
    let mut root = tree().disable_help_subcommand(true);
    root.build();
    let (mut found, mut pending) = (Vec::new(), vec![(String::new(), root)]);
    while let Some((words, command)) = pending.pop() {
        for child in command.get_subcommands() {
            let words = format!("{words} {}", child.get_name()).trim().to_owned();
            found.push((words.clone(), child.clone()));
            pending.push((words, child.clone()));
        }
    }
    found.sort_by(|one, other| one.0.cmp(&other.0));
    found
}

fn words_where(is_selected: impl Fn(&str, &Command) -> bool) -> Vec<String> {
    let selected = walk().into_iter().filter(|it| is_selected(&it.0, &it.1));
    selected.map(|(words, _)| words).collect()
}

fn flag<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    command
        .get_arguments()
        .find(|it| it.get_long() == Some(long))
}

fn parse(line: &str) -> Result<String, clap::Error> {
    let matches = tree().try_get_matches_from(format!("roadstead {line}").split(' '))?;
    Ok(format!("{:?}", select(&matches)?))
}

#[test]
fn a_command_is_a_noun_and_a_verb() {
    let single = words_where(|words, command| !words.contains(' ') && !command.has_subcommands());
    assert_eq!(single, Vec::from_iter(WITHOUT_NOUN.split_whitespace()));
}

#[test]
fn every_kind_of_resource_has_the_five_verbs_once() {
    let all = words_where(|_, _| true);
    for kind in KINDS {
        let name = kind_name(*kind).to_lowercase();
        let noun = name.trim_end_matches("rule");
        for verb in ["list", "show", "create", "update", "delete"] {
            let words = format!("{noun} {verb}");
            assert_eq!(all.iter().filter(|it| **it == words).count(), 1, "{words}");
        }
    }
}

#[test]
fn no_verb_is_a_synonym_of_the_five() {
    let found = words_where(|words, command| {
        words.contains(' ') && SYNONYMS.split(' ').any(|it| it == command.get_name())
    });
    // A node exists before it is added, and after it is removed.
    assert_eq!(found, ["cluster add", "cluster remove"]);
}

#[test]
fn each_job_has_one_spelling() {
    let others = words_where(|_, command| {
        command.is_hide_set() || command.get_all_aliases().next().is_some()
    });
    assert_eq!(others, [""; 0]);
    let mut jobs = BTreeMap::new();
    for (words, command) in walk() {
        let about = command.get_about().expect("every command has help");
        assert_eq!(
            jobs.insert(about.to_string(), words.clone()),
            None,
            "{words}"
        );
    }
}

#[test]
fn a_letter_has_one_meaning_in_a_command() {
    for (words, command) in walk() {
        let mut letters = Vec::from_iter(command.get_arguments().filter_map(Arg::get_short));
        letters.sort_unstable();
        assert!(letters.windows(2).all(|it| it[0] != it[1]), "{words}");
    }
}

#[test]
fn o_selects_the_format_wherever_it_is_free() {
    let without = words_where(|_, command| {
        flag(command, "output").is_some_and(|output| output.get_short() != Some('o'))
    });
    assert_eq!(without, ["bundle create"]);
    for line in [
        "project list -o json",
        "project -o json list",
        "store move status -ojson",
        "bundle inventory -o json",
        "bundle create app -o week --output json",
        "bundle --output json create app -o week",
    ] {
        assert!(parse(line).unwrap().contains("output: Json"), "{line}");
    }
    let bundle = parse("bundle create app -o json").unwrap();
    assert!(bundle.contains("output: Table") && bundle.contains("to: \"json\""));
}

#[test]
fn every_deletion_without_an_undo_takes_yes() {
    let without = words_where(|_, command| {
        let verbs = [
            "cancel", "delete", "finalize", "forget", "purge", "remove", "revoke", "skip",
        ];
        verbs.contains(&command.get_name())
            && flag(command, "yes").and_then(Arg::get_short) != Some('y')
    });
    assert_eq!(without, ["tag delete"]);
}

#[test]
fn a_command_that_selects_repositories_accepts_a_project() {
    let without = words_where(|_, command| {
        let aliases =
            flag(command, "repository").map(|it| it.get_all_aliases().unwrap_or_default());
        aliases.is_some_and(|it| !it.contains(&"project")) && flag(command, "project").is_none()
    });
    // One names the repository to create, and the other has the project as its first argument.
    assert_eq!(without, ["bundle import", "project add-member"]);
}
