//! `roadstead access test`: explains an access decision.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::resources::explain_project_access_request::FileGroups;
use roadstead_proto::rpc::resources::{ExplainProjectAccessRequest, ProjectAccess};
use serde_json::json;
use tonic::Code;

use super::remote::{CliError, Node, Options, print_either};
use crate::auth::User;
use crate::auth::explanation::{Question, Reason};
use crate::config::sign_in::Namespace;
use crate::config::{Action, ROBOT_PREFIX, Rules};

#[derive(Debug, Args)]
pub(super) struct Arguments {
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
    Test(Test),
}

#[derive(Debug, Args)]
struct Test {
    /// User name as in the rules, robot+NAME, or `anonymous`.
    user: String,
    /// One of pull, push, delete and admin.
    action: Action,
    /// Repository name.
    repository: RepositoryName,
    /// Add a group, such as ldap:developers. Repeatable.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// Configuration file [default: $REGISTRY_CONFIGURATION_PATH].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let Command::Test(test) = command;
    let loaded =
        super::load(test.config.clone()).map_err(|error| CliError::config(error.to_string()))?;
    let answer = match loaded.config.access {
        Some(access) => {
            if test.config.is_none() {
                super::note_implicit_file();
            }
            test.with_file(&access.rules, &options).await?
        }
        None if test.config.is_some() => {
            return Err(CliError::config(
                "the configuration has no access section; omit --config to ask a node",
            ));
        }
        None => test.ask_node(&options, None).await?,
    };
    let ProjectAccess {
        is_allowed,
        reasons,
        ..
    } = answer;
    let verdict = if is_allowed { "allowed" } else { "denied" };
    let document = json!({ "is_allowed": is_allowed, "reasons": reasons });
    let text = format!("{verdict}\n  {}", reasons.join("\n  "));
    print_either(options.output, &document, &text)?;
    if is_allowed {
        Ok(())
    } else {
        Err(CliError::found())
    }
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
        let with_rules = file.is_none();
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
            repository: self.repository.to_string(),
            with_rules,
        };
        let node = Node::connect(options).await?;
        let mut client = node.resources();
        // Such a cluster has no projects.
        let is_old = |code| matches!(code, Code::Unimplemented | Code::FailedPrecondition);
        match client.explain_project_access(request).await {
            Ok(answer) if with_rules && !answer.get_ref().has_rules => Err(CliError::config(
                "the node is too old to explain its access rules; pass its file with --config",
            )),
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if !with_rules && is_old(status.code()) => Ok(ProjectAccess::default()),
            Err(status) => Err(node.failed(&status)),
        }
    }

    /// Applies the rules of a file in place of the node's.
    async fn with_file(&self, rules: &Rules, options: &Options) -> Result<ProjectAccess, CliError> {
        let asked = self.ask_node(options, Some(rules)).await;
        let mut answer = asked.unwrap_or_else(|error| {
            // The rules can be tested before any node runs.
            super::print_warning(&format!("projects were not checked: {}", error.message()));
            ProjectAccess::default()
        });
        if answer.is_disabled {
            return Ok(answer);
        }
        let question = Question {
            name: &self.user,
            action: self.action,
            repository: self.repository.as_str(),
        };
        let reasons = match self.user.strip_prefix(ROBOT_PREFIX) {
            Some(name) => for_robot(&question, rules, name, options).await?,
            None => {
                let groups = self.groups.iter().chain(&answer.groups);
                let user = self.name().map(|name| User {
                    name,
                    groups: groups.map(|group| Namespace::canonical(group)).collect(),
                    ..User::default()
                });
                question.by_rules(rules, user.as_ref(), None)
            }
        };
        if reasons.is_empty() {
            let text = format!("no rule matches {}", self.repository);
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
    let robots = super::robots::list(&Node::connect(options).await?).await?;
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
    Ok(vec![Reason {
        is_allowed: false,
        text,
    }])
}
