"""The mock follows Harbor's OpenAPI description, and has the behavior that an importer must cope with."""

from __future__ import annotations

import contextlib
import csv
import http.client
import json
import unittest
from typing import Any

import artifacts
import rest_api
from case import basic
from content import INDEX, MANIFEST
from faults import DROP
from mock_harbor import Harbor
from openapi import DESCRIPTION, violations
from pull_api import REPLICATION_AGENT
from rest_api import PREFIX
from seed import PASSWORDS, ROBOT_SECRETS, seed_many, seed_site
from state import ADMIN, ADMIN_PASSWORD

WEB = "/projects/shop/repositories/web/artifacts"
CLI = "/projects/shop/repositories/team%252Ftools%252Fcli/artifacts"
DETAILS = "with_accessory=true&with_label=true&with_scan_overview=true&page_size=100"
ANONYMOUS = {"Authorization": ""}
WRONG_PASSWORD = basic(ADMIN, "wrong")


class MockTest(unittest.TestCase):
    def setUp(self) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.harbor = stack.enter_context(Harbor())
        seed_site(self.harbor)
        self.connection = http.client.HTTPConnection(self.harbor.address, timeout=60)
        stack.callback(self.connection.close)

    def start(self, path: str, headers: dict[str, str] | None = None, method: str = "GET") -> http.client.HTTPResponse:
        headers = {"Accept": f"{MANIFEST}, {INDEX}", **basic(ADMIN, ADMIN_PASSWORD), **(headers or {})}
        path = path if path.startswith(("/v2", "/service")) else PREFIX + path
        self.connection.request(method, path, headers={name: value for name, value in headers.items() if value})
        return self.connection.getresponse()

    def send(self, path: str, headers: dict[str, str] | None = None, method: str = "GET") -> http.client.HTTPResponse:
        response = self.start(path, headers, method)
        response.read()
        return response

    def get(self, path: str, headers: dict[str, str] | None = None) -> Any:
        response = self.start(path, headers)
        self.assertEqual(response.status, 200, path)
        return json.load(response)

    def column(self, path: str, key: str = "name", headers: dict[str, str] | None = None) -> list[Any]:
        return [row[key] for row in self.get(path, headers)]


class Description(MockTest):
    def targets(self, template: str) -> list[str]:
        """Returns the requests that reach every seeded object through this route."""
        projects, repositories = self.harbor.projects.values(), self.harbor.repositories()
        if template == "/labels":
            return ["/labels?scope=g&"]
        if template == "/ldap/groups/search":
            return [f"{template}?groupdn=cn%3Ddevs&"]
        if template == "/robots":
            return ["/robots?", *(f"/robots?q=Level%3Dproject,ProjectID%3D{it.id}&" for it in projects)]
        values = [{"project_name": it.name, "project_name_or_id": it.name} for it in projects]
        if "{id}" in template:
            values = [{"id": it} for it in self.harbor.retentions]
        if "{user_id}" in template:
            values = [{"user_id": it.row["user_id"]} for it in self.harbor.users.values() if not it.row["deleted"]]
        if "{repository_name}" in template:
            names = [(*it.name.split("/", 1), digest) for it in repositories for digest in it.artifacts]
            values = [
                {"project_name": p, "repository_name": r.replace("/", "%252F"), "reference": d} for p, r, d in names
            ]
        return sorted({template.format(**it) + "?" for it in values})

    def test_every_route_matches_the_description(self) -> None:
        self.harbor.projects["shop"].preheat_policies.append({"id": 1, "name": "warm", "enabled": True})
        self.harbor.artifact("shop/web:v1.0").labels.append(self.harbor.add_label("tested", "shop"))
        self.assertEqual(set(rest_api.ROUTES), set(DESCRIPTION["paths"]))
        for template, described in DESCRIPTION["paths"].items():
            with self.subTest(template):
                bodies = []
                for target in self.targets(template):
                    response = self.start(target + DETAILS)
                    bodies.append(json.load(response))
                    self.assertEqual(response.status, 200, target)
                    self.assertEqual(list(violations(bodies[-1], described["schema"])), [], target)
                    self.assertEqual("X-Total-Count" in response.headers, "X-Total-Count" in described["headers"])
                self.assertTrue(any(bodies), "the site has nothing to check")

    def test_errors_match_the_description(self) -> None:
        for path, status in {"/projects/missing": 404, "/projects?page_size=101": 422, "/projects?q=name": 400}.items():
            response = self.start(path)
            self.assertEqual(list(violations(json.load(response), {"$ref": "Errors"})), [])
            self.assertEqual(response.status, status)

    def test_the_check_finds_wrong_fields(self) -> None:
        found = violations({"id": "1", "tag": "v1", "push_time": "yesterday"}, {"$ref": "Tag"})
        self.assertEqual([it.split()[0] for it in found], ["$.immutable", "$.id", "$.tag", "$.push_time"])


class Listings(MockTest):
    def test_pages_have_ten_rows_and_links(self) -> None:
        self.assertEqual([len(self.get(f"{CLI}?page={number}")) for number in (1, 2, 3)], [10, 2, 0])
        headers = self.send(f"{CLI}?page=2&page_size=5").headers
        links = [f'<{PREFIX}{CLI}?page={page}&page_size=5>; rel="{rel}"' for page, rel in ((1, "prev"), (3, "next"))]
        self.assertEqual((headers["X-Total-Count"], headers["Link"]), ("12", " , ".join(links)))

    def test_an_unknown_sort_key_is_ignored(self) -> None:
        self.assertEqual(self.column("/projects?sort=id"), sorted(self.harbor.projects))
        self.assertEqual(self.column("/projects?sort=project_id"), list(self.harbor.projects))

    def test_a_push_shifts_the_pages_unless_they_are_sorted_by_id(self) -> None:
        for order, repeated in (("", 1), ("&sort=id", 0)):
            self.harbor.faults.before("page=2", lambda: self.harbor.push("shop/team/tools/cli"))
            first, second = (self.column(f"{CLI}?page={number}{order}", "digest") for number in (1, 2))
            self.assertEqual(len(set(first) & set(second)), repeated)

    def test_slashes_must_be_encoded_twice(self) -> None:
        self.assertEqual(self.send(CLI.replace("%252F", "%2F")).status, 404)

    def test_accessories_and_platforms_are_hidden(self) -> None:
        signed, index, untagged = self.get(f"{WEB}?sort=id&with_accessory=true")
        self.assertEqual([it["type"] for it in signed["accessories"] + index["accessories"]], ["signature.cosign"] * 2)
        self.assertEqual((len(index["references"]), untagged["tags"]), (2, None))
        self.assertEqual(len(self.get(f"{WEB}?q=base%3D*")), 5)

    def test_descriptions_are_escaped(self) -> None:
        self.harbor.repository("shop/web").description = "> It's <b>"
        self.assertEqual(self.get("/projects/shop/repositories/web")["description"], "&gt; It&#39;s &lt;b&gt;")

    def test_deleting_an_index_deletes_its_parts(self) -> None:
        self.harbor.delete(f"shop/web@{self.harbor.artifact('shop/web:v2.0').manifest.digest}")
        self.assertEqual(len(self.harbor.repository("shop/web").artifacts), 3)

    def test_project_robots_need_a_query(self) -> None:
        self.assertEqual(self.column("/robots"), ["robot$auditor", "robot$builder", "robot$puller"])
        self.assertEqual(self.column("/robots?q=Level%3Dproject,ProjectID%3D3"), ["robot$platform+janitor"])

    def test_a_numeric_project_name_needs_a_header(self) -> None:
        self.harbor.add_project("2")
        self.assertEqual(self.get("/projects/2")["name"], "shop")
        self.assertEqual(self.get("/projects/2", {"X-Is-Resource-Name": "true"})["name"], "2")

    def test_a_large_site_is_listed_completely(self) -> None:
        seed_many(self.harbor, projects=250, images=500)
        names = [name for page in (1, 2, 3) for name in self.column(f"/projects?page_size=100&page={page}")]
        self.assertEqual(names, sorted(self.harbor.projects))


class Accounts(MockTest):
    def test_a_wrong_password_is_anonymous(self) -> None:
        self.assertEqual(self.column("/projects", headers=WRONG_PASSWORD), ["dockerhub", "library", "platform"])
        self.assertNotIn("harbor_version", self.get("/systeminfo", WRONG_PASSWORD))
        self.assertEqual(self.send("/users/current", WRONG_PASSWORD).status, 401)

    def test_a_member_sees_part_of_the_site(self) -> None:
        alice = basic("alice", PASSWORDS["alice"])
        self.assertEqual(self.column("/projects", headers=alice), ["dockerhub", "library", "platform", "shop"])
        for path in ("/configurations", "/users", "/robots", "/projects/payments/repositories"):
            self.assertEqual(self.send(path, alice).status, 403, path)

    def test_admin_and_deleted_users_are_not_listed(self) -> None:
        self.assertEqual(self.column("/users", "username"), sorted(set(PASSWORDS) - {"gone"}))

    def test_a_disabled_robot_cannot_log_in(self) -> None:
        for name, status in (("robot$shop+ci", 200), ("robot$shop+old", 401)):
            self.assertEqual(self.send("/v2/", basic(name, ROBOT_SECRETS[name])).status, status)

    def test_the_export_has_robots_without_the_prefix(self) -> None:
        rows = list(csv.DictReader(self.harbor.export_hashes().splitlines()))
        self.assertEqual(["robot$" + it["name"] for it in rows if it["kind"] == "robot"], list(ROBOT_SECRETS))


class Pulls(MockTest):
    def test_a_token_is_limited_to_its_scope(self) -> None:
        path = "/v2/shop/web/manifests/v1.0"
        self.assertIn('scope="repository:shop/web:pull"', self.send(path, ANONYMOUS).headers["Www-Authenticate"])
        token = self.get("/service/token?service=harbor-registry&scope=repository:shop/web:pull")["token"]
        bearer = {"Authorization": f"Bearer {token}"}
        self.assertEqual([self.send(it, bearer).status for it in (path, "/v2/payments/api/tags/list")], [200, 401])
        self.harbor.expire_tokens()
        self.assertEqual(self.send(path, bearer).headers["Www-Authenticate"], 'Basic realm="harbor"')

    def test_only_a_get_by_another_client_is_a_pull(self) -> None:
        before, path = self.harbor.pull_times(), "/v2/shop/web/manifests/v1.0"
        self.send(path, method="HEAD")
        self.send(path, {"User-Agent": REPLICATION_AGENT})
        self.assertEqual(self.harbor.pull_times(), before)
        self.send(path, {"User-Agent": f"{REPLICATION_AGENT}/1"})
        self.assertGreater(self.harbor.pull_times()["shop/web:v1.0"], before["shop/web:v1.0"])

    def test_the_gate_refuses_get_and_head(self) -> None:
        signed = self.harbor.artifact("payments/api:signed").manifest
        sbom = self.harbor.attach("payments/api", signed)
        self.harbor.push("scanned/app:vulnerable", severity="Critical")
        passed = ["payments/api:signed", f"payments/api:{artifacts.signature_tag(signed)}", "scanned/app:clean"]
        refused = [
            "payments/api:unsigned",
            f"payments/api:{sbom.digest}",
            "scanned/app:unscanned",
            "scanned/app:vulnerable",
        ]
        for name in passed + refused:
            for method in ("GET", "HEAD"):
                response = self.send(
                    "/v2/" + name.replace(":", "/manifests/", 1), {"User-Agent": REPLICATION_AGENT}, method
                )
                self.assertEqual(response.status, 200 if name in passed else 412, name)

    def test_a_manifest_needs_an_accept_header(self) -> None:
        self.assertEqual(self.send("/v2/shop/web/manifests/v2.0", {"Accept": MANIFEST}).status, 404)

    def test_a_proxy_cache_lists_the_upstream_tags(self) -> None:
        self.assertEqual(self.get("/v2/dockerhub/library/nginx/tags/list")["tags"], ["1.25", "1.26", "1.27", "latest"])

    def test_referrers_include_tagged_signatures(self) -> None:
        image = self.harbor.artifact("shop/web:v1.0").manifest
        entries = self.get(f"/v2/shop/web/referrers/{image.digest}")["manifests"]
        self.assertEqual([it["digest"] for it in entries], [artifacts.tagged_signature(image).digest])


class Faults(MockTest):
    def test_an_outage_ends(self) -> None:
        self.harbor.faults.outage(2, "/projects", skip=1)
        self.assertEqual([self.send("/projects").status for _ in range(4)], [200, 503, 503, 200])
        self.harbor.faults.outage(1, status=DROP)
        self.assertRaises(ConnectionError, self.send, "/projects")

    def test_a_blob_stalls_and_resumes(self) -> None:
        image = self.harbor.artifact("shop/web:v1.0").manifest
        digest = image.layers[0]
        path, data = f"/v2/shop/web/blobs/{digest}", image.blobs[digest]
        stall = self.harbor.faults.stall(digest)
        response = self.start(path)
        stall.wait()
        stall.cut()
        with self.assertRaises(http.client.IncompleteRead) as caught:
            response.read()
        self.connection.close()
        self.harbor.faults.throttle(digest, 2000)
        received = caught.exception.partial
        self.assertEqual(received + self.start(path, {"Range": f"bytes={len(received)}-"}).read(), data)

    def test_version_1_has_no_such_api(self) -> None:
        self.harbor.version = "v1.10.19"
        self.assertEqual(self.send("/systeminfo").status, 404)

    def test_writes_are_refused_and_logged(self) -> None:
        self.assertEqual(self.send("/projects/shop", method="DELETE").status, 405)
        self.assertEqual([it.method for it in self.harbor.writes()], ["DELETE"])
