//! Messages for Slack and Teams, and the secret in their URLs.

use std::fs;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::release::back_up;
use roadstead_tests::{Registry, Setup, directory, fixture};
use serde_json::{Value, json};

use super::receivers::{accepted, slack, teams};
use super::scenario::{
    KEY, PASSWORD, REFUSED, apply, deliveries, get, private, push, refuse, start, try_apply, user,
    with, write,
};

const SECRET: &str = "Xk29sLqPz7TokenInPath";

fn hook(format: &str, receiver: &Receiver) -> Value {
    let url = format!("{}/T0/{SECRET}", receiver.url());
    json!({ "kind": "Webhook", "name": format, "format": format, "url": url })
}

fn runs(card: &Value) -> &[Value] {
    let runs = &card["attachments"][0]["content"]["body"][0]["inlines"];
    runs.as_array().expect("a rich text block")
}

fn line(card: &Value) -> String {
    String::from_iter(runs(card).iter().filter_map(|it| it["text"].as_str()))
}

#[test]
fn a_message_is_one_line_in_which_names_stay_text() {
    let name = "`<!channel>`&<at>@all</at>[x](a.example){{DATE}}\u{202e}\u{2028}.";
    let rules = format!(
        "rules: [{{repositories: ['**'], actions: [admin], users: [root, {}]}}]",
        json!(name).to_string().replace('\u{2028}', "\\u2028")
    );
    let auth = "htpasswd: {realm: test, path: '{folder}/names'}";
    let setup = Setup::default().variable("REGISTRY_HTTP_HOST", "http://localhost:{port}");
    let setup = setup.with("auth", auth);
    let mut registry = Registry::prepare(setup.with("access", &rules));
    let hash = bcrypt::hash(PASSWORD, 4).unwrap();
    write(&registry, "names", &format!("root:{hash}\n{name}:{hash}\n"));
    let keys = write(&registry, "keys", KEY);
    registry.variable("REGISTRY_SECRETS_KEYFILE", &keys);
    registry.run();
    let (to_slack, to_teams) = (Receiver::checking(slack), Receiver::checking(teams));
    let actions = json!({ "actions": ["push", "delete", "quota.exceeded"] });
    let hooks = [hook("slack", &to_slack), hook("teams", &to_teams)];
    apply(&registry, json!(hooks.map(|it| with(&it, actions.clone()))));
    let policy = write(&registry, "policy.yml", "quotas: [{prefix: q, size: 9B}]");
    run_cli(&registry, &["policy", "apply", &policy]).expect_exit(0);

    let root = user(&registry, "root");
    push(&root, "shop/app", "v1");
    push(&user(&registry, name), "shop/app", "_v2_");
    root.repository("shop/app")
        .delete_manifest("v1")
        .expect(202);
    // A retry adds no message.
    for _ in 0..2 {
        let upload = root.repository("q/app").start_upload();
        upload
            .put(fixture::digest(&[0; 10]).as_str(), &[0; 10])
            .expect(403);
    }

    let shown = "'‹!channel›'＆‹at›@all‹/at›[x](a.example)((DATE))  .";
    let host = registry.address().replace("127.0.0.1", "localhost");
    let link = |page| format!(" · <http://{host}/ui/{page}|Open>");
    let expected = [
        format!("Pushed `shop/app:v1` by `root`{}", link("r/shop/app:v1")),
        format!(
            "Pushed `shop/app:_v2_` by `{shown}`{}",
            link("r/shop/app:_v2_")
        ),
        format!("Deleted `shop/app:v1` by `root`{}", link("r/shop/app")),
        format!(
            "A quota refused content for `q/app`: 0 B of 9 B used, 10 B requested{}",
            link("")
        ),
    ];
    for (message, expected) in accepted(&to_slack, 4).iter().zip(expected) {
        let section = json!({ "type": "mrkdwn", "text": expected, "verbatim": true });
        assert_eq!(message["blocks"][0]["text"], section);
        assert_eq!(message["text"], expected);
    }
    let card = &accepted(&to_teams, 4)[1];
    assert_eq!(
        line(card),
        format!("Pushed shop/app:_v2_ by {shown} · Open")
    );
    assert!(runs(card).iter().all(|it| it["type"] == "TextRun"));
    assert_eq!(
        runs(card).last().unwrap()["selectAction"]["url"],
        format!("http://{host}/ui/r/shop/app:_v2_")
    );
    for name in ["slack", "teams"] {
        run_cli(&registry, &["webhook", "test", name]).expect_exit(0);
    }
}

#[test]
fn a_client_cannot_choose_the_link() {
    let (registry, receiver) = (start(private()), Receiver::checking(slack));
    let applied = try_apply(&registry, &hook("slack", &receiver).to_string()).expect_exit(0);
    assert!(applied.stderr.contains("http.host"), "{applied:?}");
    push(&user(&registry, "root"), "app", "v1");
    assert_eq!(
        accepted(&receiver, 1)[0]["text"],
        "Pushed `app:v1` by `root`"
    );
}

#[test]
fn the_url_is_never_shown_even_if_the_receiver_repeats_it() {
    let receiver = Receiver::checking(|request| {
        let (target, escaped) = (&request.target, request.target.replace('/', "\\/"));
        let token = &request.headers["authorization"];
        Err(format!(
            "no_service\x1b\n{target} {} {token}",
            escaped.to_lowercase()
        ))
    });
    let registry = start(private().with("log", "level: debug").with_debug());
    let headers = json!({ "headers": { "Authorization": ["Bearer hunter2"] } });
    let document = with(&hook("slack", &receiver), headers);
    let mut texts = vec![format!("{:?}", try_apply(&registry, &document.to_string()))];
    push(&user(&registry, "root"), "app", "v1");
    let listed = deliveries(&registry, "slack", |it| it[0]["status"] == 400);
    assert_eq!(
        listed[0]["error"],
        r"endpoint returned 400 Bad Request: no_service (hidden) \/events\/t0\/(hidden) Bearer (hidden)"
    );
    assert_eq!(
        receiver.deliveries()[0].target,
        format!("/events/T0/{SECRET}")
    );

    let shown = get(&registry, "webhooks");
    let origin = receiver.url().replace("events", "");
    assert!(shown.contains(&format!("{origin}(stored)")), "{shown}");
    assert!(apply(&registry, &shown).ends_with("1 unchanged"));
    let rotated = document.to_string().replace("/T0/", "/T1/");
    let rotated = write(&registry, "resources.yml", &rotated);
    for command in [
        &["apply", "--dry-run", "-f", &rotated][..],
        &["apply", "-f", &rotated],
        &["webhook", "test", "slack"],
        &["webhook", "status"],
        &["doctor"],
    ] {
        texts.push(format!("{:?}", run_cli(&registry, command)));
    }
    fs::remove_file(rotated).unwrap();
    back_up(&registry);
    let files = directory::files(registry.directory()).into_iter();
    let stored = files.filter_map(|it| fs::read(registry.directory().join(it)).ok());
    texts.extend(stored.map(|it| String::from_utf8_lossy(&it).into_owned()));
    texts.push(run_cli_json(&registry, &["audit", "list"]).to_string());
    texts.extend([shown, registry.logs(), registry.settled_metrics()]);
    for text in texts.iter().map(|it| it.to_lowercase()) {
        assert!(!text.contains(&SECRET.to_lowercase()) && !text.contains("hunter2"));
    }
    assert!(!registry.logs().contains("no_service"));
}

#[test]
fn a_stored_url_stays_with_its_host_and_format() {
    let (registry, receiver) = (start(private()), Receiver::start(200));
    let other = Receiver::start(200);
    let chat = with(&hook("slack", &receiver), json!({ "secret": "signing" }));
    apply(&registry, &chat);
    let stored = |it: &Receiver| it.url().replace("events", "(stored)");
    for keys in [
        json!({ "url": stored(&other) }),
        json!({ "url": stored(&receiver), "format": "harbor" }),
        json!({ "url": format!("{}?(stored)", receiver.url()) }),
        json!({ "url": receiver.url(), "secret": "(stored)" }),
    ] {
        refuse(&registry, with(&chat, keys), REFUSED, &["value again"]);
    }
    // The parser accepts these spellings too.
    let url = chat["url"].as_str().unwrap();
    for url in [url.replace("://", ":"), url.replace('/', "\\")] {
        apply(&registry, with(&chat, json!({ "url": url })));
        assert!(!get(&registry, "webhooks").contains(SECRET));
    }
    push(&user(&registry, "root"), "app", "v1");
    accepted(&receiver, 1);
    assert!(receiver.deliveries()[0].target.ends_with(SECRET));
}
