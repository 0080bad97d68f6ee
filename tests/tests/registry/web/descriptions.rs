//! The Markdown descriptions of repositories.

use roadstead_proto::rpc::admin::descriptions_client::DescriptionsClient;
use roadstead_proto::rpc::admin::{GetDescriptionRequest, SetDescriptionRequest};
use roadstead_tests::cli::run_cli;
use roadstead_tests::{Client, Registry, Response, Setup};
use serde_json::{Value, json};
use tonic::Code;
use tonic::transport::Endpoint;

use super::fixture::{api, page, text, user, with_rules};
use super::teams::{call, edit, put, request, sign_in, version};

const PATH: &str = "description?repository=team/app";

fn start() -> (Registry, Client) {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    admin.repository("team/app").push_image("1.0", 1);
    (registry, admin)
}

fn set(client: &Client, text: &str) -> Response {
    put(client, PATH, &json!({ "text": text }))
}

fn stored(client: &Client) -> Value {
    api(client, PATH)["text"].take()
}

#[test]
fn who_may_delete_edits_and_no_update_is_lost() {
    let (mut registry, admin) = start();
    let (cleaner, reader) = (user(&registry, "cleaner"), user(&registry, "reader"));
    set(&reader, "no").expect(403);
    set(&registry.client(), "no").expect(401);
    let body = json!({ "text": "text" });
    put(&cleaner, "description?repository=team/none", &body).expect(404);

    let first = set(&cleaner, "\u{feff}one\r\ntwo").expect(200);
    assert_eq!(stored(&reader), "one\ntwo");
    let replace = || request(&admin, "PUT", PATH, &body).header("if-match", first.header("etag"));
    replace().send().expect(200);
    replace().send().expect_error(412, "VERSION_MISMATCH");
    set(&admin, &"x".repeat((32 << 10) + 1)).expect(400);
    put(&admin, PATH, &json!({ "txet": "typo" })).expect(400);
    let audit = api(&admin, "admin/audit?user=cleaner");
    assert_eq!(audit["items"][0]["action"], "admin.ChangeDescription");

    registry.restart();
    let admin = user(&registry, "admin");
    assert_eq!(stored(&admin), "text");
    assert_eq!(set(&admin, " \n").expect(200).json()["version"], 0);
}

#[test]
fn a_description_follows_its_repository_through_the_trash() {
    let (registry, admin) = start();
    let run = |command: &str| {
        drop(run_cli(&registry, &Vec::from_iter(command.split(' '))).expect_exit(0))
    };
    let restore = || call(&admin, "POST", "trash/restore?repository=team/app").expect(200);
    set(&admin, "old").expect(200);
    run("repository delete team/app --yes");
    call(&admin, "GET", PATH).expect(404);
    restore();
    assert_eq!(stored(&admin), "old");

    run("repository delete team/app --yes");
    admin.repository("team/app").push_image("2.0", 2);
    assert_eq!(stored(&admin), "");
    set(&admin, "new").expect(200);
    restore();
    assert_eq!(stored(&admin), "new");

    run("repository delete team/app --yes --purge");
    admin.repository("team/app").push_image("3.0", 3);
    assert_eq!(stored(&admin), "");
}

#[test]
fn markdown_becomes_only_safe_html() {
    let (_registry, admin) = start();
    for (markdown, expected) in [
        ("# Title", "<h2>Title</h2>"),
        (
            "<script>alert(1)</script>",
            "<p>&lt;script&gt;alert(1)&lt;/script&gt;</p>",
        ),
        (
            "a <img src=x onerror=y>",
            "<p>a &lt;img src=x onerror=y&gt;</p>",
        ),
        (
            "[a](javascript:alert(1)) [b](JaVa&#9;Script:c)",
            "<p>a b</p>",
        ),
        (
            "[a](data:text/html,x) [b](//b.test) [c](/ui/logout)",
            "<p>a b c</p>",
        ),
        ("<!--- a\n\nb -->\n\nc <!-- d --> e", "<p>c  e</p>"),
        ("a<br>b<BR />c</br>d", "<p>a<br />b<br />c<br />d</p>"),
        (
            "<p>a<br/>b<!-- c --></p>",
            "<p>&lt;p&gt;a<br />b&lt;/p&gt;</p>",
        ),
        ("a <br onclick=b>", "<p>a &lt;br onclick=b&gt;</p>"),
        (
            "<!--><script>--><<!-- -->b>",
            "<p>&lt;script&gt;--&gt;&lt;b&gt;</p>",
        ),
        ("<!-- never\n\nends", "<p>&lt;!-- neverends</p>"),
        (
            "`<br><!-- a -->`",
            "<p><code>&lt;br&gt;&lt;!-- a --&gt;</code></p>",
        ),
        ("<vbscript:x>", "<p>vbscript:x</p>"),
        (
            "[a](<mailto:x\"y>)",
            "<p><a href=\"mailto:x%22y\">a</a></p>",
        ),
        (
            "<me@a.test>",
            "<p><a href=\"mailto:me@a.test\">me@a.test</a></p>",
        ),
        (
            "![logo](https://a.test/l.png)",
            "<p><a href=\"https://a.test/l.png\">logo</a></p>",
        ),
        (
            "[![ci](https://a.test/b.svg)](https://b.test)",
            "<p><a href=\"https://b.test/\">ci</a></p>",
        ),
        (
            "```x\tnotice\n<b>\n```",
            "<pre><code>&lt;b&gt;</code></pre>",
        ),
        (
            "|a|\n|-:|",
            "<table><thead><tr><th>a</th></tr></thead><tbody></tbody></table>",
        ),
    ] {
        set(&admin, markdown).expect(200);
        let html = page(&admin, "/ui/r/team/app?tab=description").replace('\n', "");
        let expected = format!("markdown\">{expected}</article>");
        assert!(html.contains(&expected), "{markdown}: {html}");
    }
}

#[test]
fn the_editor_previews_and_keeps_text_that_it_cannot_save() {
    let (registry, admin) = start();
    let (mut editor, path) = (sign_in(&registry, "cleaner"), "/ui/describe/team/app");
    sign_in(&registry, "reader").get(path).expect(403);
    let fields = [("text", "*draft* </textarea>"), ("action", "preview")];
    let preview = edit(&mut editor, path, &fields).expect(200);
    assert!(text(&preview).contains("<em>draft</em>"));
    assert_eq!(text(&preview).matches("</textarea>").count(), 1);
    assert_eq!(stored(&admin), "");

    set(&admin, "their text").expect(200);
    let largest = "ä\r\n".repeat((32 << 10) / 3);
    let mut save =
        |page: &Response| editor.submit(path, &[("text", &largest), ("version", &version(page))]);
    let conflict = save(&preview).expect(412);
    assert!(text(&conflict).contains("their text") && text(&conflict).contains(&largest));
    save(&conflict).expect(303);
    assert_eq!(stored(&admin), largest.replace('\r', ""));
}

#[test]
fn the_admin_api_reads_and_writes_descriptions() {
    let (registry, admin) = start();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(async {
        let address = format!("http://{}", registry.admin_address());
        let channel = Endpoint::from_shared(address).unwrap().connect().await;
        let token = crate::operations::administration::local::bearer(&registry);
        let authorize = |mut request: tonic::Request<()>| {
            request
                .metadata_mut()
                .insert("authorization", token.parse().unwrap());
            Ok(request)
        };
        let mut client =
            DescriptionsClient::with_interceptor(channel.expect("a connection"), authorize);
        let repository = "team/app".to_owned();
        let new = SetDescriptionRequest {
            repository: repository.clone(),
            text: "text".to_owned(),
            expected_version: Some(0),
        };
        let written = client.set_description(new.clone()).await.unwrap();
        let stale = client.set_description(new).await.unwrap_err();
        assert_eq!(stale.code(), Code::Aborted);
        let read = client.get_description(GetDescriptionRequest { repository });
        assert_eq!(read.await.unwrap().get_ref(), written.get_ref());
    });
    assert_eq!(stored(&admin), "text");
}
