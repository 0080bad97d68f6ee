//! The verb `create`: turns flags into the document of a new resource, and applies it.

use std::io::{self, Read};

use clap::builder::{PossibleValuesParser, StringValueParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgMatches};
use roadstead_cluster::resources::kind_name;
use roadstead_proto::rpc::resources::{ApplyResourcesRequest, Document, Kind};
use serde_json::{Value, json};

use super::kinds::Noun;
use crate::base::task::spawn_blocking;
use crate::cli::limits::SECRET_BYTES_MAX;
use crate::cli::remote::{CliError, Node, Output, print_either};
use crate::cli::{htpasswd, print_warning};
use crate::config::ADMIN_GROUP;
use crate::config::resources::from_json;
use crate::config::text::secret_line;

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

/// A flag that sets the key of the same name to true.
pub(super) fn switch(key: &'static str, help: &'static str) -> Arg {
    let flag = Arg::new(key).long(key).help(help);
    flag.action(ArgAction::SetTrue)
}

/// A flag that reads a key from standard input, because other users can see a command line.
pub(super) fn secret(key: &'static str, flag: &'static str, help: &'static str) -> Arg {
    switch(key, help).long(flag)
}

/// A new resource, as the command line describes it.
#[derive(Debug)]
pub(super) struct Creation {
    name: String,
    fields: Value,
    /// The key whose value is on standard input.
    secret_key: Option<String>,
}

impl Creation {
    pub(super) fn new(noun: &Noun, name: String, matches: &ArgMatches) -> Self {
        // With this version, the node never changes a resource that exists.
        let mut fields = json!({ "kind": kind_name(noun.kind), "name": name, "version": 0 });
        let mut secret_key = None;
        for flag in (noun.flags)() {
            let key = flag.get_id().as_str();
            let is_secret = flag.get_long().is_some_and(|it| it.ends_with("-stdin"));
            let value = match flag.get_action() {
                ArgAction::SetTrue => matches.get_flag(key).then_some(Value::Bool(true)),
                ArgAction::Append => matches
                    .get_many::<Value>(key)
                    .map(|items| items.cloned().collect()),
                _ => matches.get_one::<Value>(key).cloned(),
            };
            match value {
                Some(_) if is_secret => secret_key = Some(key.to_owned()),
                Some(value) => fields[key] = value,
                None => {}
            }
        }
        Self {
            name,
            fields,
            secret_key,
        }
    }
}

pub(super) async fn create(
    node: &Node,
    output: Output,
    noun: &Noun,
    mut creation: Creation,
) -> Result<(), CliError> {
    let mut printed = json!({ "name": creation.name });
    let mut message = format!("{} {} created", noun.word, creation.name);
    match (creation.secret_key, noun.kind) {
        (Some(key), Kind::User) => {
            creation.fields[key] = htpasswd::password(&read_input().await?)?.into();
            printed["password"] = Value::Null;
        }
        (Some(key), _) => creation.fields[key] = one_line(&read_input().await?)?.into(),
        (None, Kind::User) => {
            let password = crate::auth::secret::random::<16>().map_err(failed)?;
            message += &format!("\npassword, which is not shown again: {password}");
            creation.fields["password"] = password.as_str().into();
            printed["password"] = password.into();
        }
        (None, _) => {}
    }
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

fn document(fields: &Value) -> Result<Document, CliError> {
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
