//! Data deleted before an acknowledgment must not reappear after a power loss, because nothing
//! would delete it again.

use roadstead_tests::directory::{self, Objects};

use super::seed;
use super::stage::Fixture;

#[test]
fn canceled_upload_stays_deleted_after_a_power_loss() {
    let seed = seed::from_env();
    let mut stage = Fixture::on_volume(seed.rng()).losing_all_unsynced();
    stage.registry.run();
    let repository = stage.registry.repository("crash/cancelled");
    let mut upload = repository.start_upload();
    upload.patch(&[1; 50_000]).expect(202);
    upload.cancel().expect(204);
    stage.lose_power();
    stage.registry.run();
    let volume = stage.volume.as_ref().expect("it is on a volume");
    let objects = directory::objects(&volume.path().join("root"));
    assert_eq!(objects, Objects::default());
    upload.request("GET").send().expect(404);
}
