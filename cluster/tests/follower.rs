//! A real node as the follower of a scripted leader, for message sequences that a cluster produces
//! only in rare races.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Cluster, LatencyObserver, Metadata, Options, Timing, read};
use roadstead_proto::rpc::admin::backup_piece;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{Command, FoundCluster, PutManifest};
use roadstead_proto::rpc::peer::raft_client::RaftClient;
use roadstead_proto::rpc::peer::{AppendRequest, append_response, snapshot_piece};
use roadstead_proto::rpc::raft::{Entry, LogId, Membership, Node, Vote, Voters, entry};
use tempfile::TempDir;
use tokio::time::{interval, timeout};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The node ID of the scripted leader.
const LEADER: u64 = 2;

struct Follower {
    metadata: Metadata,
    client: RaftClient<Channel>,
    /// The entry that the script's next entries follow.
    last: LogId,
    _directory: TempDir,
}

impl Follower {
    /// Starts a cluster of one node.
    async fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let options = Options {
            datadir: directory.path().to_owned(),
            proposal_timeout: Duration::from_secs(60),
            snapshot_after_entries: 1_000,
            keep_entries: 1_000,
            feature_level_max: 1,
            cluster: Some(Cluster {
                name: "test".to_owned(),
                tls: None,
                listener,
                address: address.clone(),
                members: vec![address.clone()],
                join: None,
                found_refusal: None,
                // The script sends no heartbeats, and the node must not start an election.
                timing: Timing {
                    election_min: 600_000,
                    election_max: 700_000,
                    ..Timing::default()
                },
            }),
        };
        let metadata = Metadata::open(&Board::default(), &options)
            .await
            .expect("the node starts");
        let bootstrap = Action::FoundCluster(FoundCluster {
            cluster_id: "c".to_owned(),
            grace_ms: 1_000,
            feature_level: 1,
        });
        let bootstrapped = metadata.execute::<()>(bootstrap).await;
        bootstrapped.expect("the cluster is bootstrapped");
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid URL");
        Self {
            client: RaftClient::new(endpoint.connect_lazy()),
            last: LogId {
                term: metadata.status().term,
                index: metadata.applied_index().expect("a readable state"),
            },
            metadata,
            _directory: directory,
        }
    }

    /// Takes over as the leader of term 10. The script also becomes a voter, because a sole voter
    /// would elect itself again without waiting for a timeout.
    async fn take_over(&mut self) {
        let identity = self.metadata.identity();
        let nodes = [
            (identity.node, identity.instance.to_string()),
            (LEADER, "scripted".to_owned()),
        ];
        let membership = Membership {
            configurations: vec![Voters {
                nodes: vec![identity.node, LEADER],
            }],
            nodes: nodes
                .map(|(id, instance)| Node {
                    id,
                    instance,
                    address: String::new(),
                })
                .into(),
        };
        let log_id = LogId {
            term: 10,
            index: self.last.index + 1,
        };
        let entry = Entry {
            log_id: Some(log_id),
            payload: Some(entry::Payload::Membership(membership)),
        };
        self.append(10, vec![entry], log_id).await;
        self.last = log_id;
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let identity = self.metadata.identity();
        let mut request = Request::new(message);
        for (name, value) in [
            ("roadstead-from", format!("{LEADER}/scripted")),
            (
                "roadstead-to",
                format!("{}/{}", identity.node, identity.instance),
            ),
        ] {
            let value = value.parse().expect("a valid header");
            request.metadata_mut().insert(name, value);
        }
        request
    }

    /// Sends entries that follow `last`, and waits until the node has accepted them.
    async fn append(&mut self, term: u64, entries: Vec<Entry>, committed: LogId) {
        let request = self.request(stream::iter([AppendRequest {
            vote: Some(vote(term)),
            previous: Some(self.last),
            entries,
            committed: Some(committed),
        }]));
        let responses = self.client.append(request).await.expect("an open stream");
        let response = responses.into_inner().message().await.expect("a response");
        let result = response.and_then(|response| response.result);
        assert!(
            matches!(result, Some(append_response::Result::Matched(_))),
            "{result:?}"
        );
    }

    fn has_tag(&self, tag: &str) -> bool {
        let row = self.metadata.read_local(|view| read::tag(view, "r", tag));
        row.expect("a readable state").is_some()
    }

    async fn stop(self) {
        drop(self.client);
        self.metadata.close().await.expect("the node stops");
    }
}

fn vote(term: u64) -> Vote {
    Vote {
        term,
        node: LEADER,
        is_committed: true,
    }
}

fn put_tag(log_id: LogId, tag: &str) -> Entry {
    let put = PutManifest {
        repository: "r".to_owned(),
        digest: DIGEST.to_owned(),
        media_type: "a/b".to_owned(),
        body: b"{}".as_slice().into(),
        tags: vec![tag.to_owned()],
        ..PutManifest::default()
    };
    Entry {
        log_id: Some(log_id),
        payload: Some(entry::Payload::Command(Command {
            action: Some(Action::PutManifest(put)),
            ..Command::default()
        })),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_position_of_a_later_term_does_not_commit_a_stale_entry() {
    let mut follower = Follower::start().await;
    follower.take_over().await;
    let index = follower.last.index + 1;
    let [stale, committed] = [10, 11].map(|term| LogId { term, index });

    // The stream of term 10 carries the position that its node committed in term 11.
    follower
        .append(10, vec![put_tag(stale, "stale")], committed)
        .await;
    follower
        .append(11, vec![put_tag(committed, "committed")], committed)
        .await;

    let applied = async {
        let mut poll = interval(Duration::from_millis(10));
        while follower.metadata.applied_index().unwrap() < index {
            poll.tick().await;
        }
    };
    timeout(Duration::from_secs(60), applied).await.unwrap();
    assert!(!follower.has_tag("stale"));
    assert!(follower.has_tag("committed"));
    follower.stop().await;
}

#[derive(Debug, Default)]
struct Fsyncs(AtomicU64);

impl LatencyObserver for Fsyncs {
    fn proposal(&self, _: Duration) {}

    fn fsync(&self, _: Duration) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_is_synced_before_a_redundant_snapshot_is_acknowledged() {
    let mut follower = Follower::start().await;
    let backup = follower.metadata.backup().await.unwrap();
    let mut chunks = Vec::new();
    for chunk in backup.collect::<Vec<_>>().await {
        if let Some(backup_piece::Piece::Snapshot(mut chunk)) = chunk.piece {
            if let Some(snapshot_piece::Piece::Head(head)) = &mut chunk.piece {
                head.vote = Some(vote(10));
            }
            chunks.push(chunk);
        }
    }
    follower.take_over().await;
    let fsyncs = Arc::new(Fsyncs::default());
    follower
        .metadata
        .observe_latency(Arc::<Fsyncs>::clone(&fsyncs));

    let request = follower.request(stream::iter(chunks));
    let response = follower.client.install_snapshot(request).await.unwrap();

    assert_eq!(response.into_inner().vote, Some(vote(10)));
    assert_eq!(fsyncs.0.load(Ordering::SeqCst), 1);
    follower.stop().await;
}
