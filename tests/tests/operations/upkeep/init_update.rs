//! `roadstead init --update` derives a setup's files again, and loses no key and no edit.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use roadstead_tests::cli::CliOutput;
use serde_json::Value;
use tempfile::TempDir;

use super::scenario::run_in;

const NODES: [&str; 3] = ["b.test", "a.test", "c.test"];

struct Setup(TempDir);

impl Setup {
    fn new() -> Self {
        let setup = Self(tempfile::tempdir().expect("a temporary directory"));
        let options = "--host r.test --proxy 10.0.0.9 --s3-bucket 123 --s3-region no --config-dir /proc/self/cwd";
        setup
            .run(&format!("init . --node {} {options}", NODES.join(",")))
            .expect_exit(0);
        setup
    }

    fn run(&self, arguments: &str) -> CliOutput {
        run_in(self.0.path(), arguments)
    }

    #[track_caller]
    fn update(&self) -> String {
        let output = self.run("init . --update").expect_exit(0).stdout;
        let before = contents(self.0.path());
        assert_eq!(
            self.run("init . --update").stdout,
            "The setup is up to date.\n"
        );
        assert!(contents(self.0.path()) == before);
        output
    }

    #[track_caller]
    fn refuses(&self, code: i32, words: &[&str]) {
        let before = contents(self.0.path());
        self.run("init . --update").expect_failure(code, words);
        assert!(contents(self.0.path()) == before);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().expect(name)).expect(name);
        fs::write(self.path(name), text).expect(name);
    }

    fn edit(&self, name: &str, old: &str, new: &str) {
        assert!(self.read(name).contains(old), "{name} lacks {old}");
        self.write(name, &self.read(name).replace(old, new));
    }
}

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), fs::read(path).expect("a file"));
        }
    }
    files
}

#[test]
fn nodes_come_and_go_and_the_keys_stay() {
    let setup = Setup::new();
    assert_eq!(setup.update(), "The setup is up to date.\n");
    let keys = || {
        [
            "ca/cluster-ca.key",
            "nodes/a.test/peer.key",
            "shared/htpasswd",
        ]
        .map(|it| setup.read(it))
    };
    let before = keys();
    setup.edit("setup.yml", "- c.test", "- d.test\n  - E.test");
    let preview = setup.run("init . --update --dry-run").expect_exit(0).stdout;
    assert!(
        preview.contains("on: a.test, b.test, d.test, e.test, the Prometheus server, the proxies"),
        "{preview}"
    );
    assert_eq!(setup.update(), preview);
    assert_eq!(keys(), before);
    for name in [
        "haproxy/haproxy.cfg",
        "prometheus/roadstead.json",
        "nodes/d.test/config.yml",
    ] {
        assert!(setup.read(name).contains("e.test") && !setup.read(name).contains("c.test"));
    }
    assert!(
        !setup.path("nodes/c.test").exists()
            && setup.path("replaced/nodes/c.test/peer.key").exists()
    );
    run_in(&setup.path("nodes/d.test"), "config check config.yml").expect_exit(0);
    for name in ["setup.yml", "nodes/d.test/secrets.key"] {
        assert_eq!(
            fs::metadata(setup.path(name)).unwrap().permissions().mode() & 0o077,
            0
        );
    }
}

#[test]
fn files_refer_to_their_schemas_and_an_older_setup_stays_as_it_is() {
    const MODELINE: &str = "# yaml-language-server: $schema=";
    let setup = Setup::new();
    let schema = |kind: &str| {
        setup
            .run(&format!("config schema {kind}"))
            .expect_exit(0)
            .stdout
    };
    let reference = |name: &str| {
        let text = setup.read(name);
        let path = text.lines().find_map(|line| line.strip_prefix(MODELINE));
        path.expect(name).to_owned()
    };
    for kind in ["config", "policy", "resources", "setup"] {
        assert!(serde_json::from_str::<Value>(&schema(kind)).unwrap()["$schema"].is_string());
    }
    setup.run("init local --local").expect_exit(0);
    let local = format!("local/{}", reference("local/config.yml"));
    assert_eq!(setup.read(&local), schema("config"));
    let packaged = "/usr/share/roadstead/schemas/config.schema.json";
    assert_eq!(reference("nodes/a.test/config.yml"), packaged);

    let saved = reference("setup.yml");
    assert_eq!(setup.read(&saved), schema("setup"));
    setup.write(&saved, "{}");
    assert_eq!(setup.update(), format!("update  {saved}\n"));
    assert_eq!(setup.read(&saved), schema("setup"));

    fs::remove_file(setup.path(&saved)).unwrap();
    setup.edit("setup.yml", &format!("{MODELINE}{saved}\n"), "");
    setup.edit(
        "nodes/a.test/config.yml",
        &format!("{MODELINE}{packaged}\n"),
        "",
    );
    assert_eq!(setup.update(), "The setup is up to date.\n");
}

#[test]
fn only_what_a_node_reads_at_startup_asks_for_a_restart() {
    let setup = Setup::new();
    let startup = || {
        let output = setup
            .run("init . --update --output json")
            .expect_exit(0)
            .stdout;
        assert!(!output.contains("hunter2"));
        serde_json::from_str::<Value>(&output).unwrap()["nodes"][0]["startup"].take()
    };
    for (name, old, new, restarts) in [
        ("setup.yml", "48h", "72h", false),
        ("setup.yml", "[admin]", "[pull]", false),
        ("setup.yml", "- c.test", "- d.test", false),
        ("shared/htpasswd", "admin", "root", false),
        ("shared/environment", "# Cred", "# The cred", false),
        ("setup.yml", "realm: Roadstead", "realm: hunter2", true),
        (
            "shared/environment",
            "# The",
            "AWS_SECRET_ACCESS_KEY=hunter2\n#",
            true,
        ),
    ] {
        let before = startup();
        setup.edit(name, old, new);
        assert_eq!(startup() != before, restarts, "{new}");
    }
}

#[test]
fn a_mistake_is_named_and_changes_nothing() {
    let setup = Setup::new();
    let good = setup.read("setup.yml");
    for (old, new, words) in [
        ("nodes:", "node:", "did you mean nodes?"),
        ("- c.test", "- A.test", "differs from those before"),
        ("- c.test", "- ../c", "nodes[2]"),
        ("- 10.0.0.9", "- proxy.test", "an IP address"),
        ("peer: 7400", "peer: 5000", "must differ"),
        (
            "backupretention",
            "backupretension",
            "did you mean gc.backupretention?",
        ),
        (
            "  gc:",
            "  cluster: {join: a.test}\n  gc:",
            "derived from `nodes`",
        ),
    ] {
        let line = 1 + good.lines().position(|line| line.contains(old)).unwrap();
        setup.write("setup.yml", &good.replace(old, new));
        setup.refuses(3, &[&format!("setup.yml:{line}:"), words]);
    }
    setup.write("setup.yml", &good.replace(".test", ".other"));
    setup.refuses(1, &["keeps none of the nodes"]);
    setup.write("setup.yml", &good);
    for name in [
        "shared/secrets.key",
        "ca/cluster-ca.key",
        "ca/cluster-ca.pem",
    ] {
        fs::remove_file(setup.path(name)).unwrap();
        setup.refuses(1, &[name, "is missing"]);
    }
    for options in [
        "--update --port 6000",
        "--update --host a",
        "--host a --dry-run",
    ] {
        setup
            .run(&format!("init new {options}"))
            .expect_failure(2, &["--update"]);
    }
    setup
        .run("init new --update")
        .expect_failure(1, &["neither setup.yml"]);
}

#[test]
fn an_edit_of_a_generated_file_must_be_moved_or_discarded() {
    let setup = Setup::new();
    setup.edit("nodes/a.test/config.yml", "48h", "72h");
    setup.edit("nodes/b.test/htpasswd", "admin", "root");
    setup.refuses(
        1,
        &["a.test/config.yml (gc.backupretention)", "b.test/htpasswd"],
    );
    setup.edit("setup.yml", "48h", "72h");
    fs::remove_file(setup.path("nodes/b.test/htpasswd")).unwrap();
    setup.update();
    assert!(setup.read("nodes/c.test/config.yml").contains("72h"));
    assert_eq!(
        setup.read("nodes/b.test/htpasswd"),
        setup.read("shared/htpasswd")
    );
}

#[test]
fn only_certificates_of_the_setups_ca_are_renewed() {
    let setup = Setup::new();
    for (options, is_renewed) in [
        ("--days 61 --ca ca/https-ca.pem", false),
        ("--days 59 --ca ca/https-ca.pem", true),
        ("--days 59", false),
    ] {
        setup
            .run(&format!("cluster certs {options} r.test"))
            .expect_exit(0);
        let mut pair = setup.read("certs/r.test.pem") + &setup.read("certs/r.test.key");
        setup.write("haproxy/registry.pem", &pair);
        if !options.contains("--ca") {
            setup.refuses(1, &["registry.pem lacks the certificate that signed it"]);
            pair += &setup.read("certs/ca.pem");
            setup.write("haproxy/registry.pem", &pair);
        }
        setup.update();
        assert_eq!(
            setup.read("haproxy/registry.pem") != pair,
            is_renewed,
            "{options}"
        );
    }
    assert!(
        setup
            .run("init . --update")
            .stderr
            .contains("registry.pem is from another CA")
    );

    setup.write("ca/cluster-ca.pem", &setup.read("certs/ca.pem"));
    setup.write("ca/cluster-ca.key", &setup.read("certs/ca.key"));
    setup.refuses(1, &["peer.pem is not signed by a CA in ca/cluster-ca.pem"]);
}

#[test]
fn a_directory_without_a_description_adopts_what_the_hosts_agree_on() {
    let setup = Setup::new();
    fs::remove_dir_all(setup.path("shared")).unwrap();
    for name in ["setup.yml", "inventory.yml", ".checksums.json"] {
        fs::remove_file(setup.path(name)).unwrap();
    }
    assert!(setup.update().contains("adopt.yml"));
    let key = setup.read("shared/secrets.key");
    for node in NODES {
        for name in ["config.yml", "secrets.key"] {
            setup.write(
                &format!("hosts/nodes/{node}/{name}"),
                &setup.read(&format!("nodes/{node}/{name}")),
            );
        }
        setup.write(&format!("hosts/nodes/{node}/htpasswd"), "admin:newer\n");
    }
    setup.write("hosts/nodes/a.test/secrets.key", "another\n");
    setup.edit("hosts/nodes/c.test/config.yml", "48h", "72h");
    let output = setup
        .run("init . --update --adopt hosts")
        .expect_exit(8)
        .stdout;
    assert!(
        output.ends_with(
            ":\n  nodes/a.test/secrets.key\n  nodes/c.test/config.yml (gc.backupretention)\n"
        ),
        "{output}"
    );
    assert_eq!(setup.read("nodes/b.test/htpasswd"), "admin:newer\n");
    assert!(
        setup
            .read("replaced/shared/htpasswd")
            .starts_with("admin:$2")
    );
    assert_eq!(setup.read("shared/secrets.key"), key);
}

#[test]
fn adopting_replaces_an_outdated_file_but_no_edit_that_was_never_installed() {
    const ADOPT: &str = "init . --update --adopt hosts";
    let setup = Setup(tempfile::tempdir().unwrap());
    setup.run("init . --host a.test").expect_exit(0);
    for name in ["config.yml", "htpasswd", "secrets.key", "https.pem"] {
        let path = format!("nodes/a.test/{name}");
        setup.write(&format!("hosts/{path}"), &setup.read(&path));
    }
    let (ours, theirs) = ("shared/htpasswd", "hosts/nodes/a.test/htpasswd");
    let first = setup.read(ours);
    let adopts = |user: &str| {
        setup.write(theirs, &(first.clone() + &first.replace("admin", user)));
        setup.run(ADOPT).expect_exit(0);
        assert_eq!(setup.read(ours), setup.read(theirs));
    };
    let refuses = |command: &str| {
        setup.update();
        let before = contents(setup.0.path());
        setup.run(ADOPT).expect_failure(1, &[command]);
        assert!(contents(setup.0.path()) == before);
    };
    // One edit is installed by hand, and the next returns to the first contents.
    setup.edit(ours, "admin", "leaver");
    setup.update();
    setup.write(theirs, &setup.read(ours));
    setup.write(ours, &first);
    refuses(&format!("cp -b {theirs} {ours}"));
    setup.write(ours, &setup.read(theirs));
    setup.run(ADOPT).expect_exit(0);
    adopts("bob");

    // A playbook installs the edit, and appends to the record.
    setup.write(ours, &first);
    let sum = roadstead_tests::fixture::digest(first.as_bytes())
        .to_string()
        .replace("sha256:", "");
    let record = setup.read("shared/.installed");
    let line = format!("nodes/a.test/config.yml=0 nodes/a.test/htpasswd={sum}\n");
    setup.write("shared/.installed", &(record + &line));
    adopts("eve");

    setup.run("cluster certs a.test").expect_exit(0);
    setup.write("nodes/a.test/https.pem", &setup.read("certs/a.test.pem"));
    refuses("https.pem nodes/a.test/https.pem");
}

#[test]
fn a_single_node_changes_its_name_with_a_confirmation() {
    let setup = Setup(tempfile::tempdir().unwrap());
    setup.run("init . --host a.test").expect_exit(0);
    setup.edit("setup.yml", "host: a.test", "host: b.test");
    setup.refuses(1, &["--drop-name a.test,"]);
    setup
        .run("init . --update --drop-name a.test")
        .expect_exit(0);
    assert!(setup.path("nodes/b.test/https.pem").exists() && !setup.path("nodes/a.test").exists());
}

#[test]
fn only_the_owner_of_a_directory_updates_it() {
    let setup = Setup::new();
    // Only root can give a directory away. To anyone else, root's is foreign.
    let given = std::os::unix::fs::chown(setup.path(""), Some(54_321), None);
    let directory = if given.is_ok() { "." } else { "/" };
    setup
        .run(&format!("init {directory} --update"))
        .expect_failure(1, &["belongs to another user", "sudo -iu"]);
}

#[test]
fn a_single_node_grows_only_with_a_shared_store() {
    let setup = Setup(tempfile::tempdir().unwrap());
    setup.run("init . --host a.test").expect_exit(0);
    setup.edit("setup.yml", "nodes:", "nodes: [a.test, b.test, c.test]");
    setup.refuses(1, &["share one store"]);
    setup.edit("setup.yml", "/var/lib/roadstead/blobs", "/mnt/blobs");
    assert!(setup.update().contains("create  ca/cluster-ca.pem"));
    assert!(
        setup
            .read("nodes/b.test/roadstead.service")
            .contains(" /mnt/blobs")
    );
}

#[test]
fn an_overwritten_key_is_kept_and_a_certificate_for_another_name_is_refused() {
    let setup = Setup::new();
    let key = setup.read("shared/secrets.key");
    setup.write(
        "shared/secrets.key",
        &Setup::new().read("shared/secrets.key"),
    );
    setup.update();
    assert_eq!(setup.read("replaced/nodes/a.test/secrets.key"), key);

    setup.run("cluster certs other.test").expect_exit(0);
    let pair = setup.read("certs/other.test.pem") + &setup.read("certs/other.test.key");
    setup.write("haproxy/registry.pem", &pair);
    setup.refuses(1, &["registry.pem", "not valid for r.test"]);
}

#[test]
fn the_warnings_of_config_check_are_shown_with_their_lines() {
    let setup = Setup::new();
    assert_eq!(setup.run("init . --update").stderr, "");
    let good = setup.read("setup.yml");
    for realm in ["\u{201c}Roadstead\u{201d}", "${REALM}"] {
        setup.write(
            "setup.yml",
            &good.replace("realm: Roadstead", &format!("realm: {realm}")),
        );
        let output = setup.run("init . --update --output json").expect_exit(0);
        for text in [output.stdout, output.stderr] {
            assert_eq!(text.matches("auth.htpasswd.realm ").count(), 1, "{text}");
        }
    }
    setup.write("setup.yml", &good.replace(" 48h", ""));
    let line = 1 + good.lines().position(|line| line.contains("48h")).unwrap();
    let warnings = setup.run("init . --update").expect_exit(0).stderr;
    assert!(
        warnings.contains(&format!("setup.yml:{line}: gc.backupretention")),
        "{warnings}"
    );
}

#[test]
fn a_name_of_the_registry_is_dropped_only_with_a_confirmation() {
    let setup = Setup::new();
    setup.edit(
        "setup.yml",
        "  gc:",
        "  http: {host: \"https://10.0.0.1\"}\n  gc:",
    );
    setup.update();
    setup.edit("setup.yml", "host: r.test", "host: q.test");
    setup.refuses(1, &["--drop-name r.test,"]);
    setup.edit("setup.yml", "10.0.0.1", "10.0.0.2");
    setup
        .run("init . --update --drop-name r.test")
        .expect_failure(1, &["10.0.0.1,r.test"]);
    setup
        .run("init . --update --drop-name r.test,10.0.0.1")
        .expect_exit(0);
    assert_eq!(setup.update(), "The setup is up to date.\n");
}

#[test]
fn a_directory_of_release_0_6_gets_a_history_and_keeps_its_secrets_from_git_and_other_users() {
    let setup = Setup::new();
    let sh = |script: &str| {
        let mut command = Command::new("sh");
        let output = command
            .args(["-ec", script])
            .current_dir(setup.path(""))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let staged = "git init -q; git add -A; git ls-files; rm -rf .git";
    let public = ".gitignore\nREADME.txt\nprometheus/roadstead.json\nsetup.schema.json\n";
    assert_eq!(sh(staged), public);

    let installed = sh("sha256sum <shared/htpasswd | cut -c -64");
    sh(
        "rm shared/.history shared/.installed; printf own >.gitignore; touch own package; chmod -R go+rX .",
    );
    setup.edit("shared/htpasswd", "admin", "root");
    setup.update();
    assert_eq!(
        sh("stat -c %a setup.yml nodes/*/config.yml | uniq"),
        "600\n"
    );
    assert_eq!(sh(staged), public);
    assert!(setup.read("shared/.history").contains(&installed));
    assert!(!setup.path("nodes/a.test/.history").exists());
    let secrets = "grep -rlE 'PRIVATE KEY|^root:|^[0-9a-f]{32,}$' .";
    assert_eq!(sh(&format!("stat -c %a $({secrets}) | sort -u")), "600\n");
}

#[test]
fn a_new_directory_is_rebuilt_from_the_hosts_of_a_lost_one() {
    let single = || {
        let setup = Setup(tempfile::tempdir().unwrap());
        setup.run("init . --host a.test").expect_exit(0);
        setup
    };
    for (lost, new, has_proxy) in [
        (Setup::new(), Setup::new(), true),
        (single(), single(), false),
    ] {
        lost.edit("setup.yml", "48h", "72h");
        lost.update();
        let mut copies = vec![("nodes", "hosts/nodes")];
        copies.extend(has_proxy.then_some(("haproxy", "hosts/proxies/10.0.0.9")));
        for (from, to) in copies {
            for (path, bytes) in contents(&lost.path(from)) {
                let name = path.strip_prefix(lost.path(from)).unwrap().display();
                new.write(&format!("{to}/{name}"), &String::from_utf8(bytes).unwrap());
            }
        }
        if has_proxy {
            fs::remove_dir_all(new.path("hosts/nodes/b.test")).unwrap();
        }
        let warnings = new
            .run("init . --update --adopt hosts")
            .expect_exit(0)
            .stderr;
        assert_eq!(
            warnings.matches("cannot be recovered").count(),
            3,
            "{warnings}"
        );
        assert_eq!(warnings.contains("from any client"), !has_proxy);
        assert_eq!(new.update(), "The setup is up to date.\n");
        for name in ["htpasswd", "secrets.key", "https.pem", "https.key"] {
            let path = format!("nodes/a.test/{name}");
            assert_eq!(new.read(&path), lost.read(&path));
        }
        assert!(new.read("setup.yml").contains("72h") && !new.path("admin-password").exists());
    }
}
