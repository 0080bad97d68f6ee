//! Copies of only some platforms, by rules and bundles, and what a site does with such an image.

use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, Document, digest};
use roadstead_tests::visitor::text;
use roadstead_tests::{Proxy, Registry, Repository, Setup};
use serde_json::{Value, json};

use super::scenario::{
    RULES, apply_policy, attach, caught_up, changes, connect, eventually, has, pull, put,
    replicating, rules, settle, sign, signature_tag, signers, site, url,
};
use crate::policy::scanning::scenario as scanning;
use crate::policy::scanning::scenario::{Lab, cli, json};
use crate::policy::signatures::fixture::{apply, key, rule, sign_by_tag};

const NOT_COPIED: &str = "this site does not copy the platform linux/arm64";

/// An image of one platform, with what belongs to it.
struct Platform {
    image: Image,
    attestation: Image,
    sbom: Image,
}

/// A signed index, as BuildKit makes it.
struct Built {
    index: Document,
    amd: Platform,
    arm: Platform,
}

fn entry(manifest: &Document, os: &str, architecture: &str) -> Value {
    let mut entry = manifest.descriptor();
    entry["platform"] = json!({ "os": os, "architecture": architecture });
    entry
}

fn untagged(app: &Repository, os: &str, architecture: &str, seed: u64) -> Image {
    let mut image = app.push_content(seed);
    let config = json!({ "os": os, "architecture": architecture, "seed": seed });
    image.config = config.to_string().into_bytes();
    app.push_blob(&image.config);
    let config = fixture::descriptor(fixture::CONFIG, &image.config);
    image.manifest = image.manifest.with("config", config);
    app.put_manifest(image.manifest.digest(), &image.manifest)
        .expect(201);
    image
}

fn build(app: &Repository, tag: &str, seed: u64) -> Built {
    let mut entries = Vec::new();
    let [amd, arm] = [("amd64", seed), ("arm64", seed + 5)].map(|(architecture, seed)| {
        let image = untagged(app, "linux", architecture, seed);
        let attestation = untagged(app, "unknown", "unknown", seed + 1);
        let mut attested = entry(&attestation.manifest, "unknown", "unknown");
        attested["annotations"] = json!({ "vnd.docker.reference.digest": image.manifest.digest() });
        entries.extend([entry(&image.manifest, "linux", architecture), attested]);
        sign(app, &image.manifest, &[architecture]);
        let sbom = attach(app, &image.manifest, seed + 2);
        Platform {
            image,
            attestation,
            sbom,
        }
    });
    let index = put(app, tag, fixture::index(&entries));
    sign(app, &index, &["index"]);
    Built { index, amd, arm }
}

impl Platform {
    #[track_caller]
    fn is_in(&self, app: &Repository) {
        for image in [&self.image, &self.attestation, &self.sbom] {
            pull(app, image);
        }
        app.get_manifest(signature_tag(&self.image.manifest))
            .expect(200);
    }

    #[track_caller]
    fn is_not_in(&self, app: &Repository) {
        for image in [&self.image, &self.attestation, &self.sbom] {
            app.head_manifest(image.manifest.digest()).expect(404);
            app.get_blob(&digest(&image.layers[0])).expect(404);
        }
        app.get_manifest(signature_tag(&self.image.manifest))
            .expect(404);
    }
}

impl Built {
    #[track_caller]
    fn is_sparse_in(&self, app: &Repository, tag: &str) {
        has(app, tag, &self.index);
        app.get_manifest(signature_tag(&self.index)).expect(200);
        self.amd.is_in(app);
        self.arm.is_not_in(app);
        app.get_manifest(self.arm.image.manifest.digest())
            .expect_error(404, "MANIFEST_UNKNOWN")
            .mentions(NOT_COPIED);
    }

    #[track_caller]
    fn is_whole_in(&self, app: &Repository, tag: &str) {
        has(app, tag, &self.index);
        self.amd.is_in(app);
        self.arm.is_in(app);
    }
}

fn only(platforms: &[&str]) -> Value {
    json!({ "manual": true, "platforms": platforms })
}

/// Returns a source, a target, and the index of the one that has a manual rule for amd64.
fn sites(direction: &str) -> ([Registry; 2], usize) {
    let other = site();
    let owner = replicating(direction, &url(&other), only(&["linux/amd64"]));
    match direction {
        "push" => ([owner, other], 0),
        _ => ([other, owner], 1),
    }
}

fn select(sites: &mut [Registry; 2], owner: usize, platforms: &[&str]) {
    let rules = rules(
        ["push", "pull"][owner],
        &url(&sites[1 - owner]),
        only(platforms),
    );
    sites[owner].variable(RULES, &rules);
    sites[owner].restart();
}

/// Returns a source, and a site that has only amd64 of its `app:v1`.
fn sparse_copy() -> ([Registry; 2], Built) {
    let (sites, _) = sites("push");
    let built = build(&sites[0].repository("app"), "v1", 10);
    assert_eq!(changes(&sites[0]), ["copy app:v1"]);
    (sites, built)
}

fn check(owner: &Registry, code: i32) -> String {
    cli(owner, "replication run --check")
        .expect_exit(code)
        .stdout
}

#[test]
fn a_rule_copies_the_selected_platforms_and_a_wider_one_fills_them_in() {
    for direction in ["push", "pull"] {
        let (mut sites, owner) = sites(direction);
        let [app, copy] = sites.each_ref().map(|it| it.repository("app"));
        let built = build(&app, "v1", 10);
        // `cosign copy` adds such a tag for each platform.
        let arm = &built.arm.image.manifest;
        put(&app, &format!("sha256-{}", arm.digest().hex()), arm.clone());
        assert_eq!(changes(&sites[owner]), ["copy app:v1"]);
        built.is_sparse_in(&copy, "v1");
        check(&sites[owner], 0);

        put(&app, "stable", built.index.clone());
        attach(&app, arm, 40);
        assert_eq!(changes(&sites[owner]), ["copy app:stable"]);
        built.is_sparse_in(&copy, "stable");

        select(&mut sites, owner, &["linux/amd64", "linux/arm64"]);
        let copy = sites[1].repository("app");
        assert!(check(&sites[owner], 8).contains("lacks its manifest"));
        changes(&sites[owner]);
        built.is_whole_in(&copy, "v1");
        check(&sites[owner], 0);

        // A narrower filter removes nothing, and what the target has stays up to date.
        select(&mut sites, owner, &["linux/amd64"]);
        sign(&sites[0].repository("app"), arm, &["arm64", "late"]);
        check(&sites[owner], 8);
        changes(&sites[owner]);
        built.is_whole_in(&sites[1].repository("app"), "v1");
        assert_eq!(signers(&sites[1], arm), ["arm64", "late"]);
    }
}

#[test]
fn a_changed_resource_fills_in_without_a_command() {
    let (source, target) = (site(), site());
    let built = build(&source.repository("app"), "v1", 10);
    let create = "replication create plant --direction push --repository app --platform";
    let create = |platform| {
        cli(
            &source,
            &format!("{create} {platform} --url {}", url(&target)),
        )
    };
    create("linux/x86_64").expect_failure(2, &["platforms", "amd64"]);
    create("linux/amd64").expect_exit(0);
    let copy = target.repository("app");
    caught_up(&source);
    built.is_sparse_in(&copy, "v1");

    let file = source.directory().join("rule.json");
    let wider = json!({
        "kind": "ReplicationRule", "name": "plant", "direction": "push", "url": url(&target),
        "repositories": ["app"],
    });
    std::fs::write(&file, wider.to_string()).unwrap();
    cli(&source, &format!("apply --file {}", file.display())).expect_exit(0);
    eventually("the target has every platform", || {
        let complete = cli(&source, "replication run --check").stdout;
        complete.contains("no difference")
    });
    built.is_whole_in(&copy, "v1");
}

#[test]
fn a_platform_that_precedes_its_index_is_copied_only_if_it_is_selected() {
    let (sites, _) = sites("push");
    let [app, copy] = sites.each_ref().map(|it| it.repository("app"));
    let amd = untagged(&app, "linux", "amd64", 10);
    let arm = untagged(&app, "linux", "arm64", 15);
    untagged(&app, "unknown", "unknown", 16);
    attach(&app, &arm.manifest, 17);
    let early = app.push_content(18).manifest;
    let early = early
        .with(
            "artifactType",
            json!("application/vnd.docker.attestation.manifest.v1+json"),
        )
        .with("subject", app.push_content(19).manifest.descriptor());
    app.put_manifest(early.digest(), &early).expect(201);
    assert!(check(&sites[0], 8).contains(amd.manifest.digest().as_str()));
    assert_eq!(
        changes(&sites[0]),
        [format!("copy app@{}", amd.manifest.digest())]
    );
    check(&sites[0], 0);
    let built = build(&app, "v1", 10);
    changes(&sites[0]);
    built.is_sparse_in(&copy, "v1");
}

#[test]
fn a_comparison_reads_nothing_of_the_omitted_platforms() {
    let target = Registry::start(Setup::default().with("http", "relativeurls: true"));
    let link = Proxy::in_front_of(&target.address());
    let address = format!("http://{}", link.address());
    let mut source = replicating("push", &address, only(&["linux/amd64"]));
    for seed in [10, 20, 30] {
        build(&source.repository("app"), &format!("v{seed}"), seed);
    }
    changes(&source);
    // A restart voids the position, so that the rule compares everything.
    source.restart();
    link.clear_requests();
    assert_eq!(changes(&source), [""; 0]);
    // It asks what the site is, for its position and for its listing.
    assert_eq!(link.requests().len(), 3);
    link.clear_requests();
    assert_eq!(changes(&source), [""; 0]);
    assert_eq!(link.requests().len(), 1);
}

#[test]
fn a_lost_platform_is_not_taken_for_an_omitted_one() {
    let (mut sites, built) = sparse_copy();
    let (copy, amd) = (sites[1].repository("app"), &built.amd.image.manifest);
    let is_incomplete = || {
        let output = cli(&sites[1], "verify --require-complete").expect_exit(8);
        output.stdout.contains("incomplete: app:v1")
    };
    assert!(!is_incomplete());
    copy.delete_manifest(amd.digest()).expect(202);
    assert!(check(&sites[0], 8).contains(amd.digest().as_str()));
    assert!(is_incomplete());

    select(&mut sites, 0, &[]);
    changes(&sites[0]);
    cli(&sites[1], "verify --require-complete").expect_exit(0);
    let arm = built.arm.image.manifest.digest();
    copy.delete_manifest(&arm).expect(202);
    cli(&sites[1], "verify --require-complete").expect_exit(8);
    copy.get_manifest(&arm)
        .expect_any_error(404)
        .mentions("not found");

    // A selected platform that the source has lost fails the copy.
    let app = sites[0].repository("app");
    let broken = build(&app, "v2", 20).amd.image.manifest;
    app.delete_manifest(broken.digest()).expect(202);
    select(&mut sites, 0, &["linux/amd64"]);
    cli(&sites[0], "replication run").expect_exit(1);
    copy.get_manifest("v2").expect(404);
}

#[test]
fn only_a_copy_stores_an_index_without_a_platform() {
    let (sites, built) = sparse_copy();
    let copy = sites[1].repository("app");
    copy.request("PUT", "manifests/mine")
        .header("content-type", &built.index.media_type)
        .header("roadstead-omitted-platforms", "linux/arm64")
        .body(built.index.bytes())
        .send()
        .expect_error(404, "MANIFEST_BLOB_UNKNOWN");

    // containerd shows no message for a 404.
    let path = format!("manifests/{}", built.arm.image.manifest.digest());
    let from_containerd = |method| {
        let request = copy.request(method, &path);
        request.header("user-agent", "containerd/v2.1.0").send()
    };
    from_containerd("GET")
        .expect_error(403, "DENIED")
        .mentions(NOT_COPIED);
    from_containerd("HEAD").expect(404);

    cli(&sites[1], "image copy app:v1 prod/app:v1").expect_exit(0);
    built.is_sparse_in(&sites[1].repository("prod/app"), "v1");
    // A client can push the rest.
    build(&copy, "v1", 10).is_whole_in(&copy, "v1");
    cli(&sites[1], "image copy app:v1 prod/app:v1").expect_exit(0);
    built.is_whole_in(&sites[1].repository("prod/app"), "v1");
}

#[test]
fn a_site_passes_on_what_it_has_and_later_what_it_gains() {
    for direction in ["push", "pull"] {
        let (mut sites, built) = sparse_copy();
        let third = match direction {
            "push" => site(),
            _ => replicating("pull", &url(&sites[1]), only(&[])),
        };
        if direction == "push" {
            sites[1].variable(RULES, &rules("push", &url(&third), only(&[])));
            sites[1].restart();
        }
        let forward = |middle: &Registry| {
            let owner = if direction == "push" { middle } else { &third };
            changes(owner);
            check(owner, 0);
        };
        forward(&sites[1]);
        built.is_sparse_in(&third.repository("app"), "v1");
        select(&mut sites, 0, &[]);
        changes(&sites[0]);
        forward(&sites[1]);
        built.is_whole_in(&third.repository("app"), "v1");
    }
}

#[test]
fn two_sites_that_delete_keep_their_own_platforms() {
    let mut sites = [site(), site()];
    let rule = json!({ "delete": true, "platforms": ["linux/amd64"] });
    connect(&mut sites, "push", &rule);
    let apps = sites.each_ref().map(|it| it.repository("app"));
    let built = [build(&apps[0], "v0", 10), build(&apps[1], "v1", 20)];
    settle(&sites);
    for (own, tag) in [(0, "v0"), (1, "v1")] {
        assert_eq!(changes(&sites[own]), [""; 0]);
        check(&sites[own], 0);
        built[own].is_whole_in(&apps[own], tag);
        built[own].is_sparse_in(&apps[1 - own], tag);
    }
    cli(&sites[0], "image delete app:v0 --yes").expect_exit(0);
    settle(&sites);
    apps[1].get_manifest("v0").expect(404);
    let amd = &built[0].amd.image.manifest;
    apps[1].get_manifest(amd.digest()).expect(404);
    built[1].is_whole_in(&apps[1], "v1");
}

#[test]
fn a_sparse_image_replaces_a_deleted_one_and_returns_from_the_trash() {
    let (sites, _) = sites("push");
    let [app, copy] = sites.each_ref().map(|it| it.repository("app"));
    let built = build(&app, "v1", 10);
    build(&copy, "v1", 10);
    let is_sparse = || {
        built.amd.is_in(&copy);
        let arm = copy.get_manifest(built.arm.image.manifest.digest());
        arm.expect_any_error(404).mentions(NOT_COPIED);
        let verified = cli(&sites[1], "verify").expect_exit(0).stdout;
        assert!(!verified.contains("incomplete:"), "{verified}");
    };
    cli(&sites[1], "image delete app:v1 --yes").expect_exit(0);
    cli(&sites[1], "trash purge app --yes").expect_exit(0);
    changes(&sites[0]);
    is_sparse();
    cli(&sites[1], "image delete app:v1 --yes").expect_exit(0);
    let restored = cli(&sites[1], "trash restore app:v1").expect_exit(0);
    assert!(!format!("{restored:?}").contains("incomplete"));
    is_sparse();
}

#[test]
fn a_quota_counts_the_platforms_that_arrive() {
    let (mut sites, _) = sites("push");
    // A platform has three layers of 2,000 bytes.
    apply_policy(&sites[1], "quotas: [{prefix: app, size: 7500}]");
    let built = build(&sites[0].repository("app"), "v1", 10);
    changes(&sites[0]);
    let copy = sites[1].repository("app");
    built.is_sparse_in(&copy, "v1");
    select(&mut sites, 0, &[]);
    let refused = cli(&sites[0], "replication run").expect_exit(1);
    assert!(format!("{refused:?}").contains("quota"), "{refused:?}");
    built.amd.is_in(&copy);
    check(&sites[0], 8);
}

#[test]
fn the_gate_and_the_scanner_judge_the_platforms_that_a_site_has() {
    let (lab, key) = (Lab::new(), key());
    let target = lab.registry();
    let mut sites = [
        replicating("push", &url(&target), only(&["linux/amd64"])),
        target,
    ];
    let [app, copy] = sites.each_ref().map(|it| it.repository("prod/app"));
    let [amd, arm] = ["clean", "vulnerable"].map(|package| scanning::image(&app, package));
    for manifest in [&amd, &arm] {
        app.put_manifest(manifest.digest(), manifest).expect(201);
    }
    let entries = [entry(&amd, "linux", "amd64"), entry(&arm, "linux", "arm64")];
    let index = put(&app, "v1", fixture::index(&entries));
    sign_by_tag(&app, &index, &key);
    changes(&sites[0]);
    apply(&sites[1], &[rule(&key)]);
    has(&copy, "v1", &index);
    has(&copy, amd.digest(), &amd);

    let policy = "vulnerabilities: [{repositories: ['**'], deny: critical}]";
    apply_policy(&sites[1], policy);
    copy.get_manifest("v1").expect(429);
    let _worker = lab.worker(&sites[1], &[]);
    scanning::settled(&sites[1], "prod/app:v1");
    has(&copy, "v1", &index);
    let summary = json(&sites[1], "image show prod/app:v1")["summary"].take();
    assert_eq!(summary["platforms"], json!(["linux/amd64"]));
    assert_eq!(summary["omitted_platforms"], json!(["linux/arm64"]));
    assert_eq!(summary["scan"]["unscanned_platforms"], json!([]));
    assert_eq!(
        summary["pull"],
        json!({"result": "allowed", "violations": []})
    );
    let page = |path: &str| text(&sites[1].client().get(path).expect(200)).to_owned();
    assert!(page("/ui/r/prod/app:v1").contains("This site does not copy linux/arm64"));
    let tags = page("/ui/r/prod/app");
    assert!(
        tags.contains("Some platforms") && !tags.contains("Missing"),
        "{tags}"
    );

    select(&mut sites, 0, &[]);
    changes(&sites[0]);
    scanning::settled(&sites[1], &format!("prod/app@{}", arm.digest()));
    copy.get_manifest("v1")
        .expect_any_error(403)
        .mentions(scanning::CVE);
}

/// Carries `app` to another site. Returns the output of `bundle create`.
fn carry(from: &Registry, to: &Registry, name: &str, options: &str) -> String {
    let path = from.directory().join(name).display().to_string();
    let create = format!("bundle create app -o {path} {options}");
    let created = cli(from, create.trim_end()).expect_exit(0);
    cli(from, &format!("bundle show {path}")).expect_exit(0);
    let planned = cli(to, &format!("bundle import {path} --dry-run")).expect_exit(0);
    assert!(!planned.stdout.contains("lacks"), "{planned:?}");
    cli(to, &format!("bundle import {path} --require-pullable")).expect_exit(0);
    created.stdout
}

#[test]
fn a_bundle_carries_the_selected_platforms_and_an_increment_the_rest() {
    let [source, plant, third] = [site(), site(), site()];
    let built = build(&source.repository("app"), "v1", 10);
    cli(&source, "bundle create app -o unused --platform amd64")
        .expect_failure(2, &["OS/ARCHITECTURE"]);
    let created = carry(&source, &plant, "first", "--platform linux/amd64");
    assert!(created.contains("it omits linux/arm64"), "{created}");
    built.is_sparse_in(&plant.repository("app"), "v1");
    carry(&plant, &third, "onward", "");
    built.is_sparse_in(&third.repository("app"), "v1");

    let inventory = source.directory().join("inventory");
    std::fs::write(&inventory, cli(&plant, "bundle inventory").stdout).unwrap();
    let without = format!("--without {}", inventory.display());
    let since = format!("--since {}", source.directory().join("first").display());
    for (receiver, name, options) in [(&plant, "second", without), (&third, "third", since)] {
        let created = carry(&source, receiver, name, &options);
        assert!(created.contains("that the receiver has"), "{created}");
        built.is_whole_in(&receiver.repository("app"), "v1");
    }
    carry(&source, &plant, "narrow", "--platform linux/amd64");
    built.is_whole_in(&plant.repository("app"), "v1");
}

#[test]
fn a_wider_pull_rule_completes_an_image_whose_tag_has_moved() {
    let (mut sites, owner) = sites("pull");
    let earlier = build(&sites[0].repository("app"), "v1", 10);
    changes(&sites[owner]);
    build(&sites[0].repository("app"), "v1", 30);
    select(&mut sites, owner, &[]);
    changes(&sites[owner]);
    earlier.arm.is_in(&sites[1].repository("app"));
}

#[test]
fn an_image_without_any_platform_is_not_pullable() {
    let [source, plant] = [site(), site()];
    build(&source.repository("app"), "v1", 10);
    let bundle = source.directory().join("bundle").display().to_string();
    let created = cli(
        &source,
        &format!("bundle create app -o {bundle} --platform linux/s390x"),
    );
    assert!(created.expect_exit(0).stdout.contains("nobody can pull it"));
    let import = format!("bundle import {bundle}");
    let refused = cli(&plant, &format!("{import} --require-pullable"));
    assert_ne!(refused.code, Some(0), "{refused:?}");
    plant.repository("app").get_manifest("v1").expect(404);
    cli(&plant, &import).expect_exit(0);
    cli(&plant, "image copy app:v1 live --require-pullable").expect_failure(7, &["none of the"]);
}

#[test]
fn an_image_without_a_selected_platform_still_moves_its_tag() {
    let (sites, _) = sparse_copy();
    let [app, copy] = sites.each_ref().map(|it| it.repository("app"));
    let arm = untagged(&app, "linux", "arm64", 30).manifest;
    let index = put(&app, "v1", fixture::index(&[entry(&arm, "linux", "arm64")]));
    let single = app.push_image("single", 31);
    changes(&sites[0]);
    has(&copy, "v1", &index);
    copy.get_manifest(arm.digest())
        .expect_any_error(404)
        .mentions(NOT_COPIED);
    pull(&copy, &single);
    check(&sites[0], 0);
}
