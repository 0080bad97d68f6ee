//! Finding a vulnerability, and what the UI and the JSON API show.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::fixture::{self, descriptor};
use roadstead_tests::visitor::text;
use roadstead_tests::wait::{LONG, until};
use serde_json::json;

use super::scenario::{self, CVE, Lab, cli, json, push, put, settled};

#[test]
fn a_search_lists_affected_images_and_their_workloads_by_access() {
    let lab = Lab::new();
    let mut registry = lab.registry();
    let worker = lab.worker(&registry, &[]);
    let app = registry.repository("team/app");
    let platform = push(&app, "vulnerable");
    put(&app, "v1", fixture::index(&[platform.descriptor()]));
    push(&app, "clean");
    push(&registry.repository("secret/app"), "vulnerable");
    push(&registry.repository("secret/app"), "crash");
    for image in [
        "team/app:v1",
        "team/app:clean",
        "secret/app:vulnerable",
        "secret/app:crash",
    ] {
        settled(&registry, image);
    }
    drop(worker);
    let pod = json!({ "kind": "Pod", "metadata": { "name": "web", "namespace": "shop" },
        "spec": { "containers": [{ "image": "registry.test/team/app:v1" }] } });
    let report = lab.write("pods.json", &pod.to_string());
    cli(&registry, &format!("in-use report --source prod {report}")).expect_exit(0);

    let search = |options: &str| json(&registry, &format!("vulnerabilities search {options}"));
    let found = search(&CVE.to_lowercase());
    assert_eq!([&found["total"], &found["unscanned"]], [2, 1]);
    assert_eq!(found["images"][1]["tags"], json!(["vulnerable", "v1"]));
    let used_by = json!([{ "source": "prod", "workloads": ["shop/pod/web"] }]);
    assert_eq!(found["images"][1]["used_by"], used_by);
    let exported = cli(&registry, &format!("vulnerabilities search {CVE} --csv")).expect_exit(0);
    let rows = Vec::from_iter(exported.stdout.lines());
    assert_eq!(rows.len(), 3, "{exported:?}");
    assert!(rows[2].starts_with("team/app,") && rows[2].ends_with("prod (shop/pod/web)"));
    for options in ["--in-use", "--repository team/**"] {
        assert_eq!(
            search(&format!("{CVE} {options}"))["images"],
            json!([found["images"][1]])
        );
    }
    assert_eq!(
        search(&format!("{CVE} --limit 1"))["images"],
        json!([found["images"][0]])
    );
    assert_eq!(search("CVE-2099-0002")["total"], 0);

    registry.stop();
    let hash = bcrypt::hash("password", 4).unwrap();
    let users = lab.write("htpasswd", &format!("reader:{hash}\ndev:{hash}\n"));
    registry.variable(
        "REGISTRY_AUTH",
        &format!("htpasswd: {{realm: test, path: {users}}}"),
    );
    let rules = json!({ "rules": [
        { "repositories": ["team/**"], "actions": ["pull"], "users": ["reader"] },
        { "repositories": ["team/**"], "actions": ["pull", "push"], "users": ["dev"] },
    ] });
    registry.variable("REGISTRY_ACCESS", &rules.to_string());
    registry.run();
    let get = |user: &str, path: &str| {
        let header = format!("Basic {}", STANDARD.encode(format!("{user}:password")));
        registry
            .client()
            .request("GET", path)
            .header("authorization", &header)
            .send()
    };
    for (user, expected) in [("reader", json!([])), ("dev", used_by)] {
        let found = get(user, &format!("/api/v1/vulnerabilities/search?q={CVE}")).json();
        assert_eq!([&found["images"]["total"], &found["unscanned"]], [1, 0]);
        assert_eq!(found["images"]["items"][0]["used_by"], expected);
        let page = get(user, &format!("/ui/vulnerabilities?q={CVE}")).expect(200);
        assert!(text(&page).contains("team/app") && !text(&page).contains("secret/app"));
        assert_eq!(text(&page).contains("shop/pod/web"), user == "dev");
        let export = get(user, &format!("/ui/vulnerabilities?q={CVE}&format=csv")).expect(200);
        assert!(text(&export).contains("team/app") && !text(&export).contains("secret/app"));
        assert_eq!(text(&export).contains("shop/pod/web"), user == "dev");
        let overview = get(user, "/api/v1/vulnerabilities/overview").json();
        assert_eq!(
            [
                &overview["coverage"]["images"],
                &overview["findings"][0]["images"]
            ],
            [2, 1]
        );
        assert!(!overview.to_string().contains("secret/app"));
    }
    let sbom = settled(&registry, "secret/app:vulnerable")["sbom"].take();
    get(
        "dev",
        &format!("/ui/sbom/secret/app@{}", sbom.as_str().unwrap()),
    )
    .expect(404);
}

#[test]
fn an_export_has_every_affected_image_with_its_platform() {
    const COPIES: usize = 51;
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let (first, client) = (registry.repository("007"), registry.client());
    let image = push(&first, "vulnerable");
    let mut entry = image.descriptor();
    entry["platform"] = json!({ "os": "=A(1)", "architecture": "arm64" });
    put(&first, "1.10", fixture::index(&[entry]));
    settled(&registry, "007:1.10");
    for number in 0..COPIES {
        let repository = registry.repository(&format!("copy/{number:02}"));
        put(
            &repository,
            "1.10",
            scenario::image(&repository, "vulnerable"),
        );
    }
    let report = lab.write("in-use", "007:1.10");
    cli(&registry, &format!("in-use report --source prod {report}")).expect_exit(0);
    let api = format!("/api/v1/vulnerabilities/search?q={CVE}");
    let page = until("every image is scanned", LONG, || {
        Some(client.get(&api).json()).filter(|it| it["images"]["total"] == COPIES + 1)
    });
    assert!(page["images"]["next"].is_string());

    for path in [api, format!("/ui/vulnerabilities?q={CVE}")] {
        let export = |format: &str| client.get(&format!("{path}&format={format}"));
        let images = export("json").expect(200).json()["images"]["items"].take();
        assert_eq!(images[COPIES]["platform"], "linux");
        let digest = image.digest();
        let csv = export("csv").expect(200);
        assert!(csv.header("content-type").starts_with("text/csv"));
        let rows = Vec::from_iter(text(&csv).lines().map(str::to_owned));
        assert_eq!(rows.len(), COPIES + 2);
        assert_eq!(
            rows[..3],
            [
                "repository,tags,digest,platform,severity,fix,packages,in_use,workloads".to_owned(),
                format!("'007,vulnerable 1.10,{digest},'=A(1)/arm64,critical,yes,,yes,prod"),
                format!("copy/00,'1.10,{digest},linux,critical,yes,,no,"),
            ]
        );
        export("xml").expect(400);
    }
}

#[test]
fn pages_show_the_verdict_and_the_sbom_and_mark_attached_reports() {
    let lab = Lab::new();
    let registry = lab.registry();
    let (app, client) = (registry.repository("app"), registry.client());
    let image = push(&app, "vulnerable");
    let _worker = lab.worker(&registry, &[]);
    let scan = settled(&registry, "app:vulnerable");
    let forged = br#"{"SchemaVersion":2,"ArtifactName":"app"}"#;
    app.push_blob(forged);
    let config = descriptor("application/vnd.oci.empty.v1+json", b"{}");
    let forged = fixture::image(&config, &[descriptor("application/json", forged)])
        .with(
            "artifactType",
            json!("application/vnd.aquasec.trivy.report+json"),
        )
        .with("subject", image.descriptor());
    app.put_manifest(forged.digest(), &forged).expect(201);

    let api = |path: &str| client.get(&format!("/api/v1/{path}")).expect(200).json();
    let reports = api("vulnerabilities?repository=app&reference=vulnerable");
    assert_eq!(reports[0]["digest"], scan["report"]);
    assert_eq!(
        [&reports[0]["is_verified"], &reports[1]["is_verified"]],
        [true, false]
    );
    assert_eq!(
        api("tags?repository=app")["items"][0]["scan"]["counts"]["critical"],
        1
    );
    let shows = |page: &str, wanted: &str| {
        let page = client.get(&format!("/ui/r/{page}")).expect(200);
        assert!(text(&page).contains(wanted), "{}", text(&page));
    };
    shows("app", "1 critical");
    shows("app:vulnerable?tab=vulnerabilities", "Unverified");
    shows("app:vulnerable?tab=vulnerabilities", CVE);

    let report = format!("/ui/report/app@{}", scan["report"].as_str().unwrap());
    assert_eq!(client.get(&report).expect(200).json()["SchemaVersion"], 2);

    let sbom = scan["sbom"].as_str().unwrap();
    assert_eq!(
        api("sboms?repository=app&reference=vulnerable")[0]["digest"],
        sbom
    );
    assert_eq!(
        api(&format!("sboms/packages?repository=app&digest={sbom}"))["total"],
        1
    );
    shows("app:vulnerable?tab=sbom", "&#60;b&#62;demo");
    let file = client.get(&format!("/ui/sbom/app@{sbom}")).expect(200);
    assert!(file.header("content-disposition").starts_with("attachment"));
    assert_eq!(
        file.json()["metadata"]["component"]["name"],
        format!("app@{}", image.digest())
    );
}

#[test]
fn a_search_counts_the_images_that_no_scanner_has_seen() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    put(
        &app,
        "index",
        fixture::index(&[push(&app, "vulnerable").descriptor()]),
    );
    push(&registry.repository("other"), "clean");
    for (options, unscanned) in [("", 2), (" --repository app", 1), (" --in-use", 0)] {
        let found = json(&registry, &format!("vulnerabilities search {CVE}{options}"));
        assert_eq!([&found["total"], &found["unscanned"]], [0, unscanned]);
    }
}
