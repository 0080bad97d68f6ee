//! May it be pulled, what is it made of, and which of its signatures are the same?

use std::collections::BTreeSet;

use roadstead_tests::fixture::{self, Document};
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

use super::{api, file, page};
use crate::access::projects::fixture as projects;
use crate::exchange::mirror::scenario::{
    attach, cache_of, caught_up, replicating, signature_tag, site, url,
};
use crate::policy::scanning::scenario::{Lab, cli, image, json, push, put, settled};
use crate::policy::signatures::fixture::{key, put as put_untagged, sign_by_tag};

const RULE: &str = "vulnerabilities: [{repositories: ['**'], deny: critical}]\n";

/// An index whose arm64 image has `package`. Its other platforms are clean.
struct Awkward {
    name: &'static str,
    package: &'static str,
    is_nested: bool,
    result: &'static str,
}

const AWKWARD: [Awkward; 5] = [
    Awkward {
        name: "fine",
        package: "other",
        is_nested: false,
        result: "allowed",
    },
    Awkward {
        name: "late",
        package: "unscanned",
        is_nested: false,
        result: "waiting",
    },
    Awkward {
        name: "failed",
        package: "malformed",
        is_nested: false,
        result: "refused",
    },
    Awkward {
        name: "finding",
        package: "vulnerable",
        is_nested: false,
        result: "refused",
    },
    Awkward {
        name: "nested",
        package: "unscanned",
        is_nested: true,
        result: "waiting",
    },
];

impl Awkward {
    /// Returns the manifests that clients pull, from the platforms to the tagged index.
    fn push(&self, repository: &Repository) -> Vec<Document> {
        let mut manifests = Vec::new();
        let mut entries = Vec::new();
        for (architecture, package) in [("amd64", "clean"), ("arm64", self.package)] {
            let manifest = put_untagged(repository, image(repository, package));
            let mut entry = manifest.descriptor();
            entry["platform"] = json!({"os": "linux", "architecture": architecture});
            entries.push(entry);
            manifests.push(manifest);
        }
        if self.is_nested {
            let inner = put_untagged(repository, fixture::index(&entries));
            entries = vec![inner.descriptor(), entries.remove(0)];
            manifests.push(inner);
        }
        manifests.push(put(repository, "v1", fixture::index(&entries)));
        manifests
    }
}

/// Writes a bundle, and returns its path.
fn bundle(registry: &Registry, repository: &str) -> String {
    let path = registry.directory().join(format!("{repository}-bundle"));
    let path = path.display().to_string();
    cli(
        registry,
        &format!("bundle create {repository}:v1 -o {path}"),
    )
    .expect_exit(0);
    path
}

fn pulled(repository: &Repository, manifests: &[Document]) -> &'static str {
    let status = |manifest: &Document| repository.get_manifest(manifest.digest()).status;
    match BTreeSet::from_iter(manifests.iter().map(status)) {
        statuses if statuses.contains(&403) => "refused",
        statuses if statuses.contains(&429) => "waiting",
        statuses => {
            assert_eq!(statuses, [200].into());
            "allowed"
        }
    }
}

#[test]
fn every_interface_names_the_platform_that_cannot_be_pulled() {
    let lab = Lab::new();
    let registry = lab.registry();
    let worker = lab.worker(&registry, &[]);
    for case in &AWKWARD {
        for package in ["clean", case.package] {
            if package != "unscanned" {
                let name = format!("prod/{}", case.name);
                push(&registry.repository(&name), package);
                settled(&registry, &format!("{name}:{package}"));
            }
        }
    }
    drop(worker);
    let rule = RULE.replace("**", "prod/**");
    let policy = file(&registry, &format!("kind: Policy\n{rule}"));
    cli(&registry, &format!("apply -f {policy}")).expect_exit(0);

    for case in &AWKWARD {
        let source = case.name;
        let name = format!("prod/{source}");
        let manifests = case.push(&registry.repository(source));
        let path = bundle(&registry, source);
        let imported = json(&registry, &format!("bundle import {path} --prefix prod"));
        assert_eq!(pulled(&registry.repository(&name), &manifests), case.result);

        let summary = &api(
            &registry,
            &format!("artifact?repository={name}&reference=v1"),
        )["summary"];
        let answer = &summary["pull"];
        assert_eq!(answer["result"], case.result, "{name}");
        let reason = answer["violations"][0]["reason"].as_str();
        assert_eq!(
            reason.is_some_and(|reason| reason.contains("linux/arm64")),
            case.result != "allowed",
            "{answer}"
        );

        let listed = api(&registry, &format!("tags?repository={name}&q=v1"));
        let inspected = json(&registry, &format!("image show {name}:v1"));
        let copied = json(&registry, &format!("image copy {source}:v1 {name}"));
        for other in [&listed["items"][0], &inspected["summary"], &copied] {
            assert_eq!(&other["pull"], answer, "{name}");
        }
        let stop = reason.map(|reason| format!("{}: it {reason}", case.result));
        assert_eq!(imported["images"][0]["pull"], json!(stop));

        let platforms = json!(Vec::from_iter(answer["violations"][0]["platform"].as_str()));
        for noun in ["tag", "image"] {
            let list = json(&registry, &format!("{noun} list {name} --filter v1"));
            let row = &list[format!("{noun}s")][0];
            assert_eq!(row["pull"], case.result);
            assert_eq!(row["pull_platforms"], platforms);
        }
        let preview = json(&registry, &format!("apply -f {policy} --dry-run"));
        let mut denied = preview["policy"]["denied_images"]
            .as_array()
            .unwrap()
            .iter();
        let denied = denied.find(|image| image["digest"] == summary["digest"]);
        assert_eq!(
            denied.map_or(&json!([]), |image| &image["violations"]),
            &answer["violations"]
        );

        let shown = page(&registry, &format!("r/{name}:v1"));
        let expected = reason.map_or("docker pull", |reason| reason.split(": ").next().unwrap());
        assert!(shown.contains(expected), "{shown}");
    }
}

#[test]
fn both_ways_to_apply_a_policy_report_the_same() {
    let registry = site();
    AWKWARD[1].push(&registry.repository("app"));
    let policy = format!(
        "{RULE}quotas: [{{prefix: app, size: 1}}]\nretention: [{{repositories: ['**'], keep: {{last: 1}}}}]\n"
    );
    let direct = format!("policy apply {}", file(&registry, &policy));
    let expected = json(&registry, &format!("{direct} --dry-run"));
    let lines = cli(&registry, &format!("{direct} --dry-run")).stdout;
    for part in [
        "no scanner is running",
        "already exceeds",
        "would refuse 1 image",
        "retention preview",
    ] {
        assert!(lines.contains(part), "{lines}");
    }

    let resource = file(&registry, &format!("kind: Policy\n{policy}"));
    let dry_run = format!("apply -f {resource} --dry-run");
    assert_eq!(json(&registry, &dry_run)["policy"], expected);
    let output = cli(&registry, &dry_run);
    let output = output.stdout + &output.stderr;
    for line in lines.lines().skip(1) {
        let line = line.trim_start_matches("changes: ");
        assert!(output.contains(line), "{line} is not in {output}");
    }
    let applied = json(&registry, &format!("apply -f {resource}"));
    assert_eq!(applied["warnings"], expected["warnings"]);
}

/// A registry, and the sites that get its images by replication and by bundle.
struct Sites {
    source: Registry,
    replica: Registry,
    receiver: Registry,
}

impl Sites {
    fn start() -> Self {
        let source = site();
        let replica = replicating("pull", &url(&source), json!({"repositories": ["*"]}));
        caught_up(&replica);
        Self {
            source,
            replica,
            receiver: site(),
        }
    }

    fn targets(&self, name: &str) -> [Repository; 3] {
        [
            self.replica.repository(name),
            self.receiver.repository(name),
            self.source.repository(&format!("copy/{name}")),
        ]
    }

    fn copy(&self, name: &str) {
        cli(&self.replica, "replication run rule").expect_exit(0);
        let path = bundle(&self.source, name);
        cli(&self.receiver, &format!("bundle import {path}")).expect_exit(0);
        cli(&self.source, &format!("image copy {name}:v1 copy/{name}")).expect_exit(0);
    }
}

#[test]
fn every_copy_has_the_whole_image() {
    let sites = Sites::start();
    for case in [&AWKWARD[0], &AWKWARD[4]] {
        let repository = sites.source.repository(case.name);
        let mut references = vec!["v1".to_owned()];
        for (seed, manifest) in (0..).zip(case.push(&repository)) {
            let sbom = attach(&repository, &manifest, seed).manifest;
            for signed in [manifest, sbom] {
                let signature = sign_by_tag(&repository, &signed, &key());
                let note = attach(&repository, &signature, 99).manifest;
                references.extend([
                    signed.digest().to_string(),
                    signature_tag(&signed),
                    note.digest().to_string(),
                ]);
            }
        }
        sites.copy(case.name);
        for target in sites.targets(case.name) {
            for reference in &references {
                let expected = repository.get_manifest(reference).expect(200).json();
                assert_eq!(target.get_manifest(reference).expect(200).json(), expected);
            }
        }
    }
}

#[test]
fn every_copy_stores_a_rewritten_signature_once() {
    let sites = Sites::start();
    let source = sites.source.repository("app");
    let subject = put(&source, "v1", image(&source, "clean"));
    let tag = signature_tag(&subject);
    let signers = [key(), key(), key()];
    // A signature that the source has had and lost would count as revoked.
    let places = [&source, &source, &sites.receiver.repository("elsewhere")];
    let [shared, ours, theirs] = [0, 1, 2].map(|at| {
        let manifest = sign_by_tag(places[at], &subject, &signers[at]).bytes();
        serde_json::from_slice::<Value>(&manifest).unwrap()
    });
    let layer = |manifest: &Value| manifest["layers"][0].clone();
    let mut rewritten = layer(&shared);
    rewritten["artifactType"] = json!("application/json");
    put(
        &source,
        &tag,
        fixture::image(&shared["config"], &[rewritten, layer(&ours)]),
    );
    for target in sites.targets("app") {
        sign_by_tag(&target, &subject, &signers[2]);
        put(
            &target,
            &tag,
            fixture::image(&shared["config"], &[layer(&theirs), layer(&shared)]),
        );
    }
    sites.copy("app");
    let merged = sites
        .targets("app")
        .map(|target| target.get_manifest(&tag).expect(200).json());
    assert_eq!(merged[0]["layers"].as_array().unwrap().len(), 3);
    assert_eq!(merged[0], merged[1]);
    assert_eq!(merged[0], merged[2]);

    let policy = file(
        &sites.receiver,
        "minimumage: [{repositories: ['**'], age: 1h}]",
    );
    let preview = json(&sites.receiver, &format!("policy apply {policy} --dry-run"));
    assert_eq!(
        preview["denied_images"].as_array().unwrap().len(),
        1,
        "no former or current signature is listed: {preview}"
    );
}

#[test]
fn a_platform_that_a_cache_has_not_fetched_is_not_allowed() {
    let upstream = site();
    let manifests = AWKWARD[3].push(&upstream.repository("app"));
    let cache = cache_of(&url(&upstream), "");
    cli(&cache, &format!("policy apply {}", file(&cache, RULE))).expect_exit(0);
    cache.repository("app").get_manifest("v1").expect(200);
    let answer = || json(&cache, "image show app:v1")["summary"]["pull"].take();
    assert_eq!(answer()["result"], "unknown");
    assert_eq!(
        answer()["missing_platforms"],
        json!(["linux/amd64", "linux/arm64"])
    );
    assert!(page(&cache, "r/app").contains("Not checked: linux/amd64 and 1 more"));
    assert_eq!(pulled(&cache.repository("app"), &manifests), "waiting");
    assert_eq!(answer()["result"], "waiting");
}

#[test]
fn a_dry_run_of_a_project_lists_only_its_own_images() {
    let access = projects::ACCESS.replace(
        "rules:",
        "rules:\n  - {repositories: ['**'], actions: [push], anonymous: true}",
    );
    let registry = crate::access::auth::fixture::start(Setup::default().with("access", &access));
    projects::apply(&registry, &projects::documents(), "").expect_exit(0);
    let [manifest, ..] = ["bank/app", "shop", "shop-old/app", "shop/app", "shops/app"]
        .map(|name| push(&registry.repository(name), "clean"));
    push(&registry.repository("shop/app"), "newer");
    let retention = "retention: [{repositories: ['shop/**'], keep: {last: 1}}]";
    let document = projects::shop(&format!(
        "policy: {{blocklist: [{{digest: '{}'}}], {retention}}}",
        manifest.digest()
    ));
    let flags = "--dry-run --output json";
    for user in ["root", "olga"] {
        let output = projects::apply_as(&projects::login(&registry, user), &document, flags);
        let report: Value = serde_json::from_str(&output.expect_exit(0).stdout).unwrap();
        let images = report["projects"]["shop"]["denied_images"]
            .as_array()
            .unwrap();
        assert_eq!(
            Vec::from_iter(images.iter().map(|image| &image["repository"])),
            ["shop", "shop/app"]
        );
        assert_eq!(report["projects"]["shop"]["retention"]["tags"], 1);
    }

    // The same run removes the project's rule, which would have kept the tag.
    projects::apply(&registry, &document.replace("last: 1", "last: 5"), "").expect_exit(0);
    let both = format!("kind: Policy\n{retention}\n{}", projects::shop(""));
    let output = projects::apply(&registry, &both, flags).expect_exit(0);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(report["policy"]["retention"]["tags"], 1);
}

#[test]
fn a_dry_run_counts_what_retention_then_removes() {
    let access = "rules: [{repositories: ['**'], actions: [push], anonymous: true}]";
    let registry = crate::access::auth::fixture::start(Setup::default().with("access", access));
    let app = registry.repository("a/b/app");
    for seed in 1..=3 {
        app.push_image(&format!("v{seed}"), seed);
    }
    let keeping = |name: &str, last: u32| {
        let rule = format!("{{repositories: ['{name}/**'], keep: {{last: {last}}}}}");
        projects::project(name, &format!("policy: {{retention: [{rule}]}}"))
    };
    let previewed = |documents: &str| {
        let output = projects::apply(&registry, documents, "--dry-run --output json");
        let report: Value = serde_json::from_str(&output.expect_exit(0).stdout).unwrap();
        report["projects"]["a/b"]["retention"]["tags"].clone()
    };
    assert_eq!(previewed(&keeping("a/b", 1)), 2, "the first resource");
    projects::apply(&registry, &(keeping("a", 9) + &keeping("a/b", 9)), "").expect_exit(0);
    assert_eq!(previewed(&(keeping("a", 1) + &keeping("a/b", 1))), 2);
    projects::apply(&registry, &keeping("a", 1), "").expect_exit(0);
    assert_eq!(previewed(&projects::project("a/b", "")), 2, "no rule left");
}

#[test]
fn every_interface_names_a_deleted_platform() {
    let registry = site();
    let app = registry.repository("app");
    app.delete_manifest(AWKWARD[0].push(&app)[1].digest())
        .expect(202);
    let answer = api(&registry, "artifact?repository=app&reference=v1");
    assert_eq!(
        answer["summary"]["pull"]["missing_platforms"],
        json!(["linux/arm64"])
    );
    assert!(
        cli(&registry, "tag list app")
            .stdout
            .contains("missing(linux/arm64)")
    );
    assert!(page(&registry, "r/app").contains("Missing: linux/arm64"));
    let path = registry.directory().join("bundle").display().to_string();
    for command in [
        format!("bundle create app:v1 -o {path}"),
        format!("bundle import {path} --prefix copy --dry-run"),
    ] {
        let output = cli(&registry, &command).stdout;
        assert!(output.contains("but it lacks the platform"), "{output}");
    }
}
