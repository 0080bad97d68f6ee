//! Tests of several nodes in one process, over real connections. The nodes form a cluster, agree on
//! writes, and tolerate the loss of a member.

use std::net::TcpListener;
use std::time::Duration;

use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Cluster, Metadata, OpenError, Options, Timing, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{AdmitNode, FoundCluster, PutManifest, StartNode};
use roadstead_proto::rpc::peer::change_request::Change;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use uuid::Uuid;

const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// An upper bound for any step of a test, even on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The data directory and address of a node that a test starts.
struct Site {
    directory: TempDir,
    address: String,
}

impl Site {
    fn new() -> (Self, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let directory = tempfile::tempdir().expect("a temporary folder");
        (Self { directory, address }, listener)
    }

    fn options(&self, listener: TcpListener, members: &[String], join: Option<&str>) -> Options {
        Options {
            datadir: self.directory.path().to_owned(),
            proposal_timeout: Duration::from_secs(10),
            snapshot_after_entries: 50,
            keep_entries: 5,
            feature_level_max: 1,
            cluster: Some(Cluster {
                name: "test".to_owned(),
                tls: None,
                listener,
                address: self.address.clone(),
                members: members.to_vec(),
                join: join.map(str::to_owned),
                found_refusal: None,
                timing: Timing::default(),
            }),
        }
    }
}

/// Opens a node and proposes the commands of a normal startup.
async fn start(options: Options) -> Result<Metadata, OpenError> {
    let metadata = Metadata::open(&Board::default(), &options).await?;
    drop(options);
    let settings = metadata.read(|view| read::settings(view)).await;
    let settings = settings.expect("there is a quorum");
    let cluster_id = match settings {
        Some(settings) => settings.cluster_id,
        None => {
            let found = FoundCluster {
                cluster_id: "c".to_owned(),
                grace_ms: 1_000,
                feature_level: 1,
            };
            propose(&metadata, Action::FoundCluster(found)).await;
            "c".to_owned()
        }
    };
    metadata.set_bootstrapped(&cluster_id, 1);
    let start = StartNode {
        node: metadata.identity().node,
        instance: metadata.identity().instance.to_string(),
        address: metadata.address().to_owned(),
        feature_level_max: 1,
        version: "test".to_owned(),
    };
    match propose(&metadata, Action::StartNode(start)).await {
        Outcome::Started(started) => metadata.set_boot(started.boot),
        other => panic!("a start is answered with a boot number, not {other:?}"),
    }
    metadata.vote().await?;
    metadata.formed().await;
    Ok(metadata)
}

async fn propose(metadata: &Metadata, action: Action) -> Outcome {
    let response = timeout(STEP_TIMEOUT, metadata.propose(action)).await;
    let response = response.expect("in time").expect("it is answered");
    response.outcome.expect("every command has an outcome")
}

async fn put(metadata: &Metadata, tag: &str) {
    let put = PutManifest {
        repository: "r".to_owned(),
        digest: DIGEST.to_owned(),
        media_type: "a/b".to_owned(),
        body: b"{}".as_slice().into(),
        tags: vec![tag.to_owned()],
        ..PutManifest::default()
    };
    let outcome = propose(metadata, Action::PutManifest(put)).await;
    assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
}

async fn has(metadata: &Metadata, tag: &str) -> bool {
    let found = metadata.read(|view| read::tag(view, "r", tag));
    let found = timeout(STEP_TIMEOUT, found).await.expect("in time");
    found.expect("there is a quorum").is_some()
}

/// Starts `count` new nodes concurrently, so that they form one cluster.
async fn cluster(count: usize) -> (Vec<Site>, Vec<Metadata>) {
    let (sites, listeners): (Vec<_>, Vec<_>) = (0..count).map(|_| Site::new()).unzip();
    let members: Vec<_> = sites.iter().map(|site| site.address.clone()).collect();
    let starts: Vec<JoinHandle<_>> = sites
        .iter()
        .zip(listeners)
        .map(|(site, listener)| tokio::spawn(start(site.options(listener, &members, None))))
        .collect();
    let mut nodes = Vec::new();
    for start in starts {
        let node = timeout(STEP_TIMEOUT, start).await.expect("in time");
        let node = node.expect("it does not panic");
        nodes.push(node.expect("it starts"));
    }
    (sites, nodes)
}

async fn stop(nodes: Vec<Metadata>) {
    for node in nodes {
        node.close().await.expect("it stops");
    }
}

/// Binds a node's address again, as soon as the previous listener has released it.
async fn bind_again(address: &str) -> TcpListener {
    let mut poll = tokio::time::interval(Duration::from_millis(20));
    let bound = async {
        loop {
            if let Ok(listener) = TcpListener::bind(address) {
                return listener;
            }
            poll.tick().await;
        }
    };
    timeout(STEP_TIMEOUT, bound).await.expect("it becomes free")
}

fn leader(nodes: &[Metadata]) -> usize {
    let leads = |node: &Metadata| node.status().is_leader;
    nodes.iter().position(leads).expect("somebody leads")
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_form_one_cluster_and_agree() {
    let (_sites, nodes) = cluster(3).await;
    let mut ids: Vec<_> = nodes.iter().map(|node| node.identity().node).collect();
    ids.sort_unstable();
    assert_eq!(ids, [1, 2, 3]);
    for (at, node) in nodes.iter().enumerate() {
        let tag = format!("t{at}");
        put(node, &tag).await;
        for other in &nodes {
            assert!(has(other, &tag).await, "{tag}");
        }
    }
    let times: Vec<u64> = futures::future::join_all(nodes.iter().map(Metadata::cluster_time))
        .await
        .into_iter()
        .map(|time| time.expect("the leader says"))
        .collect();
    let spread = times.iter().max().zip(times.iter().min());
    assert!(
        spread.is_some_and(|(last, first)| last - first < 10_000),
        "{times:?}"
    );
    stop(nodes).await;
}

/// Exercises `MESSAGE_BYTES_MAX`: any command that the log accepts can be sent to the leader and to
/// the followers.
#[tokio::test(flavor = "multi_thread")]
async fn largest_command_reaches_every_node() {
    let (_sites, nodes) = cluster(3).await;
    let follower = (leader(&nodes) + 1) % 3;
    let put = PutManifest {
        repository: "r".to_owned(),
        digest: DIGEST.to_owned(),
        media_type: "a/b".to_owned(),
        body: vec![b' '; (12 << 20) - 1_000].into(),
        tags: vec!["large".to_owned()],
        ..PutManifest::default()
    };
    let outcome = propose(&nodes[follower], Action::PutManifest(put)).await;
    assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
    for node in &nodes {
        assert!(has(node, "large").await);
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_nodes_continue_and_the_third_catches_up_by_snapshot() {
    let (sites, mut nodes) = cluster(3).await;
    let lost = leader(&nodes);
    nodes.remove(lost).close().await.expect("it stops");
    // Write more entries than the log keeps, so that the leader must send a snapshot.
    for number in 0..120 {
        put(&nodes[number % 2], &format!("t{number}")).await;
    }
    let listener = bind_again(&sites[lost].address).await;
    let again = start(sites[lost].options(listener, &[], None));
    let again = timeout(STEP_TIMEOUT, again)
        .await
        .expect("in time")
        .expect("it starts");
    assert!(has(&again, "t0").await && has(&again, "t119").await);
    put(&again, "more").await;
    assert!(has(&nodes[0], "more").await);
    nodes.push(again);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_neither_votes_nor_bootstraps() {
    let (mut sites, mut nodes) = cluster(3).await;
    let members: Vec<_> = sites.iter().map(|site| site.address.clone()).collect();
    let first = nodes.iter().position(|node| node.identity().node == 1);
    let first = first.expect("somebody has founded it");
    nodes.remove(first).close().await.expect("it stops");
    sites[first].directory = tempfile::tempdir().unwrap();
    let listener = bind_again(&sites[first].address).await;
    let wiped = start(sites[first].options(listener, &members, None));
    let refused = timeout(STEP_TIMEOUT, wiped).await.expect("in time");
    let refused = refused.expect_err("its folder is another one");
    assert!(refused.to_string().contains("cluster remove"), "{refused}");
    put(&nodes[0], "on").await;
    assert!(has(&nodes[1], "on").await);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_joins_a_cluster_of_one() {
    let (sites, mut nodes) = cluster(1).await;
    put(&nodes[0], "before").await;
    let (site, listener) = Site::new();
    let joining = start(site.options(listener, &[], Some(&sites[0].address)));
    let joined = timeout(STEP_TIMEOUT, joining).await.expect("in time");
    nodes.push(joined.expect("it joins"));
    assert_eq!(nodes[1].identity().node, 2);
    assert!(has(&nodes[1], "before").await);
    put(&nodes[1], "after").await;
    assert!(has(&nodes[0], "after").await);
    stop(nodes).await;
}

/// Joins a node to the cluster of `other`, and stops it before it becomes a voter.
async fn joined_and_stopped(other: &Site) -> Site {
    let (site, listener) = Site::new();
    let options = site.options(listener, &[], Some(&other.address));
    let joined = timeout(STEP_TIMEOUT, Metadata::open(&Board::default(), &options)).await;
    let joined = joined.expect("in time").expect("it joins");
    joined.close().await.expect("it stops");
    site
}

/// A node that has just joined may still find that its store is not the cluster's, and exit.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_only_joined_does_not_count_toward_quorum() {
    let (sites, nodes) = cluster(1).await;
    joined_and_stopped(&sites[0]).await;
    put(&nodes[0], "on").await;
    let members = nodes[0].members().await.expect("it can be read").members;
    let voters: Vec<_> = members.iter().map(|member| member.is_voter).collect();
    assert_eq!(voters, [true, false]);
    stop(nodes).await;
}

/// If the node became a voter, it would count toward quorum at an address that is no longer its
/// own.
#[tokio::test(flavor = "multi_thread")]
async fn a_learner_with_a_changed_address_is_refused() {
    let (sites, nodes) = cluster(1).await;
    let site = joined_and_stopped(&sites[0]).await;
    // The old address still reaches the node.
    let listener = bind_again(&site.address).await;
    let mut options = site.options(listener, &[], None);
    if let Some(cluster) = &mut options.cluster {
        cluster.address = site.address.replace("127.0.0.1", "localhost");
    }
    let refused = timeout(STEP_TIMEOUT, start(options))
        .await
        .expect("in time");
    let refused = refused.expect_err("its address is another one");
    let words = "this node is registered as";
    assert!(refused.to_string().contains(words), "{refused}");
    put(&nodes[0], "on").await;
    stop(nodes).await;
}

/// A node that cannot use its store never becomes a voter, so the wait for it would never end.
#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_does_not_wait_for_a_removed_member() {
    // The node with the lowest address bootstraps the cluster.
    let mut sites = [Site::new(), Site::new()];
    sites.sort_by(|(site, _), (other, _)| site.address.cmp(&other.address));
    let [(first, first_listener), (second, second_listener)] = sites;
    let members = [first.address.clone(), second.address.clone()];
    let bootstrapping = tokio::spawn(start(first.options(first_listener, &members, None)));
    let options = second.options(second_listener, &members, None);
    let joined = timeout(STEP_TIMEOUT, Metadata::open(&Board::default(), &options)).await;
    let joined = joined.expect("in time").expect("it joins");
    let removed = joined.change(Change::Remove(joined.identity().node)).await;
    removed.expect("it can be removed");
    let bootstrap_node = timeout(STEP_TIMEOUT, bootstrapping).await.expect("in time");
    let bootstrap_node = bootstrap_node
        .expect("it does not panic")
        .expect("it starts");
    stop(vec![joined, bootstrap_node]).await;
}

/// Either removal alone leaves a reachable quorum, but both together do not.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_removals_cannot_break_quorum() {
    let (_sites, mut nodes) = cluster(4).await;
    let leads = nodes.remove(leader(&nodes));
    let silent = nodes.pop().expect("three others");
    silent.close().await.expect("it stops");
    let removals = nodes.iter().map(|node| {
        let remove = Change::Remove(node.identity().node);
        timeout(STEP_TIMEOUT, leads.change(remove))
    });
    let removed = futures::future::join_all(removals).await;
    let removed: Vec<_> = removed
        .into_iter()
        .map(|end| end.expect("in time"))
        .collect();
    let done = removed.iter().filter(|removed| removed.is_ok()).count();
    assert_eq!(done, 1, "{removed:?}");
    put(&leads, "on").await;
    nodes.push(leads);
    stop(nodes).await;
}

/// This state occurs if the leader fails between the two steps of a join or a removal.
#[tokio::test(flavor = "multi_thread")]
async fn a_partly_joined_member_is_listed_and_can_be_removed() {
    let (_sites, nodes) = cluster(1).await;
    let admit = || {
        Action::AdmitNode(AdmitNode {
            instance: Uuid::new_v4().to_string(),
            address: "gone.example:1".to_owned(),
            feature_level_max: 1,
            version: "test".to_owned(),
        })
    };
    propose(&nodes[0], admit()).await;
    let members = nodes[0].members().await.expect("it can be read").members;
    let shown = members
        .iter()
        .find(|member| member.address == "gone.example:1");
    let half = shown.expect("its address is taken").node;
    let removed = nodes[0].change(Change::Remove(half)).await;
    removed.expect("it is removed");
    let members = nodes[0].members().await.expect("it can be read").members;
    assert_eq!(members.len(), 1);
    let again = propose(&nodes[0], admit()).await;
    assert!(matches!(again, Outcome::Admitted(_)), "{again:?}");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_node_becomes_the_first_member_of_a_cluster() {
    let (site, listener) = Site::new();
    let later = listener.try_clone().expect("a second handle");
    let mut options = site.options(listener, &[], None);
    options.cluster = None;
    let alone = start(options).await.expect("it starts");
    put(&alone, "before").await;
    alone.close().await.expect("it stops");
    let first = start(site.options(later, &[], None));
    let first = first.await.expect("it starts again");
    let (other, listener) = Site::new();
    let joining = start(other.options(listener, &[], Some(&site.address)));
    let joined = timeout(STEP_TIMEOUT, joining).await.expect("in time");
    let joined = joined.expect("it joins");
    assert!(has(&joined, "before").await);
    stop(vec![first, joined]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_with_a_changed_address_is_refused() {
    // With three nodes, the other two keep a quorum and send new entries to the old address.
    let (sites, mut nodes) = cluster(3).await;
    let last = nodes.pop().expect("three of them");
    last.close().await.expect("it stops");
    put(&nodes[0], "on").await;
    let (elsewhere, listener) = Site::new();
    let mut options = sites[2].options(listener, &[], Some(&sites[0].address));
    if let Some(cluster) = &mut options.cluster {
        cluster.address.clone_from(&elsewhere.address);
    }
    let refused = timeout(STEP_TIMEOUT, start(options))
        .await
        .expect("in time");
    let refused = refused.expect_err("its address is another one");
    let words = "this node is registered as";
    assert!(refused.to_string().contains(words), "{refused}");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_a_cluster_listener_is_refused() {
    let (sites, mut nodes) = cluster(2).await;
    let last = nodes.pop().expect("two of them");
    last.close().await.expect("it stops");
    let (_, listener) = Site::new();
    let mut options = sites[1].options(listener, &[], None);
    options.cluster = None;
    let refused = timeout(STEP_TIMEOUT, start(options))
        .await
        .expect("in time");
    let refused = refused.expect_err("nobody could reach it");
    assert!(
        refused.to_string().contains("must be reachable"),
        "{refused}"
    );
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_reports_that_there_is_no_quorum() {
    let (_sites, mut nodes) = cluster(3).await;
    put(&nodes[0], "kept").await;
    let last = nodes.remove((leader(&nodes) + 1) % 3);
    stop(nodes).await;
    let read = last.read(|view| read::tag(view, "r", "kept")).await;
    assert!(
        matches!(read, Err(roadstead_cluster::Error::Unavailable(_))),
        "{read:?}"
    );
    let changed = timeout(STEP_TIMEOUT, last.change(Change::Promote(1))).await;
    let refused = changed.expect("in time").expect_err("there is no leader");
    assert!(refused.message().contains("no quorum"), "{refused}");
    last.close().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread")]
async fn differing_member_lists_are_refused() {
    let (first, first_listener) = Site::new();
    let (second, second_listener) = Site::new();
    let own = [first.address.clone(), second.address.clone()];
    let other = [
        first.address.clone(),
        second.address.clone(),
        "127.0.0.1:1".to_owned(),
    ];
    // The node that checks first is refused, and the other would wait for it indefinitely.
    let refused = async {
        tokio::select! {
            refused = start(first.options(first_listener, &other, None)) => refused,
            refused = start(second.options(second_listener, &own, None)) => refused,
        }
    };
    let refused = timeout(STEP_TIMEOUT, Box::pin(refused)).await;
    let refused = refused.expect("in time");
    let refused = refused.expect_err("the lists differ");
    assert!(
        refused.to_string().contains("`cluster.members` is"),
        "{refused}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_missing_from_the_member_list_is_refused() {
    let (site, listener) = Site::new();
    let members = ["127.0.0.1:1".to_owned()];
    let refused = start(site.options(listener, &members, None)).await;
    let refused = refused.expect_err("it is not named");
    assert!(
        refused
            .to_string()
            .contains("not listed in `cluster.members`"),
        "{refused}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_log_and_state_does_not_vote_again() {
    let (sites, mut nodes) = cluster(2).await;
    let last = nodes.pop().expect("two of them");
    last.close().await.expect("it stops");
    for name in ["log", "state", "snapshots"] {
        std::fs::remove_dir_all(sites[1].directory.path().join(name)).expect("it is there");
    }
    let listener = bind_again(&sites[1].address).await;
    let refused = timeout(STEP_TIMEOUT, start(sites[1].options(listener, &[], None))).await;
    let refused = refused.expect("in time").expect_err("it has voted");
    assert!(
        refused.to_string().contains("has already voted"),
        "{refused}"
    );
    stop(nodes).await;
}

/// Immutable content is read from the local state during a loss of quorum, and only then.
#[tokio::test(flavor = "multi_thread")]
async fn local_reads_begin_and_end_with_an_outage() {
    const SOON: Duration = Duration::from_millis(300);
    let (sites, mut nodes) = cluster(3).await;
    put(&nodes[2], "kept").await;
    let last = nodes.pop().expect("three of them");
    let seen = |tag: &'static str| last.read_immutable(SOON, move |view| read::tag(view, "r", tag));
    let kept = seen("kept").await.expect("there is a quorum");
    assert!(!kept.is_local && kept.found.is_some());
    stop(nodes).await;
    for _ in 0..2 {
        let kept = seen("kept").await.expect("it is here");
        assert!(kept.is_local && kept.found.is_some());
    }
    let listener = bind_again(&sites[0].address).await;
    let again = start(sites[0].options(listener, &[], None));
    let again = timeout(STEP_TIMEOUT, again).await.expect("in time");
    let again = again.expect("it starts");
    put(&again, "more").await;
    let mut poll = tokio::time::interval(Duration::from_millis(20));
    let more = async {
        loop {
            poll.tick().await;
            let more = seen("more").await.expect("it is answered");
            if !more.is_local {
                return more.found;
            }
        }
    };
    let more = timeout(STEP_TIMEOUT, more).await.expect("in time");
    assert!(more.is_some(), "a barrier was passed");
    stop(vec![again, last]).await;
}
