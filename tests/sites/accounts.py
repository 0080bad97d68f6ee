"""crane and cosign with the secret of one account, and a load of pushes."""

import base64
import contextlib
import json
import os
import re
import tempfile
import threading
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import content
from kit.processes import execute
from machines import SHARED_NAME

MAX_PUSHES = 200


class Account:
    """A client that knows one name of the registry, and trusts only the CA of the first site."""

    def __init__(self, directory, username, secret):
        self._directory, self._username, self._secret = directory, username, secret
        self._home = Path(tempfile.mkdtemp(prefix="client-", dir=directory))
        login = base64.b64encode(f"{username}:{secret}".encode()).decode()
        (self._home / "config.json").write_text(json.dumps({"auths": {SHARED_NAME: {"auth": login}}}))

    def run(self, *command, **options):
        variables = {
            "PATH": os.environ["PATH"],
            "HOME": self._home,
            "DOCKER_CONFIG": self._home,
            "SSL_CERT_FILE": self._directory / "east/ca/https-ca.pem",
            "COSIGN_PASSWORD": "",
        }
        return execute(*command, cwd=self._directory, env=variables, **options)

    def crane(self, verb, name, *arguments, **options):
        return self.run("crane", verb, f"{SHARED_NAME}/{name}", *arguments, **options)

    def push(self, name):
        """Pushes a new image, and returns its digest."""
        with tempfile.TemporaryDirectory(dir=self._home) as directory:
            layout = content.Layout(Path(directory))
            digest = layout.tag(layout.image([content.layer({"data": os.urandom(1 << 16)})]), "image")
            self.run("crane", "push", directory, f"{SHARED_NAME}/{name}")
        return digest

    def release(self, name):
        """Pushes and signs a new image, and returns its digest."""
        digest = self.push(name)
        offline = ("--tlog-upload=false", "--use-signing-config=false", "--new-bundle-format=false")
        self.run("cosign", "sign", "--yes", "--key=cosign.key", *offline, f"{SHARED_NAME}/{name}@{digest}")
        return digest

    def verify(self, name):
        offline = ("--insecure-ignore-tlog", "--new-bundle-format=false")
        self.run("cosign", "verify", "--key=cosign.pub", *offline, f"{SHARED_NAME}/{name}")

    def pull(self, name):
        """Pulls an image, checks all its bytes, and returns its digest."""
        with tempfile.TemporaryDirectory(dir=self._home) as directory:
            self.crane("pull", name, directory, "--format=oci")
            (image,) = json.loads(Path(directory, "index.json").read_text())["manifests"]
            content.check_layout(directory, image["digest"])
        return image["digest"]

    def refusal(self, name):
        """Returns the error of a pull that must fail."""
        return self.crane("manifest", name, statuses=[1]).stderr

    def create_token(self):
        """Signs in to the web UI, and returns an account with a new personal token."""

        def submit(path, **fields):
            curl = ["curl", "-fsS", "--noproxy", "*", "-b", self._home / "cookies", "-c", self._home / "cookies"]
            curl += ["--cacert", self._directory / "east/ca/https-ca.pem"]
            form = self.run(*curl, f"https://{SHARED_NAME}/ui/login").stdout
            fields["csrf"] = re.search('name="csrf" value="([^"]*)"', form)[1]
            return self.run(*curl, "--data", urllib.parse.urlencode(fields), f"https://{SHARED_NAME}/ui/{path}").stdout

        submit("login", username=self._username, password=self._secret)
        page = submit("tokens", description="laptop", lifetime="86400")
        return Account(self._directory, "token", re.search(r"rsp_[\w-]+", page)[0])

    def tags(self):
        """Returns every `REPOSITORY:TAG` of the registry."""
        repositories = self.run("crane", "catalog", SHARED_NAME).stdout.split()
        return {f"{name}:{tag}" for name in repositories for tag in self.crane("ls", name).stdout.split()}

    @contextlib.contextmanager
    def load(self, repository):
        """Pushes and pulls in two threads until the block ends. Yields the acknowledged images and the errors."""
        pushed, errors, ended = {}, [], threading.Event()

        def work(worker):
            for number in range(MAX_PUSHES):
                name = f"{repository}:{worker}{number}"
                try:
                    pushed[name] = self.push(name)
                    self.pull(name)
                except AssertionError as error:
                    errors.append(error)
                if ended.is_set():
                    return

        with ThreadPoolExecutor() as pool:
            workers = [pool.submit(work, name) for name in "ab"]
            try:
                yield pushed, errors
            finally:
                ended.set()
            for worker in workers:
                worker.result()
