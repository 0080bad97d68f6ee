"""A short-lived team: a local user and the projects under one new prefix, all outside the ledger."""

import functools
import json

import credentials
from credentials import basic
from failure import require, until
from servers import NOT_FOUND, UNREACHABLE
from world import CREATOR

ALLOWED, FORBIDDEN, UNKNOWN = (200,), (403,), (401, 429)


def robot_header(result):
    credential = json.loads(result.stdout)
    return basic(credential["username"], credential["secret"])


class Team:
    def __init__(self, world, rng, site):
        self.world, self.rng, self.site = world, rng, site
        self.name = f"team{len(world.history)}"
        # A hash that an earlier user of this name has replaced would be refused.
        entry = site.run("htpasswd", CREATOR, stdin=credentials.PASSWORD).stdout.strip()
        self.user = {"kind": "User", "name": CREATOR, "passwordhash": entry.partition(":")[2]}
        self.owner = {"user": CREATOR, "role": "owner"}
        self._projects, self._repositories = set(), set()
        # The administrator's commands would use a context that has their address.
        self._run = functools.partial(site.run, ROADSTEAD_CONTEXTS=str(world.directory / f"{self.name}-contexts.json"))

    def log_in(self):
        self.apply_as_administrator({**self.user, "disabled": False})
        url = f"http://{self.rng.choice(self.site.running()).admin}"
        login = ["login", url, "--username", CREATOR, "--password-stdin", "--name", CREATOR]
        until(
            f"{CREATOR} logs in to {url}",
            lambda: not self._run(*login, stdin=credentials.PASSWORD, allow=(1, UNREACHABLE)).returncode,
        )

    def run(self, *arguments, allow=(), stdin=""):
        """Runs a command as the user, and repeats it while the site is unavailable."""

        def attempt():
            result = self._run(*arguments, "--context", CREATOR, allow=(UNREACHABLE, *allow), stdin=stdin)
            return result.returncode != UNREACHABLE and result

        return until(f"{self.site.name} answers {CREATOR}", attempt)

    def project(self, suffix="", **fields):
        self._projects.add(self.name + suffix)
        return {"kind": "Project", "name": self.name + suffix, "members": [self.owner], **fields}

    def file(self, *documents):
        path = self.world.directory / "team.json"
        path.write_text(json.dumps(documents))
        return path

    def apply(self, *documents):
        self.run("apply", "-f", self.file(*documents))

    def apply_as_administrator(self, *documents):
        self.site.admin("apply", "-f", self.file(*documents))

    def robot(self, verb, *arguments):
        """Creates or rotates the project's robot, and returns its Authorization header."""
        grant = ["--grant", f"{self.name}/**:pull"] if verb == "create" else []
        return robot_header(self.run("robot", verb, f"{self.name}+ci", *grant, *arguments, "--output=json"))

    def repository(self, suffix: str) -> str:
        """The name of a repository that `remove` deletes."""
        self._repositories.add(self.name + suffix)
        return self.name + suffix

    def push(self, suffix, image=None, status=201, tag="v1"):
        """Pushes an image, and returns the path of its manifest."""
        client, repository = self.site.client, self.repository(suffix)
        image = image or self.world.ledger.images.image(self.rng)
        for blob in image.blobs:
            response = client.upload(repository, blob)
            require(response.ok, f"{self.site.name} refuses a blob in {repository}: {response}")
        response = client.put(repository, tag, image)
        require(response.status == status, f"{self.site.name} answers a push to {repository} with {response}")
        return f"/v2/{repository}/manifests/{tag}"

    def expect(self, who, header, path, statuses):
        """Asks each node in turn."""
        for _ in self.site.running():
            response = self.site.client.request("GET", path, headers={"Authorization": header})
            require(response.status in statuses, f"{self.site.name} answers {who} at {path} with {response}")

    def remove(self):
        """Leaves nothing that a later restore could bring back."""
        # The outer project goes first, because deleting a nested one could publish its images.
        for name in sorted(self._projects):
            self.site.admin("project", "delete", name, allow=(NOT_FOUND,))
        for name in sorted(self._repositories):
            self.site.admin("repository", "delete", name, "--purge", "--yes", allow=(NOT_FOUND,))
        self.site.admin("user", "delete", CREATOR, allow=(NOT_FOUND,))
        self.site.wait_for_archive()
