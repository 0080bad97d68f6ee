"""Accounts, names and outages of an Active Directory domain."""

import base64
import json
import re
import socket
import tempfile
import unittest
from http.cookies import SimpleCookie
from pathlib import Path
from urllib.parse import urlencode

import credentials
from domain import ADDRESS, BASE, HOST, PASSWORD, REALM, UNUSED_ADDRESS, Domain, dn
from kit.nodes import LOGGED_WITHIN, Node
from kit.waiting import until

OTHER_PASSWORD = "Other-pw-2"
PROBLEMS_FOUND = 8
# Values of accountExpires.
IN_2019 = 132000000000000000
IN_2234 = 200000000000000000
LDAP_PORT = 389
LDAPS_PORT = 636


class Visitor:
    """A client of the web UI that keeps cookies."""

    def __init__(self, node):
        self.node = node
        self.cookies = SimpleCookie()

    def request(self, method, path, **fields):
        cookies = "; ".join(f"{name}={cookie.value}" for name, cookie in self.cookies.items())
        sent = {"Cookie": cookies, "Content-Type": "application/x-www-form-urlencoded"}
        status, headers, body = self.node.ask(method, path, (), sent, urlencode(fields).encode())
        for header in headers.get_all("Set-Cookie", []):
            self.cookies.load(header)
        return status, body.decode()

    def submit(self, path, **fields):
        _, page = self.request("GET", "/ui/login")
        return self.request("POST", path, csrf=re.search('name="csrf" value="([^"]*)', page)[1], **fields)

    def create_token(self):
        return self.submit("/ui/tokens", description="laptop", lifetime=3600)


class SignIn(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        cls.directory = Path(directory.name)
        cls.domain = Domain(cls.directory / "domain", cls.addClassCleanup)
        for name in ("registry", "alice"):
            cls.domain.add_user(name)

    def start(self, local_user="root", **overrides):
        home = Path(tempfile.mkdtemp(dir=self.directory))
        (home / "htpasswd").write_text(f"{local_user}:{credentials.HASH}\n")
        ldap = {
            "url": f"ldaps://{HOST}",
            "ca": str(self.domain.certificate),
            "binddn": dn("registry"),
            "bindpassword": PASSWORD,
            "userbasedn": BASE,
            "usernameattribute": "sAMAccountName",
            "groupbasedn": BASE,
            "groupfilter": "(member:1.2.840.113556.1.4.1941:={dn})",
            "cachettl": "0s",
            **overrides,
        }
        auth = {"ldap": ldap, "htpasswd": {"realm": "test", "path": str(home / "htpasswd")}}
        access = {"rules": [{"repositories": ["**"], "actions": ["push"], "groups": ["ldap:Domain Users"]}]}
        self.node = Node(home, f"auth: {json.dumps(auth)}\naccess: {json.dumps(access)}\n").start(self.addCleanup)

    def push_status(self, name, password=PASSWORD):
        headers = {"Authorization": credentials.basic(name, password)}
        return self.node.ask("POST", "/v2/team/app/blobs/uploads/", (), headers, b"")[0]

    def identity(self, name, password=PASSWORD):
        status, _, body = self.node.ask("GET", "/v2/token", (), {"Authorization": credentials.basic(name, password)})
        self.assertEqual(status, 200, f"{name}: {self.node.output()}")
        claims = json.loads(body)["token"].split(".")[1]
        return json.loads(base64.urlsafe_b64decode(claims + "=="))["sub"]

    def wait_for_log(self, *words):
        def is_logged():
            return any(all(word in line for word in words) for line in self.node.output().splitlines())

        until(f"the log has {words}", is_logged, LOGGED_WITHIN)

    def assert_ends_all_access(self, name, attribute, harmless, ending):
        self.domain.add_user(name)
        self.domain.set(name, attribute, harmless)
        self.start()
        visitor = Visitor(self.node)
        self.assertEqual(visitor.submit("/ui/login", username=name, password=PASSWORD)[0], 303)
        token = re.search('data-copy="([^"]*)', visitor.create_token()[1])[1]
        self.assertEqual([self.push_status(name), self.push_status(name, token)], [202, 202])
        self.domain.set(name, attribute, ending)
        self.assertEqual([self.push_status(name), self.push_status(name, token)], [401, 401])
        self.assertEqual(visitor.request("GET", "/ui/tokens")[0], 303)
        self.assertEqual(visitor.create_token()[0], 303)
        self.wait_for_log(dn(name), attribute)

    def test_an_expired_account_loses_its_password_token_and_session(self):
        self.assert_ends_all_access("contractor", "accountExpires", IN_2234, IN_2019)

    def test_a_disabled_account_loses_its_password_token_and_session(self):
        self.assert_ends_all_access("leaver", "userAccountControl", 512, 514)

    def test_a_refused_service_account_raises_a_condition_until_a_login_succeeds(self):
        self.domain.add_user("service")
        self.start(binddn=dn("service"))
        until("doctor passes", lambda: self.node.run("doctor", "--strict"), ignoring=(AssertionError,))
        for name in ("alice", "stranger"):
            for guess in range(4):
                self.assertEqual(self.push_status(name, f"guess-{guess}"), 401)
            self.node.run("doctor", "--strict")

        self.domain.set("service", "pwdLastSet", 0)
        self.assertEqual(self.push_status("alice"), 503)
        (condition,) = self.node.json("doctor", "--strict", status=PROBLEMS_FOUND)["conditions"]
        self.assertEqual(condition["name"], "dependency_failing")
        self.assertIn("its password must be changed (data 773)", condition["cause"])
        self.assertEqual(self.node.get("/readyz")[0], 200)

        self.domain.set("service", "pwdLastSet", -1)
        self.assertEqual(self.push_status("alice"), 202)
        self.node.run("doctor", "--strict")

    def assert_serves_despite(self, address, url):
        """The kernel accepts connections to `address`, and nothing responds."""
        self.start(url=url)
        with socket.create_server(address) as silent:
            self.assertEqual(self.push_status("alice"), 202)
            # This raises an exception unless the node has tried the silent server.
            silent.setblocking(False)
            silent.accept()[0].close()

    def test_one_of_two_addresses_is_silent(self):
        for scheme, port in (("ldaps", LDAPS_PORT), ("ldap", LDAP_PORT)):
            self.assert_serves_despite((UNUSED_ADDRESS, port), f"{scheme}://{HOST}")

    def test_one_of_two_addresses_drops_packets(self):
        address = (UNUSED_ADDRESS, LDAPS_PORT)
        self.start()
        # The kernel ignores further connection attempts while the backlog is full.
        with socket.create_server(address, backlog=0), socket.create_connection(address):
            self.assertEqual(self.push_status("alice"), 202)

    def test_the_first_urls_are_closed_and_silent(self):
        self.assert_serves_despite((ADDRESS, 2636), [f"ldaps://{HOST}:1636", f"ldaps://{HOST}:2636", f"ldap://{HOST}"])

    def test_every_form_of_a_name_has_one_identity(self):
        self.start()
        for name in (f"alice@{REALM}", "CORP\\alice", "corp\\ALICE", "alice"):
            self.assertEqual(self.identity(name), "ldap:alice")
            self.assertEqual(self.push_status(name), 202)
        for name in ("alice@other.example.test", "OTHER\\alice", "*\\alice"):
            self.assertEqual(self.push_status(name), 401, name)

    def test_every_form_of_a_name_shares_the_guessing_limit(self):
        for alias in (f"alice@{REALM}", "CORP\\alice"):
            self.start()
            self.assertEqual(self.push_status("alice"), 202)
            # Neither form alone reaches the limit of five.
            statuses = {self.push_status(name, f"guess-{guess}") for guess, name in enumerate(["alice", alias] * 4)}
            self.assertEqual(statuses, {401, 429}, alias)

    def test_a_principal_name_may_start_with_another_account_name(self):
        self.domain.add_user("bob", principal="bob.smith@mail.example.test")
        self.domain.add_user("robert", principal="bob@mail.example.test", password=OTHER_PASSWORD)
        self.start()
        self.assertEqual(self.identity("CORP\\bob"), "ldap:bob")
        self.assertEqual(self.identity("bob@mail.example.test", OTHER_PASSWORD), "ldap:robert")
        self.assertEqual(self.push_status("bob@mail.example.test"), 401)
        self.assertEqual(self.push_status("CORP\\bob", OTHER_PASSWORD), 401)

    def test_a_local_user_of_the_same_name_stays_separate(self):
        self.start(local_user="alice")
        for alias in (f"alice@{REALM}", "CORP\\alice"):
            self.assertEqual(self.identity(alias), "ldap:alice")
            self.assertEqual(self.push_status(alias, credentials.PASSWORD), 401)
        self.assertEqual(self.identity("alice", credentials.PASSWORD), "alice")
        self.assertEqual(self.push_status("alice"), 401)

    def test_the_log_says_why_a_bind_was_refused(self):
        self.domain.add_user("newcomer")
        self.domain.set("newcomer", "pwdLastSet", 0)
        self.start()
        for password, reason in (("wrong", "the password is wrong"), (PASSWORD, "its password must be changed")):
            self.assertEqual(self.push_status("newcomer", password), 401)
            self.wait_for_log("LDAP bind refused", dn("newcomer"), reason)

    def test_a_certificate_without_subject_alt_name_gets_a_remedy(self):
        for scheme in ("ldaps", "ldap"):
            self.start(url=f"{scheme}://{HOST}", ca=str(self.domain.ca))
            self.assertEqual(self.push_status("alice"), 503)
            self.wait_for_log("has no subjectAltName", "set `ca` to that certificate")
