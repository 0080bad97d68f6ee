"""`roadstead import harbor --plan`: what the applied files allow and remove, and what the report says."""

import json
import os
import re
import ssl
import stat
import subprocess

import artifacts
import credentials
import seed
from case import SETTINGS, ImportTest, Node, basic, import_command
from messages import json_response
from mock_harbor import Harbor
from repositories import days_ago, timestamp
from rules import retain
from state import ADMIN_PASSWORD, LDAP_GROUP, OIDC_GROUP


class PlanTest(ImportTest):
    def plan(self, directory="plan", hashes=True, status=0):
        """Writes a plan, and keeps its notes."""
        (self.node.directory / "hashes.csv").write_text(self.harbor.export_hashes())
        arguments = ["--plan", directory, "--output", "json", *(["--hashes", "hashes.csv"] if hashes else [])]
        self.notes = json.loads(self.run_import(*arguments, status=status).stdout)["notes"]
        self.directory = self.node.directory / directory

    def apply(self, *paths):
        return [self.node.run("apply", "-f", self.directory / it).stdout for it in paths][-1]

    def noted(self, advice):
        """Returns the subjects of the notes whose advice has this text, one on each line."""
        return "\n".join(it for note in self.notes if advice in note["advice"] for it in note["subjects"])

    def get(self, kind):
        return {it["name"]: it for it in self.node.json("get", kind)}

    def members(self, project):
        found = self.node.json("get", "project", project).get("members", [])
        return {it.get("user") or f"group {it['group']}": it["role"] for it in found}

    def can(self, user, secret, repository):
        """Returns which of pull, push and delete the registry API allows."""
        headers = basic(user, secret) if user else {"Authorization": ""}
        calls = {"pull": ("GET", "tags/list"), "push": ("POST", "blobs/uploads/"), "delete": ("DELETE", "manifests/none")}
        statuses = {name: self.node.ask(it[0], f"/v2/{repository}/{it[1]}", headers=headers)[0] for name, it in calls.items()}
        return " ".join(name for name, status in statuses.items() if status not in (401, 403))

    def push(self, name, image=None):
        return self.node.push(name, image or artifacts.image(name))


class Settings(PlanTest):
    def test_a_site_arrives_in_two_stages_that_do_not_undo_each_other(self):
        seed.seed_site(self.harbor)
        self.plan()
        for path in self.directory.rglob("*"):
            if path.is_file():
                self.assertEqual(stat.S_IMODE(path.stat().st_mode), 0o600, path)
                self.assertNotIn("hook-secret-1", path.read_text())
        report = (self.directory / "report.txt").read_text()
        self.assertNotIn("slack-secret-1", report)
        self.assertNotIn("pbkdf2", report)
        files = ["access/robots.yaml: hashes", "access/users.yaml: hashes", "rules/webhooks.yaml: the URLs of webhooks"]
        self.assertEqual(self.noted("contain secrets").splitlines(), files)
        self.assertIn("needs a project that exists", self.node.run("apply", "-f", "plan/rules", status=7).stderr)

        self.apply("access")
        self.assertFalse(any("quota" in it or "policy" in it for it in self.get("projects").values()))
        self.assertEqual((self.get("webhooks"), self.get("replicationrules")), ({}, {}))
        self.assertEqual(self.get("upstreams")["dockerhub"]["ttl"], "168h")
        roles = {"admin": "owner", "alice": "owner", "bob": "maintainer", "carol": "developer", "dave": "guest", "erin": "guest"}
        self.assertEqual(self.members("shop"), roles)
        secrets = seed.PASSWORDS | seed.ROBOT_SECRETS | {"": ""}
        for user, repository, allowed in [
            ("", "shop/web", ""),
            ("", "platform/base/debian", "pull"),
            ("bob", "shop/team/tools/cli", "pull push delete"),
            ("carol", "shop/web", "pull push"),
            ("carol", "shop-2/web", ""),
            ("erin", "shop/web", "pull"),
            ("olga", "shop/web", ""),
            ("robot$shop+ci", "shop/team/tools/cli", "pull push"),
            ("robot$shop+ci", "payments/api", ""),
            ("robot$shop+old", "shop/web", ""),
            ("robot$shop+uploader", "shop/web", "pull push"),
            ("robot$platform+janitor", "platform/base", "pull"),
            ("robot$builder", "platform/base", "pull"),
            ("robot$puller", "payments/api", "pull"),
            ("robot$puller", "later/app", ""),
        ]:
            self.assertEqual(self.can(user, secrets[user], repository), allowed, (user, repository))
        self.assertNotIn("gone", " ".join(self.get("users")))
        self.assertIn("user olga", self.noted("administer Harbor"))
        self.assertIn("artifact:delete", self.noted("rights of robots"))
        self.assertIn("robot$auditor", self.noted("can pull from no imported project"))
        self.assertIn("platform-team", self.noted("certain to be theirs"))
        self.assertIn("robot robot$shop+old: disabled", self.noted("anonymousfallback"))
        self.assertIn("auto_scan", self.noted("settings of projects"))

        # A member whom the reviewer removes from the first stage does not return with the second.
        path = self.directory / "access/projects.yaml"
        path.write_text(path.read_text().replace('  - user: "dave"\n    role: "guest"\n', ""))
        self.apply("access", "rules")
        self.assertNotIn("dave", self.members("shop"))
        projects = self.get("projects")
        self.assertEqual((projects["shop"]["quota"], projects["platform"]["visibility"]), ("10GiB", "public"))
        self.assertNotIn("quota", projects["library"])
        self.assertFalse(any("retention" in it.get("policy", {}) for it in projects.values()))
        self.assertIn("0 created, 0 updated", self.apply("access"))
        self.assertEqual(self.get("projects"), projects)

        webhooks = self.get("webhooks")
        summary = {name: (it["format"], it["actions"], it.get("disabled", False)) for name, it in webhooks.items()}
        chat = ("slack", ["push", "scan.finished", "quota.exceeded"], False)
        self.assertEqual(summary, {"shop+deployments": ("harbor", ["push", "delete"], True), "shop+chat": chat})
        self.assertIn("shop+deployments", self.noted("omits their secret"))
        rules = self.get("replicationrules")
        self.assertTrue(all(it["manual"] and "delete" not in it for it in rules.values()))
        self.assertEqual([rules["base-images"][it] for it in ("direction", "sourceprefix", "targetprefix")], ["pull", "library", "library"])
        self.assertIn("username replicator", self.noted("without credentials"))

        # A later plan recognizes all of that, also once the projects have content.
        self.assertEqual(self.push("shop/web:1"), 201)
        self.harbor.projects["shop"].robots.pop(0)
        del self.harbor.robots["shop+ci"]
        self.plan("again", hashes=False)
        self.assertEqual([it for it in self.notes if it["topic"] == "conflict"], [])
        self.assertEqual(self.noted("An earlier import"), "robot shop+ci")
        self.assertIn("roadstead robot rotate shop+deploy", self.noted("no secret for these robots"))
        self.assertIn("user alice", self.noted("no password for these users"))
        self.assertEqual(self.noted("still none here"), "webhook shop+deployments\nreplicationrule to-standby: username replicator")
        self.apply("access", "rules")
        self.assertEqual(self.get("webhooks"), webhooks)
        self.assertEqual(self.can("robot$shop+deploy", secrets["robot$shop+deploy"], "shop/web"), "pull")
        self.assertIn("is not empty", self.run_import("--plan", "again", status=2).stderr)

    def test_names_in_use_and_invalid_names_cost_a_line_each(self):
        existing = [
            {"kind": "User", "name": "alice", "password": "another-alice"},
            {"kind": "Project", "name": "taken", "members": [{"user": "bob", "role": "owner"}]},
            {"kind": "Project", "name": "outer/inner"},
            {"kind": "Robot", "name": "puller", "grants": [{"repository": "granted/**", "actions": ["pull"]}]},
            {"kind": "Upstream", "name": "cached", "remoteurl": "http://127.0.0.1:9"},
        ]
        self.node.run("apply", "-f", "-", stdin=json.dumps(existing))
        self.assertEqual((self.push("pushed/app:1"), self.push("trashed/app:1")), (201, 201))
        self.node.run("repository", "delete", "trashed/app", "--yes")
        before = self.get("projects")
        used = ["taken", "outer", "granted", "cached", "pushed", "trashed"]
        for name in [*used, "x" * 200, "2024", "push"]:
            self.harbor.add_project(name, public=name in used)
        for name in ["alice", "bob", "operator", "carol smith", "ldap:dave", "erin\x1b[2J", "true"]:
            self.harbor.add_user(name, "Password-1", realname='A "name"\n- kind: Group\u2028#')
            self.harbor.add_member("2024", name, "maintainer")
        self.harbor.add_robot("taken", "ci", "Secret-1", "pull push")
        self.harbor.add_system_robot("puller", "Secret-1", {"*": "pull"})
        self.harbor.add_system_robot("all", "Secret-1", {"*": "pull push"})
        self.harbor.add_webhook("push", "Tell <everyone>!", "http://127.0.0.2:9/hook")
        self.harbor.add_webhook("push", "broken", "mailto:secret-1")
        self.plan()
        self.apply("access", "rules")

        projects = self.get("projects")
        self.assertEqual({name: projects[name] for name in before}, before)
        self.assertEqual(set(projects) - set(before), {"2024", "push"})
        self.assertEqual([it.split(":")[0] for it in self.noted("Free the name").splitlines()], [f"project {it}" for it in used])
        self.assertEqual(self.members("2024"), {"admin": "owner", "true": "maintainer"})
        self.assertEqual(self.can("alice", "another-alice", "2024/app"), "")
        self.assertEqual(self.can("bob", "Password-1", "taken/app"), "")
        self.assertEqual([self.can("robot$all", "Secret-1", f"{it}/app") for it in ("push", "taken", "pushed")], ["pull push", "", ""])
        self.assertEqual(set(self.get("robots")), {"puller", "all"})
        self.assertEqual(len(self.noted("These accounts are left out").splitlines()), 4)
        self.assertEqual(len(self.noted("not valid here").splitlines()), 5)
        self.assertEqual([it["disabled"] for it in self.get("webhooks").values()], [True])
        self.assertIn("push+tell-everyone-1", self.noted("refuses their destination"))
        self.assertNotRegex((self.directory / "report.txt").read_text(), "\x1b|secret-1")

    def test_robots_get_no_right_that_they_lacked(self):
        for number in range(66):
            self.harbor.add_project(f"team-{number:02}")
        self.harbor.configuration["robot_name_prefix"] = "bot_"
        self.harbor.add_system_robot("all", "Secret-1", {"*": "pull push delete", "/": "user:create"})
        self.harbor.add_system_robot("blind", "Secret-1", {"team-00": "push delete"})
        denied = self.harbor.add_system_robot("denied", "Secret-1", {"*": "pull", "team-01": "pull"})
        denied["permissions"][1]["access"][0]["effect"] = "deny"
        self.harbor.add_robot("team-00", "expired", "Secret-1", expires=days_ago(1))
        self.harbor.add_robot("team-00", "stray", "Secret-1")["permissions"][0]["namespace"] = "team-01"
        self.plan()
        self.apply("access")
        for user, project, allowed in [
            ("all", "team-00", "pull push delete"),
            ("all", "team-65", "pull push"),
            ("all", "team-66", ""),
            ("denied", "team-00", "pull"),
            ("denied", "team-01", ""),
            ("denied", "team-65", "pull"),
            ("team-00+expired", "team-00", ""),
        ]:
            self.assertEqual(self.can(f"bot_{user}", "Secret-1", f"{project}/app"), allowed, (user, project))
        self.assertEqual(set(self.get("robots")), {"all", "denied", "team-00+expired"})
        self.assertIn("bot_all", self.noted("cannot delete"))

    def test_a_maintainer_cannot_change_the_gate(self):
        self.harbor.add_project("shop", prevent_vul="true", severity="high")
        self.harbor.add_user("bob", "Password-1")
        self.harbor.add_member("shop", "bob", "maintainer")
        self.plan()
        self.apply("access", "rules")
        self.assertEqual(self.can("bob", "Password-1", "shop/web"), "pull push delete")
        self.node.run("login", f"http://{self.node.admin}", "--username=bob", "--password-stdin", stdin="Password-1", user="bob")
        document = json.dumps({"kind": "Project", "name": "shop", "only": "rules"})
        self.node.run("apply", "-f", "-", stdin=document, user="bob", status=7)
        self.assertIn("vulnerabilities", self.get("projects")["shop"]["policy"])

    def test_members_from_a_directory_keep_their_identity(self):
        self.harbor.add_project("shop")
        alice = self.harbor.add_user("Alice", "placeholder")
        self.harbor.add_member("shop", "Alice", "developer")
        for label, name in [("admins", "cn=Devs,ou=a"), ("one", "cn=ops,ou=a"), ("two", "cn=ops,ou=b"), ("odd", "cn=a\\,b,ou=a")]:
            self.harbor.add_group(label, LDAP_GROUP, ldap_group_dn=name)
            self.harbor.add_member("shop", label, "guest", group=True)
        self.harbor.add_group("old", LDAP_GROUP, ldap_group_dn="cn=old,ou=a")
        self.harbor.add_member("shop", "old", "guest", group=True)
        self.harbor.filtered_groups.add("cn=old,ou=a")
        self.harbor.add_group("sso", OIDC_GROUP)
        self.harbor.add_member("shop", "sso", "guest", group=True)
        details = json_response({**alice, "oidc_user_meta": {"subiss": "4711https://login.example.com"}})
        self.harbor.faults.replace(f"/users/{alice['user_id']}$", details)
        oidc = {"auth_mode": "oidc_auth", "oidc_endpoint": "https://login.example.com", "oidc_user_claim": "email"}
        for number, (configuration, expected) in enumerate([
            ({"auth_mode": "ldap_auth"}, {"ldap:alice"}),
            ({"ldap_group_search_filter": "(!(cn=old))"}, {"ldap:alice", "group ldap:devs"}),
            (oidc, {"oidc:4711", "group oidc:sso"}),
            ({"oidc_auto_onboard": True}, {"oidc:4711", "group oidc:sso"}),
            ({"oidc_group_filter": "^harbor-"}, {"oidc:4711"}),
            ({"auth_mode": "http_auth"}, set()),
        ]):
            self.harbor.configuration.update(configuration)
            self.plan(f"plan-{number}")
            self.apply("access")
            self.assertEqual(set(self.members("shop")), {"admin", *expected})
            self.assertEqual(set(self.get("users")), {"admin"})

        self.harbor.configuration.update(auth_mode="ldap_auth", ldap_scope=1, ldap_group_search_scope=2)
        self.plan("one-level")
        self.assertEqual(self.noted("whole subtree"), "Harbor's ldap_scope: OneLevel")

        self.harbor.configuration.update(oidc)
        by_name = "oidc: {issuer: 'https://127.0.0.1:9', clientid: registry, usernameclaim: preferred_username}, "
        self.node = Node(self.stack, base=SETTINGS.replace("htpasswd: {", by_name + "htpasswd: {"))
        self.plan(status=8)
        self.assertIn("usernameclaim is preferred_username", self.noted("would refuse"))

    def test_an_export_from_before_a_rotation_is_refused(self):
        self.harbor.add_project("shop")
        robot = self.harbor.add_robot("shop", "ci", "Withdrawn-secret-1")
        (self.node.directory / "old.csv").write_text(self.harbor.export_hashes())
        robot["update_time"] = timestamp(days_ago(-1))
        copied = days_ago(-2).timestamp()
        os.utime(self.node.directory / "old.csv", (copied, copied))
        refused = self.run_import("--plan", "plan", "--hashes", "old.csv", status=3)
        self.assertIn("robot$shop+ci; export them again", refused.stderr)

        (self.node.directory / "undated.csv").write_text(re.sub(r"(?m)^time,.*\n", "", self.harbor.export_hashes()))
        self.run_import("--plan", "plan", "--hashes", "undated.csv", status=3)
        robot["update_time"] = timestamp(days_ago(1))
        self.assertIn("no `time` row", self.run_import("--plan", "plan", "--hashes", "undated.csv", "--output=json").stdout)

    def test_switching_on_retention_keeps_the_edits_of_the_rules(self):
        for name in ("shop", "plain"):
            self.harbor.add_project(name, quota=1 << 20)
            self.harbor.set_retention(name, [retain("latestPushedK", 5)])
        self.harbor.add_immutability("shop", "!dev/**")
        self.plan()
        self.assertEqual(self.noted("uncomment"), "project plain\nproject shop")
        path = self.directory / "rules/projects.yaml"
        edited = path.read_text().replace("shop/**", "shop/prod/**", 1)
        path.write_text(edited)
        self.apply("access", "rules", "retention")
        projects = self.get("projects")
        path.write_text(re.sub(r"(?m)^# ", "", edited))
        self.apply("rules")
        self.assertEqual(self.get("projects"), projects)
        self.assertEqual([it["policy"]["retention"][0]["keep"]["last"] for it in projects.values()], [5, 5])
        self.assertEqual(projects["shop"]["policy"]["immutability"][0]["repositories"], ["shop/prod/**"])

    def test_retention_of_an_old_harbor_spares_charts_and_what_its_patterns_miss(self):
        self.harbor.version = "v2.7.4-1a2b3c4d"
        self.harbor.add_project("shop", quota=1024).charts["web"] = 1
        self.harbor.set_retention("shop", [retain("latestPushedK", 3)])
        self.harbor.add_project("odd")
        self.harbor.set_retention("odd", [retain("latestPushedK", 3, "{web,team/web}")])
        self.plan()
        self.assertIn("shop/charts/**", (self.directory / "retention/shop.yaml").read_text())
        self.assertFalse((self.directory / "retention/odd.yaml").exists())
        self.assertEqual(self.noted("untagged images will fill"), "project shop")

    def test_content_trust_of_an_old_harbor_is_notary(self):
        self.harbor.version = "v2.5.0-1a2b3c4d"
        self.harbor.add_project("signed", enable_content_trust="true")
        self.plan()
        self.assertEqual(self.noted("Docker Content Trust"), "project signed: Notary v1")

    def test_immutability_and_the_gate_protect_at_least_as_much(self):
        self.harbor.add_project("shop")
        self.harbor.add_immutability("shop", "{web,sdk/**}", "v[0-9]*")
        self.harbor.add_immutability("shop", "base", "!{latest,dev-*}")
        self.harbor.add_immutability("shop", "!web", "stable")
        self.harbor.add_immutability("shop", "odd", "[^x]")
        self.harbor.add_immutability("shop", disabled=True)
        self.harbor.add_project("signed", enable_content_trust_cosign="true")
        gate = {"prevent_vul": "true", "severity": "high"}
        for name in ("system", "own", "expired"):
            self.harbor.add_project(name, **gate)
        self.harbor.add_project("strict", prevent_vul="true", severity="none", reuse_sys_cve_allowlist="false")
        self.harbor.add_project("open", prevent_vul="false", severity="low")
        self.harbor.allow_cves(["CVE-2020-1", " CVE-2020-2", ""])
        self.harbor.allow_cves(["CVE-2020-3"], "own", expires=days_ago(-2))
        self.harbor.allow_cves(["CVE-2020-4"], "expired", expires=days_ago(1))
        self.plan()
        self.apply("access", "rules")

        immutable = ["web:v1", "sdk/go/client:v2.0", "base:12", "api:stable", "web:stable", "odd:y"]
        for name in [*immutable, "web:vx", "api:v1", "team/web:v1", "base:latest", "base:dev-1", "odd:x", "odd:yy"]:
            self.assertEqual(self.push(f"shop/{name}"), 201)
            self.assertEqual(self.push(f"shop/{name}", artifacts.image("other")) != 201, name in immutable, name)
        self.assertEqual(len(self.noted("selector without an equivalent").splitlines()), 1)

        def rule(project):
            found = self.get("projects")[project].get("policy", {}).get("vulnerabilities", [{}])[0]
            return found.get("deny"), [(it["id"], it["until"][:10]) for it in found.get("allow", [])]

        self.assertEqual(rule("system"), ("high", [("CVE-2020-1", "9999-12-31")]))
        self.assertEqual(rule("own"), ("high", [("CVE-2020-3", str(days_ago(-2).date()))]))
        self.assertEqual([rule(it) for it in ("expired", "strict", "open")], [("high", []), ("unknown", []), (None, [])])

        self.assertEqual(self.push("signed/app:1"), 201)
        self.assertEqual(self.node.ask("GET", "/v2/signed/app/manifests/1", ["*/*"], basic("admin", ADMIN_PASSWORD))[0], 403)
        self.assertEqual(self.noted("DENY EVERY PULL"), "project signed: cosign")
        subprocess.run("openssl ecparam -genkey -name prime256v1 | openssl pkey -pubout > keys/signed.pub", shell=True, check=True, cwd=self.directory)
        self.assertIn("Project signed updated", self.apply("rules"))

    def test_retention_is_off_and_would_remove_no_more_than_harbor(self):
        newest = retain("latestPushedK", 1)
        every_old = {"app:v1", "app:pr-1", "app:pr-2", "team/app:v1", "team/app:pr-1", "team/app:pr-2"}
        cases = {
            "newest": ([newest], every_old),
            "always": ([newest, retain("always", tags="{v*,pr-1}")], {"app:pr-2", "team/app:pr-2"}),
            "one-level": ([retain("latestPushedK", 1, "*", "pr-*")], {"app:pr-1"}),
            "excluded": ([retain("latestPushedK", 1, "!team/**", "pr-*")], {"app:pr-1"}),
            "pulled": ([newest, retain("latestPulledN", 1, "team/**")], {"app:v1", "app:pr-1", "app:pr-2"}),
            "but-pr": ([retain("always", tags="!pr-*"), retain("latestPushedK", 1, tags="pr-*")], {"app:pr-1", "team/app:pr-1"}),
            "but-v": ([newest, retain("latestPushedK", 2, tags="!v*")], {"app:v1", "app:pr-1", "team/app:v1", "team/app:pr-1"}),
            "class": ([retain("latestPushedK", 1, tags="[^v]r-*")], {"app:pr-1", "team/app:pr-1"}),
            "odd": ([newest, retain("always", repositories="[^a]*")], set()),
            "recent": ([newest, retain("nDaysSinceLastPush", 1, "app"), retain("nDaysSinceLastPull", 1, "team/*")], set()),
            "disabled": ([retain("latestPushedK", 3), retain("latestPushedK", 1, disabled=True)], {"app:v1", "team/app:v1"}),
            "zero": ([retain("latestPushedK", 0), retain("nothing")], None),
            "unknown": ([retain("latestActiveK", 1, untagged=True)], None),
        }
        for name, (rules, _) in cases.items():
            self.harbor.add_project(name)
            self.harbor.set_retention(name, rules, cron="" if name == "newest" else "0 0 0 * * *")
        self.harbor.add_project("borrowed", retention_id="1")
        self.plan()
        self.assertEqual(self.noted("policy of their own"), "project borrowed")
        self.apply("access", "rules")
        for name in cases:
            for repository in ("app", "team/app"):
                self.assertEqual(self.push(f"{name}/{repository}", artifacts.image("untagged")), 201)
                for tag in ("v1", "pr-1", "pr-2", "latest"):
                    self.assertEqual(self.push(f"{name}/{repository}:{tag}", artifacts.image(tag)), 201)
        # Harbor would keep this tag, because it keeps the image as v1.
        self.assertEqual(self.push("always/app:nightly", artifacts.image("v1")), 201)
        self.assertEqual(self.push("always/app:latest", artifacts.image("newest")), 201)

        def expired(*arguments):
            return {f"{it['repository']}:{it['tag']}" for it in self.node.json("retention", "preview", *arguments)["tags"]}

        self.assertEqual(expired(), set())
        everything = set()
        for name, (_, tags) in cases.items():
            preview = self.directory / f"preview/{name}.yaml"
            self.assertEqual(preview.exists(), tags is not None, name)
            if tags is not None:
                self.assertNotIn("untagged", preview.read_text())
                self.assertEqual(expired("--policy", preview), {f"{name}/{it}" for it in tags})
                everything |= {f"{name}/{it}" for it in tags}
        self.assertEqual(self.noted("only by hand"), "project newest")
        self.apply("retention")
        self.assertEqual(expired(), everything)

    def test_remotes_reach_only_what_was_imported(self):
        self.harbor.add_registry("site", "http://127.0.0.1:9")
        self.harbor.add_registry("hub", "https://hub.docker.com", "docker-hub")
        for name in ("shop", "sdk", "taken"):
            self.harbor.add_project(name)
        self.assertEqual(self.push("taken/app:1"), 201)
        self.harbor.add_project("one", proxy="site", quota=1024)
        self.harbor.add_project("two", proxy="site")
        self.harbor.add_immutability("one", "**", "**")
        self.harbor.set_retention("two", [retain("latestPushedK", 5)])
        self.harbor.add_project("filtered", proxy="hub", proxy_cache_filter_pattern="library/*")
        add = self.harbor.add_replication
        add("all", "", "site", tags="!{tmp,dev}-*", speed=10)
        add("moved", "", "site", "shop/**", dest_namespace="backup", dest_namespace_replace_count=1)
        add("hub", "hub", "", "library/{alpine,debian}", dest_namespace="sdk/base")
        add("library", "hub", "", "library/*", dest_namespace="sdk/all")
        add("flat", "", "site", "shop/**", dest_namespace="backup")
        add("into-taken", "site", "", "a/*", dest_namespace="taken")
        add("careful", "site", "", "shop/**", override=False)
        add("labeled", "", "site", filters=[{"type": "label", "value": ["approved"]}])
        add("off", "", "site", enabled=False)
        self.plan()
        self.assertIn("https://registry-1.docker.io", (self.directory / "rules/replication.yaml").read_text())
        self.apply("access", "rules")

        self.assertEqual({name: it["ttl"] for name, it in self.get("upstreams").items()}, {"one": "168h", "two": "0"})
        self.assertFalse({"quota", "policy"} & set(self.get("projects")["one"]))
        self.assertEqual(self.noted("_catalog"), "replication rule library")
        self.assertNotIn("filtered", self.get("projects"))
        keys = ("repositories", "exclude", "sourceprefix", "targetprefix")
        self.assertEqual(
            {name: [it.get(key) for key in keys] for name, it in self.get("replicationrules").items()},
            {
                "all": [["sdk/**", "shop/**"], {"tags": ["dev-*", "tmp-*"]}, None, None],
                "moved": [["shop/**"], None, "shop", "backup"],
                "hub": [["library/alpine", "library/debian"], None, "library", "sdk/base"],
                "library": [["library/*"], None, "library", "sdk/all"],
            },
        )
        self.assertEqual(len(self.noted("Write them by hand").splitlines()), 4)
        self.assertIn("replication rule off", self.noted("switched off in Harbor"))


class LaterPlans(PlanTest):
    def remove_robot(self, name):
        self.harbor.projects["shop"].robots.remove(self.harbor.robots.pop(f"shop+{name}").row)

    def robots(self, *names, secret="Secret-1"):
        return [self.can(f"robot$shop+{it}", secret, "shop/web") for it in names]

    def test_access_that_harbor_withdrew_ends_here(self):
        harbor = self.harbor
        harbor.add_project("shop")
        harbor.add_project("gone", public=True)
        harbor.add_project("reused", public=True)
        for name in ("stays", "left", "namesake"):
            harbor.add_user(name, "Password-1")
        harbor.add_member("gone", "stays", "guest")
        rows = {it: harbor.add_robot("shop", it, "Secret-1", "pull push") for it in ("same", "leaked", "narrow", "short", "redone")}
        rows["long"] = harbor.add_robot("shop", "long", "Secret-1", expires=days_ago(1))
        harbor.add_robot("gone", "ci", "Secret-1")
        self.plan()
        self.apply("access")
        self.assertEqual([self.robots("leaked", "long"), self.can("", "", "gone/app")], [["pull push", ""], "pull"])

        rows["short"]["expires_at"], rows["long"]["expires_at"] = int(days_ago(1).timestamp()), -1
        rows["narrow"]["permissions"][0]["access"] = [{"resource": "artifact", "action": "list"}]
        for name in ("leaked", "redone"):
            self.remove_robot(name)
        harbor.add_robot("shop", "redone", "Secret-2")
        for name in ("gone", "reused"):
            harbor.delete_project(name)
        harbor.add_project("reused")
        del harbor.robots["gone+ci"], harbor.users["left"]
        harbor.add_user("namesake", "Password-2")

        # Without hashes, no old secret may outlive Harbor's either.
        self.plan("bare", hashes=False)
        self.apply("access")
        self.assertEqual(self.robots("same", "leaked", "narrow", "short", "redone"), ["pull push", "", "", "", ""])
        self.assertEqual(self.noted("ones here are disabled"), "user namesake: it exists\nrobot robot$shop+redone: it exists")

        self.plan("last")
        self.apply("access")
        self.assertEqual(self.robots("same", "leaked", "narrow", "short", "redone", "long"), ["pull push", "", "", "", "", "pull"])
        self.assertEqual(self.robots("redone", secret="Secret-2"), ["pull"])
        self.assertEqual([self.can("", "", f"{it}/app") for it in ("gone", "reused")], ["", ""])
        self.assertEqual([self.can(*it, "gone/app") for it in (("stays", "Password-1"), ("robot$gone+ci", "Secret-1"))], ["pull", ""])
        self.assertEqual({name for name, it in self.get("users").items() if it.get("disabled")}, {"left", "namesake"})
        closed = "project gone,project reused,user left,user namesake,robot gone+ci,robot shop+leaked,robot shop+narrow"
        self.assertEqual(self.noted("access/ disables").splitlines(), closed.split(","))
        self.assertIn("0 created, 0 updated", self.apply("access"))

    def test_the_plan_of_another_harbor_changes_nothing_of_the_first(self):
        self.harbor.add_project("shop", public=True)
        self.harbor.add_system_robot("ci", "Secret-1", {"*": "pull push"})
        self.plan()
        self.apply("access")
        before = [self.get(it) for it in ("projects", "users", "robots")]

        self.harbor = self.stack.enter_context(Harbor())
        self.harbor.times["creation_time"] = self.harbor.users["admin"].row["creation_time"] = "2020-01-01T00:00:00.000Z"
        self.harbor.add_project("other")
        self.harbor.add_system_robot("ci", "Secret-2", {"*": "pull"})
        self.plan("second")
        self.apply("access")
        self.node.run("project", "delete", "other")
        self.assertEqual([self.get(it) for it in ("projects", "users", "robots")], before)
        self.assertEqual(self.can("robot$ci", "Secret-1", "shop/web"), "pull push")


class Errors(PlanTest):
    def refused(self, message, status, **login):
        self.assertIn(message, self.run_import("--plan", "plan", status=status, **login).stderr)
        self.assertFalse((self.node.directory / "plan").exists())

    def test_a_wrong_account_version_or_address_writes_nothing(self):
        self.harbor.add_project("shop", public=True)
        self.harbor.add_user("alice", "Alice-pass-1")
        self.harbor.add_system_robot("all", "Secret-1", {"*": "pull"})
        self.refused("refused the password of admin", 7, password="wrong")
        self.assertEqual(len(self.harbor.requests), 1)
        self.refused("alice is not a Harbor administrator", 7, user="alice", password="Alice-pass-1")
        self.refused("is not a Harbor administrator", 7, user="robot$all", password="Secret-1")
        for version, message in [("v2.4.3-1a2b", "v2.4.3-1a2b is not supported"), ("v3.0.0", "not supported"), ("v1.10.19", "no Harbor 2 API")]:
            self.harbor.version = version
            self.refused(message, 1)
        self.harbor.version = "v2.5.0"
        self.harbor.faults.outage(1, "/members", status=403)
        self.refused("403 Forbidden for projects/shop/members", 1)
        self.harbor.faults.outage()
        self.refused("Harbor is unavailable", 6)

        # A command line that is refused sends nothing.
        self.harbor.requests.clear()
        (self.node.directory / "hashes.csv").write_text("not an export\n")
        self.run_import("--plan", "plan", "--hashes", "hashes.csv", status=3)
        self.run_import("--plan", "plan", "--images", status=2)
        self.run_import(status=2)
        command = import_command(self.harbor, "--plan", "plan")
        command[2] = f"http://admin:hunter2@{self.harbor.address}"
        self.assertNotIn("hunter2", self.node.run(*command, stdin=ADMIN_PASSWORD, status=2).stderr)
        self.assertEqual(self.harbor.requests, [])
        self.assertIn("nothing was imported", self.node.run("import", "status").stdout)

    def test_shifting_pages_and_short_outages_lose_nothing(self):
        harbor = self.harbor
        for number in range(130):
            harbor.add_project(f"team-{number:03}")
        for number in range(130):
            harbor.add_user(f"user-{number:03}", "Password-1")
            harbor.add_member("team-129", f"user-{number:03}", "guest")
        triggers = [
            harbor.faults.before(r"/projects\?", lambda: harbor.delete_project("team-000"), skip=1),
            # Harbor cannot check the password for a moment, and lists only what is public.
            harbor.faults.replace(r"/projects\?", json_response([]), skip=3, times=1),
            harbor.faults.before("/team-001/members", lambda: harbor.delete_project("team-001")),
            harbor.faults.before("/team-129/members.*page=2", lambda: harbor.projects["team-129"].members.pop(1)),
            harbor.faults.before(r"/users\?", lambda: harbor.users["user-001"].row.update(deleted=True), skip=1),
            harbor.faults.outage(2, "/quotas"),
            harbor.faults.outage(1, "/registries", status=0),
        ]
        self.plan(hashes=False)
        self.assertTrue(all(it.fired for it in triggers))
        self.apply("access")
        self.assertEqual(set(self.get("projects")), {f"team-{it:03}" for it in range(2, 130)})
        self.assertEqual(set(self.members("team-129")), {"admin", *(f"user-{it:03}" for it in range(1, 130))})
        self.assertEqual(self.noted("deleted in Harbor while"), "project team-001")

    def test_a_private_ca_is_trusted_only_when_named(self):
        self.harbor.add_project("shop")
        credentials.tls_settings(self.node.directory)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.node.directory / "tls.crt", self.node.directory / "tls.key")
        self.harbor.serve_tls(context)
        self.refused("--harbor-ca", 1)
        self.assertEqual(self.harbor.requests, [])
        self.assertIn("wrote 1 project", self.run_import("--plan", "plan", "--harbor-ca", "tls.crt").stdout)
