"""Robots and users log in with the secrets that they had in Harbor."""

import contextlib
import json
import re
import shutil
import unittest
from urllib.parse import urlencode

import artifacts
from case import Node, basic
from hashes import derive

SECRET, SALT = "Harbor-secret-1", "Yb3kQ0mX9wZr5TnV2cLd8HsJ4fGp7AeU"
SCHEMES = {"sha1": "sha1:4096", "sha256": "sha256:4096", "pbkdf2_sha256": "sha256:600000"}
LOGIN = "robot$shop+ci"
SHOP = {"kind": "Project", "name": "shop"}


def hashed(name, version="sha256", secret=SECRET):
    """Each account has its own salt."""
    salt = re.sub(r"\W", "", name) + SALT
    return f"pbkdf2:{SCHEMES[version]}${salt}${derive(secret, salt, version)}"


def plain_robot(name="shop+ci", **fields):
    grants = [{"repository": "shop/**", "actions": ["pull", "push"]}]
    return {"kind": "Robot", "name": name, "grants": grants, **fields}


def robot(name="shop+ci", **fields):
    return plain_robot(name, **{"login": f"robot${name}", "secrethash": hashed(name), "expires": "never", **fields})


def user(name, version="sha256", **fields):
    return {"kind": "User", "name": name, "passwordhash": hashed(name, version), **fields}


class Credentials(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.node = Node(stack)

    def apply(self, *documents, status=0):
        (self.node.directory / "resources.json").write_text(json.dumps(documents))
        result = self.node.run("apply", "-f", "resources.json", status=None if status else 0)
        self.assertEqual(result.returncode != 0, status != 0, result.stdout)
        return result.stdout + result.stderr

    def refused(self, reason, *documents):
        self.assertIn(reason, self.apply(*documents, status=1))

    def status(self, name, secret=SECRET, path="/v2/"):
        return self.node.ask("GET", path, headers=basic(name, secret))[0]

    def token(self, name, secret=SECRET):
        challenge = self.node.ask("GET", "/v2/", headers={"Authorization": ""})[1]["WWW-Authenticate"]
        path = re.search(r'realm="http://[^/]+([^"]+)"', challenge)[1] + "?scope=repository:shop/web:pull,push"
        status, _, body = self.node.ask("GET", path, headers=basic(name, secret))
        self.assertEqual(status, 200, body)
        return {"Authorization": "Bearer " + json.loads(body)["token"]}

    def log_in(self, name, secret=SECRET):
        self.node.run("login", f"http://{self.node.admin}", "--username", name, "--password-stdin", stdin=secret)

    def listed(self, name="shop+ci"):
        return next(it for it in self.node.json("robot", "list")["robots"] if it["name"] == name)

    def test_robots_log_in_under_both_names_with_their_expiry_and_state(self):
        documents = (
            SHOP,
            robot(expires="2099-01-01T00:00:00Z"),
            robot("deploy", login="robot_deploy"),
            robot("shop+late", expires="2020-01-01T00:00:00Z"),
            robot("shop+off", disabled=True),
        )
        shown = self.apply(*documents)
        names = (LOGIN, "robot+shop+ci", "robot_deploy", "robot$deploy", "robot$shop+late", "robot$shop+off")
        self.assertEqual([self.status(it) for it in names], [200, 200, 200, 401, 401, 401])
        self.assertEqual([self.status(LOGIN, it) for it in ("wrong", hashed("shop+ci"))], [401, 401])
        token = self.token(LOGIN)
        self.assertEqual(self.node.push("shop/web:1", artifacts.image("web"), token), 201)
        self.assertEqual(self.status(LOGIN, path="/v2/other/web/tags/list"), 403)
        self.assertNotIn("updated", self.apply(*documents).replace("0 updated", ""))

        listed = self.listed()
        self.assertEqual((listed["login"], listed["is_imported"], listed["expires_at_unix_ms"]), (LOGIN, True, 4070908800000))
        for command in (["robot", "list"], ["get", "robots", "--output=json"], ["audit", "list"]):
            shown += (text := self.node.run(*command).stdout)
            self.assertIn(LOGIN, text)
        shown += self.node.get("/ui/admin/robots")[1].decode() + self.node.output()
        self.assertIn(f"Also logs in as {LOGIN}", shown)
        self.assertNotIn(SALT, shown)

        self.apply(plain_robot(disabled=True), plain_robot("shop+off", disabled=False))
        self.node.run("robot", "renew", "shop+late", "--expires=1h")
        self.assertIn("keeps its expiry", self.apply(documents[3]))
        self.assertEqual([self.status(it) for it in (LOGIN, *names[-2:])], [401, 200, 200])
        self.assertEqual(self.node.ask("GET", "/v2/shop/web/tags/list", headers=token)[0], 401)

    def test_the_expiry_follows_the_file_until_a_renewal(self):
        self.apply({**SHOP, "members": [{"user": "ann", "role": "owner"}]}, user("ann"), robot())
        token = self.token(LOGIN)
        self.assertIn("1 updated", self.apply(robot(expires="2020-01-01T00:00:00Z")))
        self.assertEqual((self.status(LOGIN), self.node.ask("GET", "/v2/shop/web/tags/list", headers=token)[0]), (401, 401))
        self.log_in("ann")
        self.refused("setting `login` or `secrethash`", robot())
        self.log_in("operator", "correct-horse")
        self.apply(robot(expires="2099-01-01T00:00:00Z"))
        self.assertEqual((self.status(LOGIN), self.listed()["expires_at_unix_ms"]), (200, 4070908800000))
        self.node.run("robot", "renew", "shop+ci", "--expires=1h")
        self.assertIn("was renewed here", self.apply(robot()))
        self.assertIn(self.listed()["expires_at_unix_ms"], range(1, 4070908800000))

    def test_a_file_does_not_bring_back_a_rotated_or_revoked_secret(self):
        self.apply(SHOP, plain_robot())
        self.assertIn("secret: imported", self.apply(robot()))
        second = self.node.json("robot", "rotate", "shop+ci", "--overlap=1h")["secret"]
        self.assertEqual([self.status(LOGIN, it) for it in (SECRET, second)], [200, 200])
        third = self.node.json("robot", "rotate", "shop+ci")["secret"]
        self.assertIn("the hash is ignored", self.apply(robot()))
        self.assertEqual([self.status(LOGIN, it) for it in (SECRET, second, third)], [401, 401, 200])
        self.assertFalse(self.listed()["is_imported"])

        changed = robot(secrethash=hashed("shop+ci", secret="Harbor-secret-2"))
        self.apply(changed)
        self.assertEqual([self.status(LOGIN, it) for it in (third, "Harbor-secret-2")], [401, 200])
        self.node.run("robot", "delete", "shop+ci")
        self.assertIn("has no secret yet", self.apply(changed))
        self.assertEqual(self.status(LOGIN, "Harbor-secret-2"), 401)
        self.node.run("robot", "delete", "shop+ci")
        self.apply({**changed, "version": 0})
        self.assertEqual(self.status(LOGIN, "Harbor-secret-2"), 200)

    def test_users_log_in_everywhere_and_a_file_does_not_undo_a_change(self):
        users = [user(name, version) for name, version in zip(("ann", "bob", "cy"), SCHEMES, strict=False)]
        self.apply(*users, user("off", disabled=True), {**SHOP, "members": [{"user": "cy", "role": "guest"}]})
        self.assertEqual([self.status(it) for it in ("ann", "bob", "cy", "off")], [200, 200, 200, 401])
        self.assertEqual(self.status("cy", "wrong"), 401)
        self.assertNotIn(SALT, self.node.run("get", "users", "--output=json").stdout + self.node.run("audit", "list").stdout)

        _, headers, page = self.node.ask("GET", "/ui/login", headers={"Authorization": ""})
        form = {"csrf": re.search(r'name="csrf" value="([^"]+)"', page.decode())[1], "username": "cy", "password": SECRET}
        headers = {"Authorization": "", "Cookie": headers["Set-Cookie"].partition(";")[0]}
        self.assertEqual(self.node.ask("POST", "/ui/login", headers=headers, body=urlencode(form).encode())[0], 303)

        self.apply({"kind": "User", "name": "ann", "password": "reset by an administrator"})
        self.node.run("user", "delete", "bob")
        self.assertEqual(self.apply(*users).count("the hash is ignored"), 2)
        self.assertEqual([self.status(it) for it in ("ann", "bob")], [401, 401])
        self.assertEqual(self.status("ann", "reset by an administrator"), 200)

        self.log_in("cy")
        self.node.run("user", "password", stdin=f"{SECRET}\nher own password\n")
        self.log_in("operator", "correct-horse")
        self.apply(*users)
        self.assertEqual([self.status("cy", it) for it in (SECRET, "her own password")], [401, 200])

    def test_only_an_administrator_assigns_login_names_and_each_has_one_account(self):
        self.apply({**SHOP, "members": [{"user": "ann", "role": "owner"}]}, user("ann"), robot(), robot("a", login="bot-a"))
        self.refused("robot shop+ci already logs in as", robot("b", login=LOGIN))
        self.refused("already logs in as", robot("b", login="same"), robot("c", login="same"))
        for name in ("ann", "operator"):
            self.refused("a user already logs in as", robot("b", login=name))
        self.refused("robot a already logs in as", user("bot-a"))
        self.apply(robot(login="bot-a"), robot("a", login=LOGIN))
        self.apply(robot(), robot("a", login=""))
        self.assertEqual([self.status(it) for it in (LOGIN, "bot-a", "robot+a")], [200, 401, 200])

        self.log_in("ann")
        for document in (
            plain_robot("shop+own", login="robot$other+ci"),
            plain_robot(login=""),
            robot(secrethash=hashed("other")),
        ):
            self.refused("setting `login` or `secrethash`", document)
        self.apply(plain_robot(description="Edited by the team"))
        self.apply(robot())
        self.assertEqual(self.status(LOGIN), 200)
        self.assertEqual(self.status(LOGIN, self.node.json("robot", "rotate", "shop+ci")["secret"]), 200)

    def test_invalid_fields_are_refused_and_guesses_are_slowed_down(self):
        for reason, document in (
            ("rounds", robot(secrethash=hashed("a").replace("4096", "999999999"))),
            ("rounds", user("ann", passwordhash=hashed("a")[:-1])),
            ("needs `expires`", plain_robot(secrethash=hashed("a"))),
            ("needs `secrethash`", plain_robot(expires="never")),
            ("never", robot(expires="tomorrow")),
            ("`login`", robot(login="robot+other")),
            ("`login`", robot(login="ldap:ann")),
        ):
            self.assertIn(reason, message := self.apply(SHOP, document, status=1))
            self.assertNotIn(SALT, message)
        self.apply(SHOP, robot())
        self.assertIn(429, (self.status(LOGIN, f"guess {it}") for it in range(30)))

    def test_a_restore_keeps_a_rotation_and_a_revocation(self):
        documents = (SHOP, robot(), robot("kept"), robot("revoked"), robot("off"), user("ann"))
        self.apply(*documents)
        self.node.run("cluster", "backup", "before.backup")
        self.apply(robot("later"), robot("off", disabled=True))
        rotated = self.node.json("robot", "rotate", "shop+ci")["secret"]
        for name in ("revoked", "later"):
            self.node.run("robot", "delete", name)
        self.node.run("user", "delete", "ann")
        self.assertEqual(self.node.stop(), [])
        shutil.rmtree(self.node.directory / "data/roadstead/metadata")
        self.node.run("cluster", "restore", "before.backup", "--take-over", "--config", "config.yml")
        self.node.start()

        self.assertEqual(self.status("robot$off"), 401)
        self.apply(*documents, robot("later"))
        names = (LOGIN, "robot$revoked", "robot$later", "ann", "robot$kept")
        self.assertEqual([self.status(it) for it in names], [401, 401, 401, 401, 200])
        self.assertEqual(self.status(LOGIN, rotated), 200)
