//! The backup file over gRPC.

use std::fs;

use roadstead_proto::rpc::admin::DownloadBackupRequest;
use roadstead_tests::cli::run_cli_json;
use roadstead_tests::{Registry, Setup, release};

use super::grpc::{client, wait};

#[test]
fn the_downloaded_bytes_are_a_file_that_restores() {
    let mut registry = Registry::start(Setup::default());
    registry.repository("team/app").push_image("1.0", 1);
    let file = wait(async {
        let request = DownloadBackupRequest {};
        let response = client(&registry).await.download_backup(request).await;
        let mut chunks = response.unwrap().into_inner();
        let mut file = Vec::new();
        while let Some(chunk) = chunks.message().await.unwrap() {
            file.extend(chunk.data);
        }
        file
    });
    let audit = run_cli_json(&registry, &["audit", "list"]);
    assert_eq!(audit["entries"][0]["action"], "admin.DownloadBackup");
    fs::write(registry.directory().join("backup"), file).unwrap();
    registry.stop();
    release::restore(&registry).expect_exit(0);
    registry.run();
    let client = registry.client();
    let tags = client.get("/v2/team/app/tags/list").expect(200);
    assert_eq!(tags.json()["tags"][0], "1.0");
}
