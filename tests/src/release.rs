//! The content of the release fixture: how it is written, and how it is checked.

pub mod bundle;
mod level_3;
mod level_4;
mod level_5;
mod level_6;
mod steps;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::cli::{CliOutput, run_cli, run_cli_json};
use crate::fixture::{self, CONFIG, Document, LAYER};
use crate::{Registry, Setup, process};
pub use level_3::PASSWORD;
pub use level_4::{IMPORTED_SECRET, ROTATED_SECRETS};
pub use level_5::{LDAP_TOKEN, RESET_PASSWORD, apply_former_accounts, apply_pull_rule};
pub use level_6::{SETUP, apply_accounts, empty_site, init};

/// The bytes of the interrupted upload that were sent before the fixture was saved.
const UPLOADED: usize = 600;

/// The policy of fixtures at level 2 and above.
const POLICY: &str = "\
immutability:
  - repositories: [team/*]
    tags: [v*]
quotas:
  - prefix: team
    size: 1MiB
";

/// A published release. `tests/upgrade` has a fixture of the files that each one wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// Its Git commit.
    pub commit: &'static str,
    /// The highest feature level that it supports.
    pub level: u64,
}

/// Every release, oldest first.
pub const RELEASES: [Release; 7] = [
    Release {
        commit: "ffbcb9b",
        level: 1,
    },
    Release {
        commit: "2e04c76",
        level: 2,
    },
    Release {
        commit: "f9f67f7",
        level: 3,
    },
    Release {
        commit: "5652213",
        level: 4,
    },
    Release {
        commit: "0e92c7af",
        level: 5,
    },
    Release {
        commit: "9ee76a43",
        level: 6,
    },
    Release {
        commit: "81117fd2",
        level: 7,
    },
];

/// The feature level to which this build raises older data.
pub const FLOOR: u64 = 7;

/// The highest feature level that this build supports.
pub const CURRENT_LEVEL: u64 = 8;

impl Release {
    /// Returns the path of its fixture.
    pub fn fixture(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("upgrade/{}.tar.gz", self.commit))
    }

    /// Returns an empty, stopped registry with the settings of its fixture.
    pub fn prepare(self) -> Registry {
        let mut registry = Registry::prepare(Setup::default());
        if self.level >= 3 {
            level_3::configure(&mut registry);
        }
        if self.level >= 5 {
            level_5::configure(&mut registry);
        }
        registry
    }

    /// Returns a stopped registry whose directory contains the fixture.
    pub fn unpack(self) -> Registry {
        let registry = self.prepare();
        let mut tar = Command::new("tar");
        tar.arg("-xzf")
            .arg(self.fixture())
            .current_dir(registry.directory());
        assert!(tar.status().expect("tar is installed").success());
        registry
    }

    /// Whether it writes the metadata archive.
    pub fn has_archive(self) -> bool {
        self.level >= 2
    }

    /// Whether it writes and imports bundles.
    pub fn has_bundles(self) -> bool {
        self.level >= 4
    }

    /// Returns the files and directories that its fixture contains.
    pub fn files(self) -> Vec<&'static str> {
        let mut files = vec!["data", "backup", "hash", "upload"];
        if self.level >= 2 {
            files.push("secret");
        }
        if self.level >= 4 {
            files.extend(ROTATED_SECRETS);
        }
        if self.level >= 5 {
            files.push(LDAP_TOKEN);
        }
        if self.level >= 6 {
            files.extend([level_6::ACCOUNTS, SETUP]);
        }
        if self.has_bundles() {
            files.extend([bundle::BUNDLE, bundle::KEY, bundle::INVENTORY]);
        }
        files
    }

    /// Starts a prepared registry, and fills it with the kinds of state that the release can store.
    pub fn populate(self, registry: &mut Registry) {
        if self.level >= 3 {
            level_3::start_after_a_move(registry);
            if self.level >= 6 {
                level_6::follow_another_site(registry);
            }
            level_3::populate(registry);
        } else {
            registry.run();
        }
        if self.level >= 4 {
            level_4::populate(registry);
        }
        if self.level >= 5 {
            level_5::populate(registry);
        }
        populate_images(registry);
        if self.level >= 2 {
            populate_level_2(registry);
        }
        if self.level >= 6 {
            level_6::populate(registry);
        }
        if self.has_bundles() {
            bundle::write(registry);
        }
    }

    /// Asserts that the registry has everything that [`Self::populate`] left, and nothing else.
    pub fn check(self, registry: &Registry) {
        let mut repositories = vec!["other", "team/app"];
        let mut catalog = registry.client().request("GET", "/v2/_catalog");
        if self.level >= 3 {
            catalog = level_3::as_alice(catalog);
            repositories.insert(1, "shop/web");
            level_3::check(registry);
        }
        if self.level >= 4 {
            repositories.splice(..0, ["bank/api", "lab/api"]);
            level_4::check(registry);
        }
        if self.level >= 5 {
            repositories.insert(2, "mill/app");
            level_5::check(registry);
        }
        if self.level >= 6 {
            level_6::check(registry);
        }
        let catalog = catalog.send().expect(200).json();
        assert_eq!(catalog["repositories"], json!(repositories));
        check_images(registry);
        if self.level >= 2 {
            check_level_2(registry);
        }
    }
}

/// Returns a stopped registry with the fixture of the first release, which is at level 1.
pub fn unpack() -> Registry {
    RELEASES[0].unpack()
}

/// Saves the metadata as `backup` in the registry's directory.
pub fn back_up(registry: &Registry) {
    let file = registry.directory().join("backup").display().to_string();
    run_cli(registry, &["cluster", "backup", &file]).expect_exit(0);
}

/// Deletes a stopped registry's data directory, if any, and restores `backup` with its binary.
pub fn restore(registry: &Registry) -> CliOutput {
    if registry.metadata().exists() {
        fs::remove_dir_all(registry.metadata()).expect("the data directory is removable");
    }
    let mut command = process::clean(Command::new(registry.binary()));
    command.args(["cluster", "restore", "backup", "--take-over", "--config"]);
    command
        .arg(registry.config())
        .current_dir(registry.directory());
    command.output().expect("the binary starts").into()
}

fn blob(seed: u64) -> Vec<u8> {
    fixture::random(seed, 1_000)
}

/// Returns the manifests of `team/app` with their tags. Together they reference blobs 0 to 3.
fn manifests() -> [(Document, &'static [&'static str]); 5] {
    let config = fixture::descriptor(CONFIG, &blob(0));
    let layers = |seed| [fixture::descriptor(LAYER, &blob(seed))];
    let image = fixture::image(&config, &layers(1));
    let docker = fixture::docker_manifest(&config, &layers(2));
    let index = fixture::index(&[image.descriptor()]);
    let list = fixture::docker_list(&[docker.descriptor()]);
    let signature = fixture::image(&config, &layers(3))
        .with("subject", image.descriptor())
        .with("artifactType", json!("application/example.signature"))
        .with("annotations", json!({"signer": "Zoë"}));
    [
        (image, &["latest", "v1"]),
        (docker, &[]),
        (index, &["index"]),
        (list, &["list"]),
        (signature, &[]),
    ]
}

/// Fills an empty registry. Part of the content ends up in a snapshot, and the rest only in logs.
fn populate_images(registry: &Registry) {
    let (app, other) = (
        registry.repository("team/app"),
        registry.repository("other"),
    );
    for seed in 0..4 {
        app.push_blob(&blob(seed));
    }
    let deleted = fixture::image(&fixture::descriptor(CONFIG, &blob(0)), &[]);
    for tag in ["latest", "deleted"] {
        app.put_manifest(tag, &deleted).expect(201);
    }
    for (manifest, tags) in manifests() {
        app.put_manifest(manifest.digest(), &manifest).expect(201);
        for tag in tags.iter().chain(&["moved"]) {
            app.put_manifest(tag, &manifest).expect(201);
        }
    }
    run_cli(registry, &["cluster", "snapshot"]).expect_exit(0);
    app.delete_manifest("moved").expect(202);
    app.delete_manifest(deleted.digest()).expect(202);
    let mount = format!(
        "blobs/uploads/?from=team/app&mount={}",
        fixture::digest(&blob(1))
    );
    other.request("POST", &mount).send().expect(201);
    let sha512 = fixture::sha512(&blob(4)).to_string();
    other.start_upload().put(&sha512, &blob(4)).expect(201);
    other.delete_blob(&other.push_blob(&blob(5))).expect(202);
    let mut upload = other.start_upload();
    upload.chunk(0, &blob(6)[..UPLOADED]).expect(202);
    fs::write(registry.directory().join("upload"), upload.path()).expect("the file is writable");
    run_cli(registry, &["gc", "pause"]).expect_exit(0);
}

/// Asserts that the registry serves the images of `team/app`.
fn check_app(registry: &Registry) {
    let app = registry.repository("team/app");
    let tags = app.tags("").expect(200).json();
    assert_eq!(tags["tags"], json!(["index", "latest", "list", "v1"]));
    for (manifest, tags) in manifests() {
        for reference in [tags, &[&manifest.digest().to_string()]].concat() {
            let response = app.get_manifest(reference).expect(200);
            assert_eq!(response.body, manifest.bytes());
            assert_eq!(response.header("content-type"), manifest.media_type);
        }
    }
    let [(image, _), .., (signature, _)] = manifests();
    let mut referrer = signature.descriptor();
    for field in ["artifactType", "annotations"] {
        referrer[field] = signature.value[field].clone();
    }
    let referrers = app.referrers(&image.digest(), "").expect(200).json();
    assert_eq!(referrers["manifests"], json!([referrer]));
    for seed in 0..4 {
        let response = app.get_blob(&fixture::digest(&blob(seed)));
        assert_eq!(response.expect(200).body, blob(seed));
    }
}

/// Asserts that the registry serves the images of a fixture, and none that it deleted.
fn check_images(registry: &Registry) {
    check_app(registry);
    let other = registry.repository("other");
    let response = other.get_blob(&fixture::digest(&blob(1)));
    assert_eq!(response.expect(200).body, blob(1));
    let response = other.get_blob(&fixture::sha512(&blob(4)));
    assert_eq!(response.expect(200).body, blob(4));
    other.get_blob(&fixture::digest(&blob(5))).expect(404);
    assert_eq!(run_cli_json(registry, &["gc", "status"])["is_paused"], true);
    run_cli(registry, &["verify", "--hash"]).expect_exit(0);
}

fn populate_level_2(registry: &Registry) {
    let policy = registry.directory().join("policy.yml");
    fs::write(&policy, POLICY).expect("the file is writable");
    run_cli(registry, &["policy", "apply", &policy.to_string_lossy()]).expect_exit(0);
    let create = "robot create ci --grant team/*:pull --expires never";
    let robot = run_cli_json(registry, &Vec::from_iter(create.split(' ')));
    let secret = robot["secret"].as_str().expect("a secret");
    fs::write(registry.directory().join("secret"), secret).expect("the file is writable");
}

fn check_level_2(registry: &Registry) {
    let app = registry.repository("team/app");
    app.delete_manifest("v1").expect_error(403, "DENIED");
    let policy = run_cli(registry, &["policy", "show"]).expect_exit(0).stdout;
    assert!(policy.contains("1MiB"), "{policy}");
    let robots = run_cli_json(registry, &["robot", "list"]);
    assert_eq!(
        robots["robots"][0]["grants"],
        json!([{ "repository": "team/*", "actions": ["pull"] }])
    );
    // Five pushes and one delete.
    let history = run_cli_json(registry, &["tag", "history", "team/app:moved"]);
    assert_eq!(history["entries"].as_array().map(Vec::len), Some(6));
}

/// Completes the interrupted upload, which depends on its saved checkpoint and hash state.
pub fn finish_upload(registry: &Registry) {
    let path =
        fs::read_to_string(registry.directory().join("upload")).expect("the upload was saved");
    let other = registry.repository("other");
    let mut upload = other.upload(&registry.client().get(&path).expect(204));
    assert_eq!(upload.offset(), UPLOADED);
    let digest = fixture::digest(&blob(6));
    upload
        .put_chunk(&digest.to_string(), UPLOADED, &blob(6)[UPLOADED..])
        .expect(201);
    assert_eq!(other.get_blob(&digest).expect(200).body, blob(6));
}

/// Returns the cluster's feature level, and the highest level that all its members support.
pub fn levels(registry: &Registry) -> [u64; 2] {
    let status = run_cli_json(registry, &["cluster", "status"]);
    ["feature_level", "feature_level_max"].map(|field| status[field].as_u64().expect("a level"))
}
