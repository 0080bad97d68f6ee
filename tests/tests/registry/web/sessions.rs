//! A browser shares its cookies between the registries of one host.

use roadstead_tests::Registry;
use roadstead_tests::visitor::Visitor;

use super::teams::{sign_in, start};

fn at<'a>(browser: &'a mut Visitor, registry: &Registry) -> &'a mut Visitor {
    browser.client = registry.client();
    browser
}

#[test]
fn two_registries_on_one_host_keep_their_sessions() {
    let (first, second) = (start(), start());
    let mut browser = Visitor::of(&second);
    let open_form = browser.csrf();
    at(&mut browser, &first)
        .sign_in("admin", "password")
        .expect(303);
    assert!(browser.is_signed_in());
    let first_token = browser.csrf();

    assert!(!at(&mut browser, &second).is_signed_in());
    let fields = [
        ("username", "admin"),
        ("password", "password"),
        ("csrf", &open_form),
    ];
    browser.post("/ui/login", &fields).expect(303);
    assert!(browser.is_signed_in());
    for token in [&first_token, &open_form] {
        browser.post("/ui/logout", &[("csrf", token)]).expect(403);
    }
    assert!(at(&mut browser, &first).is_signed_in());

    let mut stolen = browser.clone();
    browser
        .post("/ui/logout", &[("csrf", &first_token)])
        .expect(303);
    assert!(!browser.is_signed_in() && !stolen.is_signed_in());
    assert!(at(&mut browser, &second).is_signed_in());
}

/// Nodes of release 0.5 read and write only this cookie.
#[test]
fn the_released_cookie_alone_is_a_session_and_the_latest_sign_in_counts() {
    let registry = start();
    let mut browser = sign_in(&registry, "admin");
    browser
        .cookies
        .retain(|name, _| name == "roadstead_session");
    browser.get("/ui/admin/users").expect(200);

    let later = sign_in(&registry, "reader").cookies["roadstead_session"].clone();
    browser
        .cookies
        .insert("roadstead_session".to_owned(), later);
    browser.get("/ui/admin/users").expect(403);
    browser.submit("/ui/logout", &[]).expect(303);
    assert!(!browser.is_signed_in());
}
