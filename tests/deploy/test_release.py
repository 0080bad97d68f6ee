"""The release targets, publishing to a registry and a mock of GitHub's API on loopback."""

import http.server
import json
import re
import shutil
import ssl
import threading
import unittest
from urllib.parse import parse_qs, urlsplit

from client import Client
from engine import debian_image, docker, environment
from harness import BINARY, HA_VALUES, REPOSITORY, Node, certificates, directory, helm, run, tool
from kit.images import sha256
from kit.waiting import wait_for

VERSION = re.search(r'^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text(), re.M)[1]
BASES = dict(re.findall(r"^ARG (\w+_IMAGE)=([^@\n]*)", (REPOSITORY / "deploy/Dockerfile").read_text(), re.M))
REGISTRY = "127.0.0.1:5000"
NAME = f"{REGISTRY}/example/roadstead"
IMAGE = f"{NAME}:{VERSION}"
NATIVE = run("dpkg", "--print-architecture")
FOREIGN = {"amd64": "arm64", "arm64": "amd64"}[NATIVE]
PASSWORD = "a $ecret 'word'"
PASSWORD_HASH = "$2b$04$w2bEeZHe218nmbSh1woBqO2G/4vYnGm/uu2ny.QWUTIz.S2Nzdjzm"
SIGNATURE = "SHA256SUMS.sigstore.json"
CHART = f"roadstead-{VERSION}.tgz"
ASSETS = {CHART, f"roadstead-{VERSION}.image.txt"} | {
    name
    for cpu in (NATIVE, FOREIGN)
    for name in (f"roadstead_{VERSION}_{cpu}.deb", f"roadstead-{VERSION}-linux-{cpu}.tar.gz",
                 f"roadstead-{VERSION}-linux-{cpu}.spdx.json")
}


def make(target, dist, fails=False, cwd=REPOSITORY, **variables):
    defaults = {"TAG": f"v{VERSION}", "DIST": str(dist), "REPOSITORY": f"{REGISTRY}/Example/Roadstead",
                "PUSH_USER": "publisher", "PUSH_PASSWORD": PASSWORD, "MAKEFLAGS": "", "CARGO_NET_OFFLINE": "true"}
    return run("make", target, env={**defaults, **variables}, fails=fails, cwd=cwd)


def crane(*arguments):
    return run(tool("crane"), *arguments, env=environment())


def cosign(*arguments, **options):
    return run(tool("cosign"), *arguments, env={**environment(), "COSIGN_PASSWORD": PASSWORD}, **options)


def archive(dist, architecture):
    return dist / f"roadstead-{VERSION}-linux-{architecture}.image.tar"


def stand_in(dist, *changes):
    """Saves the native image under the other platform's name, as nothing here can build for that."""
    crane("mutate", f"{REGISTRY}/staging:native", f"--set-platform=linux/{FOREIGN}", *changes,
          f"--tag={REGISTRY}/staging:foreign")
    archive(dist, FOREIGN).unlink(missing_ok=True)
    crane("pull", f"{REGISTRY}/staging:foreign", archive(dist, FOREIGN))


class Tags(unittest.TestCase):
    def test_every_step_refuses_the_tag_of_another_version(self):
        for target in ("release-check", "release-image", "release-push", "release-sign", "release-page"):
            self.assertIn(f"Cargo.toml has version {VERSION}", make(target, directory(), fails=True, TAG="v99.0.0"))

    def test_malformed_tags_are_refused(self):
        for tag in ("", VERSION, f"v{VERSION}-rc.1", "v$(shell echo 1).0.0"):
            self.assertIn(f"form vX.Y.Z, but is '{tag}'", make("release-check", directory(), fails=True, TAG=tag))

    def test_a_chart_of_another_version_is_refused(self):
        for key in ("version", "appVersion"):
            clone = directory()
            run("cp", "-r", "Makefile", "Cargo.toml", "deploy", clone, cwd=REPOSITORY)
            run("sed", "-i", f"s/^{key}: .*/{key}: 0.0.1/", clone / "deploy/helm/roadstead/Chart.yaml")
            self.assertIn(f"Chart.yaml has {key} 0.0.1", make("release-check", clone, fails=True, cwd=clone))


class BuildContainer(unittest.TestCase):
    def test_commands_get_the_checkout_and_the_settings_but_no_privileges(self):
        clone = directory()
        run("cp", "-r", ".github", "deploy", clone, cwd=REPOSITORY)
        # One image stands in for the public images of Rust, micromamba, Node.js and Python. It cannot have their digests.
        run("sed", "-i", "s/@sha256:[0-9a-f]*//", "deploy/Dockerfile", ".github/Dockerfile", cwd=clone)
        docker("build", "--tag", BASES["BUILD_IMAGE"], "-",
               stdin=f"FROM {debian_image()}\nRUN cp /bin/true /bin/micromamba && cp /bin/true /bin/git")
        for name in re.findall(r"--from=(\S+)", (clone / ".github/Dockerfile").read_text()):
            docker("tag", BASES["BUILD_IMAGE"], name)

        def in_debian(*command, **options):
            variables = {**environment(), "PUSH_PASSWORD": PASSWORD, "UNLISTED": "1"}
            return run(clone / ".github/in-debian", *command, env=variables, **options)

        in_debian("sh", "-c", 'echo "$PUSH_PASSWORD$UNLISTED" >dist/output; stat -c %a /tmp >>dist/output')
        self.assertEqual((clone / "dist/output").read_text(), f"{PASSWORD}\n1777\n")
        mount = ("unshare", "--net", "mount", "-t", "tmpfs", "tmpfs", "/mnt")
        self.assertIn("not permitted", in_debian(*mount, fails=True))


class GitHub(http.server.BaseHTTPRequestHandler):
    """The requests of `gh release create`. The server collects `release` and `assets`."""

    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url, origin = urlsplit(self.path), f"https://{self.headers['Host']}"
        status, reply = 200, {"url": f"{origin}/release", "upload_url": f"{origin}/assets{{?name}}"}
        if url.path == "/api/graphql":
            reply = {"data": {"repository": {"ref": {"id": "tag"}}}}
        elif url.path == "/assets":
            self.server.assets[parse_qs(url.query)["name"][0]] = sha256(body)
        elif url.path in ("/api/v3/repos/Example/Roadstead/releases", "/release"):
            self.server.release.update(json.loads(body))
        else:
            status = 404
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(json.dumps(reply).encode())

    do_HEAD = do_POST = do_PATCH = respond

    def log_message(self, *arguments):
        pass


class Release(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        home = directory()
        (home / "htpasswd").write_text(f"publisher:{PASSWORD_HASH}\n")
        rules = [
            {"repositories": ["example/**"], "users": ["publisher"], "actions": ["pull", "push"]},
            {"repositories": ["example/**"], "anonymous": True, "actions": ["pull"]},
            {"repositories": ["staging", "mirror/**"], "anonymous": True, "actions": ["pull", "push"]},
        ]
        auth = {"htpasswd": {"realm": "test", "path": str(home / "htpasswd")}}
        Node(REGISTRY, auth=auth, access={"rules": rules}).start(cls.addClassCleanup)

        cls.dist = dist = directory()
        make("dist", dist, BINARY=str(BINARY))
        make("release-image", dist, ALLOW_TEST_BINARY="1", BASE_IMAGE=debian_image(), **environment())
        crane("push", archive(dist, NATIVE), f"{REGISTRY}/staging:native")
        stand_in(dist)
        for package in [*dist.glob("*.deb"), *dist.glob("*.tar.gz")]:
            shutil.copy(package, dist / package.name.replace(NATIVE, FOREIGN))
        make("release-push", dist)
        cls.keys = directory()
        for name in ("release", "other"):
            cosign("generate-key-pair", f"--output-key-prefix={cls.keys / name}")
        cls.signing = {"COSIGN_KEY": str(cls.keys / "release.key"), "COSIGN_PASSWORD": PASSWORD}
        make("release-sign", dist, **cls.signing)
        cls.digest = crane("digest", IMAGE)

    def copy(self):
        """Returns a copy of the release in which files may be replaced, but not edited."""
        dist = directory()
        run("cp", "--link", *self.dist.glob("*.deb"), *self.dist.glob("*.tar*"), dist)
        return dist

    def test_checksums_cover_every_asset_of_both_architectures(self):
        verified = run("sha256sum", "--check", "SHA256SUMS", cwd=self.dist).splitlines()
        self.assertCountEqual(verified, [f"{name}: OK" for name in ASSETS])
        self.assertEqual((self.dist / f"roadstead-{VERSION}.image.txt").read_text(), f"{IMAGE}@{self.digest}\n")

    def test_the_checksums_the_image_and_the_chart_verify_only_with_the_key(self):
        checksums = ("verify-blob", f"--bundle={self.dist / SIGNATURE}", self.dist / "SHA256SUMS")
        for command in (checksums, ("verify", IMAGE), ("verify", f"{NAME}/charts/roadstead:{VERSION}")):
            for key in ("release", "other"):
                cosign(*command, f"--key={self.keys / key}.pub", "--insecure-ignore-tlog", fails=key == "other")

    def test_nothing_changed_is_signed_and_nothing_unsigned_is_released(self):
        dist = directory()
        run("cp", "--link", *(self.dist / name for name in (*ASSETS, "SHA256SUMS")), dist)
        self.assertIn("run make release-sign", make("release-page", dist, fails=True))
        self.assertIn("set COSIGN_KEY", make("release-sign", dist, fails=True, ACTIONS_ID_TOKEN_REQUEST_TOKEN=""))
        for name in (CHART, "SHA256SUMS"):
            (dist / name).unlink()
        (dist / CHART).write_text("another chart")
        shutil.copy(self.dist / "SHA256SUMS", dist)
        self.assertIn("changed after make release-push", make("release-sign", dist, fails=True, **self.signing))
        (dist / "SHA256SUMS").write_text(run("sha256sum", *ASSETS, cwd=dist) + "\n")
        self.assertIn("is not the chart in", make("release-sign", dist, fails=True, **self.signing))

    def test_images_are_pinned_only_if_each_is_an_index_for_both_architectures(self):
        clone, mirror = directory(), f"{REGISTRY}/mirror"
        run("cp", "-r", ".github", "deploy", clone, cwd=REPOSITORY)

        def named():
            return set(run("grep", "-rohE", r"docker\.io/[a-z0-9/._-]+:[[:alnum:]._:@-]+", ".", cwd=clone).split())

        before = named()
        tags = sorted({name.partition("@")[0] for name in before})
        copies = [tag.replace("docker.io", mirror) for tag in tags]
        for copy in copies:
            crane("copy", f"{REGISTRY}/staging:native" if copy == copies[-1] else IMAGE, copy)
        self.assertIn("is not an index", run(clone / "deploy/pin-images", env={"MIRROR": mirror}, fails=True))
        self.assertEqual(named(), before)
        crane("copy", IMAGE, copies[-1])
        run(clone / "deploy/pin-images", env={"MIRROR": mirror})
        self.assertEqual(named(), {f"{tag}@{self.digest}" for tag in tags})

    def test_sbom_lists_the_linked_crates_and_the_debian_packages(self):
        locked = re.findall(r'name = "(.*)"\nversion = "(.*)"', (REPOSITORY / "Cargo.lock").read_text())
        for architecture in (NATIVE, FOREIGN):
            packages = json.loads((self.dist / f"roadstead-{VERSION}-linux-{architecture}.spdx.json").read_text())["packages"]
            found = {"cargo": {}, "deb": {}}
            for package in packages:
                for reference in package.get("externalRefs", []):
                    if kind := re.match(r"pkg:(\w+)/", reference["referenceLocator"]):
                        found[kind[1]][package["name"]] = package["versionInfo"]
            self.assertLessEqual(set(found["cargo"].items()), set(locked))
            self.assertLessEqual({"roadstead", "openraft", "librocksdb-sys", "rustls", "libc"}, set(found["cargo"]))
            for name in ("roadstead-tests", "bindgen", "windows-sys"):
                self.assertIn(name, dict(locked))
                self.assertNotIn(name, found["cargo"])
            self.assertLessEqual({"busybox", "libc6"}, set(found["deb"]))

    def test_index_has_both_platforms_and_the_native_image_serves(self):
        platforms = [entry["platform"] for entry in json.loads(crane("manifest", IMAGE))["manifests"]]
        self.assertEqual([(entry["os"], entry["architecture"]) for entry in platforms],
                         [("linux", "amd64"), ("linux", "arm64")])
        self.assertEqual(crane("ls", NAME), VERSION)
        container = docker("run", "--detach", "--publish=127.0.0.1:5002:5000", f"{IMAGE}@{self.digest}")
        self.addCleanup(docker, "rm", "--force", "--volumes", container)
        client = Client("127.0.0.1:5002")
        wait_for("the registry", client.ready)
        self.assertEqual(client.push(), client.pull())

    def test_chart_pulls_and_renders_the_published_image(self):
        pulled = directory()
        helm("pull", f"oci://{NAME}/charts/roadstead", "--version", VERSION, "--plain-http", "--destination", pulled)
        self.assertEqual(sha256((pulled / CHART).read_bytes()), sha256((self.dist / CHART).read_bytes()))
        rendered = helm("template", pulled / CHART, "--values", HA_VALUES)
        self.assertEqual(set(re.findall(r'image: "(.*roadstead.*)"', rendered)), {IMAGE})

    def test_binaries_from_test_builds_are_refused(self):
        self.assertIn("includes fault injection", make("release-image", self.copy(), fails=True, **environment()))
        dist, prefix = directory(), directory()
        (prefix / "lib/roadstead").mkdir(parents=True)
        (prefix / "bin").mkdir()
        (prefix / "bin/roadstead").write_text("no crash points")
        run("tar", "-czf", dist / f"roadstead-{VERSION}-linux-{NATIVE}.tar.gz", "-C", prefix.parent, prefix.name)
        self.assertIn("links a prebuilt RocksDB", make("release-image", dist, fails=True, **environment()))

    def test_a_missing_or_mislabelled_architecture_is_refused(self):
        dist = self.copy()
        archive(dist, FOREIGN).unlink()
        self.assertIn(f"run make release-image on {FOREIGN}", make("release-push", dist, fails=True))
        shutil.copy(archive(dist, NATIVE), archive(dist, FOREIGN))
        self.assertIn(f"holds an image for {NATIVE}", make("release-push", dist, fails=True))

    def test_a_push_can_be_repeated_but_not_replaced(self):
        dist = self.copy()
        chart = f"{NAME}/charts/roadstead:{VERSION}"
        signed = crane("digest", chart)
        make("release-push", dist)
        self.assertEqual(crane("digest", chart), signed)
        self.assertEqual(sha256((dist / CHART).read_bytes()), sha256((self.dist / CHART).read_bytes()))
        stand_in(dist, "--label=rebuilt=true")
        self.assertIn("already published with other content", make("release-push", dist, fails=True))
        self.assertEqual(crane("digest", IMAGE), self.digest)

    def test_release_page_gets_every_asset_and_names_the_image(self):
        keys = certificates("localhost")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(keys / "localhost.pem", keys / "localhost.key")
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), GitHub)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.release, server.assets = {}, {}
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

        make("release-page", self.dist, GH_HOST=f"localhost:{server.server_port}", GH_REPO="Example/Roadstead",
             GH_ENTERPRISE_TOKEN="token", GH_CONFIG_DIR=str(directory()), GH_NO_UPDATE_NOTIFIER="1",
             GH_TELEMETRY="false", SSL_CERT_FILE=str(keys / "ca.pem"))
        names = {*ASSETS, "SHA256SUMS", SIGNATURE}
        self.assertEqual(server.assets, {name: sha256((self.dist / name).read_bytes()) for name in names})
        self.assertEqual((server.release["tag_name"], server.release["draft"]), (f"v{VERSION}", False))
        self.assertIn(f"`{IMAGE}@{self.digest}`", server.release["body"])
        self.assertIn(f"`oci://{NAME}/charts/roadstead`", server.release["body"])
