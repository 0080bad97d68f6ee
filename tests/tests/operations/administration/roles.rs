//! Who may call what: every method against every role, and each way to authenticate.

use std::collections::BTreeMap;
use std::fs;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{self, Visitor, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};
use tonic::Code;

use super::descriptor;
use super::remote::{self, ACCESS, Operator, PASSWORD, basic, probe};

/// The methods that need no role, the viewer role and the operator role.
const METHODS_BY_RANK: [&str; 3] = [
    "Check Watch ServerReflectionInfo GetQuorum GetLoginPage RedeemLoginCode",
    "ChangePassword CreateToken ExplainDigest ExplainProjectAccess GetCacheStatus GetClusterStatus \
     GetCollectionStatus GetDescription GetDiagnostics GetIdentity GetImage GetImageScans \
     GetImportStatus GetMoveStatus GetOverview GetPendingGarbage GetPolicy GetResource \
     GetScanStatus ListAffectedImages ListBackupPrefixes ListDeniedImages ListEndpoints \
     ListExpiredTags ListImages ListImagesInUse ListReplicationRules ListRepositories \
     ListResources ListSearchResults ListSources ListTagHistory ListTags ListTrash ListUploads \
     GetSiteStatus GetUsageReport ListUsage ListAccess RenewToken SignIn SignOut",
    "Backup DownloadBackup \
     CancelUpload DrainNode ExplainReplicationResume HashState ListAuditEntries \
     ListDeliveries PauseCollection PauseMove ResumeCollection RunCollection RunReplication \
     RunRetention ScanAllImages ScanImage SetLogLevel SkipEvents TakeSnapshot TestEndpoint \
     TransferLeadership Verify WarmCache CheckReplication",
];

/// Returns the rank of each method that is open to less than the admin role.
fn expected_ranks() -> BTreeMap<String, usize> {
    let mut ranks = BTreeMap::new();
    for (rank, methods) in METHODS_BY_RANK.iter().enumerate() {
        ranks.extend(methods.split(' ').map(|method| (method.to_owned(), rank)));
    }
    ranks
}

#[test]
fn every_method_needs_its_role() {
    let ca = Authority::new();
    let registry = remote::start(&ca, "requireauth: true");
    let (methods, ranks) = (descriptor::methods(), expected_ranks());
    for name in ranks.keys() {
        assert!(
            methods.iter().any(|(_, it)| it == name),
            "{name} does not exist"
        );
    }
    let builder = ca
        .builder()
        .http2_prior_knowledge()
        .pool_max_idle_per_host(1);
    let client = builder.build().unwrap();
    let unknown = [(
        "roadstead.admin.v1.Administration".to_owned(),
        "GetNothing".to_owned(),
    )];
    let local = format!("http://{}", registry.admin_address());
    for base in [remote::url(&registry), local] {
        for (service, method) in methods.iter().chain(&unknown) {
            let url = format!("{base}/{service}/{method}");
            let needed = ranks.get(method).copied().unwrap_or(3);
            for (user, rank) in [
                ("", 0),
                ("dev", 0),
                ("vera", 1),
                ("otto", 2),
                ("ada", 3),
                ("root", 3),
            ] {
                let authorization = (!user.is_empty()).then(|| basic(user, PASSWORD));
                let code = probe(&client, &url, authorization.as_deref());
                let expected: &[_] = match user {
                    "" if rank < needed => &[Some(Code::Unauthenticated)],
                    _ if rank < needed => &[Some(Code::PermissionDenied)],
                    _ if method == "GetNothing" => &[Some(Code::Unimplemented)],
                    // The service has rejected the message. A stream reports that later.
                    _ => &[Some(Code::Internal), None],
                };
                assert!(expected.contains(&code), "{user:?} got {code:?} from {url}");
            }
        }
    }
}

#[test]
fn calls_are_audited_under_the_callers_name_and_refusals_are_logged() {
    let ca = Authority::new();
    let registry = remote::start(&ca, "");
    let [vera, otto] = ["vera", "otto"].map(|user| Operator::logged_in(&registry, &ca, user));
    vera.run("gc pause")
        .expect_failure(7, &["operator role", "vera"]);
    registry.wait_for_log(&["access denied", "vera", "admin.PauseCollection"]);
    assert_eq!(vera.json("gc status")["is_paused"], false);
    otto.run("gc pause").expect_exit(0);
    let entries = &otto.json("audit list")["entries"];
    assert_eq!(entries[0]["action"], "admin.PauseCollection");
    assert_eq!(entries[0]["user"], "otto");
    assert!(
        entries[0]["credential"]
            .as_str()
            .unwrap()
            .starts_with("session:")
    );
    assert!(
        entries[0]["address"]
            .as_str()
            .unwrap()
            .starts_with("127.0.0.1:")
    );
    assert_eq!(entries[1]["action"], "admin.SignIn");
    assert_eq!(entries[1]["user"], "otto");
    // The local port still needs no credentials.
    run_cli(&registry, &["gc", "resume"]).expect_exit(0);

    let config = fs::read_to_string(registry.config()).unwrap();
    registry.write_config(&config.replace("oncall: [otto]", "oncall: [vera]"));
    until("the roles are reloaded", LONG, || {
        (otto.json("whoami")["role"] == "viewer").then_some(())
    });
    vera.run("gc pause").expect_exit(0);
}

#[test]
fn a_caller_cannot_choose_its_audited_address() {
    let setup = roadstead_tests::Setup::default().with("http", "trustedproxies: [127.0.0.1/32]");
    let registry = roadstead_tests::Registry::start(setup);
    let client = reqwest::blocking::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .http2_prior_knowledge();
    let url = format!(
        "http://{}/roadstead.admin.v1.Administration/PauseCollection",
        registry.admin_address()
    );
    let request = client
        .build()
        .unwrap()
        .post(url)
        .header("content-type", "application/grpc");
    request
        .header("x-forwarded-for", "192.0.2.9")
        .body(vec![0; 5])
        .send()
        .unwrap();
    let entry = &run_cli_json(&registry, &["audit", "list"])["entries"][0];
    assert_eq!(entry["action"], "admin.PauseCollection");
    assert!(
        entry["address"].as_str().unwrap().starts_with("127.0.0.1:"),
        "{entry}"
    );
}

#[test]
fn tokens_and_robots_have_limited_power() {
    let ca = Authority::new();
    let registry = remote::start(&ca, "");
    let secret = |name| {
        let robot = run_cli_json(&registry, &["robot", "create", name, "--grant", "**:admin"]);
        robot["secret"].as_str().unwrap().to_owned()
    };
    let operator = Operator::new();
    let login = |flags, secret: &str| operator.login(&registry, &ca, flags, secret);
    login("-u robot+ci", &secret("ci")).expect_failure(7, &["viewer role"]);
    login("-u robot+monitor", &secret("monitor")).expect_exit(0);
    operator.run("cluster status").expect_exit(0);
    operator
        .run("gc pause")
        .expect_failure(7, &["operator role"]);
    run_cli(&registry, &["robot", "delete", "monitor"]).expect_exit(0);
    operator
        .run("cluster status")
        .expect_failure(7, &["roadstead login"]);

    let mut browser = Visitor::of(&registry);
    browser.sign_in("root", PASSWORD).expect(303);
    let token = browser.create_token("3600");
    login("", &token).expect_exit(0);
    operator.run("robot list").expect_exit(0);
    for command in ["robot create other --grant **:pull", "robot rotate ci"] {
        operator
            .run(command)
            .expect_failure(7, &["a token cannot create credentials"]);
    }
    let client = ca.builder().http2_prior_knowledge().build().unwrap();
    let url = remote::url(&registry) + "/roadstead.admin.v1.Sessions/GetIdentity";
    let with = |token: &str| probe(&client, &url, Some(&format!("Bearer {token}")));
    assert_eq!(with(&token), Some(Code::Internal));
    // A registry token grants only its scopes, even to an administrator.
    let scoped = visitor::exchange(&registry, "root", PASSWORD)
        .expect(200)
        .json();
    assert_eq!(
        with(scoped["token"].as_str().unwrap()),
        Some(Code::PermissionDenied)
    );
}

#[test]
fn the_remote_port_shares_http_tls_and_its_client_certificates() {
    let ca = Authority::new();
    let path = ca.path().display().to_string();
    let tls = format!("clientcas: ['{path}']\nclientauth: verify-client-cert-if-given");
    let mut registry = Registry::prepare(Setup::default().with_tls(&ca, &tls));
    let access = ACCESS.replace("[oncall]}", "[oncall, 'cert:ops']}");
    remote::expose(
        &mut registry,
        &format!("{access}\nclientcertificates: true"),
    );
    registry.run();
    let operator = Operator::new();
    let login = |organization| {
        let (issued, file) = (ca.issue("carol", &[organization]), ca.file("carol.pem"));
        fs::write(&file, issued.certificate + &issued.key).unwrap();
        let (url, file) = (remote::url(&registry), file.display());
        operator.run(&format!(
            "login {url} --ca {path} --certificate {file} --key {file}"
        ))
    };
    login("sales").expect_failure(7, &["viewer role", "cert:carol"]);
    login("ops").expect_exit(0);
    let identity = operator.json("whoami");
    assert_eq!(
        [&identity["user"], &identity["role"]],
        ["cert:carol", "operator"]
    );
}

#[test]
fn the_web_ui_applies_the_same_roles() {
    let registry = remote::start(&Authority::new(), "");
    let pages = [
        ("cluster", 1),
        ("gc", 1),
        ("quotas", 1),
        ("audit", 2),
        ("robots", 3),
    ];
    for (rank, user) in ["dev", "vera", "otto", "ada"].into_iter().enumerate() {
        let mut browser = Visitor::of(&registry);
        browser.sign_in(user, PASSWORD).expect(303);
        let status = |needed, success| if rank >= needed { success } else { 403 };
        for (page, needed) in pages {
            browser
                .get(&format!("/api/v1/admin/{page}"))
                .expect(status(needed, 200));
        }
        let page = browser.get("/ui/admin/storage").expect(status(1, 200));
        assert_eq!(text(&page).contains("Run now"), rank >= 2, "{user}");
        browser
            .submit("/ui/admin/storage", &[("action", "run")])
            .expect(status(2, 303));
        let robot = [
            ("name", "ci"),
            ("repositories", "**"),
            ("actions", "pull"),
            ("days", "7"),
        ];
        let created = browser.submit("/ui/admin/robots", &robot);
        assert_eq!(created.status == 403, rank < 3, "{user}");
    }
}

#[test]
fn the_local_port_can_require_authentication() {
    let mut registry = remote::start(&Authority::new(), "requireauth: true");
    let (operator, address) = (Operator::new(), registry.admin_address());
    let collect = || {
        let mut command = operator.command("garbage-collect --dry-run");
        let command = command
            .arg(registry.config())
            .env("REGISTRY_CLUSTER_ADMIN_ADDR", &address);
        command.output().unwrap().status.code()
    };
    let advice = format!("roadstead login http://{address}");
    run_cli(&registry, &["gc", "status"]).expect_failure(7, &[&advice]);
    assert_eq!(collect(), Some(7));
    // With a Unix socket, the health check uses the admin port.
    let mut health = operator.command("health");
    health
        .arg(registry.config())
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", &address);
    health.env("REGISTRY_HTTP_NET", "unix");
    health.env("REGISTRY_HTTP_ADDR", registry.directory().join("http.sock"));
    assert!(health.output().unwrap().status.success());

    operator
        .login_with(&format!("http://{address} -u root"), PASSWORD)
        .expect_exit(0);
    assert_eq!(operator.json("whoami")["user"], "root");
    assert_eq!(collect(), Some(0));
    // The command starts a stopped node privately, and needs no credentials for that.
    let config = registry.config();
    assert!(registry.stop().success());
    let mut offline = Operator::new().command("garbage-collect --dry-run");
    offline
        .arg(config)
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", &address);
    assert!(offline.output().unwrap().status.success());
}

#[test]
fn unsafe_settings_prevent_startup() {
    for (admin, access, words) in [
        (
            "listen: '127.0.0.1:0'",
            "",
            "cluster.admin.listen requires an access section",
        ),
        (
            "requireauth: true",
            "",
            "cluster.admin.requireauth requires an access section",
        ),
        (
            "listen: '127.0.0.1:0'",
            "rules: []",
            "cluster.admin.listen requires a certificate",
        ),
        (
            "tls: {certificate: a.pem}",
            "",
            "cluster.admin.tls.key is missing",
        ),
        ("requireAuht: true", "rules: []", "requireauth"),
        (
            "",
            "rules: []\nroles: {admin: {users: [robot+ci]}}",
            "not an administrator",
        ),
        (
            "",
            "rules: []\nroles: {owner: {users: [ada]}}",
            "access.roles.owner",
        ),
    ] {
        let mut setup = Setup::default().with("cluster", &format!("admin: {{{admin}}}"));
        if !access.is_empty() {
            setup = setup.with("access", access);
        }
        let ended = Registry::prepare(setup).run_until_exit();
        assert_eq!(ended.status.code(), Some(3), "{words}");
        ended.expect_failure(&[words]);
    }
    let misspelled = Setup::default().variable("REGISTRY_CLUSTER_ADMIN_REQUIRE_AUTHN", "true");
    let ended = Registry::prepare(misspelled).run_until_exit();
    ended.expect_failure(&["could leave the registry unprotected"]);
    let mut group = Group::prepare_with(1, |_| "admin: {requireauth: true}".to_owned());
    remote::expose(&mut group.nodes[0], ACCESS);
    let ended = group.nodes[0].run_until_exit();
    ended.expect_failure(&["cluster.admin.requireauth requires cluster.tls"]);
}
