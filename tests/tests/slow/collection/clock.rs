//! Holds and ages follow elapsed time even if the wall clock jumps a day forward or back.

use std::fs;
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::fixture::{self, CONFIG, Document};
use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Registry, Setup, Upload};

/// The minimum lifetime of the test content, which is twice the grace period.
const HOLD: Duration = Duration::from_secs(4);

const COLLECTION: &str = "\
grace: 2s
readingdelay: 0s
rate: 100000
sweep: 2s
untagged:
  policy: expire
  age: 4s";

const MAINTENANCE: &str = "\
maintenance:
  uploadpurging:
    enabled: true
    age: 4s
    interval: 1s";

/// Unreferenced content that is kept only until its hold or age expires.
#[derive(Debug)]
struct Unreferenced {
    since: Instant,
    blob: Digest,
    manifest: Document,
    upload: Upload,
}

fn push_unreferenced(registry: &Registry, seed: u64) -> Unreferenced {
    let repository = registry.repository("clock/left");
    let named = fixture::random(seed + 1000, 3000);
    let config = fixture::descriptor(CONFIG, &named);
    let manifest = fixture::image(&config, &[]);
    repository.push_blob(&named);
    let mut upload = repository.start_upload();
    let since = Instant::now();
    let blob = repository.push_blob(&fixture::random(seed, 3000));
    let reference = manifest.digest();
    repository.put_manifest(&reference, &manifest).expect(201);
    upload
        .chunk(0, &fixture::random(seed + 2000, 3000))
        .expect(202);
    Unreferenced {
        since,
        blob,
        manifest,
        upload,
    }
}

/// Asserts that the content exists until `HOLD` has elapsed. None of these reads extends its
/// lifetime.
#[track_caller]
fn assert_retained(registry: &Registry, unreferenced: &Unreferenced) {
    let repository = registry.repository("clock/left");
    let mut checks = 0;
    let failed = poll(HOLD.saturating_sub(unreferenced.since.elapsed()), || {
        let found = [
            repository.get_blob(&unreferenced.blob).status,
            status_without_pull(&repository, unreferenced.manifest.digest().as_str()),
            unreferenced.upload.request("GET").send().status,
        ];
        // Ignore responses received after the hold expired.
        let counts = unreferenced.since.elapsed() < HOLD;
        checks += usize::from(counts);
        (counts && found != [200, 200, 204]).then_some(found)
    });
    assert!(
        failed.is_none(),
        "{failed:?} after {:?}",
        unreferenced.since.elapsed()
    );
    assert!(checks > 10, "only {checks} looks");
}

#[track_caller]
fn wait_until_collected(registry: &Registry, unreferenced: &Unreferenced) {
    let repository = registry.repository("clock/left");
    until("it is collected when its time is over", LONG, || {
        let is_gone = repository.get_blob(&unreferenced.blob).status == 404
            && status_without_pull(&repository, unreferenced.manifest.digest().as_str()) == 404
            && registry.objects().partial == 0;
        is_gone.then_some(())
    });
    let more = unreferenced
        .upload
        .request("PATCH")
        .body(b"more".to_vec())
        .send();
    more.expect(404);
    registry.wait_for_objects(0);
}

#[test]
fn a_clock_that_jumps_a_day_collects_nothing_early() {
    let clock = tempfile::NamedTempFile::new().expect("a file can be made");
    let set = |offset: &str| fs::write(clock.path(), offset).expect("the clock can be set");
    set("+0");
    let setup = Setup::default()
        .with("storage", MAINTENANCE)
        .with("gc", COLLECTION)
        .with_clock(clock.path());
    let mut registry = Registry::start(setup);
    // The date from the `Date` header, such as `Sun, 22 Nov 2026`.
    let day = |registry: &Registry| registry.client().get("/v2/").header("date")[..16].to_owned();
    for (number, offset) in ["+1d", "+0", "-1d", "+30d"].into_iter().enumerate() {
        let before = day(&registry);
        let unreferenced = push_unreferenced(&registry, number as u64);
        set(offset);
        until("the clock is set", LONG, || {
            (day(&registry) != before).then_some(())
        });
        assert_retained(&registry, &unreferenced);
        wait_until_collected(&registry, &unreferenced);
    }
    // Change the clock while the process is down, so that its log has timestamps from another day
    // or month.
    for (number, offset) in ["-1d", "+1d"].into_iter().enumerate() {
        let unreferenced = push_unreferenced(&registry, 10 + number as u64);
        registry.kill();
        set(offset);
        registry.run();
        assert_retained(&registry, &unreferenced);
        wait_until_collected(&registry, &unreferenced);
    }
}

/// Each process run is shorter than a hold, and there are no writes in between.
#[test]
fn hold_time_accumulates_across_restarts() {
    const RUN_TIME: Duration = Duration::from_secs(2);
    let mut registry = Registry::start(Setup::default().with("gc", COLLECTION));
    let repository = registry.repository("clock/restarts");
    let digest = repository.push_blob(&fixture::random(1, 3000));
    let is_gone = (0..5).any(|_| {
        let is_there = |registry: &Registry| registry.digests().iter().any(|(_, of)| *of == digest);
        let gone = poll(RUN_TIME, || (!is_there(&registry)).then_some(()));
        registry.stop();
        registry.run();
        gone.is_some()
    });
    assert!(is_gone);
}

/// A client's `GET` would keep an untagged manifest, but a read by replication does not.
fn status_without_pull(repository: &roadstead_tests::Repository, digest: &str) -> u16 {
    let request = repository.request("GET", &format!("manifests/{digest}"));
    request
        .header("user-agent", "roadstead-replication")
        .send()
        .status
}
