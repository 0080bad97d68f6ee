//! `roadstead access`: explains an access decision, and lists who has access.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use roadstead_auth::User;
use roadstead_auth::access::explanation::{Question, Reason};
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, ROBOT_PREFIX, Rules};
use roadstead_images::browse::{DENIED_ACCOUNT, parse_image, present};
use roadstead_projects::{show_holder, show_status};
use roadstead_proto::rpc::resources::explain_project_access_request::FileGroups;
use roadstead_proto::rpc::resources::{
    ExplainProjectAccessRequest, ListAccessRequest, ProjectAccess,
};
use roadstead_proto::{Reference, RepositoryName};
use serde_json::json;

use crate::connection::remote::{CliError, Options, Output, print_either};
use crate::terminal::table::{Table, left};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Explain whether access rules or projects allow an action. Exits with 0 if so and 8 if not.
    ///
    /// Asks a node. With a configuration file, it tests the rules of that file in place of the node's.
    /// With a tag or a digest, it also checks that image, including the pull gate.
    Test(Test),
    /// List who may push to a repository, or perform another action, and the source of each right.
    List(List),
}

#[derive(Debug, Args)]
struct List {
    /// Repository name.
    repository: RepositoryName,
    /// One of pull, push, delete and admin.
    #[arg(long, default_value = "push")]
    action: Action,
}

#[derive(Debug, Args)]
struct Test {
    /// User name as in the rules, robot+NAME, or `anonymous`.
    user: String,
    /// One of pull, push, delete and admin.
    action: Action,
    /// Repository name, optionally with `:TAG` or `@DIGEST`.
    #[arg(value_name = "REPOSITORY", value_parser = image)]
    image: Image,
    /// Assume this group, such as ldap:developers, instead of the user's own. Repeatable.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// Configuration file [default: $REGISTRY_CONFIGURATION_PATH].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Debug, Clone)]
struct Image {
    repository: RepositoryName,
    reference: Option<Reference>,
}

fn image(text: &str) -> Result<Image, String> {
    let (repository, reference) = parse_image(text).map_err(|error| error.to_string())?;
    Ok(Image {
        repository,
        reference,
    })
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    match command {
        Command::Test(test) => run_test(&test, &options).await,
        Command::List(list) => run_list(&list, &options).await,
    }
}

async fn run_test(test: &Test, options: &Options) -> Result<(), CliError> {
    let loaded =
        crate::load(test.config.clone()).map_err(|error| CliError::config(error.to_string()))?;
    let answer = match loaded.config.access {
        Some(access) => {
            if test.config.is_none() {
                crate::note_implicit_file();
            }
            test.with_file(&access.rules, options).await?
        }
        None if test.config.is_some() => {
            return Err(CliError::config(
                "the configuration has no access section; omit --config to ask a node",
            ));
        }
        None => test.ask_node(options, None).await?,
    };
    let has_reference = test.image.reference.is_some();
    print_answer(options.output, answer, has_reference)
}

fn print_answer(
    output: Output,
    answer: ProjectAccess,
    has_reference: bool,
) -> Result<(), CliError> {
    let image = answer.image.filter(|_| answer.is_allowed);
    let is_allowed = answer.is_allowed && image.as_ref().is_none_or(|image| image.is_allowed);
    let verdict = match &image {
        Some(image) => Some(image.verdict.as_str()),
        None => has_reference.then_some(DENIED_ACCOUNT),
    };
    let mut text = (if is_allowed { "allowed" } else { "denied" }).to_owned();
    let image_reasons = image.iter().flat_map(|image| &image.reasons);
    for reason in answer.reasons.iter().chain(image_reasons) {
        text += &format!("\n  {reason}");
    }
    let document = json!({
        "is_allowed": is_allowed,
        "has_access": answer.is_allowed,
        "verdict": verdict,
        "reasons": answer.reasons,
        "image": image.as_ref().map(|image| json!({ "result": image.result, "reasons": image.reasons })),
        "groups_as_of_unix_ms": present(answer.groups_as_of_unix_ms),
        "notes": answer.notes,
    });
    print_either(output, &document, &with_notes(text, &answer.notes))?;
    if is_allowed {
        Ok(())
    } else {
        Err(CliError::found())
    }
}

async fn run_list(list: &List, options: &Options) -> Result<(), CliError> {
    let (repository, action) = (list.repository.as_str(), list.action.as_str());
    let request = ListAccessRequest {
        repository: repository.to_owned(),
        action: action.to_owned(),
    };
    let node = options.connect().await?;
    let answer = node.reply(node.resources().list_access(request).await)?;
    let mut table = Table::new(&["WHO", "STATUS", "SOURCE"].map(left));
    for holder in &answer.holders {
        for source in &holder.sources {
            let description = source.description.clone();
            table.row([show_holder(holder), show_status(holder), description]);
        }
    }
    let text = if answer.holders.is_empty() {
        format!("No rule, project or grant allows {action} in {repository}.")
    } else {
        format!("Who has {action} access to {repository}:\n{table}")
    };
    let document = json!({
        "repository": repository,
        "action": action,
        "holders": answer.holders,
        "is_complete": answer.is_complete,
        "notes": answer.notes,
    });
    print_either(options.output, &document, &with_notes(text, &answer.notes))
}

fn with_notes(mut text: String, notes: &[String]) -> String {
    for note in notes {
        text += &format!("\nnote: {note}");
    }
    text
}

impl Test {
    /// Returns `None` for an anonymous client.
    fn name(&self) -> Option<String> {
        Some(Namespace::canonical(&self.user)).filter(|name| name != "anonymous")
    }

    async fn ask_node(
        &self,
        options: &Options,
        file: Option<&Rules>,
    ) -> Result<ProjectAccess, CliError> {
        let user = self.name().unwrap_or_default();
        let file_groups = file.map(|rules| {
            let groups = rules.groups.iter();
            let members = groups.map(|(name, members)| (name.clone(), members.contains(&user)));
            FileGroups {
                members: members.collect(),
            }
        });
        let request = ExplainProjectAccessRequest {
            user,
            file_groups,
            groups: self.groups.clone(),
            action: self.action.as_str().to_owned(),
            repository: self.image.repository.to_string(),
            reference: self
                .image
                .reference
                .iter()
                .map(Reference::to_string)
                .collect(),
            with_rules: file.is_none(),
        };
        let node = options.connect().await?;
        node.reply(node.resources().explain_project_access(request).await)
    }

    /// Applies the rules of a file in place of the node's.
    async fn with_file(&self, rules: &Rules, options: &Options) -> Result<ProjectAccess, CliError> {
        let mut answer = match self.ask_node(options, Some(rules)).await {
            // The rules can be tested before any node runs, but an image cannot.
            Err(error) if self.image.reference.is_none() => {
                crate::print_warning(&format!("projects were not checked: {}", error.message()));
                ProjectAccess::default()
            }
            asked => asked?,
        };
        if answer.is_disabled {
            return Ok(answer);
        }
        let question = Question {
            name: &self.user,
            action: self.action,
            repository: self.image.repository.as_str(),
        };
        let reasons = match self.user.strip_prefix(ROBOT_PREFIX) {
            Some(name) => for_robot(&question, rules, name, options).await?,
            None => {
                let groups = self.groups.iter().chain(&answer.groups);
                let groups = groups.chain(&answer.source_groups);
                let user = self.name().map(|name| User {
                    name,
                    groups: groups.map(|group| Namespace::canonical(group)).collect(),
                    ..User::default()
                });
                question.by_rules(rules, user.as_ref(), None)
            }
        };
        if reasons.is_empty() {
            let text = format!("no rule matches {}", self.image.repository);
            answer.reasons.insert(0, text);
        }
        answer.is_allowed |= reasons.iter().any(|reason| reason.is_allowed);
        let texts = reasons.into_iter().map(|reason| reason.text);
        answer.reasons.splice(..0, texts);
        Ok(answer)
    }
}

async fn for_robot(
    question: &Question<'_>,
    rules: &Rules,
    name: &str,
    options: &Options,
) -> Result<Vec<Reason>, CliError> {
    let robots = super::robots::list(&options.connect().await?).await?;
    let text = match robots.iter().find(|robot| robot.name == name) {
        Some(robot) if robot.is_disabled => format!("robot account {name} is disabled"),
        Some(robot) if !robot.is_expired => {
            let mut reasons = question.by_rules(rules, None, None);
            for grant in &robot.grants {
                reasons.extend(question.by_grant(&grant.repository, &grant.actions));
            }
            return Ok(reasons);
        }
        _ => format!("robot account {name} does not exist or has expired"),
    };
    Ok(vec![Reason::new(false, text)])
}
