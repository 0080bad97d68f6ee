//! Every form is submitted to two nodes, one after the other or concurrently.

use std::path::Path;
use std::{fs, thread};

use roadstead_tests::form::Form;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::{Client, Group, Response, wait};
use serde_json::Value;

use super::fixture::{api, basic, user};
use super::teams::sign_in;
use crate::access::auth::fixture::{HTPASSWD, entry, write};
use crate::exchange::mirror::scenario::url;

/// The templates whose forms this file submits.
const TESTED: &str = "access/robot_list account/password account/tokens admin/cache admin/caches \
    admin/delivery admin/free admin/groups admin/remote_parts admin/replication admin/rule \
    admin/storage admin/users images/block images/copy images/describe images/trash page/base \
    page/confirm page/parts page/webhook_parts policy/policy_editor project/members \
    project/projects project/settings project/webhooks";

/// `gate::exceptions` repeats the first two forms. The others only sign in.
const ELSEWHERE: &str =
    "images/artifact/vulnerabilities vulnerabilities/exception account/cli_login account/login";

type Values<'a> = &'a [(&'a str, &'a str)];

struct Site {
    group: Group,
    admin: Client,
    visitor: Visitor,
    overlaps: bool,
}

impl Site {
    fn start(overlaps: bool) -> Self {
        let mut group = Group::prepare_each(3, |_, setup| {
            let rules = "rules: [{repositories: ['**'], actions: [admin], users: [admin]}]";
            let setup = setup.with("auth", HTPASSWD).with("access", rules);
            setup.with("notifications", "allow: {networks: [127.0.0.1/32]}")
        });
        let users = entry("admin", "password");
        for node in &mut group.nodes {
            write(node, "htpasswd", &users);
            node.spawn();
        }
        group.wait_until_ready();
        Self {
            admin: user(&group.nodes[0], "admin"),
            visitor: sign_in(&group.nodes[0], "admin"),
            group,
            overlaps,
        }
    }

    /// Returns the last change of a user. A page that tests a remote does so each time it is shown.
    fn last_change(&self) -> Option<Value> {
        let log = api(&self.admin, "admin/audit");
        let mut entries = log["items"]
            .as_array()
            .expect("an expected response")
            .iter();
        let is_change = |entry: &&Value| {
            matches!(entry["user"].as_str(), Some("admin" | "bob"))
                && entry["action"] != "admin.TestRemote"
        };
        entries.find(is_change).cloned()
    }

    /// Submits a form to every node, and checks that each page has one of the `|`-separated results.
    /// The last request comes after the others, and must change nothing.
    #[track_caller]
    fn repeat(&self, form: &Form, results: &str) -> Vec<Response> {
        let clients = [0, 1, 2].map(|node| self.group.nodes[node].client());
        let visitor = &self.visitor;
        let submit = |node: usize| {
            let mut visitor = visitor.clone();
            visitor.client = clients[node].clone();
            form.submit(&mut visitor)
        };
        let mut pages = thread::scope(|scope| {
            let other = self.overlaps.then(|| scope.spawn(|| submit(1)));
            let mut pages = vec![submit(0)];
            pages.extend(other.map(|other| other.join().expect("an expected response")));
            pages
        });
        let before = self.last_change();
        pages.push(submit(2));
        assert_eq!(self.last_change(), before, "{}", form.target);
        for (index, page) in pages.iter().enumerate() {
            let has_result = results.split('|').any(|it| text(page).contains(it));
            let target = &form.target;
            assert!(
                page.status == 200 && has_result,
                "{target} {index}: {}",
                text(page)
            );
        }
        pages
    }

    #[track_caller]
    fn press(
        &mut self,
        page: &str,
        button: &str,
        values: Values<'_>,
        results: &str,
    ) -> Vec<Response> {
        let form = Form::open(&mut self.visitor, page, button).with(values);
        self.repeat(&form, results)
    }

    /// Presses the Undo of the last page, after checking that all pages offer the same.
    #[track_caller]
    fn undo(&self, pages: &[Response], field: &str) {
        let forms = Vec::from_iter(pages.iter().map(|page| Form::of(page, "/ui/", "Undo")));
        assert!(
            forms
                .iter()
                .all(|it| it.value(field) == forms[0].value(field))
        );
        self.repeat(forms.last().expect("an expected response"), "were restored");
    }

    fn status(&self, user: &str, secret: &str) -> u16 {
        let client = basic(&self.group.nodes[0], user, secret);
        client
            .request("POST", "/v2/shop/app/blobs/uploads/")
            .send()
            .status
    }
}

/// Returns the secret that all pages show.
#[track_caller]
fn secret(pages: &[Response], prefix: &str) -> String {
    let read = |page| {
        let (_, rest) = text(page)
            .split_once(&format!("data-copy=\"{prefix}"))
            .expect("an expected response");
        format!(
            "{prefix}{}",
            rest.split('"').next().expect("an expected response")
        )
    };
    let secrets = Vec::from_iter(pages.iter().map(read));
    assert!(secrets.iter().all(|it| *it == secrets[0]), "{secrets:?}");
    secrets[0].clone()
}

const SAVED: &str = "The change was saved";

fn robots(site: &mut Site, list: &str, name: &str, link: fn(&str) -> String) {
    let username = format!("robot+{name}");
    let values = [
        ("name", "ci"),
        ("repositories", "shop/**"),
        ("actions", "pull,push"),
    ];
    let create = Form::open(&mut site.visitor, list, "Create account").with(&values);
    let first = secret(&site.repeat(&create, "Robot account created"), "rsr_");
    let rotate =
        Form::open(&mut site.visitor, &link("rotate"), "Rotate").with(&[("overlap", "24")]);
    let second = secret(
        &site.repeat(&rotate, "previous secret stops working"),
        "rsr_",
    );
    assert_eq!(
        [&first, &second].map(|it| site.status(&username, it)),
        [202; 2]
    );
    let typed = [("confirm", username.trim_start_matches("robot+"))];
    let third = secret(
        &site.press(&link("rotate"), "Rotate", &typed, "rotated"),
        "rsr_",
    );
    site.repeat(&rotate, "already submitted");
    assert_eq!(
        [&second, &third].map(|it| site.status(&username, it)),
        [401, 202]
    );
    site.press(&link("renew"), "Renew", &[], "The expiry was changed");
    site.press(&link("revoke"), "Revoke", &[], "The robot was deleted");
    site.repeat(&create, "already submitted");
    assert_eq!(site.status(&username, &first), 401);
}

fn tokens(site: &mut Site) {
    let values = [("description", "laptop")];
    let create = Form::open(&mut site.visitor, "/ui/tokens", "Create token").with(&values);
    let token = secret(&site.repeat(&create, "Copy your token"), "rsp_");
    assert_eq!(site.status("token", &token), 202);
    site.press("/ui/tokens", "Renew laptop", &[], "The expiry was changed");
    let pages = site.press("/ui/tokens", "Revoke laptop", &[], "was revoked");
    assert!(!text(&pages[0]).contains("Revoke laptop"));
    site.repeat(&create, "already submitted");
    assert_eq!(site.status("token", &token), 401);
}

fn accounts(site: &mut Site) {
    let bob = [("name", "bob"), ("password", "first password")];
    site.press("/ui/admin/users", "Create user", &bob, SAVED);
    let described = [("description", "Builds")];
    site.press("/ui/admin/users?edit=bob", "Save user", &described, SAVED);
    site.press(
        "/ui/admin/groups",
        "Create group",
        &[("name", "ops")],
        SAVED,
    );
    site.press(
        "/ui/admin/groups?edit=ops",
        "Save",
        &[("members", "bob")],
        SAVED,
    );
    site.press("/ui/admin/groups?delete=ops", "Delete", &[], "was deleted");

    let admin = std::mem::replace(&mut site.visitor, Visitor::of(&site.group.nodes[0]));
    site.visitor.sign_in("bob", "first password").expect(303);
    let new = "second password";
    let values = [
        ("current", "first password"),
        ("password", new),
        ("repeated", new),
    ];
    site.press("/ui/password", "Change password", &values, "was changed");
    site.visitor.sign_in("bob", new).expect(303);
    site.press("/ui/tokens", "Sign out", &[], "<h1>Sign in");
    site.visitor = admin;
    site.press("/ui/admin/users?delete=bob", "Delete", &[], "was deleted");
}

fn project(site: &mut Site) {
    let [members, settings, policy] =
        ["members", "settings", "policy"].map(|tab| format!("/ui/p/shop?tab={tab}"));
    site.press(&members, "Add member", &[("name", "admin")], SAVED);
    site.press(&members, "Save the role", &[("role", "guest")], SAVED);
    site.press(&members, "Remove admin", &[], SAVED);
    site.press(&settings, "Save", &[("description", "Sells")], SAVED);
    for page in [format!("{policy}&"), "/ui/admin/policy?".to_owned()] {
        let rule = format!("{page}rule=immutability");
        let preview = Form::open(&mut site.visitor, &rule, "Preview").submit(&mut site.visitor);
        let pages = site.repeat(&Form::of(&preview, &rule, "Save rule"), SAVED);
        assert_eq!(text(&pages[0]).matches("are immutable").count(), 1);
        site.press(&format!("{rule}&index=0&remove=true"), "Remove", &[], SAVED);
        let yaml = "immutability: [{repositories: [shop/old], tags: [v1]}]";
        site.press(&page, "Save policy", &[("policy", yaml)], SAVED);
    }
}

fn webhooks(site: &mut Site) {
    let (page, receiver) = ("/ui/p/shop?tab=webhooks", Receiver::start(200));
    let values = [("name", "ci"), ("url", &receiver.url())];
    site.press(page, "Create webhook", &values, SAVED);
    site.press(page, "Send a test", &[], "accepted the test");
    site.press(
        "/ui/admin/delivery",
        "Send a test",
        &[],
        "accepted the test",
    );
    assert!(site.overlaps || receiver.deliveries().len() == 2);
    receiver.respond_with(400);
    site.admin.repository("shop/hooked").push_image("1", 9);
    let skip = wait::until("an event is rejected", wait::LONG, || {
        let shown = site.visitor.get(page);
        text(&shown)
            .contains("Skip this")
            .then(|| Form::of(&shown, page, "Skip"))
    });
    site.repeat(&skip, "was skipped");
    site.press(page, "Disable", &[], SAVED);
    site.press(page, "Enable", &[], SAVED);
    site.press(&format!("{page}&delete=ci"), "Delete", &[], "was deleted");
}

fn images(site: &mut Site) {
    let repository = site.admin.repository("shop/app");
    let pushed = [("1", 1), ("1", 2), ("2", 3)].map(|(tag, seed)| repository.push_image(tag, seed));
    let [old, new, other] = pushed.each_ref().map(|image| image.manifest.digest());
    site.press(
        "/ui/describe/shop/app",
        "Save",
        &[("text", "Hello")],
        "was saved",
    );
    let rollback = format!("/ui/rollback/shop/app:1?from={new}&to={old}");
    site.press(&rollback, "Roll back", &[], "was rolled back");
    let (copy, target) = (
        format!("/ui/copy/shop/app@{old}"),
        [("target", "shop/copy:1")],
    );
    site.press(&copy, "Copy image", &target, "was copied|already in");
    site.press(
        &format!("/ui/block/shop/app@{old}"),
        "Block",
        &[("reason", "bad")],
        "was blocked",
    );
    site.press(
        &format!("/ui/unblock/shop/app@{old}"),
        "Unblock",
        &[],
        "was unblocked",
    );

    let delete = Form::open(&mut site.visitor, "/ui/delete/shop/app:2", "Delete tag");
    site.undo(&site.repeat(&delete, "Deleted the tag"), "restore");
    delete.send(&mut site.visitor).expect(303);
    repository.get_manifest("2").expect(200);
    let both = format!("/ui/delete-images/shop/app?digest={old}&digest={other}");
    let pages = site.press(&both, "Delete images", &[], "Deleted shop/app");
    site.undo(&pages, "run");
    assert_eq!(
        ["1", "2"].map(|tag| repository.get_manifest(tag).status),
        [200; 2]
    );
    let (page, typed) = ("/ui/delete/shop/copy", [("confirm", "shop/copy")]);
    let pages = site.press(page, "Delete repository", &typed, "Deleted the repository");
    site.undo(&pages, "at");

    let delete = format!("/ui/delete/shop/app@{other}");
    site.press(&delete, "Delete image", &[], "Undo");
    site.press(
        "/ui/trash",
        "Restore shop/app:2",
        &[],
        "Restored from|were restored",
    );
    site.press(&delete, "Delete image", &[], "Undo");
    let target = format!("shop/app@{other}");
    let purge = format!("/ui/trash/purge/{target}");
    site.press(
        &purge,
        "Purge",
        &[("confirm", &target)],
        "Purged from|were purged",
    );
}

fn storage(site: &mut Site) {
    let (page, free) = ("/ui/admin/storage", "/ui/admin/storage/free");
    let preview = Form::open(&mut site.visitor, page, "Free space").submit(&mut site.visitor);
    let destroy = Form::of(&preview, free, "Destroy").with(&[("confirm", "destroy")]);
    site.repeat(&destroy, "Freed |still being freed|was started");
    site.press(page, "Pause", &[], "was paused");
    site.press(page, "Resume", &[], "was resumed");
    site.press(page, "Run now", &[], "was started");
}

fn remotes(site: &mut Site) {
    let other = roadstead_tests::Registry::start(roadstead_tests::Setup::default());
    let url = url(&other);
    let cache = [("name", "hub"), ("remoteurl", &url)];
    site.press("/ui/admin/caches", "Create", &cache, SAVED);
    let page = "/ui/admin/caches?name=hub";
    site.press(page, "Save and test", &[("visibility", "internal")], SAVED);
    site.press(page, "Test the connection", &[], "Connection");
    site.press("/ui/admin/caches?delete=hub", "Delete", &[], "was deleted");
    let rule = [("name", "west"), ("url", &url), ("repositories", "none/**")];
    site.press("/ui/admin/replication", "Create", &rule, SAVED);
    let page = "/ui/admin/replication?name=west";
    site.press(page, "Save and test", &[("tags", "v*")], SAVED);
    site.press(page, "Run now", &[], "was started");
    site.press(
        "/ui/admin/replication?delete=west",
        "Delete",
        &[],
        "was deleted",
    );
}

fn submit_every_form(overlaps: bool) {
    let site = &mut Site::start(overlaps);
    site.press("/ui/projects", "Create", &[("name", "shop")], "was created");
    robots(site, "/ui/admin/robots", "ci", |action| {
        format!("/ui/admin/robots/ci/{action}")
    });
    robots(site, "/ui/p/shop?tab=robots", "shop+ci", |action| {
        format!("/ui/p/shop?tab=robots&{action}=ci")
    });
    for forms in [
        tokens, accounts, project, webhooks, images, storage, remotes,
    ] {
        forms(site);
    }
    let (page, typed) = ("/ui/p/shop?tab=settings&delete=true", [("confirm", "shop")]);
    site.press(page, "Delete project", &typed, "The project was deleted");
}

#[test]
fn a_form_that_is_sent_again_works_once() {
    submit_every_form(false);
}

#[test]
fn a_form_that_two_nodes_get_concurrently_works_once() {
    submit_every_form(true);
}

#[test]
fn every_form_has_the_shared_fields_and_is_tested() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/web/templates");
    let (mut directories, mut found) = (vec![root.clone()], Vec::new());
    while let Some(directory) = directories.pop() {
        for path in fs::read_dir(directory)
            .unwrap()
            .map(|it| it.unwrap().path())
        {
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            let name = path.strip_prefix(&root).unwrap().with_extension("");
            for rest in fs::read_to_string(&path)
                .unwrap()
                .split("method=\"post\"")
                .skip(1)
            {
                let form = rest.split("</form>").next().unwrap();
                assert!(form.contains("csrf()"), "{}", name.display());
                // After Back, a browser would restore old values next to the current version.
                let is_login = ["account/login", "account/password"]
                    .iter()
                    .any(|it| name == Path::new(it));
                let restores = !form.starts_with(" autocomplete=\"off\"");
                assert_eq!(restores, is_login, "{}", name.display());
                found.push(name.display().to_string());
            }
        }
    }
    found.sort();
    found.dedup();
    let mut listed = Vec::from_iter(TESTED.split(' ').chain(ELSEWHERE.split(' ')));
    listed.sort_unstable();
    assert_eq!(found, listed);
}
