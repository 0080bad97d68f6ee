//! Tests the limits on active repositories and pending writes, and the idle timeout.

use std::sync::mpsc;
use std::time::Duration;

use actix_rt::{Arbiter, System};
use futures::future::{join, join_all};
use roadstead_base::testing;
use roadstead_base::testing::until;
use roadstead_cluster::Options;
use roadstead_cluster::conditions::Board;
use roadstead_storage::Memory;
use tokio::runtime::Builder;

use super::*;

/// Runs `test` with a handle that has its own metadata, and whose actors run on the arbiter.
fn with_repositories(
    arbiter: impl FnOnce() -> Arbiter,
    test: impl AsyncFnOnce(&Repositories, &Arbiter),
) {
    let directory = tempfile::tempdir().expect("a temporary folder");
    let options = Options {
        datadir: directory.path().to_owned(),
        proposal_timeout: Duration::from_secs(30),
        snapshot_after_entries: 10_000,
        keep_entries: 1_000,
        feature_level_max: roadstead_cluster::FEATURE_LEVEL,
        cluster: None,
    };
    let runtime = Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.expect("the system gives threads");
    let metadata = runtime.block_on(async {
        let metadata = Metadata::open(&Board::default(), &options)
            .await
            .expect("the metadata open");
        testing::start_node(&metadata, &Memory::new()).await;
        metadata
    });
    System::new().block_on(async {
        let arbiter = arbiter();
        let arbiters = Arbiters::new(vec![arbiter.handle()]);
        test(&Repositories::new(metadata.clone(), arbiters), &arbiter).await;
        arbiter.stop();
        arbiter.join().expect("the actors' thread ends");
    });
    // A database that is still closing when the process exits would abort it.
    let closed = runtime.block_on(metadata.close());
    closed.expect("the actors have released the metadata");
}

fn name(number: usize) -> RepositoryName {
    format!("a/r{number}").parse().expect("a name")
}

#[test]
fn idle_actors_are_evicted_at_the_limit() {
    with_repositories(Arbiter::new, async |repositories, _| {
        for number in 0..REPOSITORIES_ACTIVE_MAX {
            repositories.mailbox(&name(number)).expect("there is room");
        }
        let kept = || repositories.active.lock().expect("nobody panicked").len();
        assert_eq!(kept(), REPOSITORIES_ACTIVE_MAX);
        let another = name(REPOSITORIES_ACTIVE_MAX);
        repositories.mailbox(&another).expect("room is made");
        assert_eq!(kept(), 1);
    });
}

#[test]
fn rejects_writes_beyond_the_mailbox_capacity() {
    const BEYOND: usize = 44;
    with_repositories(Arbiter::new, async |repositories, arbiter| {
        let name = &name(0);
        let writes = (0..REPOSITORY_MAILBOX + BEYOND).map(|number| {
            let delete = command::DeleteTag {
                repository: name.to_string(),
                tag: number.to_string(),
                cause: 0,
                forwarded: None,
            };
            repositories.delete_tag(name, delete)
        });
        // Block the arbiter, so that no write completes before all have been sent.
        let (release, held) = mpsc::channel::<()>();
        arbiter.spawn_fn(move || {
            let _ended = held.recv();
        });
        let responses = join(join_all(writes), async { drop(release) }).await.0;
        let refused = responses
            .iter()
            .filter(|response| matches!(response, Err(RegistryError::TooMany(_))));
        assert_eq!(refused.count(), BEYOND);
    });
}

#[test]
fn idle_actor_stops() {
    // The paused clock advances automatically whenever the runtime is idle.
    let paused = || {
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_all().start_paused(true).build();
        runtime.expect("the system gives a runtime")
    };
    let arbiter = || Arbiter::with_tokio_rt(paused);
    with_repositories(arbiter, async |repositories, _| {
        let mailbox = repositories.mailbox(&name(0)).expect("there is room");
        until("it ends", async || !mailbox.is_open()).await;
    });
}
