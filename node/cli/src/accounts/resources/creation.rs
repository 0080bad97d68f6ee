//! The flags of a kind, and the verb `create`, which turns them into the document of a new resource.

use std::io::{self, Read};

use clap::builder::{BoolValueParser, PossibleValuesParser, StringValueParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgMatches};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::resources::kind_name;
use roadstead_config::ADMIN_GROUP;
use roadstead_config::resources::from_json;
use roadstead_config::text::secret_line;
use roadstead_proto::rpc::resources::{ApplyResourcesRequest, Document, Kind};
use serde_json::{Value, json};

use super::kinds::Noun;
use crate::connection::remote::{CliError, Node, Output, print_either};
use crate::grammar::scope;
use crate::limits::SECRET_BYTES_MAX;
use crate::print_warning;
use crate::setup::htpasswd;

/// The ID of the flag that names projects instead of repositories.
pub(super) const PROJECTS: &str = "projects";

/// A flag that sets the key of the same name.
pub(super) fn text(key: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    let flag = Arg::new(key).long(key).value_name(value_name).help(help);
    let parser = StringValueParser::new().map(Value::String);
    flag.action(ArgAction::Set).value_parser(parser)
}

/// Like [`text`], for one of several words.
pub(super) fn choice(
    key: &'static str,
    value_name: &'static str,
    words: &'static [&'static str],
    help: &'static str,
) -> Arg {
    let parser = PossibleValuesParser::new(words.iter().copied()).map(Value::String);
    text(key, value_name, help).value_parser(parser)
}

/// A flag that adds an item to a list each time.
pub(super) fn list(
    key: &'static str,
    flag: &'static str,
    value_name: &'static str,
    help: &'static str,
) -> Arg {
    let flag = text(key, value_name, help).long(flag);
    flag.action(ArgAction::Append)
}

/// The flag that adds an owner to the members of a project.
pub(super) fn owners(help: &'static str) -> Arg {
    let owner = |user: String| json!({ "user": user, "role": "owner" });
    list("members", "owner", "USER", help).value_parser(StringValueParser::new().map(owner))
}

/// The flags that fill the list `repositories`.
pub(super) fn repositories(help: &'static str) -> Vec<Arg> {
    let whole = "Like --repository, for all repositories of a project";
    vec![
        list("repositories", "repository", "PATTERN", help),
        list(PROJECTS, "project", "NAME", whole),
    ]
}

/// A flag that sets the key of the same name to true, or with `=false` to false.
pub(super) fn switch(key: &'static str, help: &'static str) -> Arg {
    let flag = text(key, "BOOL", help).value_parser(BoolValueParser::new().map(Value::Bool));
    let flag = flag.num_args(0..=1).require_equals(true);
    flag.default_missing_value("true")
        .hide_possible_values(true)
}

/// A flag that reads a key from standard input, because other users can see a command line.
pub(super) fn secret(key: &'static str, flag: &'static str, help: &'static str) -> Arg {
    let flag = Arg::new(key).long(flag).help(help);
    flag.action(ArgAction::SetTrue)
}

/// The keys of a resource that the command line names.
#[derive(Debug)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) fields: Value,
    /// The key whose value is on standard input.
    secret_key: Option<String>,
}

impl Named {
    pub(super) fn new(flags: &[Arg], name: String, matches: &ArgMatches) -> Self {
        let (mut fields, mut secret_key) = (json!({}), None);
        for flag in flags {
            let key = flag.get_id().as_str();
            match flag.get_action() {
                ArgAction::SetTrue if matches.get_flag(key) => secret_key = Some(key.to_owned()),
                ArgAction::Append if let Some(items) = matches.get_many::<Value>(key) => {
                    let mut items = Vec::from_iter(items.cloned());
                    if key == PROJECTS {
                        let names = items.iter().filter_map(Value::as_str);
                        let patterns = names.flat_map(scope::of_project).map(Value::String);
                        let named = fields["repositories"].as_array().into_iter().flatten();
                        fields["repositories"] = named.cloned().chain(patterns).collect();
                    } else {
                        items.retain(|item| item != "");
                        fields[key] = items.into();
                    }
                }
                ArgAction::Set if let Some(value) = matches.get_one::<Value>(key) => {
                    fields[key] = value.clone();
                }
                _ => {}
            }
        }
        Self {
            name,
            fields,
            secret_key,
        }
    }

    /// Adds the secret on standard input, if a flag announces one. Returns whether one does.
    pub(super) async fn read_secret(&mut self, kind: Kind) -> Result<bool, CliError> {
        let Some(key) = &self.secret_key else {
            return Ok(false);
        };
        let input = read_input().await?;
        self.fields[key] = match kind {
            Kind::User => htpasswd::password(&input)?.into(),
            _ => one_line(&input)?.into(),
        };
        Ok(true)
    }
}

pub(super) async fn create(
    node: &Node,
    output: Output,
    noun: &Noun,
    mut creation: Named,
) -> Result<(), CliError> {
    let mut printed = json!({ "name": creation.name });
    let mut message = format!("{} {} created", noun.word, creation.name);
    match (creation.read_secret(noun.kind).await?, noun.kind) {
        (true, Kind::User) => printed["password"] = Value::Null,
        (false, Kind::User) => {
            let password = roadstead_auth::accounts::secret::random::<16>().map_err(failed)?;
            message += &format!("\npassword, which is not shown again: {password}");
            creation.fields["password"] = password.as_str().into();
            printed["password"] = password.into();
        }
        _ => {}
    }
    creation.fields["kind"] = kind_name(noun.kind).into();
    creation.fields["name"] = creation.name.as_str().into();
    // With this version, the node never changes a resource that exists.
    creation.fields["version"] = 0.into();
    let request = ApplyResourcesRequest {
        documents: vec![document(&creation.fields)?],
        ..ApplyResourcesRequest::default()
    };
    let applied = node.resources().apply_resources(request).await;
    let applied = applied.map_err(|status| node.rejected(&status))?;
    for warning in &applied.get_ref().warnings {
        print_warning(warning);
    }
    if (noun.kind, creation.name.as_str()) != (Kind::Group, ADMIN_GROUP) {
        message += &noun.advice.replace("NAME", &creation.name);
    }
    print_either(output, &printed, &message)
}

fn failed(error: impl std::fmt::Display) -> CliError {
    CliError::general(error.to_string())
}

async fn read_input() -> Result<String, CliError> {
    // Waiting for input must not block the connection's keepalive.
    let read = spawn_blocking(|| io::read_to_string(io::stdin().take(SECRET_BYTES_MAX)));
    read.await.map_err(failed)?.map_err(failed)
}

/// Returns the secret in what was read from standard input.
fn one_line(input: &str) -> Result<&str, CliError> {
    let line = secret_line(input);
    if line.is_empty() || line.contains(char::is_control) {
        return Err(CliError::usage(
            "the secret on standard input must be one line that is not empty",
        ));
    }
    Ok(line)
}

pub(super) fn document(fields: &Value) -> Result<Document, CliError> {
    from_json(fields).map_err(|error| {
        let problems = error.problems().iter();
        let problems = problems.map(|it| it.trim_start_matches("resource: "));
        CliError::usage(Vec::from_iter(problems).join("; "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_one_line_without_its_ending() {
        assert_eq!(one_line("\u{feff} pa ss \r\n").unwrap(), " pa ss ");
        for input in ["", "\n", "one\ntwo\n"] {
            assert_eq!(one_line(input).unwrap_err().code, 2, "{input:?}");
        }
    }
}
