"""Schemathesis generates requests from the OpenAPI description, and checks the responses against it."""

import contextlib
import json
import os
import subprocess
import unittest
import urllib.request
from pathlib import Path

import gotools
import receiver
from credentials import basic
from showcase import PASSWORD, STEPS, USER, Showcase

SETUP = Path(__file__).resolve().parents[2] / "deploy/setup"
# The description cannot express every rule, such as that a pattern must lie within its project.
# The hooks turn every deletion into a dry run, after which the resource must still exist.
EXCLUDED_CHECKS = "positive_data_acceptance,use_after_free"


class OpenApi(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.site, self.receiver = Showcase(stack), receiver.start(stack)
        self.api = f"http://{self.site.address}/api/v1"

    def put(self, path, **document):
        headers = {"Authorization": basic(USER, PASSWORD)}
        request = urllib.request.Request(f"{self.api}/{path}", json.dumps(document).encode(), headers, method="PUT")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()

    def create_examples(self):
        self.site.log_in(USER, PASSWORD)
        self.put("projects/team", policy={"retention": [{"repositories": ["team/**"], "keep": {"last": 1}}]})
        self.put("users/dana", password=PASSWORD)
        self.put("groups/example", members=["dana"])
        self.put("robots/team+ci", grants=[{"repository": "team/**", "actions": ["pull"]}])
        self.put("webhooks/team+deploy", url=self.receiver, secret="s3cret", headers={"X-Key": ["key"]})
        self.put("upstreams/example", remoteurl=self.receiver)
        self.put("replication-rules/example", direction="push", url=self.receiver, repositories=["none/**"])
        for tag in ("0.9", "1.0"):
            self.site.push(f"team/app:{tag}", steps=STEPS[4:])

    def test_schemathesis(self):
        subprocess.run([SETUP, "schemathesis"], check=True)
        self.create_examples()
        command = [gotools.cache() / "tools/schemathesis/bin/schemathesis", "run", f"{self.api}/openapi.json"]
        command += [f"--auth={USER}:{PASSWORD}", "--checks=all", f"--exclude-checks={EXCLUDED_CHECKS}"]
        command += [f"--max-examples={os.environ.get('CASES', 10)}", f"--seed={os.environ.get('SEED', 1)}"]
        variables = {
            "SCHEMATHESIS_HOOKS": "schemathesis_hooks",
            "PYTHONPATH": str(Path(__file__).parent),
            "PYTHONDONTWRITEBYTECODE": "1",
            "RECEIVER": self.receiver,
            "NO_PROXY": "127.0.0.1",
        }
        result = subprocess.run(command, cwd=self.site.directory, env={**os.environ, **variables}, check=False)
        self.assertEqual(result.returncode, 0)
