//! A blob stays usable for one grace period after a successful `HEAD`, regardless of its age.

use std::thread;
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::fixture::{self, CONFIG, Document};
use roadstead_tests::{Registry, Repository, Setup, directory, wait};

const GRACE: Duration = Duration::from_secs(3);
const HOLD: Duration = Duration::from_secs(6);

/// The time reserved for a manifest push on a busy machine.
const SPARE: Duration = Duration::from_millis(250);

/// The number of attempts, since a busy machine can invalidate the timing of one.
const ATTEMPTS: usize = 5;

/// Longer than the collector needs once a hold has expired.
const SOON: Duration = Duration::from_secs(20);

fn setup() -> Setup {
    let gc = "grace: 3s\nreadingdelay: 0s\nrate: 100000\nsweep: 2s";
    Setup::default().with_debug().with("gc", gc)
}

/// Sleeps until `time`. These delays are part of the scenario.
fn wait_until(time: Instant) {
    let left = time.saturating_duration_since(Instant::now());
    let _ = wait::poll(left, || None::<()>);
}

fn document(digest: &Digest, size: usize) -> Document {
    fixture::image(&fixture::describe(CONFIG, digest, size), &[])
}

/// Pushes a blob, sends `HEAD` at this age, and references the blob just before the grace period
/// ends. Returns `None` if the machine was too slow for the result to count.
fn attempt(repository: &Repository, seed: u64, age: Duration) -> Option<()> {
    let content = fixture::random(seed, 2000);
    let pushed = Instant::now();
    let digest = repository.push_blob(&content);
    wait_until(pushed + age);
    let sent = Instant::now();
    let response = repository.head_blob(&digest);
    let answered = Instant::now();
    if answered >= pushed + HOLD {
        // The hold has expired, so 404 is valid. If the blob still exists, it must be usable.
        if response.status == 404 {
            return Some(());
        }
    }
    response.expect(200);
    wait_until(sent + GRACE - SPARE);
    let response =
        repository.put_manifest(format!("seed-{seed}"), &document(&digest, content.len()));
    let is_late = Instant::now() >= sent + GRACE;
    if is_late && response.status != 201 {
        return None;
    }
    response.expect(201);
    assert_eq!(repository.get_blob(&digest).expect(200).body, content);
    Some(())
}

#[test]
fn head_keeps_a_blob_usable_for_one_grace_period() {
    let registry = Registry::start(setup());
    let ages = [
        0, 1000, 2500, 2950, 3050, 4000, 5000, 5700, 5990, 6500, 7100,
    ];
    thread::scope(|scope| {
        for (number, age) in ages.into_iter().enumerate() {
            let repository = registry.repository(&format!("head/{number}"));
            scope.spawn(move || {
                let mut attempts = 0..ATTEMPTS;
                let counted = attempts.find_map(|attempt_number| {
                    let seed = (100 * number + attempt_number) as u64;
                    attempt(&repository, seed, Duration::from_millis(age))
                });
                assert!(counted.is_some(), "too busy {ATTEMPTS} times, at {age} ms");
            });
        }
    });
}

#[test]
fn blob_is_kept_by_repeated_heads_and_collected_afterwards() {
    let registry = Registry::start(setup());
    let repository = registry.repository("head/kept");
    let (renewed, forgotten) = (fixture::random(1, 3000), fixture::random(2, 3000));
    let pushed = Instant::now();
    let kept = repository.push_blob(&renewed);
    let unused = repository.push_blob(&forgotten);
    let is_stored = |digest: &Digest| {
        let mut objects = directory::digests(&registry.data()).into_iter();
        objects.any(|(_, found)| found == *digest)
    };
    // Each `HEAD` keeps the blob for at least another grace period.
    let mut last = pushed;
    for _ in 0..6 {
        wait_until(last + GRACE - SPARE);
        last = Instant::now();
        let response = repository.head_blob(&kept);
        if Instant::now() < last + GRACE {
            response.expect(200);
        }
        if Instant::now() < pushed + HOLD {
            assert!(is_stored(&unused), "it was collected early");
        }
    }
    // The other blob was never requested.
    assert!(
        !is_stored(&unused),
        "it is still there after {:?}",
        pushed.elapsed()
    );
    repository.get_blob(&unused).expect(404);
    let gone = wait::poll(HOLD + SOON, || (!is_stored(&kept)).then(Instant::now));
    let gone = gone.expect("it goes when nobody asks any more");
    assert!(
        gone >= last + GRACE,
        "{:?} after the last look",
        gone - last
    );
    repository.head_blob(&kept).expect(404);
    registry.wait_for_objects(0);
}
