//! Browser sessions, CSRF protection and personal tokens.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{Visitor, attribute, exchange, push_status, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Response, Setup, release};

use super::fixture::{PASSWORD, basic, client, entry, signed_in, start, with_rules, words, write};
use super::robots::cluster;

#[test]
fn sessions_and_tokens_work_and_end_on_every_node() {
    let mut group = cluster(3, "");
    group.nodes.iter_mut().for_each(|node| node.spawn());
    group.wait_until_ready();
    let nodes = &group.nodes;
    let mut visitor = signed_in(&nodes[0], "writer");
    let mut copy = visitor.clone();
    visitor.client = nodes[1].client();
    let token = visitor.create_token("3600");
    let issued = exchange(&nodes[2], "root", &token);
    let mut check = |has_session: bool, status: u16| {
        for node in nodes {
            copy.client = node.client();
            assert_eq!(copy.is_signed_in(), has_session);
            // Every node finds the registry's own cookie, after another has replaced the shared one.
            copy.cookies
                .insert("roadstead_session".to_owned(), "other".to_owned());
            assert_eq!(push_status(node, &issued), status);
        }
    };
    check(true, 202);
    visitor.submit("/ui/logout", &[]).expect(303);
    check(false, 202);
    visitor.sign_in("writer", PASSWORD).expect(303);
    run_cli(&nodes[0], &words("user revoke writer")).expect_exit(0);
    check(false, 401);
    assert!(!visitor.is_signed_in());
}

#[test]
fn only_the_owner_or_an_administrator_revokes_a_token() {
    let registry = with_rules();
    let mut owner = signed_in(&registry, "reader");
    let tokens = [owner.create_token("3600"), owner.create_token("3600")];
    let statuses = || {
        tokens
            .each_ref()
            .map(|token| exchange(&registry, "token", token).status)
    };
    let page = owner.get("/ui/tokens");
    assert!(!text(&page).contains("rsp_") && !text(&page).contains("<i>"));
    let newest = attribute(&page, "name=\"id\" value");
    let fields = [("id", newest.as_str())];
    signed_in(&registry, "writer")
        .submit("/ui/tokens/revoke", &fields)
        .expect(400);
    assert_eq!(statuses(), [200, 200]);
    owner.submit("/ui/tokens/revoke", &fields).expect(303);
    assert_eq!(statuses(), [200, 401]);
    let shown = run_cli_json(&registry, &words("user show reader"));
    assert_eq!(
        run_cli_json(&registry, &words("user list"))["users"][0],
        shown
    );
    let revoke = format!(
        "user revoke reader --token {}",
        shown["tokens"][0]["id"].as_str().unwrap()
    );
    run_cli(&registry, &words(&revoke)).expect_exit(0);
    assert_eq!(statuses(), [401, 401]);
    assert!(
        run_cli(&registry, &words(&revoke))
            .stderr
            .contains("token not found")
    );
    assert!(owner.is_signed_in());
    let audit = run_cli(&registry, &words("audit list"))
        .expect_exit(0)
        .stdout;
    assert!(audit.contains("CreatePersonalToken") && audit.contains("RevokePersonalToken"));
}

#[test]
fn secrets_serve_one_purpose_and_are_neither_stored_nor_logged() {
    let registry = with_rules();
    let mut visitor = signed_in(&registry, "reader");
    let (token, session) = (
        visitor.create_token("3600"),
        visitor.cookies["roadstead_session"].clone(),
    );
    assert_eq!(
        push_status(&registry, &exchange(&registry, "root", &token)),
        403
    );
    visitor.get("/v2/").expect(401);
    signed_in(&registry, "root").create_token("3600");
    let as_root = format!("{}cm9vdA", &token[..68]);
    for wrong in [&session, &session.replace("rss_", "rsp_"), &as_root] {
        exchange(&registry, "reader", wrong).expect(401);
    }
    let mut other = Visitor::of(&registry);
    other.sign_in("reader", &token).expect(401);
    other.sign_in(&token, "reader").expect(401);
    let request = other.client.request("GET", "/ui/tokens");
    request
        .header("authorization", &basic("token", &token))
        .send()
        .expect(303);
    release::back_up(&registry);
    let backup = std::fs::read(registry.directory().join("backup")).unwrap();
    let stored = registry.logs() + &*String::from_utf8_lossy(&backup);
    assert!(stored.contains("laptop"));
    assert!(!stored.contains(&token[4..20]) && !stored.contains(&session[4..20]));
}

#[test]
fn credentials_end_with_their_lifetime_or_their_user() {
    let mut registry = start(Setup::default().with("auth", "personaltokenlifetime: 1h"));
    let mut visitor = signed_in(&registry, "reader");
    for (description, lifetime) in [
        ("a", "3601"),
        ("a", "0"),
        ("a", "x"),
        (" ", "9"),
        ("a\nb", "9"),
    ] {
        visitor
            .submit(
                "/ui/tokens",
                &[("description", description), ("lifetime", lifetime)],
            )
            .expect(400);
    }
    let (short, long) = (visitor.create_token("1"), visitor.create_token("3600"));
    registry.variable("REGISTRY_AUTH_SESSIONLIFETIME", "1s");
    registry.restart();
    let status = |token: &str| client(&registry, &basic("token", token)).get("/v2/").status;
    let mut brief = signed_in(&registry, "root");
    until("both expire", LONG, || {
        (status(&short) == 401 && !brief.is_signed_in()).then_some(())
    });
    assert_eq!((status(&long), visitor.is_signed_in()), (200, true));
    write(&registry, "htpasswd", &entry("root", PASSWORD));
    until("the user is removed", LONG, || {
        (status(&long) == 401).then_some(())
    });
    assert!(!visitor.is_signed_in());
}

#[test]
fn forms_need_the_visitors_own_csrf_token() {
    let registry = with_rules();
    let foreign = signed_in(&registry, "root").csrf();
    for mut visitor in [signed_in(&registry, "root"), Visitor::of(&registry)] {
        for path in ["/ui/login", "/ui/logout", "/ui/tokens", "/ui/tokens/revoke"] {
            // To the registry, a visitor without a session may be one whose session has expired.
            let expected = if visitor.is_signed_in() || path == "/ui/login" {
                (403, None)
            } else {
                (303, Some("/ui/login"))
            };
            let check = |response: Response| {
                let location = response
                    .has("location")
                    .then(|| response.header("location"));
                assert_eq!((response.status, location), expected, "{path}");
            };
            check(visitor.post(path, &[]));
            check(visitor.post(path, &[("csrf", foreign.as_str())]));
            let body = format!("csrf={}", visitor.csrf());
            let request = visitor.client.request("POST", path).body(body);
            check(visitor.send(request.header("sec-fetch-site", "same-site")));
        }
        visitor.get("/ui/logout").expect(404);
    }
}

#[test]
fn sign_in_sets_a_protected_cookie_and_stays_below_the_prefix() {
    let registry = start(
        Setup::default()
            .with_tls(&Authority::new(), "")
            .with("http", "prefix: /p/"),
    );
    let mut visitor = Visitor::of(&registry);
    visitor.client = visitor.client.with_prefix("/p");
    assert_eq!(
        visitor.get("/p/ui/tokens").header("location"),
        "/p/ui/login?next=tokens"
    );
    for (next, location) in [
        ("r/a?q=1", "/p/ui/r/a?q=1"),
        ("../..//example.com", "/p/ui//example.com"),
    ] {
        let fields = [("username", "root"), ("password", PASSWORD), ("next", next)];
        let response = visitor.submit("/p/ui/login", &fields).expect(303);
        assert_eq!(response.header("location"), location);
        for part in [
            "__Host-roadstead_session=",
            "HttpOnly",
            "Secure",
            "SameSite=Lax",
        ] {
            assert!(response.header("set-cookie").contains(part), "{part}");
        }
    }
    assert!(visitor.is_signed_in());
}
