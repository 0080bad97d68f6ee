//! A metadata state in memory that counts the rows that are read from it.

use std::cell::Cell;

use roadstead_cluster::FEATURE_LEVEL;
use roadstead_cluster::metadata::state::view::{Memory, Row};
use roadstead_cluster::metadata::{Fault, Table, Transaction, View, apply};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Command};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    Change, ChangeResources, Kind, Member, Project, ProjectRole, Resource,
};
use roadstead_proto::rpc::state::Caller;

#[derive(Default)]
pub struct State {
    rows: Memory,
    now_ms: u64,
    reads: Cell<usize>,
}

impl State {
    /// Returns a state with the projects `bank`, `shop` and `zoo`. `mia` maintains `shop`.
    pub fn with_projects() -> Self {
        let mut state = Self::default();
        state.apply(Action::FoundCluster(rpc::FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 3_600_000,
            feature_level: FEATURE_LEVEL,
        }));
        let project = |name: &str| {
            let member = Member {
                user: "mia".into(),
                role: ProjectRole::Maintainer.into(),
                ..Member::default()
            };
            let spec = Spec::Project(Project {
                members: Vec::from_iter((name == "shop").then_some(member)),
                ..Project::default()
            });
            Change {
                kind: Kind::Project.into(),
                name: name.into(),
                resource: Some(Resource {
                    name: name.into(),
                    spec: Some(spec),
                }),
                ..Change::default()
            }
        };
        state.apply(Action::ChangeResources(ChangeResources {
            revision: 0,
            changes: ["bank", "shop", "zoo"].map(project).into(),
        }));
        state
    }

    pub fn apply(&mut self, action: Action) -> Outcome {
        self.apply_after(1, None, action)
    }

    /// Applies a caller's command once some time has passed.
    pub fn apply_after(
        &mut self,
        delay_ms: u64,
        caller: Option<Caller>,
        action: Action,
    ) -> Outcome {
        self.now_ms += delay_ms;
        let command = Command {
            caller: caller.map(Box::new),
            now_ms: self.now_ms,
            unix_ms: self.now_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&self.rows);
        let response = apply(&mut transaction, &command).expect("no fault");
        self.rows.write(transaction.into_changes());
        let outcome = response.outcome.expect("an outcome");
        assert!(!matches!(outcome, Outcome::Refusal(_)), "{outcome:?}");
        outcome
    }

    /// Pushes the manifest with this number, as the tag `v` with the same number.
    pub fn push(&mut self, repository: &str, number: usize) {
        self.apply(Action::PutManifest(rpc::PutManifest {
            repository: repository.into(),
            digest: format!("sha256:{number:064x}"),
            media_type: roadstead_proto::media_type::OCI_IMAGE_MANIFEST.into(),
            body: r#"{"config":{"mediaType":"application/vnd.oci.image.config.v1+json"}}"#.into(),
            tags: vec![format!("v{number}")],
            ..rpc::PutManifest::default()
        }));
    }

    /// Returns the result of a query, and the rows that it read. A read that finds none counts too.
    pub fn count<T>(&self, query: impl FnOnce(&Self) -> Result<T, Fault>) -> (T, usize) {
        self.reads.set(0);
        (query(self).expect("no fault"), self.reads.get())
    }

    fn counted(&self, rows: Result<Vec<Row>, Fault>) -> Result<Vec<Row>, Fault> {
        rows.inspect(|it| self.reads.set(self.reads.get() + it.len().max(1)))
    }
}

impl View for State {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.reads.set(self.reads.get() + 1);
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        self.counted(self.rows.scan(table, prefix, from, limit))
    }

    fn scan_back(
        &self,
        table: Table,
        from: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Row>, Fault> {
        self.counted(self.rows.scan_back(table, from, end, limit))
    }
}
