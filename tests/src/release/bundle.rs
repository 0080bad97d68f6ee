//! The signed bundle and the inventory in the fixtures of release 0.4.0 and later.

use std::fs;

use rcgen::KeyPair;
use roadstead_proto::Digest;

use crate::cli::{CliOutput, run_cli};
use crate::{Registry, fixture};

/// A bundle of the repository `team/app`.
pub const BUNDLE: &str = "bundle.tar";
/// The public key that verifies [`BUNDLE`].
pub const KEY: &str = "bundle.pub";
/// The inventory of the repository `team/app`.
pub const INVENTORY: &str = "inventory";

/// Returns the path of a file in the registry's directory.
fn path(registry: &Registry, name: &str) -> String {
    registry.directory().join(name).display().to_string()
}

/// Runs `roadstead bundle`, which must succeed. A registry without authentication ignores the user.
#[track_caller]
fn run(registry: &Registry, arguments: &[&str]) -> CliOutput {
    let url = format!("--registry=http://{}", registry.address());
    let password = path(registry, "password");
    fs::write(&password, super::PASSWORD).expect("the file is writable");
    let login = [
        "--registry-user=alice",
        "--registry-password-file",
        &password,
    ];
    run_cli(
        registry,
        &[&["bundle"], arguments, &[&url], &login].concat(),
    )
    .expect_exit(0)
}

/// Writes the three files with the registry's binary, and replaces earlier ones.
pub fn write(registry: &Registry) {
    let [bundle, public, private, inventory] =
        [BUNDLE, KEY, "bundle.key", INVENTORY].map(|name| path(registry, name));
    let key =
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key can be generated");
    fs::write(&private, key.serialize_pem()).expect("the file is writable");
    fs::write(public, key.public_key_pem()).expect("the file is writable");
    if fs::exists(&bundle).expect("the directory is readable") {
        fs::remove_file(&bundle).expect("the bundle is removable");
    }
    run(
        registry,
        &["create", "team/app", "--sign", &private, "--to", &bundle],
    );
    let listed = run(registry, &["inventory", "team/app"]).stdout;
    fs::write(inventory, listed).expect("the file is writable");
}

/// Imports the bundle in the directory of `sender`, and asserts that all its images arrive.
pub fn import(sender: &Registry, receiver: &Registry) {
    let [bundle, key] = [BUNDLE, KEY].map(|name| path(sender, name));
    run(receiver, &["import", &bundle, "--verify", &key]);
    super::check_app(receiver);
}

/// Asserts that the inventory and the bundle each keep the blobs of `team/app` out of an increment.
/// Pushes one more image to that repository.
pub fn check_increments(registry: &Registry) {
    let image = registry.repository("team/app").push_image("new", 50);
    let new_blobs = image.layers.iter().chain([&image.config]);
    let new_digests = Vec::from_iter(new_blobs.map(|blob| fixture::digest(blob)));
    for (option, file) in [("--without", INVENTORY), ("--since", BUNDLE)] {
        let (known, increment) = (
            path(registry, file),
            path(registry, &format!("after-{file}.d")),
        );
        run(
            registry,
            &["create", "team/app", option, &known, "--to", &increment],
        );
        let has = |digest: &Digest| {
            let file = format!("{increment}/blobs/{}", digest.as_str().replace(':', "/"));
            fs::exists(file).expect("the directory is readable")
        };
        assert!(new_digests.iter().all(has), "{option}");
        let mut old_digests = (0..4).map(|seed| fixture::digest(&super::blob(seed)));
        assert!(!old_digests.any(|digest| has(&digest)), "{option}");
    }
}
