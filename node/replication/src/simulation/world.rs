//! The sites, and the commands that change them.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_base::net::agent::{BUNDLE_AGENT, REPLICATION_AGENT};
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{PULL_RULE_CREDENTIAL, Transaction, apply};
use roadstead_cluster::{FEATURE_LEVEL, events, read, retention};
use roadstead_config::{Direction, ReplicationRule};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    Command, Content, DeleteManifest, DeleteTag, FoundCluster, PutManifest, Refusal,
};
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{AdminCall, Caller, Forwarded};
use roadstead_proto::{Algorithm, Reference};
use roadstead_remote::Document;
use roadstead_remote::sites::TagTimes;

use super::Random;
use super::book::{self, Book, Item};

pub(super) const SITES: usize = 3;
pub(super) const APP: &str = "app";
const GRACE_MS: u64 = 3_600_000;

/// A fault that the simulation must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    /// A rule copies an untagged image back before its deletion has arrived.
    DigestsReturn,
    /// Listings omit untagged images.
    OnlyTagsCount,
    /// A deletion is passed on only while its event waits for the rule.
    RefusalsAreForgotten,
    /// The deletions among dropped events are not passed on.
    EventsDecide,
    /// A source confirms the deletion of all that it lacks.
    AbsenceCounts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Who {
    /// A registry client.
    Client,
    /// A caller of the admin API.
    Operator,
    Retention,
    Bundle,
    Rule(usize),
}

#[derive(Clone)]
pub(super) struct Edge {
    pub(super) source: usize,
    pub(super) target: usize,
    pub(super) config: ReplicationRule,
}

impl Edge {
    pub(super) fn is_push(&self) -> bool {
        self.config.direction == Direction::Push
    }

    pub(super) fn owner(&self) -> usize {
        if self.is_push() {
            self.source
        } else {
            self.target
        }
    }
}

/// A restore rewinds both parts.
#[derive(Clone, Default)]
pub(super) struct Site {
    pub(super) rows: Memory,
    pub(super) book: Book,
}

#[derive(Default)]
pub(super) struct World {
    pub(super) sites: [Site; SITES],
    pub(super) edges: Vec<Edge>,
    pub(super) flaw: Option<Flaw>,
    pub(super) now_ms: u64,
    /// Decides the order of concurrent requests.
    pub(super) network: Random,
    /// The requests that a rule's remote serves before it fails.
    pub(super) requests_left: Option<usize>,
    /// The conditions that each source has raised, by their keys.
    pub(super) conditions: BTreeMap<String, Vec<String>>,
    /// The signers in each list.
    pub(super) signers: BTreeMap<String, Vec<String>>,
    /// The attachments whose deletion something may have undone: a client or a restore.
    pub(super) undone: BTreeSet<Item>,
    /// The images that any site has ever dropped.
    pub(super) ever_dropped: BTreeSet<String>,
    /// When anything but a rule last wrote each tag or image, at any site.
    pub(super) pushed: BTreeMap<String, u64>,
    /// The sites whose tags are immutable at present.
    pub(super) frozen: BTreeSet<usize>,
    pub(super) rewound: BTreeSet<usize>,
    pub(super) lines: Vec<String>,
    pub(super) violations: Vec<(&'static str, String)>,
}

impl World {
    pub(super) fn new(flaw: Option<Flaw>) -> Self {
        let mut world = Self {
            flaw,
            ..Self::default()
        };
        for site in 0..SITES {
            let found = FoundCluster {
                cluster_id: site.to_string(),
                grace_ms: GRACE_MS,
                feature_level: FEATURE_LEVEL,
            };
            world
                .apply(site, Who::Operator, Action::FoundCluster(found))
                .unwrap();
        }
        world
    }

    pub(super) fn log(&mut self, line: String) {
        self.lines.push(line);
    }

    pub(super) fn fail(&mut self, rule: &'static str, text: String) {
        self.log(format!("VIOLATION of {rule}: {text}"));
        self.violations.push((rule, text));
    }

    pub(super) fn events(&self) -> [u64; SITES] {
        self.sites
            .each_ref()
            .map(|it| events::bounds(&it.rows).unwrap().last)
    }

    fn caller(&self, who: Who) -> Caller {
        let mut caller = Caller {
            method: "PUT".to_owned(),
            ..Caller::default()
        };
        match who {
            Who::Client => {}
            Who::Operator => caller.method.clear(),
            Who::Retention => retention::USER.clone_into(&mut caller.user),
            Who::Bundle => BUNDLE_AGENT.clone_into(&mut caller.user_agent),
            Who::Rule(rule) => {
                REPLICATION_AGENT.clone_into(&mut caller.user_agent);
                if !self.edges[rule].is_push() {
                    caller.credential = format!("{PULL_RULE_CREDENTIAL}rule{rule}");
                }
            }
        }
        caller
    }

    pub(super) fn apply(
        &mut self,
        site: usize,
        who: Who,
        action: Action,
    ) -> Result<Outcome, Refusal> {
        self.now_ms += 10;
        let command = Command {
            caller: Some(Box::new(self.caller(who))),
            now_ms: self.now_ms,
            unix_ms: self.now_ms,
            action: Some(action),
            ..Command::default()
        };
        let before = self.events();
        let rows = &mut self.sites[site].rows;
        let mut transaction = Transaction::new(&*rows);
        let response = apply(&mut transaction, &command).unwrap();
        let changes = transaction.into_changes();
        rows.write(changes);
        if self.events() != before {
            book::observe(self, site, who);
        }
        match response.outcome.unwrap() {
            Outcome::Refusal(refusal) => Err(refusal),
            outcome => Ok(outcome),
        }
    }

    /// Waits until no restore from the trash protects an image any more.
    pub(super) fn end_protection(&mut self, site: usize) {
        self.now_ms += 2 * GRACE_MS;
        let call = Action::RecordAdminCall(AdminCall::default());
        self.apply(site, Who::Operator, call).unwrap();
    }

    /// The manifests have no blobs.
    pub(super) fn put(
        &mut self,
        (site, who): (usize, Who),
        reference: &Reference,
        document: &Document,
        times: Option<TagTimes>,
    ) -> Result<(), Refusal> {
        self.signers
            .entry(document.digest.to_string())
            .or_insert_with(|| {
                let layers = document.manifest.layers().iter();
                layers
                    .filter_map(|it| it.annotations.get("signer").cloned())
                    .collect()
            });
        let child = |digest: &roadstead_proto::Digest| Content {
            digest: digest.to_string(),
            is_manifest: true,
            is_required: true,
        };
        if !matches!(who, Who::Rule(_)) {
            self.pushed
                .insert(document.digest.to_string(), self.now_ms + 10);
        }
        let subject = document.manifest.subject.as_ref();
        let put = PutManifest {
            repository: APP.to_owned(),
            digest: document.digest.to_string(),
            media_type: document.manifest.media_type.to_string(),
            body: document.body.clone(),
            subject: subject.map(|it| it.digest.to_string()).unwrap_or_default(),
            contents: document.children().map(child).collect(),
            tags: Vec::from_iter(
                matches!(reference, Reference::Tag(_)).then(|| reference.to_string()),
            ),
            replica_unix_ms: times.map(|it| it.tag),
            origin_unix_ms: times.and_then(|it| it.push).unwrap_or(0),
            ..PutManifest::default()
        };
        self.apply(site, who, Action::PutManifest(put)).map(drop)
    }

    pub(super) fn delete(
        &mut self,
        caller: (usize, Who),
        reference: &Reference,
    ) -> Result<(), Refusal> {
        self.forward(caller, reference, None)
    }

    pub(super) fn forward(
        &mut self,
        (site, who): (usize, Who),
        reference: &Reference,
        forwarded: Option<Forwarded>,
    ) -> Result<(), Refusal> {
        let cause = if who == Who::Client {
            Cause::Request
        } else {
            Cause::Replication
        }
        .into();
        let (repository, name) = (APP.to_owned(), reference.to_string());
        let action = match reference {
            Reference::Tag(_) => Action::DeleteTag(DeleteTag {
                repository,
                tag: name,
                cause,
                forwarded,
            }),
            Reference::Digest(_) => Action::DeleteManifest(DeleteManifest {
                repository,
                digest: name,
                cause,
                forwarded,
            }),
        };
        match self.apply(site, who, action) {
            Err(refusal)
                if !matches!(
                    refusal.reason(),
                    Reason::TagUnknown | Reason::ManifestUnknown
                ) =>
            {
                Err(refusal)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn document(&self, site: usize, reference: &Reference) -> Option<Document> {
        let rows = &self.sites[site].rows;
        let digest = match reference {
            Reference::Tag(tag) => read::tag(rows, APP, tag.as_str()).unwrap()?.digest,
            Reference::Digest(digest) => digest.to_string(),
        };
        read::manifest(rows, APP, &digest).unwrap()?;
        let body = read::manifest_body(rows, APP, &digest).unwrap();
        Some(Document::parse(body, Algorithm::Sha256, None).unwrap())
    }
}
