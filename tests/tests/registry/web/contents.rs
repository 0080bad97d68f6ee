//! What is inside an artifact: SBOMs, attestations, Windows builds and models.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::fixture::{CONFIG, Document, descriptor, image, index};
use roadstead_tests::{Client, Registry, Repository, Setup};
use serde_json::{Value, json};

use super::fixture::{api, attach, column, page, push_config, text};

const SPDX: &str = "https://spdx.dev/Document";
const PROVENANCE: &str = "https://slsa.dev/provenance/v1";
const AMD64: &str = r#"{"os":"linux","architecture":"amd64"}"#;

fn spdx(package: &str) -> Value {
    json!({ "spdxVersion": "SPDX-2.3", "packages": [{ "name": package, "versionInfo": "1" }] })
}

fn statement(predicate: &Value) -> Value {
    json!({ "_type": "https://in-toto.io/Statement/v1", "a": 1, "predicate": predicate })
}

fn envelope(predicate: &Value) -> Value {
    json!({ "payload": STANDARD.encode(format!("{:#}", statement(predicate))), "signatures": [] })
}

fn layer(app: &Repository, media_type: &str, file: &Value, annotation: (&str, &str)) -> Value {
    let file = file.to_string();
    app.push_blob(file.as_bytes());
    let mut layer = descriptor(media_type, file.as_bytes());
    layer["annotations"] = json!({ annotation.0: annotation.1 });
    layer
}

fn manifest(app: &Repository, config_type: &str, config: &Value, layers: &[Value]) -> Document {
    let config = config.to_string();
    app.push_blob(config.as_bytes());
    image(&descriptor(config_type, config.as_bytes()), layers)
}

fn artifact(client: &Client, reference: &str) -> Value {
    api(
        client,
        &format!("artifact?repository=app&reference={reference}"),
    )
}

/// Returns the names of the packages in each SBOM of an image, and the files that the UI offers.
fn sboms(client: &Client, reference: &str) -> (Value, Vec<Value>) {
    let listed = api(
        client,
        &format!("sboms?repository=app&reference={reference}"),
    );
    let (mut names, mut files) = (Vec::new(), Vec::new());
    for sbom in listed.as_array().expect("a list") {
        let [digest, blob] = ["digest", "blob"].map(|it| sbom[it].as_str().expect("a digest"));
        let path = format!("sboms/packages?repository=app&digest={digest}&blob={blob}");
        names.push(column(&api(client, &path)["items"], "name"));
        let file = client.get(&format!("/ui/sbom/app@{digest}?blob={blob}"));
        files.push(file.expect(200).json());
    }
    (json!(names), files)
}

#[test]
fn buildkit_attestations_have_a_kind_a_platform_and_packages() {
    let registry = Registry::start(Setup::default());
    let (client, app) = (registry.client(), registry.repository("app"));
    let mut entries = Vec::new();
    for version in ["10.0.17763.1", "10.0.20348.2"] {
        let platform = json!({ "os": "windows", "architecture": "amd64", "os.version": version });
        let built = push_config(&app, version, &platform.to_string());
        let predicates = [
            (PROVENANCE, json!({})),
            (SPDX, spdx(version)),
            (SPDX, spdx("stage")),
        ];
        let layers = predicates.map(|(kind, predicate)| {
            let annotation = ("in-toto.io/predicate-type", kind);
            layer(
                &app,
                "application/vnd.in-toto+json",
                &statement(&predicate),
                annotation,
            )
        });
        let attestation = manifest(&app, CONFIG, &json!({}), &layers);
        app.put_manifest(attestation.digest(), &attestation)
            .expect(201);
        let mut pair = [built.descriptor(), attestation.descriptor()];
        pair[0]["platform"] = platform;
        pair[1]["annotations"] = json!({ "vnd.docker.reference.digest": built.digest() });
        entries.extend(pair);
    }
    app.put_manifest("all", &index(&entries)).expect(201);

    let (old, new) = (
        "windows/amd64 (10.0.17763.1)",
        "windows/amd64 (10.0.20348.2)",
    );
    let all = artifact(&client, "all");
    assert_eq!(all["summary"]["platforms"], json!([old, new]));
    let attested = column(&all["attachments"], "platform");
    assert!(attested == json!([old, new]) || attested == json!([new, old]));
    let listed = api(&client, "sboms?repository=app&reference=all");
    assert_eq!(column(&listed, "platform"), json!([old, old, new, new]));
    assert!(page(&client, "/ui/r/app:all").contains("Attestation: Provenance, SBOM"));
    assert!(page(&client, "/ui/r/app:all?tab=sbom").contains("<bdi>10.0.17763.1<"));

    let attestation = entries[3]["digest"].as_str().unwrap();
    let types = &artifact(&client, attestation)["predicate_types"];
    assert_eq!(*types, json!([PROVENANCE, SPDX]));
    for reference in ["10.0.20348.2", attestation] {
        assert_eq!(
            artifact(&client, reference)["summary"]["platforms"],
            json!([new])
        );
        let (names, files) = sboms(&client, reference);
        assert_eq!(names, json!([["10.0.20348.2"], ["stage"]]));
        assert_eq!(files, [spdx("10.0.20348.2"), spdx("stage")]);
    }
}

#[test]
fn cosign_attestations_are_read_from_tags_and_bundles() {
    let registry = Registry::start(Setup::default());
    let (client, app) = (registry.client(), registry.repository("app"));
    let attest = |tag: &str, files: &[Value]| {
        let built = push_config(&app, tag, &AMD64.replace('{', &format!("{{\"{tag}\":1,")));
        let dsse = "application/vnd.dsse.envelope.v1+json";
        let layers = files
            .iter()
            .map(|it| layer(&app, dsse, it, ("predicateType", SPDX)));
        let list = manifest(&app, CONFIG, &json!({}), &Vec::from_iter(layers));
        let tag = format!("sha256-{}.att", built.digest().hex());
        app.put_manifest(&tag, &list).expect(201);
        (tag, list.digest())
    };
    let as_text = json!(spdx("new").to_string());
    let (tag, _) = attest("tagged", &[envelope(&spdx("old")), envelope(&as_text)]);
    let expected = (json!([["new"], ["old"]]), vec![spdx("new"), spdx("old")]);
    assert_eq!(sboms(&client, "tagged"), expected);
    assert_eq!(
        artifact(&client, &tag)["summary"]["platforms"],
        json!(["linux/amd64"])
    );

    let built = push_config(&app, "bundled", AMD64);
    let kind = "application/vnd.dev.sigstore.bundle.v0.3+json";
    let bundle = json!({ "content": {}, "dsseEnvelope": envelope(&spdx("bundled")) });
    let layers = [layer(&app, kind, &bundle, ("a", "b"))];
    let referrer = manifest(
        &app,
        "application/vnd.oci.empty.v1+json",
        &json!({}),
        &layers,
    )
    .with("artifactType", json!(kind))
    .with(
        "annotations",
        json!({ "dev.sigstore.bundle.predicateType": SPDX }),
    )
    .with("subject", built.descriptor());
    app.put_manifest(referrer.digest(), &referrer).expect(201);
    let expected = (json!([["bundled"]]), vec![spdx("bundled")]);
    assert_eq!(sboms(&client, "bundled"), expected);

    for broken in [
        json!({ "payload": "%" }),
        json!({ "payload": 1 }),
        json!([]),
        json!({}),
    ] {
        let (_, digest) = attest("broken", std::slice::from_ref(&broken));
        assert!(page(&client, "/ui/r/app:broken?tab=sbom").contains("cannot be listed"));
        let file = client.get(&format!("/ui/sbom/app@{digest}")).expect(200);
        assert_eq!(text(&file), broken.to_string());
    }
}

#[test]
fn cyclonedx_components_are_listed_at_any_depth_with_their_full_names() {
    let registry = Registry::start(Setup::default());
    let (client, app) = (registry.client(), registry.repository("app"));
    let maven = json!({ "group": "org.a", "name": "b", "purl": "pkg:maven/org.a/b@1" });
    let sbom = json!({
        "metadata": { "component": { "name": "app", "components": [{ "name": "module" }] } },
        "components": [
            { "group": "@angular", "name": "core", "components": [
                { "type": "file", "name": "a.jar", "components": [maven] },
            ] },
            { "group": "@babel", "name": "@babel/core" },
        ],
    });
    let (built, file) = (push_config(&app, "v1", AMD64), sbom.to_string());
    attach(
        &app,
        &built,
        "application/vnd.cyclonedx+json",
        file.as_bytes(),
    );
    let names = json!([["@angular/core", "@babel/core", "module", "org.a:b"]]);
    assert_eq!(sboms(&client, "v1"), (names, vec![sbom]));

    let group = json!({ "name": "group", "components": vec![json!({ "name": "a" }); 3_000] });
    let file = json!({ "components": [group, group] }).to_string();
    let large = attach(
        &app,
        &built,
        "application/vnd.cyclonedx+json",
        file.as_bytes(),
    );
    let path = format!("sboms/packages?repository=app&digest={}", large.digest());
    let packages = api(&client, &path);
    assert_eq!(packages["total"], 6_002);
    assert_eq!(packages["items"].as_array().unwrap().len(), 5_000);
}

#[test]
fn models_show_their_family_parameters_format_and_files() {
    let registry = Registry::start(Setup::default());
    let (client, app) = (registry.client(), registry.repository("app"));
    let path = ("org.cncf.model.filepath", "weights/a.gguf");
    let files = [layer(
        &app,
        "application/vnd.docker.ai.gguf.v3",
        &json!(1),
        path,
    )];
    let docker = |version: &str, config: Value| {
        let kind = format!("application/vnd.docker.ai.model.config.{version}+json");
        manifest(&app, &kind, &json!({ "config": config }), &files)
    };
    let gguf = json!({ "architecture": "llama", "parameter_count": "8B" });
    let both =
        json!({ "format": "gguf", "architecture": "llama", "parameters": "8B", "gguf": gguf });
    let config = json!({
        "descriptor": { "family": "llama" },
        "config": { "paramSize": "8B", "format": "gguf" },
    });
    let modelpack = manifest(
        &app,
        "application/vnd.cncf.model.config.v1+json",
        &config,
        &files,
    )
    .with(
        "artifactType",
        json!("application/vnd.cncf.model.manifest.v1+json"),
    );
    for (model, command) in [
        (
            docker("v0.1", json!({ "format": "gguf", "gguf": gguf })),
            "docker model pull",
        ),
        (docker("v0.2", both), "docker model pull"),
        (modelpack, "modctl pull"),
    ] {
        app.put_manifest("v1", &model).expect(201);
        let shown = artifact(&client, "v1");
        assert_eq!(shown["summary"]["kind"], "model");
        assert_eq!(
            column(&shown["config"], "name"),
            json!(["Family", "Parameters", "Format"])
        );
        assert_eq!(
            column(&shown["config"], "value"),
            json!(["llama", "8B", "gguf"])
        );
        let html = page(&client, "/ui/r/app:v1");
        assert!(
            html.contains("weights/a.gguf") && html.contains(command),
            "{html}"
        );
    }
}
