//! `roadstead login --web`.

use std::fs;

use futures::future::join_all;
use roadstead_proto::rpc::admin::RedeemLoginCodeRequest;
use roadstead_proto::rpc::admin::web_login_client::WebLoginClient;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{Visitor, attribute, exchange, push_status, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::web_login::WebLogin;
use roadstead_tests::{Registry, Setup};
use serde_json::json;
use tonic::{Code, Status};

use super::fixture::{
    PASSWORD, RULES, bearer, client, entry, signed_in, start, user, with_rules, words, write,
};
use super::provider::Provider;
use super::robots::cluster;
use crate::operations::administration::grpc::{channel, wait};
use crate::operations::administration::remote;
use crate::operations::administration::remote::Operator;

/// The example of RFC 7636.
const VERIFIER: &str = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
const PAGE: &str = "/ui/cli-login?challenge=E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";

fn command_line(registry: &Registry) -> String {
    format!("login --web http://{}", registry.admin_address())
}

fn begin(operator: &Operator, registry: &Registry) -> WebLogin {
    WebLogin::start(operator.command(&command_line(registry)))
}

fn log_in(registry: &Registry, visitor: &mut Visitor) -> Operator {
    let operator = Operator::new();
    let login = begin(&operator, registry);
    let code = login.confirm(visitor);
    login.paste(&code).expect_exit(0);
    operator
}

/// Returns a code for [`VERIFIER`].
fn confirm(visitor: &mut Visitor) -> String {
    attribute(&visitor.submit(PAGE, &[]).expect(200), "data-copy")
}

async fn redeem(registry: &Registry, code: &str) -> Result<String, Status> {
    let request = RedeemLoginCodeRequest {
        code: code.to_owned(),
        code_verifier: VERIFIER.to_owned(),
    };
    let mut client = WebLoginClient::new(channel(registry).await);
    let response = client.redeem_login_code(request).await?;
    Ok(response.into_inner().session)
}

#[track_caller]
fn expect_refusal(registry: &Registry, code: &str, reason: &str) {
    let status = wait(redeem(registry, code)).expect_err("a refusal");
    assert_eq!(status.code(), Code::Unauthenticated, "{status}");
    assert!(status.message().contains(reason), "{status}");
}

fn sessions(registry: &Registry, name: &str) -> u64 {
    let shown = run_cli_json(registry, &["user", "show", name]);
    shown["sessions"].as_u64().expect("a count")
}

#[test]
fn an_openid_connect_administrator_creates_a_robot() {
    let provider = Provider::start();
    let access = "rules: [{repositories: ['**'], actions: [admin], users: ['oidc:ada@a']}]";
    let mut registry = Registry::prepare(Setup::default().with("access", access));
    provider.configure(&mut registry, &json!({}));
    registry.run();
    let mut browser = Visitor::of(&registry);
    provider.sign_in(&mut browser, "ada@a").expect(303);
    let ada = log_in(&registry, &mut browser);
    let robot = ada.json("robot create ci --grant team/**:pull,push");
    let issued = exchange(&registry, "robot+ci", robot["secret"].as_str().unwrap());
    assert_eq!(push_status(&registry, &issued), 202);
    assert_eq!(sessions(&registry, "oidc:ada@a"), 2);
    let entries = ada.json("audit list")["entries"].take();
    let mut entries = entries.as_array().unwrap().iter();
    let entry = entries.find(|it| it["action"] == "admin.SignIn").unwrap();
    assert_eq!(entry["user"], "oidc:ada@a");
    assert_eq!(entry["credential"], "login-code");

    // Like the browser's, the session depends on the settings of the sign-in.
    provider.configure(&mut registry, &json!({ "hd": "b" }));
    registry.restart();
    let address = registry.admin_address();
    let context = ada.json("context list")["contexts"][0]["name"].take();
    let context = context.as_str().unwrap();
    ada.run(&format!(
        "gc status --context {context} --address {address}"
    ))
    .expect_failure(7, &["session"]);
}

#[test]
fn the_printed_page_leads_through_the_sign_in_to_an_ordinary_session() {
    let ca = Authority::new();
    let registry = remote::start(&ca, "");
    let (otto, url) = (Operator::new(), remote::url(&registry));
    let line = format!("login --web {url} --ca {}", ca.path().display());
    let login = WebLogin::start(otto.command(&line));
    let mut browser = Visitor::of(&registry);
    let redirect = browser.get(login.url.as_str()).expect(303);
    let form = browser.get(redirect.header("location")).expect(200);
    let next = attribute(&form, "name=\"next\" value");
    let fields = [
        ("username", "otto"),
        ("password", remote::PASSWORD),
        ("next", &next),
    ];
    let back = browser.submit("/ui/login", &fields).expect(303);
    assert_eq!(back.header("location"), login.page());
    let question = browser.get(&login.page()).expect(200);
    assert!(text(&question).contains("<strong>otto</strong>"));
    assert!(!text(&question).contains("data-copy"));
    let code = login.confirm(&mut browser);
    assert_eq!(sessions(&registry, "otto"), 1);
    let output = login.paste(&code).expect_exit(0);
    // The role is that of a group.
    assert!(output.stdout.contains("as otto (operator)"), "{output:?}");
    assert!(!registry.logs().contains(&code));

    browser.submit("/ui/logout", &[]).expect(303);
    otto.run("gc pause").expect_exit(0);
    otto.run("logout").expect_exit(0);
    assert_eq!(sessions(&registry, "otto"), 0);
}

#[test]
fn revocation_and_a_new_password_end_the_session() {
    let registry = with_rules();
    let root = log_in(&registry, &mut signed_in(&registry, "root"));
    run_cli(&registry, &words("user revoke root")).expect_exit(0);
    root.run("gc status").expect_failure(7, &["session"]);

    let root = log_in(&registry, &mut signed_in(&registry, "root"));
    root.run("gc status").expect_exit(0);
    write(&registry, "htpasswd", &entry("root", "another"));
    until("the session ends", LONG, || {
        (root.run("gc status").code == Some(7)).then_some(())
    });
}

#[test]
fn any_node_redeems_a_code_but_only_once() {
    let mut group = cluster(3, "");
    group.nodes.iter_mut().for_each(|node| node.spawn());
    group.wait_until_ready();
    let nodes = &group.nodes;
    let mut browser = signed_in(&nodes[0], "root");
    browser.client = nodes[1].client();
    let code = confirm(&mut browser);
    let session = wait(redeem(&nodes[2], &code)).unwrap();
    let works = |session: &str| exchange(&nodes[0], "token", session).status == 200;
    assert!(works(&session));
    expect_refusal(&nodes[0], &code, "has been used");
    assert!(works(&session));

    // The code stays used after its session has ended.
    let mut cli = Visitor::of(&nodes[0]);
    cli.cookies = browser.cookies.clone();
    for secret in cli.cookies.values_mut().filter(|it| it.starts_with("rss_")) {
        secret.clone_from(&session);
    }
    // A session of the CLI cannot confirm its own successor.
    cli.submit(PAGE, &[]).expect(303);
    cli.submit("/ui/logout", &[]).expect(303);
    assert!(!works(&session));
    expect_refusal(&nodes[1], &code, "has been used");

    let code = confirm(&mut browser);
    let concurrent = wait(join_all(nodes.iter().map(|node| redeem(node, &code))));
    assert!(concurrent.iter().flatten().filter(|it| works(it)).count() <= 1);
    assert!(sessions(&nodes[0], "root") <= 2);
}

#[test]
fn a_code_is_useless_without_its_verifier_and_after_its_expiry() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    fs::write(clock.path(), "+0").unwrap();
    let registry = start((Setup::default().with("access", RULES)).with_clock(clock.path()));
    let mut browser = signed_in(&registry, "root");
    let code = confirm(&mut browser);
    let stranger = Operator::new();
    for (pasted, status, reason) in [
        (&code[..], 7, "another login"),
        (&code[..code.len() - 4], 7, "incomplete"),
        ("nonsense", 7, "incomplete"),
        ("", 2, "no code"),
    ] {
        let login = begin(&stranger, &registry);
        login.paste(pasted).expect_failure(status, &[reason]);
    }
    assert!(!stranger.file().exists());
    registry.wait_for_log(&["access denied", "admin.RedeemLoginCode"]);

    // The same key signs codes and registry tokens, but neither passes for the other.
    let with_code = client(&registry, &format!("Bearer {code}"));
    with_code.get("/v2/").expect(401);
    exchange(&registry, "root", &code).expect(401);
    let token = bearer(&user(&registry, "root"), "repository:app:pull");
    expect_refusal(&registry, &token.replace("Bearer ", ""), "incomplete");

    fs::write(clock.path(), "+302").unwrap();
    expect_refusal(&registry, &code, "expired");
    assert_eq!(sessions(&registry, "root"), 1);
    wait(redeem(&registry, &confirm(&mut browser))).unwrap();
}

#[test]
fn a_code_ends_with_the_browsers_session_or_its_user() {
    let registry = with_rules();
    let mut browser = signed_in(&registry, "root");
    let code = confirm(&mut browser);
    browser.submit("/ui/logout", &[]).expect(303);
    expect_refusal(&registry, &code, "has ended");

    let code = confirm(&mut signed_in(&registry, "root"));
    run_cli(&registry, &words("user revoke root")).expect_exit(0);
    expect_refusal(&registry, &code, "has ended");

    let apply = |is_disabled: bool| {
        let documents = format!(
            "kind: User\nname: dana\npassword: '{PASSWORD}'\ndisabled: {is_disabled}\n---\n\
             kind: Project\nname: shop\nmembers: [{{user: dana, role: owner}}]\n"
        );
        write(&registry, "dana.yml", &documents);
        let file = registry.directory().join("dana.yml");
        run_cli(&registry, &["apply", "-f", &file.to_string_lossy()]).expect_exit(0);
    };
    apply(false);
    let mut browser = signed_in(&registry, "dana");
    let dana = log_in(&registry, &mut browser);
    dana.run("robot create shop+ci --grant shop/**:pull")
        .expect_exit(0);
    let code = confirm(&mut browser);
    apply(true);
    expect_refusal(&registry, &code, "has ended");
}

#[test]
fn a_sign_in_at_another_registry_of_the_host_does_not_prevent_the_confirmation() {
    let (registry, other) = (with_rules(), with_rules());
    let mut browser = signed_in(&registry, "root");
    browser.get(PAGE).expect(200);
    browser.cookies.extend(signed_in(&other, "root").cookies);
    let code = confirm(&mut browser);
    wait(redeem(&registry, &code)).expect("a session");
}

#[test]
fn only_the_users_own_form_confirms() {
    let registry = with_rules();
    let mut browser = signed_in(&registry, "root");
    browser.post(PAGE, &[]).expect(403);
    let foreign = signed_in(&registry, "reader").csrf();
    browser.post(PAGE, &[("csrf", &foreign)]).expect(403);
    browser.get(&PAGE[..PAGE.len() - 5]).expect(400);
    let mut other = Visitor::of(&registry);
    other.submit(PAGE, &[]).expect(303);
    let token = remote::basic("token", &browser.create_token("3600"));
    other.client = client(&registry, &token);
    other.submit(PAGE, &[]).expect(403);
}

#[test]
fn a_login_that_cannot_work_says_why() {
    let (operator, registry) = (Operator::new(), with_rules());
    let login = begin(&operator, &registry);
    let code = login.confirm(&mut signed_in(&registry, "reader"));
    login.paste(&code).expect_failure(7, &["viewer role"]);
    assert_eq!(sessions(&registry, "reader"), 1);
    let line = format!("{} --username root", command_line(&registry));
    operator.run(&line).expect_failure(2, &["--web"]);

    let without_ui = Setup::default().with("ui", "enabled: false");
    for (setup, reason) in [
        (Setup::default(), "`access`"),
        (without_ui.with("access", RULES), "`ui.enabled`"),
    ] {
        let registry = start(setup);
        let output = operator.run(&command_line(&registry));
        output.expect_failure(7, &[reason]);
    }
}
