//! The README and the values of a Helm chart.

use std::process::Command;

use roadstead_proto::Algorithm;
use roadstead_tests::Setup;

use super::fixture::{api, apply_policy, content, page, user, with_rules};

const CONFIG: (&str, &[u8]) = ("application/vnd.cncf.helm.config.v1+json", b"{}");
const CHART: &str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";

fn package() -> Vec<u8> {
    let directory = tempfile::tempdir().expect("a directory");
    let root = directory.path().join("shop");
    std::fs::create_dir_all(root.join("charts/db")).expect("a directory");
    for (path, text) in [
        (
            "README.md",
            "<!--- app-name: Shop -->\n# Web shop\n<script>alert(1)</script>\n\n|a<br>b|\n|-|\n",
        ),
        ("values.yaml", "replicas: 3 # </pre><script>\n"),
        ("charts/db/README.md", "subchart"),
        ("charts/db/values.yaml", "subchart: true"),
    ] {
        std::fs::write(root.join(path), text).expect("a writable file");
    }
    let mut tar = Command::new("tar");
    let output = tar
        .args(["-czf", "-", "shop"])
        .current_dir(&directory)
        .output();
    output.expect("tar").stdout
}

#[test]
fn a_chart_shows_its_files_to_those_who_could_pull_it() {
    let registry = with_rules(Setup::default());
    let (admin, reader) = (user(&registry, "admin"), user(&registry, "reader"));
    let push = |name: &str, tag: &str, bytes: &[u8]| {
        let repository = admin.repository(name);
        let manifest = content(&repository, CONFIG, (CHART, bytes));
        repository.put_manifest(tag, &manifest).expect(201);
    };
    let tab = |tag: &str, tab: &str| page(&reader, &format!("/ui/r/team/shop:{tag}?tab={tab}"));
    let archive = package();
    push("team/shop", "1", &archive);
    let (readme, values) = (tab("1", "readme"), tab("1", "values"));
    assert!(readme.contains("<h2>Web shop</h2>"), "{readme}");
    assert!(readme.contains("<th>a<br />") && !readme.contains("app-name"));
    assert!(values.contains("<pre>replicas: 3"), "{values}");
    for html in [readme, values] {
        assert!(
            !html.contains("<script>") && !html.contains("subchart"),
            "{html}"
        );
    }

    push("secret/shop", "1", &archive);
    reader.get("/ui/r/secret/shop:1?tab=values").expect(404);
    push("team/shop", "broken", b"not an archive");
    assert!(tab("broken", "values").contains("not a valid archive"));
    push("team/shop", "large", &vec![0; (4 << 20) + 1]);
    assert!(tab("large", "readme").contains("larger than 4 MiB"));

    let summary = api(&reader, "artifact?repository=team/shop&reference=1")["summary"].take();
    assert!(summary["pulled_at_unix_ms"].is_null(), "{summary}");
    let layer = Algorithm::Sha256.digest(&archive);
    for policy in [
        format!("blocklist: [{{digest: {}}}]", summary["digest"]),
        format!("blocklist: [{{digest: '{layer}'}}]"),
        "minimumage: [{repositories: ['team/**'], age: 24h}]".to_owned(),
    ] {
        apply_policy(&registry, &policy);
        let html = tab("1", "values");
        assert!(
            html.contains("does not allow pulling") && !html.contains("replicas"),
            "{policy}"
        );
    }
}
