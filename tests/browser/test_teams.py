"""From an empty registry to a team that pushes, by keyboard."""

import contextlib

import receiver
from case import PageTest
from chromium import Chromium, until
from showcase import PASSWORD, STEPS, Showcase

DESCRIPTION = """\
# Checkout service

The **payment API**. See the [runbook](https://wiki.test/checkout) and ![the diagram](https://wiki.test/a.png).

## Run

    docker run --rm -p 8080:8080 registry.example.com/shop/checkout:1.2 --log-format json --listen :8080

| Variable | Default | Meaning |
|---|--:|---|
| `LOG_FORMAT` | json | The format of the log |

- Runs as a user without privileges
- <script>alert(1)</script> stays text

> Tags that start with `v` never change.
"""


class Teams(PageTest):
    @classmethod
    def setUpClass(cls):
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.site, cls.receiver = Showcase(stack), receiver.start(stack)
        cls.browser = Chromium(stack)

    def switch_to(self, user, page):
        self.submit("Sign out", "Sign in")
        self.sign_in(self.site.url, page, user)

    def test_from_an_empty_registry_to_a_team_that_pushes(self):
        self.create_accounts()
        self.create_project()
        self.add_members()
        self.add_webhooks()
        self.push_as_robot_and_developer()
        self.set_policy()
        self.describe_repository()
        self.look_back()

    def create_accounts(self):
        self.sign_in(self.site.url, "admin")
        self.submit("Users", "From a file")
        for name, description in (("olga", "Olga Ito, team lead"), ("dev", "Dev Patel")):
            self.fill(Name=name, Description=description, Password=PASSWORD)
            self.submit("Create user", description)
        self.check_layout("users")
        self.submit("Edit dev", "New password")
        self.check_layout("user-edit")
        self.submit("Groups", "No local groups")
        for name, members in (("leads", "olga"), ("shop-devs", "dev\nolga")):
            self.fill(Name=name, Members=members)
            self.submit("Create group", name)
        self.check_layout("groups")

    def create_project(self):
        self.switch_to("olga", "")
        self.submit("Projects", "No projects yet")
        self.check_layout("no-projects")
        self.fill(Name="shop", Description="The online shop and its pipelines")
        self.submit("Create project", "docker push")
        self.assertIn("of 64.00 MiB", self.browser.text())
        self.check_layout("project-empty")

    def add_members(self):
        self.submit("Members", "Add a member")
        self.fill(Type="G", Name="shop-devs", Role="G")
        self.submit("Add member", "was saved")
        self.fill(Type="G", Name="ldap:contractors", Role="G", Repositories="other/**")
        self.submit("Add member", "outside the project")
        self.expect_refusal(400)
        self.check_layout("members-error")
        self.fill(Repositories="shop/sdk/**")
        self.submit("Add member", "ldap:contractors")
        self.fill(**{"Role of shop-devs": "D"})
        self.submit("Save the role of shop-devs", "was saved")
        self.check_layout("members")

    def add_webhooks(self):
        self.submit("Webhooks", "No webhooks")
        for name, path in (("deploy", "/hooks/deploy"), ("notify", "/broken")):
            self.fill(Name=name, URL=self.receiver + path, Signing_secret="s3cret", Events="push")
            self.submit("Create webhook", name)
            self.assertNotIn(path, self.browser.text())
        self.submit("Send a test to deploy", "accepted the test event")
        self.assertNotIn("s3cret", self.browser.evaluate("document.body.innerHTML"))

    def push_as_robot_and_developer(self):
        self.submit("Robots", "No robot accounts")
        self.fill(Name="ci", Description="Release pipeline", Access="Pull and")
        self.submit("Create account", "Copy the secret now")
        self.check_layout("robot-secret")
        name, secret, _ = self.browser.evaluate("[...document.querySelectorAll('code')].map(e => e.innerText)")
        self.site.log_in(name, secret)
        for tag in ("1.0", "1.1", "1.2"):
            self.site.push(f"shop/checkout:{tag}", steps=STEPS[3:])
        self.site.log_in("dev", PASSWORD)
        self.site.push("shop/sdk/python:3", steps=STEPS)
        self.submit("Done", "shop+ci")
        self.assertNotIn(secret, self.browser.text())
        self.check_layout("project-robots")

    def set_policy(self):
        self.submit("Policy", "The whole policy")
        self.browser.tab_to("Policy", "textarea")
        self.browser.evaluate("document.activeElement.select()")
        self.fill(Policy='retention:\n- repositories: ["shop/**"]\n  keep: { last: 1 }')
        self.submit("Preview policy", "would remove 2 tags")
        self.assertIn("shop/checkout:1.1", self.browser.text())
        self.check_layout("policy-preview")
        self.submit("Save policy", "was saved")

    def describe_repository(self):
        self.browser.open(self.site.url + "p/shop")
        self.check_layout("project")
        self.submit("shop/checkout", "Project shop")
        self.submit("Description", "No description")
        self.submit("Write a description", "Markdown")
        self.fill(Description=DESCRIPTION)
        self.submit("Preview", "Not saved")
        self.check_layout("description-editor")
        self.submit("Save description", "Updated")
        self.assertIn("<script>alert(1)</script> stays text", self.browser.text())
        self.assertEqual(self.browser.evaluate("document.querySelectorAll('article img').length"), 0)
        self.check_layout("description")

    def look_back(self):
        def has_deliveries():
            self.browser.open(self.site.url + "p/shop?tab=webhooks")
            return "shop/sdk/python:3" in self.browser.text() and "Failing" in self.browser.text()

        until("the deliveries", has_deliveries)
        self.check_layout("webhooks")
        self.submit("Audit log", "robot+shop+ci")
        self.check_layout("project-audit")
        self.submit("Settings", "Only an administrator can change the quota")
        self.check_layout("project-settings")
        self.switch_to("dev", "projects")
        self.assertIn("Developer", self.browser.text())
        self.check_layout("projects")
        self.submit("shop", "shop/sdk/python")
        self.assertNotIn("Robots", self.browser.text())
        self.submit("Policy", "last: 1")
        self.check_layout("policy-read-only")
