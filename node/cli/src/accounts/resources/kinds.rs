//! The table of kinds, from which each gets the verbs `list`, `show`, `create`, `update` and
//! `delete`.

use clap::{Arg, ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use roadstead_projects::accounts::robots::account_name;
use roadstead_proto::rpc::resources::Kind;
use serde_json::{Value, json};

use super::creation::{
    self, Named, PROJECTS, choice, list, owners, repositories, secret, switch, text,
};
use super::{Deletion, listing, update};
use crate::accounts::robots;
use crate::connection::remote::{CliError, EXIT_CODES, Options};

const VERBS: [&str; 5] = ["list", "show", "create", "update", "delete"];

/// The commands of one kind of resource.
#[derive(Debug)]
pub(super) struct Noun {
    pub(super) word: &'static str,
    pub(super) kind: Kind,
    /// One resource in a sentence.
    pub(super) label: &'static str,
    /// The help of the name.
    name: &'static str,
    /// The verbs that the noun's module defines, because they cover more than the document.
    own_verbs: &'static [&'static str],
    /// The flags of `create` and `update`. The ID of each is the key that it sets in the document.
    pub(super) flags: fn() -> Vec<Arg>,
    /// Follows the message of `create`, with the resource's name in place of NAME.
    pub(super) advice: &'static str,
    /// What else `delete` does.
    deletes: &'static str,
}

#[rustfmt::skip]
static NOUNS: [Noun; 7] = [
    Noun {
        word: "project",
        kind: Kind::Project,
        label: "project",
        name: "Project name, such as shop for the repository shop/web",
        own_verbs: &[],
        flags: || vec![
            owners("Add an owner, who manages its members and rules. Repeatable"),
            choice("visibility", "VISIBILITY", &["private", "internal", "public"], "Who may pull: its members, every signed-in user, or anyone").default_value("private"),
            text("quota", "SIZE", "Size limit, such as 100GiB"),
            description(),
        ],
        advice: "; the names of its images begin with NAME/",
        deletes: "with its robots and webhooks. Never deletes images",
    },
    Noun {
        word: "user",
        kind: Kind::User,
        label: "local user",
        name: "User name",
        own_verbs: &["list", "show"],
        flags: || vec![
            secret("password", "password-stdin", "Read the password from standard input. Otherwise a new user gets a generated one"),
            description(),
        ],
        advice: "\nto give access, run `roadstead project add-member PROJECT NAME --role developer`",
        deletes: "with its memberships, sessions and personal tokens",
    },
    Noun {
        word: "group",
        kind: Kind::Group,
        label: "group",
        name: "Group name",
        own_verbs: &[],
        flags: || vec![
            list("members", "member", "USER", "Add a member, such as alice or ldap:bob. Repeatable"),
            description(),
        ],
        advice: "\nto give access, run `roadstead project add-member PROJECT --group NAME --role developer`",
        deletes: "and remove it from every project",
    },
    Noun {
        word: "robot",
        kind: Kind::Robot,
        label: "robot account",
        name: "Account name",
        own_verbs: &["list", "show", "create"],
        flags: || vec![
            list("grants", "grant", "PATTERN:ACTIONS", "Allow actions in repositories, as in 'team/**:pull,push'. Repeatable").value_parser(grant),
            text("expires", "DURATION", "New lifetime from now, or `never`").value_parser(|text: &str| robots::lifetime_ms(text).map(Value::from)),
            description(),
        ],
        advice: "",
        deletes: "and invalidate its tokens",
    },
    Noun {
        word: "webhook",
        kind: Kind::Webhook,
        label: "webhook",
        name: "PROJECT+NAME, or a plain name for a webhook that receives the events of all repositories",
        own_verbs: &[],
        flags: || [vec![
            text("url", "URL", "URL that receives the events").required(true),
            text("format", "FORMAT", "Format of the requests: distribution (the default), harbor, slack, teams or cloudevents"),
            list("actions", "action", "ACTION", "Send only this action, such as push. Repeatable"),
            secret("secret", "secret-stdin", "Read the key that signs the requests from standard input"),
        ], repositories("Send only the events of these repositories. Repeatable")].concat(),
        advice: "\nto send a test event, run `roadstead webhook test NAME`",
        deletes: "with its undelivered events",
    },
    Noun {
        word: "upstream",
        kind: Kind::Upstream,
        label: "cache upstream",
        name: "Repository prefix under which the upstream appears, such as docker.io",
        own_verbs: &[],
        flags: || [vec![
            text("remoteurl", "URL", "URL of the upstream registry").long("url").required(true),
        ], login()].concat(),
        advice: "\nto test it, run `roadstead upstream test NAME`",
        deletes: "and stop fetching its images",
    },
    Noun {
        word: "replication",
        kind: Kind::ReplicationRule,
        label: "replication rule",
        name: "Rule name",
        own_verbs: &[],
        flags: || [vec![
            choice("direction", "DIRECTION", &["push", "pull"], "Push to the remote registry, or pull from it").required(true),
            text("url", "URL", "URL of the remote registry").required(true),
        ], sources(), vec![
            list("tags", "tag", "PATTERN", "Copy only these tags. Repeatable"),
            list("platforms", "platform", "PLATFORM", "Copy only this platform of each index, such as linux/amd64. Repeatable"),
            list("except", "except", "PATTERN", "Skip these tags. Repeatable"),
            text("versions", "RANGE", "Copy only tags with a version in this range, such as '>=1.20 <2'"),
            text("sourceprefix", "PREFIX", "Prefix to remove from names").long("source-prefix"),
            text("targetprefix", "PREFIX", "Prefix to add to names").long("target-prefix"),
            switch("delete", "Also delete at the target what the source deletes"),
            switch("manual", "Copy only on `replication run`"),
        ], login()].concat(),
        advice: "\nto test it, run `roadstead upstream test NAME`",
        deletes: "with its backlog. Never deletes images",
    },
];

fn description() -> Arg {
    text("description", "TEXT", "One line that describes it")
}

fn grant(text: &str) -> Result<Value, String> {
    let grant = robots::grant(text)?;
    Ok(json!({ "repository": grant.repository, "actions": grant.actions }))
}

/// The flags for the repositories of a rule, of which `create` needs one.
fn sources() -> Vec<Arg> {
    let flags = repositories("Source repositories to copy. Repeatable").into_iter();
    let require = |flag: Arg| match flag.get_id() == PROJECTS {
        true => flag,
        false => flag.required_unless_present(PROJECTS),
    };
    flags.map(require).collect()
}

/// The flags for the credentials at another registry.
fn login() -> Vec<Arg> {
    let password = "Read the password or token of --username from standard input";
    vec![
        text("username", "USER", "User name at the remote registry").requires("password"),
        secret("password", "password-stdin", password).requires("username"),
    ]
}

impl Noun {
    fn named(word: &str) -> Option<&'static Self> {
        NOUNS.iter().find(|noun| noun.word == word)
    }

    fn verb(&self, verb: &'static str) -> Command {
        let (command, label) = (Command::new(verb), self.label);
        let name = Arg::new("name").value_name("NAME").required(true);
        let name = name.help(self.name);
        let command = match verb {
            "list" => command.about(format!("List the {label}s")),
            "show" => command.arg(name).about(format!("Show a {label}")),
            "create" => command.arg(name).args((self.flags)()).about(format!(
                "Create a {label}. For other settings, use `get` and `apply`"
            )),
            "update" => {
                let flags = update::flags(self);
                let changes = ArgGroup::new("changes").required(true).multiple(true);
                let changes = changes.args(flags.iter().map(|flag| flag.get_id().clone()));
                command.arg(name).args(flags).group(changes).about(format!(
                    "Change the named settings of a {label}. A repeatable flag replaces its \
                     list, unless it adds members, and an empty value removes a setting"
                ))
            }
            _ => Deletion::augment_args(command)
                .mut_arg("name", |name| name.help(self.name))
                .about(format!("Delete a {label}, {}", self.deletes)),
        };
        command.after_help(EXIT_CODES)
    }

    /// Adds the verbs to the noun's command, and lists the five before its others.
    fn attach(&self, command: Command) -> Command {
        let derived = VERBS.into_iter().filter(|it| !self.own_verbs.contains(it));
        let command = command.subcommands(derived.map(|verb| self.verb(verb)));
        command.mut_subcommands(|verb| {
            let position = VERBS.iter().position(|it| *it == verb.get_name());
            let order = position.unwrap_or(VERBS.len() + verb.get_display_order());
            verb.display_order(order)
        })
    }
}

/// Adds the verbs of a kind, if the command is its noun.
pub(crate) fn attach(command: Command) -> Command {
    match Noun::named(command.get_name()) {
        Some(noun) => noun.attach(command),
        None => command,
    }
}

/// A command line with one of the verbs that [`attach`] adds.
#[derive(Debug)]
pub(crate) struct Call {
    noun: &'static Noun,
    options: Options,
    verb: Verb,
}

#[derive(Debug)]
enum Verb {
    List,
    Show(String),
    Create(Named),
    Update(Named),
    Delete(Deletion),
}

/// Returns `None` if the command line has another verb.
pub(crate) fn select(root: &ArgMatches) -> Result<Option<Call>, clap::Error> {
    let found = root
        .subcommand()
        .and_then(|(word, below)| Noun::named(word).zip(below.subcommand()));
    let Some((noun, (verb, matches))) = found else {
        return Ok(None);
    };
    let name = || {
        let name = matches.get_one::<String>("name").map_or("", String::as_str);
        match noun.kind {
            Kind::Robot => account_name(name).to_owned(),
            _ => name.to_owned(),
        }
    };
    let verb = match verb {
        _ if noun.own_verbs.contains(&verb) => return Ok(None),
        "list" => Verb::List,
        "show" => Verb::Show(name()),
        "create" => Verb::Create(Named::new(&(noun.flags)(), name(), matches)),
        "update" => Verb::Update(Named::new(&update::flags(noun), name(), matches)),
        "delete" => Verb::Delete(Deletion {
            name: name(),
            ..Deletion::from_arg_matches(matches)?
        }),
        _ => return Ok(None),
    };
    Ok(Some(Call {
        noun,
        options: Options::from_arg_matches(matches)?,
        verb,
    }))
}

pub(crate) async fn run(call: Call) -> Result<(), CliError> {
    let node = call.options.connect().await?;
    let (kind, output) = (call.noun.kind, call.options.output);
    match call.verb {
        Verb::List => listing::list(&node, output, kind).await,
        Verb::Show(name) => listing::show(&node, output, kind, &name).await,
        Verb::Create(creation) => creation::create(&node, output, call.noun, creation).await,
        Verb::Update(named) => update::update(&node, output, kind, named).await,
        Verb::Delete(deletion) => deletion.run(&node, output, kind).await,
    }
}
