"""The clients that OpenAPI Generator makes from the description that a node serves.

Each program creates a project and a robot, applies two more documents, reads and lists what exists,
and prints the robot's secret.
"""

import json
import shutil

import credentials
from case import PROGRAMS, TOOLS, Case, examples


class OpenApi(Case):
    def generate(self, output):
        """Runs the manual's commands for one generator."""
        jar = TOOLS / "openapi-generator/openapi-generator-cli.jar"
        self.provide("openapi-generator-cli", "java", "-XX:TieredStopAtLevel=1", "-jar", jar)
        download, *generators = examples("clients.md", "Generate a JSON API client")[0].splitlines()
        (generator,) = (line for line in generators if line.endswith(f" -o {output}"))
        self.shell(f"{download}\n{generator}")

    def check(self, script):
        self.push_image("team/app:1")
        secret = self.shell(script).stdout.strip()
        project = json.loads(self.node.get("/api/v1/projects/shop")[1])
        self.assertEqual(project["description"], "edited")
        self.assertEqual(project["policy"]["retention"][0]["keep"], {"pushedwithin": "72h"})
        for path in ("projects/lab", "robots/lab+ci"):
            self.assertEqual(self.node.get(f"/api/v1/{path}")[0], 200, path)
        robot = {"Authorization": credentials.basic("robot+shop+ci", secret)}
        self.assertEqual(self.node.ask("POST", "/v2/shop/app/blobs/uploads/", headers=robot)[0], 202)

    def test_go(self):
        self.provide_go()
        self.generate("go")
        (self.directory / "go/example").mkdir()
        shutil.copy(PROGRAMS / "json_client.go", self.directory / "go/example")
        self.check("cd go && go mod edit -module client && go run -mod=mod ./example")

    def test_python(self):
        self.generate("python")
        shutil.copy(PROGRAMS / "json_client.py", self.directory / "python")
        self.check("python3 python/json_client.py")

    def test_typescript(self):
        self.generate("typescript")
        shutil.copy(PROGRAMS / "json_client.ts", self.directory / "typescript")
        self.provide("tsc", TOOLS / "typescript/node_modules/.bin/tsc")
        self.check("tsc --strict --target es2022 --module commonjs typescript/json_client.ts >&2; node typescript/json_client.js")
