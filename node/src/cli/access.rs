//! `roadstead access test`: explains an access decision.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::resources::{ExplainProjectAccessRequest, ProjectAccess};
use serde_json::json;
use tonic::Code;

use super::remote::{CliError, Node, Options, print_either};
use crate::auth::User;
use crate::auth::robots::parse_grant;
use crate::auth::rules::Subject;
use crate::config::sign_in::Namespace;
use crate::config::{Action, Grant, ROBOT_PREFIX, Rules};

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
    /// Reads the rules from the configuration, and asks a node about projects and robot accounts.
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

struct Decision {
    is_allowed: bool,
    reasons: Vec<String>,
}

pub(super) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let Command::Test(test) = arguments.command;
    let loaded =
        super::load(test.config.clone()).map_err(|error| CliError::config(error.to_string()))?;
    let Some(access) = loaded.config.access else {
        return Err(CliError::config(
            "the configuration has no access section; pass the node's file with --config",
        ));
    };
    let mut user = User {
        name: Namespace::canonical(&test.user),
        groups: test
            .groups
            .iter()
            .map(|it| Namespace::canonical(it))
            .collect(),
        ..User::default()
    };
    let projects = test.in_projects(&user, &arguments.options).await;
    user.groups
        .extend(projects.iter().flat_map(|it| it.groups.clone()));
    let Decision {
        mut is_allowed,
        mut reasons,
    } = match test.user.strip_prefix(ROBOT_PREFIX) {
        Some(name) => {
            test.for_robot(&access.rules, name, &arguments.options)
                .await?
        }
        None => test.for_user(
            &access.rules,
            Some(&user).filter(|user| user.name != "anonymous"),
        ),
    };
    if reasons.is_empty() {
        reasons.push(format!("no rule matches {}", test.repository));
    }
    match projects {
        Ok(access) => {
            is_allowed |= access.is_allowed;
            reasons.extend(access.reasons);
        }
        // The rules can be tested before any node runs.
        Err(error) => {
            super::print_warning(&format!("projects were not checked: {}", error.message()))
        }
    }
    let verdict = if is_allowed { "allowed" } else { "denied" };
    let document = json!({ "is_allowed": is_allowed, "reasons": reasons });
    print_either(
        arguments.options.output,
        &document,
        &format!("{verdict}\n  {}", reasons.join("\n  ")),
    )?;
    if is_allowed {
        Ok(())
    } else {
        Err(CliError::found())
    }
}

impl Test {
    async fn in_projects(&self, user: &User, options: &Options) -> Result<ProjectAccess, CliError> {
        let request = ExplainProjectAccessRequest {
            user: if user.name != "anonymous" {
                user.name.clone()
            } else {
                String::new()
            },
            groups: user.groups.clone(),
            action: self.action.as_str().to_owned(),
            repository: self.repository.to_string(),
        };
        let node = Node::connect(options).await?;
        match super::resources::client(&node)
            .explain_project_access(request)
            .await
        {
            Ok(access) => Ok(access.into_inner()),
            // The cluster is too old to have projects.
            Err(status)
                if matches!(
                    status.code(),
                    Code::Unimplemented | Code::FailedPrecondition
                ) =>
            {
                Ok(ProjectAccess::default())
            }
            Err(status) => Err(node.failed(&status)),
        }
    }

    fn for_user(&self, rules: &Rules, user: Option<&User>) -> Decision {
        let repository = self.repository.as_str();
        let matching = rules
            .list
            .iter()
            .enumerate()
            .filter(|(_, rule)| rule.grant.matches(repository));
        let reasons = matching.map(|(index, rule)| {
            let subject = match rules.subject(rule, user, None) {
                None => return format!("access.rules[{index}] does not apply to {}", self.user),
                Some(Subject::Everyone) => "everyone".to_owned(),
                Some(Subject::User("*")) => "every user".to_owned(),
                Some(Subject::User(name)) => format!("user {name}"),
                Some(Subject::Group(name)) => format!("group {name}"),
            };
            format!(
                "access.rules[{index}] {} to {subject}",
                self.effect(&rule.grant)
            )
        });
        Decision {
            is_allowed: rules.allow(user, None, self.action, repository),
            reasons: reasons.collect(),
        }
    }

    async fn for_robot(
        &self,
        rules: &Rules,
        name: &str,
        options: &Options,
    ) -> Result<Decision, CliError> {
        let robots = super::robots::list(&Node::connect(options).await?).await?;
        if robots.iter().any(|it| it.name == name && it.is_disabled) {
            return Ok(Decision {
                is_allowed: false,
                reasons: vec![format!("robot account {name} is disabled")],
            });
        }
        let Some(robot) = robots
            .iter()
            .find(|robot| robot.name == name && !robot.is_expired)
        else {
            return Ok(Decision {
                is_allowed: false,
                reasons: vec![format!(
                    "robot account {name} does not exist or has expired"
                )],
            });
        };
        let mut decision = self.for_user(rules, None);
        for stored in &robot.grants {
            let grant =
                parse_grant(&stored.repository, &stored.actions).map_err(CliError::general)?;
            if grant.matches(self.repository.as_str()) {
                decision.is_allowed |= grant.includes(self.action);
                decision.reasons.push(format!(
                    "the robot account {} in {}",
                    self.effect(&grant),
                    stored.repository
                ));
            }
        }
        Ok(decision)
    }

    fn effect(&self, grant: &Grant) -> String {
        let actions: Vec<_> = grant.actions.iter().map(|action| action.as_str()).collect();
        let only = if grant.includes(self.action) {
            ""
        } else {
            "only "
        };
        format!("grants {only}{}", actions.join(", "))
    }
}
