"""A test case with a sender and a receiver. All tests share them, and each has its own repositories."""

import atexit
import contextlib
import functools
import itertools
import json
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path

import content
import credentials
import programs
from kit.images import EMPTY, manifest_of
from sites import ADMIN, RUNTIME, Site
from stage import Stage

# Exit codes.
FAILED, USAGE, NOT_FOUND, REFUSED, INCOMPLETE = 1, 2, 5, 7, 8
CONTENTS, SIGNATURE = "roadstead-contents.json", "roadstead-contents.sig"
P256 = "-algorithm EC -pkeyopt ec_paramgen_curve:P-256"

shared = contextlib.ExitStack()
atexit.register(shared.close)
numbers = itertools.count(1)


@functools.cache
def shared_site(name: str) -> Site:
    directory = Path(shared.enter_context(tempfile.TemporaryDirectory(prefix="roadstead-bundles-")))
    return shared.enter_context(Site(directory / name))


@functools.cache
def tools() -> dict[str, str]:
    return programs.find({"cosign", "crane", "helm", "oras", "skopeo"}, print)


def slow(test):
    """Marks a test or a class that runs only with FULL=1, or if it is selected by name."""
    test.is_slow = True
    return test


def statuses(report: dict) -> dict[str, str]:
    return {image["name"]: image["status"] for image in report["images"]}


def reasons(report: dict) -> dict[str, str]:
    return {image["name"]: image["reason"] for image in report["images"] if image["status"] == "failed"}


def signature_tag(digest: str, suffix: str = "sig") -> str:
    return f"{digest.replace(':', '-')}.{suffix}"


class BundleCase(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.directory = Path(self.stack.enter_context(tempfile.TemporaryDirectory(prefix="roadstead-bundles-")))
        self.sender, self.receiver = self.sites()
        self.sender.directory = self.receiver.directory = self.directory
        self.project = f"team{next(numbers)}"
        self.app, self.everything = f"{self.project}/app", f"{self.project}/**"
        self.layout = content.Layout(self.directory / "source")
        self.stage = Stage(self.id(), self.sender, self.directory, tools(), None)
        self.stack.callback(self.stage.close)
        self.stage.accept_unsigned()
        self.stage.registry.client_variables = self.client_variables(ADMIN)
        self.as_runtime = self.client_variables(RUNTIME)

    def sites(self) -> tuple[Site, Site]:
        return shared_site("sender"), shared_site("receiver")

    def client_variables(self, user: str) -> dict[str, str]:
        """Makes other tools trust both sites, and log in to them as `user`."""
        sites, directory = (self.sender, self.receiver), self.directory / f"clients-{user}"
        directory.mkdir()
        (directory / "ca.pem").write_text("".join(credentials.certificate(it.home).read_text() for it in sites))
        logins = directory / "config.json"
        login = credentials.basic(user).removeprefix("Basic ")
        logins.write_text(json.dumps({"auths": {it.address: {"auth": login} for it in sites}}))
        return {
            "SSL_CERT_FILE": str(directory / "ca.pem"),
            "DOCKER_CONFIG": str(directory),
            "REGISTRY_AUTH_FILE": str(logins),
            "HELM_REGISTRY_CONFIG": str(logins),
            "COSIGN_PASSWORD": "secret",
        }

    def apply(self, site: Site, **policy) -> None:
        site.apply(**policy)
        self.stack.callback(site.apply)

    def keys(self, name: str = "key", algorithm: str = P256) -> None:
        """Writes NAME.pem and NAME.pub."""
        self.stage.run("openssl", "genpkey", *algorithm.split(), "-out", f"{name}.pem")
        self.stage.run("openssl", "pkey", "-in", f"{name}.pem", "-pubout", "-out", f"{name}.pub")

    # --- Content --------------------------------------------------------------------------------

    def layer(self, size: int = 512) -> content.Layer:
        """A layer that no other test has."""
        return content.random_layer(next(numbers), size)

    def image(self, *layers: content.Layer, architecture: str = "amd64") -> dict:
        return self.layout.image(list(layers or [self.layer()]), architecture, str(next(numbers)))

    def index(self, *layers: content.Layer) -> dict:
        """Two platforms with `layers` and one of their own, and BuildKit's attestation for each."""
        platforms = [self.image(*layers, self.layer(), architecture=it) for it in ("amd64", "arm64")]
        return self.layout.index([*platforms, *map(self.layout.attestation, platforms)])

    def referrer(self, subject: dict, artifact_type: str, document: dict, **fields) -> dict:
        config = self.layout.blob(b"{}", EMPTY)
        layer = self.layout.blob(content.to_json(document), artifact_type)
        target = {key: subject[key] for key in ("mediaType", "digest", "size")}
        manifest = manifest_of(config, [layer], artifactType=artifact_type, subject=target) | fields
        return self.layout.blob(content.to_json(manifest), content.MANIFEST)

    def push(self, name: str, image: dict | None = None, site: Site | None = None) -> str:
        """Pushes to `REPOSITORY[:TAG]` in the test's project, by default a new image to the sender."""
        image, (repository, _, tag) = image or self.image(), name.partition(":")
        (site or self.sender).push(self.layout, image, f"{self.project}/{repository}", tag or None)
        return image["digest"]

    def cosign(self, verb: str, reference: str, form: str, *options: str, key: str = "cosign") -> None:
        """Signs or attests without a transparency log. `form` is `tag` or `bundle`."""
        offline = ("--tlog-upload=false", "--use-signing-config=false", "--yes")
        bundle = f"--new-bundle-format={str(form == 'bundle').lower()}"
        self.stage.run("cosign", verb, *offline, bundle, f"--key={key}.key", *options, reference)

    def require_signatures(self, site: Site, **policy) -> None:
        """Makes a site serve only the project's images that have a signature of the key `cosign`."""
        if not (self.directory / "cosign.pub").exists():
            self.stage.run("cosign", "generate-key-pair")
        rule = {"repositories": [self.everything], "cosign": {"keys": [str(self.directory / "cosign.pub")]}}
        self.apply(site, signatures=[rule], **policy)

    # --- Bundles --------------------------------------------------------------------------------

    def create(self, path: str, *options, **more) -> dict:
        """Writes a bundle of the test's project."""
        return self.sender.json("bundle", "create", self.everything, "-o", path, *options, **more)

    def load(self, path: str, *options, **more) -> dict:
        return self.receiver.json("bundle", "import", path, *options, **more)

    def inventory(self, **more) -> str:
        (self.directory / "inventory").write_text(
            self.receiver.run("bundle", "inventory", self.everything, **more).stdout
        )
        return "inventory"

    # --- Checks ---------------------------------------------------------------------------------

    def names(self, images: dict[str, str]) -> dict[str, str]:
        """Puts the project in front of each key."""
        return {f"{self.project}/{name}": value for name, value in images.items()}

    def assert_statuses(self, report: dict, expected: dict[str, str]) -> None:
        self.assertEqual(statuses(report), self.names(expected), report)

    def assert_received(self, images: dict[str, str]) -> None:
        """A runtime pulls each `REPOSITORY:TAG` of the project whole, and it has the given digest."""
        with self.receiver.acting_as(RUNTIME):
            found = {name: self.receiver.check_whole(*name.split(":", 1))[0] for name in self.names(images)}
        self.assertEqual(found, self.names(images))

    def assert_absent(self, repository: str, *references: str) -> None:
        for reference in references:
            self.assertEqual(self.receiver.pull(f"{self.project}/{repository}", reference)[0], 404, reference)

    @contextlib.contextmanager
    def writing_nothing(self) -> Iterator[None]:
        """The receiver accepts no upload, mount, manifest or deletion during the block."""
        since = self.receiver.mark()
        yield
        requests = self.receiver.requests(since, self.receiver.mark())
        is_write = {"PUT": (201,), "POST": (201,), "PATCH": (202,), "DELETE": (202,)}
        self.assertEqual([it for it in requests if it.status in is_write.get(it.method, ())], [])

    def refusal(self, path: str, *options, status: int = FAILED) -> str:
        """An import fails without writing anything. Returns its error."""
        with self.writing_nothing():
            return self.receiver.run("bundle", "import", path, *options, status=status).stderr
