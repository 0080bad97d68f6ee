//! Tests that untagged manifests expire only where the policy applies.

use roadstead_base::testing::until;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::state::Untagged;

use super::*;
use crate::gc::limits::EXPIRED_PER_STEP;

const MANIFESTS: Run = Run {
    is_dry: false,
    uploads: false,
    manifests: true,
    sweep: false,
    is_awaited: false,
};

impl Node {
    async fn put_manifest(&self, repository: &str) {
        let body = format!("{{\"of\":\"{repository}\"}}");
        let put = PutManifest {
            repository: repository.to_owned(),
            digest: Algorithm::Sha256.digest(body.as_bytes()).to_string(),
            media_type: "application/vnd.oci.image.manifest.v1+json".to_owned(),
            body: body.into(),
            ..PutManifest::default()
        };
        let put = self.metadata.propose(Action::PutManifest(put)).await;
        put.expect("the manifest is put");
    }

    async fn expire(&self, age_ms: u64, patterns: &[&str]) {
        let repositories = patterns.iter().map(|&pattern| pattern.to_owned());
        self.change(ChangeSettings {
            untagged: Some(Untagged {
                age_ms,
                repositories: repositories.collect(),
            }),
            ..ChangeSettings::default()
        })
        .await;
    }

    async fn manifests_of(&self, repository: &str) -> usize {
        let query = |view: &dyn View| Ok(view.keys(&keys::manifests(repository), &[], 10)?.len());
        self.metadata.read(query).await.expect("rows")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn untagged_manifests_expire_only_in_matching_repositories() {
    let mut node = node().await;
    for repository in ["ci-not/app", "prod/ci/app", "ci/app"] {
        node.put_manifest(repository).await;
    }
    node.expire(1, &["ci/.*"]).await;
    until("the matching manifest expires", async || {
        node.run(MANIFESTS).await.expect("a cycle");
        node.manifests_of("ci/app").await == 0
    })
    .await;
    // These manifests are older than the expired one, so only the pattern spared them.
    assert_eq!(node.manifests_of("ci-not/app").await, 1);
    assert_eq!(node.manifests_of("prod/ci/app").await, 1);
    assert_eq!(node.progress.counts().manifests, 1);

    node.expire(1, &["("]).await;
    let error = node.run(MANIFESTS).await.expect_err("no pattern");
    assert!(matches!(error, CollectionError::Pattern(_)), "{error}");
    assert_eq!(node.manifests_of("prod/ci/app").await, 1);
}

/// A newly enabled policy may find years of untagged manifests.
#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_untagged_manifests_is_spread_over_several_turns() {
    let mut node = slow_node().await;
    for number in 0..9 {
        node.put_manifest(&format!("ci/{number}")).await;
    }
    node.expire(1, &[]).await;
    until("all are due", async || {
        let (dry, counted) = (
            Run {
                is_dry: true,
                ..MANIFESTS
            },
            Progress::default(),
        );
        let counting = node.pass.sibling().scan(dry, &counted).await;
        counting.expect("a cycle");
        counted.counts().manifests == 9
    })
    .await;
    let result = node.pass.scan(MANIFESTS, &node.progress).await;
    result.expect("a cycle");
    let first = node.progress.counts().manifests;
    assert!((1..=7).contains(&first), "{first} in the first turn");
    // The next scan resumes the queue, although it does not select manifests.
    let second = node.collect_once().await.expect("a cycle").manifests;
    assert!(second > 0);
    let rest = node.run(MANIFESTS).await.expect("a run").manifests;
    assert_eq!(first + second + rest, 9);
}

#[tokio::test(flavor = "multi_thread")]
async fn expires_more_untagged_manifests_than_fit_in_one_step() {
    let mut node = node().await;
    let count = EXPIRED_PER_STEP as u64 + 8;
    for number in 0..count {
        node.put_manifest(&format!("ci/{number}")).await;
    }
    node.expire(1, &[]).await;
    until("all of them expire", async || {
        node.run(MANIFESTS).await.expect("a cycle");
        node.progress.counts().manifests == count
    })
    .await;
}
